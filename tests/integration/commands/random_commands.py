"""Run random commands on a service under load: each must take effect, and no client may notice.

    python -m tests.integration.commands.random_commands [--seed N] [--seconds 3600]

The seed replays a run: the same commands on the same apps in the same order. What commands
promise about data is tested in :mod:`tests.integration.promises`.
"""

from __future__ import annotations

import argparse
import random
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from ood.model.remarks import HELD
from tests.integration.commands.transcript import Transcript, tally
from tests.support.http import get
from tests.support.load import SERVER, Load
from tests.support.ood import RunningOod, wait_until
from tests.support.unverified import unverified

KEEP_ALIVE, SHORT = 16, 3
"""Clients of the app that is never stopped: keep-alive, and one connection per request."""
SECURE_KEEP_ALIVE, SECURE_SHORT, HTTP2 = 8, 1, 2
"""Clients of that app over HTTPS."""
INSTANCES_MAX = 3
SHOWN = 12
"""Number of recent commands to show on failure."""
BESIDE = 0.5
"""Probability that a command for the other app runs concurrently."""
HOUR_SECONDS = 3600
PREVIOUS = "PREVIOUS"
"""Placeholder for a release other than the current one, resolved when the command runs."""

Command = tuple[str, ...]


@dataclass
class Site:
    """The expected state of an app.

    :ivar steady: whether the app is under constant load.
    :ivar there: whether the app currently exists.
    :ivar releases: number of releases.
    """

    name: str
    steady: bool
    there: bool = False
    running: bool = False
    instances: int = 1
    releases: int = 0


class Commands:
    """Chooses commands and records their expected effects in the :class:`Site`."""

    def __init__(self, chance: random.Random, site: Site, directory: Path) -> None:
        self._chance = chance
        self._site = site
        self._directory = directory

    def following(self) -> Sequence[Command]:
        """Return the next commands to run, usually just one."""
        return self._chance.choice(list(self._possible()))()

    def _possible(self) -> Iterator[Callable[[], Sequence[Command]]]:
        site = self._site
        if not site.there:
            yield self.init
            return
        yield from (self.scale, self.deploy, *[self.configure] * 3)
        if site.running:
            yield from (self.restart, self.hold)
        else:
            yield self.start
        if site.releases > 1:
            yield self.rollback
        if not site.steady:
            yield from (self.delete, self.stop)

    def init(self) -> Sequence[Command]:
        self._site.there, self._site.running = True, False
        self._site.instances, self._site.releases = 1, 0
        script = ("--cwd", str(self._directory), "--script", "server.js")
        return [("init", self._site.name, *script)]

    def delete(self) -> Sequence[Command]:
        self._site.there = False
        return [("delete", self._site.name, "--purge")]

    def start(self) -> Sequence[Command]:
        self._site.running = True
        return [("start", self._site.name)]

    def stop(self) -> Sequence[Command]:
        """Stop the app, even if it isn't running."""
        self._site.running = False
        return [("stop", self._site.name)]

    def restart(self) -> Sequence[Command]:
        return [("restart", self._site.name)]

    def scale(self) -> Sequence[Command]:
        self._site.instances = self._chance.randint(1, INSTANCES_MAX)
        return [("scale", self._site.name, str(self._site.instances))]

    def deploy(self) -> Sequence[Command]:
        self._site.releases += 1
        return [("deploy", self._site.name, str(self._directory))]

    def rollback(self) -> Sequence[Command]:
        return [("rollback", self._site.name, PREVIOUS)]

    def hold(self) -> Sequence[Command]:
        """Hold requests briefly in maintenance mode."""
        maintenance = ("maintenance", self._site.name)
        return [(*maintenance, "on", "--hold", "30s"), (*maintenance, "off")]

    def configure(self) -> Sequence[Command]:
        """Change a setting, often one that changes the path that requests take."""
        key, values = self._chance.choice(SETTINGS)
        value = self._chance.choice(values)
        return [("config", "-a", self._site.name, "-s", key, value)]


SETTINGS: Sequence[tuple[str, Sequence[str]]] = (
    ("accessLog", ("off", "common", "json")),
    ("compress", ("false", "true")),
    ("env.COLOR", ("red", "blue")),
    ("handoff", ("auto", "never")),
    ("headers.X-Color", ("red", "blue")),
    ("healthPath", ("/up", "/well")),
    ("killTimeout", ("20s", "40s")),
    ("requestId", ("false", "true")),
    ("spare", ("0", "1")),
    ("sticky", ("off", "ip", "cookie")),
)


class Trial:
    """One run: a service, its clients, and the commands given so far.

    :param seed: determines all commands.
    """

    def __init__(self, service: RunningOod, seed: int) -> None:
        self._service = service
        self._chance = random.Random(seed)
        self.transcript = Transcript(seed, SHOWN)
        directory = service.directory / "source"
        directory.mkdir()
        (directory / "server.js").write_text(SERVER)
        self._sites = [Site("site", steady=True), Site("other", steady=False)]
        # One generator per site, so that its commands don't depend on which site goes first.
        self._commands = [
            Commands(random.Random(self._chance.random()), site, directory) for site in self._sites
        ]

    def run(self, seconds: float) -> int:
        """Run commands for ``seconds``; return the number of responses that clients got.

        :raises AssertionError: a command failed, a client noticed, or an app is in the wrong state.
        """
        steady, loads = self._commands[0], self._loads()
        try:
            for command in (*steady.init(), *steady.start()):
                self._give(command)
            with ExitStack() as visitors:
                for load in loads:
                    load.start()
                    visitors.callback(load.stop)
                end = time.monotonic() + seconds
                while time.monotonic() < end:
                    self._round()
                    self._check(loads)
                for load in loads:
                    enough = load.requests + KEEP_ALIVE
                    wait_until(lambda: load.requests > enough, "visitors still get answers")  # noqa: B023
            self._check(loads)
        except Exception as error:
            raise AssertionError(self.transcript.failure(error)) from error
        return sum(load.requests for load in loads)

    def _loads(self) -> list[Load]:
        contexts = unverified(), unverified("h2")
        secure = Load(
            self._service.https_port,
            SECURE_KEEP_ALIVE,
            SECURE_SHORT,
            contexts[0],
            http2=HTTP2,
            http2_tls=contexts[1],
        )
        return [Load(self._service.http_port, KEEP_ALIVE, SHORT), secure]

    def _round(self) -> None:
        """Run a command on the steady site, and sometimes one on the other concurrently."""
        both = self._chance.random() < BESIDE
        chosen = [one.following() for one in self._commands[: 2 if both else 1]]
        with ThreadPoolExecutor(len(chosen)) as threads:
            list(threads.map(self._give_all, chosen))

    def _give_all(self, commands: Sequence[Command]) -> None:
        for command in commands:
            self._give(command)

    def _give(self, command: Command) -> None:
        if command[-1] == PREVIOUS:
            command = (*command[:-1], self._another_release(command[1]))
        self.transcript.command(command)
        self._service.ood(*command)

    def _another_release(self, name: str) -> str:
        releases = self._service.json("releases", name)["releases"]
        return next((one["name"] for one in releases if not one["current"]), "cwd")

    def _check(self, loads: Sequence[Load]) -> None:
        """Assert that every app is in its expected state and that no client saw a failure."""
        apps = {one["name"]: one for one in self._service.json("status")["apps"]}
        wanted = {site.name for site in self._sites if site.there}
        assert set(apps) == wanted, f"apps: {sorted(apps)}, not {sorted(wanted)}"
        for site in self._sites:
            if site.there:
                serving = [one for one in apps[site.name]["workers"] if _serves(one)]
                count = site.instances if site.running else 0
                assert len(serving) == count, f"{site.name}: {len(serving)} workers, not {count}"
            status = get(self._service.http_port, f"{site.name}.localhost").status
            expected = (200 if site.running else 503) if site.there else 404
            assert status == expected, f"{site.name}: answers {status}, not {expected}"
        for load in loads:
            assert not load.failures, f"visitors saw {load.failures[:3]}"
            assert not load.closes, f"{load.closes} connections were closed"


def _serves(worker: dict[str, object]) -> bool:
    return worker["state"] == "online" and worker["reasonCode"] != HELD


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16))
    parser.add_argument("--seconds", type=float, default=HOUR_SECONDS)
    arguments = parser.parse_args()
    print(f"seed {arguments.seed}", flush=True)
    with RunningOod() as service:
        trial = Trial(service, arguments.seed)
        answers = trial.run(arguments.seconds)
    counts = trial.transcript.counts
    print(f"{answers} right answers and no wrong one during {counts.total()} commands:")
    print(tally(counts))


if __name__ == "__main__":
    main()

"""Plays a seed's plan on a server: runs each step with its trouble, and has it judged."""

from __future__ import annotations

import statistics
import subprocess
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass

from tests.integration.promises.actions import Action, Actions, World
from tests.integration.promises.model import UNCHANGED, BrokenPromiseError, Data, Observation
from tests.integration.promises.plan import FULL_DISK, KILL, MACHINE, Step, plan
from tests.integration.promises.server import Server
from tests.integration.promises.sites import PSQL, Site
from tests.integration.promises.terminal import Terminal
from tests.integration.transcript import Transcript
from tests.support.machines import why_not
from tests.support.ood import PATIENCE_SECONDS, wait_until

PROGRAMS = {
    "postgres": (str(PSQL), "pg_lsclusters"),
    "mariadb": ("mariadbd", "mariadb"),
    "mongodb": ("mongod", "mongoimport", "mongoexport"),
    "redis": ("redis-server", "redis-cli"),
    "sqlite": ("/usr/bin/python3",),
}
ROOM_BYTES = (0, 64 << 10, 1 << 20, 8 << 20, 24 << 20)
"""Free space on a full disk: from nothing to enough for a part of the work."""
FULL_SECONDS = 30
"""The disk gets room again after this time, because MariaDB waits for that."""
RECOVERY_SECONDS = 180
"""Time for a site to answer again after a kill or a full disk."""
LOG_CHARACTERS = 3000


@dataclass(frozen=True)
class Finding:
    """A broken promise.

    :ivar report: its reason with the seed, the commands so far and the end of the service's log.
    """

    seed: int
    step: str
    reason: str
    report: str


def cannot_play(seed: int) -> str:
    """Return what this machine lacks for a seed; "" if nothing."""
    stores = {store for shape in plan(seed).shapes for _, store in shape.places()}
    needed = [program for store in sorted(stores) for program in PROGRAMS.get(store, ())]
    return why_not("node", "npm", "restic", *needed)


def play(transcript: Transcript, goes_on: Callable[[int], bool]) -> Generator[Finding, None, None]:
    """Play the transcript's seed, and yield the broken promises.

    After one, the sites' present data counts as right. A site that stays down ends the seed.

    :param goes_on: tells whether to play the step with this number; the first is 1.
    """
    # The threads outlive the server: a machine ends with the thread that booted it.
    with ThreadPoolExecutor() as threads, closing(Server()) as server:
        yield from _Player(server, transcript, threads).play(goes_on)


class _Player:
    def __init__(self, server: Server, transcript: Transcript, threads: ThreadPoolExecutor) -> None:
        self._server, self._transcript, self._threads = server, transcript, threads
        self._plan = plan(transcript.seed)
        self._sites = {shape.name: Site(server, shape) for shape in self._plan.shapes}
        self._world = World(server, self._sites)
        self._durations: dict[str, float] = {}
        self._step = "setting up"

    def play(self, goes_on: Callable[[int], bool]) -> Iterator[Finding]:
        try:
            self._server.install()
            for site in self._sites.values():
                site.add()
            for number, step in enumerate(self._plan.steps, 1):
                if not goes_on(number):
                    return
                moves = " and ".join(f"{move.action} {move.site}" for move in step.moves)
                self._step = f"step {number}, {moves}" + f" ({step.trouble})" * bool(step.trouble)
                self._transcript.note(self._step)
                if reasons := self._play(step, f"step {number}"):
                    yield self._finding("; ".join(reasons))
                    if not self._world.backups and step.moves[0].action != "new_machine":
                        return
                    for site in self._sites.values():
                        site.history.lose_track()
                        site.create_tables()
        except (AssertionError, subprocess.TimeoutExpired) as error:
            yield self._finding(f"can't go on: {error}")

    def _finding(self, reason: str) -> Finding:
        report = self._transcript.failure(f"{self._step}: {reason}")
        log = self._server.machine.log()[-LOG_CHARACTERS:]
        self._transcript.note(f"  BROKEN: {reason}")
        return Finding(self._transcript.seed, self._step, reason, f"{report}\nservice:\n{log}")

    def _play(self, step: Step, when: str) -> list[str]:
        """Run a step; return the promises that it broke."""
        terminal = Terminal(self._server, self._sites, self._transcript, step.trouble)
        actions: list[Action] = []
        for move in step.moves:
            possible = Actions(self._world, terminal, self._sites[move.site], move.pick, when)
            actions.append(getattr(possible, move.action)())
        with ExitStack() as stack:
            written = {name: stack.enter_context(s.visited()) for name, s in self._sites.items()}
            commands = self._give(step, actions)
            if step.trouble == KILL:
                self._server.machine.start()
        if terminal.interrupted:
            wait_until(self._migrations_ended, "migrations have ended", RECOVERY_SECONDS)
        errors = [command.exception() for command in commands]
        patience = RECOVERY_SECONDS if step.trouble else PATIENCE_SECONDS
        seen = {}
        for name, site in self._sites.items():
            before, site.data = site.data, self._read(site, patience, errors)
            stores = site.shape.all_stores
            seen[name] = Observation(stores, before, frozenset(written[name]), site.data)
        reasons = [_reason(error) for error in errors if error]
        for action in actions:
            try:
                with suppress(StopIteration):
                    action.send(seen)
            except BrokenPromiseError as error:
                reasons.append(str(error))
        if step.trouble == FULL_DISK:
            for site in self._sites.values():
                site.history.disk_was_full()
        return reasons + _bystanders(step, seen)

    def _give(self, step: Step, actions: Sequence[Action]) -> list[Future[None]]:
        """Give the commands of a step, and cause its trouble meanwhile."""
        name = step.moves[0].action
        usual = self._durations.get(name) or statistics.median(self._durations.values() or [0])
        delay = step.moment * usual
        began = time.monotonic()
        commands = [self._threads.submit(next, action) for action in actions]
        if step.trouble == KILL:
            wait(commands, delay)
            self._server.machine.kill_service()
        elif step.trouble == FULL_DISK:
            wait(commands, delay * step.moment)  # early, to leave work that needs room
            with self._server.full_disk(ROOM_BYTES[int(step.room * len(ROOM_BYTES))]):
                wait(commands, FULL_SECONDS)
        wait(commands)
        if not step.trouble:
            self._durations[name] = time.monotonic() - began
        return commands

    def _migrations_ended(self) -> bool:
        return "migrate.js" not in self._server.machine.shell("ps", "axww")

    def _read(self, site: Site, seconds: float, errors: Sequence[BaseException | None]) -> Data:
        """Return a site's data as soon as it answers."""
        answers: list[Data | BrokenPromiseError] = []

        def answers_now() -> bool:
            try:
                answers[:] = [site.read()]
            except BrokenPromiseError as error:
                answers[:] = [error]
            return isinstance(answers[0], frozenset)

        with suppress(AssertionError):
            wait_until(answers_now, f"{site.name} answers", seconds)
        if isinstance(answers[0], BrokenPromiseError):
            self._transcript.note(self._server.machine.run("status").stdout)
            reasons = [*(_reason(error) for error in errors if error), str(answers[0])]
            raise BrokenPromiseError("; ".join(reasons))
        return answers[0]


def _reason(error: BaseException) -> str:
    """Return the message of a broken promise; raise any other error."""
    if not isinstance(error, BrokenPromiseError):
        raise error
    return str(error)


def _bystanders(step: Step, seen: dict[str, Observation]) -> list[str]:
    """Describe the changes of sites that no command was meant to change."""
    if step.moves[0].action == "new_machine":
        return []
    meant = {move.site for move in step.moves if move.action not in MACHINE}
    changes = {name: seen[name].differences(UNCHANGED) for name in seen if name not in meant}
    return [f"another site, {name}, has changed: {text}" for name, text in changes.items() if text]

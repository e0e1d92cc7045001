"""Inject random machine and network failures while a client polls a cluster's floating address.

    python benchmarks/cluster/failures.py [--seconds 600] [--machines 5] [--seed 1]

Each failure is repaired before the next. The machines must then agree on the owner of the address
and on a setting that is changed, on a random machine, during every failure. If they don't, each
machine's state and recent log are printed and the exit status is 1. It is also 1 if the site was
unreachable for more than 5 s. The same seed repeats the same kinds of failures.
"""

from __future__ import annotations

import argparse
import random
import sys
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT))

from tests.support.machines import Machine, Machines, why_not  # noqa: E402 - needs the path above
from tests.support.ood import wait_until  # noqa: E402
from tests.support.vrrp import ADDRESS, has_address  # noqa: E402

SITE = "site"
PAUSE_SECONDS_MAX = 5.0
"""Longest acceptable outage."""
ANSWER_SECONDS = 1.0
"""Client timeout before a retry."""
BETWEEN_SECONDS = 0.05
FAILURE_SECONDS = (3.0, 12.0)
"""Range of failure durations, from too short for a failover to long enough for one."""
OTHERS_PART = 0.5
"""Fraction of failures that hit a random machine. The rest hit the owner of the address."""
SETTLED_SECONDS = 120.0
"""Time allowed for the machines to agree again, given that they all share one host."""
LOG_LINES = 60
"""Lines printed from the end of each log when the machines disagree."""


class Visitor(threading.Thread):
    """Polls the site, with a new connection for each request.

    :ivar pause: the longest time without a response since :meth:`begin`.
    """

    def __init__(self, machines: Machines) -> None:
        super().__init__(daemon=True)
        self._network = machines.client.network
        self._end = threading.Event()
        self.begin()

    def begin(self) -> None:
        self.pause, self._last = 0.0, time.monotonic()

    def run(self) -> None:
        with self._network():
            while not self._end.wait(BETWEEN_SECONDS):
                answered = self._ask()
                now = time.monotonic()
                self.pause = max(self.pause, now - self._last)
                if answered:
                    self._last = now

    def _ask(self) -> bool:
        connection = HTTPConnection(ADDRESS, timeout=ANSWER_SECONDS)
        with closing(connection), suppress(OSError, HTTPException):
            connection.request("GET", "/", headers={"Host": SITE})
            return connection.getresponse().status == HTTPStatus.OK
        return False

    def leave(self) -> None:
        self._end.set()
        self.join()


class Failures:
    """Injects one failure at a time.

    :ivar changes: number of confirmed changes to the setting.
    """

    def __init__(self, machines: Machines, seed: int) -> None:
        self._machines = machines
        self._random = random.Random(seed)
        self._kinds = (
            self._power,
            self._service,
            self._stop,
            self._cable,
            self._one_way,
            self._split,
        )
        self._attempts = 0
        self._confirmed = 0
        self.changes = 0

    def next(self) -> str:
        """Inject a failure, repair it after a while, and return its description."""
        what, mend = self._random.choice(self._kinds)()
        until = time.monotonic() + self._random.uniform(*FAILURE_SECONDS)
        machines = [one for one in self._machines.values() if one.running]
        self._change(self._random.choice(machines))
        time.sleep(max(until - time.monotonic(), 0))
        mend()
        return what

    def _any(self) -> Machine:
        """Pick either the owner of the address or a random machine."""
        machines = [*self._machines] if self._random.random() < OTHERS_PART else self._having()
        return self._machines[self._random.choice(machines)]

    def _power(self) -> tuple[str, Callable[[], None]]:
        machine = self._any()
        machine.kill()

        def boot() -> None:
            machine.boot()
            machine.start()

        return f"{machine.name} loses its power", boot

    def _service(self) -> tuple[str, Callable[[], None]]:
        machine = self._any()
        machine.kill_service()
        return f"the service of {machine.name} is killed", machine.start

    def _stop(self) -> tuple[str, Callable[[], None]]:
        machine = self._any()
        machine.stop()
        return f"the service of {machine.name} is stopped", machine.start

    def _cable(self) -> tuple[str, Callable[[], None]]:
        name = self._any().name
        self._machines.unplug(name)
        return f"the cable of {name} is pulled", partial(self._machines.plug, name)

    def _one_way(self) -> tuple[str, Callable[[], None]]:
        one, other = self._random.sample([*self._machines], 2)
        self._machines.lose(one, other)
        return f"{other} hears nothing of {one}", self._machines.heal

    def _split(self) -> tuple[str, Callable[[], None]]:
        names = self._random.sample([*self._machines], len(self._machines))
        size = self._random.randint(1, len(names) // 2)
        self._machines.part(names[:size], names[size:])
        return f"{' '.join(sorted(names[:size]))} are cut off", self._machines.heal

    # -- state that all machines must agree on

    def _change(self, machine: Machine) -> None:
        """Try to change the setting on a machine. The machine may refuse."""
        self._attempts += 1
        value = str(self._attempts)
        if machine.run("config", "--app", SITE, "--set", "hsts", value).returncode == 0:
            self._confirmed = self._attempts
            self.changes += 1

    def agree(self) -> None:
        """Wait until all machines are reachable and agree. Fail if a confirmed change was lost."""
        for machine in self._machines.values():
            sees = partial(machine.sees, *self._machines)
            wait_until(sees, f"{machine.name} sees all machines", SETTLED_SECONDS)
        wait_until(lambda: len(self._known()) == 1, "all know the same", SETTLED_SECONDS)
        (known,) = self._known()
        assert known >= self._confirmed, f"change {self._confirmed} was lost: {known} is known"
        wait_until(lambda: len(self._having()) == 1, "one has the address", SETTLED_SECONDS)

    def tell(self) -> None:
        """Print each machine's view of the cluster and the end of its ood and etcd logs."""
        for machine in self._machines.values():
            known = machine.run("cluster")
            etcd = (machine.home / "cluster/etcd/etcd.log").read_text(errors="replace")
            logged = [
                line for text in (machine.log(), etcd) for line in text.splitlines()[-LOG_LINES:]
            ]
            print(f"--- {machine.name}", known.stdout, known.stderr, *logged, sep="\n")

    def _known(self) -> set[int]:
        apps = (machine.api(f"/apps/{SITE}/config") for machine in self._machines.values())
        return {int(app["hsts"]) for app in apps}

    def _having(self) -> list[str]:
        return [name for name, one in self._machines.items() if has_address(one, ADDRESS)]


def begin(machines: Machines, directory: Path) -> None:
    """Create a cluster with a site and a floating address."""
    (directory / "index.html").write_text("hello")
    directory.chmod(0o755)
    machines.start()
    first = next(iter(machines.values()))
    first.ood("init", SITE, "--static", str(directory), "--default")
    first.ood("start", SITE)
    first.ood("config", "--app", SITE, "--set", "machines", ",".join(machines))
    first.ood("cluster", "address", ADDRESS)


def main() -> int:
    """Return the exit status."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--seconds", type=float, default=600.0)
    parser.add_argument("--machines", type=int, default=5)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    if reason := why_not("etcd", "keepalived"):
        sys.exit(reason)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory()))
        names = [f"server{number}" for number in range(1, options.machines + 1)]
        machines = stack.enter_context(closing(Machines(*names)))
        begin(machines, directory)
        failures, visitor = Failures(machines, options.seed), Visitor(machines)
        visitor.start()
        stack.callback(visitor.leave)
        pauses = []
        end = time.monotonic() + options.seconds
        while time.monotonic() < end:
            visitor.begin()
            what = failures.next()
            try:
                failures.agree()
            except AssertionError:
                print(f"After this: {what}")
                failures.tell()
                raise
            pauses.append(visitor.pause)
            print(f"{visitor.pause:5.1f} s  {what}", flush=True)
    longest = max(pauses)
    print(f"{len(pauses)} failures, {failures.changes} changes kept, longest pause {longest:.1f} s")
    return int(longest > PAUSE_SECONDS_MAX)


if __name__ == "__main__":
    sys.exit(main())

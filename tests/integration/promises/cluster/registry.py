"""Processes on the machines tell the test when they do something that must happen only once."""

from __future__ import annotations

import json
import select
import socket
import threading
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import NamedTuple

from tests.support.machines import Machine

WORKER, MIGRATION, JOB = "worker", "migration", "job"
SLOT_SECONDS = 5
"""Interval of the job's schedule."""


class Claim(NamedTuple):
    """What ``site/claim.js`` sends.

    :ivar began: the start of its process, in seconds since the epoch.
    """

    kind: str
    app: str
    machine: str
    began: float


@dataclass
class Hold:
    """Keeps an app's next migration running.

    :ivar machine: where it runs, once it has begun.
    """

    app: str
    machine: str = ""
    connection: socket.socket | None = None


def repeated_slots(runs: Iterable[Claim]) -> set[int]:
    """Return the slots in which a job ran twice; a late run counts for an empty slot before."""
    counts = Counter(int(run.began // SLOT_SECONDS) for run in runs)
    return {slot for slot, count in counts.items() if count > 1 + (slot - 1 not in counts)}


class Registry:
    """Accepts claims on a machine that no cut separates from the others.

    :param with_files: the apps whose workers must not run on two machines.
    :ivar address: the options for Node's ``net.connect``.
    :ivar runs: the job's runs.
    :ivar migrations: their number, by app.
    """

    def __init__(self, machine: Machine, with_files: Iterable[str]) -> None:
        with machine.network():
            self._listener = socket.create_server((machine.address, 0))
        self.address = {"host": machine.address, "port": self._listener.getsockname()[1]}
        self.runs: list[Claim] = []
        self.migrations: Counter[str] = Counter()
        self._with_files = set(with_files)
        self._lock = threading.Lock()
        self._open: dict[socket.socket, Claim] = {}
        self._ignored: set[str] = set()
        self._hold: Hold | None = None
        self._overlaps: list[str] = []
        self._reported_slots: set[int] = set()
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        with self._lock:
            self._drop(list(self._open))

    def ignore(self, machine: str) -> None:
        """Disregard a machine that is off, or that the administrator has made standalone."""
        with self._lock:
            self._ignored.add(machine)

    def heed(self, machine: str) -> None:
        """Undo :meth:`ignore`, and forget the processes that couldn't say that they ended."""
        with self._lock:
            self._ignored.discard(machine)
            self._drop([key for key, claim in self._open.items() if claim.machine == machine])

    @contextmanager
    def holding(self, app: str) -> Iterator[Hold]:
        hold = self._hold = Hold(app)
        try:
            yield hold
        finally:
            with self._lock:
                self._hold = None
                if hold.connection:
                    _admit(hold.connection)

    def repetitions(self) -> list[str]:
        """Describe what has happened twice since the last call."""
        with self._lock:
            found, self._overlaps = self._overlaps, []
            for slot in sorted(repeated_slots(self.runs) - self._reported_slots):
                self._reported_slots.add(slot)
                where = [run.machine for run in self.runs if run.began // SLOT_SECONDS == slot]
                found.append(f"a slot of the job ran on {' and '.join(where)}")
        return list(dict.fromkeys(found))

    def _accept(self) -> None:
        with suppress(OSError):  # closed
            while True:
                connection, _ = self._listener.accept()
                threading.Thread(target=self._receive, args=[connection], daemon=True).start()

    def _receive(self, connection: socket.socket) -> None:
        try:
            with connection.makefile("rb") as lines:
                claim = Claim(**json.loads(lines.readline()))
        except (OSError, ValueError):  # the process was killed
            connection.close()
            return
        with self._lock:
            self._open[connection] = claim
            if claim.machine not in self._ignored:
                self._record(connection, claim)
            hold = self._hold
            if hold and not hold.machine and (claim.kind, claim.app) == (MIGRATION, hold.app):
                hold.machine, hold.connection = claim.machine, connection
            elif claim.kind != WORKER:
                _admit(connection)

    def _record(self, connection: socket.socket, claim: Claim) -> None:
        ended, _, _ = select.select(list(self._open), [], [], 0)  # a process sends nothing more
        self._drop(ended)
        if claim.kind == JOB:
            self.runs.append(claim)
            return
        self.migrations[claim.app] += claim.kind == MIGRATION
        for other_connection, other in self._open.items():
            if (
                connection in self._open
                and other_connection is not connection
                and self._excludes(claim, other)
            ):
                where = f"{other.machine} and {claim.machine}"
                self._overlaps.append(f"{claim.kind}s of {claim.app} ran on {where} at once")

    def _excludes(self, claim: Claim, other: Claim) -> bool:
        if (other.kind, other.app) != (claim.kind, claim.app) or other.machine in self._ignored:
            return False
        has_files = claim.app in self._with_files
        return claim.kind == MIGRATION or (has_files and other.machine != claim.machine)

    def _drop(self, connections: Iterable[socket.socket]) -> None:
        for connection in connections:
            del self._open[connection]
            connection.close()


def _admit(connection: socket.socket) -> None:
    with suppress(OSError):  # the process has ended
        connection.send(b"\n")

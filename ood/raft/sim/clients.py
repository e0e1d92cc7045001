"""Clients that record their operations."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from ood.errors import OodError
from ood.raft.core.machine import SessionError
from ood.raft.sim.linearizability import Call
from ood.raft.sim.member import SimulatedMember
from ood.raft.sim.monitors import InvariantError
from ood.raft.sim.registers import RegisterOperation, encode
from ood.raft.sim.world import World

TIMEOUT = 150
"""Units of time after which a client tries again elsewhere."""

TRIES = 12
"""Attempts before a client records an unknown outcome."""

KEYS = ("x", "y")
"""The registers; few, so that clients collide."""


class SimulatedClient:
    """A session with one operation at a time, each retried under its number.

    :ivar history: all calls with their results.
    """

    def __init__(self, world: World, name: str, history: list[Call]) -> None:
        self._world, self._name, self.history = world, name, history
        self._sequence = -1
        self._attempt = 0
        self._operation = RegisterOperation("put", "opening")
        self._start = 0
        self._tries = 0
        self.stopped = False

    def begin(self) -> None:
        """Start the next operation; the first one only opens the session."""
        if self.stopped:
            return
        self._sequence += 1
        self._tries = 0
        self._start = self._world.now
        self._operation = self._choose() if self._sequence else self._operation
        self._try()

    def _choose(self) -> RegisterOperation:
        random = self._world.random
        key = random.choice(KEYS)
        mark = f"{self._name}{self._sequence}."
        name = random.choice(("get", "get", "put", "append", "append", "swap"))
        return RegisterOperation(name, key, mark, mark if random.random() < 0.5 else "")

    def _try(self) -> None:
        self._attempt += 1
        self._tries += 1
        if self._tries > TRIES or self.stopped:
            self._finish(None, None)
            return
        self._world.later(TIMEOUT, self._give_up, self._attempt)
        self._world.later(self._world.random.randint(1, 3), self._ask, self._attempt)

    def _target(self) -> SimulatedMember | None:
        """Return a random node, favoring those that believe they lead."""
        up = [m for m in self._world.monitored() if m.raw and m.id not in self._world.paused]
        leaders = [m for m in up if m.core.leading]
        if leaders and self._world.random.random() < 0.8:
            up = leaders
        return self._world.random.choice(up) if up else None

    def _ask(self, attempt: int) -> None:
        member = self._target()
        if attempt != self._attempt or member is None:
            return

        def reply(known: bool, result: Any) -> None:
            self._world.later(self._world.random.randint(1, 3), self._reply, attempt, known, result)

        try:
            self._send(member, reply)
        except OodError:
            self._world.later(20, self._give_up, attempt)

    def _send(self, member: SimulatedMember, reply: Any) -> None:
        operation = self._operation
        if operation.name != "get":
            member.command(encode(operation), self._name, self._sequence, reply)
            return

        def read(known: bool, values: Any) -> None:
            reply(known, values.get(operation.key, "") if known else None)

        member.read(f"{self._name}/{self._attempt}".encode(), read)

    def _reply(self, attempt: int, known: bool, result: Any) -> None:
        if attempt != self._attempt:
            return
        if known and not isinstance(result, SessionError):
            self._finish(self._world.now, result)
        else:
            self._try()

    def _repeat(self, operation: RegisterOperation, sequence: int, first: Any) -> None:
        """Resend an answered command, as a client would after a lost response."""

        def reply(known: bool, result: Any) -> None:
            if known and result != first:
                raise InvariantError(f"a repeated command is applied once: {operation}")

        member = self._target()
        if member is not None:
            with suppress(OodError):
                member.command(encode(operation), self._name, sequence, reply)

    def _give_up(self, attempt: int) -> None:
        if attempt == self._attempt:
            self._try()

    def _finish(self, end: int | None, result: Any) -> None:
        self._attempt += 1
        if self._sequence:
            self.history.append(Call(self._operation, self._start, end, result))
            if end is not None and self._operation.name != "get":
                delay = self._world.random.randint(1, 500)
                self._world.later(delay, self._repeat, self._operation, self._sequence, result)
        elif end is None:
            self._sequence = -1  # the session isn't open yet
        self._world.later(self._world.random.randint(1, 30), self.begin)

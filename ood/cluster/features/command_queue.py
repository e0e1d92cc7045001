"""Commands that aren't part of the document, kept for the machines that they didn't reach.

Each is the key ``QUEUE/MACHINE/COMMAND/APP`` until it is done, so repeating one adds nothing. A
machine executes its own.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.cluster.features.dependencies import ClusterContext
from ood.cluster.membership.coordinator import choose_coordinator
from ood.common.background import BackgroundService
from ood.common.clock import PeriodicCall
from ood.errors import OodError, StoreError, UnavailableError
from ood.model.monitoring.findings import Finding, member_fault

RESTART, PURGE, CLEAR_CACHE = "restart", "purge", "clear_cache"
"""The commands, besides the names of signals."""
QUEUES = FIRST_QUEUE, QUEUE = "later/", "queued/"
RETRY_SECONDS = 30.0
"""Interval between attempts to store or execute a command; a purge may delete much each time."""


class QueuedCommand(NamedTuple):
    """A command for an app, such as a restart, that a machine has yet to execute."""

    machine: str
    verb: str
    app: str

    @classmethod
    def from_key(cls, key: str) -> QueuedCommand:
        return cls(*key.split("/")[-3:])

    @property
    def key(self) -> str:
        return (FIRST_QUEUE if self.verb in {RESTART, PURGE} else QUEUE) + "/".join(self)

    def __str__(self) -> str:
        verbs = {RESTART: "restart", PURGE: "remove the data of", CLEAR_CACHE: "clear the cache of"}
        return f"{verbs.get(self.verb, f'send {self.verb} to')} {self.app}"


class CommandQueue(BackgroundService):
    """Stores commands for unreachable machines in etcd, and runs them when those return.

    :param execute: executes a command on its machine; it is repeated if that fails.
    """

    log = Logger()

    def __init__(
        self,
        cluster: ClusterContext,
        clock: IReactorTime,
        execute: Callable[[QueuedCommand], Awaitable[None]],
    ) -> None:
        super().__init__()
        self._cluster = cluster
        self._members = cluster.members
        self._shared = cluster.shared
        self._execute = execute
        self._periodic = PeriodicCall(clock, RETRY_SECONDS, self._work)
        self._unstored: set[QueuedCommand] = set()
        self._due: set[QueuedCommand] = set()
        self._busy: set[QueuedCommand] = set()
        self._failed: dict[QueuedCommand, str] = {}
        cluster.problem_sources.append(self._problems)

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._periodic.start()
        self.on_stop(self._periodic.stop, self._members.subscribe(self._work))
        self.on_stop(*(self._shared.watch(queue, self._changed) for queue in QUEUES))

    async def add(self, verb: str, app: str, machines: Iterable[str]) -> None:
        """Queue a command; without a quorum it waits in memory until there is one."""
        self._unstored.update(QueuedCommand(machine, verb, app) for machine in machines)
        await self._store()

    def pending_machines(self, verb: str, app: str) -> list[str]:
        """Return the machines that have yet to execute a command."""
        waiting = {*self._unstored, *self._due, *self._busy}
        return sorted(
            one for one in self._members.machines if QueuedCommand(one, verb, app) in waiting
        )

    async def _store(self) -> None:
        with suppress(UnavailableError, StoreError):
            while self._unstored and self._shared.quorum:
                command = self._unstored.pop()
                try:
                    await self._shared.put({command.key: b""})
                except OodError:
                    self._unstored.add(command)
                    raise

    def _changed(self, values: Mapping[str, bytes | None]) -> None:
        for key, value in values.items():
            command = QueuedCommand.from_key(key)
            if value is None:
                self._due.discard(command)
                self._failed.pop(command, None)
            else:
                self._due.add(command)
        self._start(self._due - self._failed.keys())

    def _work(self) -> None:
        if self._unstored:
            self._background.run("queuing commands for other servers", self._store())
        self._start(self._due)

    def _start(self, commands: set[QueuedCommand]) -> None:
        for command in sorted(commands):
            if command in self._due and command not in self._busy and self._is_mine(command):
                self._busy.add(command)
                self._background.run(command.key, self._run(command))

    def _is_mine(self, command: QueuedCommand) -> bool:
        """Whether this machine has to deal with a command now."""
        members = self._members
        if command.machine == members.me:
            return self._shared.quorum
        has_left = command.machine not in members.machines  # then its commands are dropped
        return has_left and choose_coordinator(members) == members.me

    async def _run(self, command: QueuedCommand) -> None:
        try:
            while command in self._due:  # it may be given again meanwhile
                self._due.discard(command)
                if command.machine in self._members.machines:
                    await self._cluster.catch_up()  # a restart has to use the present settings
                    await self._execute(command)
            await self._shared.put({command.key: None})
        except OodError as error:
            self.log.warn("can't {command} yet: {error}", command=str(command), error=str(error))
            self._due.add(command)
            if not isinstance(error, UnavailableError):  # a missing machine is a problem already
                self._failed[command] = error.message
        finally:
            self._busy.discard(command)

    def _problems(self) -> Iterator[Finding]:
        for command, reason in self._failed.items():
            cause = f"can't {command} on {command.machine}: {reason}"
            yield member_fault(cause, code="queued_command", subject=command.key)

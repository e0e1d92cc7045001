"""Runs one-off commands as an app: for ``ood run``, SSH logins and the API."""

from __future__ import annotations

import math
import os
import signal
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from twisted.application.service import Service
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.background import Background, deferred
from ood.common.clock import Condition
from ood.errors import ConflictError, UnavailableError
from ood.interfaces import ICommand, IRunningCommands, LaunchCommand
from ood.model.apps.run_protocol import ALWAYS, SIGNALLED, WHEN_IDLE, RunRequest, RunResult
from ood.net.command_socket import SHUTTING_DOWN, CommandClient, CommandSocket
from ood.procmon.baseapp import BaseApp
from ood.procmon.context import MonitorContext
from ood.procmon.workers.launcher import Launcher
from ood.system.oomkiller import MemoryConsumer
from ood.system.process import RootProcess, StandardStreams

STOP_SECONDS = 5.0
"""Time for a command to end on a signal, before it is killed."""
WAKE_SECONDS = 3600.0
"""Timer of a wait without a deadline, which the reactor can't schedule."""
IDLE_DESCRIPTORS = frozenset({"0", "1", "2", "255"})
"""The standard streams, and bash's copy of its terminal."""

Prepare = Callable[[str], Awaitable[BaseApp]]
"""``prepare(name)`` returns an app when its Node and data are in place."""


@implementer(IRunningCommands)
class CommandService(Service):
    """Starts and ends commands, and accepts those of ``ood run`` on a Unix socket.

    :param path: the socket, in a directory of its own.
    :param busy_releases: returns the releases in which an app's jobs run.
    """

    log = Logger()

    def __init__(
        self,
        context: MonitorContext,
        path: Path,
        prepare: Prepare,
        busy_releases: Callable[[str], Sequence[str]],
    ) -> None:
        self._busy_releases = busy_releases
        self._context = context
        self._path = path
        self._prepare = prepare
        self._socket: CommandSocket[RunRequest] | None = None
        self._commands: set[_Command] = set()
        self._background = Background()

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        try:
            self._path.parent.mkdir(mode=0o700, exist_ok=True)
            self._socket = CommandSocket(
                self._context.reactor,
                self._context.clock,
                self._path,
                users={0, os.getuid()},
                kind=RunRequest,
                handle=self._serve,
            )
        except OSError as error:  # apps must start on a full disk, too
            self.log.warn("ood run can't be used: {error}", error=error)

    @deferred
    async def stopService(self) -> None:
        _ = super().stopService()  # type: ignore[no-untyped-call]
        await _end(self._commands, SHUTTING_DOWN)
        if self._socket is not None:
            await self._socket.close()

    # -- IRunningCommands

    @deferred
    async def prepare(self, app: str) -> LaunchCommand:
        return partial(self._launch, await self._prepare(app))

    def apps(self) -> Sequence[str]:
        return sorted({command.app for command in self._commands if not command.yields()})

    def releases(self, app: str) -> Sequence[str]:
        own = (command.release for command in self._of(app) if command.release)
        return [*own, *self._busy_releases(app)]

    @deferred
    async def end(self, app: str, because: str) -> None:
        await _end(self._of(app), f"the command was stopped because {because}")

    @deferred
    async def end_all(self, because: str) -> bool:
        had_any = bool(self._commands)
        await _end(self._commands, f"the command was stopped because {because}")
        return had_any

    def _of(self, app: str) -> list[_Command]:
        return [command for command in self._commands if command.app == app]

    async def _serve(self, order: RunRequest, client: CommandClient) -> RunResult:
        return await client.run(await self.prepare(order.app), order)

    def _launch(self, app: BaseApp, order: RunRequest, descriptors: Sequence[int]) -> ICommand:
        if not self.running:
            raise UnavailableError(SHUTTING_DOWN)
        if not order.arguments or any("\0" in word for word in order.arguments):
            raise ConflictError("the command is empty, or has a null character")
        command = _Command(app, order, descriptors)
        self._commands.add(command)
        self._background.run("a command", command.supervise(self._commands.discard))
        return command


async def _end(commands: Collection[_Command], error: str) -> None:
    chosen = tuple(commands)
    for command in chosen:
        command.end(error)
    for command in chosen:
        await command.ended()


@implementer(ICommand)
class _Command:
    """The processes of one command.

    :ivar app: the app's name; ``release`` is the release in which the command has started.
    :raises OodError: it can't be started.
    """

    def __init__(self, app: BaseApp, order: RunRequest, descriptors: Sequence[int]) -> None:
        self.app, self.release = app.name, app.settings.release or ""
        self._context, self._order = app.context, order
        self._changes = Condition(app.context.clock)
        self._root = RootProcess()
        self._root.changed = self._changes.notify
        streams = StandardStreams(descriptors, order.terminal)
        self._tree = Launcher(app).start_command(order, self._root, streams)
        self._consumer = MemoryConsumer(
            app.name, self._tree, app.settings.memory_limit, is_one_off=True
        )
        self._result: RunResult | None = None
        self._is_over = False

    def interrupt(self) -> None:
        if self._root.pid is not None and not self._root.exited:
            try:
                os.killpg(self._root.pid, signal.SIGINT)
            except ProcessLookupError:  # it doesn't lead a group yet
                self.end("the command was cancelled before it started")

    def end(self, error: str) -> None:
        self._result = self._result or RunResult(error=error)
        self._changes.notify()

    @deferred
    async def ended(self) -> RunResult:
        await self._changes.until(lambda: self._is_over, math.inf, WAKE_SECONDS)
        assert self._result is not None, "it is set first"
        return self._result

    def yields(self) -> bool:
        """Whether an upgrade may end it now. An idle one is a single process without open files."""
        if self._order.yields == WHEN_IDLE and len(self._tree.alive()) <= 1:
            with suppress(OSError):
                return IDLE_DESCRIPTORS.issuperset(os.listdir(f"/proc/{self._root.pid}/fd"))
        return self._order.yields == ALWAYS

    async def supervise(self, forget: Callable[[_Command], None]) -> None:
        """Wait until the command exits or is ended; then end the processes that are left."""
        root, memory = self._root, self._context.memory
        memory.consumers.add(self._consumer)
        try:
            await self._changes.until(
                lambda: self._result is not None or root.exited, math.inf, WAKE_SECONDS
            )
            self._result = self._result or self._own_result()
            memory.remove(self._consumer)
            # An interactive shell ignores SIGTERM.
            signum = signal.SIGHUP if self._order.yields == WHEN_IDLE else signal.SIGTERM
            deadline = self._context.clock.seconds() + STOP_SECONDS
            await self._tree.end(signum, deadline, lambda: root.exited)
        finally:
            forget(self)
            self._is_over = True
            self._changes.notify()

    def _own_result(self) -> RunResult:
        status = SIGNALLED + self._root.signal if self._root.signal else self._root.code or 0
        if status and (why := self._consumer.killed or self._consumer.killed_by_kernel()):
            error = f"the command was killed: {why.text}"
            return RunResult(status=status, error=error, hint=str(why.remedy))
        return RunResult(status=status)

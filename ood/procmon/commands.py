"""Runs an administrator's commands as an app; see :mod:`ood.model.apps.run_protocol`.

The API has no route for this, so neither the web page's users nor other machines can use it.
"""

from __future__ import annotations

import math
import os
import signal
import socket
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import msgspec
from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.background import Background, deferred, run_shielded
from ood.common.clock import Condition
from ood.common.lines import LineSplitter, TooLongError
from ood.common.paths import short_socket_address
from ood.errors import OodError
from ood.interfaces import IRunningCommands
from ood.model.apps.run_protocol import SIGNALLED, RunRequest, RunResult
from ood.net.accept import Acceptor
from ood.net.fdchannel import FdChannel, close_all
from ood.procmon.baseapp import BaseApp
from ood.procmon.context import MonitorContext
from ood.procmon.endpoints.joinlistener import listen_unix, peer_credentials
from ood.procmon.workers.launcher import Launcher
from ood.system.oomkiller import MemoryConsumer
from ood.system.process import RootProcess, StandardStreams
from ood.system.processtree import ProcessTree

ORDER_BYTES_MAX = 2 << 20
"""Longest order: the kernel's usual limit for a program's arguments."""
STOP_SECONDS = 5.0
"""Time for a command to end on SIGTERM, which an interactive shell ignores."""
WAKE_SECONDS = 3600.0
"""Timer of a wait without a deadline, which the reactor can't schedule."""

Prepare = Callable[[str], Awaitable[BaseApp]]
"""``prepare(name)`` returns an app when its Node and data are in place."""


@implementer(IRunningCommands)
class CommandService(Service):
    """Serves ``ood run``: accepts commands on a Unix socket and runs them as an app.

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
        self._acceptor: Acceptor | None = None
        self._sessions: set[_Session] = set()
        self._changes = Condition(context.clock)
        self._background = Background()

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        try:
            self._path.parent.mkdir(mode=0o700, exist_ok=True)
            self._path.unlink(missing_ok=True)
            with short_socket_address(self._path) as address:
                sock = listen_unix(Path(address))
        except OSError as error:  # apps must start on a full disk, too
            self.log.warn("ood run can't be used: {error}", error=error)
            return
        self._acceptor = Acceptor(self._context.reactor, self._context.clock, sock, self._accepted)

    def stopService(self) -> Deferred[None]:
        _ = super().stopService()  # type: ignore[no-untyped-call]
        if self._acceptor is not None:
            self._acceptor.close()
        for session in self._sessions:
            session.outcome = RunResult(
                error="the command was stopped because ood is shutting down"
            )
        return self._background.stop()

    # -- IRunningCommands

    def apps(self) -> Sequence[str]:
        return sorted({session.app for session in self._sessions if session.app})

    def releases(self, app: str) -> Sequence[str]:
        own = (session.release for session in self._of(app) if session.release)
        return [*own, *self._busy_releases(app)]

    @deferred
    async def end(self, app: str, because: str) -> None:
        sessions = self._of(app)
        for session in sessions:
            session.end(f"the command was stopped because {because}")
        await self._changes.until(
            lambda: self._sessions.isdisjoint(sessions), math.inf, WAKE_SECONDS
        )

    def _of(self, app: str) -> list[_Session]:
        return [session for session in self._sessions if session.app == app]

    # -- clients

    def _accepted(self, sock: socket.socket) -> None:
        if peer_credentials(sock)[1] not in {0, os.getuid()}:
            sock.close()
            return
        self._background.run("a command", self._serve(_Session(self._context, sock)))

    async def _serve(self, session: _Session) -> None:
        self._sessions.add(session)
        try:
            await session.run(self._prepare)
        finally:
            self._sessions.discard(session)
            self._changes.notify()


class _Session:
    """One client and its command.

    :ivar app: the app's name, once the command has started; ``release`` is its release.
    :ivar outcome: the answer for the client, once it is known.
    """

    def __init__(self, context: MonitorContext, sock: socket.socket) -> None:
        self._clock = context.clock
        self._changes = Condition(context.clock)
        self._channel = FdChannel(context.reactor, context.clock, sock, self._received, self._lost)
        self._lines = LineSplitter(ORDER_BYTES_MAX)
        self._order: RunRequest | None = None
        self._descriptors: list[int] = []
        self._root = RootProcess()
        self._root.changed = self._changes.notify
        self.app = self.release = ""
        self.outcome: RunResult | None = None

    def end(self, why: str) -> None:
        self.outcome = self.outcome or RunResult(error=why)
        self._changes.notify()

    async def run(self, prepare: Prepare) -> None:
        self._channel.start()
        try:
            await self._until(lambda: self._order is not None)
            if self._order is not None:
                app = await prepare(self._order.app)
                if self.outcome is None:  # else it was cancelled meanwhile
                    await self._execute(app, self._order)
        except OodError as error:
            self.outcome = RunResult(error=error.message, hint=error.hint)
        finally:
            self._close_descriptors()
            failed = RunResult(error="the command failed", hint="see the service's log")
            self._channel.send(msgspec.json.encode(self.outcome or failed) + b"\n")
            self._channel.close()

    async def _execute(self, app: BaseApp, order: RunRequest) -> None:
        stdin, stdout, stderr = self._descriptors[:3]
        root, streams = self._root, StandardStreams(stdin, stdout, stderr, order.terminal)
        tree = Launcher(app).start_command(order.arguments, order.env, root, streams)
        consumer = MemoryConsumer(app.name, tree, app.settings.memory_limit)
        app.context.memory.consumers.add(consumer)
        try:
            self._close_descriptors()
            self.app, self.release = app.name, app.settings.release or ""
            await self._until(lambda: root.exited)
            status = SIGNALLED + root.signal if root.signal else root.code or 0
            why = (consumer.killed or consumer.killed_by_kernel()) if status else None
            error, hint = (
                (f"the command was killed: {why.text}", str(why.remedy)) if why else ("", "")
            )
            self.outcome = self.outcome or RunResult(status=status, error=error, hint=hint)
        finally:
            app.context.memory.consumers.discard(consumer)
            await run_shielded(self._end_processes(tree))

    async def _end_processes(self, tree: ProcessTree) -> None:
        deadline = self._clock.seconds() + STOP_SECONDS
        await tree.end(signal.SIGTERM, deadline, lambda: self._root.exited)

    async def _until(self, condition: Callable[[], bool]) -> None:
        await self._changes.until(
            lambda: self.outcome is not None or condition(), math.inf, WAKE_SECONDS
        )

    def _close_descriptors(self) -> None:
        close_all(self._descriptors)
        self._descriptors = []

    def _received(self, data: bytes, descriptors: list[int]) -> None:
        self._descriptors += descriptors
        try:
            for line in self._lines.feed(data):
                if self._order is None:
                    self._take_order(line)
                else:
                    self._interrupt()
        except (TooLongError, msgspec.DecodeError) as error:
            self.end(f"the request is invalid: {error}")

    def _take_order(self, line: bytes) -> None:
        order = msgspec.json.decode(line, type=RunRequest)  # noqa: TID251 - ood's own client
        if len(self._descriptors) != 3 or not order.arguments:
            raise msgspec.DecodeError("it needs a command and three descriptors")
        self._order = order
        self._changes.notify()

    def _interrupt(self) -> None:
        if self._root.pid is None:
            self.end("the command was cancelled before it started")
        elif not self._root.exited:
            try:
                os.killpg(self._root.pid, signal.SIGINT)
            except ProcessLookupError:  # it doesn't lead a group yet
                self.end("the command was cancelled before it started")

    def _lost(self) -> None:
        self.end("its client disconnected")

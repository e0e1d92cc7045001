"""Commands whose standard streams are pipes to the service.

The pipes are the only buffers: a command waits for a client that reads slowly, and the reverse.
"""

from __future__ import annotations

import fcntl
import os
import secrets
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime, IReadWriteDescriptor
from zope.interface import implementer

from ood.api.responses import TooManyRequestsError
from ood.api.types import COMMAND_LEASE_SECONDS
from ood.common.clock import Condition
from ood.errors import NotFoundError
from ood.interfaces import IRunningCommands, LaunchCommand
from ood.model.apps.run_protocol import CommandOutput, RunRequest, RunResult

PIPE_BYTES = 1 << 20
"""Capacity of a pipe, and so the most output in one response."""
WAIT_SECONDS = 10.0
"""Longest wait for a pipe, which is well within a lease and the timeouts of proxies."""
COMMANDS_MAX = 16
"""Commands of one app at a time; each takes three of the service's descriptors."""
ID_BYTES = 16


@implementer(IReadWriteDescriptor)
class _Pipe:
    """The service's end of a pipe, which calls ``ready`` once after each failed attempt."""

    def __init__(self, reactor: Any, descriptor: int, ready: Callable[[], None]) -> None:
        os.set_blocking(descriptor, False)
        with suppress(OSError):  # the default size is only slower
            fcntl.fcntl(descriptor, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
        self._reactor, self._descriptor, self._ready = reactor, descriptor, ready

    @property
    def is_closed(self) -> bool:
        return self._descriptor < 0

    def read(self) -> bytes:
        try:
            return b"" if self.is_closed else os.read(self._descriptor, PIPE_BYTES)
        except BlockingIOError:
            self._reactor.addReader(self)
            return b""

    def write(self, data: memoryview) -> int:
        try:
            return 0 if self.is_closed else os.write(self._descriptor, data)
        except BlockingIOError:
            self._reactor.addWriter(self)
        except BrokenPipeError:
            self.close()
        return 0

    def close(self) -> None:
        if not self.is_closed:
            self._unwatch()
            os.close(self._descriptor)
            self._descriptor = -1

    def _unwatch(self) -> None:
        self._reactor.removeReader(self)
        self._reactor.removeWriter(self)

    def fileno(self) -> int:
        return self._descriptor

    def logPrefix(self) -> str:
        return "command"

    def doRead(self) -> None:
        self._unwatch()
        self._ready()

    def doWrite(self) -> None:
        self.doRead()

    def connectionLost(self, reason: object) -> None:  # noqa: ARG002 - Twisted's signature
        self.doRead()


class PipedCommand:
    """A running command with its pipes. It is closed when nobody has used it for a lease's time.

    :ivar id: random, so that only the client that has started it can use it.
    :raises OodError: it can't be started.
    """

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        launch: LaunchCommand,
        order: RunRequest,
        forget: Callable[[PipedCommand], None],
    ) -> None:
        self.app, self.id = order.app, secrets.token_hex(ID_BYTES)
        self._clock, self._changes, self._forget = clock, Condition(clock), forget
        self._result: RunResult | None = None
        self._pipes: list[_Pipe] = []
        with ExitStack() as theirs, ExitStack() as on_failure:
            on_failure.callback(self._close_pipes)
            ends = []
            for is_input in (True, False, False):
                own, other = reversed(os.pipe()) if is_input else os.pipe()
                theirs.callback(os.close, other)
                ends.append(other)
                self._pipes.append(_Pipe(reactor, own, self._changes.notify))
            self._command = launch(order, ends)
            on_failure.pop_all()
        self._lease = clock.callLater(COMMAND_LEASE_SECONDS, self._expire)
        _ = self._command.ended().addCallback(self._ended)

    def ended(self) -> Deferred[RunResult]:
        return self._command.ended()

    def renew(self) -> None:
        if self._lease.active():
            self._lease.reset(COMMAND_LEASE_SECONDS)

    async def read(self) -> CommandOutput:
        """Return the next output, or the result; neither if there is none for a while."""
        output = CommandOutput()

        def has_news() -> bool:
            nonlocal output
            stdout, stderr = (pipe.read() for pipe in self._pipes[1:])
            result = None if stdout or stderr else self._result
            output = CommandOutput(stdout=stdout, stderr=stderr, result=result)
            return bool(stdout or stderr or result)

        await self._until(has_news)
        if output.result is not None:
            self.close()
        return output

    async def write(self, data: bytes) -> int:
        """Send input; return how much of it the command has accepted within a while."""
        rest = memoryview(data)

        def is_done() -> bool:
            nonlocal rest
            while rest and (written := self._pipes[0].write(rest)):
                rest = rest[written:]
            return not rest or self.is_input_closed

        await self._until(is_done)
        return len(data) - len(rest)

    @property
    def is_input_closed(self) -> bool:
        return self._pipes[0].is_closed

    def end_input(self) -> None:
        self._pipes[0].close()

    def interrupt(self) -> None:
        self._command.interrupt()

    def stop(self) -> None:
        self._command.end("the command was stopped")

    def close(self) -> None:
        """Stop the command, and discard its output.

        Its input stays open until then, so that it can't take a part for the whole.
        """
        if self._lease.active():
            self._lease.cancel()
        self._forget(self)
        self.stop()
        _ = self._command.ended().addCallback(lambda _: self._close_pipes())

    def _expire(self) -> None:
        self._command.end("the command was stopped because its client had gone")
        self.close()

    async def _until(self, is_ready: Callable[[], bool]) -> None:
        self.renew()
        await self._changes.until(is_ready, self._clock.seconds() + WAIT_SECONDS)
        self.renew()

    def _ended(self, result: RunResult) -> None:
        self._result = result
        self.end_input()
        self._changes.notify()

    def _close_pipes(self) -> None:
        for pipe in self._pipes:
            pipe.close()


class PipedCommands:
    """Starts commands for the API, and finds them again for further requests."""

    def __init__(self, reactor: Any, clock: IReactorTime, commands: IRunningCommands) -> None:
        self.clock = clock
        self._reactor, self._commands = reactor, commands
        self._running: set[PipedCommand] = set()

    async def start(self, order: RunRequest) -> PipedCommand:
        """Start a command.

        :raises OodError: the app doesn't run on this machine, or the command can't be started.
        """
        launch = await self._commands.prepare(order.app)
        if len(self._of(order.app)) >= COMMANDS_MAX:
            raise TooManyRequestsError(
                f"{order.app} already has {COMMANDS_MAX} commands or transfers",
                "wait until one has ended",
            )
        command = PipedCommand(self._reactor, self.clock, launch, order, self._running.discard)
        self._running.add(command)
        return command

    def find(self, app: str, command_id: str) -> PipedCommand:
        for command in self._of(app):
            if secrets.compare_digest(command.id.encode(), command_id.encode()):
                return command
        raise NotFoundError(
            "the command has ended",
            f"ood stops one after {COMMAND_LEASE_SECONDS} s without a request, or when it restarts",
        )

    def close(self) -> None:
        for command in tuple(self._running):
            command.close()

    def _of(self, app: str) -> Sequence[PipedCommand]:
        return [command for command in self._running if command.app == app]

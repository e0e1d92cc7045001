"""The service's end of the protocol in :mod:`ood.model.apps.run_protocol`."""

from __future__ import annotations

import os
import socket
import stat
from collections.abc import Awaitable, Callable, Collection, Sequence
from pathlib import Path
from typing import Any, Generic, TypeVar

import msgspec
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from ood.common.background import Background
from ood.common.clock import Condition
from ood.common.lines import LineSplitter, TooLongError
from ood.common.paths import short_socket_address
from ood.errors import ConflictError, OodError
from ood.interfaces import ICommand, LaunchCommand
from ood.model.apps.run_protocol import RunRequest, RunResult
from ood.net.accept import Acceptor
from ood.net.fdchannel import FdChannel, close_all
from ood.net.unix_sockets import listen_unix, peer_credentials

REQUEST_BYTES_MAX = 2 << 20
"""Longest request: the kernel's usual limit for a program's arguments."""
REQUEST_SECONDS = 600.0
"""Time for a client to send its request, which it does at once unless it is suspended."""
SHUTTING_DOWN = "the command was stopped because ood is shutting down"

T = TypeVar("T")


class CommandClient:
    """A connection that asks for one command.

    :ivar descriptors: the command's standard streams, until it has started.
    :ivar error: why the command must not start or go on; empty while it may.
    """

    def __init__(self, reactor: Any, clock: IReactorTime, sock: socket.socket) -> None:
        self._uid = peer_credentials(sock)[1]
        self._changes = Condition(clock)
        self._channel = FdChannel(reactor, clock, sock, self._received, self._lost)
        self._lines = LineSplitter(REQUEST_BYTES_MAX)
        self._request: bytes | None = None
        self._command: ICommand | None = None
        self.descriptors: list[int] = []
        self.error = ""

    def end(self, error: str) -> None:
        self.error = self.error or error
        if self._command is not None:
            self._command.end(self.error)
        self._changes.notify()

    async def run(
        self, launch: LaunchCommand, order: RunRequest, descriptors: Sequence[int] = ()
    ) -> RunResult:
        """Run a command, by default on the client's streams, unless the client has been ended."""
        if self.error:
            return RunResult(error=self.error)
        self._command = launch(order, descriptors or self.descriptors)
        self._close_descriptors()
        return await self._command.ended()

    async def serve(
        self, kind: type[T], handle: Callable[[T, CommandClient], Awaitable[RunResult]]
    ) -> None:
        """Read the request, pass it to ``handle``, and send the result."""
        self._channel.start()
        result = None
        try:
            result = await handle(await self._read_request(kind), self)
        except OodError as error:
            result = RunResult(error=error.message, hint=error.hint)
        finally:
            self._close_descriptors()
            failed = RunResult(error=self.error or "the command failed; see the service's log")
            self._channel.send(msgspec.json.encode(result or failed) + b"\n")
            self._channel.close()

    async def _read_request(self, kind: type[T]) -> T:
        deadline = self._changes.clock.seconds() + REQUEST_SECONDS
        await self._changes.until(lambda: self._request is not None or bool(self.error), deadline)
        if self._request is None or self.error:
            raise ConflictError(self.error or "the client has sent no request")
        if len(self.descriptors) != 3 or not all(map(self._is_own_stream, self.descriptors)):
            raise ConflictError("the request is invalid: it needs three pipes or terminals")
        try:
            return msgspec.json.decode(self._request, type=kind)  # noqa: TID251 - ood's own client
        except (msgspec.DecodeError, UnicodeError) as error:
            raise ConflictError(f"the request is invalid: {error}") from None

    def _is_own_stream(self, descriptor: int) -> bool:
        """Whether the client could give this stream away, since the app becomes its owner."""
        status = os.fstat(descriptor)
        is_stream = stat.S_ISFIFO(status.st_mode) or stat.S_ISCHR(status.st_mode)
        return self._uid == 0 or (is_stream and status.st_uid == self._uid)

    def _close_descriptors(self) -> None:
        close_all(self.descriptors)
        self.descriptors = []

    def _received(self, data: bytes, descriptors: list[int]) -> None:
        if self._request is None:
            self.descriptors += descriptors
        else:
            close_all(descriptors)
        try:
            for line in self._lines.feed(data):
                if self._request is None:
                    self._request = line
                    self._changes.notify()
                elif self._command is None:
                    self.end("the command was cancelled before it started")
                else:
                    self._command.interrupt()
        except TooLongError as error:
            self.end(f"the request is invalid: {error}")

    def _lost(self) -> None:
        self.end("its client disconnected")


class CommandSocket(Generic[T]):
    """A listening socket whose clients each send a request of one ``kind``.

    :ivar users: the IDs of the only users who may connect.
    :raises OSError: the socket can't be created.
    """

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        path: Path,
        *,
        users: Collection[int],
        kind: type[T],
        handle: Callable[[T, CommandClient], Awaitable[RunResult]],
    ) -> None:
        self._reactor, self._clock, self.users = reactor, clock, users
        self._kind, self._handle = kind, handle
        self._clients: set[CommandClient] = set()
        self._background = Background()
        path.unlink(missing_ok=True)
        with short_socket_address(path) as address:
            sock = listen_unix(Path(address))
        self._acceptor = Acceptor(reactor, clock, sock, self._accepted)

    def close(self) -> Deferred[None]:
        """End all clients' commands; fire when the clients have been told."""
        self._acceptor.close()
        for client in tuple(self._clients):
            client.end(SHUTTING_DOWN)
        return self._background.stop()

    def _accepted(self, sock: socket.socket) -> None:
        if peer_credentials(sock)[1] in self.users:
            client = CommandClient(self._reactor, self._clock, sock)
            self._background.run("a command", self._serve(client))
        else:
            sock.close()

    async def _serve(self, client: CommandClient) -> None:
        self._clients.add(client)
        try:
            await client.serve(self._kind, self._handle)
        finally:
            self._clients.discard(client)

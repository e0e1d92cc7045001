"""Checks a database server's health with a short protocol handshake."""

from __future__ import annotations

import socket
from collections.abc import Callable
from ipaddress import ip_address
from typing import Any

from twisted.internet.defer import Deferred, TimeoutError
from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.common.background import InThread
from ood.model.logins import Login
from ood.net.connect import connecting_socket, enable_tcp_keepalive
from ood.net.stream import Stream
from ood.problems.sources.core.handshakes import WRONG_PROGRAM, Handshake, NeedsClientError

STOPPED, SILENT = "is stopped", "doesn't respond"
PATIENCE_SECONDS = 300.0
"""Time to wait for a server that hangs: abandoned connections would fill its queue."""
CONNECT_SECONDS = 4.0
"""Time after which the host's next address is tried."""
ANSWER_BYTES_MAX = 8192


class _Conversation(Stream):
    """A connection that runs one handshake with a database server.

    :ivar established: fires when it is connected, or fails with OSError.
    :ivar complaint: fires with the result of the handshake.
    """

    def __init__(self, reactor: IReactorFDSet, sock: socket.socket, handshake: Handshake) -> None:
        self._handshake = handshake
        self._data = b""
        self.established: Deferred[None] = Deferred()
        self.complaint: Deferred[str] = Deferred()
        super().__init__(reactor, sock, connecting=True)

    def connected(self) -> None:
        self.resume_reading()
        self.write(next(self._handshake))
        self.established.callback(None)

    def received(self, data: bytes) -> None:
        self._data += data
        if len(self._data) > ANSWER_BYTES_MAX:
            self._conclude(WRONG_PROGRAM)
            return
        try:
            request = self._handshake.send(self._data)
        except StopIteration as end:
            self.write(end.value.farewell)
            self._conclude(end.value.complaint)
        except NeedsClientError as error:
            self.close()
            self.complaint.errback(error)
        else:
            if request:
                self._data = b""
                self.write(request)

    def ended(self) -> None:
        self._conclude("it closes every connection")

    def failed(self) -> None:
        if self.established.called:
            self.ended()
        else:
            self.established.errback(self.error or ConnectionError())

    def _conclude(self, complaint: str) -> None:
        self.close()
        if not self.complaint.called:
            self.complaint.callback(complaint)


async def ping_database(
    reactor: IReactorFDSet,
    clock: IReactorTime,
    in_thread: InThread,
    login: Login,
    greet: Callable[[Login], Handshake],
) -> str:
    """Check a database server; return a phrase such as "is stopped", or "" if it works.

    :raises NeedsClientError: the handshake can't tell.
    """
    try:
        addresses = await _addresses(in_thread, login)
    except (OSError, UnicodeError):
        return "can't be reached (its name doesn't resolve)"
    faults = []
    for family, _, _, _, address in addresses:
        conversation = None
        try:
            sock = connecting_socket(family, address)
            enable_tcp_keepalive(sock, int(PATIENCE_SECONDS) // 10)
            conversation = _Conversation(reactor, sock, greet(login))
            await conversation.established.addTimeout(CONNECT_SECONDS, clock)
            complaint = await conversation.complaint.addTimeout(PATIENCE_SECONDS, clock)
        except ConnectionRefusedError:
            faults.append(STOPPED)
        except OSError as error:
            faults.append(f"can't be reached ({error.strerror})")
        except TimeoutError:
            faults.append(SILENT)
        else:
            return f"can't be used ({complaint})" if complaint else ""
        finally:
            if conversation is not None:
                conversation.close()
    return next((fault for fault in (SILENT, STOPPED) if fault in faults), faults[0])


async def _addresses(in_thread: InThread, login: Login) -> list[Any]:
    def resolve() -> list[Any]:
        return socket.getaddrinfo(login.host, login.port, type=socket.SOCK_STREAM)

    try:
        ip_address(login.host)
    except ValueError:
        addresses: list[Any] = await in_thread(resolve)
        return addresses
    return resolve()

"""TLS handshakes: a connection on the HTTPS port until its first request.

A handshake costs as much as twenty requests. So that a flood of them doesn't delay established
connections, the steps of handshakes are queued, and only some are done between two polls of all
other sockets.
"""

from __future__ import annotations

import enum
import socket
from collections import deque
from contextlib import suppress
from dataclasses import replace

import msgspec
from OpenSSL import SSL
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime, IReadWriteDescriptor
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from ood.common.handshake import Steppable
from ood.net.ktls import as_ktls
from ood.proxy import limits
from ood.proxy.context import ProxyContext
from ood.proxy.core.clienthello import (
    HANDSHAKE,
    HELLO_BYTES_MAX,
    ClientHello,
    HelloError,
    alert_record,
    read_hello,
)
from ood.proxy.core.forward import UNCERTIFIED
from ood.proxy.listener import PendingLimiter, UnreadConnection, peek
from ood.proxy.reporting import counters
from ood.proxy.reporting.counters import TlsCounters
from ood.proxy.tls.contexts import ACME, HTTP1
from ood.proxy.tls.kernel import KernelHandshake, KtlsSupport
from ood.proxy.tls.socket import RECORD_BYTES, PendingCloseNotify, TlsSocket, cork

TURN_SECONDS = 0.002
"""Time budget for handshakes per turn, so that they delay requests no more than other requests do.
"""
STEPS_PER_TURN_MAX = 16
"""Maximum number of steps in a turn, whatever the time."""

_DONTWAIT = socket.MSG_DONTWAIT
_TLS13 = "TLSv1.3"
"""In this version a server's last messages are session tickets, for which no client waits."""


class HandshakeQueue:
    """Runs a few TLS handshake steps per reactor turn, so that they don't delay requests."""

    log = Logger()

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._queue: deque[Steppable] = deque()
        self._timer: IDelayedCall | None = None

    def __len__(self) -> int:
        return len(self._queue)

    def add(self, step: Steppable) -> None:
        self._queue.append(step)
        if self._timer is None:
            self._timer = self._clock.callLater(0, self._turn)

    def stop(self) -> None:
        self._queue.clear()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def flush(self) -> None:
        """Do all queued steps now."""
        for _ in range(len(self._queue)):
            self._do(self._queue.popleft())
        if not self._queue:
            self.stop()

    def _turn(self) -> None:
        self._timer = None
        deadline = self._clock.seconds() + TURN_SECONDS
        for _ in range(min(STEPS_PER_TURN_MAX, len(self._queue))):
            self._do(self._queue.popleft())
            if self._clock.seconds() >= deadline:
                break
        if self._queue and self._timer is None:
            self._timer = self._clock.callLater(0, self._turn)

    def _do(self, step: Steppable) -> None:
        try:
            step.step()
        except Exception:  # keep the queue running
            self.log.failure("a handshake failed")
            step.give_up()


class TlsServer:
    """Base class that accepts TLS connections; subclasses pick certificates and serve them.

    :ivar limiter: counts connections until their first request.
    :ivar handshake_queue: the queue of their handshakes.
    """

    def __init__(self, context: ProxyContext, counts: TlsCounters) -> None:
        self.context = context
        self.counters = counts
        self.limiter = PendingLimiter()
        self.handshake_queue = HandshakeQueue(context.clock)

    def accepted(self, incoming: UnreadConnection) -> None:
        TlsHandshake(self, incoming).start()

    def on_client_hello(self, handshake: TlsHandshake, hello: ClientHello) -> None:
        """Start the handshake, or dispose of the connection otherwise."""
        raise NotImplementedError

    def on_handshake_done(self, sock: TlsSocket, incoming: UnreadConnection, data: bytes) -> None:
        """Take a connection with its first bytes."""
        raise NotImplementedError

    def on_plain_http(self, incoming: UnreadConnection, peeked: int) -> None:  # noqa: ARG002
        """Handle a connection without TLS."""
        incoming.sock.close()

    def on_ktls_ready(self, incoming: UnreadConnection) -> None:
        """Handle a connection whose TLS the kernel has taken over."""
        raise NotImplementedError


class _State(enum.Enum):
    HELLO = "awaiting the ClientHello"
    HANDSHAKE = "handshake in progress"
    READY = "awaiting the first request"
    GONE = "released or closed"


@implementer(IReadWriteDescriptor)
class TlsHandshake:
    """Drives a client's TLS connection from its ClientHello to its first request.

    :ivar incoming: the connection and its origin.
    :ivar deadline: when it is closed.
    """

    __slots__ = (
        "_connection",
        "_corked",
        "_fd",
        "_first_flight_sent",
        "_kernel",
        "_peeked",
        "_server",
        "_sock",
        "_state",
        "_tls",
        "deadline",
        "incoming",
    )

    def __init__(self, server: TlsServer, incoming: UnreadConnection) -> None:
        self._server = server
        self._sock = incoming.sock
        self._fd = incoming.sock.fileno()
        self._state = _State.HELLO
        self._peeked = 0
        self._first_flight_sent = False
        self._corked = False
        self._connection: SSL.Connection | None = None
        self._kernel: KernelHandshake | None = None
        self._tls: TlsSocket | None = None
        self.incoming = incoming
        server.context.live.wake()
        self.deadline = server.context.live.now + limits.HANDSHAKE_SECONDS

    @property
    def address(self) -> str:
        return self.incoming.address[0]

    def start(self) -> None:
        """Count the connection, and examine received data."""
        if not self._server.limiter.add(self):
            self._sock.close()
            return
        self._server.context.live.add(self)
        self._peek_hello()
        if self._state is _State.HELLO:  # rare: the ClientHello usually came with the connection
            self._server.context.reactor.addReader(self)

    # The ClientHello.

    def _peek_hello(self) -> None:
        data = peek(self._sock, HELLO_BYTES_MAX)
        if data is None:
            return
        if len(data) <= self._peeked:
            self._fail(counters.LOST)
        elif data[0] != HANDSHAKE:
            self._expect_more_than(0)
            self.release()
            self._server.on_plain_http(self.incoming, len(data))
        else:
            self._parse_hello(data)

    def _parse_hello(self, data: bytes) -> None:
        try:
            hello = read_hello(data)
        except HelloError as error:
            self.refuse(error.alert, counters.MALFORMED)
            return
        if hello is None:
            self._expect_more_than(len(data))
        else:
            self._expect_more_than(0)
            self._server.on_client_hello(self, hello)

    def _expect_more_than(self, peeked: int) -> None:
        """Wait for more data before the next step."""
        if peeked != self._peeked:
            self._peeked = peeked
            self._sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, peeked + 1)

    def wait(self, pending: Deferred[None]) -> None:
        """Process the ClientHello again once ``pending`` fires."""
        self._server.context.reactor.removeReader(self)
        _ = pending.addCallback(self._retry_hello)

    def _retry_hello(self, _: object) -> None:
        if self._state is _State.HELLO:
            self._peek_hello()
        if self._state is _State.HELLO:
            self._server.context.reactor.addReader(self)

    def refuse(self, alert: int, why: str) -> None:
        """Answer the ClientHello with an alert."""
        self._discard_input()
        with suppress(OSError):  # it is gone
            self._sock.send(alert_record(alert), _DONTWAIT)
        self._fail(why)

    def _discard_input(self) -> None:
        """Read and discard the received data.

        Closing with unread data resets the connection, and the client wouldn't see the alert.
        """
        with suppress(OSError):
            self._sock.recv(HELLO_BYTES_MAX, _DONTWAIT)

    def release(self) -> None:
        """Release the connection to the caller, with all data unread."""
        context = self._server.context
        context.reactor.removeReader(self)
        context.reactor.removeWriter(self)
        context.live.discard(self)
        self._server.limiter.discard(self)
        self._state = _State.GONE

    # The handshake.

    def request_certificate(self, certification: str) -> None:
        """Remember that the client is asked for a certificate, and the mark that one earns."""
        self._certify(UNCERTIFIED + certification)

    def _certify(self, certified: str) -> None:
        entry = replace(self.incoming.entry, certified=certified)
        self.incoming = msgspec.structs.replace(self.incoming, entry=entry)

    def begin(self, settings: SSL.Context, kernel: KtlsSupport | None = None) -> None:
        """Start OpenSSL's handshake, which reads the ClientHello that was only peeked at.

        :param kernel: takes over afterwards, if it can.
        """
        if kernel is None:
            self._sock.setblocking(False)  # OpenSSL doesn't pass MSG_DONTWAIT
            self._connection = SSL.Connection(settings, self._sock)
            self._connection.set_accept_state()
        else:
            self._kernel = KernelHandshake(settings, self._sock, kernel)
            self._connection = self._kernel.connection
        self._state = _State.HANDSHAKE
        self._queue()

    def _queue(self) -> None:
        self._server.context.reactor.removeReader(self)
        self._server.context.reactor.removeWriter(self)
        self._server.handshake_queue.add(self)

    def step(self) -> None:
        """Continue as far as possible."""
        connection = self._connection
        if self._state is not _State.HANDSHAKE or connection is None:
            return
        try:
            if self._kernel is None:
                self._do_handshake(connection)
            else:
                self._kernel.step()
        except SSL.WantReadError:
            self._server.context.reactor.addReader(self)
        except SSL.WantWriteError:
            self._server.context.reactor.addWriter(self)
        except SSL.SysCallError:
            self._fail(counters.LOST)
        except SSL.Error:
            self._discard_input()
            self._fail(counters.FAILED)  # OpenSSL has sent the alert
        else:
            asked = self.incoming.entry.certified
            if asked and connection.get_peer_certificate() is not None:
                self._certify(asked.removeprefix(UNCERTIFIED))
            version = connection.get_protocol_version_name()
            self._server.counters.handshakes[version] += 1
            if not self._install_ktls(connection):
                self._handshake_done(connection, version)

    def _do_handshake(self, connection: SSL.Connection) -> None:
        """Continue OpenSSL's handshake; its last messages are delayed until the first response."""
        if self._first_flight_sent:
            self._cork(on=True)
        try:
            connection.do_handshake()
        except SSL.WantReadError:
            self._first_flight_sent = True
            self._cork(on=False)
            raise

    def _cork(self, *, on: bool) -> None:
        if self._corked != on:
            self._corked = on
            cork(self._sock, on=on)

    def _install_ktls(self, connection: SSL.Connection) -> bool:
        """Switch to kernel TLS; return False if OpenSSL has to continue."""
        kernel, self._kernel = self._kernel, None
        if kernel is None:
            return False
        if connection.get_alpn_proto_negotiated() not in (b"", HTTP1):
            kernel.keep_openssl()
            return False
        try:
            if not kernel.install():
                return False
        except (OSError, SSL.Error):
            self._fail(counters.FAILED)
            return True
        self.release()
        self._server.counters.ktls += 1
        incoming = msgspec.structs.replace(self.incoming, sock=as_ktls(self._sock))
        self._server.on_ktls_ready(incoming)
        return True

    def _handshake_done(self, connection: SSL.Connection, version: str) -> None:
        server = self._server
        if version != _TLS13:
            self._cork(on=False)

        def close_later(sock: TlsSocket) -> None:
            PendingCloseNotify(server.context, sock).start()

        self._tls = TlsSocket(connection, self._sock, close_later, corked=self._corked)
        self._state = _State.READY
        if self._tls.protocol == ACME:
            self.reset()
            return
        self.deadline = server.context.live.now + limits.HEAD_DEADLINE_SECONDS
        self._first_bytes()

    def _first_bytes(self) -> None:
        tls = self._tls
        assert tls is not None
        try:
            data = tls.recv(RECORD_BYTES)
        except BlockingIOError:
            self._server.context.reactor.addReader(self)
            return
        except OSError:
            data = b""
        if data:
            self.release()
            self._server.on_handshake_done(tls, self.incoming, data)
        else:
            self.reset()

    # The reactor's side.

    def fileno(self) -> int:
        return self._fd

    def logPrefix(self) -> str:
        return "TlsHandshake"

    def doRead(self) -> None:
        if self._state is _State.HELLO:
            self._peek_hello()
        elif self._state is _State.READY:
            self._first_bytes()
        else:
            self._queue()

    def doWrite(self) -> None:
        self._queue()

    def connectionLost(self, _reason: Failure) -> None:
        self._fail(counters.LOST)

    def expired(self) -> None:
        if self._state is _State.READY:
            self.reset()
        else:
            self._fail(counters.LATE)

    def give_up(self) -> None:
        """Close after an unexpected exception."""
        self._fail(counters.FAILED)

    def drain(self) -> None:
        """Close: there is no request yet."""
        self.reset()

    def _fail(self, why: str) -> None:
        self._server.counters.refused[why] += 1
        self.reset()

    def reset(self) -> None:
        """Close, unless the connection was released."""
        if self._state is _State.GONE:
            return
        self.release()
        if self._tls is not None:
            self._tls.close()
        else:
            self._sock.close()

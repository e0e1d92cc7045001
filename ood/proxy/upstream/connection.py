"""Connections to workers."""

from __future__ import annotations

import errno
import select
from typing import Protocol

from twisted.internet.interfaces import IReactorFDSet

from ood.common.handshake import WriteFirstError
from ood.interfaces import Backend, BackendConnection
from ood.net.stream import DONTWAIT, Stream
from ood.proxy import limits
from ood.proxy.connections import NEVER, TICK_SECONDS, ConnectionRegistry
from ood.proxy.core import localreply
from ood.proxy.core.forward import Peer, may_forward
from ood.proxy.core.heads import Request, Response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.tls_errors import explain_error
from ood.traffic.traffic import MACHINE, PIPE, TCP


class UpstreamUser(Protocol):
    """The receiver of an upstream connection's events, such as an exchange or a tunnel."""

    def upstream_connected(self) -> None: ...

    def upstream_received(self, data: bytes) -> None: ...

    def upstream_ended(self) -> None:
        """Called when the upstream sends no more; the connection is still open."""

    def upstream_drained(self) -> None: ...

    def upstream_failed(self) -> None:
        """Called when the connection broke, or could not be made; it is closed."""


class UpstreamOwner(Protocol):
    """A client to which an upstream connection can be pinned, as NTLM authentication requires."""

    peer: Peer

    def bind(self, upstream: UpstreamConnection) -> bool: ...


class UpstreamConnection(Stream):
    """One connection to a worker, used by one request after another.

    :ivar pipe: it is a unix pipe into the worker.
    :ivar via: the value of ``via`` in access logs.
    :ivar user: its current user; None while it is idle.
    :ivar head: a request's head, sent together with the following data.
    :ivar used: how many requests it has served before the current one.
    :ivar bound: whether it is pinned to a client that authenticated on it.
    :ivar timed_out: whether connecting timed out.
    """

    __slots__ = (
        "_connections",
        "_handshake",
        "_poll",
        "bound",
        "deadline",
        "head",
        "idle_limit",
        "idle_since",
        "pipe",
        "timed_out",
        "used",
        "user",
        "via",
        "worker",
    )

    def __init__(
        self, reactor: IReactorFDSet, connections: AppConnections, upstream: BackendConnection
    ) -> None:
        self._handshake = handshake = upstream.handshake
        sock = upstream.sock
        super().__init__(reactor, sock, connecting=not upstream.pipe, handshake=handshake)
        self._connections = connections
        self._poll = select.poll()  # takes a third of the time of an attempt to read
        self._poll.register(sock.fileno(), select.POLLIN)
        self.worker = upstream.worker
        self.pipe = upstream.pipe
        self.via = MACHINE if upstream.worker.elsewhere else PIPE if upstream.pipe else TCP
        self.user: UpstreamUser | None = None
        self.head = b""
        self.used = 0
        self.timed_out = False
        self.bound = False
        self.idle_since = 0.0
        self.idle_limit = limits.UPSTREAM_IDLE_SECONDS
        self.deadline = NEVER

    def handshaking(self) -> None:
        self.deadline = self._connections.live.now + limits.UPSTREAM_HANDSHAKE_SECONDS

    def connected(self) -> None:
        self.deadline = NEVER
        self.resume_reading()
        if self.user is not None:
            self.user.upstream_connected()

    def received(self, data: bytes) -> None:
        """Pass received data to the user; an idle connection must not receive anything."""
        if self.user is None:
            self.close()
        else:
            self.user.upstream_received(data)

    def ended(self) -> None:
        if self.user is None:
            self.close()
        else:
            self.user.upstream_ended()

    def drained(self) -> None:
        if self.user is not None:
            self.user.upstream_drained()

    def failed(self) -> None:
        if self.user is not None:
            self.user.upstream_failed()

    def gone(self) -> None:
        self.user = None
        self._connections.gone(self)

    def expired(self) -> None:
        """Abort connecting, or close an idle connection."""
        user, self.timed_out = self.user, self.connecting
        self.close()
        if user is not None:
            user.upstream_failed()

    def drop(self) -> None:
        """Close, without notifying the user, which no longer needs it."""
        self.user = None
        self.close()

    def drain(self) -> None:
        """Close the connection if idle; otherwise its user closes it."""
        if self.user is None:
            self.close()

    @property
    def scheme(self) -> bytes:
        """``http`` or ``https``."""
        return b"http" if self._handshake is None else b"https"

    @property
    def tls_error(self) -> str:
        """Human-readable TLS error; empty if there is none."""
        if (
            self.timed_out
            and self._unfinished_handshake is not None
            and self._unfinished_handshake.begun
        ):
            return f"its TLS handshake took longer than {limits.UPSTREAM_HANDSHAKE_SECONDS:g} s"
        if self.error is None or self.error.errno != errno.EPROTO:
            return ""
        return explain_error(str(self.error.strerror))

    def report_failure(self, why: str) -> None:
        """Notify the worker that a request is lost."""
        self.worker.failed(why)

    def refusal(self, request: Request) -> LocalReply | None:
        """Return the answer to a request that must not go to this worker."""
        mark = self.worker.loop_mark
        if mark and mark in request.fields:
            self.worker.looped()
            return localreply.loop_detected(self.worker.app)
        if self.pipe or may_forward(request):
            return None
        return localreply.no_forwards_left(request.method)

    def send(self, data: bytes = b"") -> None:
        """Send :attr:`head` and ``data``, which may be large, in one system call if possible."""
        head, self.head = self.head, b""
        if not (head and data) or self._out or self.connecting or self.closed or self._handshake:
            if head:
                self.write(head)
            if data:
                self.write(data)
            return
        try:
            sent = self.sock.sendmsg((head, data), (), DONTWAIT)
        except BlockingIOError:
            sent = 0
        except OSError:
            self.broken = True
            return
        size = len(head)
        if sent < size:
            self._queue(memoryview(head)[sent:])
            self._queue(data)
        elif sent < size + len(data):
            self._queue(memoryview(data)[sent - size :])

    @property
    def unsent(self) -> int:
        """Bytes that wait to be sent."""
        return self.backlog

    def stale(self) -> bool:
        """Whether the upstream has closed the connection, or has sent unexpected data.

        The reactor may not have reported it yet, and the data would be taken for the next response.
        """
        return bool(self._poll.poll(0)) and not (self._handshake and self._is_silent())

    def _is_silent(self) -> bool:
        """Whether only TLS messages, such as session tickets, have arrived."""
        try:
            self.sock.recv(1)
        except WriteFirstError:
            return False
        except BlockingIOError:
            return True
        except OSError:
            return False
        return False

    def give_back(self, response: Response, client: UpstreamOwner, *, clean: bool) -> None:
        """Keep the connection for another request if possible.

        :param clean: both sides have sent all of this exchange, and nothing else.
        """
        if not clean or not response.keep_alive or self.backlog:
            self.drop()
        elif not self.bound:
            self.release(response.idle_timeout)
        elif not client.peer.from_proxy and client.bind(self):
            self.wait(response.idle_timeout, challenged=response.status == 401)
        else:
            self.drop()

    def release(self, idle_timeout: int | None) -> None:
        """Make the connection available for another request.

        :param idle_timeout: seconds after which the upstream closes it, if it said so.
        """
        self._become_idle(idle_timeout)
        self._connections.released(self)

    def wait(self, idle_timeout: int | None, *, challenged: bool) -> None:
        """Stay open for the next request of the client that authenticated on this connection.

        :param idle_timeout: as in :meth:`release`; None: until the upstream closes it.
        :param challenged: the client has not logged in yet, and may never do so.
        """
        self._become_idle(idle_timeout)
        if idle_timeout is not None or challenged:
            self.deadline = self._connections.idle_deadline(self)

    def _become_idle(self, idle_timeout: int | None) -> None:
        self.user = None
        if self._handshake is not None and not self.used:
            self._handshake.keep()
        self.used += 1
        if idle_timeout is not None:
            margin = idle_timeout - limits.UPSTREAM_IDLE_MARGIN_SECONDS
            self.idle_limit = min(limits.UPSTREAM_IDLE_SECONDS, margin)
        self.resume_reading()


class AppConnections:
    """The connections to one app's workers. Each worker counts its own busy connections.

    :ivar grpc: for requests that need HTTP/2.
    :ivar draining: whether connections are closed after their exchange.
    :ivar http2: whether any of them speaks HTTP/2, which the fast path can't use.
    :ivar idle: idle connections by worker, most recently used last.
    :ivar next_probe: when to open a connection even though idle ones exist.
    """

    __slots__ = ("draining", "grpc", "http2", "idle", "live", "next_probe", "total")

    def __init__(self, live: ConnectionRegistry, *, grpc: bool, draining: bool) -> None:
        self.live = live
        self.grpc = grpc
        self.draining = draining
        self.http2 = False
        self.idle: dict[Backend, list[UpstreamConnection]] = {}
        self.next_probe = 0.0
        self.total = 0

    def released(self, connection: UpstreamConnection) -> None:
        """Take back a connection whose exchange is complete."""
        worker = connection.worker
        if self.draining or not worker.accepting:
            connection.close()
            return
        worker.busy -= 1
        connection.idle_since = self.live.now
        connection.deadline = self.idle_deadline(connection)
        self.idle[worker].append(connection)

    def idle_deadline(self, connection: UpstreamConnection) -> float:
        """Return the expiry time of a connection that becomes idle now."""
        # ``now`` is up to one tick behind when it is compared: be early rather than late
        return self.live.now + connection.idle_limit - TICK_SECONDS

    def gone(self, connection: UpstreamConnection) -> None:
        self.live.discard(connection)
        worker = connection.worker
        idle = self.idle[worker]
        self.total -= 1
        worker.pipes -= 1
        if connection in idle:
            idle.remove(connection)
        else:
            worker.busy -= 1
        if not worker.busy and not idle:
            del self.idle[worker]

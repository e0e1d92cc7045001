"""The keep-alive pool: reuses connections to workers, and opens new ones."""

from __future__ import annotations

import socket
import sys
from typing import TYPE_CHECKING, cast

from twisted.internet.interfaces import IReactorFDSet

from ood.interfaces import Backend, BackendConnection, IBackendsByApp
from ood.net.connect import enable_tcp_keepalive
from ood.proxy import limits
from ood.proxy.connections import NEVER, ConnectionRegistry
from ood.proxy.http2.upstream import Http2Upstream
from ood.proxy.upstream.connection import AppConnections, UpstreamConnection

if TYPE_CHECKING:
    from ood.proxy.machines.registry import MachineBackend


class UpstreamPool:
    """The pool of keep-alive connections to all apps' workers and upstream servers.

    :ivar logins: whether any of them has used connection-based authentication.
    :ivar descriptors_per_app: one app's share of the descriptors; other apps need some, too.
    """

    def __init__(
        self, reactor: IReactorFDSet, live: ConnectionRegistry, apps: IBackendsByApp
    ) -> None:
        self.reactor = reactor
        self.live = live
        self._backends = apps.backends
        self._apps: dict[str, AppConnections] = {}
        self._grpc: dict[str, AppConnections] = {}
        self._machines: dict[str, AppConnections] = {}
        self._draining = False
        self.logins = False
        self.descriptors_per_app = sys.maxsize

    def take(
        self,
        app: str,
        worker: Backend | None = None,
        *,
        fresh: bool = False,
        grpc: bool = False,
        once: bool = False,
    ) -> UpstreamConnection | None:
        """Return a connection to a worker of ``app``; None if there is none.

        :param worker: the worker to connect to; None is the least busy one.
        :param fresh: prefer a new connection to an idle one.
        :param grpc: it is for a request that needs HTTP/2.
        :param once: the request can't be retried, so avoid connections that may be about to close.
        """
        apps = self._grpc if grpc else self._apps
        if worker is not None and worker.elsewhere:
            apps, grpc = self._machines, False  # they always use HTTP/1.1
        connections = apps.get(app)
        if connections is None:
            connections = apps[app] = AppConnections(self.live, grpc=grpc, draining=self._draining)
        if worker is not None:
            found = None if fresh else self._idle(connections, worker, once)
            return found or self._connect(app, connections, worker)
        if fresh or self.live.now >= connections.next_probe:
            connections.next_probe = self.live.now + limits.PROBE_SECONDS
            return self._connect(app, connections) or self._reuse(connections, once)
        return self._reuse(connections, once) or self._connect(app, connections)

    def idle(self, app: str, *, once: bool) -> UpstreamConnection | None:
        """Return an idle HTTP/1.1 connection; None if there is none.

        Also returns None when it is time to open a new one.

        :param once: as in :meth:`take`.
        """
        connections = self._apps.get(app)
        if connections is None or connections.http2 or self.live.now >= connections.next_probe:
            return None
        connection = self._reuse(connections, once)
        if connection is not None and connection.stale():
            connection.close()
            return None
        return connection

    def _reuse(self, connections: AppConnections, once: bool) -> UpstreamConnection | None:
        best: Backend | None = None
        leaving: Backend | None = None
        for worker in connections.idle:
            if not worker.accepting:
                leaving = worker
            elif best is None or worker.busy < best.busy:
                best = worker
        if leaving is not None:
            for connection in list(connections.idle[leaving]):
                connection.close()
        return None if best is None else self._idle(connections, best, once)

    def _idle(
        self, connections: AppConnections, worker: Backend, once: bool
    ) -> UpstreamConnection | None:
        """Return the most recently used idle connection."""
        idle = connections.idle.get(worker)
        while idle:
            connection = idle[-1]
            if connection.deadline > self.live.now and not (once and self._is_old(connection)):
                idle.pop()
                connection.deadline = NEVER
                worker.busy += 1
                return connection
            connection.close()
        return None

    def _is_old(self, connection: UpstreamConnection) -> bool:
        """Whether the upstream might close an idle connection just as a request arrives."""
        idle_seconds = self.live.now - connection.idle_since
        return not connection.pipe and idle_seconds >= limits.SAFE_IDLE_SECONDS

    def _connect(
        self, app: str, connections: AppConnections, wanted: Backend | None = None
    ) -> UpstreamConnection | None:
        if connections.total >= min(limits.UPSTREAMS_PER_APP_MAX, self.descriptors_per_app):
            return None
        if wanted is not None and wanted.elsewhere:
            upstream = cast("MachineBackend", wanted).connect()
        else:
            upstream = self._backends(app).connect(wanted)
        if upstream is None:
            return None
        connections.idle.setdefault(upstream.worker, [])
        return self._open(upstream, connections)

    def _open(self, upstream: BackendConnection, connections: AppConnections) -> UpstreamConnection:
        kind, http2 = UpstreamConnection, upstream.worker.http2
        if http2 is None:
            http2 = connections.grpc and not upstream.pipe
        if http2:
            kind, connections.http2 = Http2Upstream, True
            if upstream.handshake is not None:
                upstream.handshake.http2 = True
        elif upstream.worker.elsewhere:
            from ood.proxy.machines.upstream import MachineUpstream  # noqa: PLC0415 - clusters only

            kind = MachineUpstream
        connection = kind(self.reactor, connections, upstream)
        if upstream.pipe:
            connection.resume_reading()
        else:
            if upstream.sock.family != socket.AF_UNIX:
                upstream.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if upstream.worker.remote:
                enable_tcp_keepalive(upstream.sock)
            near = upstream.worker.elsewhere
            seconds = limits.MACHINE_CONNECT_SECONDS if near else limits.CONNECT_SECONDS
            connection.deadline = self.live.now + seconds
        upstream.worker.pipes += 1
        upstream.worker.busy += 1
        connections.total += 1
        self.live.add(connection)
        return connection

    def bind(self, connection: UpstreamConnection) -> None:
        """Pin a connection to its current client, which may have authenticated on it."""
        connection.bound = self.logins = True

    def drain(self) -> None:
        """From now on, close each connection after its exchange."""
        self._draining = True
        for apps in (self._apps, self._grpc, self._machines):
            for connections in apps.values():
                connections.draining = True

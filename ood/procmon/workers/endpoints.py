"""The endpoints of one worker."""

from __future__ import annotations

import socket
from collections.abc import Iterator, Sequence
from time import thread_time

from ood.interfaces import Backend, BackendConnection
from ood.net.closing import close_in_background
from ood.net.fdchannel import FdChannel
from ood.net.messagecost import MessageCost
from ood.procmon.baseapp import BaseApp
from ood.procmon.core import node_ipc
from ood.procmon.endpoints.base import Endpoint, EndpointOwner, HandoffEndpoint
from ood.procmon.endpoints.joined import JoinedEndpoint
from ood.procmon.endpoints.node_ipc import ClusterEndpoint, Send
from ood.procmon.endpoints.port import PortEndpoint
from ood.procmon.site_port import SiteChoice
from ood.procmon.upgrade import ListeningServer, SavedEndpoint

YES = b"\n"
"""The reply to a process's question about a port; closing the channel means no."""
RESERVATIONS_MAX = 256
"""Open reservations of a worker, each of which takes a descriptor. Without one, a port opens a few
milliseconds after its server.
"""


class WorkerEndpoints:
    """Manages the endpoints through which connections reach one worker's processes.

    They are also in the app's pool.

    :param owner: receives their events.
    :ivar all: all endpoints, oldest first; always the same list.
    """

    def __init__(self, app: BaseApp, owner: EndpointOwner, site: SiteChoice) -> None:
        self._app = app
        self._owner = owner
        self.site = site
        self._reserved: dict[FdChannel, int] = {}
        self.all: list[Endpoint] = []
        self._cost = MessageCost()

    def __iter__(self) -> Iterator[Endpoint]:
        return iter(self.all)

    def joined(self) -> list[JoinedEndpoint]:
        """Return the processes that joined."""
        return [endpoint for endpoint in self.all if isinstance(endpoint, JoinedEndpoint)]

    @property
    def listening(self) -> bool:
        """Whether the server for visitors listens."""
        return any(endpoint.listening for endpoint in self.all)

    def processes(self) -> list[HandoffEndpoint]:
        """Return the processes that take sockets."""
        return [endpoint for endpoint in self.all if isinstance(endpoint, HandoffEndpoint)]

    # -- servers and ports

    def servers(self) -> list[ListeningServer]:
        bound = (one for one in self.all if isinstance(one, PortEndpoint) and one.listening)
        handed = (server for process in self.processes() for server in process.servers)
        return [*(ListeningServer("", endpoint.port) for endpoint in bound), *handed]

    def ports(self) -> set[int]:
        """Return the ports of the servers, including those that are about to be announced."""
        return {*self._reserved.values(), *(server.port for server in self.servers())}

    def choose_site(self) -> None:
        self.site.choose(self.servers())
        for process in self.processes():
            process.select_site(self.site.port)

    def reserve(self, port: int, channel: FdChannel) -> None:
        """Open a port until the process sends anything more on ``channel``, or exits."""

        def release(_data: bytes = b"", descriptors: Sequence[int] = ()) -> None:
            close_in_background(descriptors)
            if self._reserved.pop(channel, None) is not None:
                self._ports_changed()
            channel.close()

        if len(self._reserved) >= RESERVATIONS_MAX or self._spend(0):
            channel.close()
            return
        self._reserved[channel] = port
        channel.received = channel.lost = release
        self._ports_changed()
        channel.send(YES)

    def _ports_changed(self) -> None:
        began = thread_time()
        self._app.changed()  # which may rewrite the firewall
        self._spend(thread_time() - began)

    def _spend(self, seconds: float) -> bool:
        """Count CPU time against the worker's limit; return whether that is exceeded."""
        now = self._app.context.clock.seconds()
        return self._cost.add(now, seconds=seconds, size=0, descriptors=0) > 0

    # -- each kind

    def add_port(self, port: int, *, listening: bool = False) -> PortEndpoint:
        """Add an endpoint for a TCP port."""
        owner = self._app.uid or None  # a program started as root may have switched users
        endpoint = PortEndpoint(self._backend(), port, owner)
        endpoint.listening = listening
        self._add(endpoint)
        return endpoint

    def add_cluster(self, port: int, send: Send) -> ClusterEndpoint:
        """Add an endpoint for Node's cluster channel."""
        endpoint = ClusterEndpoint(
            self._backend(),
            self._owner,
            port,
            send=send,
            shared=self._app.servers,
            clock=self._app.context.clock,
        )
        self._add(endpoint)
        return endpoint

    def add_joined(self, channel: FdChannel, pid: int) -> JoinedEndpoint:
        """Add an endpoint for a process that joined."""
        context = self._app.context
        endpoint = JoinedEndpoint(
            self._backend(),
            self._owner,
            self.site.declared[0],
            channel=channel,
            pid=pid,
            clock=context.clock,
            traffic=context.traffic.of(self._app.name),
            cost=self._cost,
        )
        self._add(endpoint)
        endpoint.send_hosts(self._app.hosts)
        return endpoint

    def resume(self, saved: SavedEndpoint) -> None:
        """Add an endpoint for a process that joined an earlier ood."""
        context, sock = self._app.context, socket.socket(fileno=saved.channel)
        channel = FdChannel(
            context.reactor, context.clock, sock, lambda _data, _fds: None, lambda: None
        )
        self.add_joined(channel, saved.pid).resume(saved)
        channel.start()

    def channel_opened(self, number: int, channel: FdChannel) -> str:
        """Accept an extra socket from a joined process; return the reason for refusal, if any."""
        if any(endpoint.channel_opened(number, channel) for endpoint in self.joined()):
            return ""
        return "this wasn't requested"

    def _backend(self) -> Backend:
        return Backend(app=self._app.name, instance=self._owner.instance, accepting=False)

    def _add(self, endpoint: Endpoint) -> None:
        endpoint.settings = self._owner.settings
        traffic = self._app.context.traffic.find(self._app.name)
        if traffic is not None:
            traffic.add_backend(endpoint.backend.number, endpoint.settings.release or "")
        self.all.append(endpoint)
        self._app.pool.add(endpoint)

    # -- connections

    def connect(self) -> BackendConnection | None:
        """Open a connection to a listening endpoint; None if that is impossible."""
        attempts = (endpoint.connect() for endpoint in self.all if endpoint.listening)
        return next((upstream for upstream in attempts if upstream is not None), None)

    def accept(self, enabled: bool) -> None:
        """Start or stop sending new connections to the endpoints that can take them."""
        if enabled:
            self.site.remember(self.servers())
        for endpoint in self.all:
            accepting = enabled and endpoint.listening and not endpoint.out_of_descriptors
            if endpoint.backend.accepting != accepting:
                self._app.pool.accept(endpoint, accepting)

    # -- Node's cluster channel

    def received(self, message: node_ipc.Message) -> None:
        if self.all and isinstance(endpoint := self.all[0], ClusterEndpoint):
            endpoint.received(message)

    def channel_lost(self) -> None:
        for endpoint in list(self.all):
            if isinstance(endpoint, ClusterEndpoint):
                endpoint.lost()

    # -- ending

    def remove(self, endpoint: Endpoint) -> None:
        """Remove an endpoint whose process has exited."""
        if endpoint in self.all:
            self.all.remove(endpoint)
            self._app.pool.remove(endpoint)

    def close(self) -> None:
        while self._reserved:
            self._reserved.popitem()[0].close()
        for endpoint in list(self.all):
            endpoint.close()
            self._app.pool.remove(endpoint)
        self.all.clear()

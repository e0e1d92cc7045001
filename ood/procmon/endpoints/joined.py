"""A process that joined through the preload module."""

from __future__ import annotations

import socket
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import NamedTuple

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.interfaces import Backend, BackendConnection
from ood.net.closing import UntrustedSocket, close_in_background
from ood.net.fdchannel import FdChannel
from ood.net.handoff import UNACKNOWLEDGED, HandoffChannel
from ood.net.handoffmessages import InvalidMessageError, check_protocol
from ood.net.messagecost import MessageCost
from ood.procmon.core import join
from ood.procmon.endpoints.base import EndpointOwner, HandoffEndpoint
from ood.procmon.endpoints.calls import NoReplyError, PreloadCalls
from ood.procmon.endpoints.listening_servers import is_loopback_host
from ood.procmon.endpoints.requeststats import ProcessRequestStats
from ood.procmon.upgrade import UNKNOWN, ListeningServer, SavedEndpoint
from ood.traffic.traffic import AppRequestStats

RATE_STALE_SECONDS = 2.5
"""Requests per second count as 0 after this time without a report."""

ACK_PREFIXES = (b'{"ood":"ack"', b'{"ood":"nack"')
"""Prefixes of the preload module's messages about connections that it was given."""

STRAIN_LAG_MS, STRAIN_BUSY = 100, 0.3
"""With this delay or utilization of the event loop, CPU time may be why requests are slow."""
STRAIN_SECONDS = 150
"""Time for which such reports are kept: it covers two runs of a timer that fires each minute."""

ChannelCallback = Callable[[socket.socket], None]


class LoopStrain(NamedTuple):
    """A report of a busy event loop: its time, longest delay in milliseconds, and utilization.

    :ivar requests: method and path of those that began just before it froze.
    """

    time: float
    lag: float
    busy: float
    requests: tuple[tuple[str, str], ...]


class JoinedEndpoint(HandoffEndpoint):
    """The channel to a process with the preload module: hands it sockets, receives its reports.

    :param cost: limits the messages of all processes of its worker.
    :ivar pid: its process id, from the kernel.
    :ivar stats: its last statistics.
    :ivar request_stats: receives its request reports.
    :ivar work: its answer to :meth:`ask_work`, if any.
    :ivar long_lived: remaining connections that only clients end, reported when it drained.
    """

    handoffs: HandoffChannel

    def __init__(
        self,
        backend: Backend,
        owner: EndpointOwner,
        port: int,
        *,
        channel: FdChannel,
        pid: int,
        clock: IReactorTime,
        traffic: AppRequestStats,
        cost: MessageCost | None = None,
    ) -> None:
        handoffs = HandoffChannel(channel, clock, self, cost)
        super().__init__(backend, owner, port, clock, handoffs)
        self._send = handoffs.send
        self.pid = pid
        self.calls = PreloadCalls(clock, handoffs.send)
        self.stats = join.ProcessStats()
        self.request_stats = ProcessRequestStats(backend, traffic)
        self._rate = 0.0
        self._strain = deque[LoopStrain](maxlen=STRAIN_SECONDS)
        self._stats_at = self._heard_at = clock.seconds()
        self._drained = self._left = False
        self._has_reported = False
        self.long_lived = 0
        self.work: join.ActivityReport | None = None
        self._requested_channels: dict[int, ChannelCallback] = {}
        self._recipient: Backend | None = None
        self._counting = self._uncounted = self._has_ignored = False

    # -- to the process

    def give(self, sock: socket.socket, tries: int = 0) -> bool:
        return not self._counting and self.handoffs.give(sock, None, tries)

    def give_to(self, port: int, sock: socket.socket) -> bool:
        server = self.servers.on(port)
        if server is None or self._counting:
            return False
        return self.handoffs.give_to(int(server.name), sock)

    def connect(self) -> BackendConnection | None:
        sock = None if self._counting else self.handoffs.connect()
        return None if sock is None else BackendConnection(sock, self.backend, pipe=True)

    def send_hosts(self, hosts: join.RoutingConfig) -> None:
        """Send the process its hosts and paths."""
        self._send(join.encode_hosts(hosts))

    def trace_requests(self, *, on: bool) -> None:
        """Turn the recording of requests before the app sees them on or off."""
        self._send(join.WATCH[on])

    def ask_work(self, database_ports: Sequence[int]) -> None:
        """Ask for the time since the last visitor, and for any background work."""
        self.work = None
        self._send(join.encode_work(database_ports))

    async def report_now(self, seconds: float) -> None:
        """Wait until its statistics are up to date, unless it is blocked for ``seconds``."""
        with suppress(NoReplyError):
            await self.calls.call(join.ReportNow(), seconds, len(b"null"))

    def request_channel(self, number: int, callback: ChannelCallback) -> None:
        """Ask the process for another socket, on which a proxy process can hand off connections.

        :param number: unique among all sockets into this app's processes.
        :param callback: called with the socket, unless the process ends first.
        """
        if self._send(join.encode_channel_request(number)):
            self._requested_channels[number] = callback

    def channel_opened(self, number: int, channel: FdChannel) -> bool:
        """Accept a socket that the process opened; return False if it wasn't requested."""
        callback = self._requested_channels.pop(number, None)
        if callback is not None:
            callback(channel.release())
        return callback is not None

    def drain(self) -> None:
        self._drained = False
        self._recipient = None
        self._send(join.DRAIN)

    def shed_load(self, share: float, recipient: Backend) -> None:
        """Move connections that account for ``share`` of the requests to ``recipient``."""
        self._recipient = recipient
        self._send(join.encode_return_request(share))

    def leave(self) -> None:
        """Announce the stop signal."""
        self._send(join.LEAVE)

    def close(self) -> None:
        self.handoffs.close()
        super().close()
        self.request_stats.end()
        self.calls.close()
        self._requested_channels.clear()

    @property
    def drained(self) -> bool:
        """Whether only upgraded connections are open, and none is in transit."""
        return not self.servers or (self._drained and not self.handoffs.pending)

    @property
    def left(self) -> bool:
        """Whether the process has sent its final messages."""
        return self._left or not self.servers

    def requests_per_second(self) -> float:
        """Return the number of requests in the last second."""
        stale = self._clock.seconds() - self._stats_at > RATE_STALE_SECONDS
        return 0.0 if stale else self._rate

    @property
    def utilization(self) -> float:
        """The share of the last second in which its event loop was busy; 0 if unknown."""
        return self.stats.busy if self._has_reported else 0.0

    def strain(self) -> list[LoopStrain]:
        """Return the recent reports in which its event loop was busy, oldest first."""
        since = self._clock.seconds() - STRAIN_SECONDS
        return [report for report in self._strain if report.time > since]

    def silent_seconds(self) -> float:
        """Return the time since its last message; 0 if there was none."""
        return self._clock.seconds() - self._heard_at if self._has_reported else 0.0

    # -- from one version of ood to the next

    def saved(self) -> SavedEndpoint | None:
        """Return the record for the next ood; None while messages are in flight."""
        handoffs = self.handoffs
        if self._counting or not handoffs.idle:
            return None
        return SavedEndpoint(
            handoffs.fileno(),
            self.pid,
            handoffs.lines.partial,
            handoffs.given,
            tuple(self.servers),
            self.stats,
        )

    def resume(self, saved: SavedEndpoint) -> None:
        """Restore the state that an earlier ood saved."""
        if saved.given == UNKNOWN:
            self._request_count()
        else:
            self.handoffs.given = self.handoffs.settled = saved.given
            self.handoffs.lines.feed(saved.rest)
        self.request_stats.resume(saved.stats)
        self.stats = saved.stats
        for server in saved.servers:
            self.servers.add(server)
        self._servers_changed()

    def saved_for_crash(self) -> SavedEndpoint:
        """Return the record for the next ood in case this one is killed."""
        return SavedEndpoint(
            self.handoffs.fileno(), self.pid, b"", UNKNOWN, tuple(self.servers), join.ProcessStats()
        )

    def _request_count(self) -> None:
        """Ask the process for its connection count, and pause handoffs until it answers."""
        self._counting = self._uncounted = True
        self.handoffs.blocked_changed(True)
        self._send(join.COUNT)

    def _counted(self, taken: int) -> None:
        if self._counting:
            self.handoffs.given = self.handoffs.settled = taken
            self._counting = False
            self.handoffs.blocked_changed(False)

    # -- from the process

    def line_received(self, line: bytes) -> None:
        """Process a message. Only a false one about a connection breaks the protocol."""
        self._heard_at = self._clock.seconds()
        if self._counting and line.startswith(ACK_PREFIXES):
            return  # it is about a connection that the previous ood handed over
        try:
            message = join.decode(line)
            if self._take_report(message):
                return
        except Exception as error:
            self._ignore(error)
            return
        if not self.handoffs.take(message):
            self._dispatch(message)

    def _ignore(self, error: Exception) -> None:
        # While counting, a line may be the rest of one that the previous ood had begun to read.
        if not self._has_ignored and not self._counting:
            self._has_ignored = True
            self.owner.log(f"ignored a report from process {self.pid}: {error}")

    def acknowledged(self) -> None:
        if not self.backend.accepting:
            self.owner.endpoint_changed()  # a drain may wait for it

    def channel_lost(self) -> None:
        self.close()
        self.owner.endpoint_lost(self)

    def misbehaved(self, why: str) -> None:
        self.owner.misbehaved(f"process {self.pid}: {why}")

    def _take_report(self, message: msgspec.Struct | None) -> bool:
        """Handle a measurement; return False for any other message."""
        match message:
            case join.ProcessStats():
                self._stats_received(message)
            case join.AccessLogBatch():
                self.request_stats.write(message, self._clock.seconds())
            case join.SampleBatch():
                self.request_stats.count_samples(message, self._clock.seconds())
            case join.ActivityReport():
                self.work = message
            case join.ReplyPiece():
                self.calls.received(message)
            case _:
                return False
        return True

    def _dispatch(self, message: msgspec.Struct | None) -> None:
        match message:
            case join.ReturnedConnection():
                self._connection_returned()
            case join.ServerListening():
                self._listening(message)
            case join.ServerClosed(id=server):
                self.servers.remove(server)
                self._servers_changed()
            case join.DrainComplete(left=left):
                self._drained = True
                self.long_lived = left
                self.owner.endpoint_changed()
            case join.ReadyToStop():
                self._left = True
                self.owner.endpoint_changed()
            case join.ConnectionCount(n=number):
                self._counted(number)
            case join.AppReady():
                self.owner.ready()
            case join.PreloadUnsupported(why=why):
                self.owner.preload_failed(why)
            case _:
                pass

    def _connection_returned(self) -> None:
        check_protocol(bool(self.handoffs.descriptors), "back without a descriptor")
        descriptor = self.handoffs.descriptors.pop(0)
        try:
            sock = UntrustedSocket(fileno=descriptor)
        except OSError:
            close_in_background((descriptor,))
            raise InvalidMessageError("a returned descriptor is not a socket") from None
        self.owner.connection_returned(sock, self._recipient)

    def _listening(self, message: join.ServerListening) -> None:
        plain = message.http and not message.tls
        http2 = message.http2 and not message.tls
        self.servers.add(
            ListeningServer(
                message.id,
                message.port,
                plain,
                http2,
                head_bytes=message.head,
                http=message.http or message.http2,
                public=not is_loopback_host(message.host),
            )
        )
        self._servers_changed()

    def _servers_changed(self) -> None:
        self.select_site(self.servers.site_port)
        self.owner.endpoint_changed()

    def select_site(self, port: int) -> None:
        if (former := self.servers.main) is not None and former.port != port:
            self._send(join.encode_dismissal(int(former.name)))
        super().select_site(port)
        main = self.servers.main
        if main is not None:
            self.backend.http2, self.backend.head_bytes = main.http2, main.head_bytes
        self.handoffs.select_server(None if main is None else int(main.name))

    def _stats_received(self, stats: join.ProcessStats) -> None:
        now = self._clock.seconds()
        if self._uncounted:  # the previous ood has counted earlier ones
            self._uncounted = False
            self.request_stats.resume(stats)
            self.stats = stats
        seconds = max(now - self._stats_at, 0.001)
        self._rate = max(stats.requests - self.stats.requests, 0) / seconds
        self._stats_at = now
        self._has_reported = True
        if stats.lag >= STRAIN_LAG_MS or stats.busy >= STRAIN_BUSY:
            frozen = tuple(request[:2] for request in stats.frozen)
            self._strain.append(LoopStrain(now, stats.lag, stats.busy, frozen))
        self.request_stats.count(stats, now)
        self.stats = stats
        self.handoffs.count_open(min(stats.connections, UNACKNOWLEDGED - 1))

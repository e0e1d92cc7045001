"""Connects a proxy process's reverse proxy to the service by messages."""

from __future__ import annotations

import socket
from collections.abc import Awaitable, Callable
from typing import Any, cast

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.common.background import Background
from ood.common.clock import PeriodicCall
from ood.errors import OodError
from ood.model.document import Document, Settings
from ood.net.closing import as_untrusted
from ood.net.link import MessageLink
from ood.net.returned import verify_returned_socket
from ood.proxy.cache.neighbours import CacheReplicator
from ood.proxy.context import ProxyContext
from ood.proxy.external.loadbalancer import ExternalApps
from ood.proxy.forward_auth import ask_about_stranger
from ood.proxy.ipc import messages as m
from ood.proxy.ipc.certificates import ProxyCertificates
from ood.proxy.ipc.counts import TrafficReporter, totals_of
from ood.proxy.ipc.opener import OpenerClient
from ood.proxy.ipc.state import MACHINES, ProxyState, Update
from ood.proxy.ipc.workers import WorkerPools
from ood.proxy.meteredstream import count_sent
from ood.proxy.pushes import PushForwarder
from ood.proxy.queueing.shared_limit import LimitTable
from ood.proxy.reverseproxy import ReverseProxy

COUNT_SECONDS = 2.0
"""Interval for counting the usage of open connections, which a crash would lose."""


class ProxyRuntime:
    """Runs the reverse proxy under the service's control.

    :param sock: connects to the service.
    :param begin: the initial message.
    :param ended: called once the proxy process has stopped, on request or because the service
        exited.
    :param opener: opens files and sockets for which a proxy process lacks the permissions.
    :ivar send: sends the service a message.
    """

    log = Logger(namespace="ood.edge")

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        sock: socket.socket,
        begin: m.Begin,
        ended: Callable[[], None],
        *,
        opener: OpenerClient | None = None,
        limits: LimitTable,
    ) -> None:
        self._ended = ended
        self._background = Background()
        self._retiring = self._stopping = False
        self._statuses: dict[str, m.Servers] = {}
        self._ports = set(begin.ports)
        self._state = state = ProxyState()
        self._link: MessageLink[m.FromProxy, m.ToProxy] = MessageLink(
            reactor, clock, sock, decoder=m.TO_PROXY, received=self._received, lost=self._lost
        )
        self.send = send = self._link.send
        self._reporter = TrafficReporter(clock, send, self._totals, self._report_state)
        self._counting = PeriodicCall(clock, COUNT_SECONDS, self._count_usage)
        self._external = ExternalApps(reactor, clock, send, begin.secret, opener=opener)
        self._workers = WorkerPools(reactor, clock, send, lambda: self._external.apps)
        self._certificates = ProxyCertificates(state, send)
        self._pushes = PushForwarder(state.pushes, send)
        self._context = ProxyContext(
            reactor,
            clock,
            self._workers,
            self._certificates,
            begin.ports,
            traffic=self._reporter.traffic,
            secret=begin.secret,
            app_log=lambda app, text: send(m.AppLogLine(app, text)),
            opener=opener,
        )
        self._proxy = ReverseProxy(reactor, self._context, begin.open_files, begin.number)
        self._context.loops.report = lambda app, proxy: send(m.RedirectLoop(app, proxy))
        self._context.local_proxies.report = lambda request: send(m.LocalProxySeen(request))
        self._workers.on_backlog = self._context.gates.backlog_reported
        self._context.gates.on_backlog = lambda *found: send(m.BacklogFound(*found))
        self._context.gates.table = limits
        self._context.pushes = self._pushes
        self._caches = CacheReplicator(reactor, clock, begin.number, self._context.cache)
        self._cache_uses: dict[str, m.CacheUse] = {}
        self._followers: tuple[tuple[set[str], Callable[[Update], None]], ...] = (
            ({"cluster"}, self._join),
            ({"certificates", "names", "signer"}, lambda _: self._certificates.changed()),
            ({"settings", "sites"}, self._converge),
            ({"files"}, lambda _: self._context.rules.use_files(state.files)),
            ({"assets"}, lambda _: self._context.assets.use(state.assets)),
            ({"health"}, self._update_health),
            ({"availability", "workers", "loads"}, self._workers.update),
            ({"availability", "sites"}, self._update_asleep),
            ({"availability", "workers"}, self._update_resting),
            ({"peers"}, self._leave_peers),
            ({"peers"}, lambda _: self._share_limits(begin.number)),
        )

    def start(self) -> None:
        self._proxy.startService()
        self._reporter.start()
        self._counting.start()
        self._link.start()

    def _totals(self) -> m.ProxyTotals:
        return totals_of(self._context.counters, self._context.tls_counters)

    def _count_usage(self) -> None:
        self._context.repeated.forget()
        count_sent(self._context)

    def _report_state(self) -> None:
        """Report how workers, queues and caches are used, and the state of external servers."""
        self._workers.report_use()
        for name, counts in self._context.gates.take_counts().items():
            self.send(m.QueueUse(name, counts))
        for name, use in self._context.cache.stats.items():
            report = m.CacheUse(name, use.hits, use.misses, use.entries, use.size)
            if report != self._cache_uses.get(name):
                self._cache_uses[name] = report
                self.send(report)
        for name, app in self._external.apps.items():
            status = m.Servers(app.status())
            if status != self._statuses.get(name):
                self._statuses[name] = status
                self.send(status)

    async def _retire(self) -> None:
        """Exit when all clients have disconnected."""
        self._retiring = True
        await self._proxy.retire()
        self._stop()

    def _lost(self) -> None:
        """Exit when the service has ended, unless this proxy process should outlast an upgrade."""
        if not self._retiring:
            self._stop()

    def _stop(self) -> None:
        """Exit once all responses are sent."""
        if not self._stopping:
            self._stopping = True
            self._background.run("ending", self._end())

    async def _end(self) -> None:
        try:
            await self._proxy.stopService()
            await self._external.stopService()
            self._proxy.peers.stop()
            self._caches.stop()
            await self._workers.leave()
        finally:
            self._counting.stop()
            self._count_usage()
            self._reporter.stop()
            self._link.close()
            self._ended()

    # -- messages from the service

    def _received(self, message: m.ToProxy, sock: socket.socket | None) -> None:
        if isinstance(message, Update):
            self._update(message, sock)
        elif isinstance(message, m.HoldRequests):
            self._context.gates.backlog_found(message.app, message.route, message.seconds)
        elif isinstance(message, m.AskAuthServer):
            asking = ask_about_stranger(self._context, message.server, message.host, message.path)
            self._reply_when_done(message.number, "asking an authentication server", asking)
        elif isinstance(message, m.ReportUsage):
            self._count_usage()
            self._reporter.report()
            self.send(m.Done(message.number))
        elif sock is None:
            self._handle(message)
        else:
            self._handle_with_socket(message, sock)

    def _update(self, update: Update, sock: socket.socket | None) -> None:
        """Apply an update; a subsystem that fails doesn't stop the others."""
        for number in update.removed.get("ports", ()):
            closed = self._state.ports[cast(int, number)]
            self._proxy.unlisten(closed.port)
            if closed.app:  # workers may still return connections to shared ports
                self._ports.discard(closed.port)
        self._state.apply(update)
        sections = update.sections()
        for followed, follow in self._followers:
            if followed & sections:
                try:
                    follow(update)
                except Exception:
                    self.log.failure("{sections} could not be used", sections=followed & sections)
        if sock is not None:
            self._use_socket(update.changed, sock)

    def _use_socket(self, owner: ProxyState, sock: socket.socket) -> None:
        """Use the socket of a port, a worker or another proxy process."""
        for port in owner.ports.values():
            if port.scheme == MACHINES:
                self._proxy.listen_for_machines(sock)
            else:
                self._ports.add(port.port)
                self._proxy.listen(sock, port.app or None, port.scheme)
        for number in owner.workers:
            self._workers.open(number, sock)
        for number in owner.peers:
            self._proxy.peers.add(number, sock)
        for number in owner.caches:
            self._caches.add(number, sock)

    def _join(self, _update: Update) -> None:
        if self._state.cluster is not None:
            self._proxy.join(self._state.cluster)

    def _converge(self, _update: Update) -> None:
        state = self._state
        document = Document(settings=state.settings or Settings(), apps={**state.sites})
        self._reporter.traffic.converge(document)
        self._caches.resize(document.settings.cache_size)
        self._workers.keep({name for name, app in document.apps.items() if app.is_program})
        self._external.converge(document)
        self._statuses = {
            name: status for name, status in self._statuses.items() if name in self._external.apps
        }
        self._proxy.converge(document)

    def _update_health(self, update: Update) -> None:
        for (app, address), health in update.changed.health.items():
            if app in self._external.apps:
                self._external.apps[app].update_health(address, health)

    def _update_asleep(self, _update: Update) -> None:
        """Record the sleeping apps whose health checks are answered without waking them."""
        availability = self._state.availability
        apps = ((name, app) for name, app in self._state.sites.items() if name in availability)
        self._context.asleep = {
            name: app.health_path
            for name, app in apps
            if availability[name].asleep and not app.wake_on_checks
        }

    def _update_resting(self, _update: Update) -> None:
        """Record the apps that sleep, until their first worker is up or has failed to start."""
        cached, apps = self._context.cached_apps, self._context.apps
        cached.resting = {
            name
            for name, state in self._state.availability.items()
            if state.asleep
            or (name in cached.resting and not state.obstacle and not apps.backends(name).workers())
        }

    def _share_limits(self, number: int) -> None:
        numbers = sorted({number, *self._state.peers})
        self._context.gates.share(numbers.index(number), len(numbers))

    def _leave_peers(self, update: Update) -> None:
        for number in update.removed.get("peers", ()):
            self._proxy.peers.remove(cast(int, number))

    def _handle_with_socket(self, message: m.ToProxy, sock: socket.socket) -> None:
        match message:
            case m.Adopt(preferred_worker=preferred_worker):
                returned = verify_returned_socket(sock, self._ports)
                if returned is None:
                    as_untrusted(sock).close()
                else:
                    returned.preferred_worker = self._workers.worker(preferred_worker)
                    self._proxy.adopt(returned)
            case m.MisroutedRequests(app=app):
                sock.setblocking(False)
                self._proxy.misrouted_requests(app, sock)
            case m.DivertUsage():
                self._reporter.successor = sock
            case _:
                sock.close()

    def _handle(self, message: m.ToProxy) -> None:
        match message:
            case m.Signed():
                self._certificates.on_signed(message)
            case m.Answered():
                self._pushes.on_answer(message)
            case m.Settle(number):
                self._reply_when_done(number, "settling", self._proxy.settle())
            case m.Ping(number):
                self.send(m.Done(number))
            case m.Pause(number):
                self._proxy.pause()
                self.send(m.Done(number))
            case m.Resume():
                self._proxy.resume()
            case m.Probe(number):
                self._reply_when_done(number, "probing", self._proxy.probe())
            case m.AwaitServers(number, app):
                if app in self._external.apps:
                    self._reply_when_done(
                        number, "waiting for servers", self._external.apps[app].when_settled()
                    )
            case m.ClearCache(number, app, path):
                self._context.cache.clear(
                    app, path.encode("latin-1"), self._context.clock.seconds()
                )
                self.send(m.Done(number))
            case m.RunHealthChecks():
                self._external.checks = True
            case m.Retire():
                self._background.run("retiring", self._retire())
            case m.Stop():
                self._stop()
            case _:
                raise TypeError(f"{type(message).__name__} is not known")

    def _reply_when_done(self, number: int, what: str, done: Awaitable[int | None]) -> None:
        """Notify the service when ``done`` completes."""
        self._background.run(what, self._done(number, done))

    async def _done(self, number: int, done: Awaitable[int | None]) -> None:
        try:
            answer = m.Done(number, status=await done or 0)
        except OodError as error:
            answer = m.Done(number, error.message, error.hint)
        self._report_state()  # the service may rely on reports of the change
        self.send(answer)

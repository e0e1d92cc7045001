"""The service's side of the proxy processes: sends them their state and handles their reports."""

from __future__ import annotations

import socket
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import Any, TypeVar

import msgspec
from twisted.application.service import Service
from twisted.internet.defer import Deferred, DeferredList, succeed
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger, LogLevel
from zope.interface import implementer

from ood.certs.service import CertificateService
from ood.common.background import Background
from ood.deploy.releases.files import ReleaseFiles
from ood.errors import WorkerError
from ood.interfaces import Backend, IProxy, ReservedRequests
from ood.model.apps.types import NODE
from ood.model.document import App, Document, Settings
from ood.model.http.local_proxies import ForwardedRequest
from ood.model.http.rules import AuthServer
from ood.model.monitoring.findings import Finding
from ood.model.settings.key import fields_where
from ood.net.closing import as_untrusted
from ood.procmon.endpoints.pool import EndpointPool
from ood.proxy import limits
from ood.proxy.httpspolicy import HttpsPolicy
from ood.proxy.ipc import messages as m
from ood.proxy.ipc.certificates import ProxyCertificates
from ood.proxy.ipc.state import MACHINES, SIGNED, ClusterState, ProxyState, Update
from ood.proxysupervisor.allowlist import AllowedFiles
from ood.proxysupervisor.apps import UpstreamApps
from ood.proxysupervisor.assets.tracker import NO_ASSETS, AssetTracker
from ood.proxysupervisor.caches import ProxyCaches
from ood.proxysupervisor.counts import TrafficAggregator
from ood.proxysupervisor.helper import ForkServer
from ood.proxysupervisor.ports import AppPorts
from ood.proxysupervisor.probes import ProxyProbes
from ood.proxysupervisor.processes import ProxyProcess, ProxyProcesses
from ood.proxysupervisor.retired_usage import RetiredUsage
from ood.proxysupervisor.rulefiles import RuleFilesWatch
from ood.proxysupervisor.sync import ProxyStateSync
from ood.proxysupervisor.workers import WorkerSync

SETTLE_SLACK_SECONDS = 1.0
"""Additional time for a proxy process to report that it has settled, after its own limit."""
END_SLACK_SECONDS = 5.0
"""Grace period for a proxy process to exit, beyond its own limit."""
SETTINGS_FIELDS = fields_where(Settings, lambda key: key.for_proxy)
APP_FIELDS = fields_where(App, lambda key: key.for_proxy)

S = TypeVar("S", App, Settings)


class SupervisorDependencies(msgspec.Struct, frozen=True):
    """The subsystems and callbacks of the service that :class:`ProxySupervisor` uses.

    :ivar endpoints: returns the endpoints of an app's workers; None if it has no program.
    :ivar remark: ``remark(app, text)`` writes to an app's log.
    :ivar publish: ``publish(kind, text, app)`` publishes an event.
    :ivar pushes: returns the URL paths of git push webhooks, by app.
    :ivar push: ``push(app, headers, body)`` handles a webhook, and returns HTTP status and text.
    :ivar reserved_changed: called when certificates or assets may have changed which requests
        workers must leave to the proxy.
    :ivar wake: starts an app that is scaled to zero, because a request is waiting.
    :ivar surveys: the directory that records which assets each release serves publicly.
    :ivar looped: ``looped(app, address)`` reports a redirect loop caused by a proxy before ood.
    """

    endpoints: Callable[[str], EndpointPool | None]
    certificates: CertificateService
    counts: TrafficAggregator
    remark: Callable[[str, str], None]
    publish: Callable[[str, str, str], Any]
    pushes: Callable[[], dict[str, tuple[bytes, ...]]]
    push: Callable[[str, bytes, bytes], tuple[int, str]]
    reserved_changed: Callable[[], None]
    wake: Callable[[str], None]
    releases: ReleaseFiles
    surveys: Path
    looped: Callable[[str, str], None] = lambda _app, _proxy: None
    local_proxy_seen: Callable[[ForwardedRequest], None] = lambda _: None


@implementer(IProxy)
class ProxySupervisor(Service):
    """Runs the proxy processes, sends them configuration and sockets, and handles their reports.

    :param launch: starts a proxy process.
    :param http: the listening sockets for HTTP. The supervisor closes these and ``https``.
    :param begin: the startup parameters for each proxy process; its number is filled in.
    :ivar kept: sockets held across an upgrade of ood. Those that workers return after
        :meth:`retire` are collected here, and the next service passes them to its proxy processes.
        Each descriptor maps to an app's name if it carries requests that this app received for
        other hosts, or to "" if it is an idle client connection.
    :ivar retired_usage: the usage that earlier services' proxy processes report.
    :ivar totals: returns the counts of all proxy processes since the start.
    :ivar caches: the apps' responses that proxy processes have stored.
    :ivar assets: the hashed files of the apps' releases.
    """

    name = "edges"
    log = Logger()

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        launch: ForkServer,
        deps: SupervisorDependencies,
        *,
        http: list[socket.socket],
        https: list[socket.socket],
        begin: m.Begin,
        kept: dict[int, str],
    ) -> None:
        self._clock = clock
        self._deps = deps
        self._public = [*http, *https]
        self._machines: socket.socket | None = None
        self._signer = 0
        self._redactor = DocumentRedactor()
        self._document = self._served = Document()
        self._count: int | None = None
        self._retired = False
        self.kept = kept
        self.retired_usage = RetiredUsage()
        self.totals = deps.counts.totals
        self._background = Background()
        self._processes = ProxyProcesses(reactor, clock, launch, begin, self)
        self._probes = ProxyProbes(
            clock, self._background, self._processes.accepting, self._processes.replace
        )
        self._sync = ProxyStateSync(lambda: self._processes)
        self.caches = ProxyCaches(lambda: self._processes)
        self._certificates = ProxyCertificates(self._sync.state, lambda _: None)
        self._https_policy = HttpsPolicy(self._certificates, *begin.ports)
        self._workers = WorkerSync(reactor, clock, deps.endpoints, self._sync)
        self._files = RuleFilesWatch(
            clock, self._background, lambda files: self._sync.replace(files=files)
        )
        self._openable = AllowedFiles(clock, launch.allow)
        self.assets = AssetTracker(
            reactor,
            clock,
            self._background,
            directory=deps.surveys,
            releases=deps.releases,
            endpoints=deps.endpoints,
            changed=self._send_assets,
        )
        self._asset_paths: dict[str, tuple[str, ...]] = {}
        self.app_ports = AppPorts(clock, self._sync.listen, self._sync.unlisten, deps.remark)
        deps.certificates.subscribe(self._certificates_changed, self._send_challenges)
        self.servers = UpstreamApps(self._servers_settled, deps.counts.traffic)
        for scheme, sockets in (("http", http), ("https", https)):
            for sock in sockets:
                self._sync.listen(sock, scheme=scheme)

    # -- service

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._workers.start()
        self._workers.send()
        self._processes.scale_to(self._count)
        self._probes.start()
        kept, self.kept = self.kept, {}
        for descriptor, app in kept.items():
            sock = socket.socket(fileno=descriptor)
            self._send_socket(m.MisroutedRequests(app) if app else m.Adopt(0), sock)

    async def settle(self) -> None:
        """Stop accepting; return once the existing connections have been served."""
        self._probes.stop()
        shared = [] if self._machines is None else [self._machines]
        for sock in (*self._public, *shared):
            self._sync.unlisten(sock)
            sock.close()
        self._public = []
        self.app_ports.close()
        seconds = limits.SETTLE_SECONDS + SETTLE_SLACK_SECONDS
        asked = [
            process.ask(m.Settle).addTimeout(seconds, self._clock) for process in self._processes
        ]
        await DeferredList(asked, consumeErrors=True)

    def stopService(self) -> Deferred[None]:
        """Fire when all exchanges have finished or hit the drain timeout."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        self._probes.stop()
        self._files.stop()
        self._openable.stop()
        self.app_ports.close()
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        await self._processes.stop(limits.DRAIN_SECONDS + END_SLACK_SECONDS)
        self._workers.stop()
        await self._background.stop()

    def retire(self) -> None:
        """Stop the proxy processes once their clients have left."""
        self.app_ports.close()
        self._probes.stop()
        self._retired = True
        for process in self._processes:
            process.send(m.DivertUsage(), self.retired_usage.descriptors()[1])
        self._processes.retire()

    def read_retired_usage(self) -> None:
        for used in self.retired_usage.read():
            self._deps.counts.add_usage(used)

    def report_usage(self) -> list[Deferred[None]]:
        """Ask each proxy process to report its usage now."""
        return [process.ask(m.ReportUsage) for process in self._processes]

    def listening(self) -> tuple[int, ...]:
        """Return the public listening sockets."""
        return tuple(sock.fileno() for sock in self._public)

    async def close(self) -> None:
        self._processes.close()

    # -- desired state

    def converge(self, document: Document) -> None:
        self._count = document.settings.edges
        self._openable.converge(document)
        self._served = document
        if document.settings.web_domain:  # a pseudo-app: no port, log or statistics
            document = document.without_app(document.settings.web_domain)
        self._files.converge(document)
        self._document = document
        self.caches.keep(document.apps)
        self._https_policy.converge(document)
        self.assets.converge(document)
        self._send_apps()
        self._send_certificates()
        self.app_ports.converge(document)
        if self.running:
            self._processes.scale_to(self._count)

    def _send_apps(self) -> None:
        redacted = self._redactor.redact(self._served)
        servers = {
            (name, one.address) for name, app in redacted.apps.items() for one in app.upstreams
        }
        known = self._sync.state.health
        self._sync.replace(
            settings=redacted.settings,
            sites=redacted.apps,
            pushes=self._deps.pushes(),
            health={server: one for server, one in known.items() if server in servers},
        )

    def _send_assets(self, app: str) -> None:
        assets = self.assets.of(app)
        self._openable.keep(self.assets.roots())
        if assets == NO_ASSETS:
            self._sync.send(Update(removed={"assets": (app,)}))
        else:
            self._sync.send(Update(ProxyState(assets={app: assets})))
        if assets.prefixes != self._asset_paths.get(app, ()):
            self._asset_paths[app] = assets.prefixes
            self._background.run("sending assets to workers", self._reserve())

    async def _reserve(self) -> None:
        await deferLater(self._clock, 0)  # the process monitor may be the caller
        self._deps.reserved_changed()

    def _send_certificates(self) -> None:
        if self._sync.replace(**certificate_sections(self._deps.certificates), signer=self._signer):
            self._certificates.changed()
            self._deps.reserved_changed()

    def greet(self, process: ProxyProcess) -> None:
        """Send a new proxy process the whole state, its listening sockets last."""
        self._elect_health_checker()
        self._sync.greet(process)
        self._workers.greet(process)
        self._sync.open_ports(process)

    def trouble(self, app: str) -> tuple[Finding, ...]:
        """Return why visitors can't reach an app, and the errors in its rules."""
        return (*self._processes.trouble(), *self.app_ports.trouble(app), *self._files.trouble(app))

    def obstacle(self) -> str:
        """Return why no visitor can be served now; empty if all can."""
        return self._processes.obstacle()

    async def ask_auth_server(self, server: AuthServer, host: str, path: str) -> int:
        """Return a server's status for a stranger's request; 0 without a response.

        A proxy process asks, so that the question takes the same way as one about a visitor.
        """
        process, app = self._processes.first(), self._document.apps.get(server.app)
        if process is None or app is None or not app.running:
            return 0
        try:
            return await process.ask_status(m.AskAuthServer, server, host, path)
        except WorkerError:  # the process has exited
            return 0

    # -- other machines

    def hold_visitors(self) -> Callable[[], None]:
        """Leave connections in the kernel's backlog from the start until the result is called."""
        self._sync.hold_ports()
        return self._sync.release_ports

    def join(
        self, state: ClusterState, absent: Collection[str], sock: socket.socket | None
    ) -> None:
        """Exchange requests with the cluster's other machines; called on every change.

        :param absent: apps whose files or servers this machine doesn't have.
        :param sock: where other machines connect; it is closed at the end.
        """
        self._sync.replace(cluster=state)
        if sock is not None and self._machines is None:
            self._machines = sock
            self._sync.listen(sock, scheme=MACHINES)
        if self._redactor.absent != absent:
            self._redactor.absent = frozenset(absent)
            self._send_apps()

    def pushes_changed(self) -> None:
        """Tell the proxy processes of the webhooks' paths, which other machines have changed."""
        self._sync.replace(pushes=self._deps.pushes())

    @property
    def cookie_secret(self) -> bytes:
        """The key for the cookies that keep clients with this machine's workers."""
        return self._processes.begin.secret

    def available(self) -> dict[str, int]:
        """Return the programs that can take requests, each with the number of its workers."""
        return self._workers.available()

    def expect_workers(self, apps: set[str], cause: str) -> None:
        """Have these apps' requests wait for a worker on any machine, even if none starts here.

        :param cause: the apps replace those that were last given for it.
        """
        self._workers.expect(apps, cause)

    def on_available(self, changed: Callable[[], None]) -> None:
        """Call ``changed`` when :meth:`available` may be different."""
        self._workers.available_changed = changed

    # -- changes

    def _certificates_changed(self) -> None:
        """Send the certificates to the proxy processes, which drop those signed earlier."""
        self._signer += 1
        self._send_certificates()
        self._send_challenges()

    def _send_challenges(self) -> None:
        tokens, challenges = self._deps.certificates.validations()
        self._sync.replace(tokens=dict(tokens), challenges=dict(challenges))

    # -- IProxy

    def reserved(self, app: str) -> ReservedRequests:
        """Return the requests that proxy processes must see regardless of the app's rules."""
        reserved = self._https_policy.reserved(app)
        return ReservedRequests(
            reserved.schemes, (*reserved.paths, *self._asset_paths.get(app, ()))
        )

    def workers_changed(self, app: str) -> None:
        self.assets.refresh(app)  # announce a new release before its worker gets requests
        self._workers.changed(app)

    def adopt(self, app: str, sock: socket.socket) -> None:  # noqa: ARG002 its next request decides
        """Give a client's idle connection to a proxy process."""
        target: Backend | None = getattr(sock, "preferred_worker", None)
        self._send_socket(m.Adopt(0 if target is None else target.number), sock)

    def misrouted_requests(self, app: str, sock: socket.socket) -> None:
        """Give a proxy process a stream of requests that a worker got for other hosts."""
        self._send_socket(m.MisroutedRequests(app), sock)

    def _send_socket(self, message: m.ToProxy, sock: socket.socket) -> None:
        process = self._processes.next()
        if process is None and self._retired:
            self.kept[sock.detach()] = (
                message.app if isinstance(message, m.MisroutedRequests) else ""
            )
            return
        if process is not None:
            process.send(message, sock.fileno())
        as_untrusted(sock).close()

    # -- messages from proxy processes

    def _servers_settled(self, app: str) -> Deferred[None]:
        process = self._processes.first()
        return succeed(None) if process is None else process.ask(m.AwaitServers, app)

    def gone(self, process: ProxyProcess) -> None:
        for tracker in (self._workers, self._deps.counts, self.servers, self.caches):
            tracker.gone(process.number)
        self._elect_health_checker()

    def _elect_health_checker(self) -> None:
        """Elect the proxy process that runs the tasks needed only once."""
        first = self._processes.first()
        if first is not None:
            first.send(m.RunHealthChecks())

    def received(self, process: ProxyProcess, message: m.FromProxy) -> None:
        deps, number, known = self._deps, process.number, self._document.apps
        match message:
            case (
                m.AccessLines()
                | m.AppLogLine()
                | m.ServerHealth()
                | m.CacheUse()
                | m.QueueUse()
                | m.BacklogFound()
                | m.RedirectLoop()
            ):
                if message.app in known:  # else deleted; also keeps made-up names out of paths
                    self._received_about_app(process, message)
            case m.Counted():
                apps = tuple(one for one in message.apps if not one.app or one.app in known)
                deps.counts.add_counts(number, msgspec.structs.replace(message, apps=apps))
            case m.Used():
                deps.counts.add_usage(message)
            case m.Use() | m.Drained() | m.OutOfDescriptors() | m.Misbehaved():
                self._workers.record(number, message)
            case m.LocalProxySeen():
                deps.local_proxy_seen(message.request)
            case m.Wake(app=app):
                deps.wake(app)
            case m.Servers(status=status):
                self.servers.record(number, status)
            case m.Log():
                self._log(number, message)
            case m.Sign(name=name):
                process.send(m.Signed(name, deps.certificates.sign(name)))
            case m.Push(number=request, app=app, fields=fields, body=body):
                process.send(m.Answered(request, *deps.push(app, fields, body)))
            case _:
                pass

    def _received_about_app(self, process: ProxyProcess, message: m.FromProxy) -> None:
        match message:
            case m.AccessLines():
                self._deps.counts.add_lines(message)
            case m.QueueUse():
                self._deps.counts.add_queue(process.number, message)
            case m.BacklogFound(app=app, route=route, seconds=seconds):
                for other in self._processes:
                    if other is not process:
                        other.send(m.HoldRequests(app, route, seconds))
            case m.RedirectLoop(app=app, proxy=proxy):
                self._deps.looped(app, proxy)
            case m.CacheUse():
                self.caches.record(process.number, message)
            case m.ServerHealth(app=app, address=address, health=health):
                self._sync.send(Update(ProxyState(health={(app, address): health})), but=process)
            case m.AppLogLine():
                self._remark(process, message)
            case _:
                pass

    def _log(self, number: int, message: m.Log) -> None:
        level = LogLevel.lookupByName(message.level)
        source = message.source
        self.log.emit(
            level, "proxy process {number}: {text}", number=number, text=message.text, source=source
        )

    def _remark(self, process: ProxyProcess, remark: m.AppLogLine) -> None:
        if remark.kind and process is not self._processes.first():
            return  # every proxy process detects it; one reports it
        self._deps.remark(remark.app, remark.text)
        if remark.kind:
            self._deps.publish(remark.kind, f"{remark.app}: {remark.text}", remark.app)


def certificate_sections(service: CertificateService) -> dict[str, dict[str, Any]]:
    """Return the served TLS certificates in the form in which proxy processes receive them.

    ``certificates`` maps fingerprints to certificates. ``names`` maps host names to fingerprints,
    which are empty for local names whose certificates are signed on demand.
    """
    served, local = service.served()
    names = {name: one.fingerprint for name, one in served.items()}
    return {
        "certificates": {one.fingerprint: one for one in served.values()},
        "names": {**dict.fromkeys(local, SIGNED), **names},
    }


class DocumentRedactor:
    """Reduces the configuration to what proxy processes need, leaving out secrets.

    :ivar absent: apps whose files this machine doesn't have. Proxy processes see them as programs
        without workers, whose requests go to other machines.
    """

    def __init__(self) -> None:
        self._known: Mapping[str, tuple[App, App]] = {}
        self.absent: frozenset[str] = frozenset()

    def redact(self, document: Document) -> Document:
        """Return a document for proxy processes; an unchanged app stays the same object."""
        before, known = self._known, {}
        for name, app in document.apps.items():
            entry = before.get(name)
            if entry is None or entry[0] is not app:
                entry = (app, _for_proxy(app))
            known[name] = entry
        self._known = known
        settings = _only(document.settings, SETTINGS_FIELDS)
        apps = {name: one for name, (_, one) in known.items()}
        for name in self.absent & apps.keys():
            apps[name] = msgspec.structs.replace(apps[name], type=NODE, upstreams=())
        return Document(settings=settings, apps=apps)


def _for_proxy(app: App) -> App:
    """Return an app with only the settings that proxy processes need.

    These include the origins that tell the administrator's rate limits from the project's.
    """
    keys = (
        "rateLimit",
        *(f"rules.{path}{part}" for path in app.rules for part in ("", " rateLimit")),
    )
    origins = {key: app.origins[key] for key in keys if key in app.origins}
    return msgspec.structs.replace(_only(app, APP_FIELDS), origins=origins)


def _only(value: S, names: Iterable[str]) -> S:
    """Return a copy of ``value`` with only the named fields; the rest have their defaults."""
    return type(value)(**{name: getattr(value, name) for name in names})

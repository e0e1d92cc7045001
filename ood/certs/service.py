"""The certificate subsystem of the service.

Many installations serve no HTTPS, so the rest of the package and its libraries are imported only
when there is a certificate, or one is needed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

from twisted.application.service import Service
from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.internet.interfaces import IReactorTime
from zope.interface import implementer

from ood.certs.context import CertificateContext
from ood.certs.core.plan import EMPTY_PLAN, plan_certificates, why_not_public
from ood.certs.report import DomainState, app_certificate, certificate_metrics
from ood.common.clock import wall_time
from ood.interfaces import Certificate, ICertificateAdmin, ICertificateExports, Metric, RunCommand
from ood.model.document import Document, Settings
from ood.model.status import AppCertificate, CertificateStatus

if TYPE_CHECKING:
    from ood.certs.admin import CertificateAdmin
    from ood.certs.manager import CertificateManager
    from ood.certs.replication.manager import ClusterDependencies

Publish = Callable[..., Any]
"""``publish(kind, text, app, **data)``, as on the event bus."""


@implementer(ICertificateAdmin, ICertificateExports)
class CertificateService(Service):
    """The service that obtains, renews and provides the TLS certificates of all apps.

    :param directory: where they are stored.
    :param publish: receives events.
    :param root: whether ood runs as root, which decides the default ports.
    :param run: runs ``acmeDnsHook``.
    """

    def __init__(
        self,
        directory: Path,
        reactor: Any,
        clock: IReactorTime,
        *,
        root: bool,
        run: RunCommand,
        publish: Publish = lambda *_, **__: None,
        now: Callable[[], datetime] = wall_time,
    ) -> None:
        self._context = CertificateContext(
            directory,
            reactor,
            clock,
            now,
            self._changed,
            self._validating,
            self._publish_event,
            run,
        )
        self._root = root
        self._publish = publish
        self._others: ClusterDependencies | None = None
        self._manager: CertificateManager | None = None
        self._plan = EMPTY_PLAN
        self._disabled = False
        self._other_tokens: Mapping[str, bytes] = {}
        self._bound: tuple[str, int] | None = None
        self._settings = Settings()
        self._subscribers: list[tuple[Callable[[], None], Callable[[], None]]] = []

    def share(self, others: ClusterDependencies) -> None:
        """Share certificates with other machines; call this before the service starts."""
        self._others = others
        self._manager = None  # its work hasn't started yet
        self._load()

    def disable(self) -> None:
        """Never request certificates, because this machine serves no visitors."""
        self._disabled = True
        self._plan = EMPTY_PLAN

    def startService(self) -> None:
        self.running = True
        if self._manager is not None:
            self._begin(self._manager)

    def _begin(self, manager: CertificateManager) -> None:
        manager.start()
        manager.converge(self._plan, self._settings)

    def stopService(self) -> Deferred[None]:
        """Stop all work; return a Deferred that fires when it has ended."""
        self.running = False
        if self._manager is None:
            return succeed(None)
        return Deferred.fromCoroutine(self._manager.stop())

    def converge(self, document: Document) -> None:
        """Apply ``document``; returns at once."""
        _, https = document.settings.ports(root=self._root)
        self._bound = self._bound or (document.settings.listen, https)
        self._settings = document.settings
        # apps that terminate TLS have their own certificates
        apps = {name: app for name, app in document.apps.items() if app.tls == "terminate"}
        hosts = {
            name: tuple(host for host in app.hosts(name) if not self._settings.is_tunnelled(host))
            for name, app in apps.items()
        }
        running = [name for name, app in apps.items() if app.running]
        self._plan = (
            plan_certificates(hosts, running) if https and not self._disabled else EMPTY_PLAN
        )
        if self._plan.public and self._bound == ("loopback", 0):  # a web server has the ports
            self._plan = replace(self._plan, ports_pending=True)
        if self._manager is None:
            ordered = self._plan.public and self._settings.acme_agree_tos
            if self._plan is not EMPTY_PLAN and (ordered or self._has_stored()):
                self._load()
        elif self.running:
            self._manager.converge(self._plan, self._settings)

    def _has_stored(self) -> bool:
        """Whether certificates are stored from an earlier run."""
        directory = self._context.directory
        acme, from_files = directory / "acme", directory / "own"
        return any(acme.glob("*.pem")) or any(from_files.glob("*.json"))

    def _load(self) -> CertificateManager:
        if self._manager is None:
            manager = self._make()
            self._manager = manager
            self._changed()
            if self.running:
                self._begin(manager)
        return self._manager

    def _make(self) -> CertificateManager:
        if self._others is not None:
            from ood.certs.replication.manager import ClusterCertificateManager  # noqa: PLC0415 - see the module's docstring

            return ClusterCertificateManager(self._others, self._context)
        from ood.certs.manager import CertificateManager  # noqa: PLC0415

        return CertificateManager(self._context)

    def _admin(self) -> CertificateAdmin:
        from ood.certs.admin import CertificateAdmin  # noqa: PLC0415 - see the module's docstring

        return CertificateAdmin(self._load())

    def _changed(self) -> None:
        for changed, _ in self._subscribers:
            changed()

    def _validating(self) -> None:
        for _, validating in self._subscribers:
            validating()

    def _publish_event(self, name: str, text: str, outcome: str) -> None:
        apps = self._plan.apps_of([name]) or ("",)
        for app in apps:
            self._publish("certificate", text, app, name=name, outcome=outcome)

    # sent to the proxy processes

    def served(self) -> tuple[Mapping[str, Certificate], Iterable[str]]:
        """Return the certificates by name or wildcard, and the names that :meth:`sign` accepts."""
        table = {} if self._manager is None else self._manager.served()
        return table, self._plan.local

    def sign(self, name: str) -> Certificate | None:
        """Return the certificate for a local name; None if it can't be signed."""
        return self._load().find(name) if name in self._plan.local else None

    def validations(self) -> tuple[Mapping[str, bytes], Mapping[str, Certificate]]:
        """Return the answers to a CA's challenges: by token, and certificates by name."""
        if self._manager is None:
            return self._other_tokens, {}
        return {
            **self._other_tokens,
            **self._manager.http.answers,
        }, self._manager.tls.certificates()

    def serve_tokens(self, answers: Mapping[str, bytes]) -> None:
        """Set the answers that are served beside those to a CA's challenges, by token."""
        if answers != self._other_tokens:
            self._other_tokens = answers
            self._validating()

    def subscribe(self, changed: Callable[[], None], validating: Callable[[], None]) -> None:
        """Call ``changed`` when :meth:`served` changes, ``validating`` when :meth:`validations`
        does.
        """
        self._subscribers.append((changed, validating))

    # snapshots of apps

    def export(self, names: Iterable[str]) -> Mapping[str, bytes]:
        return {} if self._manager is None else self._admin().export(names)

    async def restore(self, exported: Mapping[str, bytes]) -> None:
        if exported:
            await self._admin().restore(exported)

    # for the API

    def app_certificate(self, app: str) -> AppCertificate | None:
        """Return the HTTPS state of an app; None if HTTPS is off."""
        return app_certificate(
            self._plan, app, self._state_of, agreed=self._settings.acme_agree_tos
        )

    def has_certificate(self, name: str) -> bool:
        """Whether a name has a certificate, other than the local CA's.

        Expiry doesn't move an app back to HTTP.
        """
        return bool(self._manager and self._manager.certificate_for(name))

    def is_member(self, address: str) -> bool:
        """Whether an IP address leads to a cluster member."""
        return self._manager is not None and self._manager.is_member(address)

    def _state_of(self, name: str) -> DomainState:
        return DomainState() if self._manager is None else self._manager.state_of(name)

    def certificates(self) -> list[CertificateStatus]:
        return self._admin().statuses()

    def certificate(self, name: str) -> CertificateStatus:
        return self._admin().status(name)

    def add_certificate(
        self, cert: str, key: str, chain: str, password_file: str = "", *, interim: bool = False
    ) -> Deferred[CertificateStatus]:
        return maybeDeferred(
            lambda: self._admin().add(cert, key, chain, password_file, interim=interim)
        )

    def renew_certificate(self, name: str) -> Deferred[CertificateStatus]:
        return maybeDeferred(lambda: self._admin().renew(name))

    def revoke_certificate(self, name: str) -> Deferred[CertificateStatus]:
        return maybeDeferred(lambda: self._admin().revoke(name))

    def remove_certificate(self, name: str) -> Deferred[None]:
        return maybeDeferred(lambda: self._admin().remove(name))

    def terms(self) -> Deferred[str]:
        from ood.certs.account import find_terms  # noqa: PLC0415 - see the module's docstring

        context = self._context
        return Deferred.fromCoroutine(find_terms(context.reactor, context.clock, self._settings))

    async def check_dns_provider(self, settings: Settings) -> list[str]:
        """Try the DNS provider of ``settings`` on the apps' domains; return warnings.

        :raises OodError: it works for none of them.
        """
        if not settings.acme_dns_provider:
            return []
        from ood.certs.dns.provider import DnsProvider  # noqa: PLC0415 - see the module's docstring

        hosts = (host for hosts in self._plan.hosts.values() for host in hosts)
        domains = [host for host in hosts if not why_not_public(host)]
        await DnsProvider(self._context, settings).check(domains)
        warnings = []
        if not domains:
            warnings.append("the credentials are unchecked, because no app needs a certificate")
        if "dns-01" not in settings.acme_challenges:
            warnings.append("the DNS provider is unused until acmeChallenges includes dns-01")
        return warnings

    def statuses_if_loaded(self) -> list[CertificateStatus]:
        """Return the certificates, without the imports if there has been no need for any."""
        return [] if self._manager is None else self._admin().statuses()

    def metrics(self) -> list[Metric]:
        return certificate_metrics(self.statuses_if_loaded())

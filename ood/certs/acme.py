"""Composes the issuing service from the settings."""

from __future__ import annotations

from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from urllib.parse import urlsplit

from twisted.internet.defer import succeed
from twisted.logger import Logger

from ood.certs.account import AccountRecord, AcmeSession, account_binding
from ood.certs.client import AcmeClient
from ood.certs.context import CertificateContext
from ood.certs.files import read_record, write_private, write_record
from ood.certs.http import CaHttpClient
from ood.certs.interfaces import IResponder
from ood.certs.issuing import AcmeIssuingService, unknown_targets
from ood.certs.jose import AccountKey
from ood.certs.journal import IssuanceJournal
from ood.certs.responders import (
    AwaitReplication,
    DnsHookResponder,
    DnsResponder,
    HttpResponder,
    TlsResponder,
)
from ood.certs.store import IssuedCertificates
from ood.common.registry import plugin
from ood.model.document import Settings
from ood.system.dns.targets import FindTargets

log = Logger()


class AccountFiles:
    """Files with the key and URL of the account at a CA.

    :param url: the CA's directory.
    """

    def __init__(self, directory: Path, url: str) -> None:
        host = urlsplit(url).hostname or "ca"
        slug = f"{host}-{sha256(url.encode()).hexdigest()[:8]}"
        self._key = directory / f"{slug}.key"
        self._record = directory / f"{slug}.json"

    def key(self) -> AccountKey:
        """Return the key, which is generated on first use."""
        try:
            return AccountKey.load(self._key.read_bytes())
        except FileNotFoundError:
            key = AccountKey.generate()
            self.keep(None)  # it belonged to another key
            write_private(self._key, key.pem())
            return key

    def record(self) -> AccountRecord | None:
        return read_record(self._record, AccountRecord, None)

    def keep(self, record: AccountRecord | None) -> None:
        """Store ``record``, or delete it for None.

        If it can't be written, the account can be found again by its key.
        """
        try:
            if record is None:
                self._record.unlink(missing_ok=True)
            else:
                write_record(self._record, record)
        except OSError as error:
            log.error("can't write {path}: {error}", path=self._record, error=error.strerror)


class AcmeIssuer:
    """Builds and runs the ACME client and issuing service for the configured CA.

    :param responders: the responders that answer challenges through the proxy.
    :param ended: called after each attempt to get a certificate.
    :param replicated: fires when the directory's changes are replicated to other machines.
    :raises OodError: the settings are invalid.
    """

    def __init__(
        self,
        context: CertificateContext,
        settings: Settings,
        *,
        issued: IssuedCertificates,
        journal: IssuanceJournal,
        responders: tuple[IResponder, ...],
        ended: Callable[[str, bool], None],
        replicated: AwaitReplication = lambda: succeed(None),
        find_targets: FindTargets = unknown_targets,
    ) -> None:
        directory, reactor, clock = context.directory, context.reactor, context.clock
        self._dns = _dns_responders(context, settings, replicated)
        available: list[IResponder] = [*responders, *self._dns]
        ca_file = Path(settings.acme_ca_file) if settings.acme_ca_file else None
        if settings.http_port == 0:  # the CA couldn't reach it
            available = [one for one in available if one.challenge_type != "http-01"]
        files = AccountFiles(directory / "accounts", settings.acme_directory)
        session_key, binding = files.key(), account_binding(settings)
        self._http = CaHttpClient(reactor, clock, ca_file)
        session = AcmeSession(
            self._http,
            clock,
            context.now,
            settings.acme_directory,
            session_key,
            binding=binding,
            record=files.record(),
            keep=files.keep,
        )
        self.client = AcmeClient(session, clock)
        self.service = AcmeIssuingService(
            issued,
            self.client,
            clock,
            _configured_responders(settings.acme_challenges, available),
            now=context.now,
            journal=journal,
            key_type=settings.acme_key_type,
            email=settings.acme_email or "",
            profile=settings.acme_profile or "",
            preferred_chain=settings.acme_preferred_chain or "",
            find_targets=find_targets,
            ended=ended,
            replicated=replicated,
        )

    async def start(self) -> None:
        """Clean up after an earlier run, then start."""
        self.service.startService()
        for responder in self._dns:
            await responder.remove_leftovers()

    async def stop(self) -> None:
        """Cancel all work and wait for it to end."""
        await self.service.stopService()
        await self._http.close()


def _dns_responders(
    context: CertificateContext, settings: Settings, replicated: AwaitReplication
) -> list[DnsResponder]:
    """Return those of the DNS provider and the hook that are set, in this order."""
    found: list[DnsResponder] = []
    if settings.acme_dns_provider:
        from ood.certs.dns.provider import DnsProviderResponder  # noqa: PLC0415 - rarely needed

        found.append(DnsProviderResponder(context, settings, replicated))
    if settings.acme_dns_hook:
        journal = context.directory / "dnshook.json"
        found.append(DnsHookResponder(context.run, settings.acme_dns_hook, journal, replicated))
    return found


def _configured_responders(names: tuple[str, ...], available: list[IResponder]) -> list[IResponder]:
    """Return the available responders and the plugins that ``acmeChallenges`` names."""
    builtin = {HttpResponder.challenge_type, TlsResponder.challenge_type, "dns-01"}
    found: list[IResponder] = []
    for name in names:
        if name in builtin:
            found += [one for one in available if one.challenge_type == name]
        else:
            found.append(plugin(IResponder, name))
    return found

"""Watches what lies between visitors and ood: DNS and the server's firewall."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from shlex import quote

from twisted.internet.interfaces import IReactorTime

from ood.errors import Remedy
from ood.interfaces import IStore
from ood.model.apps.types import HTTP_TYPES
from ood.model.deployment.public_url import USUAL_PORTS
from ood.model.document import App, Document
from ood.model.http.domain_targets import DomainTarget, Target, is_public_domain
from ood.model.monitoring.findings import ADVICE
from ood.model.monitoring.problems import Problem, Trouble
from ood.model.values.networks import is_in_networks
from ood.problems.probe import PeriodicProbe
from ood.problems.sources.core.words import join_names
from ood.system.accounts import find_account
from ood.system.dns.targets import FindTargets
from ood.system.firewall.request import PROGRAM
from ood.system.runner import Runner

DNS = "dns"
DNS_SECONDS = 300.0
"""Interval between lookups, about as long as resolvers keep a record."""
FIREWALL_SECONDS = 120.0
"""Interval between readings of the firewall; each starts a few programs."""
READ_SECONDS_MAX = 45.0
"""Timeout of one reading."""
CONFIRMATION = 1.2
"""Intervals for which a fault must last, so that a second look sees it: it may be mid-edit."""


def public_domains(document: Document, selects: Callable[[App], bool]) -> dict[str, str]:
    """Return the running apps by their public domains, except those of a tunnel."""
    return {
        host: name
        for name, app in document.apps.items()
        if app.running and app.type in HTTP_TYPES and selects(app)
        for host in app.hosts(name)
        if is_public_domain(host) and not document.settings.is_tunnelled(host)
    }


class DnsProbe(PeriodicProbe):
    """Reports domains that no longer resolve, or no longer lead here.

    Only a change counts: with split DNS, a working domain may never resolve on its server.

    :param domains: returns the apps by domain.
    :param known: the problems of an earlier run.
    """

    def __init__(
        self,
        clock: IReactorTime,
        domains: Callable[[], Mapping[str, str]],
        find_targets: FindTargets,
        known: Collection[Problem],
    ) -> None:
        super().__init__(clock, DNS_SECONDS, self._survey)
        self._domains, self._find_targets = domains, find_targets
        self._latest = {
            problem.subject: DomainTarget(Target.NOWHERE)
            for problem in known
            if problem.kind == DNS
        }
        self._resolved = set(self._latest)
        self._led_here: set[str] = set()

    async def _survey(self) -> list[Trouble]:
        domains = self._domains()
        answers = await self._find_targets(domains)
        self._latest = {
            name: self._latest.get(name, dns) if dns.target is Target.UNKNOWN else dns
            for name, dns in answers.items()
        }
        self._resolved.update(name for name, dns in answers.items() if dns.addresses)
        self._led_here.update(name for name, dns in answers.items() if dns.target is Target.HERE)
        self._resolved.intersection_update(domains)
        self._led_here.intersection_update(domains)
        return [*self._troubles(domains)]

    def _troubles(self, domains: Mapping[str, str]) -> Iterator[Trouble]:
        for name, dns in self._latest.items():
            if dns.target is Target.NOWHERE and name in self._resolved:
                text = "renew the domain if it has expired, or restore its A record; then check"
                yield Trouble(
                    kind=DNS,
                    code="dns_missing",
                    subject=name,
                    apps=(domains[name],),
                    cause=f"The domain {name} no longer resolves.",
                    remedies=(Remedy(text, f"dig +short {quote(name)}"),),
                    after_seconds=DNS_SECONDS * CONFIRMATION,
                )
            elif dns.target is Target.ELSEWHERE and name in self._led_here:
                yield Trouble(
                    kind=DNS,
                    code="dns_elsewhere",
                    severity=ADVICE,  # it may be a CDN, or a move
                    subject=name,
                    apps=(domains[name],),
                    cause=f"the domain {name} now {dns.text}",
                    remedies=(Remedy(dns.advice),),
                )


class FirewallProbe(PeriodicProbe):
    """Reports a firewall that closes the port of an app's public URL.

    :param domains: returns the apps by domain.
    :param port_of: returns the port on which ood serves a domain.
    """

    def __init__(
        self,
        clock: IReactorTime,
        store: IStore,
        runner: Runner,
        domains: Callable[[], Mapping[str, str]],
        port_of: Callable[[str], int],
    ) -> None:
        super().__init__(clock, FIREWALL_SECONDS, self._survey)
        self._store, self._runner = store, runner
        self._domains, self._port_of = domains, port_of

    async def _survey(self) -> list[Trouble]:
        settings, domains = self._store.document.settings, self._domains()
        ports = {*map(self._port_of, domains)}.intersection(USUAL_PORTS)
        has_local_proxy = is_in_networks("127.0.0.1", settings.trusted_proxies)
        may_be_tunnelled = has_local_proxy and not settings.tunnel_domains
        if not ports or settings.listen == "loopback" or may_be_tunnelled:
            return []
        account, wanted = find_account(None, None), sorted(USUAL_PORTS)
        closed = await self._runner.call(PROGRAM, wanted, account, seconds=READ_SECONDS_MAX)
        blocked = {each.port for each in closed}
        apps = sorted({app for name, app in domains.items() if self._port_of(name) in blocked})
        if not apps:
            return []
        remedies = tuple(each.remedy for each in closed)
        if all(remedy.command for remedy in remedies):
            remedies = (Remedy(remedies[0].text, " && ".join(each.command for each in remedies)),)
        trouble = Trouble(
            kind="firewall",
            subject="the firewall",
            apps=tuple(apps),
            cause=f"The firewall blocks {join_names(apps)}: {'; '.join(map(str, closed))}.",
            remedies=remedies,
        )
        return [trouble]

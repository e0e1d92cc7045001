"""Finds out for the service where domains lead."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping

from twisted.logger import Logger

from ood.model.http.domain_targets import DomainTarget, is_public_domain, judge_domain
from ood.net.interfaces import machine_addresses
from ood.system.accounts import temporary_user
from ood.system.dns.request import PROGRAM, Addresses, address_query
from ood.system.programs.protocol import HelperProgramError
from ood.system.runner import Runner

LOOKUP_SECONDS = 20.0
"""Time for all names; it allows for a few silent name servers."""

FindTargets = Callable[[Collection[str]], Awaitable[Mapping[str, DomainTarget]]]

log = Logger()


async def find_targets(
    runner: Runner,
    names: Collection[str],
    proxies: Collection[str],
    is_member: Callable[[str], bool],
) -> dict[str, DomainTarget]:
    """Look up and judge each name, without root; see :func:`judge_domain`."""
    found: Addresses = {}
    if query := address_query(filter(is_public_domain, names), LOOKUP_SECONDS):
        try:
            found = await runner.call(PROGRAM, query, temporary_user(), seconds=2 * LOOKUP_SECONDS)
        except (HelperProgramError, OSError) as error:
            log.warn("can't look up domains: {error}", error=error)
    own = set(machine_addresses())
    return {name: judge_domain(found.get(name), own, proxies, is_member) for name in names}

"""Decides from DNS when a failed validation is repeated.

DNS never prevents an order, because the CA may see other records than this server does.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from ood.certs.core.schedule import REFUSAL_PAUSE_SECONDS, next_allowed
from ood.certs.journal import IssuanceRecord
from ood.model.http.domain_targets import PROVIDER_FIREWALL, DomainTarget, Target

EARLY_TRIES_MAX = 3
"""Attempts for changes that may not be corrections: some CDNs keep rotating their addresses."""
QUICK_TRIES_MIN = 2
"""A single method gets a second chance soon, because the first failure may be an accident."""


def after_refusal(
    entry: IssuanceRecord, dns: DomainTarget, kind: str, methods: Sequence[str]
) -> IssuanceRecord:
    """Explain a failed validation, and postpone the next unless it has a chance.

    :param kind: the type of the CA's error.
    """
    has_chance = entry.failures < max(len(methods), QUICK_TRIES_MIN) and (
        not dns.is_wrong or "dns-01" in methods
    )
    pause = 0.0 if has_chance else REFUSAL_PAUSE_SECONDS
    earliest = max(entry.refusals[-1] + pause, next_allowed(entry.refusals, spare=1))
    problem = entry.problem
    if dns.is_wrong or (dns.target is Target.NAT and kind == "connection"):
        problem = f"the name {dns.text}: {dns.advice}; {problem}"
    elif dns.target is Target.HERE and kind == "connection":
        problem = f"{problem}; DNS is correct, so {PROVIDER_FIREWALL}, and on this server"
    if entry.dns and entry.dns.addresses != dns.addresses:
        dns = entry.dns  # the CA may have missed this change, so it still earns an attempt
    return replace(entry, dns=dns, problem=problem, next_try=max(entry.next_try, earliest))


def after_lookup(entry: IssuanceRecord, dns: DomainTarget, soon: float) -> IssuanceRecord:
    """Begin the attempts anew at ``soon`` if the name has new addresses."""
    before = entry.dns
    if before is None or not dns.addresses or dns.addresses == before.addresses:
        return entry
    is_corrected = dns.target is Target.HERE and before.target is not Target.HERE
    if entry.early_tries >= EARLY_TRIES_MAX and not is_corrected:
        return entry
    return replace(
        entry,
        dns=None,
        failures=0,
        early_tries=entry.early_tries + 1,
        problem=f"the name now {dns.text}; ood is about to try again",
        next_try=min(entry.next_try, max(soon, next_allowed(entry.refusals))),
    )

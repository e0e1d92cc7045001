"""Finds where a TXT record belongs, and whether its name servers have it. Blocks."""

from __future__ import annotations

import dns.resolver
from dns.exception import DNSException

from ood.certs.dns.programs import UNTOUCHED, Lookup
from ood.system.dns.queries import ask_authority, resolve
from ood.system.programs.protocol import HelperProgramError

ALIASES_MAX = 8
"""CNAME records to follow; a longer chain is a loop."""


def locate(name: str) -> tuple[str, str]:
    """Follow delegating CNAME records; return the final name and its zone."""
    try:
        for _ in range(ALIASES_MAX):
            target = resolve(name, "CNAME")
            # A wildcard's CNAME delegates nothing: it ceases to apply once the name has a record.
            if not target or target == resolve(f"*.{name.partition('.')[2]}", "CNAME"):
                return name, dns.resolver.zone_for_name(name).to_text(omit_final_dot=True)
            name = target[0]
    except DNSException as error:
        raise HelperProgramError(f"can't look up {name}: {error}", code=UNTOUCHED) from None
    raise HelperProgramError(f"the CNAME records of {name} form a loop", code=UNTOUCHED)


def why_invisible(request: Lookup) -> str:
    """Return why a CA may miss the record; empty if every name server that answers has it."""
    name, zone = locate(request.name)
    answers = {server: _values_at(server, name) for server in sorted(resolve(zone, "NS"))}
    values = {server: found for server, found in answers.items() if found is not None}
    if not values:
        return f"no name server of {zone} answers"
    late = ", ".join(server for server, found in values.items() if request.value not in found)
    return late and f"it is missing on {late}"


def _values_at(server: str, name: str) -> set[str] | None:
    """Return a name's TXT values on a server; None if it gives no authoritative answer."""
    reply = ask_authority(server, name, "TXT")
    if reply is None:
        return None
    return {each.to_text().strip('"') for records in reply.answer for each in records}

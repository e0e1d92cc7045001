"""The declaration of the helper program that looks up the addresses of domains."""

from __future__ import annotations

import os
from collections.abc import Iterable

import msgspec

from ood.system.programs.protocol import HelperProgram

NAME_SERVER = "OOD_NAME_SERVER"
"""Environment variable for tests: ``ADDRESS:PORT`` of the resolver, or ``none`` to ask nobody."""

Addresses = dict[str, list[str] | None]
"""The addresses of each name; None if DNS didn't answer."""


class AddressQuery(msgspec.Struct, frozen=True):
    """Names to look up within some seconds; ``server`` replaces the system's resolver."""

    names: tuple[str, ...]
    seconds: float
    server: str


PROGRAM = HelperProgram("the DNS lookup", "ood.system.dns.queries", AddressQuery, Addresses)


def address_query(names: Iterable[str], seconds: float) -> AddressQuery | None:
    """Return the request for some names; None if there is nothing to ask."""
    query = AddressQuery(tuple(names), seconds, os.environ.get(NAME_SERVER, ""))
    return query if query.names and query.server != "none" else None

"""Finds code that demands more encryption than a database on the same machine offers.

PostgreSQL has a self-signed certificate there, and MariaDB may have none.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from itertools import islice
from shlex import join, quote
from typing import NamedTuple

from ood.detect.databases.connections import MARIADB, POSTGRES
from ood.detect.orms.tools import Sources, unconditional
from ood.detect.schema.pitfalls import SECTION, line_of
from ood.text.phrases import NO_DATABASE_TLS, SELF_SIGNED

_DEMAND = re.compile(
    r"""(?:\bssl["']?\s*:|\bdefaults\.ssl\s*=)\s*(?:[^,?\n]{0,60}[pP]roduction["']?\s*\?\s*)?"""
    r"""(?:true\b|\{[^{}]{0,300}\})|(?<=[}"'`])[?&]sslmode=(require|verify-\w+)"""
)
"""An option, or a parameter that is appended to a URL."""
_IS_LOGIN = re.compile(r"\b(?:connectionString|dialect|database|defaults\.ssl|\w+_UR[IL])\b")
_UNVERIFIED = re.compile(r"""rejectUnauthorized["']?\s*:(?!\s*true)""")
_OPERAND = re.compile(r"(?:\s\?|&&|\}\s*:)[\s(]*\{[^}]*\Z")
"""The beginning of an object that only applies under a condition."""
OPERAND_CHARACTERS_MAX = 300
"""Distance within which an operator is taken to guard an option."""
DEMANDS_MAX = 10
"""Options to examine in a file; settings have one for each of a few environments."""


class Demand(NamedTuple):
    """:ivar is_in_url: whether the code appends it to the URL, which then can't override it.
    :ivar is_certain: whether it applies in production whatever the variables are.
    """

    place: str
    is_in_url: bool
    is_certain: bool

    @property
    def removal(self) -> str:
        what = "the parameter sslmode" if self.is_in_url else "the option ssl"
        return f"remove {what} in its sources"


def tls_demands(sources: Sources, engine: str) -> Iterator[Demand]:
    for path in sources.containing(_DEMAND, _IS_LOGIN) if engine in {POSTGRES, MARIADB} else ():
        code = sources.code[path]
        if engine == POSTGRES and _UNVERIFIED.search(code):
            continue
        plain = {match.start() for match in unconditional(_DEMAND, code)}
        sections = [(match.start(), match[1]) for match in SECTION.finditer(code)]
        for match in islice(_DEMAND.finditer(code), DEMANDS_MAX):
            start = match.start()
            section = [name for begin, name in sections if begin < start][-1:]
            verifies = match[1] != "require" or sources.project.uses("pg")
            if verifies and section in ([], ["production"]):
                is_operand = _OPERAND.search(code, max(start - OPERAND_CHARACTERS_MAX, 0), start)
                place = f"{path}, line {line_of(match)}"
                yield Demand(place, bool(match[1]), start in plain and not is_operand)


def required_tls(
    sources: Sources, app: str, engine: str, parts: Mapping[str, str]
) -> Iterator[str]:
    """Yield a warning if the site demands a certificate that a local server doesn't have.

    :param parts: the part of the login that each of its variables holds.
    """
    for demand in islice(tls_demands(sources, engine), 1):
        remedy = f"{demand.removal}, then: ood update {quote(app)}"
        url = next((name for name, part in parts.items() if part == "url"), "")
        if url and engine == POSTGRES and sources.project.uses("pg") and not demand.is_in_url:
            quoted = join((f"env.{url}", "{postgres.url}?sslmode=disable"))
            remedy = f"turn that off: ood config -a {quote(app)} -s {quoted}"
        yield (
            f"warning: it demands a certificate from its database ({demand.place}). For one on "
            f"this machine, which needs no encryption, {remedy}"
        )


def refused_tls(sources: Sources, engine: str, output: str) -> tuple[str, str] | None:
    """Return the cause and the remedy if a command's output shows that it failed to use TLS."""
    demand = next(tls_demands(sources, engine), None)
    if not re.search(NO_DATABASE_TLS, output) and not (demand and re.search(SELF_SIGNED, output)):
        return None
    demand = demand or Demand("", is_in_url=False, is_certain=True)
    cause = "it demands encryption that its database doesn't offer"
    remedy = f"one on this machine needs none: {demand.removal}"
    return f"{cause} ({demand.place})" if demand.place else cause, remedy

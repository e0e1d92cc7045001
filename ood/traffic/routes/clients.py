"""Names clients and crawlers."""

from __future__ import annotations

import re
from functools import cache, lru_cache
from importlib.util import find_spec
from ipaddress import IPv4Address, IPv6Network, ip_address
from pathlib import Path

import msgspec

NAMES_CACHED = 512
"""Addresses, and user agents, whose names are remembered: 200 KB at most."""
PREFIX_LENGTH = 3
"""Characters by which crawlers are indexed. Trying 1,500 patterns would take milliseconds."""
CLIENT_TAGS = frozenset(("http-library", "browser-automation"))
"""The list includes curl, okhttp and the like, which are the ordinary clients of an API."""

_LITERAL = re.compile(r"(?:[^\\\[(|^$*+?{]|\\\W)+")
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.!-]{0,39}")


@lru_cache(NAMES_CACHED)
def client_name(address: str) -> str:
    """Return an IPv4 address, or the /64 network of an IPv6 address; empty for anything else."""
    try:
        parsed = ip_address(address)
    except ValueError:
        return ""
    if isinstance(parsed, IPv4Address):
        return str(parsed)
    return str(parsed.ipv4_mapped or IPv6Network((int(parsed), 64), strict=False))


@lru_cache(NAMES_CACHED)
def crawler_name(agent: str) -> str:
    """Return the crawler that a User-Agent claims to be; empty for other clients."""
    literals, patterns = _crawlers()
    for start in range(len(agent)):
        for literal in literals.get(agent[start : start + PREFIX_LENGTH], ()):
            if agent.startswith(literal, start):
                return literal.partition(" (")[0].strip(" /;-")
    for pattern in patterns:
        if (match := pattern.search(agent)) and (name := _NAME.search(match[0])):
            return name[0]
    return ""


class _Crawler(msgspec.Struct):
    pattern: str
    tags: frozenset[str] = frozenset()


@cache
def _crawlers() -> tuple[dict[str, tuple[str, ...]], list[re.Pattern[str]]]:
    """Return the plain names by prefix, longest first, and the few real patterns.

    Importing the package would keep megabytes of examples and descriptions in memory.
    """
    package = find_spec("crawleruseragents")
    assert package is not None and package.origin is not None
    data = Path(package.origin).with_name("crawler-user-agents.json").read_bytes()
    crawlers = msgspec.json.decode(data, type=list[_Crawler])  # noqa: TID251 - a dependency's file
    literals: dict[str, tuple[str, ...]] = {}
    patterns = []
    for crawler in sorted(crawlers, key=lambda crawler: -len(crawler.pattern)):
        if crawler.tags & CLIENT_TAGS:
            continue
        text = crawler.pattern.replace("\\", "")
        if len(text) >= PREFIX_LENGTH and _LITERAL.fullmatch(crawler.pattern):
            prefix = text[:PREFIX_LENGTH]
            literals[prefix] = (*literals.get(prefix, ()), text)
        else:
            patterns.append(re.compile(crawler.pattern))
    return literals, patterns

"""Normalizes user-written host names, for DNS and for matching requests."""

from __future__ import annotations

import re
from collections.abc import Container, Iterable
from contextlib import suppress
from unicodedata import normalize
from urllib.parse import quote, urlsplit

HOST_LENGTH_MAX = 253
"""Maximum length in the DNS."""

_LABEL = r"[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?"
_ORIGIN = re.compile(r"(https?://)([^/?#:\[\]]+)", re.IGNORECASE)
_ESCAPED = re.compile(r"[^\x00-\x1f!-\x7f]+")
"""Spaces and all but ASCII. Written as a range of Unicode, it takes 3 ms to compile."""
_HOST = re.compile(rf"{_LABEL}(?:\.{_LABEL})*")


def parse_host(text: str) -> str:
    """Normalize a host name: lower case, without a final dot, with IDNA labels.

    :raises ValueError: the name is invalid; for a URL, its host is suggested. The message omits
        the name, so that callers can quote it as written.
    """
    name = text.strip().lower().removesuffix(".")
    try:
        name = name if name.isascii() else _to_ascii(name)
    except UnicodeError:
        raise ValueError("is not a host name") from None
    if len(name) > HOST_LENGTH_MAX or not _HOST.fullmatch(name):
        within = host_within(text)
        more = f", but an address; the host in it is {within}" if within else ""
        raise ValueError(f"is not a host name{more}")
    return name


def parse_name(text: str) -> str:
    """Normalize an app's name: a host name, or a word of the same characters.

    :raises ValueError: as :func:`parse_host`; a word with umlauts is refused, because nobody would
        recognize its IDNA form.
    """
    name = parse_host(text)
    if "." not in name and name != text.strip().lower():
        raise ValueError("is not a host name")
    return name


def parse_url(text: str) -> str:
    """Normalize a URL, or a path that begins with ``/``, as browsers do.

    :raises ValueError: the URL has no host.
    """
    match = _ORIGIN.match(text)
    begin, rest = "", text
    if match is not None:
        host = match[2] if match[2].isascii() else parse_host(match[2])
        begin, rest = match[1] + host, text[match.end() :]
    if not rest.isascii():
        rest = normalize("NFC", rest)  # macOS uses decomposed accents
    return begin + _ESCAPED.sub(lambda found: quote(found[0]), rest)


def host_within(text: str) -> str:
    """Return the host in a URL, or in text with a port or path; empty if there is none."""
    text = text.strip()
    try:
        host = urlsplit(text if "//" in text else f"//{text}").hostname or ""
        found = parse_host(host) if host and host != text.lower() else ""
    except ValueError:
        return ""
    return found


def _to_ascii(name: str) -> str:
    """Return a name in its IDNA form, which browsers use.

    :raises UnicodeError: the name has no IDNA form.
    """
    import idna  # noqa: PLC0415 - few names need its large tables

    try:
        return idna.encode(name, uts46=True).decode("ascii")
    except idna.IDNAError:  # emoji, which only the older standard supports
        return name.encode("idna").decode("ascii")


def unicode_names(hosts: Iterable[str]) -> dict[str, str]:
    """Map the international names among ``hosts`` to the form in which people write them."""
    found = {}
    for host in (host for host in hosts if "xn--" in host):
        with suppress(ValueError):  # it only looks like one
            labels = [
                label[4:].encode().decode("punycode") if label.startswith("xn--") else label
                for label in host.split(".")
            ]
            name = ".".join(labels)
            if name != host and parse_host(name.removeprefix("*.")) == host.removeprefix("*."):
                found[host] = name
    return found


def wildcard_of(name: str) -> str:
    """Return the wildcard that covers ``name``."""
    return "*." + name.partition(".")[2]


def matching_domain(host: str, domains: Container[str]) -> str:
    """Return ``host`` if it is in ``domains``, or else its longest wildcard there; may be empty."""
    candidate = rest = host[-HOST_LENGTH_MAX:]
    while rest and candidate not in domains:
        rest = rest.partition(".")[2]
        candidate = f"*.{rest}"
    return candidate if rest else ""


LOCAL_SUFFIXES = ("localhost", "local", "internal", "test", "home.arpa", "lan")
"""Suffixes outside the public DNS. No public CA certifies them, so ood issues the certificates."""

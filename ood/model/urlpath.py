"""Normalizes paths of URLs for comparison with rules.

A rule for ``/admin`` must apply to every path that an app may interpret as ``/admin``, and a path
below ``/api`` must not leave it by ``..``. So a path is read in several ways:

- *exactly*, as in RFC 3986: escapes of plain characters are resolved, slashes merged, ``.`` and
  ``..`` removed. Routes, redirects and rewrites use this reading.
- *widely*: every escape is resolved, ``\\`` is a slash as in browsers, case is ignored as in
  Express, and a ``;`` ends the name of a segment as in Java's servers. Some targets have two more
  such readings: ``new URL()`` takes the part after two slashes for a host, and for some servers a
  ``#`` doesn't end the path. Rules that protect something apply if any of them matches.

A path is refused if a wide reading contains a ``..`` that the exact one doesn't.
"""

from __future__ import annotations

import re
from urllib.parse import unquote_to_bytes

import msgspec

_END = re.compile(rb"[?#]")
_ESCAPE = re.compile(rb"%([0-9A-Fa-f]{2})")
_BROKEN_ESCAPE = re.compile(rb"%(?![0-9A-Fa-f]{2})")
_ODD = re.compile(rb"%|//|/\.|\\|;")
_USUAL = re.compile(r"(?:/[A-Za-z0-9_~-][A-Za-z0-9._~-]*)+/?")
"""A path that is its own exact reading."""
_PARAMETERS = re.compile(rb";[^/]*")
_UNRESERVED = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~")


class UrlPath(msgspec.Struct, frozen=True):
    """The path of a request's target.

    :ivar exact: its exact reading.
    :ivar wide: its wide readings.
    :ivar sent: as forwarded if no rule changes it.
    :ivar rest: what follows it in the target: the query, with its ``?``.
    """

    exact: bytes
    wide: tuple[bytes, ...]
    sent: bytes
    rest: bytes


def read_target(target: bytes) -> UrlPath:
    """Return the path of a request's target in both readings.

    :raises ValueError: the path is ambiguous, and one interpretation leads elsewhere; the message
        says why.
    """
    match = _END.search(target)
    end = len(target) if match is None else match.start()
    path, rest = target[:end], target[end:]
    if path[:1] != b"/":  # "*": the whole server
        return UrlPath(b"/", (b"/",), path, rest)
    if _ODD.search(path) is None:
        return UrlPath(path, (path.lower(), *_beyond_hash(path, rest)), path, rest)
    exact = _decoded(path)
    climbs = _count_dots(exact)
    if _count_dots(_wide(path)) > climbs:
        raise ValueError("its path contains an escaped ..")
    merged = _resolved(exact)
    # Dot segments are resolved for the app; everything else is forwarded unchanged.
    sent = merged if climbs or b"/./" in exact or exact.endswith(b"/.") else path
    return UrlPath(merged, (*_wide_readings(sent), *_beyond_hash(sent, rest)), sent, rest)


def _wide_readings(path: bytes) -> tuple[bytes, ...]:
    wide = _wide(path).lower()
    if not wide.startswith(b"//"):
        return (_resolved(wide),)
    _, _, below_host = wide.lstrip(b"/").partition(b"/")
    return _resolved(wide), _resolved(b"/" + below_host)


def _beyond_hash(path: bytes, rest: bytes) -> tuple[bytes, ...]:
    """Return the additional wide readings of servers that don't end the path at a ``#``."""
    if rest[:1] != b"#":
        return ()
    beyond = rest.partition(b"?")[0]
    if _count_dots(_wide(beyond)):
        raise ValueError("its path contains a .. after a #")
    return _wide_readings(path + beyond)


def _wide(path: bytes) -> bytes:
    return _PARAMETERS.sub(b"", unquote_to_bytes(path).replace(b"\\", b"/"))


def _decoded(path: bytes) -> bytes:
    """Resolve escapes of characters that don't need them; write the others in upper case."""
    if _BROKEN_ESCAPE.search(path):
        raise ValueError("its path contains a % that is not part of an escape")
    return _ESCAPE.sub(_plain, path)


def _plain(match: re.Match[bytes]) -> bytes:
    code = int(match[1], 16)
    return bytes((code,)) if code in _UNRESERVED else match[0].upper()


def _count_dots(path: bytes) -> int:
    return path.split(b"/").count(b"..")


def _resolved(path: bytes) -> bytes:
    """Merge slashes and remove dot segments."""
    kept: list[bytes] = []
    segments = path.split(b"/")
    for segment in segments:
        if segment == b"..":
            del kept[-1:]
        elif segment not in (b"", b"."):
            kept.append(segment)
    slash = b"/" if kept and segments[-1] in (b"", b".", b"..") else b""
    return b"/" + b"/".join(kept) + slash


def parse_path(text: str) -> str:
    """Normalize a path in a rule.

    :raises ValueError: the text isn't a path.
    """
    if _USUAL.fullmatch(text):
        return text
    if not text.startswith("/"):
        raise ValueError("does not begin with /")
    if any(character in text for character in "?#\\"):
        raise ValueError("contains ?, # or \\: a path ends before a query")
    raw = "".join(_quoted(character) for character in text).encode("ascii")
    try:
        exact = _decoded(raw)
    except ValueError:
        raise ValueError("contains a % that is not part of an escape") from None
    if _resolved(exact) != exact:
        raise ValueError("contains //, /./ or /../")
    return exact.decode("ascii")


def parse_prefix(name: str) -> str:
    """Normalize a path prefix: without a slash or ``/*`` at its end."""
    return parse_path(name.removesuffix("*")).rstrip("/") or "/"


def parse_pattern(name: str) -> str:
    """Normalize a path, which may end with ``/*`` to include everything below it."""
    if name.endswith("/*"):
        return parse_prefix(name).rstrip("/") + "/*"
    if "*" in name:
        raise ValueError("has a * that isn't part of /* at the end")
    return parse_path(name)


def _quoted(character: str) -> str:
    if "!" <= character <= "~":
        return character
    return "".join(f"%{byte:02X}" for byte in character.encode())


def wide_prefix(prefix: str) -> bytes:
    """Return a rule's path in its wide reading, without a slash at its end."""
    return _resolved(_wide(prefix.encode("ascii"))).lower().rstrip(b"/")


def is_below(path: bytes, prefix: bytes) -> bool:
    """Whether ``path`` is ``prefix`` (without a slash at its end) or below it."""
    return path.startswith(prefix) and path[len(prefix) : len(prefix) + 1] in (b"", b"/")

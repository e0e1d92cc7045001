"""Reads the paths of requests and of rules.

A request's path has three forms:

- *exact*, as in RFC 3986: escapes of plain characters are resolved, slashes merged, ``.`` and
  ``..`` removed. Routes, redirects, rewrites and headers use it.
- *sent*, as the app gets it. A rule that opens access applies only if this form spells its path.
- its :mod:`~ood.model.http.path_variants`. A rule that restricts access applies if any of them
matches.
"""

from __future__ import annotations

import re

import msgspec

from ood.model.http.path_variants import PathVariants, variants_of

_PLAIN = re.compile(rb"(?:/[A-Za-z0-9._~@:+,=-]+(?<!\.))*/?")
"""A path that all servers read alike, but for its case."""
_TWO_SLASHES = re.compile(rb"/[/\\]+(?:[A-Za-z0-9._~+,()-]|%20|%[89A-Fa-f][0-9A-Fa-f])*")
"""The beginning of a path that URL parsers take for a host, as far as it is a plain name."""
_ESCAPE = re.compile(rb"%([0-9A-Fa-f]{2})")
_BROKEN_ESCAPE = re.compile(rb"%(?![0-9A-Fa-f]{2})")
_USUAL = re.compile(r"(?:/[A-Za-z0-9_~-][A-Za-z0-9._~-]*)+/?")
"""A path that is its own exact form."""
_UNRESERVED = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~")
ROOT = PathVariants(())


class UrlPath(msgspec.Struct, frozen=True):
    """The path of a request's target.

    :ivar exact: its exact form.
    :ivar readings: what a server may take it for.
    :ivar sent: as forwarded if no rule changes it.
    :ivar rest: what follows it in the target, from the ``?`` or ``#``.
    """

    exact: bytes
    readings: PathVariants
    sent: bytes
    rest: bytes

    @property
    def spelled(self) -> bytes:
        """The sent form up to the query, with escapes in upper case as in rules."""
        path = self.sent + self.rest.partition(b"?")[0]
        if b"%" in path:
            return _ESCAPE.sub(lambda match: match[0].upper(), path)
        return b"/" if path == b"*" else path


def read_target(target: bytes) -> UrlPath:
    """Return the path of a request's target.

    :raises ValueError: there is no telling where it leads; the message says why.
    """
    path, question, query = target.partition(b"?")
    rest = question + query
    if path and _PLAIN.fullmatch(path):
        names = path.decode("ascii").lower().removesuffix("/").split("/")
        return UrlPath(path, PathVariants(tuple(names[1:])), path, rest)
    if path[:1] != b"/":  # "*": the whole server
        return UrlPath(b"/", ROOT, path, rest)
    path, mark, fragment = path.partition(b"#")  # for some servers, the path goes on
    decoded = _decoded(path)
    exact = _resolved(decoded)
    if not {b".", b".."}.isdisjoint(decoded.split(b"/")):
        path = exact
    whole = path + mark + fragment
    host = _TWO_SLASHES.match(whole)
    if host is not None and whole[host.end() : host.end() + 1] not in (b"", b"/"):
        raise ValueError("its path begins like a URL with a user or a port")
    return UrlPath(exact, variants_of(whole), path, mark + fragment + rest)


def _decoded(path: bytes) -> bytes:
    """Resolve escapes of characters that don't need them; write the others in upper case."""
    if _BROKEN_ESCAPE.search(path):
        raise ValueError("its path contains a % that is not part of an escape")
    return _ESCAPE.sub(_plain, path)


def _plain(match: re.Match[bytes]) -> bytes:
    code = int(match[1], 16)
    return bytes((code,)) if code in _UNRESERVED else match[0].upper()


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


def is_below(path: bytes, prefix: bytes) -> bool:
    """Whether ``path`` is ``prefix`` (without a slash at its end) or below it."""
    return path.startswith(prefix) and path[len(prefix) : len(prefix) + 1] in (b"", b"/")

"""HTTP/1.1's grammar for heads, for both directions.

The patterns take linear time: within a field no two neighbouring parts accept the same byte, so
there is no backtracking.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Set
from typing import Final

HEAD_BYTES_MAX: Final = 16_384
"""Longest head of a request, like Node's own limit, unless the app's is higher."""
HEAD_BYTES_CEILING = 131_072
"""Upper limit of an app's own limit, because each client can make ood buffer so much."""
FIELDS_MAX = 100
"""Maximum number of fields: browsers send 20, and each takes time in every parser."""

TOKEN = rb"[!#$%&'*+\-.^_`|~0-9A-Za-z]"
"""A character of a name or method (RFC 9110 5.6.2)."""
TEXT = rb"[^\x00-\x08\x0a-\x1f\x7f]"
"""A character of a value: anything but control characters, except a tab."""
FIELDS = rb"((?:" + TOKEN + rb"+:" + TEXT + rb"*\r\n)*)"
"""The fields of a head, each with its line end, as one group."""

_FIELD_LINES = re.compile(FIELDS)
_OF_CONNECTION = re.compile(rb"(?:\A|,)[ \t]*(?i:ntlm|negotiate|nego2)(?![^ \t,])")
_UNSPACED = re.compile(TOKEN + rb"+")
_NOT_REMOVABLE = frozenset(
    b"close keep-alive upgrade te host content-length transfer-encoding"
    b" forwarded x-forwarded-for x-forwarded-proto x-forwarded-host x-forwarded-port"
    b" x-forwarded-server x-forwarded-prefix x-real-ip x-ood-peer x-ood-passed-on".split()
)
"""Names in Connection that don't remove a field: connection options, framing fields, and a front
proxy's forwarding fields, since the client may have written Connection.
"""


class MalformedError(Exception):
    """The peer violated HTTP, or a limit.

    :ivar status: the status for a client.
    :ivar why: the reason, for the peer.
    """

    def __init__(self, status: int, why: str) -> None:
        super().__init__(f"{status}: {why}")
        self.status = status
        self.why = why


def collect_fields(
    pairs: Iterable[tuple[bytes, bytes]], single: Set[bytes] = frozenset()
) -> dict[bytes, bytes]:
    """Return fields by lower-case name; repeated ones are joined by commas.

    :param single: names that may occur only once.
    :raises MalformedError: a name in ``single`` is repeated.
    """
    found: dict[bytes, bytes] = {}
    for name, text in pairs:
        key = name.lower()
        value = text.strip(b" \t")
        if key in found:
            if key in single:
                raise MalformedError(400, f"the header {key.decode()} occurs more than once")
            value = found[key] + b"," + value
        found[key] = value
    return found


def split_tokens(value: bytes) -> list[bytes]:
    """Return the elements of a comma-separated list in lower case."""
    return [part for part in (item.strip(b" \t") for item in value.lower().split(b",")) if part]


def binds_connection(value: bytes) -> bool:
    """Whether credentials or challenges authenticate a connection, not a request (RFC 4559 6).

    :param value: the value of Authorization or WWW-Authenticate, joined by commas if repeated.
    """
    return _OF_CONNECTION.search(value) is not None


def drop_connection_fields(fields: bytes, options: Iterable[bytes]) -> bytes:
    """Return ``fields`` without those that Connection names (RFC 9110 7.6.1).

    This must happen during parsing, before fields are added that the peer did not send. It takes
    one pass regardless of the number of options, which the peer controls.
    """
    unwanted = frozenset(options) - _NOT_REMOVABLE
    if not unwanted:
        return fields
    lines = fields.splitlines(keepends=True)
    return b"".join([line for line in lines if line.partition(b":")[0].lower() not in unwanted])


def explain_fields(lines: bytes) -> str:
    """Explain why header ``lines`` (each with its CRLF) are invalid; empty if they are valid."""
    for line in lines.split(b"\r\n")[:-1]:
        problem = _explain_line(line)
        if problem:
            return problem
    return ""


def _explain_line(line: bytes) -> str:
    if line[:1] in (b" ", b"\t"):
        return "a header is folded over two lines"
    name, colon, _ = line.partition(b":")
    if b"\n" in line or b"\r" in line:
        return "a line ends in a bare CR or LF"
    if not colon:
        return "a header has no colon"
    if not _UNSPACED.fullmatch(name):
        return "a header's name contains a space or another invalid character"
    if _FIELD_LINES.fullmatch(line + b"\r\n") is None:
        return "a header's value contains a control character"
    return ""

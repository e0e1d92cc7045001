"""Strict parser for the heads of requests and responses.

One pattern checks the whole head, a second extracts the few fields that matter to a proxy; the
others remain one block. The same function is used for peeked and for proxied requests, so that both
are read the same way.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Callable, Set
from dataclasses import dataclass, replace

from ood.proxy.core.framing import CHUNKED, UNTIL_CLOSE
from ood.proxy.core.grammar import (
    FIELDS,
    FIELDS_MAX,
    HEAD_BYTES_MAX,
    TEXT,
    TOKEN,
    MalformedError,
    binds_connection,
    collect_fields,
    drop_connection_fields,
    explain_fields,
    split_tokens,
)

HOST_BYTES_MAX = 255
"""Longest host name in DNS."""
RESPONSE_HEAD_BYTES_MAX = 65_536
"""Longest head of a response: cookies and policies make them longer than requests' heads."""
RESPONSE_FIELDS_MAX = 500
"""Maximum number of fields, which only stops a runaway app."""

_METHOD = rb"(" + TOKEN + rb"{1,32})"
_PLAIN = re.compile(_METHOD + rb" (/[!-~]*) HTTP/1\.([01])\r\n" + FIELDS + rb"\r\n")
_OTHER = re.compile(
    _METHOD
    + rb" (?:(\*)|(/[!-~\x80-\xff]*)"
    + rb"|[Hh][Tt][Tt][Pp][Ss]?://([^/?#@\x00-\x20\x7f-\xff]+)([/?][!-~]*)?|([!-~]+))"
    + rb" HTTP/1\.([01])\r\n"
    + FIELDS
    + rb"\r\n"
)
_SPECIAL = re.compile(
    rb"\n((?:[Hh](?i:ost)|[Cc](?i:on(?:nection|tent-(?:length|type)))|[Tt](?i:ransfer-encoding)"
    rb"|[Uu](?i:pgrade)|[Ee](?i:xpect)|[Aa](?i:uthorization))(?=:)|[Xx](?i:-ood-))[^:\r]*:([^\r]*)"
)
_SINGLE = frozenset((b"host", b"content-length", b"transfer-encoding"))
_KNOWN_METHODS = frozenset(
    b"DELETE GET HEAD POST PUT OPTIONS TRACE COPY LOCK MKCOL MOVE PROPFIND PROPPATCH SEARCH UNLOCK"
    b" BIND REBIND UNBIND ACL REPORT MKACTIVITY CHECKOUT MERGE M-SEARCH NOTIFY SUBSCRIBE"
    b" UNSUBSCRIBE PATCH PURGE MKCALENDAR LINK UNLINK".split()
)
"""Methods that every Node supports; CONNECT is refused."""
_GRPC = re.compile(rb"(?i:application/grpc)(?:[+; \t]|\Z)")
"""Media types of gRPC; gRPC-Web, which works over HTTP/1.1, has another one."""
_HOST = re.compile(rb"(?:[A-Za-z0-9._~%!$&'()*+,;=-]*|\[[0-9A-Fa-f:.]{2,45}\])(?::[0-9]{0,5})?")
_REQUEST_LINE = re.compile(TOKEN + rb"+ [^ ]+ (HTTP/[0-9]\.[0-9])")
_BEYOND_ASCII = re.compile(rb"[\x80-\xff]")
_EMPTY_LINES = re.compile(rb"(?:\r\n)*")
_CONTROLS = bytes(sorted({*range(0x20), 0x7F} - set(b"\t\r\n")))
_LENGTH = re.compile(rb"[0-9]{1,18}")
_LENGTH_FIELD = re.compile(rb"\n[Cc](?i:ontent-length):[^\n]*(?=\n)")

_RESPONSE = re.compile(
    rb"HTTP/1\.([01]) ([1-9][0-9][0-9])(?: (" + TEXT + rb"*))?\r\n" + FIELDS + rb"\r\n"
)
_RESPONSE_SPECIAL = re.compile(
    rb"\n((?:[Cc](?i:on(?:nection|tent-(?:length|type)))|[Tt](?i:ransfer-encoding)"
    rb"|[Kk](?i:eep-alive)|[Uu](?i:pgrade)|[Ww](?i:ww-authenticate))(?=:)):([^\r]*)"
)
_RESPONSE_BEGIN = b"HTTP/1."
_RESPONSE_SINGLE = frozenset((b"transfer-encoding",))
_TIMEOUT = re.compile(rb"(?i:timeout)=([0-9]{1,6})")


_H2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_TLS_HANDSHAKE = 0x16


@dataclass
class Request:
    """The head of a valid request. Treat it as immutable.

    :ivar target: in origin form (or ``*``).
    :ivar minor: the minor version.
    :ivar fields: the original fields, each with its line end, without those that Connection names.
    :ivar host: the effective host; from the target if that is in absolute form.
    :ivar keep_alive: the client may send another request after this one.
    :ivar length: bytes of the body; 0 without one, :data:`CHUNKED` if in chunks.
    :ivar upgrade: the requested protocols, or empty; ignored in HTTP/1.0, in requests with a body,
        and for h2c.
    :ivar plain: whether the head is unambiguous, so that any parser reads it the same way.
    :ivar end: length of the head.
    :ivar grpc: whether it is a gRPC call, which needs HTTP/2 and may stay idle for a long time.
    :ivar binds: whether it authenticates its upstream connection, so that only this client may use
        it.
    """

    method: bytes
    target: bytes
    minor: int
    fields: bytes
    host: bytes | None
    keep_alive: bool
    length: int
    upgrade: bytes
    plain: bool
    end: int
    binds: bool = False
    grpc: bool = False

    def changed(self, *, target: bytes | None = None, fields: bytes | None = None) -> Request:
        """Return a copy with another target, or with other fields."""
        return Request(
            self.method,
            self.target if target is None else target,
            self.minor,
            self.fields if fields is None else fields,
            self.host,
            self.keep_alive,
            self.length,
            self.upgrade,
            self.plain,
            self.end,
            self.binds,
            self.grpc,
        )


def connect_method_error() -> MalformedError:
    """Return the error for CONNECT, which makes an app's server close the connection."""
    return MalformedError(405, "CONNECT is not supported")


def parse_request(data: bytes, longest: int = HEAD_BYTES_MAX) -> Request | None:
    """Parse the head at the start of ``data``; return None if it is incomplete.

    :param longest: maximum size of the head.
    :raises MalformedError: it is invalid, or too long.
    """
    end = data.find(b"\r\n\r\n") + 4
    if end == 3:
        _check_request_begin(data, longest)
        return None
    if end > longest:
        raise MalformedError(431, "the request's headers are too long")
    match = _PLAIN.fullmatch(data, 0, end)
    if match is None:
        return _parse_other(data, end, longest)
    method, target, minor, fields = match.groups()
    special = _SPECIAL.findall(data, match.start(4) - 1, end)
    return _request(method, target, fields, special, modern=minor == b"1", end=end)


def _request(
    method: bytes,
    target: bytes,
    fields: bytes,
    special: list[tuple[bytes, bytes]],
    *,
    modern: bool,
    end: int,
    authority: bytes | None = None,
) -> Request:
    if method == b"CONNECT":
        raise connect_method_error()
    if fields.count(b"\n") > FIELDS_MAX:
        raise MalformedError(431, f"the request has more than {FIELDS_MAX} headers")
    found = _by_name(special, _SINGLE)
    host = found.get(b"host")
    if host is None:
        if modern:
            raise MalformedError(400, "the Host header is missing")
    elif len(host) > HOST_BYTES_MAX or not _HOST.fullmatch(host):
        raise MalformedError(400, "the Host header is not a host name")
    keep_alive, upgrade = modern, b""
    connection = found.get(b"connection")
    if connection == b"close":
        keep_alive = False
    elif connection is not None and connection != b"keep-alive":
        options = split_tokens(connection)
        keep_alive = modern and b"close" not in options
        upgrade = found.get(b"upgrade", b"") if b"upgrade" in options else b""
        if upgrade.lower() == b"websocket":
            upgrade = b"websocket"
        fields = drop_connection_fields(fields, options)
    length = body_length(found, modern, 0, 400) if len(found) > 1 or host is None else 0
    plain = (
        modern
        and (not upgrade or (upgrade == b"websocket" and not length))
        and method in _KNOWN_METHODS
        and b"x-ood-" not in found
    )
    if upgrade and (length or not modern or b"h2c" in split_tokens(upgrade)):
        upgrade = b""  # ignored: parsers differ about a body before another protocol
    host = host if authority is None else authority
    login = found.get(b"authorization")
    binds = login is not None and binds_connection(login)
    grpc = _GRPC.match(found.get(b"content-type", b"")) is not None
    return Request(
        method,
        target,
        int(modern),
        fields,
        host,
        keep_alive,
        length,
        upgrade,
        plain,
        end,
        binds,
        grpc,
    )


def _by_name(special: list[tuple[bytes, bytes]], single: Set[bytes]) -> dict[bytes, bytes]:
    found = {name.lower(): value.strip(b" \t") for name, value in special}
    return found if len(found) == len(special) else collect_fields(special, single)


def _parse_other(data: bytes, end: int, longest: int) -> Request:
    """Parse a request that isn't in origin form."""
    empty = _EMPTY_LINES.match(data)
    skipped = 0 if empty is None else empty.end()
    if skipped:  # RFC 9112 2.2: an empty line before the request is to be ignored
        request = parse_request(data[skipped:], longest)
        if request is None:
            raise MalformedError(400, "the request begins with empty lines")
        return replace(request, end=request.end + skipped, plain=False)
    match = _OTHER.fullmatch(data, 0, end)
    if match is None:
        raise MalformedError(*_explain_request(data[:end]))
    method, star, raw, authority, path, other, minor, fields = match.groups()
    if other is not None or (star and method != b"OPTIONS"):
        if method == b"CONNECT":
            raise connect_method_error()
        raise MalformedError(400, "the request target is neither a path nor a URL")
    if authority is not None and (
        len(authority) > HOST_BYTES_MAX or not _HOST.fullmatch(authority)
    ):
        raise MalformedError(400, "the host in the request target is not a host name")
    target = star or _escape(raw or b"") or _origin_form(method, path or b"")
    special = _SPECIAL.findall(data, match.start(8) - 1, end)
    modern = minor == b"1"
    request = _request(method, target, fields, special, modern=modern, end=end, authority=authority)
    return replace(request, plain=False)


def _escape(target: bytes) -> bytes:
    """Escape bytes beyond ASCII, which some clients forget."""
    return _BEYOND_ASCII.sub(lambda match: b"%%%02X" % match[0][0], target)


def _origin_form(method: bytes, path: bytes) -> bytes:
    if path:
        return path if path[:1] == b"/" else b"/" + path
    return b"*" if method == b"OPTIONS" else b"/"


def _check_request_begin(data: bytes, longest: int) -> None:
    """Refuse an incomplete head that can't become valid, or is too long.

    Called for each packet, and a client can send thousands, so it uses no patterns.
    """
    if len(data) >= longest:
        raise MalformedError(431, "the request's headers are too long")
    if data.count(b"\n") != data.count(b"\r\n"):
        raise MalformedError(400, "a line ends in a bare LF")
    if len(data.translate(None, _CONTROLS)) != len(data):
        raise MalformedError(400, "a header contains a control character")


def _explain_request(head: bytes) -> tuple[int, str]:
    line, _, fields = head[:-2].partition(b"\r\n")
    match = _REQUEST_LINE.fullmatch(line)
    if match is None:
        return 400, "the request line is not METHOD TARGET HTTP/1.1"
    if match[1] not in (b"HTTP/1.0", b"HTTP/1.1"):
        return 505, "only HTTP/1.0 and HTTP/1.1 are supported"
    return 400, explain_fields(fields) or "the request target contains an invalid character"


class Preface(enum.Enum):
    """The kinds of opening bytes on a connection, other than a parsed HTTP/1.1 request."""

    INCOMPLETE = "too short to classify"
    LONG = "a request whose head is longer than most apps accept"
    TLS = "a TLS handshake"
    HTTP2 = "HTTP/2 with prior knowledge"


def classify_first_bytes(
    data: bytes, read: Callable[[bytes], Request | None] = parse_request
) -> Request | Preface:
    """Classify the first data of a connection, which must not be empty.

    :param read: parses a request's head.
    :raises MalformedError: an invalid HTTP/1 request.
    """
    first = data[0]
    if first == _TLS_HANDSHAKE:
        return Preface.TLS
    if first == 0x50 and _H2_PREFACE.startswith(data[:24]) and len(data) > 3:
        return Preface.HTTP2 if len(data) >= 24 else Preface.INCOMPLETE
    return read(data) or Preface.INCOMPLETE


@dataclass
class Response:
    """The head of a valid response. Treat it as immutable.

    :ivar fields: the original fields, each with its line end, without those that Connection names.
    :ivar length: bytes of the body, :data:`CHUNKED` or :data:`UNTIL_CLOSE`.
    :ivar keep_alive: the upstream takes another request after this one.
    :ivar idle_timeout: seconds after which the upstream closes an idle connection, if it says so.
    :ivar event_stream: whether the body is an endless stream of events.
    :ivar upgrade: the protocol that a 101 switches to, or protocols that are offered.
    :ivar end: length of the head.
    :ivar binds: whether it requests or confirms connection-based authentication.
    :ivar modern: it is HTTP/1.1, not 1.0.
    """

    status: int
    reason: bytes
    fields: bytes
    length: int
    keep_alive: bool = True
    idle_timeout: int | None = None
    event_stream: bool = False
    upgrade: bytes = b""
    end: int = 0
    binds: bool = False
    modern: bool = True

    def changed(self, fields: bytes, length: int | None = None) -> Response:
        """Return a copy with other fields, and perhaps another length."""
        return Response(
            self.status,
            self.reason,
            fields,
            self.length if length is None else length,
            self.keep_alive,
            self.idle_timeout,
            self.event_stream,
            self.upgrade,
            self.end,
            self.binds,
            self.modern,
        )


def parse_response(data: bytes, *, to_head: bool) -> Response | None:
    """Parse the head at the start of ``data``; return None if it is incomplete.

    :param to_head: it answers a HEAD request, so there is no body.
    :raises MalformedError: it is invalid.
    """
    end = data.find(b"\r\n\r\n") + 4
    if end == 3 or end > RESPONSE_HEAD_BYTES_MAX:
        if len(data) >= RESPONSE_HEAD_BYTES_MAX:
            raise MalformedError(502, "the response's headers are too long")
        _check_response_begin(data)
        return None
    match = _RESPONSE.fullmatch(data, 0, end)
    if match is None:
        raise MalformedError(502, _explain_response(data[:end]))
    minor, status, reason, fields = match.groups()
    if fields.count(b"\n") > RESPONSE_FIELDS_MAX:
        raise MalformedError(502, "the response has too many headers")
    found = _by_name(_RESPONSE_SPECIAL.findall(data, match.start(4) - 1, end), _RESPONSE_SINGLE)
    announced = found.get(b"content-length", b"")
    if announced and (b"transfer-encoding" in found or b"," in announced):
        fields = _settle_length(found, fields)
    modern = minor == b"1"
    return _response(
        found, int(status), reason or b"", fields, modern=modern, end=end, to_head=to_head
    )


def _settle_length(found: dict[bytes, bytes], fields: bytes) -> bytes:
    """Leave a single body length in ``found`` and in the fields; return the fields.

    An app that copies another server's fields may state it twice. Chunked encoding overrides a
    length (RFC 9112 6.3), and equal lengths are merged (RFC 9110 8.6).

    :raises MalformedError: there are two lengths.
    """
    lengths = set(split_tokens(found.pop(b"content-length")))
    fields = without_length(fields)
    if b"transfer-encoding" in found:
        return fields
    if len(lengths) > 1:
        raise MalformedError(502, "it has more than one Content-Length")
    found[b"content-length"] = length = b"".join(lengths)
    return b"%bContent-Length: %b\r\n" % (fields, length)


def _response(
    found: dict[bytes, bytes],
    status: int,
    reason: bytes,
    fields: bytes,
    *,
    modern: bool,
    end: int,
    to_head: bool,
) -> Response:
    length = body_length(found, modern, UNTIL_CLOSE, 502)
    bodiless = status == 204 or status < 200
    dubious = bodiless and length not in (0, UNTIL_CLOSE)  # the announced data may still come
    if to_head or bodiless or status == 304:
        length = 0
    connection = found.get(b"connection", b"").lower()
    keep_alive = modern
    if connection not in (b"", b"keep-alive"):
        options = split_tokens(connection)
        keep_alive = b"close" not in options and (modern or b"keep-alive" in options)
        fields = drop_connection_fields(fields, options)
    timeout = _TIMEOUT.search(found[b"keep-alive"]) if b"keep-alive" in found else None
    return Response(
        status,
        reason,
        fields,
        length,
        keep_alive and length != UNTIL_CLOSE and not dubious,
        int(timeout[1]) if timeout else None,
        found.get(b"content-type", b"").lower().startswith(b"text/event-stream"),
        found.get(b"upgrade", b""),
        end,
        b"www-authenticate" in found and binds_connection(found[b"www-authenticate"]),
        modern,
    )


def _check_response_begin(data: bytes) -> None:
    """Refuse an incomplete head that can't become valid."""
    if data[:7] != _RESPONSE_BEGIN[: len(data)]:
        raise MalformedError(502, "the status line is not HTTP/1.1 STATUS REASON")
    if data.count(b"\n") != data.count(b"\r\n"):
        raise MalformedError(502, "a line of the response's headers ends in a bare LF")


def _explain_response(head: bytes) -> str:
    line, _, fields = head[:-2].partition(b"\r\n")
    if not re.fullmatch(rb"HTTP/1\.[01] [1-9][0-9][0-9](?: .*)?", line):
        return "the status line is not HTTP/1.1 STATUS REASON"
    return explain_fields(fields) or "the status line contains a control character"


def body_length(found: dict[bytes, bytes], modern: bool, otherwise: int, status: int) -> int:
    """Return the length of the body that a head announces, or :data:`CHUNKED`.

    :param found: the head's fields by their names in lower case.
    :param modern: whether the message is HTTP/1.1.
    :param otherwise: the default length.
    :param status: status of the error for an ambiguous head.
    :raises MalformedError: the head is ambiguous.
    """
    length = found.get(b"content-length")
    encoding = found.get(b"transfer-encoding")
    if encoding is not None:
        if length is not None:
            raise MalformedError(status, "it has both Content-Length and Transfer-Encoding")
        if not modern or encoding.lower() != b"chunked":
            raise MalformedError(status, "Transfer-Encoding is not exactly chunked, in HTTP/1.1")
        return CHUNKED
    if length is None:
        return otherwise
    if not _LENGTH.fullmatch(length):
        raise MalformedError(status, "Content-Length is not a plain number")
    return int(length)


def without_length(fields: bytes) -> bytes:
    """Remove Content-Length from a block of header fields."""
    return _LENGTH_FIELD.sub(b"", b"\n" + fields)[1:]

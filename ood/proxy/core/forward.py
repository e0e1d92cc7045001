"""Translates heads between client and upstream: drops and sets fields.

Hop-by-hop fields go (those that Connection names went when the head was read) but for ``TE:
trailers``, since trailers pass, and everything by which a client could pretend to be a proxy: what
trusted ones say was read before (:mod:`ood.proxy.core.rules.forwarded`). Each of them goes with
``_`` in place of ``-``, too, since an app may read ``X_Forwarded_For`` as ``X-Forwarded-For``; so
does ``Content_Length``. Other names with ``_`` are the app's own affair.
"""

from __future__ import annotations

import hmac
import re
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from ood.model.urlpath import is_below
from ood.proxy.core.framing import CHUNKED, encode_chunk, encode_end
from ood.proxy.core.grammar import HEAD_BYTES_MAX
from ood.proxy.core.h2 import Field, field_list, read_request
from ood.proxy.core.heads import Request, Response, parse_request, parse_response, without_length

MARK_BYTES = 12
"""Length of a loop mark's hash: enough to rule out collisions."""
CACHED_MAX: Final = 128
"""Maximum number of heads of one kind; then the cache is emptied."""
CACHED_BYTES_MAX: Final = 2_048
"""Longest cached head: with their results, all take two megabytes at most."""

_HOP_BY_HOP = (
    rb"[Cc](?i:onnection|ontent_length)|[Kk](?i:eep[-_]alive)|[Pp](?i:roxy[-_]connection)"
    rb"|[Tt](?i:e(?!:[ \t]*trailers[ \t]*\r)|ransfer[-_]encoding)|[Uu](?i:pgrade)"
    rb"|[Hh](?i:ost|ttp2[-_]settings)"
)
_TOLD = rb"forwarded[-_](?:for|proto|host|port|server|prefix)|real[-_]ip"
_REQUEST_DROPPED = re.compile(
    rb"\n(?:%b|[Ff](?i:orwarded)|[Xx][-_](?i:%b|ood[-_][^:\n]*)):[^\n]*(?=\n)"
    % (_HOP_BY_HOP, _TOLD)
)
_LOCAL_DROPPED = re.compile(rb"\n(?:%b|[Xx][-_](?i:ood[-_][^:\n]*)):[^\n]*(?=\n)" % _HOP_BY_HOP)
_HOST_PORT = re.compile(rb":([0-9]{1,5})\Z")
_DEFAULT_PORTS = {b"http": 80, b"https": 443}
_PROXY_TELLS = re.compile(rb"\n(?i:forwarded|x[-_](?:%b)):" % _TOLD)
_RESPONSE_DROPPED = re.compile(
    rb"\n(?:[Cc](?i:onnection)|[Kk](?i:eep-alive)|[Pp](?i:roxy-connection)"
    rb"|[Tt](?i:ransfer-encoding)|[Uu](?i:pgrade)|[Xx](?i:-ood-[^:\n]*)):[^\n]*(?=\n)"
)
_TRAILER_DROPPED = re.compile(
    rb"\n(?i:connection|keep[-_]alive|proxy[-_]connection|te|transfer[-_]encoding|upgrade|host"
    rb"|content[-_](?:length|encoding|type|range)|trailer|authorization|cookie|set[-_]cookie"
    rb"|forwarded|x[-_](?:forwarded[-_][^:\n]*|real[-_]ip|ood[-_][^:\n]*)):[^\n]*(?=\n)"
)
_PEER = re.compile(
    rb"\n[Xx](?i:-ood-peer):[ \t]*([0-9A-Fa-f.:]{2,45}) ([0-9]{1,5}) ([0-9]{1,5})( https)?"
    rb"(?: local)?[ \t]*\r\n"
)
NO_ADDRESS: Final = "0.0.0.0"  # noqa: S104 - nothing is bound to it
"""Address of an unknown client, which no host has."""

_DESTINATION = re.compile(rb"(\n(?i:destination):[ \t]*)(?:(?i:https?)://([^/\r\n]*))?(/[^\r\n]*)")
_LOCATION = re.compile(
    rb"(\n(?i:(?:content-)?location):[ \t]*)(?i:https?)://([^/?#\r\n]*)([^\r\n]*)"
)
_MAX_FORWARDS = re.compile(rb"(\n(?i:max-forwards):[ \t]*)([0-9]{1,9})(?=[ \t]*\r)")
_WITH_MAX_FORWARDS = frozenset((b"OPTIONS", b"TRACE"))
"""Methods with which Max-Forwards counts (RFC 9110 7.6.2)."""
_WITH_DESTINATION = frozenset((b"COPY", b"MOVE"))
"""Methods of WebDAV that name a second resource (RFC 4918 10.3)."""


UNCERTIFIED = "!"
"""Before an app's name: the client was asked for a certificate for it, and showed none."""


class Peer(msgspec.Struct, frozen=True):
    """Where a request came from.

    :ivar address: the client's address.
    :ivar port: the client's port.
    :ivar scheme: ``http`` or ``https``.
    :ivar local_port: the port on which the request came in.
    :ivar told: whether a trusted proxy has reported it.
    :ivar host: the host that the client requested from that proxy; empty if unknown.
    :ivar local: somebody on this machine asks at the app's own port, as another web server in front
        of the app does: its information about clients is kept.
    :ivar prefix: the path that routes, or that proxy, took away before the app sees it.
    :ivar sender: the app whose worker says that this visitor asks, having its connection; empty if
        the request came on that connection itself.
    :ivar certified: the app for which the client has shown a certificate; see also
        :data:`UNCERTIFIED`.
    """

    address: str
    port: int
    scheme: bytes
    local_port: int
    told: bool = False
    host: bytes = b""
    prefix: bytes = b""
    local: bool = False
    sender: str = ""
    certified: str = ""


def forwarded_fields(peer: Peer, host: bytes) -> bytes:
    """Return the fields that identify an app's client."""
    address, port = peer.address.encode("latin-1"), peer.local_port
    if not peer.told:  # a router may forward another port to ours: the host has the client's
        asked = _HOST_PORT.search(host)
        port = int(asked[1]) if asked else _DEFAULT_PORTS[peer.scheme]
    node = b'"[%b]"' % address if b":" in address else address
    return (
        b"X-Forwarded-For: %b\r\nX-Forwarded-Proto: %b\r\nX-Forwarded-Host: %b\r\n"
        b'X-Forwarded-Port: %d\r\nX-Real-IP: %b\r\nForwarded: for=%b;proto=%b;host="%b"\r\n'
    ) % (address, peer.scheme, host, port, address, node, peer.scheme, host)


def may_forward(request: Request) -> bool:
    if request.method not in _WITH_MAX_FORWARDS:
        return True
    found = _MAX_FORWARDS.search(b"\n" + request.fields)
    return found is None or int(found[2]) > 0


def _one_less(found: re.Match[bytes]) -> bytes:
    return b"%b%d" % (found[1], int(found[2]) - 1)


def tells_of_clients(request: Request, peer: Peer) -> bool:
    """Whether another web server on this machine tells the app who its clients are."""
    return peer.local and not peer.told and bool(_PROXY_TELLS.search(b"\n" + request.fields))


def request_fields(request: Request) -> bytes:
    """Return the fields of a request that are passed on unchanged."""
    return _drop(_REQUEST_DROPPED, request.fields)


def with_destination(
    fields: bytes, host: bytes, peer: Peer, scheme: bytes, own_host: bytes = b""
) -> bytes:
    """Return a request's fields with Destination as the upstream knows that resource.

    Servers refuse another scheme than their own, and other hosts are not ood's affair.

    :param scheme: the upstream's scheme.
    :param own_host: the host for the upstream, if it isn't the client's.
    """

    def known(found: re.Match[bytes]) -> bytes:
        name, there, path = found.groups()
        if there is not None and there.lower() != host.lower():
            return found[0]
        if peer.prefix and is_below(path, peer.prefix):
            path = path[len(peer.prefix) :] or b"/"
        return (
            name + path
            if there is None
            else b"%b%b://%b%b" % (name, scheme, own_host or there, path)
        )

    return _DESTINATION.sub(known, b"\n" + fields)[1:]


def request_head(
    request: Request,
    peer: Peer,
    *,
    pipe: bool,
    scheme: bytes = b"http",
    fields: bytes | None = None,
    loop_mark: bytes = b"",
    own_host: bytes = b"",
) -> bytes:
    """Return the head for the upstream.

    :param pipe: the upstream is a pipe into a worker, whose guard gives the connection the client's
        address and sets the fields that tell it, as on a connection that was handed over; only what
        a proxy in front of ood told is written here.
    :param scheme: the upstream's scheme.
    :param fields: what :func:`request_fields` returns, where that is known already.
    :param loop_mark: see :func:`loop_mark`.
    :param own_host: the host for the upstream; empty for the client's.
    """
    host = request.host or b""
    more = b"" if pipe and not peer.told else forwarded_fields(peer, peer.host or host)
    if tells_of_clients(request, peer):
        fields, more = _drop(_LOCAL_DROPPED, request.fields), b""
    elif fields is None:
        fields = request_fields(request)
    if request.method in _WITH_DESTINATION:
        spoken = peer.scheme if pipe else scheme
        fields = with_destination(fields, host, peer, spoken, own_host)
    if request.method in _WITH_MAX_FORWARDS and not pipe:
        fields = _MAX_FORWARDS.sub(_one_less, b"\n" + fields)[1:]
    if peer.prefix:
        more += b"X-Forwarded-Prefix: %b\r\n" % peer.prefix
    if loop_mark:
        more += b"CDN-Loop: %b\r\n" % loop_mark
    if request.length == CHUNKED or request.upgrade:
        more += _hop_fields(request)
    if pipe:
        secure = b" https" if peer.scheme == b"https" else b""
        more += b"X-Ood-Peer: %b %d %d%b\r\n" % (
            peer.address.encode("latin-1"),
            peer.port,
            peer.local_port,
            secure,
        )
    return b"%b %b HTTP/1.1\r\nHost: %b\r\n%b%b\r\n" % (
        request.method,
        request.target,
        own_host or host,
        fields,
        more,
    )


def unchanged_head(request: Request, more: bytes) -> bytes:
    """Return the head for another machine's proxy, which changes it as if it had read it itself.

    :param more: a field that only ood may set.
    """
    fields = _drop(_LOCAL_DROPPED, request.fields)
    line = request.method, request.target, request.host or b""
    hop = _hop_fields(request)
    return b"%b %b HTTP/1.1\r\nHost: %b\r\n%b%b%b\r\n" % (*line, fields, hop, more)


def _hop_fields(request: Request) -> bytes:
    """Return the fields of a request that concern the connection to its upstream."""
    fields = b"Transfer-Encoding: chunked\r\n" if request.length == CHUNKED else b""
    if request.upgrade:
        fields += b"Connection: Upgrade\r\nUpgrade: %b\r\n" % request.upgrade
    return fields


def with_location(response: Response, own_host: bytes, request: Request, peer: Peer) -> Response:
    """Return a response with Location as the client knows that resource.

    :param own_host: the host that the upstream got.
    """
    host = peer.host or request.host or b""

    def known(found: re.Match[bytes]) -> bytes:
        name, there, rest = found.groups()
        if there.lower() != own_host:
            return found[0]
        return b"%b%b://%b%b" % (name, peer.scheme, host, rest)

    return response.changed(_LOCATION.sub(known, b"\n" + response.fields)[1:])


def response_head(
    response: Response, *, chunked: bool, close: bool, fields: bytes | None = None
) -> bytes:
    """Return the head of a final response for the client.

    :param chunked: its body is sent in chunks.
    :param close: the connection ends after it.
    :param fields: what :func:`response_fields` returns, where that is known already.
    """
    return b"HTTP/1.1 %d %b\r\n%b%b%b\r\n" % (
        response.status,
        response.reason,
        response_fields(response) if fields is None else fields,
        b"Transfer-Encoding: chunked\r\n" if chunked else b"",
        b"Connection: close\r\n" if close else b"",
    )


def response_fields(response: Response) -> bytes:
    """Return a response's fields without those that concern its connection only."""
    fields = _drop(_RESPONSE_DROPPED, response.fields)
    return without_length(fields) if response.status < 200 or response.status == 204 else fields


def interim_head(response: Response) -> bytes:
    """Return a 1xx response for the client; 101 keeps its Upgrade."""
    fields = response_fields(response)
    if response.status == 101:
        fields += b"Connection: Upgrade\r\nUpgrade: %b\r\n" % response.upgrade
    return b"HTTP/1.1 %d %b\r\n%b\r\n" % (response.status, response.reason, fields)


def trailer_fields(trailers: bytes) -> bytes:
    """Return those of a chunked body's trailers that may be passed on."""
    return _drop(_TRAILER_DROPPED, trailers) if trailers else trailers


def last_chunks(payload: bytes, trailers: bytes) -> bytes:
    """Return the end of a chunked body, with those trailers that may be passed on."""
    return (payload and encode_chunk(payload)) + encode_end(trailer_fields(trailers))


def told_peer(request: Request) -> Peer | None:
    """Parse a request's origin as sent by the guard of an older release."""
    match = _PEER.search(b"\n" + request.fields)
    if match is None:
        return None
    scheme = b"http" if match[4] is None else b"https"
    address, port = match[1].decode("ascii"), int(match[2])
    return Peer(address, port, scheme, int(match[3]))


def _drop(pattern: re.Pattern[bytes], fields: bytes) -> bytes:
    """Remove the lines that match; each begins after a line feed, so one is put before."""
    return pattern.sub(b"", b"\n" + fields)[1:]


class HeadCache:
    """Heads of the last moments, because clients and apps often repeat them.

    Reading and changing them anew for each short request would cost the proxy half as much again
    as all the rest, and the result only depends on the data.

    The caller of :meth:`forget` limits their lifetime, because they may include passwords.
    """

    __slots__ = ("_listed", "_opened", "_passed", "_replies", "_requests", "_shown")

    def __init__(self) -> None:
        self._requests: dict[bytes, Request] = {}
        self._passed: dict[bytes, bytes] = {}
        self._replies: dict[bytes, Response] = {}
        self._shown: dict[bytes, bytes] = {}
        self._opened: dict[tuple[tuple[Field, ...], bool], Request] = {}
        self._listed: dict[tuple[int, bytes], Sequence[Field]] = {}

    def forget(self) -> None:
        self._requests.clear()
        self._passed.clear()
        self._replies.clear()
        self._shown.clear()
        self._opened.clear()
        self._listed.clear()

    def request(self, data: bytes, longest: int = HEAD_BYTES_MAX) -> Request | None:
        """Cached :func:`~ood.proxy.core.heads.parse_request`.

        :raises MalformedError: as there.
        """
        requests = self._requests
        end = data.find(b"\r\n\r\n", 0, CACHED_BYTES_MAX) + 4
        # Without the following body, whose hash would take longer than everything else.
        head = data[:end]
        known = requests.get(head)
        if known is not None:
            return known
        request = parse_request(data, longest)
        if request is not None and request.end == end:
            if len(requests) >= CACHED_MAX:
                requests.clear()
            requests[head] = request
        return request

    def passed(self, request: Request) -> bytes:
        """Cached :func:`request_fields`."""
        fields = request.fields
        if len(fields) > CACHED_BYTES_MAX:
            return request_fields(request)
        known = self._passed.get(fields)
        if known is None:
            if len(self._passed) >= CACHED_MAX:
                self._passed.clear()
            known = self._passed[fields] = request_fields(request)
        return known

    def response(self, data: bytes, *, to_head: bool) -> Response | None:
        """Cached :func:`~ood.proxy.core.heads.parse_response`.

        :raises MalformedError: as there.
        """
        end = data.find(b"\r\n\r\n") + 4
        if to_head or not 3 < end <= CACHED_BYTES_MAX:
            return parse_response(data, to_head=to_head)
        head = data[:end]
        known = self._replies.get(head)
        if known is None:
            known = parse_response(head, to_head=False)
            assert known is not None
            if len(self._replies) >= CACHED_MAX:
                self._replies.clear()
            self._replies[head] = known
        return known

    def shown(self, response: Response) -> bytes:
        """Cached :func:`response_fields`."""
        fields = response.fields
        if response.status == 204 or len(fields) > CACHED_BYTES_MAX:
            return response_fields(response)
        known = self._shown.get(fields)
        if known is None:
            if len(self._shown) >= CACHED_MAX:
                self._shown.clear()
            known = self._shown[fields] = response_fields(response)
        return known

    # The same for HTTP/2.

    def stream_request(
        self, fields: Sequence[Field], *, ended: bool, key: Callable[[], bytes] = bytes
    ) -> Request:
        """Cached :func:`~ood.proxy.core.h2.read_request`.

        :raises StreamError: as there.
        :raises MalformedError: as there.
        """
        asked = tuple(fields), ended
        known = self._opened.get(asked)
        if known is not None:
            return known
        request = read_request(fields, ended=ended, key=key)
        if request.end <= CACHED_BYTES_MAX and not request.upgrade:
            if len(self._opened) >= CACHED_MAX:
                self._opened.clear()
            self._opened[asked] = request
        return request

    def listed(self, response: Response) -> Sequence[Field]:
        """Cached :func:`~ood.proxy.core.h2.field_list` for a final response."""
        fields = self.shown(response)
        if len(fields) > CACHED_BYTES_MAX:
            return field_list(response.status, fields)
        known = self._listed.get((response.status, fields))
        if known is None:
            if len(self._listed) >= CACHED_MAX:
                self._listed.clear()
            known = self._listed[response.status, fields] = field_list(response.status, fields)
        return known


def loop_mark(secret: bytes, app: str, address: str) -> bytes:
    """Return the mark in CDN-Loop (RFC 8586) of requests sent to an upstream of ``app``.

    Each upstream of each installation has its own mark, so that chains of several ood servers, or
    of several apps on one, are not taken for loops.  A keyed hash discloses no names.
    """
    text = b"\0".join((b"loop", app.encode(), address.encode()))
    return b"ood-" + hmac.digest(secret, text, "sha256")[:MARK_BYTES].hex().encode("ascii")

"""The cache of recently parsed heads never changes a result."""

from __future__ import annotations

from collections.abc import Sequence

from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.connections import TICK_SECONDS, ConnectionRegistry
from ood.proxy.core import forward
from ood.proxy.core.forward import CACHED_BYTES_MAX, CACHED_MAX, HeadCache
from ood.proxy.core.grammar import MalformedError
from ood.proxy.core.h2 import Field, StreamError, read_request, response_to_h2
from ood.proxy.core.heads import parse_request, parse_response

REQUESTS = [
    b"GET / HTTP/1.1\r\nHost: a\r\n\r\n",
    b"GET / HTTP/1.1\r\nHost: a\r\n\r\nGET /",
    b"GET / HTTP/1.1\r\nHost: a\r\n",
    b"GET / HTTP/1.0\r\nHost: a\r\n\r\n",
    b"\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n",
    b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n",
    b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nhi",
    b"GET / HTTP/1.1\r\nHost: a\r\nX-Real-IP: 1\r\nX-Ood-Peer: 1.1.1.1 1\r\n\r\n",
    b"GET / HTTP/1.1\r\nHost: a\r\nX-Me: 1\r\nConnection: X-Me\r\n\r\n",
    b"GET / HTTP/1.1\r\nHost: a\r\nX-Me: 1\r\n\r\n",
    b"GET / HTTP/1.1\r\nHost: a\r\nX-Long: " + b"x" * CACHED_BYTES_MAX + b"\r\n\r\n",
    b"GET / HTTP/1.1\r\n\r\n",
]
RESPONSES = [
    b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n",
    b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi",
    b"HTTP/1.1 204 No\r\nContent-Length: 2\r\n\r\n",
    b"HTTP/1.1 304 No\r\nContent-Length: 2\r\n\r\n",
    b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nX-Me: 1\r\n\r\n",
    b"HTTP/1.1 200 OK\r\nX-Me: 1\r\nConnection: X-Me\r\n\r\n",
    b"HTTP/1.1 200 OK\r\nX-Me: 1\r\n\r\n",
    b"HTTP/1.1 200 OK\r\nX-Long: " + b"x" * CACHED_BYTES_MAX + b"\r\n\r\n",
    b"HTTP/1.1 200 OK\r\n",
    b"HTTP/1.1 200\x00\r\n\r\n",
]

GET = ((b":method", b"GET"), (b":scheme", b"https"), (b":path", b"/"), (b":authority", b"a"))
OPENING = (
    (b":method", b"CONNECT"),
    (b":protocol", b"websocket"),
    (b":scheme", b"https"),
    (b":path", b"/"),
    (b":authority", b"a"),
)
STREAMS = [
    GET,
    (*GET, (b"cookie", b"a"), (b"cookie", b"b")),
    (*GET, (b"cookie", b"a; b")),
    (*GET, (b"content-length", b"2")),
    (*GET, (b"x-long", b"x" * CACHED_BYTES_MAX)),
    (*GET, (b"host", b"b")),
    (*GET, (b"x-me", b"\x00")),
    OPENING[:-1],
    (*OPENING[:1], *OPENING[2:]),
]


def stream_request_of(heads: HeadCache | None, fields: Sequence[Field], *, ended: bool) -> object:
    """Return the parsed head of an HTTP/2 request, or the error."""
    read = heads.stream_request if heads else read_request
    try:
        return read(fields, ended=ended, key=lambda: b"a2V5")
    except MalformedError as error:
        return error.status, error.why
    except StreamError as error:
        return str(error)


def request_of(heads: HeadCache | None, data: bytes) -> object:
    """Return the parsed request and its forwarded fields, or the error."""
    try:
        found = heads.request(data) if heads else parse_request(data)
    except MalformedError as error:
        return error.status, error.why
    if found is None:
        return None
    return found, heads.request_fields(found) if heads else forward.request_fields(found)


def response_of(heads: HeadCache | None, data: bytes, *, to_head: bool) -> object:
    """Return the parsed response and its forwarded fields, or the error."""
    try:
        if heads is None:
            found = parse_response(data, to_head=to_head)
        else:
            found = heads.response(data, to_head=to_head)
    except MalformedError as error:
        return error.status, error.why
    if found is None:
        return None
    return found, heads.response_fields(found) if heads else forward.response_fields(found)


def size(known: object) -> int:
    """Return the size of a cache key in bytes."""
    if isinstance(known, tuple):
        return sum(map(size, known))
    return len(known) if isinstance(known, bytes) else 0


class HeadsTests(SynchronousTestCase):
    """Cached results equal those of parsing afresh."""

    @given(st.lists(st.sampled_from(REQUESTS), max_size=30))
    def test_request_parses_the_same_whatever_came_before(self, sent: list[bytes]) -> None:
        heads = HeadCache()
        for data in sent:
            self.assertEqual(request_of(None, data), request_of(heads, data))

    @given(st.lists(st.tuples(st.sampled_from(RESPONSES), st.booleans()), max_size=30))
    def test_response_parses_the_same_whatever_came_before(
        self, sent: list[tuple[bytes, bool]]
    ) -> None:
        """A response head parses the same whatever was parsed before, for both GET and HEAD."""
        heads = HeadCache()
        for data, to_head in sent:
            expected = response_of(None, data, to_head=to_head)
            self.assertEqual(expected, response_of(heads, data, to_head=to_head))

    @given(st.lists(st.tuples(st.sampled_from(STREAMS), st.booleans()), max_size=30))
    def test_http2_head_parses_the_same_whatever_came_before(
        self, sent: list[tuple[Sequence[Field], bool]]
    ) -> None:
        """An HTTP/2 head parses the same whatever was parsed before, with or without a body."""
        heads = HeadCache()
        for fields, ended in sent:
            expected = stream_request_of(None, fields, ended=ended)
            self.assertEqual(expected, stream_request_of(heads, fields, ended=ended))

    def test_two_websockets_do_not_share_a_key(self) -> None:
        """Two WebSockets don't share a key."""
        heads = HeadCache()
        keys = [b"b25l", b"dHdv"]
        requests = [heads.stream_request(OPENING, ended=False, key=lambda: key) for key in keys]
        for key, request in zip(keys, requests, strict=True):
            self.assertIn(key, request.fields)

    @given(st.lists(st.sampled_from(RESPONSES[:8]), max_size=30))
    def test_cached_field_list_equals_a_fresh_one(self, sent: list[bytes]) -> None:
        """The cached HTTP/2 field list of a response equals a freshly built one."""
        heads = HeadCache()
        for data in sent:
            found = parse_response(data, to_head=False)
            assert found is not None
            expected = response_to_h2(found.status, forward.response_fields(found))
            self.assertEqual(expected, heads.field_list(found))

    def test_identical_bytes_are_parsed_only_once(self) -> None:
        """Identical bytes are parsed only once until the cache is cleared."""
        heads = HeadCache()
        first = heads.request(REQUESTS[0])
        self.assertIs(first, heads.request(bytes(bytearray(REQUESTS[0]))))
        reply = heads.response(RESPONSES[0], to_head=False)
        self.assertIs(reply, heads.response(RESPONSES[1], to_head=False))
        stream = heads.stream_request(GET, ended=True)
        self.assertIs(stream, heads.stream_request(list(GET), ended=True))
        heads.forget()
        self.assertIsNot(stream, heads.stream_request(GET, ended=True))
        self.assertIsNot(first, heads.request(REQUESTS[0]))
        self.assertIsNot(reply, heads.response(RESPONSES[0], to_head=False))

    def test_cache_stays_bounded(self) -> None:
        """The cache stays bounded when heads are all different or very long."""
        heads = HeadCache()
        for number in range(3 * CACHED_MAX):
            request = heads.request(
                b"GET /%d HTTP/1.1\r\nHost: a\r\nX: %d\r\n\r\n" % (number, number)
            )
            reply = heads.response(b"HTTP/1.1 200 OK\r\nX: %d\r\n\r\n" % number, to_head=False)
            assert request is not None and reply is not None
            heads.request_fields(request)
            heads.field_list(reply)
            heads.stream_request((*GET, (b"x", b"%d" % number)), ended=True)
        for fields in STREAMS:
            stream_request_of(heads, fields, ended=True)
        for data in (REQUESTS[10], RESPONSES[7], REQUESTS[5] + b"x" * CACHED_BYTES_MAX):
            request_of(heads, data)
            response_of(heads, data, to_head=False)
        long = parse_response(RESPONSES[7], to_head=False)
        assert long is not None
        heads.field_list(long)
        kept = [one for name in dir(heads) if isinstance(one := getattr(heads, name), dict)]
        self.assertTrue(kept)
        for one in kept:
            self.assertLessEqual(len(one), CACHED_MAX)
            self.assertLessEqual(max(map(size, one)), CACHED_BYTES_MAX)

    def test_every_tick_clears_the_cache(self) -> None:
        """Every tick clears the cache, including the last one before the proxy goes idle."""
        clock, heads = Clock(), HeadCache()
        live = ConnectionRegistry(clock, heads.forget)
        member = _Member()
        live.add(member)
        first = heads.request(REQUESTS[0])
        live.discard(member)
        clock.advance(TICK_SECONDS)
        self.assertEqual([], clock.getDelayedCalls())
        self.assertIsNot(first, heads.request(REQUESTS[0]))

    def test_cache_is_cleared_after_an_immediate_handoff(self) -> None:
        """The cache is also cleared after a connection that was handed off at once."""
        clock, heads = Clock(), HeadCache()
        live = ConnectionRegistry(clock, heads.forget)
        first = heads.request(REQUESTS[0])
        for _ in range(2):
            live.wake()
        clock.advance(TICK_SECONDS)
        self.assertEqual([], clock.getDelayedCalls())
        self.assertIsNot(first, heads.request(REQUESTS[0]))


class _Member:
    """A stub member of the connection registry."""

    deadline = float("inf")

    def expired(self) -> None:
        """Never called."""

    def drain(self) -> None:
        """Never called."""

    def reset(self) -> None:
        """Never called."""

"""Tests of :mod:`ood.proxy.core.h2`: translating heads between HTTP/2 and HTTP/1.1."""

from __future__ import annotations

import h11
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.core.forward import Peer, request_head
from ood.proxy.core.framing import CHUNKED
from ood.proxy.core.grammar import HEAD_BYTES_CEILING, MalformedError
from ood.proxy.core.h2 import (
    Field,
    StreamError,
    read_request,
    response_to_h2,
    trailers_to_h2,
    trailers_to_http1,
)

GET: list[Field] = [
    (b":method", b"GET"),
    (b":scheme", b"https"),
    (b":authority", b"example.com"),
    (b":path", b"/a?b=1"),
]
PEER = Peer("192.0.2.1", 1234, b"https", 443)


def changed(name: bytes, value: bytes | None) -> list[Field]:
    """Return the basic GET request with one field set or, for None, removed."""
    rest = [field for field in GET if field[0] != name]
    if value is None:
        return rest
    return [(name, value), *rest] if name[:1] == b":" else [*rest, (name, value)]


class RequestTests(SynchronousTestCase):
    """Tests of :func:`read_request`."""

    def test_a_plain_request(self) -> None:
        """Method, path, Host and fields are kept, and cookie crumbs are joined into one field."""
        fields = [*GET, (b"cookie", b"a=1"), (b"accept", b"*/*"), (b"cookie", b"b=2")]
        request = read_request(fields, ended=True)
        self.assertEqual((request.method, request.target), (b"GET", b"/a?b=1"))
        self.assertEqual((request.host, request.length), (b"example.com", 0))
        self.assertEqual(
            request.fields, b"host: example.com\r\naccept: */*\r\ncookie: a=1; b=2\r\n"
        )

    def test_body_has_its_declared_length_or_is_chunked(self) -> None:
        """A body has its declared Content-Length, or else is chunked."""
        post = changed(b":method", b"POST")
        self.assertEqual(read_request(post, ended=False).length, CHUNKED)
        told = [*post, (b"content-length", b"5")]
        self.assertEqual(read_request(told, ended=False).length, 5)
        with self.assertRaises(StreamError):
            read_request(told, ended=True)
        with self.assertRaises(MalformedError):
            read_request([*post, (b"content-length", b"+5")], ended=False)

    def test_host_instead_of_authority(self) -> None:
        """Host is used if there is no ``:authority``, and must not contradict it otherwise."""
        alone = [*changed(b":authority", None), (b"host", b"a.example")]
        self.assertEqual(read_request(alone, ended=True).host, b"a.example")
        same = [*GET, (b"host", b"EXAMPLE.com")]
        self.assertEqual(read_request(same, ended=True).host, b"example.com")
        for bad in ([*GET, (b"host", b"evil.example")], changed(b":authority", None)):
            with self.assertRaises(StreamError):
                read_request(bad, ended=True)

    def test_a_web_socket(self) -> None:
        """An RFC 8441 CONNECT becomes an HTTP/1.1 handshake; any other CONNECT is refused."""
        connect = [*changed(b":method", b"CONNECT"), (b"sec-websocket-version", b"13")]
        opening = [(b":protocol", b"websocket"), *connect]
        request = read_request(opening, ended=False, key=lambda: b"a2V5")
        self.assertEqual(
            (request.method, request.upgrade, request.length), (b"GET", b"websocket", 0)
        )
        self.assertIn(b"sec-websocket-key: a2V5\r\n", request.fields)
        for fields in (connect, [(b":protocol", b"connect-udp"), *connect]):
            with self.assertRaises(MalformedError) as caught:
                read_request(fields, ended=False)
            self.assertEqual(caught.exception.status, 405)

    def test_what_would_mean_something_else(self) -> None:
        """Anything that could smuggle a field or a request is a stream error."""
        bad = {
            "line end in a value": changed(b"x", b"1\r\nhost: evil"),
            "bare line feed": changed(b"x", b"1\nhost: evil"),
            "NUL": changed(b"x", b"a\x00b"),
            "colon in a name": changed(b"x:y", b"1"),
            "upper case": changed(b"Host", b"evil"),
            "empty name": changed(b"", b"1"),
            "space in front": changed(b"x", b" 1"),
            "tab behind": changed(b"x", b"1\t"),
            "space in the path": changed(b":path", b"/ HTTP/1.1\r\nx: y"),
            "no path": changed(b":path", None),
            "relative path": changed(b":path", b"a"),
            "absolute path": changed(b":path", b"http://evil/"),
            "method": changed(b":method", b"GET /evil"),
            "scheme": changed(b":scheme", b"javascript"),
            "authority": changed(b":authority", b"a\r\nx: y"),
            "authority with a space": changed(b":authority", b"a b"),
            "unknown pseudo-field": changed(b":status", b"200"),
            "pseudo-field twice": [*GET[:1], *GET],
            "pseudo-field behind": [*GET[:3], (b"x", b"1"), GET[3]],
            "protocol without CONNECT": changed(b":protocol", b"websocket"),
            "te": changed(b"te", b"gzip"),
            "connection": changed(b"connection", b"close"),
            "transfer-encoding": changed(b"transfer-encoding", b"chunked"),
            "upgrade": changed(b"upgrade", b"h2c"),
        }
        for what, fields in bad.items():
            with self.assertRaises(StreamError, msg=what):
                read_request(fields, ended=True)

    def test_head_over_the_limits_gets_431(self) -> None:
        """A head over the limits gets 431, as in HTTP/1.1."""
        for fields in (
            [*GET, (b"x", b"y" * HEAD_BYTES_CEILING)],
            [*GET, *((b"x%d" % number, b"") for number in range(101))],
        ):
            with self.assertRaises(MalformedError) as caught:
                read_request(fields, ended=True)
            self.assertEqual(caught.exception.status, 431)

    @given(
        st.lists(
            st.tuples(
                st.sampled_from([b"x", b"host", b"content-length", b"cookie", b"te", b"a-b"])
                | st.binary(max_size=5),
                st.binary(max_size=8) | st.text("0123456789, \t;=", max_size=5).map(str.encode),
            ),
            max_size=5,
        ),
        st.sampled_from([b"GET", b"POST"]) | st.binary(min_size=1, max_size=4),
        st.just(b"/") | st.binary(max_size=6),
        st.booleans(),
    )
    def test_what_is_passed_on_is_one_request(
        self, fields: list[Field], method: bytes, path: bytes, ended: bool
    ) -> None:
        """h11 parses the forwarded head as the same request, with no unexpected fields."""
        head = [(b":method", method), (b":path", path), *GET[1:3], *fields]
        try:
            request = read_request(head, ended=ended)
        except (StreamError, MalformedError):
            return
        oracle = h11.Connection(h11.SERVER)
        oracle.receive_data(request_head(request, PEER, pipe=False))
        event = oracle.next_event()
        self.assertIsInstance(event, h11.Request)
        self.assertEqual((event.method, event.target), (method, path))
        sent = {name for name, _ in fields} - {b"te"}
        added = {b"host", b"forwarded", b"transfer-encoding", b"x-real-ip"}
        names = {name for name, _ in event.headers if not name.startswith(b"x-forwarded-")}
        self.assertLessEqual(names, sent | added)


class ResponseTests(SynchronousTestCase):
    """Translating responses and trailers."""

    def test_names_are_lowercased_and_values_stripped(self) -> None:
        """Field names are lowercased and values are stripped of whitespace."""
        fields = response_to_h2(404, b"Content-Type: text/html\r\nSet-Cookie:a=1:2 \r\n")
        self.assertEqual(
            fields,
            [(b":status", b"404"), (b"content-type", b"text/html"), (b"set-cookie", b"a=1:2")],
        )

    def test_trailers_are_translated_and_cannot_inject_a_line(self) -> None:
        """Trailers are translated in both directions, and those that could inject a line fail."""
        self.assertEqual(trailers_to_h2(b"X-Sum: 1\r\n"), [(b"x-sum", b"1")])
        self.assertEqual(trailers_to_http1([(b"x-sum", b"1")]), b"x-sum: 1\r\n")
        for bad in ([(b"x", b"1\r\ny: 2")], [(b"x:y", b"1")], [(b":status", b"1")]):
            with self.assertRaises(StreamError):
                trailers_to_http1(bad)

from __future__ import annotations

import json
import sys

import httptools
from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.core import forward, localreply
from ood.proxy.core.forward import Peer
from ood.proxy.core.framing import CHUNKED, UNTIL_CLOSE
from ood.proxy.core.grammar import MalformedError
from ood.proxy.core.heads import (
    RESPONSE_HEAD_BYTES_MAX,
    Request,
    Response,
    parse_request,
    parse_response,
)

PEER = Peer("192.0.2.7", 4711, b"http", 8080)
DATE = b"Thu, 01 Jan 1970 00:00:00 GMT"


def request(*fields: str, line: str = "GET / HTTP/1.1", host: str = "a") -> Request:
    found = parse_request("\r\n".join([line, f"Host: {host}", *fields, "", ""]).encode())
    assert found is not None
    return found


def response(*fields: str, line: str = "HTTP/1.1 200 OK", to_head: bool = False) -> Response:
    data = "\r\n".join([line, *fields, "", ""]).encode()
    found = parse_response(data, to_head=to_head)
    assert found is not None
    return found


def fields_of(head: bytes) -> list[tuple[str, str]]:
    lines = head.decode("latin-1").split("\r\n")[1:-2]
    return [(name.lower(), value.strip()) for name, _, value in (s.partition(":") for s in lines)]


class RequestHeadTests(SynchronousTestCase):
    def forwarded(self, found: Request, pipe: bool = False) -> dict[str, str]:
        head = forward.request_head(found, PEER, pipe=pipe)
        again = parse_request(head)
        assert again is not None
        pairs = fields_of(head)
        self.assertEqual(len(pairs), len(dict(pairs)), "a field is set twice")
        return dict(pairs)

    def test_forwarding_headers_from_the_client_are_replaced(self) -> None:
        """Forwarding headers from the client are replaced with what the proxy observes."""
        found = self.forwarded(
            request(
                "X-Forwarded-For: 1.1.1.1",
                "x-forwarded-proto: https",
                "X-FORWARDED-HOST: evil",
                "X-Forwarded-Port: 1",
                "Forwarded: for=1.1.1.1",
                "X-Real-IP: 1.1.1.1",
                "X-Ood-Peer: 1.1.1.1 1",
                "X-Ood-Other: 1",
                "X_Forwarded_For: 1.1.1.1",
                "x-forwarded_proto: https",
                "X_Real_IP: 1.1.1.1",
                "X_Ood_Peer: 1.1.1.1 1",
                "Transfer_Encoding: chunked",
                "Content_Length: 5",
                "X-Kept: 1",
                "api_key: k",
                "X_Kept: 1",
                host="example.com:8080",
            )
        )
        self.assertEqual(
            {
                "host": "example.com:8080",
                "x-kept": "1",
                "api_key": "k",
                "x_kept": "1",
                "x-forwarded-for": "192.0.2.7",
                "x-forwarded-proto": "http",
                "x-forwarded-host": "example.com:8080",
                "x-forwarded-port": "8080",
                "x-real-ip": "192.0.2.7",
                "forwarded": 'for=192.0.2.7;proto=http;host="example.com:8080"',
            },
            found,
        )

    def test_the_port_that_the_client_asked_for(self) -> None:
        """X-Forwarded-Port comes from Host, even if a router forwards to another port."""
        for host, scheme, port in (
            ("a.org", b"http", "80"),
            ("a.org", b"https", "443"),
            ("[::1]", b"https", "443"),
            ("a.org:8443", b"https", "8443"),
        ):
            peer = Peer("192.0.2.7", 1, scheme, 24443)
            told = dict(fields_of(forward.request_head(request(host=host), peer, pipe=False)))
            self.assertEqual(port, told["x-forwarded-port"], host)

    def test_hop_by_hop(self) -> None:
        """Hop-by-hop fields and those named in Connection are removed, except framing and Host."""
        found = self.forwarded(
            request(
                "Connection: close, X-Mine, content-length, host, X-Forwarded-For",
                "X-Mine: 1",
                "Keep-Alive: 5",
                "Proxy-Connection: x",
                "TE: gzip",
                "Upgrade: h2c",
                "HTTP2-Settings: A",
                "Content-Length: 3",
                line="POST / HTTP/1.1",
            )
        )
        for name in ("connection", "x-mine", "keep-alive", "te", "upgrade", "http2-settings"):
            self.assertNotIn(name, found)
        self.assertEqual("3", found["content-length"])
        for value, kept in (
            ("trailers", "trailers"),
            (" Trailers ", "Trailers"),
            ("trailers, x", None),
        ):
            found = self.forwarded(request("Connection: TE", f"TE: {value}"))
            self.assertEqual(kept, found.get("te"))
        self.assertEqual("a", found["host"])
        self.assertEqual("192.0.2.7", found["x-forwarded-for"])

    def test_many_names_in_connection(self) -> None:
        """The number of Python calls doesn't grow with the names a client puts in Connection."""
        names = ",".join(f"n{number}" for number in range(2_000))
        wanted = request(f"Connection: {names}", "N7: x", "X-Kept: 1")
        steps = 0

        def count(*_: object) -> None:
            nonlocal steps
            steps += 1

        before = sys.getprofile()
        sys.setprofile(count)
        try:
            found = self.forwarded(wanted)
        finally:
            sys.setprofile(before)
        self.assertIn("x-kept", found)
        self.assertNotIn("n7", found)
        self.assertLess(steps, 1_000)

    def test_a_websocket_stays_one(self) -> None:
        found = self.forwarded(request("Connection: Upgrade", "Upgrade: WebSocket", "TE: x"))
        self.assertEqual(("Upgrade", "websocket"), (found["connection"], found["upgrade"]))

    def test_chunked_stays_chunked(self) -> None:
        found = self.forwarded(request("Transfer-Encoding:  CHUNKED", line="POST / HTTP/1.1"))
        self.assertEqual("chunked", found["transfer-encoding"])

    def test_pipes_tell_the_peer(self) -> None:
        """On a pipe, the guard gets the proxy's X-Ood-Peer, never the client's."""
        found = self.forwarded(request("X-Ood-Peer: 1.1.1.1 1"), pipe=True)
        self.assertEqual("192.0.2.7 4711 8080", found["x-ood-peer"])

    def test_a_web_server_in_front(self) -> None:
        """On an app's own port, forwarding headers are kept, and only added if there are none."""
        local = Peer("127.0.0.1", 4711, b"http", 3000, local=True)
        told = ("X-Real-IP: 192.0.2.9", "X-Forwarded-Proto: https", "X-Ood-Peer: 1.1.1.1 1")
        for pipe in (False, True):
            head = forward.request_head(request(*told, "Connection: close"), local, pipe=pipe)
            found = dict(fields_of(head))
            found.pop("x-ood-peer", None)
            names = {"host", "x-real-ip", "x-forwarded-proto"}
            self.assertEqual((names, "192.0.2.9"), (set(found), found["x-real-ip"]))
        head = forward.request_head(request("Accept: x"), local, pipe=False)
        self.assertEqual("127.0.0.1", dict(fields_of(head))["x-forwarded-for"])

    def test_destination_is_rewritten_for_the_upstream(self) -> None:
        """WebDAV's Destination is rewritten to the upstream's scheme and path."""
        peer = Peer("192.0.2.7", 4711, b"https", 443, prefix=b"/dav")
        for sent, known in (
            ("https://A.example/dav/b%20c", "http://A.example/b%20c"),
            ("https://a.example/dav", "http://a.example/"),
            ("https://a.example/davy", "http://a.example/davy"),
            ("https://b.example/dav/b", "https://b.example/dav/b"),
            ("/dav/b", "/b"),
        ):
            fields = b"X: y\r\nDestination: %b\r\nOverwrite: F\r\n"
            found = forward.with_destination(fields % sent.encode(), b"a.example", peer, b"http")
            self.assertEqual(fields % known.encode(), found)

    def test_ipv6_client_is_bracketed_and_quoted_in_forwarded(self) -> None:
        head = forward.request_head(request(), Peer("::1", 1, b"https", 443), pipe=False)
        self.assertIn(b'Forwarded: for="[::1]";proto=https;', head)
        self.assertNotIn(b'host="', head)

    def test_the_absolute_form(self) -> None:
        """The host of an absolute-form target replaces Host, and the path is kept."""
        head = forward.request_head(request(line="GET http://b:1/x HTTP/1.1"), PEER, pipe=False)
        self.assertTrue(head.startswith(b"GET /x HTTP/1.1\r\nHost: b:1\r\n"))
        self.assertEqual(1, head.count(b"\r\nHost:"))


class ResponseTests(SynchronousTestCase):
    def test_body_length_follows_rfc_9112(self) -> None:
        """The body length is determined as in RFC 9112 6.3."""
        self.assertEqual(5, response("Content-Length: 5").length)
        self.assertEqual(CHUNKED, response("transfer-encoding: chunked").length)
        self.assertEqual(UNTIL_CLOSE, response().length)
        for line in ("HTTP/1.1 204 No Content", "HTTP/1.1 304 x", "HTTP/1.1 103 Early Hints"):
            self.assertEqual(0, response("Content-Length: 5", line=line).length)
        self.assertEqual(0, response("Content-Length: 5", to_head=True).length)

    def test_framing_said_twice(self) -> None:
        """Redundant framing fields, which apps copy from other servers, are normalised."""
        for fields, length, told in (
            (("Content-Length: 5", "A: b", "content-length: 5"), 5, "A: b|Content-Length: 5"),
            (("Content-Length: 5, 5",), 5, "Content-Length: 5"),
            (("Content-Length: 5", "Transfer-Encoding: chunked", "A: b"), CHUNKED, "A: b"),
        ):
            found = response(*fields)
            self.assertEqual(length, found.length)
            lines = [f"{line}\r\n" for line in told.split("|")]
            self.assertEqual("".join(lines).encode(), forward.response_fields(found))
        hints = response("Content-Length: 5", line="HTTP/1.1 103 Early Hints")
        self.assertEqual(b"", forward.response_fields(hints))

    def test_keep_alive_depends_on_version_fields_and_framing(self) -> None:
        self.assertTrue(response("Content-Length: 0").keep_alive)
        self.assertFalse(response("Content-Length: 0", "Connection: Close").keep_alive)
        self.assertFalse(response("Content-Length: 0", line="HTTP/1.0 200 OK").keep_alive)
        self.assertFalse(response().keep_alive)
        self.assertEqual(5, response("Keep-Alive: timeout=5, max=3").idle_timeout)

    def test_ambiguous_response_is_rejected(self) -> None:
        """A response that parsers could interpret differently is rejected."""
        for data in (
            b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nTransfer-Encoding: gzip\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nContent-Length: ,\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip\r\n\r\n",
            b"HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nA: b\x00\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nA: b\rC: d\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nA: b\nC: d\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nA : b\r\n\r\n",
            b"HTTP/1.1 200 OK\r\n folded\r\n\r\n",
            b"HTTP/1.1 2000 OK\r\n\r\n",
            b"HTTP/1.1 099 OK\r\n\r\n",
            b"HTTP/2 200\r\n\r\n",
            b"SSH-2.0-x\r\n\r\n",
            b"SSH-2.0-x\r\n",
            b"\r\n",
            b"HTTP/2",
            b"HTTP/1.1 200 OK\nContent-Length: 2\n\nok",
            b"HTTP/1.1 200 OK\r\nA: b\n",
            b"x" * RESPONSE_HEAD_BYTES_MAX,
        ):
            self.assertRaises(MalformedError, parse_response, data, to_head=False)

    def test_every_prefix_of_a_head_is_incomplete(self) -> None:
        head = b"HTTP/1.1 200 OK\r\nA: b\r\n\r\n"
        for end in range(len(head)):
            self.assertIsNone(parse_response(head[:end], to_head=False), head[:end])

    def test_hop_by_hop_fields_are_replaced_and_others_keep_their_order(self) -> None:
        """Hop-by-hop fields are replaced by the proxy's own, and the others keep their order."""
        found = response(
            "Set-Cookie: a",
            "Connection: close, X-Hop",
            "X-Hop: 1",
            "Keep-Alive: timeout=5",
            "Transfer-Encoding: chunked",
            "set-cookie: b",
            line="HTTP/1.1 404 Nope",
        )
        self.assertEqual(
            b"HTTP/1.1 404 Nope\r\nSet-Cookie: a\r\nset-cookie: b\r\n"
            b"Transfer-Encoding: chunked\r\nConnection: close\r\n\r\n",
            forward.response_head(found, chunked=True, close=True),
        )

    def test_no_length_with_204(self) -> None:
        found = response("Content-Length: 0", line="HTTP/1.1 204 No Content")
        head = forward.response_head(found, chunked=False, close=False)
        self.assertEqual(b"HTTP/1.1 204 No Content\r\n\r\n", head)

    def test_trailers_are_forwarded_except_sensitive_ones(self) -> None:
        """Trailers are forwarded, except those used for framing, routing or authentication."""
        trailers = b"X-Sum: 1\r\nContent-Length: 3\r\nhost: b\r\nX_Ood_Y: 1\r\nX-Ood-Peer: 1\r\n"
        trailers += b"Set_Cookie: a=b\r\nX_Real_IP: 1.1.1.1\r\nX_Y: 1\r\n"
        self.assertEqual(b"X-Sum: 1\r\nX_Y: 1\r\n", forward.trailer_fields(trailers))


class PageTests(SynchronousTestCase):
    def test_accept_selects_html_json_or_text(self) -> None:
        """Accept selects HTML, JSON or text, and each is a complete, valid response."""
        page = localreply.unknown_host(b"<script>.example")
        for accept, kind in (
            (b"text/html,*/*", "text/html"),
            (b"application/json", "application/json"),
            (b"*/*", "text/plain"),
            (b"", "text/plain"),
        ):
            data = localreply.render(page, date=DATE, accept=accept, to_head=False, close=False)
            head = parse_response(data, to_head=False)
            assert head is not None
            self.assertEqual(head.length, len(data) - head.end)
            self.assertTrue(dict(fields_of(data[: head.end]))["content-type"].startswith(kind))
            httptools.HttpResponseParser(object()).feed_data(data)

    def test_html_is_escaped(self) -> None:
        page = localreply.unknown_host(b"<script>")
        data = localreply.render(page, date=DATE, accept=b"text/html", to_head=False, close=False)
        self.assertNotIn(b"<script>", data)

    def test_head_has_no_body(self) -> None:
        """A HEAD request gets the head that GET would get, and nothing more."""
        page = localreply.bad_upstream("a", "it ended")
        full = localreply.render(page, date=DATE, accept=b"", to_head=False, close=True)
        head = localreply.render(page, date=DATE, accept=b"", to_head=True, close=True)
        self.assertTrue(full.startswith(head) and head.endswith(b"\r\n\r\n"))

    def test_json_page_has_the_error_as_an_object(self) -> None:
        page = localreply.unavailable("the app a is stopped", "ood start a")
        data = localreply.render(
            page, date=DATE, accept=b"application/json", to_head=False, close=False
        )
        head, _, body = data.partition(b"\r\n\r\n")
        text = "This site is temporarily unavailable. Please try again in a moment."
        error = {"code": 503, "message": text, "hint": ""}
        self.assertEqual({"error": error}, json.loads(body))
        self.assertIn(b"Retry-After: 5", head)

    def test_for_whom_reasons_are(self) -> None:
        """An error's reason is only shown to local clients that don't come through a proxy."""
        page = localreply.unavailable("a is stopped", "ood start a")
        for address, fields, shown in (
            ("127.0.0.1", b"Accept: */*\r\n", True),
            ("::1", b"", True),
            ("::ffff:127.0.0.2", b"", True),
            ("192.0.2.1", b"", False),
            ("127.0.0.1", b"x-forwarded-for: 192.0.2.1\r\n", False),
            ("127.0.0.1", b"A: b\r\nCF-Connecting-IP: 192.0.2.1\r\n", False),
        ):
            for accept in (b"text/html", b"application/json", b""):
                _, body = localreply.fields_and_body(
                    localreply.reveal_reason_if_local(page, address, fields), accept
                )
                self.assertIs(shown, b"a is stopped." in body)
                self.assertIs(shown, b"ood start a" in body)

    def test_accept_field_is_found_in_any_case(self) -> None:
        self.assertEqual(
            b"text/html", localreply.accept_field(request("aCCept:  Text/HTML").fields)
        )
        self.assertEqual(b"", localreply.accept_field(request("Accept-Encoding: gzip").fields))

"""Access control, and the uniform format of error responses."""

from __future__ import annotations

from treq.testing import StubTreq
from twisted.internet.address import IPv4Address
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransportWithDisconnection
from twisted.web.resource import Resource

from ood.api.authentication import BODY_BYTES_MAX, BODY_DISCARDED_BYTES_MAX, Mount
from ood.api.operation import Role
from ood.api.operations import OPERATIONS
from ood.api.site import Api, ApiSite
from tests.api.support import TOKEN, ApiCase

SETTINGS = "/api/v1/settings"


class TokenTests(ApiCase):
    def test_every_path_except_the_public_ones_requires_the_token(self) -> None:
        """Every path except the public ones requires the token, even unknown paths."""
        paths = {operation.path for operation in OPERATIONS if operation.role != Role.ANYBODY}
        for path in (*paths, "/", "/nothing", "/api/v1", "/api/v1/health/"):
            answer = self.ask("GET", path, headers={"Authorization": None})
            self.assertEqual((answer.status, answer.error["code"]), (401, "unauthorized"), path)
            self.assertIn("Bearer", answer.header("www-authenticate") or "")
            self.assertIn("api-token", answer.error["hint"])

    def test_wrong_or_malformed_token_gets_401(self) -> None:
        """Wrong tokens and malformed Authorization headers get 401."""
        for given in ("Bearer wrong", "Bearer", f"Basic {TOKEN}", TOKEN, f"Bearer {TOKEN}x", "é"):
            answer = self.ask("GET", SETTINGS, headers={"Authorization": given})
            self.assertEqual(answer.status, 401, given)

    def test_authentication_scheme_is_case_insensitive(self) -> None:
        answer = self.ask("GET", SETTINGS, headers={"Authorization": f"bearer {TOKEN}"})
        self.assertEqual(answer.status, 200)

    def test_not_utf_8(self) -> None:
        """A non-UTF-8 header, which any local user can send, gets 400 and logs no error."""
        for name in ("Authorization", "Host", "Origin", "Content-Type", "X-Other"):
            answer = self.ask("GET", SETTINGS, headers={name: b"Bearer \xff"})
            self.assertEqual((answer.status, answer.error["code"]), (400, "bad_request"), name)


class HostTests(ApiCase):
    """Protection against requests from other sites' pages."""

    def test_loopback_names_are_accepted(self) -> None:
        """Loopback names with the API's port are accepted."""
        for host in ("127.0.0.1:2016", "localhost:2016", "LOCALHOST:2016", "[::1]:2016"):
            self.assertEqual(self.ask("GET", SETTINGS, headers={"Host": host}).status, 200, host)

    def test_foreign_host_is_refused(self) -> None:
        """Any other Host is refused, even on public paths, to prevent DNS rebinding."""
        for host in (
            "evil.example:2016",
            "localhost.evil.example:9000",
            "localhost:9000@evil.example",
            "",
            "127.0.0.1:2016.evil",
        ):
            for path in (SETTINGS, "/openapi.json"):
                answer = self.ask("GET", path, headers={"Host": host})
                self.assertEqual((answer.status, answer.error["code"]), (403, "forbidden"), host)

    def test_tunnel_on_another_port_serves_only_its_own_pages(self) -> None:
        for host, origin, status in (
            ("localhost:9000", "http://localhost:9000", 200),
            ("localhost", "http://localhost", 200),
            ("localhost:9000", "http://localhost:2016", 403),
            ("localhost:9000", "http://localhost", 403),
            ("localhost:9000", "http://evil.example:9000", 403),
        ):
            answer = self.ask("GET", SETTINGS, headers={"Host": host, "Origin": origin})
            self.assertEqual(answer.status, status, (host, origin))

    def test_only_own_origin_is_accepted(self) -> None:
        for origin, status in (
            ("http://127.0.0.1:2016", 200),
            ("http://localhost:2016", 200),
            ("https://127.0.0.1:2016", 403),
            ("http://127.0.0.1:3000", 403),
            ("http://evil.example", 403),
            ("null", 403),
        ):
            answer = self.ask("GET", SETTINGS, headers={"Origin": origin})
            self.assertEqual(answer.status, status, origin)
            self.assertIsNone(answer.header("access-control-allow-origin"))

    def test_responses_forbid_caching_and_content_sniffing(self) -> None:
        """Successes and errors alike forbid caching and content sniffing."""
        for path in (SETTINGS, "/nothing", "/openapi.json"):
            answer = self.ask("GET", path)
            self.assertEqual(answer.header("cache-control"), "no-store")
            self.assertEqual(answer.header("x-content-type-options"), "nosniff")
            self.assertEqual(answer.header("server"), "ood")
            self.assertEqual(answer.header("content-type"), "application/json")


class RefusalTests(ApiCase):
    """Bad requests get errors in a uniform format."""

    def test_routes_of_other_balancers(self) -> None:
        """Routes of other balancers' APIs get 404, not a misleading 401."""
        for path in ("/vips", "/routes", "/certs/1", "/errors"):
            headers = {"Authorization": None, "X-AUTH-TOKEN": TOKEN}
            answer = self.ask("GET", path, headers=headers)
            self.assertEqual((answer.status, answer.error["code"]), (404, "no_route"), path)

    def test_unknown_path_gets_404(self) -> None:
        """Unknown paths get 404 with the code ``no_route``."""
        for path in ("/", "/api", "/api/v2/apps", "/api/v1/apps/a/b", "/api/v1/"):
            answer = self.ask("GET", path)
            self.assertEqual((answer.status, answer.error["code"]), (404, "no_route"), path)

    def test_unsupported_method_gets_405_with_allow_header(self) -> None:
        answer = self.ask("PUT", "/api/v1/apps/shop.example")
        self.assertEqual((answer.status, answer.error["code"]), (405, "method_not_allowed"))
        self.assertEqual(answer.header("allow"), "DELETE, GET, HEAD, PATCH")
        self.assertEqual(self.ask("OPTIONS", SETTINGS).status, 405)

    def test_path_not_utf8(self) -> None:
        """A path that isn't valid UTF-8 gets 400."""
        for path in ("/api/v1/apps/%ff", "/%ff"):
            answer = self.ask("GET", path)
            self.assertEqual((answer.status, answer.error["code"]), (400, "bad_request"))

    def test_body_without_json_content_type_gets_415(self) -> None:
        """A body without the JSON content type gets 415, which blocks cross-site forms."""
        for kind in (
            None,
            "text/plain",
            "application/x-www-form-urlencoded",
            "multipart/form-data",
        ):
            headers = {"Content-Type": kind}
            answer = self.ask("PATCH", SETTINGS, data=b'{"httpPort": 1}', headers=headers)
            self.assertEqual(answer.status, 415, kind)
        headers = {"Content-Type": "Application/JSON; charset=utf-8"}
        self.assertEqual(self.ask("PATCH", SETTINGS, data=b"{}", headers=headers).status, 200)

    def test_body_that_is_no_json_object_gets_400(self) -> None:
        headers = {"Content-Type": "application/json"}
        deep = b"[" * 200_000
        for body in (b"", b"{", b"[]", b"1", b"null", b"\xff", b'{"a": \xc3\x28}', b"NaN", deep):
            answer = self.ask("PATCH", SETTINGS, data=body, headers=headers)
            self.assertEqual((answer.status, answer.error["code"]), (400, "bad_request"), body[:9])


class RawTests(ApiCase):
    """Requests that no well-behaved client sends."""

    def converse(self, *pieces: bytes) -> tuple[bytes, StringTransportWithDisconnection]:
        """Feed raw bytes to the site and return its response and the transport."""
        site = ApiSite(Api(self.controller, TOKEN), Clock())
        address = IPv4Address("TCP", "127.0.0.1", 2016)
        protocol = site.buildProtocol(address)
        transport = StringTransportWithDisconnection(hostAddress=address)
        transport.protocol = protocol
        transport.abortConnection = transport.loseConnection
        protocol.makeConnection(transport)
        for piece in pieces:
            if transport.connected:
                protocol.dataReceived(piece)
        return transport.value(), transport

    def head(self, *lines: str) -> bytes:
        fixed = ["PATCH /api/v1/settings HTTP/1.1", "Host: 127.0.0.1:2016"]
        fixed += [f"Authorization: Bearer {TOKEN}", "Content-Type: application/json", *lines]
        return "\r\n".join(fixed).encode() + b"\r\n\r\n"

    def test_body_at_limit(self) -> None:
        """A body of exactly the maximum size is accepted."""
        body = b"{" + b" " * (BODY_BYTES_MAX - 2) + b"}"
        answer, _ = self.converse(self.head(f"Content-Length: {len(body)}"), body)
        self.assertTrue(answer.startswith(b"HTTP/1.1 200"), answer[:200])

    def test_body_too_long(self) -> None:
        """A body over the maximum size gets 413."""
        body = b"{" + b" " * BODY_BYTES_MAX + b"}"
        answer, _ = self.converse(self.head(f"Content-Length: {len(body)}"), body)
        self.assertTrue(answer.startswith(b"HTTP/1.1 413"), answer[:200])
        self.assertIn(b'"code":"too_large"', answer)

    def test_chunked_body_too_long(self) -> None:
        """A chunked body over the maximum size gets 413."""
        chunk = b"%x\r\n" % 65536 + b" " * 65536 + b"\r\n"
        pieces = [chunk] * (BODY_BYTES_MAX // 65536 + 1) + [b"0\r\n\r\n"]
        answer, _ = self.converse(self.head("Transfer-Encoding: chunked"), *pieces)
        self.assertTrue(answer.startswith(b"HTTP/1.1 413"), answer[:200])

    def test_endless_body_causes_a_disconnect(self) -> None:
        chunk = b"%x\r\n" % (1 << 20) + b" " * (1 << 20) + b"\r\n"
        pieces = [chunk] * (BODY_DISCARDED_BYTES_MAX // (1 << 20) + 2)
        _, transport = self.converse(self.head("Transfer-Encoding: chunked"), *pieces)
        self.assertFalse(transport.connected)

    def test_two_host_headers_are_refused_as_ambiguous(self) -> None:
        answer, _ = self.converse(self.head("Host: evil.example", "Content-Length: 0"))
        self.assertIn(answer[:12], (b"HTTP/1.1 403", b"HTTP/1.1 400"))

    def test_malformed_multipart_body_gets_415(self) -> None:
        """A malformed multipart body gets 415, like any other non-JSON body."""
        head = self.head("Content-Length: 5").replace(b"application/json", b"multipart/form-data")
        head = head.replace(b"PATCH /api/v1/settings", b"POST /api/v1/apps")
        answer, _ = self.converse(head, b"hello")
        self.assertTrue(answer.startswith(b"HTTP/1.1 415"), answer[:200])


class MountTests(ApiCase):
    """Mounted resources are behind the same access check."""

    class Services(Resource):
        isLeaf = True

        def render_GET(self, request: object) -> bytes:
            return b"services:" + b"/".join(request.postpath)  # type: ignore[attr-defined]

    def setUp(self) -> None:
        super().setUp()
        mount = Mount(self.Services(), token_header="X-AUTH-TOKEN")
        self.treq = StubTreq(Api(self.controller, TOKEN, {"services": mount}).root)

    def test_paths_below_the_segment_go_to_the_mount(self) -> None:
        """Paths below the mount's segment go to the mount, and the rest to the API."""
        self.assertEqual(self.ask("GET", "/services/a/b").body, b"services:a/b")
        self.assertEqual(self.ask("GET", SETTINGS).status, 200)

    def test_token_header_of_a_mount_is_accepted_only_there(self) -> None:
        headers = {"Authorization": None, "X-Auth-Token": TOKEN}
        self.assertEqual(self.ask("GET", "/services", headers=headers).status, 200)
        self.assertEqual(self.ask("GET", SETTINGS, headers=headers).status, 401)
        headers = {"Authorization": None, "X-Auth-Token": "wrong"}
        self.assertEqual(self.ask("GET", "/services", headers=headers).status, 401)
        self.assertEqual(self.ask("GET", "/services", headers={"Host": "x"}).status, 403)

    def test_mount_that_checks_tokens_itself_keeps_the_host_check(self) -> None:
        mount = Mount(self.Services(), checks_token=True)
        self.treq = StubTreq(Api(self.controller, TOKEN, {"services": mount}).root)
        bare = {"Authorization": None}
        self.assertEqual(self.ask("GET", "/services", headers=bare).status, 200)
        self.assertEqual(self.ask("GET", SETTINGS, headers=bare).status, 401)
        self.assertEqual(self.ask("GET", "/services", headers={"Host": "x"}).status, 403)

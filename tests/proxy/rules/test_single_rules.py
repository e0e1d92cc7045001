"""Unit tests of the individual rule components."""

from __future__ import annotations

import base64
import ipaddress

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.model.http import passwords
from ood.model.http.passwords import make_hash
from ood.model.http.urlpath import read_target
from ood.proxy.core.forward import Peer
from ood.proxy.core.proxyheader import ProxyHeader, read_proxy_header
from ood.proxy.core.rules import basicauth, networks
from ood.proxy.core.rules.basicauth import (
    BasicAuth,
    Credentials,
    PasswordCache,
    PasswordCheck,
    parse_credentials,
)
from ood.proxy.core.rules.forwarded import real_peer
from ood.proxy.core.rules.headers import FieldChange, with_request_id
from ood.proxy.core.rules.networks import AddressRules, RateLimit, network_matcher

V2 = b"\r\n\r\n\0\r\nQUIT\n"


class NetworkTests(SynchronousTestCase):
    def test_longest_matching_prefix_decides(self) -> None:
        """The longest matching prefix decides, in any order, and deny wins a tie."""
        access = AddressRules(
            ["10.0.0.0/8", "10.1.2.0/24", "10.9.0.0/16"], ["10.1.0.0/16", "10.9.0.0/16"]
        )
        for address, enters in (
            ("10.2.3.4", True), ("10.1.3.4", False), ("10.1.2.4", True), ("10.9.9.9", False),
            ("192.0.2.1", False), ("::ffff:10.2.3.4", True), ("2001:db8::1", False), ("", False),
        ):  # fmt: skip
            self.assertEqual(enters, access.allows(address), address)

    def test_everything_not_denied_is_allowed_without_an_allow_list(self) -> None:
        """Without an allow list, every address that isn't denied is allowed."""
        access = AddressRules([], ["2001:db8::/32"])
        self.assertFalse(access.allows("2001:db8::1"))
        self.assertTrue(access.allows("2001:db9::1"))
        self.assertTrue(access.allows("192.0.2.1"))

    @given(st.lists(st.tuples(st.integers(0, 2**32 - 1), st.integers(0, 32)), max_size=8),
           st.integers(0, 2**32 - 1))  # fmt: skip
    def test_lookups_agree_with_a_linear_search(
        self, networks: list[tuple[int, int]], number: int
    ) -> None:
        """Lookups agree with a linear search using ``ipaddress``."""
        texts = [str(ipaddress.ip_network((base, size), strict=False)) for base, size in networks]
        address = ipaddress.ip_address(number)
        expected = any(address in ipaddress.ip_network(text) for text in texts)
        self.assertEqual(expected, network_matcher(texts).find(str(address)) is not None)


class RateTests(SynchronousTestCase):
    def test_burst_then_rate(self) -> None:
        """A burst is allowed at once, then one request per interval, and the bucket refills."""
        limit = RateLimit(10, 1, 3)
        self.assertEqual([0, 0, 0], [limit.take("a", 0) for _ in range(3)])
        self.assertAlmostEqual(0.1, limit.take("a", 0))
        self.assertEqual(0, limit.take("b", 0), "another client")
        self.assertEqual(0, limit.take("a", 0.1))
        self.assertGreater(limit.take("a", 0.1), 0)
        self.assertEqual([0, 0, 0], [limit.take("a", 9) for _ in range(3)])
        self.assertGreater(limit.take("a", 9), 0)

    def test_refusals_are_free(self) -> None:
        """Refused requests don't delay the next allowed one."""
        limit = RateLimit(1, 1, 1)
        limit.take("a", 0)
        for number in range(100):
            limit.take("a", number / 101)
        self.assertEqual(0, limit.take("a", 1))

    def test_ipv6_clients_are_limited_per_network(self) -> None:
        """IPv6 clients are limited per /64, and IPv4-mapped ones by their IPv4 address."""
        for first, same, other in (
            ("2001:db8::1", "2001:db8::2:3", "2001:db8:0:1::1"),
            ("192.0.2.1", "::ffff:192.0.2.1", "192.0.2.2"),
        ):
            limit = networks.RateLimit(1, 1, 1)
            waits = [limit.take(one, 0) > 0 for one in (first, same, other)]
            self.assertEqual([False, True, False], waits)

    def test_table_is_bounded_and_keeps_active_clients(self) -> None:
        """The table of clients is bounded, and active clients stay in it."""
        self.patch(networks, "CLIENTS_MAX", 10)
        limit = RateLimit(1, 1, 2)
        for number in range(100):
            limit.take(str(number), number / 1000)
            if number % 5 == 0:
                limit.take("busy", number / 1000)
        self.assertEqual(10, len(limit))
        self.assertGreater(limit.take("busy", 0.1), 0)


class FieldChangeTests(SynchronousTestCase):
    FIELDS = b"Server: x\r\nX-A: 1\r\nx-a: 2\r\nX_A: 3\r\nX-AB: 4\r\n"

    def test_set_and_remove(self) -> None:
        """All fields with the name are replaced or removed, ignoring case; others are kept."""
        change = FieldChange({"X-A": "new", "server": ""})
        self.assertEqual(b"X_A: 3\r\nX-AB: 4\r\nX-A: new\r\n", change.apply(self.FIELDS))

    def test_underscore_in_a_request_field_is_treated_as_a_dash(self) -> None:
        """In requests to an app, X_A is treated as X-A."""
        change = FieldChange({"X-A": "new"}, underscores=True)
        self.assertEqual(b"Server: x\r\nX-AB: 4\r\nX-A: new\r\n", change.apply(self.FIELDS))


def basic(text: str) -> bytes:
    return b"Authorization: Basic " + base64.b64encode(text.encode()) + b"\r\n"


class AuthTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.patch(passwords, "COST_LOG2", 10)
        self.users = {"ann": make_hash(b"secret", b"0123456789abcdef")}
        self.verdicts = PasswordCache(b"x" * 32)

    def enter(self, text: str, basic_auth: BasicAuth | None = None) -> bool:
        given = parse_credentials(basic(text))
        assert given is not None
        basic_auth = basic_auth or BasicAuth(self.users, ())
        check = basic_auth.check(given, self.verdicts)
        assert isinstance(check, PasswordCheck)
        verdict = check.verify()
        self.verdicts.remember(check.key, verdict)
        self.assertEqual(verdict, basic_auth.check(given, self.verdicts), "remembered")
        return verdict

    def test_only_the_exact_user_and_password_are_accepted(self) -> None:
        """Only the exact user and password are accepted, and each verdict is cached."""
        for text, right in (
            ("ann:secret", True),
            ("ann:Secret", False),
            ("bob:secret", False),
            ("ann:", False),
            (":secret", False),
            ("ann:secret:", False),
        ):
            self.assertEqual(right, self.enter(text), text)

    def test_a_changed_password(self) -> None:
        """A cached verdict doesn't apply once the password hash has changed."""
        self.assertTrue(self.enter("ann:secret"))
        users = {"ann": make_hash(b"other", b"0123456789abcdef")}
        self.assertFalse(self.enter("ann:secret", BasicAuth(users, ())))

    def test_nobody_costs_the_same(self) -> None:
        """Checking an unknown user costs as much as checking a known one."""
        check = BasicAuth(self.users, ()).check(Credentials("bob", b"x"), self.verdicts)
        assert isinstance(check, PasswordCheck)
        self.assertTrue(check.stored.startswith("$scrypt$ln=10,r=8,p=1$"))

    def test_only_a_single_well_formed_field_yields_credentials(self) -> None:
        """Only a single, well-formed Basic field yields credentials."""
        self.assertEqual(
            Credentials("ann", b"a:b"), parse_credentials(b"X: y\r\n" + basic("ann:a:b"))
        )
        self.assertEqual(Credentials("jürgen", b"x"), parse_credentials(basic("jürgen:x")))
        for fields in (
            b"", basic("ann:x") * 2, b"Authorization: Bearer abc\r\n", basic("no colon"),
            b"Authorization: Basic ????\r\n", b"Authorization: Basic a\r\n",
            b"X-Authorization: Basic YTpi\r\n", basic("a:" + "b" * 2000),
        ):  # fmt: skip
            self.assertIsNone(parse_credentials(fields), fields)

    def test_credentials_are_removed_from_the_fields(self) -> None:
        fields = b"A: 1\r\n" + basic("a:b") + b"B: 2\r\n"
        self.assertEqual(b"A: 1\r\nB: 2\r\n", basicauth.without_credentials(fields))
        self.assertEqual(b"", basicauth.without_credentials(basic("a:b")))

    def test_least_recently_used_verdict_is_evicted(self) -> None:
        self.patch(basicauth, "VERDICTS_MAX", 3)
        for number in range(4):
            self.verdicts.remember(b"%d" % number, verdict=False)
            self.verdicts.find(b"0")
        self.assertEqual([False, None, False, False],
                         [self.verdicts.find(b"%d" % number) for number in range(4)])  # fmt: skip

    def test_only_the_configured_paths_are_guarded(self) -> None:
        basic_auth = BasicAuth(self.users, ["/admin"])
        self.assertTrue(basic_auth.protects([read_target(b"/x"), read_target(b"/admin/x")]))
        self.assertFalse(basic_auth.protects([read_target(b"/administration")]))
        page = BasicAuth(self.users, ["/Private.html"])
        self.assertTrue(
            page.protects([read_target(b"/private")]), "static sites find it without extension"
        )
        self.assertFalse(page.protects([read_target(b"/privateer")]))
        start = BasicAuth(self.users, ["/a/index.html"])
        self.assertTrue(start.protects([read_target(b"/a/")]), "so does a directory's page")
        self.assertFalse(start.protects([read_target(b"/a/b")]))
        self.assertTrue(BasicAuth(self.users, ["/"]).protects([read_target(b"/x")]))


class ForwardedTests(SynchronousTestCase):
    TRUSTED = network_matcher(["10.0.0.0/8", "2001:db8::/32"])
    PEER = Peer("10.0.0.1", 999, b"http", 80)

    def read(self, *lines: str) -> Peer:
        return real_peer(self.PEER, "".join(f"{one}\r\n" for one in lines).encode(), self.TRUSTED)

    def test_cloudflare_is_trusted_only_for_the_address_and_the_scheme(self) -> None:
        edge = Peer("173.245.48.1", 999, b"https", 443)
        for fields, address in (
            (b"X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Host: forged.example\r\n", "192.0.2.1"),
            (b"X-Forwarded-Port: 81\r\nX-Forwarded-Prefix: /forged\r\n", edge.address),
            (b"Forwarded: for=192.0.2.1;host=forged.example\r\n", edge.address),
        ):
            peer = real_peer(edge, fields, network_matcher(["173.245.48.0/20"]))
            found = (peer.address, peer.host, peer.local_port, peer.prefix)
            self.assertEqual(found, (address, b"", 443, b""))

    def test_right_to_left(self) -> None:
        """The rightmost untrusted address is the client; entries to its left are ignored."""
        for value, address in (
            ("192.0.2.1", "192.0.2.1"),
            ("6.6.6.6, 192.0.2.1", "192.0.2.1"),
            ("6.6.6.6, 192.0.2.1, 10.1.1.1,10.2.2.2", "192.0.2.1"),
            ("10.3.3.3, 10.2.2.2", "10.3.3.3"),
            ("6.6.6.6, unknown, 10.2.2.2", "10.2.2.2"),
            ("6.6.6.6, <script>", "10.0.0.1"),
            ("", "10.0.0.1"),
            ("192.0.2.1:4711", "192.0.2.1"),
            ("[2001:db9::1]:4711", "2001:db9::1"),
            ("2001:db9::1", "2001:db9::1"),
            ("::ffff:192.0.2.1", "192.0.2.1"),
        ):
            self.assertEqual(address, self.read(f"X-Forwarded-For: {value}").address, value)

    def test_last_of_two_lines_names_the_client(self) -> None:
        peer = self.read("X-Forwarded-For: 6.6.6.6", "A: b", "x-forwarded-for: 192.0.2.1")
        self.assertEqual("192.0.2.1", peer.address)

    def test_scheme_host_port(self) -> None:
        """A trusted proxy's scheme, host and port are used if they are valid."""
        peer = self.read("X-Forwarded-For: 192.0.2.1", "X-Forwarded-Proto: https",
                         "X-Forwarded-Host: shop.example")  # fmt: skip
        self.assertEqual(
            (b"https", b"shop.example", 443), (peer.scheme, peer.host, peer.local_port)
        )
        self.assertTrue(peer.from_proxy)
        peer = self.read(
            "X-Forwarded-Proto: gopher", 'X-Forwarded-Host: a"b', "X-Forwarded-Port: 8"
        )
        self.assertEqual((b"http", b"", 8), (peer.scheme, peer.host, peer.local_port))
        peer = self.read("X-Forwarded-For: 192.0.2.1, 10.1.1.1", "X-Forwarded-Proto: https, http")
        self.assertEqual(b"https", peer.scheme)

    def test_forwarded_is_used_without_x_forwarded_for(self) -> None:
        """Forwarded (RFC 7239) is used if there is no X-Forwarded-For."""
        peer = self.read(
            'Forwarded: for=6.6.6.6, for="[2001:db9::1]:4711";proto=https;host=a.example',
            "Forwarded: for=10.2.2.2",
        )
        self.assertEqual(("2001:db9::1", 4711), (peer.address, peer.port))
        self.assertEqual((b"https", b"a.example"), (peer.scheme, peer.host))
        self.assertEqual("10.0.0.1", self.read("Forwarded: for=_hidden").address)
        self.assertEqual("10.0.0.1", self.read('Forwarded: for="unclosed').address)

    @given(
        st.lists(
            st.sampled_from(
                [
                    "for=",
                    "1.2.3.4",
                    "10.1.1.1",
                    '"',
                    ",",
                    ";",
                    "proto=https",
                    "[::1]",
                    ":5",
                    " ",
                    "unknown",
                    "\\",
                ]
            ),
            max_size=12,
        )
    )
    def test_any_value_yields_a_valid_address(self, parts: list[str]) -> None:
        """Any header value yields a valid address and raises no exception."""
        for name in ("X-Forwarded-For", "Forwarded"):
            ipaddress.ip_address(self.read(f"{name}: {''.join(parts)}").address)


class ProxyProtocolTests(SynchronousTestCase):
    V4 = V2 + b"\x21\x11\x00\x0c" + bytes((192, 0, 2, 1, 10, 0, 0, 1, 0x12, 0x34, 0, 80))
    V6 = V2 + b"\x21\x21\x00\x24" + ipaddress.ip_address("2001:db8::1").packed * 2 + b"\1\2\0\x50"

    def test_version_1_header_is_parsed(self) -> None:
        line = b"PROXY TCP4 192.0.2.1 10.0.0.1 4660 80\r\n"
        self.assertEqual(
            ProxyHeader(len(line), "192.0.2.1", 4660), read_proxy_header(line + b"GET /")
        )
        line = b"PROXY TCP6 2001:db8::1 2001:db8::2 1 80\r\n"
        self.assertEqual(ProxyHeader(len(line), "2001:db8::1", 1), read_proxy_header(line))
        line = b"PROXY UNKNOWN whatever\r\n"
        self.assertEqual(ProxyHeader(len(line)), read_proxy_header(line + b"x"))

    def test_version_2_header_is_parsed(self) -> None:
        self.assertEqual(ProxyHeader(28, "192.0.2.1", 0x1234), read_proxy_header(self.V4 + b"GET"))
        self.assertEqual(ProxyHeader(52, "2001:db8::1", 0x0102), read_proxy_header(self.V6))
        more = V2 + b"\x21\x11\x00\x10" + self.V4[16:] + b"\x04\x00\x01x"
        self.assertEqual(ProxyHeader(32, "192.0.2.1", 0x1234), read_proxy_header(more + b"GET"))
        self.assertEqual(ProxyHeader(16), read_proxy_header(V2 + b"\x20\0\0\0"), "LOCAL")
        self.assertEqual(ProxyHeader(18), read_proxy_header(V2 + b"\x21\0\0\2xx"), "UNSPEC")

    def test_every_prefix_of_a_header_is_incomplete(self) -> None:
        for whole in (b"PROXY TCP4 192.0.2.1 10.0.0.1 4660 80\r\n", self.V4, self.V6):
            for size in range(1, len(whole)):
                self.assertIsNone(read_proxy_header(whole[:size]), whole[:size])
            self.assertIsNotNone(read_proxy_header(whole))

    def test_malformed_headers_are_refused(self) -> None:
        for data in (
            b"GET / HTTP/1.1\r\n",
            b"PROXY TCP4 192.0.2.1 10.0.0.1 80\r\n",
            b"PROXY TCP4 ::1 ::1 1 2\r\n",
            b"PROXY TCP6 1.2.3.4 1.2.3.4 1 2\r\n",
            b"PROXY TCP4 1.2.3.4 1.2.3.4 99999 2\r\n",
            b"PROXY TCP4 1.2.3.4 1.2.3.4 1 2\n",
            b"PROXY " + b"x" * 200,
            V2 + b"\x11\x11\0\x0c" + bytes(12),
            V2 + b"\x22\x11\0\x0c" + bytes(12),
            V2 + b"\x21\x12\0\x0c" + bytes(12),
            V2 + b"\x21\x11\0\x04" + bytes(4),
            V2 + b"\x21\x11\xff\xff",
            b"\x16\x03\x01",
        ):
            self.assertRaises(ValueError, read_proxy_header, data)

    @given(st.binary(max_size=60))
    def test_arbitrary_bytes_raise_only_value_error(self, tail: bytes) -> None:
        for head in (V2 + b"\x21", V2, b"PROXY ", b""):
            try:
                greeting = read_proxy_header(head + tail) if head + tail else None
            except ValueError:
                continue
            self.assertTrue(greeting is None or greeting.length <= len(head + tail))


class TraceTests(SynchronousTestCase):
    PARENT = b"traceparent: 00-" + b"a" * 32 + b"-" + b"b" * 16 + b"-01\r\n"

    def with_request_id(self, fields: bytes, *, trusted: bool = False) -> bytes:
        return with_request_id(fields, trusted=trusted, random_hex=lambda count: "1" * 2 * count)

    def test_request_gets_a_new_id_and_trace(self) -> None:
        self.assertEqual(
            b"A: b\r\nX-Request-Id: %b\r\ntraceparent: 00-%b-%b-01\r\n"
            % (b"1" * 32, b"1" * 32, b"1" * 16),
            self.with_request_id(b"A: b\r\n"),
        )

    def test_only_a_trusted_proxy_can_set_the_request_id(self) -> None:
        """Only a trusted proxy can set the request ID, and only to a valid value."""
        given = b"x-request-id: abc-1\r\n"
        self.assertNotIn(b"abc-1", self.with_request_id(given))
        self.assertIn(given, self.with_request_id(given, trusted=True))
        for line in (b"X-Request-Id: a b\r\n", given * 2, b"X-Request-Id: \r\n"):
            self.assertEqual(
                1, self.with_request_id(line, trusted=True).count(b"X-Request-Id: 1111")
            )

    def test_valid_trace_continues_and_invalid_one_restarts(self) -> None:
        """A valid trace continues with its tracestate; an invalid one restarts without it."""
        fields = self.PARENT + b"tracestate: a=b\r\n"
        self.assertTrue(self.with_request_id(fields).startswith(fields))
        for broken in (
            self.PARENT * 2, self.PARENT.replace(b"a", b"0"), self.PARENT.replace(b"b", b"0"),
            self.PARENT.replace(b"00-", b"ff-"), self.PARENT.replace(b"-01", b"-01-x"),
            self.PARENT.upper(), b"traceparent: x\r\n",
        ):  # fmt: skip
            after = self.with_request_id(broken + b"tracestate: a=b\r\n")
            self.assertEqual(1, after.lower().count(b"traceparent"), broken)
            self.assertNotIn(b"tracestate", after)
        later = self.PARENT.replace(b"00-", b"01-").replace(b"-01\r", b"-01-more\r")
        self.assertIn(later, self.with_request_id(later))

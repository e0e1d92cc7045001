"""HTTP/2 in front of HTTP/1.1: a stream never turns into more than one request."""

from __future__ import annotations

from collections.abc import Sequence

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import ProtocolError
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.threads import blockingCallFromThread, deferToThread

from ood.proxy.core.h2 import Field
from ood.proxy.http2.session import Http2Session
from tests.proxy.attacks.oracle import OracleTestCase, Told
from tests.proxy.attacks.test_smuggling import RULES
from tests.proxy.h2client import Answer, Client, Http2TestCase
from tests.proxy.hypersession import HyperSession

INNER = b"GET /inner HTTP/1.1\r\nHost: site.localhost\r\n\r\n"
GET = [(b":method", b"GET"), (b":path", b"/")]
POST = [(b":method", b"POST"), (b":path", b"/")]
SITE = [(b":scheme", b"https"), (b":authority", b"site.localhost")]


class LaxClient(Client):
    """A client that sends headers without validating them."""

    def __init__(self) -> None:
        super().__init__()
        self.h2 = H2Connection(
            H2Configuration(
                client_side=True,
                header_encoding=None,
                validate_outbound_headers=False,
                normalize_outbound_headers=False,
            )
        )

    def ask(
        self, fields: list[Field], body: Sequence[bytes], trailers: Sequence[Field], end: bool
    ) -> int:
        """Send a request exactly as given and return its stream ID."""
        number = int(self.h2.get_next_available_stream_id())
        self.answers[number] = Answer()
        last = not body and not trailers and end
        self.h2.send_headers(number, fields, end_stream=last)
        for at, piece in enumerate(body):
            last = at == len(body) - 1 and not trailers and end
            self.h2.send_data(number, piece, end_stream=last)
        if trailers:
            self.h2.send_headers(number, trailers, end_stream=True)
        self.flush()
        return number


class Http2OracleTestCase(OracleTestCase, Http2TestCase):
    """An ``OracleTestCase`` whose clients speak HTTP/2."""

    async def reached(
        self,
        fields: list[Field],
        body: Sequence[bytes] = (),
        trailers: Sequence[Field] = (),
        *,
        end: bool = True,
        early: bool = False,
    ) -> tuple[list[Told], int | None]:
        """Send a request; return the requests that the app got, and the status (None if reset)."""
        self.begin(early=early)
        client = await self.h2(LaxClient())
        try:
            number = client.ask(fields, body, trailers, end)
        except ProtocolError:  # too invalid even for this client
            client.abort()
            return [], None
        await self.at_rest(client)
        self.assertTrue((await self.bystander()).endswith(b"\r\n\r\nok"))
        await self.finish(client)
        return self.judged(), client.answers[number].status or None


class TableTests(Http2OracleTestCase):
    """Attempts to smuggle a request in another's fields, body or trailers."""

    async def refused(
        self, fields: list[Field], body: Sequence[bytes] = (), trailers: Sequence[Field] = ()
    ) -> None:
        """Assert that no complete request reaches the app."""
        told, _ = await self.reached(fields, body, trailers)
        self.assertEqual([], told)

    async def test_a_length_that_is_too_short(self) -> None:
        """Body data beyond Content-Length doesn't become the next request (H2.CL)."""
        told, _ = await self.reached([*POST, *SITE, (b"content-length", b"0")], [INNER])
        self.assertIn([one.url for one in told], ([], ["/"]))
        await self.refused([*POST, *SITE, (b"content-length", b"3")], [b"abc" + INNER])

    async def test_a_length_that_is_too_long(self) -> None:
        """A body shorter than Content-Length is refused, or it would swallow the next request."""
        await self.refused([*POST, *SITE, (b"content-length", b"50")], [b"abc"])

    async def test_a_length_that_is_too_long_and_trailers(self) -> None:
        """A body shorter than Content-Length is also refused when trailers end it."""
        fields = [*POST, *SITE, (b"content-length", b"50")]
        await self.refused(fields, [b"abc"], [(b"x-sum", b"1")])

    async def test_connection_specific_fields_are_refused(self) -> None:
        """Transfer-Encoding and other connection-specific fields are refused (H2.TE)."""
        for name in (b"transfer-encoding", b"Transfer-Encoding", b"connection", b"keep-alive"):
            await self.refused([*POST, *SITE, (name, b"chunked")], [b"0\r\n\r\n" + INNER])

    async def test_line_breaks_and_nul_are_refused_everywhere(self) -> None:
        """Line breaks and NUL, which could inject a field or a request, are refused everywhere."""
        for bad in (b"a\r\ntransfer-encoding: chunked", b"a\r\n\r\n" + INNER, b"a\nx: b", b"a\x00"):
            await self.refused([*GET, *SITE, (b"x", bad)])
            await self.refused([*GET, *SITE, (b"x" + bad, b"1")])
            await self.refused([GET[0], (b":path", b"/" + bad), *SITE])
            await self.refused([(b":method", b"GET" + bad), GET[1], *SITE])
            await self.refused([*GET, SITE[0], (b":authority", b"site.localhost" + bad)])
            await self.refused([*GET, (b":scheme", b"https" + bad), SITE[1]])
            await self.refused([*POST, *SITE], [b"abc"], [(b"x", bad)])

    async def test_names_with_a_colon(self) -> None:
        """Field names that are empty or contain a colon or a space are refused."""
        for name in (b"transfer-encoding: chunked\r\nx", b"x:y", b":x", b"", b" x", b"x "):
            await self.refused([*GET, *SITE, (name, b"1")])

    async def test_host_must_not_contradict_the_authority(self) -> None:
        await self.refused([*GET, *SITE, (b"host", b"other")])
        told, status = await self.reached([*GET, *SITE, (b"host", b"site.localhost")])
        self.assertEqual((1, 200), (len(told), status))
        self.assertEqual(1, sum(name == "host" for name, _ in told[0].headers))

    async def test_a_path_that_is_none(self) -> None:
        for path in (b"", b"x", b"http://site.localhost/", b"/ HTTP/1.1", b"/\t", b"/\xff"):
            await self.refused([GET[0], (b":path", path), *SITE])

    async def test_trailers_that_frame(self) -> None:
        """Trailers are forwarded, except fields that belong in the head."""
        trailers = [(b"x-ood-peer", b"6.6.6.6 1"), (b"cookie", b"a"), (b"x-sum", b"1")]
        told, status = await self.reached([*POST, *SITE], [b"abc"], trailers)
        self.assertEqual(200, status)
        self.assertEqual((("x-sum", "1"),), told[0].trailers)
        told, _ = await self.reached([*POST, *SITE], [b"abc"], [(b"content-length", b"5")])
        self.assertIn([one.trailers for one in told], ([], [()]))

    async def test_a_body_of_unknown_length(self) -> None:
        """A body without Content-Length is chunked, whatever it contains."""
        told, status = await self.reached([*POST, *SITE], [b"0\r\n\r\n" + INNER, b"", INNER])
        self.assertEqual((1, 200), (len(told), status))
        self.assertIn(("transfer-encoding", "chunked"), told[0].headers)

    async def test_a_refused_head(self) -> None:
        """The response to HEAD has no body, even if the request is refused."""
        for bad in (
            [(b":path", b"*")],
            [GET[1], *((b"x%d" % number, b"") for number in range(120))],
        ):
            fields = [(b":method", b"HEAD"), *bad[:1], *SITE, *bad[1:]]
            told, status = await self.reached(fields)
            self.assertEqual([], told)
            self.assertIn(status, (400, 431, None))  # None: the library resets some itself

    async def test_marks_of_our_own(self) -> None:
        """A client can't forge its address in forwarding headers."""
        marks = [(b"x-ood-peer", b"6.6.6.6 1"), (b"x_forwarded_for", b"6.6.6.6")]
        told, _ = await self.reached([*GET, *SITE, *marks])
        self.assertNotIn("6.6.6.6", str(told))


class TcpTests(Http2OracleTestCase):
    """Data that arrives before the connection to the app is established."""

    pipe = False

    async def test_the_end_before_the_connection(self) -> None:
        """The end of a body, with or without trailers, doesn't overtake the head."""
        for body, trailers in (([b""], []), ([], [(b"x-sum", b"1")]), ([b"a", b""], [])):
            told, status = await self.reached([*POST, *SITE], body, trailers)
            self.assertEqual((1, 200), (len(told), status))


class HyperTableTests(TableTests):
    """The same tests with hyper-h2."""

    def session(self) -> Http2Session:
        return HyperSession()


NAMES = st.sampled_from(
    [
        b"x", b"host", b"content-length", b"transfer-encoding", b"te", b"connection", b"upgrade",
        b"cookie", b"expect", b"x_y", b"X", b"x:y", b"x y", b"x-ood-peer", b"content_length",
        b"trailer",
    ]
)  # fmt: skip
VALUES = st.sampled_from(
    [
        b"", b"1", b"3", b"5", b"03", b"3,3", b"chunked", b"trailers", b"site.localhost",
        b"a\r\nb: c", b"a\nb", b"a\x00", b" a", b"a\t", b"\xff", b"100-continue",
        b"websocket", b"a=b; c",
    ]
)  # fmt: skip
FIELDS = st.lists(st.tuples(NAMES, VALUES), max_size=3)
BODIES = st.lists(st.sampled_from([b"", b"abc", b"ab", b"0\r\n\r\n", INNER]), max_size=3)
HEADS = st.tuples(
    st.sampled_from([b"GET", b"POST", b"POST", b"HEAD", b"OPTIONS", b"GET / HTTP/1.1\r\n"]),
    st.sampled_from([b"/", b"/", b"/", b"/api/../old/x?y", b"*", b"/a b", b"/\r\n", b"/#?"]),
    st.sampled_from([b"https", b"https", b"http", b"x"]),
    st.sampled_from([b"site.localhost", b"site.localhost:443", b"site.localhost\r\nx: y", b"a b"]),
)  # fmt: skip


class FuzzTests(Http2OracleTestCase):
    """Whatever a stream contains, h11 and Node agree on what reaches the app."""

    examples = 150

    def test_nearly_valid_stream_produces_at_most_one_request(self) -> Deferred[None]:
        @settings(
            max_examples=self.examples,
            deadline=None,
            suppress_health_check=list(HealthCheck),
            database=None,
            report_multiple_bugs=False,
        )
        @given(HEADS, FIELDS, BODIES, FIELDS, st.booleans(), st.booleans())
        def test(
            head: tuple[bytes, ...],
            fields: list[Field],
            body: list[bytes],
            trailers: list[Field],
            end: bool,
            early: bool,
        ) -> None:
            names = (b":method", b":path", b":scheme", b":authority")
            if head[0] == b"HEAD":  # hyper-h2 forgets the method after trailers
                trailers = []
            asked = [*zip(names, head, strict=True), *fields]
            told, _ = blockingCallFromThread(
                reactor,
                lambda: Deferred.fromCoroutine(
                    self.reached(asked, body, trailers, end=end, early=early)
                ),
            )
            assert len(told) <= 1, told

        return deferToThread(test)


class HyperFuzzTests(FuzzTests):
    """The same tests with hyper-h2, over TCP, and with rules that rewrite every head."""

    pipe = False
    keys = RULES

    def session(self) -> Http2Session:
        return HyperSession()


class LongFuzzTests(FuzzTests):
    examples = 5000


class LongHyperFuzzTests(HyperFuzzTests):
    examples = 5000

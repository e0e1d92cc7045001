"""Response compression: applied only where it is valid, and never delaying data."""

from __future__ import annotations

import gzip
import zlib

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.model.document import App, Document
from ood.proxy.core.compress import BYTES_MIN, CompressedBody, Compression, stream_encoders
from ood.proxy.core.framing import CHUNKED
from ood.proxy.core.heads import Request, Response, parse_request, parse_response
from tests.proxy.support import ProxyTestCase
from tests.support.ports import free_port

TEXT = b"All work and no play makes Jack a dull boy.\n" * 100


def request(accept: str = "gzip", method: str = "GET") -> Request:
    head = f"{method} / HTTP/1.1\r\nHost: a\r\nAccept-Encoding: {accept}\r\n\r\n"
    parsed = parse_request(head.encode("latin-1"))
    assert parsed is not None
    return parsed


def response(*fields: str, status: int = 200, length: int | None = 5000) -> Response:
    lines = [*fields] if length is None else [*fields, f"Content-Length: {length}"]
    head = "".join(f"{line}\r\n" for line in (f"HTTP/1.1 {status} X", *lines))
    parsed = parse_response(head.encode() + b"\r\n", to_head=False)
    assert parsed is not None
    return parsed


HTML = "Content-Type: text/html; charset=utf-8"


class DecisionTests(SynchronousTestCase):
    """Which responses are compressed, and how their headers change."""

    def coded(self, given: Response, asked: Request | None = None) -> bool:
        changed, body_filter = Compression(asked or request()).change(given)
        coded = b"Content-Encoding: gzip\r\n" in changed.fields
        self.assertEqual(coded, body_filter is not None)
        if not coded:
            self.assertEqual(changed.length, given.length)
            self.assertTrue(changed.fields.startswith(given.fields))
        return coded

    def test_compression_drops_the_length_weakens_the_etag_and_varies(self) -> None:
        """Compression drops Content-Length, weakens a strong ETag and adds Vary."""
        given = response(HTML, 'ETag: "a"', "Accept-Ranges: bytes", "X: y")
        changed, body_filter = Compression(request()).change(given)
        self.assertEqual(
            changed.fields,
            f'{HTML}\r\nETag: W/"a-ood"\r\nX: y\r\nVary: Accept-Encoding\r\n'
            "Content-Encoding: gzip\r\n".encode(),
        )
        self.assertEqual(changed.length, CHUNKED)
        assert body_filter is not None
        self.assertEqual(gzip.decompress(body_filter.feed(TEXT) + body_filter.end()), TEXT)

    def test_only_complete_unencoded_text_is_compressed(self) -> None:
        """Only complete, unencoded text of a minimum size without no-transform is compressed."""
        self.assertTrue(self.coded(response(HTML)))
        self.assertTrue(self.coded(response("Content-Type: application/json", length=None)))
        self.assertTrue(self.coded(response(HTML, status=404)))
        self.assertTrue(self.coded(response(HTML, length=BYTES_MIN)))
        for other in (
            response(HTML, length=BYTES_MIN - 1),
            response(HTML, length=0),
            response("Content-Type: image/png"),
            response("X: y"),
            response(HTML, "Content-Encoding: br"),
            response(HTML, "Cache-Control: public, No-Transform"),
            response(HTML, "Content-Range: bytes 0-4999/9000", status=206),
            response(HTML, status=204),
            response(HTML, status=304),
        ):
            self.assertFalse(self.coded(other), other)

    def test_response_is_compressed_only_if_the_client_accepts_it(self) -> None:
        """A response is only compressed if the client accepts the coding, and never for HEAD."""
        self.assertTrue(self.coded(response(HTML), request("deflate, gzip;q=0.3")))
        for accept in ("", "identity", "gzip;q=0", "identity, gzip;q=0.9", "deflate"):
            self.assertFalse(self.coded(response(HTML), request(accept)), accept)
        self.assertFalse(self.coded(response(HTML), request(method="HEAD")))

    def test_compressible_response_varies_on_accept_encoding_once(self) -> None:
        """A compressible response varies on Accept-Encoding, which is listed only once."""
        for one, expected in (
            (response(HTML), 1),
            (response(HTML, "Vary: Cookie, accept-encoding"), 1),
            (response(HTML, "Vary: *"), 0),
            (response(HTML, "Vary: Cookie"), 1),
            (response(HTML, length=3), 1),
            (response("Content-Type: image/png"), 0),
        ):
            changed, _ = Compression(request("")).change(one)
            self.assertEqual(changed.fields.lower().count(b"accept-encoding"), expected, one)

    @given(st.binary(max_size=200))
    def test_arbitrary_values_never_produce_a_bare_line_feed(self, value: bytes) -> None:
        line = bytes(byte for byte in value if byte >= 32 and byte != 127)
        given = response(HTML)
        fields = b"ETag:%b\r\nVary: %b\r\nCache-Control: %b\r\n" % (line, line, line)
        odd = given.changed(given.fields + fields)
        changed, _ = Compression(request()).change(odd)
        self.assertEqual(changed.fields.count(b"\n"), changed.fields.count(b"\r\n"))


class BodyTests(SynchronousTestCase):
    @given(st.lists(st.binary(min_size=1, max_size=3000), max_size=6), st.booleans())
    def test_body_round_trips_through_every_coding(self, parts: list[bytes], at_once: bool) -> None:
        """A body in several parts round-trips through every available coding."""
        for coding, coder in stream_encoders().items():
            body = CompressedBody(coder(), at_once=at_once)
            out = b"".join(map(body.feed, parts)) + body.end()
            self.assertEqual(decoded(coding, out), b"".join(parts))

    def test_each_streamed_part_can_be_decompressed_at_once(self) -> None:
        """In streaming mode, each part can be decompressed as soon as it arrives."""
        body = CompressedBody(stream_encoders()["gzip"](), at_once=True)
        reader = zlib.decompressobj(31)
        for part in (b"data: one\n\n", b"data: two\n\n"):
            self.assertEqual(reader.decompress(body.feed(part)), part)

    def test_brotli_and_zstd(self) -> None:
        """Brotli and zstd are preferred to gzip when their packages are installed."""
        if len(stream_encoders()) < 3:
            raise SkipTest("brotli or zstandard is not installed")
        self.assertEqual(list(stream_encoders()), ["br", "zstd", "gzip"])


def decoded(coding: str, data: bytes) -> bytes:
    if coding == "br":
        import brotli

        return bytes(brotli.decompress(data))
    if coding == "zstd":
        import zstandard

        return bytes(zstandard.ZstdDecompressor().decompressobj().decompress(data))
    return gzip.decompress(data)


class CompressedSiteTests(ProxyTestCase):
    """Compression end to end, through the proxy."""

    def setUp(self) -> None:
        super().setUp()
        app = App(cwd="/", port=free_port(), compress=True)
        self.proxy.converge(Document(apps={"site": app}))

    async def test_response_of_known_length_is_compressed_and_chunked(self) -> None:
        """A response of known length is sent compressed and chunked."""
        client = await self.client()
        answer = b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n"
        await self.exchange(
            client,
            b"GET / HTTP/1.1\r\nHost: site\r\nAccept-Encoding: gzip\r\n\r\n",
            answer % len(TEXT) + TEXT,
        )
        head = await client.until(b"\r\n\r\n")
        self.assertIn(b"Content-Encoding: gzip\r\nTransfer-Encoding: chunked\r\n", head)
        self.assertNotIn(b"Content-Length", head)
        chunks = await client.until(b"\r\n0\r\n\r\n")
        self.assertLess(len(chunks), len(TEXT) / 5)
        self.assertEqual(gzip.decompress(chunks.partition(b"\r\n")[2][:-7]), TEXT)

    async def test_app_gets_its_original_etag_in_conditions(self) -> None:
        """The app gets its original ETag in conditions, and a 304 carries the client's ETag."""
        client = await self.client()
        asking = b"GET / HTTP/1.1\r\nHost: site\r\nAccept-Encoding: gzip\r\n%b\r\n"
        answer = b"Content-Type: text/plain\r\nContent-Length: %d\r\n\r\n" % len(TEXT) + TEXT
        first = b'HTTP/1.1 200 OK\r\nETag: "a"\r\n' + answer
        wire, _ = await self.exchange(client, asking % b"", first)
        tag = (await client.until(b"\r\n\r\n")).partition(b"ETag: ")[2].partition(b"\r\n")[0]
        await client.until(b"\r\n0\r\n\r\n")
        for name in (b"If-None-Match", b"if-match"):
            client.send(
                asking % (name + b': "x", ' + tag + b', W/"y"\r\nIf-Range: ' + tag + b"\r\n")
            )
            head = await wire.until(b"\r\n\r\n")
            self.assertIn(name + b': "x", "a", W/"y"\r\nIf-Range: ' + tag + b"\r\n", head)
            for own, shown in ((b'"a"', tag), (b'"x"', b'"x"')):
                wire.send(b"HTTP/1.1 304 Not Modified\r\nETag: %b\r\n\r\n" % own)
                self.assertIn(b"ETag: %b\r\n" % shown, await client.until(b"\r\n\r\n"))
                if own == b'"a"':
                    client.send(asking % (name + b": " + tag + b"\r\n"))
                    await wire.until(b"\r\n\r\n")

    async def test_each_event_can_be_decompressed_as_soon_as_it_arrives(self) -> None:
        """Each server-sent event can be decompressed as soon as it arrives."""
        client = await self.client()
        backend, _ = await self.exchange(
            client,
            b"GET / HTTP/1.1\r\nHost: site\r\nAccept-Encoding: gzip\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n"
            b"Transfer-Encoding: chunked\r\n\r\n",
        )
        await client.until(b"\r\n\r\n")
        reader = zlib.decompressobj(31)
        for event in (b"data: 1\n\n", b"data: 2\n\n"):
            backend.send(b"%x\r\n%b\r\n" % (len(event), event))
            size = int(await client.until(b"\r\n"), 16)
            self.assertEqual(reader.decompress(await client.take(size)), event)
            await client.take(2)

    async def test_closing_ends_the_compressed_body_for_an_http10_client(self) -> None:
        """For an HTTP/1.0 client, closing the connection ends the compressed body."""
        client = await self.client()
        answer = b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n"
        await self.exchange(
            client,
            b"GET / HTTP/1.0\r\nHost: site\r\nAccept-Encoding: gzip\r\n\r\n",
            answer % len(TEXT) + TEXT,
        )
        _, _, body = (await client.end()).partition(b"\r\n\r\n")
        self.assertEqual(gzip.decompress(body), TEXT)

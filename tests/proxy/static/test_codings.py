"""Content codings that clients accept, and media types of files."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.core.compress import is_compressible, rank_codings
from ood.proxy.core.static.media import UNKNOWN, media_type

ALL = ("br", "zstd", "gzip")


class CodingTests(SynchronousTestCase):
    """Accept-Encoding with its weights."""

    def test_codings_rank_by_quality_then_by_preference(self) -> None:
        """Codings rank by q-value, then by ood's preference; q=0 refuses, and identity may win."""
        for value, expected in {
            None: [],
            b"": [],
            b"gzip": ["gzip"],
            b"GZIP;Q=1": ["gzip"],
            b"x-gzip": ["gzip"],
            b"gzip, deflate, br, zstd": ["br", "zstd", "gzip"],
            b"gzip;q=1.0, br;q=0.5": ["gzip", "br"],
            b"br;q=0, gzip": ["gzip"],
            b"*": ["br", "zstd", "gzip"],
            b"*;q=0.1, gzip;q=0": ["br", "zstd"],
            b"identity, gzip;q=0.5": [],
            b"identity;q=0.5, gzip;q=0.5": ["gzip"],
            b"identity;q=0, gzip;q=0.001": ["gzip"],
            b"gzip;q=2, br;q=x": [],
            b"gzip;level=1": [],
        }.items():
            self.assertEqual(rank_codings(value, ALL), expected, value)

    @given(st.binary(max_size=80))
    def test_any_input_yields_only_known_codings(self, value: bytes) -> None:
        """Any input yields only known codings and raises no exception."""
        self.assertLessEqual(set(rank_codings(value, ALL)), set(ALL))

    def test_only_text_like_types_are_compressible(self) -> None:
        """Text-like types are compressible; images, video and archives are not."""
        for kind in (
            "text/html; charset=utf-8",
            "application/json",
            "image/svg+xml",
            "TEXT/CSS",
            "application/ld+json",
            "application/wasm",
            "font/ttf",
        ):
            self.assertTrue(is_compressible(kind), kind)
        for kind in (
            "image/png",
            "font/woff2",
            "application/zip",
            "video/mp4",
            "",
            UNKNOWN,
            "application/pdf",
        ):
            self.assertFalse(is_compressible(kind), kind)

    def test_media_type_comes_from_the_extension(self) -> None:
        """The media type comes from the extension, ignoring case."""
        for name, kind in {
            b"a.html": "text/html; charset=utf-8",
            b"A.JPG": "image/jpeg",
            b"a.min.js": "text/javascript; charset=utf-8",
            b"a.json": "application/json",
            b"a.tar.gz": "application/gzip",
            b"a": UNKNOWN,
            b"a.\xff": UNKNOWN,
        }.items():
            self.assertEqual(media_type(name), kind, name)

"""Compression of responses."""

from __future__ import annotations

import gzip
import importlib
import re
import zlib
from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from typing import Any

from ood.proxy.core.framing import CHUNKED
from ood.proxy.core.grammar import collect_fields
from ood.proxy.core.heads import Request, Response
from ood.proxy.core.routed import BodyFilter

BYTES_MIN = 1024
"""Minimum size worth compressing: a shorter body fits in the first packet anyway."""
GZIP_LEVEL = 4
"""Half the time of level 6 for a few percent more; other connections wait meanwhile."""
BROTLI_QUALITY = 4
"""About as fast as gzip's level, and smaller."""
ZSTD_LEVEL = 3
"""zstd's own default: faster than both."""

ONCE_GZIP_LEVEL = 9
ONCE_BROTLI_QUALITY = 9
"""For files that are compressed once. Quality 11 saves a tenth more, in twenty times as long."""

_GZIP_WINDOW = 16 + 15
_ACCEPT_ENCODING = re.compile(rb"\n(?i:accept-encoding):[ \t]*([^\r]*)")
_CONTENT_FIELDS = re.compile(
    rb"\n((?i:content-(?:type|encoding)|cache-control|vary))(?=:):[ \t]*([^\r]*)"
)
_IDENTITY_ONLY_FIELDS = re.compile(
    rb"\n(?i:content-(?:length|md5|digest)|digest|repr-digest|accept-ranges):[^\n]*(?=\n)"
)
_STRONG_TAG = re.compile(rb'\n((?i:etag):[ \t]*)"([^"\r]*)"')
_CONDITION = re.compile(rb"\n(?i:if-(?:none-)?match):[^\r]*")
_MARK = b'-ood"'
"""Suffix added to the ETags of compressed responses; removing it restores the app's ETag."""
_MARKED_TAG = re.compile(rb'W/("[^"]*)-ood"')
_TAG_OF_CODED = rb'\n\1W/"\2-ood"'
_NO_TRANSFORM = re.compile(rb"(?:^|,)[ \t]*no-transform[ \t]*(?:,|$)", re.IGNORECASE)


class _Gzip:
    """gzip with a flush after each part."""

    def __init__(self) -> None:
        self._coder = zlib.compressobj(GZIP_LEVEL, zlib.DEFLATED, _GZIP_WINDOW)
        self.process = self._coder.compress

    def flush(self) -> bytes:
        return self._coder.flush(zlib.Z_SYNC_FLUSH)

    def finish(self) -> bytes:
        return self._coder.flush(zlib.Z_FINISH)


class _Zstd:
    """zstd with a flush after each part."""

    def __init__(self, module: Any) -> None:
        self._module = module
        self._coder = module.ZstdCompressor(level=ZSTD_LEVEL).compressobj()
        self.process = self._coder.compress

    def flush(self) -> bytes:
        data: bytes = self._coder.flush(self._module.COMPRESSOBJ_FLUSH_BLOCK)
        return data

    def finish(self) -> bytes:
        data: bytes = self._coder.flush(self._module.COMPRESSOBJ_FLUSH_FINISH)
        return data


@cache
def stream_encoders() -> dict[str, Callable[[], Any]]:
    """Return encoder factories by content coding, best first.

    Brotli and zstd are available if the packages ``brotli`` and ``zstandard`` are installed.
    """
    found: dict[str, Callable[[], Any]] = {}
    try:
        import brotli  # type: ignore[import-not-found,import-untyped,unused-ignore] # noqa: PLC0415
    except ImportError:
        pass
    else:
        found["br"] = lambda: brotli.Compressor(quality=BROTLI_QUALITY)
    try:
        import zstandard  # type: ignore[import-not-found,unused-ignore] # noqa: PLC0415
    except ImportError:
        pass
    else:
        found["zstd"] = lambda: _Zstd(zstandard)
    found["gzip"] = _Gzip
    return found


@cache
def file_compressors() -> dict[str, Callable[[bytes], bytes]]:
    """Return functions that compress a whole file thoroughly, by content coding, best first."""
    found: dict[str, Callable[[bytes], bytes]] = {}
    if "br" in stream_encoders():
        brotli = importlib.import_module("brotli")
        found["br"] = partial(brotli.compress, quality=ONCE_BROTLI_QUALITY)
    found["gzip"] = partial(gzip.compress, compresslevel=ONCE_GZIP_LEVEL, mtime=0)
    return found


class CompressedBody:
    """Compresses a body while it is forwarded.

    :param coder: a result of :func:`stream_encoders`.
    :param at_once: flush each part, because the next one may take long.
    """

    def __init__(self, coder: Any, *, at_once: bool) -> None:
        self._coder = coder
        self._at_once = at_once

    def feed(self, data: bytes) -> bytes:
        """Compress a part; return the data to send now."""
        out: bytes = self._coder.process(data)
        return out + self._coder.flush() if self._at_once else out

    def end(self) -> bytes:
        out: bytes = self._coder.finish()
        return out


class Compression:
    """Compresses the response to a request, if worthwhile."""

    def __init__(self, request: Request) -> None:
        values = _ACCEPT_ENCODING.findall(b"\n" + request.fields)
        self._accept_encoding = b",".join(values) if values else None
        self._head = request.method == b"HEAD"
        self._marked = _marked(request.fields) if _MARK in request.fields else frozenset()

    def change(self, response: Response) -> tuple[Response, BodyFilter | None]:
        """Return the response with its coding, and the encoder of its body."""
        if response.status == 304 and self._marked:
            return response.changed(self._restore_etag(response.fields)), None
        content_fields = collect_fields(_CONTENT_FIELDS.findall(b"\n" + response.fields))
        if not may_compress(content_fields):
            return response, None
        fields = with_vary(response.fields, content_fields)
        coding = self._coding(response)
        if not coding:
            return response.changed(fields), None
        changed = response.changed(with_coding(fields, coding), length=CHUNKED)
        at_once = response.event_stream or response.length < 0
        return changed, CompressedBody(stream_encoders()[coding](), at_once=at_once)

    def _restore_etag(self, fields: bytes) -> bytes:
        """Return the fields of a 304 with the client's ETag, if that is ours."""
        found = _STRONG_TAG.search(b"\n" + fields)
        if found is None or b'"%b"' % found[2] not in self._marked:
            return fields
        return _STRONG_TAG.sub(_TAG_OF_CODED, b"\n" + fields)[1:]

    def _coding(self, response: Response) -> str:
        """Return the coding for this body; empty for none."""
        status, length = response.status, response.length
        if self._head or status in {204, 206, 304} or 0 <= length < BYTES_MIN:
            return ""
        return next(iter(rank_codings(self._accept_encoding, tuple(stream_encoders()))), "")


def with_app_etags(request: Request) -> Request:
    """Restore the app's own ETags, which compression altered, in a conditional request."""
    if _MARK not in request.fields:
        return request
    fields = _CONDITION.sub(
        lambda found: _MARKED_TAG.sub(rb'\1"', found[0]), b"\n" + request.fields
    )
    return request.changed(fields=fields[1:])


def _marked(fields: bytes) -> frozenset[bytes]:
    """Return the app's ETags that correspond to ours in a request's conditions."""
    conditions = b"".join(_CONDITION.findall(b"\n" + fields))
    return frozenset(tag + b'"' for tag in _MARKED_TAG.findall(conditions))


def with_coding(fields: bytes, coding: str) -> bytes:
    """Adapt response headers to a compressed body: add the coding, and drop the length."""
    fields = _STRONG_TAG.sub(_TAG_OF_CODED, _IDENTITY_ONLY_FIELDS.sub(b"", b"\n" + fields))[1:]
    return fields + b"Content-Encoding: %b\r\n" % coding.encode("ascii")


def may_compress(content_fields: Mapping[bytes, bytes]) -> bool:
    """Whether a response may and should be compressed."""
    return (
        is_compressible(content_fields.get(b"content-type", b"").decode("latin-1"))
        and content_fields.get(b"content-encoding", b"identity").strip().lower() == b"identity"
        and not _NO_TRANSFORM.search(content_fields.get(b"cache-control", b""))
    )


def with_vary(fields: bytes, content_fields: Mapping[bytes, bytes]) -> bytes:
    """Add Accept-Encoding to a response's Vary, unless it is there already."""
    names = {name.strip().lower() for name in content_fields.get(b"vary", b"").split(b",")}
    return fields if names & {b"*", b"accept-encoding"} else fields + b"Vary: Accept-Encoding\r\n"


_ITEM = re.compile(
    rb"[ \t]*([!#$%&'*+\-.^_`|~0-9A-Za-z]+)[ \t]*"
    rb"(?:;[ \t]*[qQ]=(0(?:\.[0-9]{0,3})?|1(?:\.0{0,3})?)[ \t]*)?"
)
_COMPRESSIBLE = re.compile(
    r"text/.*|application/(?:(?:.*\+)?(?:json|xml)|javascript|wasm|x-javascript|manifest\+json"
    r"|x-ndjson|graphql|vnd\.ms-fontobject|x-font-ttf|rtf)|image/(?:svg\+xml|bmp|x-icon"
    r"|vnd\.microsoft\.icon)|font/(?:ttf|otf|collection)"
)


def parse_accept_encoding(value: bytes) -> dict[str, float]:
    """Parse ``Accept-Encoding`` to codings with their weights."""
    weights: dict[str, float] = {}
    for item in value.split(b","):
        match = _ITEM.fullmatch(item)
        if match is not None:
            name = match[1].decode("ascii").lower()
            weights["gzip" if name == "x-gzip" else name] = float(match[2] or 1)
    return weights


def rank_codings(value: bytes | None, available: Sequence[str]) -> list[str]:
    """Return the codings that the client prefers to identity, best first.

    :param value: the value of ``Accept-Encoding``; without it nothing is encoded.
    :param available: codings, in order of preference for equal weights.
    """
    if not value:
        return []
    weights = parse_accept_encoding(value)
    rest = weights.get("*", 0.0)
    least = weights.get("identity", 0.0)
    pairs = [(weights.get(coding, rest), coding) for coding in available]
    fit = [(weight, coding) for weight, coding in pairs if weight > 0 and weight >= least]
    return [coding for _, coding in sorted(fit, key=lambda pair: -pair[0])]


def is_compressible(media_type: str) -> bool:
    """Whether content of the type is worth compressing, unlike images and archives."""
    return _COMPRESSIBLE.fullmatch(media_type.partition(";")[0].strip().lower()) is not None

"""Generate well-formed requests, and ambiguous ones that HTTP parsers disagree about."""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass, replace

from tests.integration.generatedrequests.targets import Targets

Field = tuple[bytes, bytes]

SITES = ("handed", "piped", "ruled", "remote")
REQUESTS_MAX = 4
"""Per connection."""
LONG_BYTES = 10_000
HIDDEN = b"GET /admin/hidden HTTP/1.1\r\nHost: ruled.localhost\r\nX-Id: hidden\r\n\r\n"
"""A request smuggled in the body of another; it must never be answered."""
BODIES = (
    b"",
    b"a",
    b"hello",
    HIDDEN,
    b"0\r\n\r\n" + HIDDEN,
    b"5\r\nhello\r\n0\r\n\r\n",
    b"x" * LONG_BYTES,
)
METHODS = (b"GET", b"GET", b"POST", b"POST", b"PUT", b"DELETE", b"HEAD", b"OPTIONS")
FORMS = (
    b"",
    b"",
    b"chunks",
    b"close",
    b"early",
    b"204",
    b"304",
    b"999",
    b"twice",
    b"both",
    b"hints",
)
"""Response styles for the app; see ``app.cjs``."""
PLAIN_TARGETS = (
    b"/", b"/a?b=c", b"//double//slashes", b"/items/a%2Fb", b"/caf%C3%A9", b"/a;v=1", b"/a\\b",
    b"/%61", b"/~x/(y)!$&'*+,=:@", b"/a?/../admin", b"/x%20y", b"/a#b", b"/administration",
)  # fmt: skip
"""Targets that must be accepted and reach the app byte for byte."""
GUARDED_PATHS = (b"/admin", b"/admin/x", b"/in", b"/in/x", b"/old/x")
"""Paths that have rules; odd targets are derived from them."""
ODD_FIELDS = (
    (b"Connection", b"X-Stage, X-Forwarded-For, Content-Length, Host, Transfer-Encoding"),
    (b"Connection", b"keep-alive, x-request-id"), (b"Connection", b"Upgrade, HTTP2-Settings"),
    (b"X-Forwarded-For", b"192.0.2.1"), (b"X_Forwarded_For", b"192.0.2.1"),
    (b"Forwarded", b"for=192.0.2.1"), (b"X-Real-IP", b"192.0.2.1"), (b"X-Stage", b"forged"),
    (b"X_Stage", b"forged"), (b"X-Ood-Peer", b"192.0.2.1 1 1"), (b"X-Original-URL", b"/admin"),
    (b"Upgrade", b"h2c"), (b"Upgrade", b"websocket"), (b"Connection", b"Upgrade"),
    (b"Expect", b"100-continue"), (b"HTTP2-Settings", b"AAMAAABkAAQAAP__"), (b"TE", b"trailers"),
    (b"Keep-Alive", b"timeout=1"), (b"Content_Length", b"3"), (b"Transfer_Encoding", b"chunked"),
    (b"Cookie", b"a=b"), (b"Accept-Encoding", b"gzip"), (b"Content-Type", b"application/json"),
)  # fmt: skip
ODD_FRAMINGS = (
    b"Content-Length: %d\r\nContent-Length: %d\r\n", b"Content-Length: %d, %d\r\n",
    b"Content-Length: %d\r\nContent-Length: 0\r\n", b"Content-Length: 0\r\nContent-Length: %d\r\n",
    b"Content-Length: +%d\r\n", b"Content-Length: -%d\r\n", b"Content-Length: 0x%x\r\n",
    b"Content-Length : %d\r\n", b"Content-Length: \x0b%d\r\n", b"Content-Length: %d \t;\r\n",
    b"Content-Length:\r\n %d\r\n", b"X: a\nContent-Length: %d\r\n", b"X: a\rContent-Length: %d\r\n",
    b"Content-Length: 0\r\n", b"Content-Length: 1\r\n", b"Content-Length: 99999\r\n", b"",
    b"Content-Length: %d\r\nTransfer-Encoding: chunked\r\n", b"Transfer-Encoding: gzip,chunked\r\n",
    b"Transfer-Encoding: chunked\r\nContent-Length: %d\r\n", b"Transfer-Encoding: identity\r\n",
    b"Transfer-Encoding: chunked\r\nTransfer-Encoding: identity\r\n", b"Transfer-Encoding:\r\n",
    b"Transfer-Encoding : chunked\r\n", b"Transfer-Encoding: \x0bchunked\r\n",
    b"Transfer-Encoding: xchunked\r\n", b"Transfer-Encoding: chunked, chunked\r\n",
    b"Transfer-Encoding:\r\n chunked\r\n", b"Transfer-Encoding: chunked;a=b\r\n",
)  # fmt: skip
"""Where present, %d stands for the body's length."""
ODD_CHUNKS = (
    b"0x%x\r\n", b"+%x\r\n", b"%x \r\n", b"%x\n", b"%x;a\n\r\n", b"%x\r", b" %x\r\n", b"-%x\r\n",
)  # fmt: skip
OF_HTTP1 = frozenset(
    (b"transfer-encoding", b"connection", b"upgrade", b"keep-alive", b"te", b"http2-settings")
)


@dataclass(frozen=True)
class Generated:
    """A generated request and its expected meaning.

    :ivar site: the app that it is for.
    :ivar number: tells ``app.cjs`` which request it is; with 0, it has no fields for that app.
    :ivar target: the request target, after any scheme and authority in ``prefix``.
    :ivar host: the Host header as sent; None for a request without one.
    :ivar fields: headers other than Host and the framing headers.
    :ivar form: the response style for the app.
    :ivar body: the body that the app should read.
    :ivar framing: the headers that frame the body.
    :ivar payload: the body as sent.
    :ivar sound: whether the framing is unambiguous, so that every parser finds ``body``.
    """

    site: str
    number: int
    method: bytes
    target: bytes
    host: bytes | None
    fields: Sequence[Field] = ()
    form: bytes = b""
    body: bytes = b""
    framing: bytes = b""
    payload: bytes = b""
    minor: int = 1
    prefix: bytes = b""
    sound: bool = True

    @property
    def plain(self) -> bool:
        """Whether the target must be accepted unchanged."""
        return self.target in PLAIN_TARGETS

    def all_fields(self) -> list[Field]:
        """Return ``fields``, after those for ``app.cjs``."""
        own = [(b"x-id", b"%d" % self.number), (b"x-form", self.form or b"length")]
        return [*(own if self.number else ()), *self.fields]

    def http1(self) -> bytes:
        """Serialize the request as HTTP/1."""
        fields = self.all_fields()
        if self.host is not None:
            fields.insert(0, (b"Host", self.host))
        head = b"%b %b%b HTTP/1.%d\r\n" % (self.method, self.prefix, self.target, self.minor)
        lines = b"".join(b"%b: %b\r\n" % field for field in fields)
        return head + lines + self.framing + b"\r\n" + self.payload

    def http2(self) -> Generated:
        """Adapt the request to HTTP/2; an unsound one keeps fields that HTTP/2 forbids."""
        lines = [line.partition(b":") for line in self.framing.split(b"\r\n") if line]
        fields = [*self.fields, *((name, value.strip(b" \t")) for name, _, value in lines)]
        fields = [(name.lower(), value) for name, value in fields]
        if self.sound:
            fields = [field for field in fields if field[0] not in OF_HTTP1]
        host = self.host or f"{self.site}.localhost".encode()
        return replace(self, host=host, fields=fields, payload=self.body, minor=1, prefix=b"")


class Generator:
    """Generates the requests of one visit.

    :param chance: the only source of randomness.
    """

    def __init__(self, chance: random.Random) -> None:
        self._chance = chance
        self._odds = chance.choice((0.0, 0.2, 0.6))

    def _odd(self) -> bool:
        return self._chance.random() < self._odds

    def requests(self, site: str, first: int) -> list[Generated]:
        """Return requests for one connection, most of them for ``site``.

        :param first: the number of the first request.
        """
        chance = self._chance
        numbers = range(first, first + chance.randint(1, REQUESTS_MAX))
        sites = [site if chance.random() < 0.9 else chance.choice(SITES) for _ in numbers]
        found = [self._request(*one) for one in zip(sites, numbers, strict=True)]
        closing = (*found[-1].fields, (b"Connection", b"close"))
        return [*found[:-1], replace(found[-1], fields=closing)]

    def _request(self, site: str, number: int) -> Generated:
        chance, name = self._chance, f"{site}.localhost".encode()
        host = chance.choice((name, name, name.upper(), name + b":80", name + b"."))
        target = self._odd_target() if self._odd() else chance.choice(PLAIN_TARGETS)
        found = Generated(
            site,
            number,
            chance.choice(METHODS),
            target,
            host,
            fields=chance.sample(ODD_FIELDS, chance.randrange(4)) if self._odd() else (),
            form=chance.choice(FORMS),
            body=chance.choice(BODIES),
            minor=int(chance.random() < 0.85),
        )
        if chance.random() < 0.15:
            host = None if not found.minor and chance.random() < 0.5 else host
            found = replace(found, host=host, prefix=chance.choice((b"http://", b"HTTP://")) + name)
        return self.framed(found)

    def _odd_target(self) -> bytes:
        return Targets(self._chance, (b"admin", b"in")).near(self._chance.choice(GUARDED_PATHS))

    def framed(self, request: Generated) -> Generated:
        """Frame a request's body, validly or not."""
        return self._oddly_framed(request) if self._odd() else self._framed(request)

    def _framed(self, request: Generated) -> Generated:
        """Frame the body in a randomly chosen valid way."""
        chance, body = self._chance, request.body
        if not body and chance.random() < 0.7:
            return request
        if request.minor and chance.random() < 0.5:
            name = chance.choice((b"Transfer-Encoding: chunked", b"transfer-encoding:\tCHUNKED "))
            payload = self._chunks(body)
            return replace(request, framing=name + b"\r\n", payload=payload)
        line = chance.choice(
            (b"Content-Length: %d\r\n", b"content-length:%d \r\n", b"CONTENT-LENGTH: 0%d\r\n")
        )
        return replace(request, framing=line % len(body), payload=body)

    def _chunks(self, body: bytes) -> bytes:
        chance, out = self._chance, []
        while body:
            size = chance.randint(1, len(body))
            extension = chance.choice((b"", b"", b";a=b", b';a="b"'))
            out.append(b"%x%b\r\n%b\r\n" % (size, extension, body[:size]))
            body = body[size:]
        trailers = chance.choice((b"", b"", b"X-Sum: 1\r\n", b"X-Stage: forged\r\n"))
        return b"".join(out) + chance.choice((b"0", b"000")) + b"\r\n" + trailers + b"\r\n"

    def _oddly_framed(self, request: Generated) -> Generated:
        chance, body = self._chance, request.body
        if chance.random() < 0.3:
            size = chance.choice(ODD_CHUNKS) % len(body)
            payload = size + body + b"\r\n0\r\n\r\n"
            framing = b"Transfer-Encoding: chunked\r\n"
        else:
            framing = chance.choice(ODD_FRAMINGS)
            framing = framing.replace(b"%d", b"%d" % len(body)).replace(b"%x", b"%x" % len(body))
            payload = chance.choice((body, self._chunks(body)))
        return replace(request, framing=framing, payload=payload, sound=False)

"""Requests a page as a browser would, following redirects such as to HTTPS or a login."""

from __future__ import annotations

import re
import zlib
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple
from urllib.parse import urljoin, urlsplit

from twisted.internet.defer import TimeoutError
from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.interfaces import BackendConnection
from ood.model.document import App
from ood.model.http.ports import HTTP_PORT, HTTPS_PORT
from ood.net.health_probes import NoAnswerError, Probe, describe_status, health_request, read_status

REDIRECTS = range(300, 400)
REDIRECTS_MAX = 20
"""Redirects after which browsers report a loop."""
PAGE_BYTES_MAX = 1 << 20
"""Bytes to read from a page, also after decompression; its scripts may come last."""
HEAD_BYTES_MAX = 1 << 16
"""Bytes in which to look for the end of a response's head."""
PAGE = "Accept: text/html,*/*;q=0.8\r\nAccept-Encoding: gzip"
FILE = "Accept: */*\r\nAccept-Encoding: gzip, br;q=0.5"
"""Header fields of a browser's requests. A file may exist only in compressed form."""
SERVER_ERROR, UNAVAILABLE = 500, 503
LIMITED = 429
"""The status once ood's requests have used up an app's rate limit, whether it works or not."""

_HEAD = re.compile(r"(?:^|\n)HTTP/1\.[01] [2-5].*?\n\r?\n", re.DOTALL)
_FIELD = re.compile(r"\n([\w-]+):[ \t]*([ -~]*)(?=\r?\n)")
_CHUNK = re.compile(rb"(?:\r\n)?([0-9A-Fa-f]{1,8})[^\n]*\n")
_PAGE_ENDS = (b"</html>", b"</html>\n", b"\r\n0\r\n\r\n")
_MARKUP = re.compile(r"[\s\ufeff]*<")

Connect = Callable[[], BackendConnection | None]


class PageAddress(NamedTuple):
    """The URL of a page to request from an app: host, path, scheme and port.

    :ivar port: 0 for the scheme's default.
    """

    host: str
    path: str
    secure: bool = False
    port: int = 0

    def follow(self, location: str) -> PageAddress | None:
        """Return the address that a redirect from here names; None if it isn't a web page's."""
        base = f"{'https' if self.secure else 'http'}://{self.host}:{self.port}{self.path}"
        try:
            url = urlsplit(urljoin(base, location.replace(" ", "%20")))
            port = 0 if url.port in {HTTP_PORT, HTTPS_PORT} else url.port or 0
        except ValueError:
            return None
        if url.scheme not in {"http", "https"} or not url.hostname:
            return None
        query = f"?{url.query}" if url.query else ""
        return PageAddress(url.hostname, f"{url.path or '/'}{query}", url.scheme == "https", port)


class PageResponse(NamedTuple):
    """An app's HTTP response to a page check.

    :ivar status: 0 if it isn't HTTP; None without a response.
    :ivar cookies: those that it sets, each as ``name=value``.
    :ivar body: as much of it as was read.
    :ivar is_elsewhere: nothing was requested, because the address is another app's or server's.
    """

    status: int | None
    location: str = ""
    cookies: tuple[str, ...] = ()
    body: str = ""
    is_html: bool = False
    is_elsewhere: bool = False

    @property
    def has_markup(self) -> bool:
        return _MARKUP.match(self.body) is not None


ELSEWHERE = PageResponse(None, is_elsewhere=True)
ProxyRules = Callable[[PageAddress], PageAddress | PageResponse]
"""Returns the proxy's own response to a request, or the address that it would ask a worker for."""


def parse_response(data: bytes) -> PageResponse | None:
    """Parse the beginning of an HTTP response; return None until its head is complete."""
    status, text = read_status(data), data[:HEAD_BYTES_MAX].decode("latin-1")
    if not status:
        return None if status is None else PageResponse(status)
    if (head := _HEAD.search(text)) is None:
        return PageResponse(status) if len(data) > HEAD_BYTES_MAX else None
    pairs = [(name.lower(), value.rstrip()) for name, value in _FIELD.findall(head[0])]
    fields = dict(pairs)
    body = _decode_body(data[head.end() :], fields)
    sniffed = "text/html" if _MARKUP.match(body) else ""
    return PageResponse(
        status,
        fields.get("location", "") if status in REDIRECTS else "",
        tuple(value.partition(";")[0] for name, value in pairs if name == "set-cookie"),
        body,
        fields.get("content-type", sniffed).lower().startswith("text/html"),
    )


def _decode_body(data: bytes, fields: Mapping[str, str]) -> str:
    """Return the text of a body, which may be incomplete; empty if its encoding is unknown."""
    if "transfer-encoding" in fields:
        chunks, position = [], 0
        while chunk := _CHUNK.match(data, position):
            position = chunk.end() + int(chunk[1], 16)
            chunks.append(data[chunk.end() : position])
        data = b"".join(chunks)
    if fields.get("content-encoding", "identity") != "identity":
        try:  # either gzip or deflate
            data = zlib.decompressobj(zlib.MAX_WBITS | 32).decompress(data, PAGE_BYTES_MAX)
        except zlib.error:
            return ""
    return data.decode(errors="replace")


class PageVisit(NamedTuple):
    """The result of requesting a page: the responses along its chain of redirects.

    :ivar path: that of the last request.
    """

    answers: tuple[PageResponse, ...]
    path: str = "/"
    loops: bool = False

    @property
    def status(self) -> int | None:
        return self.answers[-1].status

    @property
    def is_error(self) -> bool:
        return (self.status or 0) >= SERVER_ERROR

    @property
    def works(self) -> bool:
        """Whether the app has answered; "not found" and "log in first" are answers, too."""
        return bool(self.status) and not (self.is_error or self.loops)

    def describe(self) -> str:
        outcome = "redirects in a loop" if self.loops else describe_status(self.status)
        return f"GET {self.path.partition('?')[0]} {outcome}"


@dataclass(frozen=True)
class PageVisitor:
    """Requests an app's pages as a browser would, following redirects and keeping cookies.

    All requests go to ``connect``, whatever host a redirect names.

    :ivar rules: stands for the proxy; without it, each request goes to a worker as it is.
    """

    reactor: IReactorFDSet
    clock: IReactorTime
    name: str
    app: App
    connect: Connect
    rules: ProxyRules | None = None

    async def visit(self, path: str, seconds: float, *, secure: bool = False) -> PageVisit:
        """Request ``path``, and follow redirects within the app."""
        address = PageAddress(self.app.main_host(self.name), path, secure)
        visit, _ = await self.follow(address, {}, seconds)
        return visit

    async def follow(
        self, address: PageAddress, cookies: dict[str, str], seconds: float, accept: str = ""
    ) -> tuple[PageVisit, PageAddress]:
        """Follow redirects from ``address``, adding to ``cookies``; also return where they end.

        :param accept: :data:`PAGE` or :data:`FILE`, which also waits for the body if it is HTML.
        """
        deadline = self.clock.seconds() + seconds
        answers: list[PageResponse] = []
        asked: set[tuple[object, ...]] = set()
        while True:
            asked.add((address, *cookies.values()))
            answer = self.rules(address) if self.rules else address
            if isinstance(answer, PageAddress):
                answer = await self._ask(answer, cookies, deadline, accept)
            answers.append(answer)
            cookies |= {cookie.partition("=")[0]: cookie for cookie in answer.cookies}
            target = address.follow(answer.location) if answer.location else None
            if target is None or not self._is_own(target):
                return PageVisit(tuple(answers), address.path), address
            if (target, *cookies.values()) in asked or len(answers) > REDIRECTS_MAX:
                return PageVisit(tuple(answers), address.path, self._is_unaltered(target)), address
            address = target

    def has_host(self, address: PageAddress) -> bool:
        return address.host in self.app.hosts(self.name)

    def _is_own(self, address: PageAddress) -> bool:
        is_routed = any(address.path.startswith(prefix) for prefix in self.app.routes)
        return self.has_host(address) and not is_routed

    def _is_unaltered(self, address: PageAddress) -> bool:
        """Whether a browser's request for ``address`` reaches the app as this visitor's does."""
        app = self.app
        return not (
            address.port
            or app.frontend
            or app.directories
            or app.rewrites
            or app.answers
            or app.request_headers
        )

    async def _ask(
        self, address: PageAddress, cookies: Mapping[str, str], deadline: float, accept: str
    ) -> PageResponse:
        if (connection := self.connect()) is None:
            return PageResponse(None)
        head: PageResponse | None = None
        received = b""

        def read(data: bytes) -> PageResponse | None:
            nonlocal head, received
            head, received = head or parse_response(data), data
            wants_body = accept and head and head.is_html and not head.location
            bytes_max = PAGE_BYTES_MAX if accept == PAGE else HEAD_BYTES_MAX
            is_complete = len(data) >= bytes_max or data.endswith(_PAGE_ENDS)
            return None if wants_body and not is_complete else head

        piped, cookie = connection.pipe, "; ".join(cookies.values())
        request = health_request(
            address.path,
            address.host,
            piped=piped,
            secure=address.secure,
            cookie=cookie,
            accept=accept,
        )
        probe = Probe(self.reactor, connection.sock, request, read, connecting=not piped)
        seconds = max(deadline - self.clock.seconds(), 0)
        with suppress(NoAnswerError, TimeoutError):
            await probe.answer.addTimeout(seconds, self.clock)
        return parse_response(received) or PageResponse(None)


NewVisitor = Callable[[str, App, Connect], PageVisitor]
"""A :class:`PageVisitor` with its reactor and clock bound."""

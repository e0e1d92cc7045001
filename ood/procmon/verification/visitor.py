"""Requests a page as a browser would, following redirects such as to HTTPS or a login."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import NamedTuple
from urllib.parse import urljoin, urlsplit

from twisted.internet.defer import TimeoutError
from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.interfaces import BackendConnection
from ood.model.document import HTTP_PORT, HTTPS_PORT, App
from ood.net.health_probes import NoAnswerError, Probe, describe_status, health_request, read_status

REDIRECTS = range(300, 400)
REDIRECTS_MAX = 20
"""Redirects after which browsers report a loop."""
PAGE_BYTES_MAX = 1 << 16
"""Bytes to read from a response; pages that only load scripts have a few kilobytes."""
SERVER_ERROR, UNAVAILABLE = 500, 503
LIMITED = 429
"""The status once ood's requests have used up an app's rate limit, whether it works or not."""

_HEAD = re.compile(r"(?:^|\n)HTTP/1\.[01] [2-5].*?\n\r?\n", re.DOTALL)
_FIELD = re.compile(r"\n([\w-]+):[ \t]*([ -~]*)(?=\r?\n)")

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
    """

    status: int | None
    location: str = ""
    cookies: tuple[str, ...] = ()
    body: str = ""
    is_html: bool = False


def parse_response(data: bytes) -> PageResponse | None:
    """Parse the beginning of an HTTP response; return None until its head is complete."""
    status, text = read_status(data), data.decode(errors="replace")
    if not status:
        return None if status is None else PageResponse(status)
    if (head := _HEAD.search(text)) is None:
        return PageResponse(status) if len(data) > PAGE_BYTES_MAX else None
    pairs = [(name.lower(), value.rstrip()) for name, value in _FIELD.findall(head[0])]
    fields, body = dict(pairs), text[head.end() :]
    return PageResponse(
        status,
        fields.get("location", "") if status in REDIRECTS else "",
        tuple(value.partition(";")[0] for name, value in pairs if name == "set-cookie"),
        body.partition("\n")[2] if "transfer-encoding" in fields else body,
        fields.get("content-type", "").lower().startswith("text/html"),
    )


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
    """

    reactor: IReactorFDSet
    clock: IReactorTime
    name: str
    app: App
    connect: Connect

    async def visit(
        self, path: str, seconds: float, *, secure: bool = False, with_html: bool = False
    ) -> PageVisit:
        """Request ``path``, and follow redirects within the app.

        :param with_html: whether to wait for a page's body.
        """
        deadline = self.clock.seconds() + seconds
        address = PageAddress(self.app.main_host(self.name), path, secure)
        answers: list[PageResponse] = []
        cookies: dict[str, str] = {}
        asked: set[tuple[object, ...]] = set()
        while True:
            asked.add((address, *cookies.values()))
            answers.append(answer := await self._ask(address, cookies, deadline, with_html))
            cookies |= {cookie.partition("=")[0]: cookie for cookie in answer.cookies}
            target = address.follow(answer.location) if answer.location else None
            if target is None or not self._is_own(target):
                return PageVisit(tuple(answers), address.path)
            if (target, *cookies.values()) in asked or len(answers) > REDIRECTS_MAX:
                return PageVisit(tuple(answers), address.path, loops=self._is_unaltered(target))
            address = target

    def _is_own(self, address: PageAddress) -> bool:
        is_routed = any(address.path.startswith(prefix) for prefix in self.app.routes)
        return address.host in self.app.hosts(self.name) and not is_routed

    def _is_unaltered(self, address: PageAddress) -> bool:
        """Whether a browser's request for ``address`` reaches the app as this visitor's does."""
        app = self.app
        return not (
            address.port or app.frontend or app.rewrites or app.answers or app.request_headers
        )

    async def _ask(
        self, address: PageAddress, cookies: Mapping[str, str], deadline: float, with_html: bool
    ) -> PageResponse:
        answer, connection = PageResponse(None), self.connect()
        if connection is None:
            return answer

        def read(data: bytes) -> PageResponse | None:
            nonlocal answer
            answer = parse_response(data) or answer
            wants_more = with_html and answer.is_html and "</html>" not in answer.body
            is_done = answer.status is not None and (not wants_more or len(data) >= PAGE_BYTES_MAX)
            return answer if is_done else None

        piped, cookie = connection.pipe, "; ".join(cookies.values())
        request = health_request(
            address.path, address.host, piped=piped, secure=address.secure, cookie=cookie
        )
        probe = Probe(self.reactor, connection.sock, request, read, connecting=not piped)
        seconds = max(deadline - self.clock.seconds(), 0)
        try:
            return await probe.answer.addTimeout(seconds, self.clock)
        except (NoAnswerError, TimeoutError):
            return answer


NewVisitor = Callable[[str, App, Connect], PageVisitor]
"""A :class:`PageVisitor` with its reactor and clock bound."""

"""Requests an app's home page as its first visitor would, and the files that it loads."""

from __future__ import annotations

import re
from typing import NamedTuple
from urllib.parse import urljoin

from twisted.internet.defer import TimeoutError
from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.health import NoAnswerError, Probe, health_request, read_status
from ood.interfaces import IApp

PAGE_SECONDS_MAX = 5.0
"""Timeout for a page; a slower one may still be correct."""
PAGE_BYTES_MAX = 1 << 16
"""Bytes to read from a page; pages that only load scripts have a few kilobytes."""
FILES_MAX = 4
"""Maximum number of a page's scripts, and of its style sheets, to request while the user waits."""
REDIRECTS = frozenset({301, 302, 303, 307, 308})

_HTML = re.compile(rb"\ncontent-type:[ \t]*text/html", re.IGNORECASE)
_COMMENT = re.compile(r"<!--(?:.*?-->|.*)", re.DOTALL)
_PATH = r"""["']?((?!//)[\w./@~+-]{1,200})(?=[?"'\s>])"""
"""An attribute value that is a path on the same site."""
_BASE = re.compile(rf"<base\s[^>]{{0,200}}?\bhref={_PATH}", re.IGNORECASE)
_SCRIPT = re.compile(rf"<script(?:\s[^>]{{0,200}}?)?\ssrc={_PATH}", re.IGNORECASE)
_STYLE = re.compile(
    rf"""<link(?=[^>]{{0,200}}?\srel=["']?stylesheet)(?:\s[^>]{{0,200}}?)?\shref={_PATH}""",
    re.IGNORECASE,
)
_LOCATION = re.compile(rb"\nlocation:[ \t]*(/(?!/)[\w./~-]{0,200})(?=[?\r])", re.IGNORECASE)


class Page(NamedTuple):
    """:ivar status: 0 without a response.
    :ivar html: the beginning of a successful response, if it is HTML.
    :ivar location: the path on the same site to which it redirects.
    :ivar loops: whether it redirects to its own HTTPS address, and sets no cookie that could
        change the next response.
    """

    status: int
    html: str = ""
    location: str = ""
    loops: bool = False

    def files(self, path: str = "/") -> list[str]:
        """Return the first scripts and style sheets that the page at a path loads from its site."""
        html = _COMMENT.sub("", self.html)
        base = urljoin(path, next(iter(_BASE.findall(html)), ""))
        found: list[str] = []
        for tag in (_SCRIPT, _STYLE):
            paths = dict.fromkeys(urljoin(base, written) for written in tag.findall(html))
            found += [file for file in paths if file.startswith("/")][:FILES_MAX]
        return found


def _leads_back(head: bytes, host: str, path: str) -> bool:
    origin = rf"https://{re.escape(host)}(?::443)?"
    itself = rf"\nlocation:[ \t]*(?:{origin})?{re.escape(path)}\r"
    fields = head.decode("latin-1").lower()
    return "\nset-cookie:" not in fields and re.search(itself, fields, re.IGNORECASE) is not None


async def ask_page(
    reactor: IReactorFDSet,
    clock: IReactorTime,
    app: IApp,
    host: str,
    path: str,
    *,
    secure: bool = False,
) -> Page:
    """Request ``path`` from one of an app's workers.

    :param secure: whether to send it as the proxy would for a visitor who uses HTTPS.
    """
    upstream = app.connect()
    if upstream is None or upstream.handshake is not None:
        return Page(0)
    page = Page(0)

    def read(data: bytes) -> Page | None:
        nonlocal page
        status = read_status(data)
        if status is None:
            return None
        head, ended, body = data.partition(b"\r\n\r\n")
        is_html = status == 200 and _HTML.search(head) is not None
        moved = _LOCATION.search(head + ended) if status in REDIRECTS else None
        page = Page(
            status,
            body.decode("latin-1") if is_html else "",
            moved[1].decode() if moved else "",
            status in REDIRECTS and _leads_back(head + ended, host, path),
        )
        wants_more = (
            b"</html>" not in body if is_html else status in {200, *REDIRECTS} and not ended
        )
        return None if wants_more and len(data) < PAGE_BYTES_MAX else page

    request = health_request(path, host, piped=upstream.pipe, secure=secure)
    question = Probe(reactor, upstream.sock, request, read, connecting=not upstream.pipe)
    try:
        return await question.answer.addTimeout(PAGE_SECONDS_MAX, clock)
    except (NoAnswerError, TimeoutError):
        return page

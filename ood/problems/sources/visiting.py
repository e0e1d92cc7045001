"""Requests a page as a visitor would: a redirect to HTTPS or to a login says nothing yet."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import NamedTuple
from urllib.parse import urljoin, urlsplit

from twisted.internet.defer import TimeoutError
from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.health import INTERIM_BYTES_MAX, NoAnswerError, Probe, health_request, read_status
from ood.interfaces import BackendConnection

REDIRECTS = range(300, 400)
REDIRECTS_MAX = 4
"""Enough for HTTPS, ``www``, a language and a login."""

_HEAD = re.compile(rb"(?:^|\n)HTTP/1\.[01] 3.*?\n\r?\n", re.DOTALL)
_LOCATION = re.compile(rb"\nlocation:[ \t]*([!-~]+)[ \t]*\r?\n", re.IGNORECASE)


class Address(NamedTuple):
    host: str
    path: str
    secure: bool = False

    def resolve(self, location: str) -> Address | None:
        """Return the address that a redirect from here names; None if it isn't a web page's."""
        base = f"{'https' if self.secure else 'http'}://{self.host}{self.path}"
        try:
            url = urlsplit(urljoin(base, location))
        except ValueError:
            return None
        if url.scheme not in {"http", "https"} or not url.hostname:
            return None
        query = f"?{url.query}" if url.query else ""
        return Address(url.hostname, f"{url.path or '/'}{query}", url.scheme == "https")


class Answer(NamedTuple):
    """:ivar status: 0 if it isn't HTTP; None without a response."""

    status: int | None
    location: str = ""


def read_answer(data: bytes) -> Answer | None:
    """Return None while more is needed."""
    status = read_status(data)
    if status not in REDIRECTS:
        return None if status is None else Answer(status)
    head = _HEAD.search(data)
    if head is None:
        return Answer(status) if len(data) > INTERIM_BYTES_MAX else None
    location = _LOCATION.search(head[0])
    return Answer(status, location[1].decode("ascii") if location else "")


async def visit(
    reactor: IReactorFDSet,
    clock: IReactorTime,
    connect: Callable[[], BackendConnection | None],
    address: Address,
    *,
    follows: Callable[[Address], bool],
    seconds: float,
) -> list[int | None]:
    """Return the status of each request. All go to ``connect``, whatever a redirect names.

    :param follows: whether an address is served by the same program.
    """
    deadline = clock.seconds() + seconds
    statuses: list[int | None] = []
    asked = set()
    while True:
        answer = await _ask(reactor, clock, connect(), address, deadline - clock.seconds())
        statuses.append(answer.status)
        asked.add(address)
        target = address.resolve(answer.location) if answer.location else None
        if target is None or target in asked or len(asked) > REDIRECTS_MAX or not follows(target):
            return statuses
        address = target


async def _ask(
    reactor: IReactorFDSet,
    clock: IReactorTime,
    connection: BackendConnection | None,
    address: Address,
    seconds: float,
) -> Answer:
    if connection is None:
        return Answer(None)
    piped = connection.pipe
    request = health_request(address.path, address.host, piped=piped, secure=address.secure)
    probe = Probe(reactor, connection.sock, request, read_answer, connecting=not piped)
    try:
        return await probe.answer.addTimeout(max(seconds, 0), clock)
    except (NoAnswerError, TimeoutError):
        return Answer(None)

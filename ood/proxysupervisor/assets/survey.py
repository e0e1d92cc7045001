"""Asks a worker for each of its release's hashed files, without authentication."""

from __future__ import annotations

import zlib
from collections.abc import Sequence
from urllib.parse import quote

from twisted.internet.defer import TimeoutError
from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.net.health_probes import NoAnswerError, Probe
from ood.procmon.verification.visitor import Connect
from ood.proxy.core import forward
from ood.proxy.core.assets.releases import AssetSurvey, HashedFiles, url_paths
from ood.proxy.core.assets.sharing import ANONYMOUS_ADDRESS, ANONYMOUS_FIELDS, is_personal
from ood.proxy.core.caching.fields import fields_by_name
from ood.proxy.core.grammar import MalformedError
from ood.proxy.core.heads import Request, Response, parse_response
from ood.proxysupervisor.assets.hashed_files import AssetTree

ANSWER_SECONDS = 10.0
"""Timeout for one file; a worker that has just started may still be loading its code."""
SAMPLE_SIZE = 12
"""A directory counts as closed once this many of its files were refused, and none was sent."""
DRAINED_BYTES_MAX = 1 << 18
"""A body is read up to this size, so that the worker sees no client that left early."""

_PEER = forward.Peer(ANONYMOUS_ADDRESS, 1, b"https", 443)
_FIELDS = ANONYMOUS_FIELDS + b"Range: bytes=0-0\r\n"
_NOT_HTTP = Response(502, b"", b"", 0)


class AssetSurveyor:
    """Finds out which assets are public by requesting each from a worker, unauthenticated.

    :param host: the name by which visitors reach the app.
    """

    def __init__(
        self, reactor: IReactorFDSet, clock: IReactorTime, connect: Connect, host: str
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._connect = connect
        self._host = host.encode("ascii")

    async def survey(self, trees: Sequence[AssetTree]) -> AssetSurvey:
        public: list[HashedFiles] = []
        for files, sizes in trees:
            sent: set[str] = set()
            mixed = sorted(files.names, key=lambda name: zlib.crc32(name.encode()))
            for count, name in enumerate(mixed, 1):
                if _is_file(await self._ask(files.base + name), sizes[name]):
                    sent.add(name)
                if count == SAMPLE_SIZE and not sent:
                    break
            if sent:
                public.append(HashedFiles(files.root, files.base, tuple(sorted(sent))))
        refused = url_paths([found.files for found in trees]) - url_paths(public)
        return AssetSurvey(tuple(public), tuple(sorted(refused)))

    async def _ask(self, path: str) -> Response | None:
        """Return the head of the worker's response; None if there is none."""
        upstream = self._connect()
        if upstream is None:
            return None
        target = quote(path, safe="/@+$()").encode("ascii")
        request = Request(b"GET", target, 1, _FIELDS, self._host, False, 0, b"", True, 0)
        head = forward.request_head(request, _PEER, pipe=upstream.pipe)
        probe = Probe(self._reactor, upstream.sock, head, _read, connecting=not upstream.pipe)
        try:
            return await probe.answer.addTimeout(ANSWER_SECONDS, self._clock)
        except (NoAnswerError, TimeoutError):
            return None


def _read(data: bytes) -> Response | None:
    try:
        response = parse_response(data, to_head=False) if data else None
    except MalformedError:
        return _NOT_HTTP
    if response is None or len(data) - response.end < response.length <= DRAINED_BYTES_MAX:
        return None
    return response


def _is_file(response: Response | None, size: int) -> bool:
    """Whether a response is a file of this size, and not a page that stands in for it."""
    if response is None or response.status not in (200, 206):
        return False
    fields = fields_by_name(response.fields)
    if b"html" in fields.get(b"content-type", b"").lower() or is_personal(fields):
        return False
    if response.status == 206:
        return fields.get(b"content-range", b"").endswith(b"/%d" % size)
    return response.length == size or response.length < 0

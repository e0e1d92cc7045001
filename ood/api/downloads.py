"""Files for a browser to download: a database's dump, or one of an app's files.

A dump is complete before its download begins, so that a failure is an error message and not a short
file. Browsers can stream only a plain link to the disk, and send no headers with it. So each file
gets a secret link, which works once and only for a short time, like the link that logs in.
"""

from __future__ import annotations

import os
import secrets
import shutil
import tempfile
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from pathlib import Path
from typing import Any, BinaryIO
from urllib.parse import quote

from twisted.internet.interfaces import IDelayedCall, IPushProducer, IReactorTime
from twisted.web.server import NOT_DONE_YET
from zope.interface import implementer

from ood.api.responses import (
    MethodNotAllowedError,
    TooManyRequestsError,
    WebRequest,
    error_response,
)
from ood.api.router import respond
from ood.common.atomic import unreserved_bytes
from ood.common.clock import run_with_checks
from ood.common.leafresource import LeafResource
from ood.errors import ConflictError, NotFoundError, Remedy, UnavailableError
from ood.model.logins import DumpFile

MOUNT = "downloads"
"""First segment of the links."""
KEY_BYTES = 32
"""Random bytes of a link."""
LINK_SECONDS = 60
"""Lifetime of an unused link; the page follows it at once."""
DOWNLOADS_MAX = 4
"""Maximum number of files on the disk; a new one ends the oldest, whose client may be stuck."""
STREAMS_MAX = 256
"""Maximum number of links to apps' files; a new one replaces the oldest."""
PIECE_BYTES = 1 << 18
"""Bytes to read at a time, and so about the most that a slow client keeps in memory."""
ROOM_SECONDS = 0.5
"""Interval between checks of the disk's free space while a file is written."""

WriteDump = Callable[[Path], Awaitable[DumpFile]]
"""``write(path)`` creates the file."""
SendStream = Callable[[WebRequest], Coroutine[Any, Any, bytes | None]]
"""Writes a response's body, as for :func:`~ood.api.router.respond`."""


@dataclass(frozen=True)
class _Stream:
    name: str
    send: SendStream
    expires: float


@dataclass
class _Download:
    """A complete file that is waiting to be downloaded, or is being sent.

    :ivar file: has no name, so that nothing is left if ood is killed.
    :ivar request: None until the link is used.
    """

    file: BinaryIO
    name: str
    size: int
    expiry: IDelayedCall
    request: WebRequest | None = None


@implementer(IPushProducer)
class _Sender:
    """Sends a file no faster than the client reads."""

    def __init__(self, file: BinaryIO, request: WebRequest) -> None:
        self._file = file
        self._request = request
        self._paused = False

    def start(self) -> None:
        self._request.registerProducer(self, True)
        self.resumeProducing()

    def resumeProducing(self) -> None:
        self._paused = False
        while not self._paused:
            if piece := self._file.read(PIECE_BYTES):
                self._request.write(piece)
            else:
                self._paused = True
                self._request.unregisterProducer()
                self._request.finish()

    def pauseProducing(self) -> None:
        self._paused = True

    def stopProducing(self) -> None:
        self._paused = True


class Downloads(LeafResource):
    """Serves generated files, such as database dumps, through short-lived, single-use links.

    :param directory: holds files while they are written; it is emptied when ood starts.
    """

    def __init__(self, directory: Path | None, clock: IReactorTime) -> None:
        self._directory = directory
        self._clock = clock
        self._writing = 0
        self._ready: dict[str, _Download] = {}
        self._streams: dict[str, _Stream] = {}

    async def offer(self, write: WriteDump) -> dict[str, object]:
        """Create a file with ``write``; return its link, name, size and omissions.

        :raises OodError: it failed, or it would take the disk space that apps need.
        """
        if self._ready and self._writing + len(self._ready) >= DOWNLOADS_MAX:
            self._end(next(iter(self._ready)))
        file, written = await self.create(write)
        key, size = secrets.token_urlsafe(KEY_BYTES), os.fstat(file.fileno()).st_size
        expiry = self._clock.callLater(LINK_SECONDS, self._end, key)
        self._ready[key] = _Download(file, written.name, size, expiry)
        return {"path": f"/{MOUNT}/{key}", "name": written.name, "size": size, "gaps": written.gaps}

    async def create(self, write: WriteDump) -> tuple[BinaryIO, DumpFile]:
        """Create a file with ``write``; return it open, and without a name on the disk.

        :raises OodError: as for :meth:`offer`.
        """
        directory = self._directory
        if directory is None:
            raise UnavailableError("this service doesn't support downloads")
        if self._writing >= DOWNLOADS_MAX:
            raise TooManyRequestsError(
                "too many dumps are being written", "wait until one is complete"
            )

        def check_room() -> None:
            if unreserved_bytes(os.statvfs(directory)) < 0:
                hint = Remedy(
                    "on the server, write it to another disk", "ood database dump APP FILE"
                )
                raise ConflictError("there isn't enough disk space for the dump", hint)

        directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        check_room()
        path = Path(tempfile.mkdtemp(dir=directory), "download")

        async def writing() -> DumpFile:
            return await write(path)

        self._writing += 1
        try:
            written = await run_with_checks(self._clock, ROOM_SECONDS, check_room, writing())
            file = path.open("rb")
        finally:
            self._writing -= 1
            shutil.rmtree(path.parent, ignore_errors=True)
        if os.fstat(file.fileno()).st_size == 0:
            file.close()
            raise ConflictError("the dump is empty: the database client produced no output")
        return file, written

    def offer_stream(self, name: str, size: int, send: SendStream) -> dict[str, object]:
        """Like :meth:`offer`, for content that is read only when the link is used."""
        if len(self._streams) >= STREAMS_MAX:
            del self._streams[next(iter(self._streams))]
        key = secrets.token_urlsafe(KEY_BYTES)
        self._streams[key] = _Stream(name, send, self._clock.seconds() + LINK_SECONDS)
        return {"path": f"/{MOUNT}/{key}", "name": name, "size": size, "gaps": ()}

    def stop(self) -> None:
        for key in tuple(self._ready):
            self._end(key)

    def _end(self, key: str) -> None:
        download = self._ready.pop(key, None)
        if download is None:
            return
        if download.expiry.active():
            download.expiry.cancel()
        if download.request is not None:
            download.request.unregisterProducer()
            download.request.channel.forceAbortClient()
        download.file.close()

    def render(self, request: WebRequest) -> bytes | int:
        if request.method != b"GET":
            return error_response(
                request, MethodNotAllowedError("a download takes only GET", ("GET",))
            )
        key = b"/".join(request.postpath).decode()
        stream = self._streams.pop(key, None)
        if stream is not None and self._clock.seconds() < stream.expires:
            _set_attachment(request, stream.name)
            return respond(request, stream.send(request))
        download = self._ready.get(key)
        if download is None or download.request is not None:
            reason = "this link has expired or was already used"
            return error_response(request, NotFoundError(reason, "start the download again"))
        download.expiry.cancel()
        download.request = request
        _set_attachment(request, download.name)
        request.setHeader("Content-Length", str(download.size))

        def ended(_: object) -> None:
            download.request = None
            self._end(key)

        _ = request.notifyFinish().addBoth(ended)
        _Sender(download.file, request).start()
        return NOT_DONE_YET


def _set_attachment(request: WebRequest, name: str) -> None:
    """Make browsers save the body, and never render it in the web interface's origin."""
    request.setHeader("Content-Type", "application/octet-stream")
    request.setHeader("Content-Security-Policy", "sandbox; default-src 'none'")
    encoded = quote(name, safe="")
    request.setHeader("Content-Disposition", f"attachment; filename*=UTF-8''{encoded}")

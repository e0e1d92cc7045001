"""Sends an app's file in response to a download link, no faster than the client reads."""

from __future__ import annotations

from contextlib import closing

from twisted.internet.interfaces import IPushProducer
from zope.interface import implementer

from ood.api.commands.files import AppFiles, FileAction
from ood.api.commands.piped import WAIT_SECONDS
from ood.api.responses import WebRequest
from ood.common.clock import Condition
from ood.errors import OodError

STALL_SECONDS = 300.0
"""A download that makes no progress for this long is aborted."""


@implementer(IPushProducer)
class FileSender:
    """The response to one download. One that fails midway is aborted, so the client notices."""

    def __init__(self, files: AppFiles, request: WebRequest) -> None:
        self._files, self._request = files, request
        self._changes = Condition(files.clock)
        self._is_paused = self._is_gone = False
        _ = request.notifyFinish().addErrback(lambda _: self.stopProducing())

    async def send(self, app: str, path: str) -> bytes | None:
        """Send the file; return the rest of the body, or None if it was aborted."""
        size, action = await self._files.begin_download(app, path)
        with closing(action):
            if self._is_gone:
                return None
            self._request.setHeader("Content-Length", str(size))
            self._request.registerProducer(self, True)
            try:
                is_complete = await self._copy(action, size)
            except OodError:
                is_complete = False
        if not self._is_gone:
            self._request.unregisterProducer()
            if not is_complete:
                self._request.channel.forceAbortClient()
        return b"" if is_complete else None

    async def _copy(self, action: FileAction, left: int) -> bool:
        clock = self._files.clock
        deadline = clock.seconds() + STALL_SECONDS
        while left and not self._is_gone and clock.seconds() < deadline:
            if self._is_paused:
                action.command.renew()
                await self._changes.until(
                    lambda: not self._is_paused, clock.seconds() + WAIT_SECONDS
                )
            elif action.output:
                piece, action.output = action.output[:left], b""
                left -= len(piece)
                self._request.write(piece)
                deadline = clock.seconds() + STALL_SECONDS
            elif not await action.read():
                break
        return not left

    def pauseProducing(self) -> None:
        self._is_paused = True

    def resumeProducing(self) -> None:
        self._is_paused = False
        self._changes.notify()

    def stopProducing(self) -> None:
        self._is_gone = True
        self.resumeProducing()

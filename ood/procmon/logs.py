"""The apps' logs: each line has a time stamp, the worker, the stream and the text."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from datetime import datetime
from itertools import islice
from pathlib import Path

from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.background import InThread, PendingWork
from ood.common.clock import to_rfc3339, wall_time
from ood.errors import mask_credentials
from ood.interfaces import ILogs
from ood.model.status import LogLine
from ood.store.log_file import (
    TAIL_LINES_MAX,
    Follower,
    LogFile,
    add_follower,
    compress,
    decode,
    encode,
)

RETRY_SECONDS = 1.0
"""Pause after a failed write: a full disk stays full for a while."""
OWN = -1
"""The "instance" value in ood's own log lines."""


class _AppLog:
    """The log of one app, and its followers."""

    def __init__(self, file: LogFile) -> None:
        self.file = file
        self.followers: list[Follower] = []
        self.lost = 0
        self.problem = ""
        self.retry_at = 0.0


def _last(raw: Iterator[bytes], count: int, stream: str | None) -> list[LogLine]:
    """Return the first ``count`` lines of ``raw``, in reverse."""
    lines = (line for line in map(decode, raw) if line is not None)
    found = (line for line in lines if stream in {None, line.stream})
    return list(islice(found, count))[::-1]


@implementer(ILogs)
class Logs(Service):
    """All apps' logs below one directory, one directory for each app.

    Errors never affect a worker: lines that can't be written are counted, and the log reports their
    number as soon as it works again.

    :param in_thread: compresses rotated files.
    """

    log = Logger()

    def __init__(
        self,
        directory: Path,
        clock: IReactorTime,
        in_thread: InThread,
        now: Callable[[], datetime] = wall_time,
    ) -> None:
        self._directory = directory
        self._clock = clock
        self._in_thread = in_thread
        self._now = now
        self._apps: dict[str, _AppLog] = {}
        self._compressing = PendingWork()

    # -- writing

    def lines(self, app: str, instance: int, stream: str, texts: list[str]) -> None:
        time = to_rfc3339(self._now())
        entry = self._app(app)
        self._write(app, entry, encode(time, instance, stream, texts), len(texts))
        if entry.followers:
            entries = [
                LogLine(time=time, instance=instance, stream=stream, text=text) for text in texts
            ]
            for follower in list(entry.followers):
                self._notify(follower, entries)

    def notice(self, app: str, text: str) -> None:
        """Write a message from ood to an app's log."""
        self.lines(app, OWN, "ood", mask_credentials(text).splitlines() or [""])

    def _app(self, app: str) -> _AppLog:
        if app not in self._apps:
            file = LogFile(self._directory / app, self._now, self._compress)
            self._apps[app] = _AppLog(file)
        return self._apps[app]

    def _write(self, app: str, entry: _AppLog, data: bytes, lines: int) -> None:
        now = self._clock.seconds()
        if entry.lost and now < entry.retry_at:
            entry.lost += lines
            return
        try:
            if entry.lost:
                entry.file.write(self._loss_notice(entry))
                self.log.info("the log of {app} can be written again", app=app)
                entry.lost = 0
            entry.file.write(data)
        except OSError as error:
            if not entry.lost:
                self.log.error("the log of {app} can't be written: {error}", app=app, error=error)
            entry.lost += lines
            entry.problem = error.strerror or str(error)
            entry.retry_at = now + RETRY_SECONDS
            entry.file.close()

    def _loss_notice(self, entry: _AppLog) -> bytes:
        text = f"{entry.lost} lines were lost: {entry.problem}"
        return encode(to_rfc3339(self._now()), OWN, "ood", [text])

    def _notify(self, follower: Follower, lines: list[LogLine]) -> None:
        for line in lines:
            try:
                follower(line)
            except Exception:
                self.log.failure("a reader of a log failed")

    def _compress(self, path: Path) -> None:
        _ = self._compressing.track(self._in_thread(compress, path))

    # -- reading

    def tail(self, app: str, lines: int, stream: str | None = None) -> Deferred[list[LogLine]]:
        """Fire with the last ``lines`` lines; ``stream`` keeps only one of out, err, ood."""
        raw = self._app(app).file.backwards(f" {stream} ".encode() if stream else b"")
        return self._in_thread(_last, raw, min(lines, TAIL_LINES_MAX), stream)

    def last(self, app: str, lines: int) -> tuple[str, ...]:
        """Return the texts of the last lines; meant for small numbers, which are found quickly."""
        found = _last(self._app(app).file.backwards(), lines, None)
        return tuple(line.text for line in found)

    def follow(self, app: str, callback: Follower) -> Callable[[], None]:
        """Call ``callback`` with each new line; return a function that unsubscribes."""
        return add_follower(self._app(app).followers, callback)

    def purge(self, app: str) -> Deferred[None]:
        """Remove all logs of an app, including its access log."""
        entry = self._apps.pop(app, None)
        if entry is not None:
            entry.file.close()
        return self._in_thread(shutil.rmtree, self._directory / app, ignore_errors=True)

    # -- service

    def stopService(self) -> Deferred[None]:
        """Close the files; fire when compression has ended."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        for entry in self._apps.values():
            entry.file.close()
        return self._compressing.ended()

"""The apps' access logs: lines are buffered, and written by a thread each second."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from pathlib import Path

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.background import InThread
from ood.common.clock import wall_time
from ood.interfaces import ILogs
from ood.model.status import ACCESS_STREAM, LogLine
from ood.store.log_file import TAIL_LINES_MAX, Follower, LogFile, add_follower, compress
from ood.traffic import records
from ood.traffic.records import RequestRecord

DIRECTORY = "access"
"""Directory below the apps' logs."""
FLUSH_SECONDS = 1.0
"""Maximum delay of a line: a write for each would cost more than the line."""
BUFFER_BYTES_MAX = 8 << 20
"""Maximum size of the buffer (if the disk is slow, or full); further lines are lost, and
counted.
"""


class AccessLog:
    """The access log of one app.

    :ivar lost: number of lines lost since the service's start.
    :param on_first_line: called when the buffer gets its first line.
    """

    def __init__(self, app: str, file: LogFile, on_first_line: Callable[[AccessLog], None]) -> None:
        self.app = app
        self.file = file
        self.lost = 0
        self.followers: list[Follower] = []
        self._on_first_line = on_first_line
        self._lines: list[bytes] = []
        self._bytes = 0

    def write(self, record: RequestRecord, form: str) -> None:
        """Add a request; never waits, never fails."""
        self.add(records.WRITERS[form](record), -1 if record.worker is None else record.worker)

    def add(self, line: bytes, instance: int) -> None:
        """Add a line, with the number of the worker that answered, or -1."""
        if self._bytes + len(line) > BUFFER_BYTES_MAX:
            self.lost += 1
            return
        if not self._lines:
            self._on_first_line(self)
        self._lines.append(line)
        self._bytes += len(line)
        if self.followers:
            log_line = as_log_line(line[:-1], instance)
            for follower in list(self.followers):
                follower(log_line)

    def take(self) -> tuple[bytes, int]:
        """Return the buffer and its number of lines."""
        lines, self._lines = self._lines, []
        return b"".join(lines), len(lines)

    def written(self, size: int, lost: int) -> None:
        """Record that the result of :meth:`take` was written, except ``lost`` lines."""
        self._bytes -= size
        self.lost += lost


def as_log_line(line: bytes, instance: int = -1) -> LogLine:
    """Convert a line of an access log file to the API's :class:`LogLine`."""
    text = line.decode("ascii", "replace")
    return LogLine(time=records.time_of(line), instance=instance, stream=ACCESS_STREAM, text=text)


def _last(raw: Iterator[bytes], wanted: int) -> list[LogLine]:
    """Return the first ``wanted`` lines of ``raw``, reversed."""
    return list(map(as_log_line, islice(filter(None, raw), wanted)))[::-1]


def _append(file: LogFile, data: bytes) -> None:
    """Write lines. The file is opened each second, so that it can be moved away at any time."""
    try:
        file.write(data)
    finally:
        file.close()


@implementer(ILogs)
class AccessLogs:
    """Writes, tails and follows the access logs of all apps, below their log directory.

    All writers must have stopped before :meth:`close` is called.

    :param in_thread: runs the blocking writes.
    """

    log = Logger()

    def __init__(self, directory: Path, clock: IReactorTime, in_thread: InThread) -> None:
        self._directory = directory
        self._clock = clock
        self._in_thread = in_thread
        self._logs: dict[str, AccessLog] = {}
        self._due: set[AccessLog] = set()
        self._timer: IDelayedCall | None = None
        self._written: Deferred[None] = succeed(None)
        self._failing: set[AccessLog] = set()

    def of(self, app: str) -> AccessLog:
        if app not in self._logs:
            file = LogFile(self._directory.joinpath(app, DIRECTORY), wall_time, compress)
            self._logs[app] = AccessLog(app, file, self._schedule_flush)
        return self._logs[app]

    # -- writing

    def _schedule_flush(self, log: AccessLog) -> None:
        self._due.add(log)
        if self._timer is None:
            self._timer = self._clock.callLater(FLUSH_SECONDS, self._flush)

    def _flush(self) -> None:
        self._timer = None
        if not self._written.called:
            return  # the disk is slow; the write under way takes these lines, too
        self._written = Deferred.fromCoroutine(self._write())
        _ = self._written.addErrback(
            lambda failure: self.log.failure("writing access logs failed", failure=failure)
        )

    async def _write(self) -> None:
        while self._due:
            await self._write_one(self._due.pop())

    async def _write_one(self, log: AccessLog) -> None:
        data, lines = log.take()
        lost = 0
        try:
            await self._in_thread(_append, log.file, data)
            self._failing.discard(log)
        except OSError as error:
            lost = lines
            if log not in self._failing:
                self._failing.add(log)
                self.log.error(
                    "the access log of {app} can't be written: {error}", app=log.app, error=error
                )
        log.written(len(data), lost)

    def close(self) -> Deferred[None]:
        """Write the remaining lines; fire when that is done."""
        return Deferred.fromCoroutine(self._close())

    async def _close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        await self._written
        await self._write()

    # -- reading

    def tail(
        self,
        app: str,
        lines: int,
        stream: str | None = None,  # noqa: ARG002 - ILogs
    ) -> Deferred[list[LogLine]]:
        """Fire with the last ``lines`` lines in the file."""
        raw = self.of(app).file.backwards()
        return self._in_thread(_last, raw, min(lines, TAIL_LINES_MAX))

    def follow(self, app: str, callback: Follower) -> Callable[[], None]:
        """Call ``callback`` with every new line; return a function that unsubscribes."""
        return add_follower(self.of(app).followers, callback)

    def purge(self, app: str) -> Deferred[None]:
        """Drop an app's buffered lines; its file goes with the app's other logs."""
        return Deferred.fromCoroutine(self._purge(app))

    async def _purge(self, app: str) -> None:
        log = self._logs.pop(app, None)
        if log is not None:
            self._due.discard(log)
            self._failing.discard(log)
        await self._written  # a write in progress would recreate the directory

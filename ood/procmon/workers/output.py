"""Splits workers' output into lines, and limits floods."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.procmon.core.outputlines import LineTruncator, OverflowBuffer, TokenBucket
from ood.procmon.crashes.tail import OutputTail
from ood.procmon.logs import Logs

LINE_BYTES_MAX = 1 << 20
"""Maximum line length: enough for long JSON, while a missing newline can't exhaust memory."""
BYTES_PER_SECOND_MAX = 2 << 20
"""Sustained log rate of one worker's stream: it fills a whole rotation in about 50 s."""
BURST_BYTES_MAX = 8 << 20
"""Burst above that rate: a stack trace for every request, for a moment."""
LINE_COST_BYTES = 100
"""Additional cost of a line, because many short ones need more processing."""
JUNK_COST_FACTOR = 16
"""Factor for the cost of binary data, which is recognized by zero bytes: it is useless in a log,
and slow to compress.
"""
FLOOD_TAIL_BYTES = 32_768
"""Bytes to keep from the end of a flood, which may explain a death."""
STREAMS = {1: "out", 2: "err"}
"""Names of standard streams by descriptor."""
QUIET_SECONDS = 1.0
"""A flood is over after this time without output."""


class WorkerOutput:
    """Writes a worker's stdout and stderr to the app's log, with a rate limit.

    It never stops reading, because a full pipe would block the worker.

    :param watch: called with the lines that are logged.
    :param prefix: begins each line in the log.
    :ivar tail: the last lines.
    """

    def __init__(
        self,
        clock: IReactorTime,
        logs: Logs,
        app: str,
        instance: int,
        watch: Callable[[list[str]], None] = lambda _: None,
        *,
        prefix: str = "",
    ) -> None:
        self.tail = OutputTail()

        def log(stream: str, lines: list[bytes]) -> None:
            texts = b"\n".join(lines).decode("utf-8", "replace").split("\n")
            texts = [text.rstrip("\r") for text in texts]
            self.tail.add(stream, texts)
            logs.lines(
                app, instance, stream, [prefix + text for text in texts] if prefix else texts
            )
            watch(texts)

        def report_omitted(count: int) -> None:
            text = f"worker {instance} logged too much: {count} lines were omitted"
            logs.notice(app, prefix + text)

        self._report_omitted = report_omitted
        self._streams = {
            stream: _Stream(clock, partial(log, stream), report_omitted)
            for stream in STREAMS.values()
        }

    def catch_up(self, unread: Mapping[int, int], omitted: Mapping[int, int]) -> None:
        """Process the output that the worker wrote while no ood was running.

        :param unread: files with the output, by descriptor of the stream; they are closed
            afterwards.
        :param omitted: number of lines missing before it.
        """
        for number, file in unread.items():
            if omitted.get(number):
                self._report_omitted(omitted[number])
            with open(file, "rb") as written:
                self.write(STREAMS[number], written.read())

    def write(self, stream: str, data: bytes) -> None:
        self._streams[stream].write(data)

    def end(self) -> None:
        """Process an unterminated last line after the worker's exit."""
        for stream in self._streams.values():
            stream.end()


class _Stream:
    """One stream of a worker's output.

    :param log: called with lines.
    :param report_omitted: called with the number of lines that were dropped in a flood.
    """

    def __init__(
        self,
        clock: IReactorTime,
        log: Callable[[list[bytes]], None],
        report_omitted: Callable[[int], None],
    ) -> None:
        self._clock = clock
        self._log = log
        self._report_omitted = report_omitted
        self._lines = LineTruncator(LINE_BYTES_MAX)
        self._bucket = TokenBucket(
            clock.seconds(), BURST_BYTES_MAX, BYTES_PER_SECOND_MAX, BURST_BYTES_MAX / 2
        )
        self._overflow: OverflowBuffer | None = None
        self._quiet: IDelayedCall | None = None

    def write(self, data: bytes) -> None:
        cost = len(data) * (JUNK_COST_FACTOR if b"\0" in data else 1)
        cost += data.count(b"\n") * LINE_COST_BYTES
        if self._bucket.take(self._clock.seconds(), cost):
            self._resume()
            self._feed(data)
            return
        if self._overflow is None:
            self._overflow = OverflowBuffer(FLOOD_TAIL_BYTES)
            self._overflow.add(self._lines.rest())
        self._overflow.add(data)
        self._wait()

    def end(self) -> None:
        self._resume()
        rest = self._lines.rest()
        if rest:
            self._log([rest])

    def _feed(self, data: bytes) -> None:
        lines = self._lines.feed(data)
        if lines:
            self._log(lines)

    def _wait(self) -> None:
        """End the flood after a time without output."""
        if self._quiet is None:
            self._quiet = self._clock.callLater(QUIET_SECONDS, self._resume)
        else:
            self._quiet.reset(QUIET_SECONDS)

    def _resume(self) -> None:
        """Log the number of dropped lines, and the tail of the flood."""
        if self._quiet is not None:
            if self._quiet.active():
                self._quiet.cancel()
            self._quiet = None
        if self._overflow is not None:
            count, data = self._overflow.end()
            self._overflow = None
            if count:
                self._report_omitted(count)
            self._feed(data)

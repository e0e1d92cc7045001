"""Shows what a command is waiting for, as a live status line on a terminal."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from shutil import get_terminal_size
from typing import Generic, TextIO, TypeVar

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.cli.connection import responses
from ood.cli.connection.access import ApiError
from ood.cli.connection.client import ApiClient
from ood.cli.console.output import Output, is_terminal
from ood.cli.console.text import decimal_size, escape_controls, format_duration
from ood.errors import OodError, Remedy, UnavailableError

T = TypeVar("T")

FIRST_SECONDS = 0.5
"""Delay before the line appears."""
STEP_SECONDS = 0.1
"""Interval between updates."""
SILENT_SECONDS = 30.0
"""Longest silence in a pipe, so that neither a reader nor a CI server takes the work for hung."""
SPINNER = "⠋⠙⠹⠸⠼⠴⠦⠧⠇⠏"
"""Frames of the spinner."""
DECORATION_WIDTH = 14
"""Width of the spinner and the time beside the text: a wrapped line can't be redrawn."""


class ProgressLine:
    """A context manager that shows what the command is waiting for, and the elapsed time.

    :param what: the text beside the spinner, such as ``starting shop``.
    :param remind: unless ``stream`` is a terminal, called regularly with the elapsed seconds.
    """

    def __init__(
        self,
        stream: TextIO,
        clock: IReactorTime,
        what: str,
        remind: Callable[[float], None] | None = None,
    ) -> None:
        self._stream = stream
        self._clock = clock
        self._what, self._figures = escape_controls(what), ""
        self._remind = remind
        self._began = clock.seconds()
        self._next: IDelayedCall | None = None
        self._shown = 0

    def set_text(self, what: str, figures: str = "") -> None:
        """Change the text of the line.

        :param figures: follow the text, which is cut first if the line is too long.
        """
        self._what, self._figures = escape_controls(what), figures and f": {figures}"

    def __enter__(self) -> None:
        if is_terminal(self._stream):
            self._next = self._clock.callLater(FIRST_SECONDS, self._show)
        elif self._remind is not None:
            self._next = self._clock.callLater(SILENT_SECONDS, self._break_silence, self._remind)

    def __exit__(self, *failure: object) -> None:
        if self._next is not None:
            self._next.cancel()
        self.clear()

    def clear(self) -> None:
        """Remove the line temporarily for other output."""
        if self._shown:
            self._stream.write("\r\x1b[K")
            self._stream.flush()

    def _break_silence(self, remind: Callable[[float], None]) -> None:
        self._next = self._clock.callLater(SILENT_SECONDS, self._break_silence, remind)
        remind(self._clock.seconds() - self._began)

    def _show(self) -> None:
        mark = SPINNER[self._shown % len(SPINNER)]
        elapsed = self._clock.seconds() - self._began
        width = max(get_terminal_size().columns - DECORATION_WIDTH, 0)
        text = self._what[: max(width - len(self._figures), 0)] + self._figures
        self._stream.write(f"\r\x1b[K{mark} {text[:width]} … {elapsed:.0f} s")
        self._stream.flush()
        self._shown += 1
        self._next = self._clock.callLater(STEP_SECONDS, self._show)


@contextmanager
def restart_progress(
    client: ApiClient, stream: TextIO, app: str, what: str, progress: ProgressLine | None = None
) -> Iterator[None]:
    """Show the progress of a restart of ``app`` that the command has requested.

    :param what: the text of the progress line, such as ``restarting shop``.
    :param progress: an existing progress line to reuse.
    """
    progress = progress or ProgressLine(stream, client.clock, what)
    if not is_terminal(stream):
        with progress:
            yield
        return

    def on_event(event: responses.Event) -> None:
        data = event["data"]
        done = f"{data['done']} of {data['workers']} done" if data["done"] else ""
        detail = ", ".join(str(text) for text in (data.get("doing"), done) if text)
        progress.set_text(f"{what}: {detail}" if detail else what)

    async def follow() -> None:
        # Without progress events, the restart still takes place.
        with suppress(OodError, CancelledError):
            await client.events("restart", app, on_event)

    events = Deferred.fromCoroutine(follow())
    with progress:
        try:
            yield
        finally:
            events.cancel()


class StepDisplay(Generic[T]):
    """Shows the steps of a long-running operation in the service.

    :param what: the text to show until the first step arrives.
    :ivar step: the current step.
    :ivar result: the operation's result, once it has succeeded.
    """

    def __init__(self, output: Output, clock: IReactorTime, what: str = "waiting") -> None:
        self._output = output
        self._plain = not is_terminal(output.err) and not output.json
        self.progress = ProgressLine(output.err, clock, what, self._remind if self._plain else None)
        self._what, self._line = what, ""
        self._tasks: Sequence[responses.TaskProgress] = ()
        self.step = ""
        self.result: T | None = None
        self.error: ApiError | None = None

    def on_step(self, step: responses.Step) -> None:
        if step["step"] != self.step and self._plain:
            self._print(step["elapsedMs"] / 1000, step["step"])
        self.step = step["step"]
        if "tasks" in step:
            if len(step["tasks"]) > len(self._tasks):
                self._line = ""
            self._tasks = step["tasks"]
        else:
            self._line = step["line"]
        self._update()

    def on_result(self, result: T) -> None:
        self.result = result

    def on_error(self, error: responses.ErrorBody) -> None:
        self.error = ApiError(error, self.step)

    def finished(self) -> T:
        """Return the result, once the stream has ended.

        :raises OodError: the operation failed.
        """
        if self.error is not None:
            raise self.error
        if self.result is None:
            raise UnavailableError(
                "ood exited before this was complete", Remedy("to check", "ood status")
            )
        return self.result

    def _update(self) -> None:
        if self._line or not self._tasks:  # a command has printed a line since the task began
            self.progress.set_text(f"{self.step}: {self._line}" if self._line else self.step)
        else:
            task = self._tasks[-1]
            self.progress.set_text(task["task"], format_task_progress(task))

    def _remind(self, seconds: float) -> None:
        texts = {self.step or self._what: ""}
        texts |= {task["task"]: format_task_progress(task) for task in self._tasks}
        self._print(seconds, "; ".join(": ".join(filter(None, pair)) for pair in texts.items()))

    def _print(self, seconds: float, text: str) -> None:
        self._output.remark(f"{seconds:6.1f} s  {text}")


def format_task_progress(task: responses.TaskProgress) -> str:
    """Describe a task's progress, as in ``1.2 GB of 4.3 GB, 12,000 files, 2m 10s left``."""
    parts = []
    if task["totalBytes"]:
        parts.append(f"{decimal_size(task['bytes'])} of {decimal_size(task['totalBytes'])}")
    elif task["bytes"]:
        parts.append(decimal_size(task["bytes"]))
    if task["totalFiles"] and not task["totalBytes"]:
        parts.append(f"{task['files']:,} of {task['totalFiles']:,} files")
    elif task["files"] > 1:
        parts.append(f"{task['files']:,} files")
    if task["leftMs"] is not None:
        parts.append(f"{format_duration(max(task['leftMs'], 1000))} left")
    return ", ".join(parts)

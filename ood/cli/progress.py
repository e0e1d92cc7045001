"""Shows what a command is waiting for, as a live status line on a terminal."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from shutil import get_terminal_size
from typing import Any, TextIO

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.cli.access import ApiError
from ood.cli.client import ApiClient
from ood.cli.output import Output, is_terminal
from ood.cli.text import visible
from ood.errors import OodError

FIRST_SECONDS = 0.5
"""Delay before the line appears."""
STEP_SECONDS = 0.1
"""Interval between updates."""
SPINNER = "⠋⠙⠹⠸⠼⠴⠦⠧⠇⠏"
"""Frames of the spinner."""
DECORATION_WIDTH = 14
"""Width of the spinner and the time beside the text: a wrapped line can't be redrawn."""


class Progress:
    """A context manager that shows what the command is waiting for, and the elapsed time."""

    def __init__(self, stream: TextIO, clock: IReactorTime, what: str) -> None:
        self._stream = stream
        self._clock = clock
        self._what = visible(what)
        self._began = clock.seconds()
        self._next: IDelayedCall | None = None
        self._shown = 0

    def now(self, what: str) -> None:
        self._what = visible(what)

    def __enter__(self) -> None:
        if is_terminal(self._stream):
            self._next = self._clock.callLater(FIRST_SECONDS, self._show)

    def __exit__(self, *failure: object) -> None:
        if self._next is not None:
            self._next.cancel()
        self.clear()

    def clear(self) -> None:
        """Remove the line temporarily for other output."""
        if self._shown:
            self._stream.write("\r\x1b[K")
            self._stream.flush()

    def _show(self) -> None:
        mark = SPINNER[self._shown % len(SPINNER)]
        elapsed = self._clock.seconds() - self._began
        width = max(get_terminal_size().columns - DECORATION_WIDTH, 0)
        self._stream.write(f"\r\x1b[K{mark} {self._what[:width]} … {elapsed:.0f} s")
        self._stream.flush()
        self._shown += 1
        self._next = self._clock.callLater(STEP_SECONDS, self._show)


@contextmanager
def restarting(client: ApiClient, stream: TextIO, app: str, what: str) -> Iterator[None]:
    """Show the progress of a restart of ``app`` that the command has requested.

    :param what: describes the command.
    """
    progress = Progress(stream, client.clock, what)
    if not is_terminal(stream):
        yield
        return

    def on_event(kind: str, event: Mapping[str, Any]) -> None:
        if kind == "restart":
            data = event["data"]
            done = f"{data['done']} of {data['workers']} done" if data["done"] else ""
            detail = ", ".join(filter(None, (data.get("doing"), done)))
            progress.now(f"{what}: {detail}" if detail else what)

    async def follow() -> None:
        # Without progress events, the restart still takes place.
        with suppress(OodError, CancelledError):
            await client.events({"kinds": "restart", "app": app}, on_event)

    events = Deferred.fromCoroutine(follow())
    with progress:
        try:
            yield
        finally:
            events.cancel()


class Steps:
    """Shows the steps of a long-running operation in the service.

    :ivar step: the current one.
    :ivar result: the work's result.
    """

    def __init__(self, output: Output, clock: IReactorTime, what: str = "waiting") -> None:
        self._output = output
        self._plain = not is_terminal(output.err) and not output.json
        self.progress = Progress(output.err, clock, what)
        self.step = ""
        self.result: Mapping[str, Any] | None = None
        self.error: ApiError | None = None

    def take(self, event: dict[str, Any]) -> None:
        if "error" in event:
            self.error = ApiError(event["error"], self.step)
        elif "result" in event:
            self.result = event["result"]
        else:
            step, line = event["step"], event["line"]
            self.progress.now(f"{step}: {line}" if line else step)
            if step != self.step and self._plain:
                self._output.remark(f"{event['elapsedMs'] / 1000:6.1f} s  {step}")
            self.step = step

"""Connects a process that runs as an app's user to this one's standard streams.

Whoever has broken into the app can take such a process over. So it never gets the administrator's
terminal, where it could push input or go on reading, but one of its own. Nor can its output make
the terminal answer, which would be input for the administrator's shell.
"""

from __future__ import annotations

import codecs
import fcntl
import os
import re
import select
import signal
import termios
import tty
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass

READ_BYTES = 1 << 16

_MODE = r"(?:1|7|12|25|47|104[789]|2004|2026)"
"""Cursor keys, wrapping, the cursor's look, the alternate screen, pasting, synchronized output."""
_DRAWS = (
    r"\x1b(?:\[(?:[0-9;:]{0,64}[@A-HJ-MPSTXZ`abdefgmrsu]|[0-9]? q|4[hl]"
    rf"|\?{_MODE}(?:;{_MODE}){{0,8}}[hl])|[78=>DEM]|\([B0])"
)
"""Escape sequences that only change the screen."""
_PARAMETERS, _STRING = r"\[[0-?]{0,64}[ -/]{0,4}", r"[\]PX^_][^\x07\x1b]{0,4096}"
_CONTROL = re.compile(
    rf"(?P<draws>{_DRAWS})"
    rf"|(?P<begun>\x1b(?:{_PARAMETERS}|{_STRING}\x1b?|[ -/]{{0,4}})\Z)"
    rf"|\x1b(?:{_PARAMETERS}[@-~]|{_STRING}(?:\x07|\x1b\\)|[ -/]{{0,4}}[0-~])"
    r"|[\x00-\x06\x10-\x1f\x7f-\x9f]"
)


class ScreenFilter:
    """A callable that strips unsafe terminal control sequences from a process's output.

    Text, colours and cursor movements pass through.
    """

    def __init__(self) -> None:
        self._decode = codecs.getincrementaldecoder("utf-8")("replace").decode
        self._begun = ""

    def __call__(self, data: bytes) -> bytes:
        text, self._begun = self._begun + self._decode(data), ""
        return _CONTROL.sub(self._passed, text).encode()

    def _passed(self, control: re.Match[str]) -> str:
        self._begun = control["begun"] or ""
        return control["draws"] or ""


@dataclass(eq=False)
class RelayedStream:
    """A one-way stream that :func:`relay` copies from one file descriptor to another.

    :ivar convert: transforms each chunk before it is written.
    :ivar ended: called when the source has ended, or nobody reads the target.
    :ivar awaited: whether :func:`relay` waits for this stream to end.
    :ivar unwritten: data that was read, but that the target hasn't accepted yet.
    """

    source: int
    target: int
    convert: Callable[[bytes], bytes] = bytes
    ended: Callable[[], None] = lambda: None
    awaited: bool = True
    unwritten: bytes = b""


def output_stream(source: int, target: int) -> RelayedStream:
    """Return a stream that copies a process's output from one file descriptor to another.

    Unsafe control sequences are removed if ``target`` is a terminal.
    """
    return RelayedStream(source, target, ScreenFilter() if os.isatty(target) else bytes)


def relay(streams: Iterable[RelayedStream], *, outlasts_readers: bool = False) -> None:
    """Copy each stream's source to its target until all ``awaited`` streams have ended.

    :param outlasts_readers: on a broken pipe, end only that stream instead of raising.
    :raises OSError: writing failed.
    """
    active = [*streams]
    while any(stream.awaited for stream in active):
        sources = [stream.source for stream in active if not stream.unwritten]
        targets = [stream.target for stream in active if stream.unwritten]
        readable, writable, _ = select.select(sources, targets, [])
        for stream in [*active]:
            if stream.unwritten:
                goes_on = stream.target not in writable or _write(stream, outlasts_readers)
            else:
                goes_on = stream.source not in readable or _read(stream)
            if not goes_on:
                active.remove(stream)
                stream.ended()


def _read(stream: RelayedStream) -> bool:
    try:
        data = os.read(stream.source, READ_BYTES)
    except BlockingIOError:
        return True
    except OSError:  # a terminal reports its end as an error
        return False
    if data:
        stream.unwritten = stream.convert(data)
    return bool(data)


def _write(stream: RelayedStream, outlasts_readers: bool) -> bool:
    try:
        with suppress(BlockingIOError):
            stream.unwritten = stream.unwritten[os.write(stream.target, stream.unwritten) :]
    except OSError as error:
        if stream.awaited and not (outlasts_readers and isinstance(error, BrokenPipeError)):
            raise
        return False
    return True


@contextmanager
def open_pty() -> Iterator[tuple[int, list[RelayedStream]]]:
    """Open a pseudo-terminal for a child process, and put the user's terminal in raw mode.

    Yield the descriptor for the process, which the caller closes, and the streams to relay.
    """
    outer, inner = os.openpty()
    settings = termios.tcgetattr(0)

    def resize(*_: object) -> None:
        fcntl.ioctl(outer, termios.TIOCSWINSZ, fcntl.ioctl(0, termios.TIOCGWINSZ, bytes(8)))

    def restore() -> None:
        with suppress(termios.error):  # it was hung up
            termios.tcsetattr(0, termios.TCSADRAIN, settings)

    with ExitStack() as stack:
        stack.callback(os.close, outer)
        os.set_blocking(outer, False)  # a long pasted text must not keep its echo from being read
        termios.tcsetattr(inner, termios.TCSANOW, settings)
        resize()
        stack.callback(signal.signal, signal.SIGWINCH, signal.signal(signal.SIGWINCH, resize))
        stack.callback(restore)
        tty.setraw(0, termios.TCSADRAIN)
        screen = output_stream(outer, 1 if os.isatty(1) else 2)
        yield inner, [RelayedStream(0, outer, awaited=False), screen]

"""A full-screen view, redrawn every second and after every key."""

from __future__ import annotations

import os
import sys
import termios
import tty
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from rich.console import RenderableType
from rich.live import Live
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorFDSet, IReactorTime, IReadDescriptor
from twisted.python.failure import Failure
from zope.interface import implementer

from ood.cli.console.output import Output
from ood.cli.console.terminal import make_console
from ood.cli.status.live import LiveApps
from ood.errors import OodError

READ_BYTES = 1024
"""Far more than a person types at once."""
ACTIONS = {
    b"\x1b[A": "up",
    b"\x1b[B": "down",
    b"\x1b[C": "right",
    b"\x1b[D": "left",
    b"k": "up",
    b"j": "down",
    b"l": "right",
    b"h": "left",
    b"q": "quit",
    b"Q": "quit",
}
"""Actions by key; letters follow vi and less."""


DRAW_SECONDS = 1.0
"""Redraw interval, which keeps displayed times current."""


Draw = Callable[[int, int], RenderableType]
"""``draw(width, height)`` returns the content."""


class NoTerminalError(OodError):
    """A live view needs a terminal."""

    code = "no_terminal"


def parse_keystrokes(data: bytes) -> list[str]:
    """Translate terminal input to actions such as ``up`` or ``quit``, ignoring unknown keys."""
    found = []
    while data:
        length = 3 if data[:2] in {b"\x1b[", b"\x1bO"} else 1
        action = ACTIONS.get(
            data[:length].replace(b"\x1bO", b"\x1b[")
        )  # the same in application mode
        if action:
            found.append(action)
        data = data[length:]
    return found


@implementer(IReadDescriptor)
class KeyReader:
    """Reads keys without echo until it is stopped; then restores the terminal.

    :param fd: the terminal.
    :param pressed: called with each key's action; ``quit`` at the end of input.
    """

    def __init__(self, reactor: IReactorFDSet, fd: int, pressed: Callable[[str], None]) -> None:
        self._reactor = reactor
        self._fd = fd
        self._pressed = pressed
        self._before = termios.tcgetattr(fd)
        tty.setcbreak(fd)
        reactor.addReader(self)

    def fileno(self) -> int:
        return self._fd

    def logPrefix(self) -> str:
        return "keys"

    def doRead(self) -> None:
        try:
            data = os.read(self._fd, READ_BYTES)
        except OSError:
            data = b""
        if not data:
            self._reactor.removeReader(self)
        for action in parse_keystrokes(data) if data else ["quit"]:
            self._pressed(action)

    def connectionLost(self, reason: Failure) -> None:  # noqa: ARG002 - Twisted's signature
        """Stop after an error in the reactor."""
        self.stop()

    def stop(self) -> None:
        """Restore the terminal."""
        self._reactor.removeReader(self)
        termios.tcsetattr(self._fd, termios.TCSADRAIN, self._before)


class Screen:
    """A full-screen terminal view that is redrawn with ``draw`` until the user quits.

    :param pressed: called with each key's action.
    :param every_second: called each second before drawing.
    """

    def __init__(
        self,
        output: Output,
        clock: IReactorTime,
        draw: Draw,
        pressed: Callable[[str], None] = lambda _: None,
        every_second: Callable[[], None] = lambda: None,
    ) -> None:
        self._console = make_console(output.out, colours=output.colours)
        self._clock = clock
        self._draw = draw
        self._pressed = pressed
        self._every_second = every_second
        self._live: Live | None = None
        self._done: Deferred[None] = Deferred()

    def refresh(self) -> None:
        if self._live is not None:
            width, height = self._console.size
            self._live.update(self._draw(width, height), refresh=True)

    async def show(self, apps: LiveApps) -> None:
        """Follow ``apps`` and show them until the user quits.

        :raises OodError: the apps can't be followed.
        """
        following = Deferred.fromCoroutine(apps.run())
        _ = following.addErrback(self._failed)
        try:
            screen = Live(console=self._console, screen=True, auto_refresh=False)
            with screen as self._live, self._keys():
                self._tick()
                await self._done
        finally:
            self._live = None
            following.cancel()

    @contextmanager
    def _keys(self) -> Iterator[None]:
        """Read keys, if there is a keyboard."""
        if not sys.stdin.isatty():
            yield
            return
        from twisted.internet import reactor as installed

        reactor: Any = installed
        keys = KeyReader(reactor, sys.stdin.fileno(), self._key)
        try:
            yield
        finally:
            keys.stop()

    def _key(self, action: str) -> None:
        if action == "quit":
            if not self._done.called:
                self._done.callback(None)
            return
        self._pressed(action)
        self.refresh()

    def _tick(self) -> None:
        if self._live is not None:
            self._every_second()
            self.refresh()
            self._clock.callLater(DRAW_SECONDS, self._tick)

    def _failed(self, failure: Failure) -> None:
        if not isinstance(failure.value, CancelledError) and not self._done.called:
            self._done.errback(failure)

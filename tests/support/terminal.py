"""The ``ood`` command on a pseudo-terminal of any size."""

from __future__ import annotations

import fcntl
import os
import pty
import re
import select
import struct
import subprocess
import termios
import time
from collections.abc import Mapping, Sequence

from tests.support.ood import OOD

PATIENCE_SECONDS = 60
"""Longer than anything takes on a busy machine."""
LEAVES_SCREEN = "\x1b[?1049l"
"""Escape sequence that leaves the alternate screen."""
_ESCAPE = re.compile(r"\x1b(?:\[[0-9;?]*[A-Za-z]|\][^\x07]*\x07|[()=>].?)")


def _take_terminal() -> None:
    """Make standard input the controlling terminal, so that Ctrl-C interrupts this process."""
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)


def plain(text: str) -> str:
    """Strip escape sequences from ``text``."""
    return _ESCAPE.sub("", text)


class Terminal:
    """A command running on a pseudo-terminal; use it as a context manager.

    :ivar seen: the command's output since the start or the last :meth:`forget`.
    """

    def __init__(
        self,
        *arguments: str,
        environment: Mapping[str, str],
        width: int = 100,
        height: int = 30,
        program: Sequence[str] = OOD,
    ) -> None:
        self._ours, theirs = pty.openpty()
        self.device = os.ttyname(theirs)
        self.seen = ""
        self.resize(width, height)
        self.settings = termios.tcgetattr(self._ours)
        self._process = subprocess.Popen(
            [*program, *arguments],
            env={**environment, "TERM": "xterm-256color"},
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
            start_new_session=True,
            preexec_fn=_take_terminal,  # noqa: PLW1509 - it only makes a system call
        )
        # Keep our copy open: closing the last one would discard the final output.
        self._theirs = theirs

    def __enter__(self) -> Terminal:
        return self

    def __exit__(self, *_: object) -> None:
        if self._process.poll() is None:
            self._process.kill()
        self._process.wait()
        os.close(self._theirs)
        os.close(self._ours)

    def resize(self, width: int, height: int) -> None:
        fcntl.ioctl(self._ours, termios.TIOCSWINSZ, struct.pack("HHHH", height, width, 0, 0))

    def press(self, keys: str) -> None:
        os.write(self._ours, keys.encode())

    def forget(self) -> None:
        """Discard the output so far."""
        self._read(0)
        self.seen = ""

    def _read(self, seconds: float) -> bool:
        if not select.select([self._ours], [], [], seconds)[0]:
            return False
        self.seen += os.read(self._ours, 65536).decode(errors="replace")
        return True

    def until(self, pattern: str) -> None:
        """Wait until the output matches ``pattern``, ignoring escape sequences."""
        end = time.monotonic() + PATIENCE_SECONDS
        while not re.search(pattern, plain(self.seen), re.MULTILINE):
            if time.monotonic() > end:
                raise AssertionError(f"no {pattern} in:\n{plain(self.seen)[-3000:]}")
            self._read(0.2)

    def ended(self, answers: Mapping[str, str] = {}, seconds: float = PATIENCE_SECONDS) -> int:
        """Wait for the command to exit; return its status.

        :param answers: lines to type, by a pattern for the end of their prompt.
        """
        end = time.monotonic() + seconds
        while self._process.poll() is None:
            if time.monotonic() > end:
                raise AssertionError(f"it does not end:\n{plain(self.seen)[-3000:]}")
            if self._read(0.05):
                for prompt, answer in answers.items():
                    if re.search(rf"{prompt}\Z", plain(self.seen[-1000:])):
                        self.press(f"{answer}\n")
        while self._read(0):
            pass
        return self._process.returncode

    def restored(self) -> bool:
        """Return whether the terminal has its original settings."""
        return termios.tcgetattr(self._theirs) == self.settings

"""Writes results: text for people, JSON for programs."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Container, Sequence
from dataclasses import dataclass
from shutil import get_terminal_size
from typing import TextIO

from ood.cli.console.text import HANG, escape_controls, one_line, with_sudo, wrap_sentence
from ood.errors import OodError, Remedy, advice_lines

_ANSI = {"red": "31", "yellow": "33", "dim": "2"}


def is_terminal(stream: TextIO) -> bool:
    """Whether ``stream`` is a terminal with cursor control."""
    return stream.isatty() and os.environ.get("TERM") != "dumb"


def sentence_lines(stream: TextIO, text: str, hang: int = HANG, command: str = "") -> list[str]:
    """Wrap ``text`` into lines if ``stream`` is a terminal; otherwise return a single line.

    :param hang: indentation of continuation lines.
    :param command: the command with which the text ends.
    """
    columns = get_terminal_size().columns
    return wrap_sentence(text, columns, hang, command) if is_terminal(stream) else [text]


def adapt_sudo(text: str) -> str:
    """Add or remove ``sudo`` in the commands that ``text`` suggests, to suit the current user."""
    return with_sudo(text, os.environ, os.geteuid())


def _shown(text: str, command: str = "") -> str:
    return escape_controls(adapt_sudo(str(Remedy(text, command))))


@dataclass
class Output:
    """Writes a command's results and messages, as text or as JSON.

    :ivar out: the stream for results.
    :ivar err: the stream for warnings, errors and progress.
    :ivar json: whether to write JSON.
    """

    out: TextIO
    err: TextIO
    json: bool = False

    @property
    def terminal(self) -> bool:
        """Whether results go to a terminal."""
        return is_terminal(self.out)

    @property
    def colours(self) -> bool:
        """Whether results may have colours."""
        return self.terminal and not os.environ.get("NO_COLOR")

    def say(self, text: str = "") -> None:
        self.out.write(escape_controls(text) + "\n")

    def advise(self, text: str, command: str = "") -> None:
        """Write a line that suggests the next command."""
        self.say(_shown(text, command))

    def sentence(self, text: str, command: str = "", *, hang: int = HANG) -> None:
        """Write a sentence, wrapped on a terminal, and the command that it suggests.

        :param hang: indentation of continuation lines.
        """
        for line in sentence_lines(self.out, _shown(text, command), hang, _shown(command)):
            self.out.write(line + "\n")

    def value(self, value: object, *, indent: int | None = 2) -> None:
        self.out.write(json.dumps(value, indent=indent) + "\n")

    def result(self, value: object, *lines: str) -> None:
        """Write ``value`` for programs, or ``lines`` for people."""
        if self.json:
            self.value(value)
        else:
            for line in lines:
                self.say(line)

    def remark(self, text: str, command: str = "") -> None:
        """Write a line that isn't part of the results."""
        self.err.write(_shown(text, command) + "\n")

    def error(self, error: OodError, lead: str = "") -> None:
        """Write an error's cause after ``lead``, and a line for each detail and remedy."""
        details = [adapt_sudo(one_line(detail)) for detail in error.details]
        lines = [
            (text, "") for text in (one_line(lead + error.message), *advice_lines(details, ()))
        ]
        for remedy in error.remedies:
            (text,) = advice_lines((), [_shown(one_line(remedy.text), remedy.command)])
            lines.append((text, _shown(remedy.command)))
        for text, command in lines:
            self.err.writelines(
                f"{line}\n" for line in sentence_lines(self.err, text, HANG, command)
            )

    def say_coloured(self, text: str, colour: str) -> None:
        """Write a line in colour, if colours are enabled."""
        code = _ANSI.get(colour, "")
        if self.colours and code:
            self.out.write(f"\x1b[{code}m{escape_controls(text)}\x1b[0m\n")
        else:
            self.say(text)

    def say_highlighted(
        self, head: str, text: str, pattern: re.Pattern[str] | None, colour: str = ""
    ) -> None:
        """Write a line; on a terminal, matches of ``pattern`` in ``text`` are highlighted."""
        shown = escape_controls(text)
        if pattern is None or not self.colours:
            self.say_coloured(head + text, colour)
            return
        marked = pattern.sub(lambda match: _marked(match[0]), shown)
        begin = f"\x1b[{_ANSI[colour]}m" if colour else ""
        self.out.write(f"{begin}{escape_controls(head)}{marked}\x1b[0m\n")

    def flush(self) -> None:
        self.out.flush()

    def table(
        self,
        headers: Sequence[str],
        rows: Sequence[Sequence[str]],
        right_aligned: Container[str] = (),
    ) -> None:
        """Write a table.

        :param right_aligned: right-aligned columns.
        """
        if self.terminal:
            from ood.cli.console.terminal import make_console, make_table

            console = make_console(self.out, colours=self.colours)
            console.print(make_table(headers, rows, right_aligned, console.width))
        else:
            for line in plain_table(headers, rows, right_aligned):
                self.say(line)


def _marked(text: str) -> str:
    return f"\x1b[1;7m{text}\x1b[22;27m" if text else ""


def plain_table(
    headers: Sequence[str], rows: Sequence[Sequence[str]], right_aligned: Container[str]
) -> list[str]:
    """Return a table's lines, aligned with spaces; an empty cell is a dash for ``awk``."""
    cells = [list(headers), *([escape_controls(cell) or "-" for cell in row] for row in rows)]
    widths = [max(len(row[column]) for row in cells) for column in range(len(headers))]
    aligns = [str.rjust if header in right_aligned else str.ljust for header in headers]
    return [
        "  ".join(
            align(cell, width) for align, cell, width in zip(aligns, row, widths, strict=True)
        ).rstrip()
        for row in cells
    ]

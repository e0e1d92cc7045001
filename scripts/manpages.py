"""Write a manual page for each of ood's commands, from its help.

python scripts/manpages.py DIRECTORY DATE

click-man would leave out the examples and notes, and the commands that are loaded on demand.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from pathlib import Path

import click

from ood.cli.manual.commands_page import VERBATIM, root_context, subcommands, walk_commands

ESCAPES = str.maketrans(
    {"\\": r"\e", "-": r"\-", "'": r"\(aq", '"': r"\(dq", "`": r"\(ga", "~": r"\(ti", "^": r"\(ha"}
)
"""Characters that roff would interpret, or typeset so that a copied command fails."""


def escape(text: str) -> str:
    """Return a line of text in roff; the zero-width prefix keeps a dot from starting a request."""
    letters = (
        letter if letter.isascii() else rf"\[u{ord(letter):04X}]"
        for letter in text.translate(ESCAPES)
    )
    return r"\&" + "".join(letters)


class RoffFormatter(click.HelpFormatter):
    """Formats help with the macros of man(7)."""

    def _add(self, *lines: str) -> None:
        self.buffer.extend(f"{line}\n" for line in lines)

    def write(self, string: str) -> None:
        self._add(".EX", *map(escape, string.strip().splitlines()), ".EE")

    def write_usage(self, prog: str, args: str = "", prefix: str | None = None) -> None:  # noqa: ARG002
        self._add(".SH SYNOPSIS", rf"\fB{escape(prog)}\fR {escape(args.strip())}")
        self._add(".SH DESCRIPTION")

    def write_heading(self, heading: str) -> None:
        title, comma, rest = heading.partition(",")
        self._add(f".SH {escape(title.upper() + comma + rest)}")

    def write_paragraph(self) -> None:
        """Do nothing: headings and texts begin their own paragraphs."""

    def write_text(self, text: str) -> None:
        for paragraph in text.split("\n\n"):
            if not self.buffer[-1].startswith(".SH"):
                self._add(".PP")
            if paragraph.startswith(VERBATIM):
                self.write(paragraph.removeprefix(VERBATIM))
            else:
                self._add(escape(" ".join(paragraph.split())))

    def write_dl(self, rows: Iterable[tuple[str, str]], *_: int, **__: int) -> None:
        for term, definition in rows:
            self._add(".TP", rf"\fB{escape(term.strip())}\fR", escape(" ".join(definition.split())))


def page_name(ctx: click.Context) -> str:
    return "-".join(ctx.command_path.split())


def page(ctx: click.Context, date: str) -> str:
    name = page_name(ctx)
    formatter = RoffFormatter()
    ctx.command.format_help(ctx, formatter)
    summary = ctx.command.get_short_help_str(sys.maxsize).removesuffix(".")
    related = [*([ctx.parent] if ctx.parent else []), *subcommands(ctx)]
    return "\n".join(
        (
            f'.TH {name.upper()} 1 {date} ood "ood Manual"',
            ".nh",
            ".ad l",
            ".SH NAME",
            rf"{escape(name)} \- {escape(summary)}",
            formatter.getvalue() + ".SH SEE ALSO",
            ",\n".join(rf"\fB{escape(page_name(other))}\fR(1)" for other in related) + "\n",
        )
    )


def main(directory: str, date: str) -> None:
    for ctx in walk_commands(root_context()):
        Path(directory, f"{page_name(ctx)}.1").write_text(page(ctx, date), "ascii")


if __name__ == "__main__":
    main(*sys.argv[1:])

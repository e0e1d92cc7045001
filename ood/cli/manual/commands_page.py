"""Generates the command reference from the commands' help."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

import click

from ood.cli.commands import ALIASES, all_commands
from ood.cli.sections import SECTIONS
from ood.model.schema import APP_KEYS, SETTINGS_KEYS

VERBATIM = "\b\n"
"""Begins a paragraph that click doesn't wrap."""
HEAD = """\
# Commands

`ood COMMAND --help` shows the same text. Commands that change something need `sudo`. See also the
[exit codes](exit-codes.md). Every command accepts these options:
"""


def root_context() -> click.Context:
    """Return a click context for the top-level ``ood`` command."""
    ood = all_commands()
    return click.Context(ood, info_name="ood", **ood.context_settings)


def subcommands(ctx: click.Context) -> list[click.Context]:
    """Return a click context for each visible subcommand of the command in ``ctx``."""
    group = ctx.command
    if not isinstance(group, click.Group):
        return []
    commands = {name: group.get_command(ctx, name) for name in group.list_commands(ctx)}
    return [
        click.Context(command, parent=ctx, info_name=name)
        for name, command in commands.items()
        if command is not None and not command.hidden
    ]


def walk_commands(ctx: click.Context) -> Iterator[click.Context]:
    """Yield ``ctx``, then the contexts of all its subcommands, recursively."""
    yield ctx
    for child in subcommands(ctx):
        yield from walk_commands(child)


def escape_markdown(text: str) -> str:
    """Return plain text as one line of Markdown."""
    return re.sub(r"[\\*|]", r"\\\g<0>", " ".join(text.split())).replace("<", "&lt;")


def _definitions(rows: Iterable[tuple[str, str]]) -> str:
    return "".join(f"- `{term.strip()}`: {escape_markdown(text)}\n" for term, text in rows)


class MarkdownFormatter(click.HelpFormatter):
    """A click help formatter that writes Markdown for the manual's command reference.

    :param common: ``(term, help)`` rows that are documented elsewhere, and omitted like ``--help``.
    """

    def __init__(self, common: Iterable[tuple[str, str]]) -> None:
        super().__init__()
        self._common = frozenset(common)

    def write(self, string: str) -> None:
        self.buffer.append(f"\n```\n{string.strip()}\n```\n")

    def write_usage(self, prog: str, args: str = "", prefix: str | None = None) -> None:
        self.buffer.append(f"\n```text\n{prefix or ''}{prog} {args.strip()}\n```\n")

    def write_heading(self, heading: str) -> None:
        self.buffer.append(f"\n{heading}:\n")

    def write_paragraph(self) -> None:
        """Do nothing: each block begins its own paragraph."""

    def write_text(self, text: str) -> None:
        for paragraph in text.split("\n\n"):
            if paragraph.startswith(VERBATIM):
                self.write(paragraph.removeprefix(VERBATIM))
            else:
                self.buffer.append(f"\n{escape_markdown(paragraph)}\n")

    def write_dl(self, rows: Iterable[tuple[str, str]], *_: int, **__: int) -> None:
        if own := [row for row in rows if row not in self._common and "--help" not in row[0]]:
            self.buffer.append(f"\n{_definitions(own)}")
        else:
            self.buffer.pop()  # the heading

    def getvalue(self) -> str:
        """Return the text, with adjacent examples in one code block."""
        return super().getvalue().replace("```\n\n```\n", "")


def _section(ctx: click.Context, common: Iterable[tuple[str, str]]) -> str:
    words = ctx.command_path.split()
    formatter = MarkdownFormatter(common)
    if aliases := [alias for alias, name in ALIASES.items() if [name] == words[1:]]:
        formatter.write_text(f"Aliases: {', '.join(aliases)}")
    ctx.command.format_help(ctx, formatter)
    return f"#{'#' * len(words)} {' '.join(words)}\n{formatter.getvalue()}"


def generate_page() -> str:
    """Return the manual's command reference as Markdown."""
    root = root_context()
    options = [option for option in root.command.params if option.name != "version"]
    common = [record for option in options if (record := option.get_help_record(root))]
    commands = {ctx.info_name: ctx for ctx in subcommands(root)}
    blocks = [HEAD, _definitions(common)]
    # The settings have a page of their own.
    common += ((name, key.doc) for keys in (APP_KEYS, SETTINGS_KEYS) for name, key in keys.items())
    for title, names in SECTIONS.items():
        blocks.append(f"## {title}\n")
        blocks += (_section(ctx, common) for name in names for ctx in walk_commands(commands[name]))
    return "\n".join(blocks)

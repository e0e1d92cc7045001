"""Generates the command reference from the commands' help."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

import click

from ood.cli.commands import ALIASES, all_commands
from ood.cli.sections import SECTIONS
from ood.cli.topics import REFERENCE, find_page
from ood.model.schema import APP_KEYS, SETTINGS_KEYS

Row = tuple[str, str]
VERBATIM = "\b\n"
"""Begins a paragraph that click doesn't wrap."""
SHARED_OPTIONS_MIN = 3
"""Options to replace by a link to an earlier command; fewer are quicker to read again."""
HEAD = """\
# Commands

For a command's examples, run `ood COMMAND --help`. Commands that change something need `sudo`; see
also the [exit codes](exit-codes.md). Every command accepts these options:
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


def _with_links(text: str) -> str:
    """Replace each ``ood help TOPIC`` with a link to that page of the manual."""

    def link(command: re.Match[str]) -> str:
        page = find_page(command[1])
        assert page is not None, command[0]
        folder = "" if page.parent.name == REFERENCE else f"../{page.parent.name}/"
        return f"[{command[1]}]({folder}{page.name})"

    return re.sub(r"(?<=: )ood help ([a-z/-]+)", link, text)


def _definitions(rows: Iterable[Row]) -> str:
    return "".join(
        f"- `{term.strip()}`: {_with_links(escape_markdown(text))}\n" for term, text in rows
    )


class MarkdownFormatter(click.HelpFormatter):
    """A click help formatter that writes Markdown for the manual's command reference.

    It leaves examples to ``--help``, and omits what the manual says nearby: exit codes, a group's
    list of subcommands, and options that an earlier command has.

    :param common: ``(term, help)`` rows that are documented elsewhere, and omitted like ``--help``.
    :param earlier: the rows of the page's earlier commands, by command; gets this one's too.
    """

    def __init__(
        self, ctx: click.Context, common: Iterable[Row], earlier: dict[str, set[Row]]
    ) -> None:
        super().__init__()
        self._path, self._common, self._earlier = ctx.command_path, frozenset(common), earlier
        self._heading = ""

    def _write_block(self, text: str) -> None:
        """Append a block, after its heading if it is the first one."""
        if self._heading:
            self.buffer.append(f"\n{self._heading}:\n")
        self._heading = ""
        self.buffer.append(f"\n{text}")

    def write(self, string: str) -> None:
        if self._heading != "Examples":
            self._write_block(f"```\n{string.strip()}\n```\n")

    def write_usage(self, prog: str, args: str = "", prefix: str | None = None) -> None:
        arguments = args.replace("[OPTIONS]", "").strip()  # every command has some
        if arguments not in {"", "[command]"}:  # or else the heading says it all
            self.buffer.append(f"\n`{prefix or ''}{prog} {arguments}`\n")

    def write_heading(self, heading: str) -> None:
        self._heading = "" if heading == "Options" else heading  # that list explains itself

    def write_paragraph(self) -> None:
        """Drop a heading that has had no content; each block begins its own paragraph."""
        self._heading = ""

    def write_text(self, text: str) -> None:
        for paragraph in text.split("\n\n"):
            if paragraph.startswith(VERBATIM):
                self.write(paragraph.removeprefix(VERBATIM))
            else:
                self._write_block(f"{_with_links(escape_markdown(paragraph))}\n")

    def write_dl(self, rows: Iterable[Row], *_: int, **__: int) -> None:
        own = [row for row in rows if row not in self._common and "--help" not in row[0]]
        if not own or self._heading in {"Commands", "Exit status"}:
            return
        text = ""
        for path, explained in self._earlier.items():
            shared = [row for row in own if row in explained]
            if len(shared) >= SHARED_OPTIONS_MIN:
                names = ", ".join(f"`{term.split()[0].rstrip(',')}`" for term, _ in shared)
                text += f"- {names}: As for [{path}](#{path.replace(' ', '-')}).\n"
                own = [row for row in own if row not in explained]
        self._earlier.setdefault(self._path, set()).update(own)
        self._write_block(text + _definitions(own))


def _section(ctx: click.Context, common: Iterable[Row], earlier: dict[str, set[Row]]) -> str:
    words = ctx.command_path.split()
    formatter = MarkdownFormatter(ctx, common, earlier)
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
    earlier: dict[str, set[Row]] = {}
    for title, names in SECTIONS.items():
        blocks.append(f"## {title}\n")
        for name in names:
            blocks += (_section(ctx, common, earlier) for ctx in walk_commands(commands[name]))
    return "\n".join(blocks)

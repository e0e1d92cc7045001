"""Formats a page of the manual for a terminal."""

from __future__ import annotations

import re
from shlex import quote
from typing import ClassVar

from rich.console import Console, ConsoleOptions, RenderResult
from rich.markdown import Markdown, MarkdownElement, TableElement
from rich.table import Table
from rich.theme import Theme

from ood.cli.topics import GUIDES

WIDTH_MAX = 100
"""Maximum width, because longer lines are hard to read."""
_LINK = re.compile(r"\[([^]]+)\]\((?:\.\./(\w+)/)?([\w-]+)\.md[^)]*\)")
"""A link to another page: its text, folder and name."""


def _with_help_commands(text: str, folder: str) -> str:
    """Replace links with the commands that show their pages."""

    def replace(link: re.Match[str]) -> str:
        topic = f"{link[2] or folder}/{link[3]}".removeprefix(f"{GUIDES}/")
        return f"{link[1]} (`ood help {quote(topic)}`)"

    return _LINK.sub(replace, text)


class _FoldedTable(TableElement):
    """Wraps long paths and URLs, which rich would truncate."""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        for table in super().__rich_console__(console, options):
            if isinstance(table, Table):
                for column in table.columns:
                    column.overflow = "fold"
            yield table


class _Page(Markdown):
    elements: ClassVar[dict[str, type[MarkdownElement]]] = {
        **Markdown.elements,
        "table_open": _FoldedTable,
    }


def render_page(markdown: str, folder: str) -> str:
    """Render a Markdown page from the manual's ``folder`` as styled text for a terminal."""
    # No background colour: it would clash with many terminal themes.
    theme = Theme({"markdown.code": "bold", "markdown.code_block": "none"})
    console = Console(width=min(Console().width, WIDTH_MAX), theme=theme)
    text = _with_help_commands(markdown, folder)
    with console.capture() as captured:
        console.print(_Page(text, code_theme="ansi_dark", hyperlinks=False))
    return captured.get()

"""Tables with colours for terminals.

``rich`` is only imported on a terminal: that takes a sixth of a command's time.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from itertools import chain
from typing import Literal, TextIO

from rich.box import SIMPLE_HEAD
from rich.console import Console
from rich.table import Table
from rich.text import Text

from ood.cli.console.text import escape_controls, shorten_middle

STATE_COLOURS = {
    "online": "green",
    "launching": "cyan",
    "draining": "cyan",
    "stopping": "yellow",
    "waiting-restart": "yellow",
    "errored": "red",
    "stopped": "dim",
    "asleep": "dim",
    "up": "green",
    "away": "yellow",
    "down": "red",
}
"""Colours of states."""
GAP = 3
"""Characters between two columns."""
NAME = "name"
"""The column that is shortened before others are dropped."""
NAME_WIDTH_DIVISOR = 3
"""A long name keeps one third of a terminal's width."""
OPTIONAL_COLUMNS = (
    "issuer",
    "p50",
    "p99",
    "version",
    "via",
    "restarts",
    "user",
    "requests",
    "cpu",
    "uptime",
    "instance",
    "memory",
    "fwd",
    "out/s",
    "in/s",
    "inactive",
    "conns/s",
    "scheduler",
    "content",
)
"""Columns to drop on a narrow terminal, in this order."""
WRAPPED = {"apps", "issuer", "reason", "source"}
"""Columns with several words, which may be wrapped."""


def make_console(out: TextIO, *, colours: bool) -> Console:
    return Console(file=out, highlight=False, no_color=not colours)


def make_table(
    headers: Sequence[str], rows: Sequence[Sequence[str]], right_aligned: Container[str], width: int
) -> Table:
    """Return a table that fits ``width``, without the least important columns if necessary."""
    widths = {
        header: max(map(len, chain([header], *(_pieces(header, row[at]) for row in rows))))
        for at, header in enumerate(headers)
    }
    names, name_width = fit_columns(widths, OPTIONAL_COLUMNS, width, GAP)
    shown = [headers.index(name) for name in names]
    table = Table(box=SIMPLE_HEAD, pad_edge=False, header_style="bold")
    for position in shown:
        header = headers[position]
        justify: Literal["left", "right"] = "right" if header in right_aligned else "left"
        wrapped = header in WRAPPED
        table.add_column(
            header,
            justify=justify,
            no_wrap=not wrapped,
            overflow="fold",
            min_width=widths[header] if wrapped else None,
        )
    for row in rows:
        table.add_row(*(_cell(headers[position], row[position], name_width) for position in shown))
    return table


def _pieces(header: str, cell: str) -> list[str]:
    """Return the parts of a cell that can't be wrapped."""
    return cell.split() if header in WRAPPED else [cell]


def fit_columns(
    widths: Mapping[str, int], optional: Sequence[str], width: int, gap: int
) -> tuple[list[str], int]:
    """Choose the table columns that fit a terminal; return them and the name column's width.

    :param widths: width of each column.
    :param optional: columns that may be dropped, in this order.
    :param width: the terminal's width.
    :param gap: characters between two columns.
    """
    name = min(widths.get(NAME, 0), width // NAME_WIDTH_DIVISOR)
    shown = list(widths)
    for one in optional:
        if _name_width(widths, shown, width, gap) >= name:
            break
        shown = [other for other in shown if other != one]
    return shown, max(_name_width(widths, shown, width, gap), name)


def _name_width(widths: Mapping[str, int], shown: Sequence[str], width: int, gap: int) -> int:
    """Return the width that the other columns leave for the name."""
    return width - sum((0 if one == NAME else widths[one]) + gap for one in shown)


def _cell(header: str, cell: str, name_width: int) -> Text:
    if header == NAME:
        return Text(escape_controls(shorten_middle(cell, name_width)))
    style = STATE_COLOURS.get(cell, "") if header == "state" else ""
    return Text(escape_controls(cell), style=style)

"""Prints the table of an app's variables, and asks for their values."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ood.cli.console.output import Output
from ood.cli.console.prompts import ask_line, ask_secret, interruptible_prompt
from ood.cli.console.text import align_rows, escape_controls
from ood.model.secrecy.values import suggests_secret
from ood.model.variable_table import VariableRow

ROWS_PRINTED = 25
"""Variables that a deployment prints: about a screen. ``ood plan`` has them all."""


def table_lines(rows: Sequence[VariableRow]) -> Iterator[str]:
    """Yield an indented line for each variable, with its comment below it."""
    cells = [(row.name, _state(row), row.evidence) for row in rows]
    for row, line in zip(rows, align_rows(cells), strict=True):
        yield f"  {line}"
        if row.comment:
            yield f"    # {escape_controls(row.comment)}"


def _state(row: VariableRow) -> str:
    if row.set_by:
        return f"set ({row.set_by})"
    if row.default:
        return f"default: {row.default}"
    return f"not set (example: {row.example})" if row.example.strip("*") else "not set"


def show_variables(
    output: Output, rows: Sequence[VariableRow], heading: str, *, whole: bool = False
) -> None:
    """Print a table of variables, unless it is empty."""
    shown = rows if whole else rows[:ROWS_PRINTED]
    for line in (f"{heading}:", *table_lines(shown)) if rows else ():
        output.say(line)
    if len(shown) < len(rows):
        output.say(f"  and {len(rows) - len(shown)} more, which ood plan and ood env list")


def ask_for_values(output: Output, rows: Sequence[VariableRow]) -> dict[str, str]:
    """Prompt for each variable; return those that the user hasn't skipped."""
    output.remark("Enter skips a variable. Secrets aren't shown as you type.")
    values = {}
    for row in rows:
        if row.comment:
            output.remark(f"# {escape_controls(row.comment)}")
        prompt = escape_controls(f"{row.name} [{_state(row)}]")
        with interruptible_prompt():
            value = ask_secret(f"{prompt}: ") if suggests_secret(row.name) else ask_line(prompt)
        if value:
            values[row.name] = value
    return values

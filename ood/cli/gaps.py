"""Shows what backups and moves leave out."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from ood.cli.output import Output

NOT_SAVED = "Not in the backup"


def gap_text(gap: Mapping[str, str], lead: str = NOT_SAVED) -> str:
    return f"{lead}: {gap['app'] or 'the settings'}: {gap['text'].rstrip('.')}"


def gap_lines(gaps: Iterable[Mapping[str, str]], lead: str = NOT_SAVED) -> list[str]:
    """Return a line for each gap, with the command that helps."""
    return [gap_text(gap, lead) + (f" ({gap['hint']})" if gap["hint"] else "") for gap in gaps]


def show_gaps(output: Output, gaps: Iterable[Mapping[str, str]], lead: str = NOT_SAVED) -> None:
    for line in gap_lines(gaps, lead):
        output.sentence(line)

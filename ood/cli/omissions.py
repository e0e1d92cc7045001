"""Reports the data that a backup, snapshot, restore or move has left out."""

from __future__ import annotations

from collections.abc import Iterable

from ood.cli.connection import responses
from ood.cli.session import Invocation

NOT_SAVED = "Not in the backup"
NOT_MOVED = "Not moved"
NOT_RESTORED = "Not restored"


def gap_text(gap: responses.DataGap, lead: str = NOT_SAVED) -> str:
    """Describe an item that a backup or restore omitted, as ``lead: app: text``."""
    return f"{lead}: {gap['app'] or 'the settings'}: {gap['text'].rstrip('.')}"


def gap_lines(gaps: Iterable[responses.DataGap], lead: str = NOT_SAVED) -> list[str]:
    """Return a line for each item that a backup or restore omitted, with its remedy.

    :param lead: the prefix of each line.
    """
    return [gap_text(gap, lead) + (f" ({gap['hint']})" if gap["hint"] else "") for gap in gaps]


def report_gaps(
    invocation: Invocation, gaps: Iterable[responses.DataGap], lead: str = NOT_SAVED
) -> None:
    """Print the data that a backup, restore or move omitted; any makes the exit status 3.

    Nothing is printed with ``--json``, whose result already lists the omissions.

    :param lead: the prefix of each line.
    """
    for line in gap_lines(gaps, lead):
        invocation.is_incomplete = True
        if not invocation.output.json:
            invocation.output.sentence(line)

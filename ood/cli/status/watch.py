"""``ood status --watch``: live tables."""

from __future__ import annotations

from collections.abc import Sequence

from rich.console import Group, RenderableType
from rich.text import Text

from ood.cli.console.terminal import make_table
from ood.cli.console.text import escape_controls
from ood.cli.session import CommandContext
from ood.cli.status.describe import app_details, observed_status, worker_lines
from ood.cli.status.live import LiveApps
from ood.cli.status.screen import NoTerminalError, Screen
from ood.cli.status.tables import (
    COLUMNS,
    NUMBERS,
    UPSTREAM_COLUMNS,
    app_rows,
    cluster_table,
    machine_problems,
    upstream_rows,
    worker_rows,
)


async def watch(session: CommandContext, names: Sequence[str]) -> None:
    """Show the live state of the named apps, or of all apps. In JSON mode, write one line per
    change.
    """
    if session.output.json:
        await _lines(session, names)
        return
    if not session.output.terminal:
        raise NoTerminalError("--watch needs a terminal", "in scripts add --json")

    def changed() -> None:
        screen.refresh()

    apps = LiveApps(session, names, changed)
    screen = Screen(
        session.output, apps.clock, lambda width, height: draw_status(apps, width, height)
    )
    await screen.show(apps)


async def _lines(session: CommandContext, names: Sequence[str]) -> None:
    def changed() -> None:
        if not apps.warning:
            found = apps.statuses()
            value = found[0] if len(names) == 1 and found else {"apps": found, **apps.cluster}
            session.output.value(value, indent=None)
            session.output.flush()

    apps = LiveApps(session, names, changed)
    await apps.run()


def draw_status(apps: LiveApps, width: int, height: int) -> RenderableType:
    """Render the screen of ``ood status --watch``: one app in detail, or a table of several."""
    found = apps.statuses()
    reasons = (f"{app['name']}: {line}" for app in found for line in worker_lines(app))
    warnings = [escape_controls(text) for text in (*apps.findings.lines(found), *reasons)]
    if apps.warning:
        warnings.insert(0, escape_controls(apps.warning))
    head = [escape_controls(text) for text in machine_problems(apps.cluster)]
    right_aligned = NUMBERS
    if len(found) == 1:
        [one] = found
        head += [
            observed_status(one),
            *(f"  {label:<10} {text}" for label, text in app_details(one)),
        ]
        headers, rows = worker_rows(one)
        if one["upstreams"]:
            headers, rows = list(UPSTREAM_COLUMNS), upstream_rows(one)
    elif apps.cluster:
        headers, rows, right_aligned = cluster_table(found, apps.cluster["machines"], width)
    else:
        headers, rows = list(COLUMNS), [row for app in found for row in app_rows(app, repeat=False)]
    room = max(height - len(head) - min(len(warnings), height // 3) - 4, 1)
    hidden = len(rows) - room
    if hidden > 0:
        warnings.insert(0, f"… and {hidden} more")
    table = make_table(headers, rows[:room], right_aligned, width)
    return Group(*_lines_of(head, ""), table, *_lines_of(warnings, "yellow"))


def _lines_of(texts: list[str], style: str) -> list[Text]:
    return [Text(text, style=style, no_wrap=True, overflow="ellipsis") for text in texts]

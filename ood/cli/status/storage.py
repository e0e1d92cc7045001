"""Describes an app's disk usage and its last good backup."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime

from ood.cli.connection import responses, routes
from ood.cli.console.text import decimal_size, format_age, format_time, local_time
from ood.cli.session import CommandContext
from ood.cli.status.server_loss import loss_with_interval
from ood.errors import OodError

ANSWER_SECONDS = 2.0
"""Timeout; in a cluster, the machine with the app's data may be unreachable."""
RECENT_SECONDS = 120
"""Older figures are shown with their age."""
BACKUP_NOTES = {
    "failed": "; the last attempt failed",
    "late": "; the next one is overdue",
    "off": "; backups are off",
    "none": "; to turn on nightly backups: sudo ood backup",
}


async def ask_storage(session: CommandContext, app: str) -> responses.AppStorage | None:
    """Fetch an app's disk usage and backup state; None if the service can't provide them."""
    with suppress(OodError):
        return await session.client.ask(routes.get_storage(app), timeout=ANSWER_SECONDS)
    return None


def storage_details(
    storage: responses.AppStorage, now: datetime, standby: responses.StandbyStatus | None = None
) -> Iterator[tuple[str, str]]:
    """Yield ``(label, text)`` rows about an app's last backup and disk usage."""
    if backup := storage["backup"]:
        good = backup["good"]
        text = (
            f"last good one {format_time(good)}, {format_age(good, now)} ago"
            if good
            else "none yet"
        )
        yield "backup", text + BACKUP_NOTES.get(backup["state"], "")
        if loss := loss_with_interval(backup, now, standby):
            yield "at risk", f"losing its server would cost {loss}"
    yield "disk", "; ".join(filter(None, (_total(storage, now), storage["error"])))
    for use in storage["uses"]:
        largest = ", ".join(f"{name} {decimal_size(size)}" for name, size in use["largest"].items())
        lead = "current: " if largest and use["kind"] == "releases" else ""
        yield f"  {use['kind']}", f"{decimal_size(use['bytes']):>8}  {lead}{largest}".rstrip()


def _total(storage: responses.AppStorage, now: datetime) -> str:
    measured, measuring = storage["measured"], storage["measuring"]
    if not measured:
        return "being measured; try again in a moment" if measuring else "not measured yet"
    total = f"{decimal_size(sum(use['bytes'] for use in storage['uses'])):>8}"
    if measuring or (now - local_time(measured)).total_seconds() > RECENT_SECONDS:
        total += f"  as of {format_age(measured, now)} ago{', being measured again' * measuring}"
    return total

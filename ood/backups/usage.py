"""Keeps the records of usage in backups: an app's with the app, deleted apps' with the settings."""

from __future__ import annotations

from pathlib import Path

from ood.backups.context import BackupContext
from ood.errors import UnavailableError
from ood.model.data.snapshots import DataGap

FILE = "usage.json"


async def save_usage(context: BackupContext, app: str, directory: Path) -> tuple[DataGap, ...]:
    """Write the records into a backup's directory; return what it lacks.

    :param app: empty for the settings.
    """
    try:
        if context.usage is not None:
            (directory / FILE).write_bytes(await context.usage.export(app))
    except UnavailableError as error:
        return (DataGap(app=app, text=f"its usage, because {error.message}"),)
    return ()


def take_usage(directory: Path) -> bytes:
    """Remove the records from a fetched backup, and return them; older backups have none."""
    file = directory / FILE
    exported = file.read_bytes() if file.exists() else b""
    file.unlink(missing_ok=True)
    return exported


async def restore_usage(context: BackupContext, app: str, exported: bytes) -> tuple[DataGap, ...]:
    """Add the result of :func:`take_usage` to this server's records; return what failed."""
    try:
        if context.usage is not None and exported:
            await context.usage.restore(app, exported)
    except UnavailableError as error:
        return (DataGap(app=app, text=f"its usage, because {error.message}"),)
    return ()

"""Recognizes the apps behind a web server in backups that have no record of it."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from ood.backups.context import SETTINGS_FILE, BackupContext
from ood.backups.core.restic_snapshots import ResticSnapshot
from ood.backups.restic import Restic
from ood.model.schema.checks import read_document
from ood.store import surroundings
from ood.store.surroundings import UNKNOWN_FRONT, Surroundings


async def note_former_front(
    context: BackupContext,
    restic: Restic,
    saved: ResticSnapshot,
    directory: Path,
    others: Sequence[ResticSnapshot],
) -> None:
    """Mark a fetched backup of ood 1.1 or older if its server had another one in front.

    :param others: all snapshots of that server.
    """
    record = directory / surroundings.DIRECTORY
    earlier = [one for one in others if not one.app and one.time <= saved.time]
    if record.exists() or not (earlier and (directory / SETTINGS_FILE).exists()):
        return
    async with context.temporary_directory("plan") as scratch:
        await restic.restore_file(
            max(earlier, key=lambda one: one.time).id, scratch / SETTINGS_FILE
        )
        settings = read_document((scratch / SETTINGS_FILE).read_bytes()).settings
    if settings.is_behind_web_server and not settings.tunnel_domains:
        surroundings.write_record(record, Surroundings(front=UNKNOWN_FRONT), durable=False)

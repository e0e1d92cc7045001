"""Restores sites from a backup, and keeps a copy of what they replace."""

from __future__ import annotations

import os
from pathlib import Path

import msgspec

from ood.backups.context import SETTINGS_FILE, BackupContext, Progress
from ood.backups.core.plan import Snapshot, select_snapshots
from ood.backups.errors import BackupError
from ood.backups.restic import Restic
from ood.common import userfiles
from ood.common.atomic import replace_file
from ood.common.clock import stamp
from ood.common.paths import USERS_FILE
from ood.errors import Fault, InvalidError, OodError
from ood.model.backups import Restored, RestoreOrder
from ood.model.document import to_plain
from ood.model.schema import MACHINE_SETTINGS
from ood.model.schema.checks import read_document


async def restore(order: RestoreOrder, context: BackupContext, progress: Progress) -> Restored:
    """Restore the requested sites and settings.

    :raises OodError: nothing could be restored, or every site failed.
    """
    progress("looking at the backups")
    place = order.place or context.place
    restic = await context.repositories.open(place, order.key)
    found = select_snapshots(await restic.snapshots(), order, context.machine)
    if order.directory:
        if len(found.sites) != 1:
            raise InvalidError([Fault("sites", "are not one site", "one, for a directory")])
        _make_directory(Path(order.directory))
        progress(f"restoring the files of {found.sites[0].site}")
        await context.fetch(restic, found.sites[0], Path(order.directory))
        return Restored(time=stamp(found.sites[0].time), sites=(order.sites[0],))
    if found.settings is not None:
        progress("restoring the settings")
        await _restore_settings(context, restic, found.settings)
    done: list[str] = []
    replaced: list[str] = []
    failed = dict.fromkeys(found.missing, "there is no backup of it")
    waiting = list(found.sites)
    while waiting:
        early: list[Snapshot] = []
        for one in waiting:
            progress(f"restoring {one.site}, {len(done) + 1} of {len(found.sites)}")
            try:
                async with context.locked(one.site), context.temporary("restore") as directory:
                    await context.fetch(restic, one, directory)
                    existed = one.site in context.store.document.apps
                    await context.data.load(one.site, directory, spent=True)
                    if existed:
                        replaced.append(one.site)
            except OodError as error:
                if len(order.sites) == 1:
                    raise
                failed[one.site] = str(error)
                if isinstance(error, InvalidError):
                    early.append(one)  # it may route to a site that comes later
            else:
                done.append(one.site)
                failed.pop(one.site, None)
        waiting = early if len(early) < len(waiting) else []
    if order.place and found.settings is not None:
        await context.configure(None, {"backupTo": place})
        context.record.change(wanted=True, place=place, since=context.wall())
    newest = max(one.time for one in (*found.sites, found.settings) if one)
    return Restored(time=stamp(newest), sites=tuple(done), failed=failed, replaced=tuple(replaced))


async def _restore_settings(context: BackupContext, restic: Restic, snapshot: Snapshot) -> None:
    """Restore settings, services of the balancer, and users of the web page.

    Services and users are only restored if there are none, as on a new machine. Settings that are
    specific to a machine, such as its ports, aren't restored.
    """
    async with context.temporary("restore") as directory:
        await context.fetch(restic, snapshot, directory)
        document = read_document((directory / SETTINGS_FILE).read_bytes())
        saved = to_plain(document.settings)
        await context.configure(
            None, {key: one for key, one in saved.items() if key not in MACHINE_SETTINGS}
        )
        if document.services and not context.store.document.services:
            await context.store.update(
                lambda present: msgspec.structs.replace(present, services=document.services)
            )
        users = directory / USERS_FILE
        if users.exists() and not (context.home / USERS_FILE).exists():
            replace_file(context.home / USERS_FILE, users.read_bytes())
            context.users_changed()


def _make_directory(directory: Path) -> None:
    """Create the directory into which a site's files and dumps are unpacked.

    :raises BackupError: it exists, or can't be written safely.
    """
    try:
        if userfiles.owner_of(directory.parent) != os.geteuid():
            hint = "specify a directory that only ood's user can change, such as /root/site"
            raise BackupError(f"others could redirect what is written to {directory}", hint)
        directory.mkdir(mode=0o700)
    except OSError as error:
        raise BackupError(f"can't write {directory}: {error.strerror}") from None

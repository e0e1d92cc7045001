"""Creates backups, and tests whether they can be restored."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime
from functools import partial
from pathlib import Path

import msgspec

from ood.backups.context import SETTINGS_FILE, BackupContext, Progress
from ood.backups.core.plan import TAG, expired_snapshots, select_snapshots, settings_tags, site_tags
from ood.backups.errors import BackupError, NoRoomError
from ood.backups.restic import Restic
from ood.common.atomic import remedy
from ood.common.paths import USERS_FILE
from ood.errors import OodError
from ood.model.backups import OFF, RestoreOrder
from ood.model.document import Settings, to_plain

ALL_WITHIN = "1d"
"""Keep all backups from the last day, such as one made before a risky change."""

_DONE = re.compile(r'"percent_done":([0-9.]+)')


async def make(context: BackupContext, progress: Progress) -> None:
    """Save all sites and the settings, and remove old backups.

    :raises OodError: the backup is incomplete.
    """
    if context.place == OFF:
        raise BackupError("backups are off", "to create some: ood backup --to PLACE")
    record, now = context.record, context.wall().replace(microsecond=0)
    interrupted = record.record.begun
    record.change(tried=now, begun=True)
    try:
        with _disk_errors():
            progress("opening the place")
            restic = await _open(context)
            if interrupted:
                await restic.tidy()
            sizes = await _save_and_prune(context, restic, now, progress)
    except OodError as error:
        failures = record.record.failures + 1
        record.change(begun=False, failures=failures, error=error.message, hint=error.hint)
        raise
    record.change(begun=False, good=now, failures=0, error="", hint="", sizes=sizes)


async def _save_and_prune(
    context: BackupContext, restic: Restic, now: datetime, progress: Progress
) -> dict[str, int]:
    """Old backups are removed after a failure, too: it may recur each night.

    A site that isn't saved loses none, because restic counts only days that have a snapshot of it.
    """
    forget = partial(_forget, restic, context.machine, context.store.document.settings)
    try:
        sizes = await _Backup(context, restic, now).save(progress)
    except NoRoomError:
        with suppress(OodError):
            await forget()  # without repacking, which needs space
        with suppress(OodError):
            await restic.tidy()
        raise
    except OodError:
        with suppress(OodError):  # the first error is the relevant one
            await forget("--prune")
        raise
    progress("removing old backups")
    await forget("--prune")
    return sizes


@contextmanager
def _disk_errors() -> Iterator[None]:
    """Translate the errors of a disk, such as a stale mount."""
    try:
        yield
    except OSError as error:
        reason = f"can't use {error.filename or 'the disk'}: {error.strerror}"
        raise BackupError(reason, remedy(error, "look at the disk")) from None


async def _open(context: BackupContext) -> Restic:
    """Open this machine's repository.

    It is initialized only once: if it is missing later, its disk may not be mounted.
    """
    place = context.place
    if context.record.record.place == place:
        return await context.repositories.open(place)
    restic = await context.repositories.open_or_create(place)
    context.record.change(place=place)
    return restic


class _Backup:
    """Saves sites one at a time, so that only one temporary copy exists."""

    def __init__(self, context: BackupContext, restic: Restic, time: datetime) -> None:
        self._context = context
        self._restic = restic
        self._space = context.repositories.disk_space(context.place)
        self._time = time.strftime("%Y-%m-%d %H:%M:%S")

    async def save(self, progress: Progress) -> dict[str, int]:
        """Save all sites, even if some fail; return their sizes in bytes."""
        store = self._context.store
        sizes: dict[str, int] = {}
        faults: dict[str, OodError] = {}
        apps = store.document.apps
        names = sorted(name for name, app in apps.items() if self._context.runs_here(app))
        for number, name in enumerate(names, 1):
            step = f"saving {name}, {number} of {len(names)}"
            progress(step)
            try:
                sizes[name] = await self._save_site(name, partial(progress, step))
            except NoRoomError:
                raise
            except OodError as error:
                if name in store.document.apps:  # else it was deleted meanwhile
                    faults[name] = error
        progress("saving the settings")
        await self._save_settings(names)
        if faults:
            texts = [f"{name}: {error.message}" for name, error in faults.items()]
            others = f"; {len(sizes)} others are saved" if sizes else ""
            raise BackupError("; ".join(texts) + others, next(iter(faults.values())).hint)
        return sizes

    async def _save_site(self, name: str, report: Callable[[str], None]) -> int:
        context = self._context
        self._space.check(context.record.record.sizes.get(name, 0))
        async with context.temporary(f"sites/{name}") as directory:
            await context.data.save(name, directory)  # this checks the free space itself
            size: int = await context.in_thread(_size_of, directory)
            await self._send(directory, site_tags(name, size), report)
        return size

    async def _save_settings(self, sites: Sequence[str]) -> None:
        """Save data that belongs to no site, and the names of all sites.

        Sites with routes are listed last, because their targets must be restored first.
        """
        document, users = self._context.store.document, self._context.home / USERS_FILE
        apps = document.apps
        ordered = sorted(sites, key=lambda name: (name in apps and bool(apps[name].routes), name))
        self._space.check()
        async with self._context.temporary("settings") as directory:
            rest = to_plain(msgspec.structs.replace(document, apps={}))
            (directory / SETTINGS_FILE).write_bytes(msgspec.json.encode(rest))
            if users.exists():
                shutil.copyfile(users, directory / USERS_FILE)
            await self._send(directory, settings_tags(ordered), lambda _: None)

    async def _send(
        self, directory: Path, tags: tuple[str, ...], report: Callable[[str], None]
    ) -> None:
        def on_line(line: str) -> None:
            if done := _DONE.search(line):
                report(f"{round(float(done[1]) * 100)} %")

        machine = self._context.machine
        await self._space.watch(self._restic.save(directory, machine, self._time, tags, on_line))


def _size_of(directory: Path) -> int:
    """Return the total size of all files below a directory."""
    return sum(
        os.lstat(os.path.join(parent, name)).st_size
        for parent, _, names in os.walk(directory)
        for name in names
    )


async def _forget(restic: Restic, machine: str, settings: Settings, *options: str) -> None:
    """Remove snapshots according to the retention rules, but not those of other machines."""
    kept = {
        "daily": settings.backup_daily,
        "weekly": settings.backup_weekly,
        "monthly": settings.backup_monthly,
    }
    policy = [
        word for kind, count in kept.items() if count for word in (f"--keep-{kind}", str(count))
    ]
    policy += ["--keep-within", ALL_WITHIN]
    await restic.forget("--host", machine, "--tag", TAG, *policy, *options)


async def check(context: BackupContext, progress: Progress) -> None:
    """Restore the newest backup of each site into a temporary directory, and test it there.

    :raises OodError: a site can't be restored.
    """
    try:
        with _disk_errors():
            await _check(context, progress)
    except OodError as error:
        context.record.change(fault=error.message, hint=error.hint)
        raise
    context.record.change(checked=context.wall(), fault="")


async def _check(context: BackupContext, progress: Progress) -> None:
    restic = await context.repositories.open(context.place)
    order = RestoreOrder(machine=context.machine)
    known = await restic.snapshots()
    found = select_snapshots(known, order, context.machine)
    for number, one in enumerate(found.sites, 1):
        progress(f"testing the backup of {one.site}, {number} of {len(found.sites)}")
        async with context.temporary("check") as directory:
            await context.fetch(restic, one, directory)
            try:
                await context.data.check(directory)
            except OodError as error:
                text = f"the backup of {one.site} can't be restored: {error.message}"
                raise BackupError(text, error.hint) from None
    if found.missing:
        raise BackupError(f"there is no backup of {', '.join(found.missing)}")
    expired = expired_snapshots(known, context.machine, context.store.document.apps, context.wall())
    if expired:
        await restic.forget(*expired)

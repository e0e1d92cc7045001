"""Creates backups."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

import msgspec

from ood.backups.context import SETTINGS_FILE, BackupContext, Progress, write_gaps
from ood.backups.core.snapshots import (
    PARTIAL_TAG,
    Snapshot,
    expired_snapshots,
    irreplaceable,
    last_snapshots,
    member_tags,
    settings_tags,
    site_tags,
)
from ood.backups.errors import BackupError, IncompleteError, NoRoomError
from ood.backups.failures import SETTINGS, Failures, disk_errors
from ood.backups.restic import Restic
from ood.common.paths import USERS_FILE
from ood.errors import OodError, PartlySavedError
from ood.model.backups import OFF
from ood.model.copies import Gap
from ood.model.document import Settings, to_plain

ALL_WITHIN = "1d"
"""Keep all backups from the last day, such as one made before a risky change."""
SECOND = timedelta(seconds=1)
"""Resolution of backups' names."""

_DONE = re.compile(r'"percent_done":([0-9.]+)')


async def make(context: BackupContext, progress: Progress) -> None:
    """Save all sites and the settings, and remove old backups.

    :raises OodError: the backup is incomplete.
    """
    if context.place == OFF:
        raise BackupError("backups are off", "to create some: ood backup --to PLACE")
    if context.is_out():
        raise BackupError(
            "this machine was removed from its cluster, and has no sites to save",
            "to get back those that it had, with their data: sudo ood cluster leave --force",
        )
    record, now = context.record, context.wall().replace(microsecond=0)
    if record.record.tried is not None and now <= record.record.tried < now + 60 * SECOND:
        now = record.record.tried + SECOND  # each backup has a name of its own
    interrupted = record.record.begun
    record.change(tried=now, begun=True)
    try:
        with disk_errors():
            progress("opening the place")
            restic = await _open(context)
            await _Backup(context, restic, now).run(progress, interrupted=interrupted)
    except OodError as error:
        failures = record.record.failures + 1
        record.change(begun=False, failures=failures, error=error.message, hint=error.hint)
        raise
    record.change(begun=False, good=now, failures=0, error="", hint="")


async def _open(context: BackupContext) -> Restic:
    """Open this machine's repository.

    It is initialized only once: if it is missing later, its disk may not be mounted.
    """
    place = context.place
    if context.record.record.place == place:
        return await context.repositories.open(place)
    restic = await context.repositories.open_or_create(place)
    context.adopt(place)
    return restic


class _Backup:
    """Saves sites one at a time, so that only one temporary copy exists."""

    def __init__(self, context: BackupContext, restic: Restic, time: datetime) -> None:
        self._context = context
        self._restic = restic
        self._space = context.repositories.disk_space(context.place)
        self._time = time
        self._deleted = context.record.record.deleted
        self._failures = Failures()
        self._gaps: dict[str, tuple[Gap, ...]] = {}

    async def run(self, progress: Progress, *, interrupted: bool) -> None:
        """:param interrupted: whether the previous backup may have left data behind.
        :raises OodError: something isn't saved; all the rest is.
        """
        context = self._context
        names = [name for name, app in context.apps.items() if context.runs_here(app)]
        earlier = await self._own_snapshots()
        if interrupted:
            with suppress(OodError):  # that only takes space
                await self._restic.tidy()
        progress("saving the settings")
        with self._failures.of(SETTINGS):
            await self._save_settings(names)
        for number, name in enumerate(_smallest_first(names, earlier), 1):
            step = f"saving {name}, {number} of {len(names)}"
            progress(step)
            with self._failures.of(name):
                await self._save_site(name, partial(progress, step))
        progress("removing old backups")
        try:
            await self._prune(earlier)
        except OodError:
            if not self._failures.errors:  # else the first error is the relevant one
                raise
        await self._confirm([name for name in names if name in context.apps])

    async def _own_snapshots(self) -> list[Snapshot]:
        own = self._context.origin.id
        return [found for found in await self._restic.snapshots() if found.origin.id == own]

    async def _confirm(self, sites: Sequence[str]) -> None:
        """Look for everything in the place, and record what the new snapshots lack.

        :raises OodError: a site or the settings aren't there.
        """
        record = self._context.record
        listed = {found.site for found in await self._own_snapshots() if found.time == self._time}
        gaps = {**record.record.gaps, **{site: self._gaps.get(site, ()) for site in listed}}
        record.change(gaps={site: gaps[site] for site in ("", *sites) if gaps.get(site)})
        lost = BackupError(f"its snapshot isn't in {self._context.place}", "look at that place")
        errors = {
            name: self._failures.errors.get(name, lost)
            for site, name in ((site, site or SETTINGS) for site in ("", *sites))
            if site not in listed or name in self._failures.errors
        }
        if errors:
            raise _incomplete(errors, len(listed - {"", *errors}))

    async def _save_site(self, name: str, report: Callable[[str], None]) -> None:
        context = self._context
        async with context.temporary(f"sites/{name}") as directory:
            part_of = context.store.document.app(name).part_of
            failure = None
            try:
                gaps = await context.data.save(name, directory)
            except PartlySavedError as error:
                gaps, failure = await context.data.gaps(name), error
            self._note_gaps(name, directory, gaps)
            context.note_databases_elsewhere(name, directory)
            size: int = await context.in_thread(_size_of, directory)
            tags = (*site_tags(name, size, part_of), *([PARTIAL_TAG] if failure else []))
            await self._send(directory, tags, report)
        if failure is not None:
            raise failure

    async def _save_settings(self, sites: Sequence[str]) -> None:
        """Save data that belongs to no site, and the names of all sites.

        Sites with routes are listed last, because their targets must be restored first.
        """
        document, users = self._context.store.document, self._context.home / USERS_FILE
        apps = document.apps
        ordered = sorted(sites, key=lambda name: (name in apps and bool(apps[name].routes), name))
        async with self._context.temporary("settings") as directory:
            gaps = await self._context.data.save_service_files(directory)
            self._note_gaps("", directory, (*gaps, *self._context.stranded_databases()))
            rest = to_plain(msgspec.structs.replace(document, apps={}))
            (directory / SETTINGS_FILE).write_bytes(msgspec.json.encode(rest))
            if users.exists():
                shutil.copyfile(users, directory / USERS_FILE)
            await self._send(directory, settings_tags(ordered), lambda _: None)

    def _note_gaps(self, site: str, directory: Path, gaps: Sequence[Gap]) -> None:
        self._gaps[site] = tuple(gaps)
        write_gaps(directory, gaps)

    async def _send(
        self, directory: Path, tags: tuple[str, ...], report: Callable[[str], None]
    ) -> None:
        def on_line(line: str) -> None:
            if done := _DONE.search(line):
                report(f"{round(float(done[1]) * 100)} %")

        tags += member_tags(self._context.member)
        try:
            await self._space.watch(lambda: self._restic.save(directory, self._time, tags, on_line))
        except NoRoomError:
            with suppress(OodError):  # the next site needs the space that this one has taken
                await self._restic.tidy()
            raise

    async def _prune(self, earlier: Sequence[Snapshot]) -> None:
        """Remove old backups, even after a failure, which may recur each night.

        A site that isn't saved loses none: restic counts only days that have a snapshot of it.
        """
        context = self._context
        own = await self._own_snapshots() if self._failures.errors else earlier
        if expired := expired_snapshots(own, context.apps, self._time):
            await self._restic.forget(expired)
        remaining = [snapshot for snapshot in earlier if snapshot.id not in expired]
        whole = (found.id for found in irreplaceable(own, context.apps) if not found.is_last)
        if last := sorted({*last_snapshots(remaining, self._deleted), *whole}):
            await self._restic.keep_as_last(last)
        context.record.change(deleted=context.record.record.deleted - self._deleted)
        policy = _policy(context.store.document.settings)
        if any(isinstance(error, NoRoomError) for error in self._failures.errors.values()):
            await self._restic.retain(*policy)
            await self._restic.tidy()  # without repacking, which needs space
            return
        try:
            await self._space.watch(lambda: self._restic.retain(*policy, "--prune"))
        except NoRoomError:
            await self._restic.tidy()


def _incomplete(errors: Mapping[str, OodError], saved: int) -> OodError:
    """Return the error of a backup in which ``saved`` sites succeeded."""
    text = "; ".join(f"{name}: {error.message}" for name, error in errors.items())
    if saved:
        text += "; the other site is saved" if saved == 1 else f"; {saved} others are saved"
    first = next(iter(errors.values()))
    return (NoRoomError if isinstance(first, NoRoomError) else IncompleteError)(text, first.hint)


def _smallest_first(names: Sequence[str], earlier: Sequence[Snapshot]) -> list[str]:
    """Order sites so that a large or new one doesn't take the others' space and time."""
    sizes = {found.site: found.bytes for found in sorted(earlier, key=lambda found: found.time)}
    return sorted(names, key=lambda name: (name not in sizes, sizes.get(name, 0), name))


def _size_of(directory: Path) -> int:
    """Return the total size of all files below a directory."""
    return sum(
        os.lstat(os.path.join(parent, name)).st_size
        for parent, _, names in os.walk(directory)
        for name in names
    )


def _policy(settings: Settings) -> list[str]:
    """Return restic's options for the retention rules."""
    kept = {
        "daily": settings.backup_daily,
        "weekly": settings.backup_weekly,
        "monthly": settings.backup_monthly,
    }
    counts = [f"--keep-{kind}={count}" for kind, count in kept.items() if count]
    return [*counts, f"--keep-within={ALL_WITHIN}"]

"""Creates backups."""

from __future__ import annotations

import os
import shutil
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

import msgspec
from twisted.internet.task import deferLater

from ood.backups.context import SETTINGS_FILE, BackupContext, StepReporter, write_gaps
from ood.backups.core.restic_snapshots import (
    PARTIAL_TAG,
    RepositoryContents,
    ResticSnapshot,
    app_tags,
    expired_backups,
    irreplaceable_backups,
    member_tags,
    newest_complete_backup,
    newest_of_deleted_apps,
    settings_tags,
)
from ood.backups.errors import BackupError, BackupSpaceError, IncompleteBackupError
from ood.backups.failures import SETTINGS, FailureCollector, translate_disk_errors
from ood.backups.pieces import DEPLOYMENT_CHECK_SECONDS, PieceUploader, update_meter
from ood.backups.restic import Restic
from ood.common.paths import USERS_FILE
from ood.common.progress import track_progress
from ood.common.reporting import log_on_error
from ood.errors import OodError, PartlySavedError
from ood.model.apps.former_names import stable_app_id
from ood.model.data.backups import OFF, BackupInterruptedError
from ood.model.data.snapshots import DataGap
from ood.model.document import Settings, to_plain

ALL_WITHIN = timedelta(days=1)
"""Keep all backups from the last day, such as one made before a risky change."""
SECOND = timedelta(seconds=1)
"""Resolution of backups' names."""
ATTEMPTS_MAX = 3
"""Attempts at an app whose backup keeps giving way to commands."""
DEPLOYMENT_SECONDS_MAX = 900
"""Time to wait for such a command: most builds take less, and other apps are waiting."""


async def create_backup(context: BackupContext, progress: StepReporter) -> None:
    """Back up this server's apps and settings, remove old backups, and record the outcome.

    Apps with ``backups`` turned off are skipped. One app's failure doesn't stop the others.

    :raises OodError: backups are off, or the backup failed or is incomplete.
    """
    if context.repository == OFF:
        raise BackupError("backups are off", "to turn them on: ood backup --to REPOSITORY")
    if context.is_out():
        raise BackupError(
            "this server was removed from its cluster and has no apps to back up",
            "to recover its apps and their data: sudo ood cluster leave --force",
        )
    record, now = context.record, context.wall().replace(microsecond=0)
    if record.record.tried is not None and now <= record.record.tried < now + 60 * SECOND:
        now = record.record.tried + SECOND  # each backup has a name of its own
    interrupted = record.record.begun
    record.change(tried=now, begun=True)
    failures, names = FailureCollector(), context.local_apps
    try:
        with translate_disk_errors():
            progress("opening the backup repository")
            restic = await _open(context)
            await _Backup(context, restic, now, failures).run(progress, interrupted=interrupted)
    except OodError as error:
        saved = record.record.saved or {}
        unsaved = (name for name in names if name in context.apps and saved.get(name) != now)
        errors = {name: failures.errors.get(name, error) for name in unsaved}
        record.change(
            begun=False,
            failures=record.record.failures + 1,
            error=error.message,
            hint=error.hint,
            errors={name: (cause.message, cause.hint) for name, cause in errors.items()},
        )
        raise
    record.change(begun=False, good=now, failures=0, error="", hint="", errors={})


async def _open(context: BackupContext) -> Restic:
    """Open this machine's repository.

    It is initialized only once: if it is missing later, its disk may not be mounted.
    """
    repository = context.repository
    if context.record.record.place == repository:
        return await context.repositories.open(repository)
    restic = await context.repositories.open_or_create(repository)
    context.adopt(repository)
    return restic


class _Backup:
    """Saves apps one at a time, so that only one temporary copy exists."""

    def __init__(
        self, context: BackupContext, restic: Restic, time: datetime, failures: FailureCollector
    ) -> None:
        self._context = context
        self._restic = restic
        self._space = context.repositories.disk_space(context.repository)
        self._time = time
        self._deleted = context.record.record.deleted
        self._failures = failures
        self._gaps: dict[str, tuple[DataGap, ...]] = {}

    async def run(self, progress: StepReporter, *, interrupted: bool) -> None:
        """Back up the settings and each app, then remove old backups.

        :param interrupted: whether the previous backup may have left data behind.
        :raises OodError: something isn't saved; all the rest is.
        """
        context = self._context
        names, earlier = context.local_apps, await self._own_contents()
        if context.record.record.saved is None:
            self._note_saved(
                earlier.snapshots, [name for name in names if name not in self._deleted]
            )
        if interrupted:
            await self._tidy()
        progress("saving the settings")
        with self._failures.catch(SETTINGS):
            await self._with_room(partial(self._save_settings, names))
        for number, name in enumerate(_smallest_first(names, earlier.snapshots), 1):
            progress(f"saving {name}, {number} of {len(names)}")
            with self._failures.catch(name):
                await self._save_undisturbed(name, earlier)
        progress("removing old backups")
        with self._cleaning():
            await self._expire(earlier.snapshots)
        present = await self._own_contents()
        error = self._confirm([name for name in names if name in context.apps], present.snapshots)
        with self._cleaning():
            await self._prune(earlier, present)
        if error is not None:
            raise error

    @contextmanager
    def _cleaning(self) -> Iterator[None]:
        try:
            yield
        except OodError:
            if not self._failures.errors:  # else the first error is the relevant one
                raise

    async def _own_contents(self) -> RepositoryContents:
        return (await self._restic.contents()).of(self._context.origin.id)

    def _note_saved(self, snapshots: Sequence[ResticSnapshot], apps: Iterable[str]) -> None:
        """Record the last good backups of some apps, as the repository has them."""
        record = self._context.record
        usable = [found for found in snapshots if found.has_all_pieces]
        last = {app: newest_complete_backup(usable, app) for app in apps}
        others = {app: time for app, time in (record.record.saved or {}).items() if app not in last}
        record.change(saved=others | {app: found.time for app, found in last.items() if found})

    def _confirm(self, apps: Sequence[str], present: Sequence[ResticSnapshot]) -> OodError | None:
        """Look for everything in the repository, and record what the new snapshots lack.

        :return: an error if an app or the settings aren't there.
        """
        record, known = self._context.record, self._failures.errors
        listed = {
            found.app for found in present if found.time == self._time and found.has_all_pieces
        }
        gaps = {**record.record.gaps, **{app: self._gaps.get(app, ()) for app in listed}}
        record.change(gaps={app: gaps[app] for app in ("", *apps) if gaps.get(app)})
        self._note_saved(present, (record.record.saved or {}).keys() - listed)
        lost = BackupError(
            f"its backup is missing from {self._context.repository}", "check the backup repository"
        )
        errors = {
            name: known.setdefault(name, lost)
            for app, name in ((app, app or SETTINGS) for app in ("", *apps))
            if app not in listed or name in known
        }
        return _incomplete(errors, len(listed - {"", *errors})) if errors else None

    async def _save_undisturbed(self, name: str, earlier: RepositoryContents) -> None:
        """Back up an app, and start over if a command interrupts that."""
        context = self._context
        for _ in range(ATTEMPTS_MAX):
            with suppress(BackupInterruptedError):
                return await self._with_room(partial(self._save_app, name, earlier))
            deadline = context.clock.seconds() + DEPLOYMENT_SECONDS_MAX
            while context.is_locked(name) and context.clock.seconds() < deadline:
                await deferLater(context.clock, DEPLOYMENT_CHECK_SECONDS)
            earlier = await self._own_contents()
        raise BackupInterruptedError

    async def _with_room(self, save: Callable[[], Awaitable[None]]) -> None:
        async def attempt() -> None:
            try:
                await save()
            except BackupSpaceError:
                await self._tidy()  # the next app needs the space that this one has taken
                raise

        await self._context.with_room(attempt)

    async def _tidy(self) -> None:
        with log_on_error("can't remove the remains of an interrupted backup"):
            await self._restic.tidy()

    async def _save_app(self, name: str, earlier: RepositoryContents) -> None:
        context, record = self._context, self._context.record
        # Retention rules count the backups of each path.
        path = f"sites/{stable_app_id(name, context.repositories.renames())}"
        async with (
            context.temporary_directory(path) as saved,
            context.temporary_directory("live") as live,
        ):
            part_of = context.store.document.app(name).part_of
            pieces = PieceUploader(
                context,
                self._restic,
                name,
                self._time,
                earlier=earlier,
                saved=saved,
                directory=live,
            )
            failure = None
            try:
                gaps = await context.data.save(name, saved, pieces)
            except PartlySavedError as error:
                gaps, failure = await context.data.gaps(name), error
            self._note_gaps(name, saved, gaps)
            context.note_databases_elsewhere(name, saved)
            size: int = await context.in_thread(_size_of, saved)
            tags = (*app_tags(name, size + pieces.bytes, part_of), *pieces.tags)
            await self._send(saved, (*tags, *([PARTIAL_TAG] if failure else [])), size)
        if failure is not None:
            raise failure
        if name in context.apps:
            record.change(saved={**(record.record.saved or {}), name: self._time})

    async def _save_settings(self, app_names: Sequence[str]) -> None:
        """Save data that belongs to no app, and the names of all apps.

        Apps with routes are listed last, because their targets must be restored first.
        """
        document, users = self._context.store.document, self._context.home / USERS_FILE
        apps = document.apps
        ordered = sorted(
            app_names, key=lambda name: (name in apps and bool(apps[name].routes), name)
        )
        async with self._context.temporary_directory("settings") as directory:
            gaps = await self._context.data.save_service_files(directory)
            self._note_gaps("", directory, (*gaps, *self._context.stranded_databases()))
            rest = to_plain(msgspec.structs.replace(document, apps={}))
            (directory / SETTINGS_FILE).write_bytes(msgspec.json.encode(rest))
            if users.exists():
                shutil.copyfile(users, directory / USERS_FILE)
            await self._send(directory, settings_tags(ordered), 0)

    def _note_gaps(self, app: str, directory: Path, gaps: Sequence[DataGap]) -> None:
        self._gaps[app] = tuple(gaps)
        write_gaps(directory, gaps)

    async def _send(self, directory: Path, tags: tuple[str, ...], size: int) -> None:
        tags += member_tags(self._context.member)
        with track_progress("sending data", total_bytes=size) as meter:
            on_line = partial(update_meter, meter)
            await self._space.watch(lambda: self._restic.save(directory, self._time, tags, on_line))

    async def _expire(self, earlier: Sequence[ResticSnapshot]) -> None:
        """Remove old backups, even after a failure, which may recur each night.

        An app that isn't saved loses none: restic counts only days that have a snapshot of it.
        """
        context = self._context
        own = (await self._own_contents()).snapshots if self._failures.errors else earlier
        if expired := expired_backups(own, context.apps, self._time):
            await self._restic.forget(expired)
        remaining = [snapshot for snapshot in earlier if snapshot.id not in expired]
        whole = (
            found.id for found in irreplaceable_backups(own, context.apps) if not found.is_last
        )
        if last := sorted({*newest_of_deleted_apps(remaining, self._deleted), *whole}):
            await self._restic.keep_as_last(last)
        context.record.change(deleted=context.record.record.deleted - self._deleted)
        if any(abs(self._time - found.time) >= ALL_WITHIN for found in earlier):
            await self._restic.retain(*_policy(context.store.document.settings))

    async def _prune(self, earlier: RepositoryContents, present: RepositoryContents) -> None:
        """Remove unused pieces, and free the space if anything was removed."""
        errors = self._failures.errors
        is_full = any(isinstance(error, BackupSpaceError) for error in errors.values())
        if unused := present.unused_pieces(() if is_full else errors):
            await self._restic.forget(unused)
        elif {*earlier.snapshots} <= {*present.snapshots}:
            return
        if is_full:
            await self._restic.tidy()  # without repacking, which needs space
            return
        try:
            await self._space.watch(self._restic.prune)
        except BackupSpaceError:
            await self._restic.tidy()


def _incomplete(errors: Mapping[str, OodError], saved: int) -> OodError:
    """Return the error of a backup in which ``saved`` apps succeeded."""
    text = "; ".join(f"{name}: {error.message}" for name, error in errors.items())
    if saved:
        text += (
            "; the other app was backed up"
            if saved == 1
            else f"; {saved} other apps were backed up"
        )
    first = next(iter(errors.values()))
    kind = BackupSpaceError if isinstance(first, BackupSpaceError) else IncompleteBackupError
    return kind(text).with_advice_of(first)


def _smallest_first(names: Sequence[str], earlier: Sequence[ResticSnapshot]) -> list[str]:
    """Order apps so that a large or new one doesn't take the others' space and time."""
    sizes = {found.app: found.bytes for found in sorted(earlier, key=lambda found: found.time)}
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
    return [*counts, f"--keep-within={ALL_WITHIN.days}d"]

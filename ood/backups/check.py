"""Tests whether backups can be restored."""

from __future__ import annotations

from collections.abc import Callable

from ood.backups.context import SETTINGS_FILE, BackupContext, StepReporter
from ood.backups.core.restic_snapshots import ResticSnapshot
from ood.backups.errors import BackupError
from ood.backups.failures import SETTINGS, FailureCollector, translate_disk_errors
from ood.backups.fetcher import BackupFetcher
from ood.backups.restic import Restic
from ood.common.progress import track_progress
from ood.errors import OodError, Remedy
from ood.model.data.backups import OFF, RestoreOrder
from ood.model.schema.checks import read_document

NOT_LOADED = "a database can't be loaded from its dump"
SEE_WHY = Remedy("to see why", "ood backup check")
SPACE_FACTOR = 3
"""Space that a test needs, relative to a dump: for the file, the tables and their indexes."""
FILES_SHARE_MAX = 0.5
"""Share of the free space that a test may fill with files; apps keep writing meanwhile."""


class _UnrestorableError(BackupError):
    """A backup has failed its restore test.

    :ivar public: the message without what database servers have said.
    """

    public = ""


async def check_backups(context: BackupContext, progress: StepReporter) -> None:
    """Restore the newest backup of each app into a temporary directory, and test it there.

    Data that doesn't fit on the disk is only verified by checksum. The outcome is recorded.

    :raises OodError: an app can't be restored; the others were still tested. The error may quote
        the app's data, unlike the recorded message, which read-only users see.
    """
    if context.repository == OFF:
        raise BackupError(
            "backups are off", Remedy("to turn them on", "ood backup --to REPOSITORY")
        )
    try:
        with translate_disk_errors():
            await _check_all(context, progress)
    except OodError as error:
        shown = _without_data(error)
        context.record.change(
            fault=shown.message, fault_hint=shown.hint, fault_remedies=shown.remedies
        )
        raise
    context.record.change(checked=context.wall(), fault="", fault_hint="", fault_remedies=())


def _without_data(error: OodError) -> OodError:
    if isinstance(error, _UnrestorableError) and error.public != error.message:
        return BackupError(error.public, SEE_WHY)
    return error


async def check_unattended(context: BackupContext, progress: StepReporter) -> None:
    """Test the newest backups, with errors that are safe for history and notifications.

    Unlike :func:`check_backups`, this never quotes an app's data in an error.
    """
    try:
        await check_backups(context, progress)
    except _UnrestorableError as error:
        raise _without_data(error) from None


async def recheck_after_failure(context: BackupContext, progress: StepReporter) -> None:
    """Run a restore test on a new backup if the previous test has failed.

    A new backup reuses the data of earlier ones, so it may be damaged too.
    """
    if context.record.record.fault:
        try:
            await check_unattended(context, progress)
        except BackupError as error:
            message = f"the new backup also failed its test: {error.message}"
            raise BackupError(message).with_advice_of(error) from None


async def _check_all(context: BackupContext, progress: StepReporter) -> None:
    restic = await context.repositories.open(context.repository)
    known, here = await restic.snapshots(), context.origin
    has_own = any(snapshot.origin.id == here.id for snapshot in known)
    own = [snapshot for snapshot in known if snapshot.origin.id in {"", here.id}]
    found = context.select(
        own if has_own else known, RestoreOrder(machine="" if has_own else here.name)
    )
    failures, only_read = FailureCollector(), []
    for number, snapshot in enumerate(found.apps, 1):
        progress(f"testing the backup of {snapshot.app}, {number} of {len(found.apps)}")
        with failures.catch(snapshot.app):
            if not await _check(context, restic, snapshot):
                only_read.append(snapshot.app)
    if found.settings is not None:
        with failures.catch(SETTINGS):
            await _check(context, restic, found.settings)
    errors = failures.errors
    faults = {
        name: (f"its backup can't be restored: {_public(error)}", str(SEE_WHY))
        for name, error in errors.items()
    }
    context.record.change(faults=faults, only_read=tuple(only_read))
    texts = []
    if missing := [app for app in found.missing if app in context.apps]:
        texts.append(f"there is no backup of {', '.join(missing)}")
    if errors or texts:
        passed = sum(snapshot.app not in errors for snapshot in found.apps)
        texts += [f"{passed} of {len(found.apps) + len(missing)} apps passed"] if passed else []

        def message(reason: Callable[[OodError], str]) -> str:
            lines = (
                f"the backup of {name} can't be restored: {reason(errors[name])}" for name in errors
            )
            return "; ".join((*lines, *texts))

        failure = _UnrestorableError(message(lambda error: error.message))
        if errors:
            failure.with_advice_of(next(iter(errors.values())))
        failure.public = message(_public)
        raise failure


def _public(error: OodError) -> str:
    return NOT_LOADED if error.code == "database" else error.message


async def _check(context: BackupContext, restic: Restic, snapshot: ResticSnapshot) -> bool:
    """Restore what the disk has room for, and read the rest; return whether all was restored."""
    async with context.temporary_directory("check") as directory:
        fetch = BackupFetcher(context, restic, snapshot, directory)
        if snapshot.copied_bytes * SPACE_FACTOR > await fetch.space.room():
            await _read(restic, snapshot.id, *(piece.id for piece in snapshot.pieces))
            return False
        await fetch.fetch_copied_files()
        gaps = await context.gaps_in(snapshot, directory)
        gaps += tuple(await context.data.restore_obstacles(snapshot.app))
        context.record.change(gaps={**context.record.record.gaps, snapshot.app: gaps})
        if snapshot.app:
            await context.data.check(directory)
        else:
            read_document((directory / SETTINGS_FILE).read_bytes())
        if snapshot.files and snapshot.files.bytes > await fetch.space.room() * FILES_SHARE_MAX:
            await _read(restic, snapshot.files.id)
            return False
        await fetch.fetch_in_place_files()
        return True


async def _read(restic: Restic, *snapshots: str) -> None:
    with track_progress("verifying checksums"):
        for snapshot in snapshots:
            await restic.read(snapshot)

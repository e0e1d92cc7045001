"""Creates extra backups of single apps between the nightly ones."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from ood.backups.context import BackupContext, StepReporter
from ood.backups.core.intervals import NIGHTLY
from ood.backups.core.restic_snapshots import RepositoryContents
from ood.backups.errors import BackupSpaceError, RepositoryTimeoutError
from ood.backups.failures import SETTINGS, FailureCollector
from ood.backups.pieces import DEPLOYMENT_CHECK_SECONDS
from ood.backups.restic import is_installed
from ood.backups.writer import BackupWriter, open_own_repository, write_settings
from ood.common.background import Background
from ood.common.checksums import directory_checksum
from ood.common.clock import run_with_checks
from ood.errors import OodError
from ood.model.data.backups import OFF, BackupInterruptedError
from ood.model.document import App

PAUSE = timedelta(seconds=30)
"""Minimum time between two extra backups. Apps that are due within it are saved together."""
FAILURES_TOLERATED = 2
"""Consecutive failures that aren't a problem yet, as while the repository's server reboots."""


@dataclass
class _Attempts:
    """The outcome of an app's extra backups since its last good backup of any kind.

    :ivar saved: the time of that backup.
    :ivar tried: the time from which the interval counts.
    :ivar fingerprint: of the data in that backup; empty if unknown.
    :ivar unchanged: when the app last had that fingerprint.
    """

    saved: datetime | None
    tried: datetime
    fingerprint: str = ""
    unchanged: datetime | None = None
    failures: int = 0
    error: OodError | None = None

    @property
    def lacks_space(self) -> bool:
        """Whether to leave the app to the nightly backup, which can make room."""
        return isinstance(self.error, BackupSpaceError)


class _LazyBackup:
    """One extra backup, which opens the repository only if something has changed."""

    def __init__(self, context: BackupContext) -> None:
        self._context = context
        self.time = context.record.record.unused_time(context.wall())
        self.repository = context.repository
        self._opened: tuple[BackupWriter, RepositoryContents] | None = None

    async def open(self) -> tuple[BackupWriter, RepositoryContents]:
        if self.repository != self._context.repository:
            raise BackupInterruptedError
        if self._opened is None:
            restic = await open_own_repository(self._context)
            earlier = (await restic.contents()).of(self._context.origin.id)
            self._context.recover_saved_times(earlier.snapshots)
            self._opened = BackupWriter(self._context, restic, self.time, is_extra=True), earlier
        return self._opened


class ExtraBackups:
    """Backs up each app at its interval, unless it is unchanged.

    Extra backups remove no others, and leave nothing in the history of actions.

    :param run: calls :meth:`save_due` once no other operation is in progress.
    :param is_awaited: returns whether another operation, such as a restore, is waiting.
    """

    log = Logger()

    def __init__(
        self,
        context: BackupContext,
        run: Callable[[], Awaitable[None]],
        is_awaited: Callable[[], bool],
    ) -> None:
        self._context, self._run, self._is_awaited = context, run, is_awaited
        self._attempts: dict[str, _Attempts] = {}
        self._saved_settings: object = None
        self._timer: IDelayedCall | None = None
        self._timer_due = 0.0
        self._apps: Mapping[str, App] = {}
        self._is_running = self.is_saving = False
        self._background = Background()

    @property
    def last_attempt(self) -> datetime | None:
        """When the last failed extra backup began."""
        return max((found.tried for found in self._attempts.values() if found.error), default=None)

    def saved_until(self, name: str) -> datetime | None:
        """Return the last time at which an app's newest backup had all of its data."""
        attempts = self._attempts_of(name)
        return attempts.unchanged or attempts.saved

    def errors(self) -> dict[str, OodError]:
        """Return the errors of apps that keep missing a ``backupInterval`` that the user has set.

        The default promises only nightly backups: a repository may be offline by day.
        """
        if self.last_attempt is None:
            return {}
        return {
            name: attempts.error
            for name in self._intervals()
            if self._context.apps[name].backup_interval is not None
            and (attempts := self._attempts_of(name)).error is not None
            and (attempts.failures > FAILURES_TOLERATED or attempts.lacks_space)
        }

    def converge(self, apps: Mapping[str, App]) -> None:
        """Schedule anew, unless the timer is already set for these very apps."""
        before, self._apps = self._apps, apps
        if apps != before or self._timer is None or not self._timer.active():
            self.schedule()

    def schedule(self) -> None:
        """Set the timer for the app that is due first."""
        context = self._context
        for name in self._attempts.keys() - {SETTINGS, *context.apps}:
            del self._attempts[name]
        if self._is_running or context.stopping.is_set() or not (waits := self._waits()):
            return
        seconds = max(min(waits.values()), PAUSE).total_seconds()
        due = context.clock.seconds() + seconds
        if self._timer is not None and self._timer.active():
            if self._timer_due <= due:
                return
            self._timer.cancel()
        self._timer_due = due
        self._timer = context.clock.callLater(
            seconds, lambda: self._background.run("an extra backup", self._on_timer())
        )

    def make_due(self, name: str) -> None:
        self._attempts_of(name).tried = self._context.wall() - NIGHTLY
        self.schedule()

    def stop(self) -> Deferred[None]:
        """Cancel work in progress; fire when it has ended."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        return self._background.stop()

    async def _on_timer(self) -> None:
        if not is_installed():  # the first backup sets the timer again
            return
        self._is_running = True
        try:
            await self._run()
        finally:
            self._is_running = False
            self.schedule()

    def _attempts_of(self, name: str) -> _Attempts:
        saved = (self._context.record.record.saved or {}).get(name)
        if name not in self._attempts or self._attempts[name].saved != saved:
            self._attempts[name] = _Attempts(saved, saved or self._context.wall())
        return self._attempts[name]

    def _intervals(self) -> dict[str, timedelta]:
        """Return the interval of each app that gets extra backups."""
        context = self._context
        if context.repository == OFF or context.is_out():
            return {}
        return {
            name: length
            for name in context.local_apps
            if (length := context.interval(name).length) < NIGHTLY
        }

    def _waits(self) -> dict[str, timedelta]:
        """Return the time until each app is due; setting the clock back doesn't add to it."""
        now = self._context.wall()
        return {
            name: interval - abs(now - attempts.tried)
            for name, interval in self._intervals().items()
            if not (attempts := self._attempts_of(name)).lacks_space
        }

    async def save_due(self, progress: StepReporter) -> None:
        """Back up the apps that are due, and the settings if they have changed.

        This ends as soon as another operation waits; the remaining apps stay due.
        """
        context = self._context

        def give_way() -> None:
            # An interrupted initialization could leave the repository unusable.
            if self._is_awaited() and context.repository in {OFF, context.record.record.place}:
                raise BackupInterruptedError

        with suppress(BackupInterruptedError):
            work = self._save_due(progress)
            await run_with_checks(context.clock, DEPLOYMENT_CHECK_SECONDS, give_way, work)

    async def _save_due(self, progress: StepReporter) -> None:
        context, waits = self._context, self._waits()
        due = sorted((name for name in waits if waits[name] < PAUSE), key=waits.__getitem__)
        backup, failures, has_saved = _LazyBackup(context), FailureCollector(), False
        self.is_saving = True
        try:
            for name in due:
                if backup.repository != context.repository:
                    return
                if name in context.local_apps and not self._must_give_way(name):
                    progress(f"saving {name}")
                    with failures.catch(name), suppress(BackupInterruptedError):  # it stays due
                        await self._save_app(name, backup)
                        has_saved = True
            if has_saved:
                with failures.catch(SETTINGS):
                    await self._save_settings(backup)
        except RepositoryTimeoutError as timeout:
            failures.errors |= {
                name: timeout for name in due if self.saved_until(name) != backup.time
            }
        finally:
            self.is_saving = False
        for name, error in failures.errors.items():
            self._note_failure(name, error, backup.time)

    def _must_give_way(self, name: str) -> bool:
        return self._context.is_locked(name) or self._is_awaited()

    def _note_failure(self, name: str, error: OodError, time: datetime) -> None:
        attempts = self._attempts_of(name)
        if not attempts.failures:
            self.log.warn("an extra backup of {name} failed: {why}", name=name, why=error.message)
        attempts.tried, attempts.error, attempts.fingerprint = time, error, ""
        attempts.failures += 1

    async def _save_app(self, name: str, backup: _LazyBackup) -> None:
        context, attempts, app = self._context, self._attempts_of(name), self._context.apps[name]

        def give_way() -> None:
            if self._must_give_way(name):
                context.data.interrupt_save(name)

        async with context.temporary_directory("fingerprint") as scratch:
            fingerprint = await context.data.fingerprint(name, scratch)
        is_same_repository = context.record.record.place == backup.repository
        if fingerprint and fingerprint == attempts.fingerprint and is_same_repository:
            attempts.tried = attempts.unchanged = backup.time
            return
        writer, earlier = await backup.open()
        work = writer.save_app(name, earlier)
        await run_with_checks(context.clock, DEPLOYMENT_CHECK_SECONDS, give_way, work)
        context.record.change(gaps={**context.record.record.gaps, name: writer.gaps[name]})
        if context.apps.get(name) is app:  # unlike a file's ctime, a setting can be changed back
            self._attempts_of(name).fingerprint = fingerprint

    async def _save_settings(self, backup: _LazyBackup) -> None:
        context, record = self._context, self._context.record.record
        names = context.local_apps
        async with context.temporary_directory("fingerprint") as scratch:
            await write_settings(context, scratch)
            checksum: str = await context.in_thread(directory_checksum, scratch)
        version = (backup.repository, record.tried, names, {*(record.saved or ())}, checksum)
        if version != self._saved_settings:
            writer, earlier = await backup.open()
            # A restore test fails for a listed app without a backup, so a new one isn't listed yet.
            known = {*writer.gaps, *record.errors, *(found.app for found in earlier.snapshots)}
            await writer.save_settings([name for name in names if name in known])
            self._saved_settings = version
            self._attempts.pop(SETTINGS, None)

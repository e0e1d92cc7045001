"""Restores apps from a backup, and keeps a snapshot of the replaced data."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from shlex import join, quote

import msgspec

from ood.backups.context import (
    APP_FILE,
    SETTINGS_FILE,
    BackupContext,
    StepReporter,
    has_external_database,
)
from ood.backups.core.periods import backup_name
from ood.backups.core.plan import UnfinishedRestore
from ood.backups.core.restic_snapshots import ResticSnapshot, newest_complete_backup
from ood.backups.core.restore_order import QueuedApp, restore_order
from ood.backups.core.selection import RestoreSelection
from ood.backups.errors import BackupError, RepositoryTimeoutError
from ood.backups.failures import SETTINGS, FailureCollector, translate_disk_errors
from ood.backups.fetcher import BackupFetcher
from ood.backups.former_fronts import note_former_front
from ood.backups.restic import Restic
from ood.backups.selective_restore import (
    check_selection,
    chosen_snapshot,
    plan_from_snapshot,
    restore_from_snapshot,
    restore_selection,
)
from ood.backups.usage import restore_usage, take_usage
from ood.common import userfiles
from ood.common.atomic import replace_file
from ood.common.clock import to_rfc3339
from ood.common.paths import USERS_FILE
from ood.errors import DataLossRiskError, Fault, InvalidError, LossError, LossyRemedy, OodError
from ood.model.access.restored_users import RESUME, suspend_users
from ood.model.data.backups import (
    PORTS_STAY_OPEN,
    AppToRestore,
    RestoreOrder,
    RestorePlan,
    RestoreResult,
    is_remote_repository,
)
from ood.model.data.snapshots import BackupSource, DataGap, ReplacementResult, SnapshotOccasion
from ood.model.document import to_plain
from ood.model.schema import MACHINE_SETTINGS, changed_settings
from ood.model.schema.checks import parse_document, read_document
from ood.model.settings.dns_options import DNS_KEYS
from ood.store.surroundings import DIRECTORY as LEFTOVERS
from ood.text.jsontext import parse_json


async def plan_restore(order: RestoreOrder, context: BackupContext) -> RestorePlan:
    """Return the apps and settings that a restore would replace, without restoring them."""
    with translate_disk_errors():
        if snapshot := await chosen_snapshot(order, context):
            return plan_from_snapshot(order, snapshot)
        return await (await _prepare(order, context)).plan()


async def restore(
    order: RestoreOrder,
    is_followed: Callable[[], bool],
    context: BackupContext,
    progress: StepReporter,
) -> RestoreResult:
    """Restore the requested apps and settings, and wait until the apps answer.

    ``order`` may instead ask for part of an app, or for extraction into a directory. If several
    apps are requested, their failures are listed in the result, and a retry skips the others.

    :param is_followed: whether the caller is still there to get the result.
    :raises OodError: there is no such backup, or the only requested app failed.
    """
    progress("reading the backups")
    with translate_disk_errors():
        if snapshot := await chosen_snapshot(order, context):
            return await restore_from_snapshot(order, context, snapshot)
        work = await _prepare(order, context)
        if order.directory:
            return await work.unpack(progress)
        unreported = context.data.unreported
        unreported.begin(work.apps, work.command, is_followed, is_atomic=not order.path)
        try:
            return await (work.put_selection if order.path or order.only else work.run)(progress)
        finally:
            unreported.end(is_reported=is_followed() and not context.stopping.is_set())


async def _prepare(order: RestoreOrder, context: BackupContext) -> _Restore:
    if order.directory and len(order.sites) != 1:
        raise InvalidError(
            [Fault("sites", "must name exactly one app", "one app, if directory is set")]
        )
    for app in () if order.directory else order.sites:
        context.check_here(app)
    await check_selection(order, context)
    asked, repository = order, order.place or context.repository
    restic = await context.repositories.open(repository, order.key)
    earlier = None if order.path or order.only else context.record.record.restore
    if earlier is None or not earlier.is_continued_by(repository, order.sites, context.wall()):
        earlier = None
    elif order.place and not order.machine and not order.at:
        # Meanwhile, this machine may have saved the apps that did come back.
        order = msgspec.structs.replace(order, machine=earlier.machine)
    known = await restic.snapshots()
    if earlier is not None and not order.at:
        newest = earlier.newest or earlier.time
        known = [saved for saved in known if not saved.is_extra or saved.time <= newest]
    found = context.select(known, order)
    if earlier is not None and _is_finished(context, found, earlier.done):
        context.record.change(restore=None)
        return await _prepare(asked, context)
    return _Restore(context, restic, order, found, earlier)


def _is_finished(context: BackupContext, found: RestoreSelection, done: Sequence[str]) -> bool:
    """Whether all is restored, including what the service leaves to the command, such as nginx."""
    wanted = (*found.apps, *filter(None, [found.settings]))
    has_leftovers = any((context.home / LEFTOVERS / saved.app).exists() for saved in found.apps)
    return all(saved.id in done for saved in wanted) and not (found.missing or has_leftovers)


class _Restore:
    """One attempt to restore the selected backups.

    :param earlier: what earlier attempts have restored.
    """

    def __init__(
        self,
        context: BackupContext,
        restic: Restic,
        order: RestoreOrder,
        found: RestoreSelection,
        earlier: UnfinishedRestore | None,
    ) -> None:
        done = earlier.done if earlier else ()
        self._attempts = earlier.attempts if earlier else ()
        self._context = context
        self._restic = restic
        self._order = order
        self._found = found
        self._repository = order.place or context.repository
        self._existing = set(context.apps)
        self._back = [
            saved for saved in found.apps if saved.id in done and saved.app in self._existing
        ]
        self._apps = [saved for saved in found.apps if saved not in self._back]
        settings = found.settings
        self._settings = None if settings is None or settings.id in done else settings
        self._done = list(done)
        self._failures = FailureCollector()
        self._results: dict[str, ReplacementResult] = {}
        self._notes = list(found.notes)
        self._gaps: list[DataGap] = []
        self._unrestored: list[DataGap] = []

    @property
    def apps(self) -> list[str]:
        """The apps that are yet to be restored."""
        return [saved.app for saved in self._apps]

    @property
    def command(self) -> str:
        """The command that repeats this restore, from these very backups."""
        order, found = self._order, self._found
        options = {
            "--from": order.place,
            "--machine": "" if self._is_own else found.machine.label,
            "--at": backup_name(max((saved.time for saved in found.apps), default=found.time)),
            "--only": order.only,
            "--path": order.path,
        }
        words = (word for option in options.items() if option[1] for word in option)
        return join(("ood", "restore", *order.sites, *words))

    @property
    def _is_own(self) -> bool:
        return self._found.machine.origin.id == self._context.origin.id

    async def plan(self) -> RestorePlan:
        found = self._found
        return RestorePlan(
            label=found.machine.label,
            machine=found.machine.origin.host,
            until=backup_name(found.machine.snapshots[0].time),
            sites=tuple(
                AppToRestore(
                    name=saved.app,
                    time=to_rfc3339(saved.time),
                    bytes=saved.bytes,
                    exists=saved.app in self._existing,
                    part_of=saved.part_of,
                )
                for saved in self._apps
            ),
            settings=to_rfc3339(self._settings.time) if self._settings else None,
            missing=found.missing,
            done=tuple(saved.app for saved in self._back),
            other_parts=self._other_components(self.apps),
            packages=() if self._order.directory else await self._missing_servers(),
        )

    async def _missing_servers(self) -> tuple[tuple[str, ...], ...]:
        """Return the packages that new apps need; other errors are left to the restore."""
        failures = FailureCollector()
        for saved in self._apps:
            if saved.app not in self._existing:
                with failures.catch(saved.app):
                    async with self._context.temporary_directory("plan") as directory:
                        await self._restic.restore_file(saved.id, directory / APP_FILE)
                        await self._context.data.require_servers(saved.app, directory)
        return _packages(failures.errors)

    def _other_components(self, apps: Sequence[str]) -> dict[str, tuple[str, ...]]:
        selected = {saved.app for saved in self._found.apps}
        document = self._context.store.document
        others = {
            app: tuple(
                component for component in document.components(app) if component not in selected
            )
            for app in apps
        }
        return {app: components for app, components in others.items() if components}

    async def unpack(self, progress: StepReporter) -> RestoreResult:
        """Write an app's files and dumps into a directory."""
        (saved,), directory = self._found.apps, Path(self._order.directory)
        _make_directory(directory)
        progress(f"restoring the files of {saved.app}")
        await BackupFetcher(self._context, self._restic, saved, directory).fetch_all()
        time, gaps = to_rfc3339(saved.time), await self._context.gaps_in(saved, directory)
        gaps += self._context.missing_databases(saved.app, directory)
        return RestoreResult(time=time, sites=(saved.app,), times={saved.app: time}, gaps=gaps)

    async def put_selection(self, progress: StepReporter) -> RestoreResult:
        """Restore only an app's databases, its files, or one path."""
        context, (saved,) = self._context, self._found.apps
        name, time = saved.app, to_rfc3339(saved.time)
        progress(f"restoring the {self._order.only or 'files'} of {name}")
        async with context.locked(name):
            result = await restore_selection(self._order, context, self._restic, saved)
        context.data.unreported.note_restored(name)
        progress("waiting for the app to respond")
        return RestoreResult(
            time=time,
            sites=(name,),
            replaced=(name,) if result.copy else (),
            times={name: time},
            results={name: msgspec.structs.replace(result, gaps=())},
            notes=tuple(self._notes),
            unrestored=result.gaps,
            down=dict(await context.find_unresponsive([name])),
        )

    async def run(self, progress: StepReporter) -> RestoreResult:
        context, errors = self._context, self._failures.errors
        try:
            if self._settings is not None:
                progress("restoring the settings")
                with self._failures.catch(SETTINGS):
                    await self._restore_settings(self._settings)
            await self._restore_apps(progress)
        except (
            RepositoryTimeoutError
        ) as error:  # what has been replaced so far must still be reported
            left = {saved.app for saved in self._apps} - self._results.keys() - errors.keys()
            if not self._results:
                raise
            errors.update(dict.fromkeys(sorted(left), error))
        if self._order.sites and len(self._found.apps) == 1 and errors:
            raise next(iter(errors.values()))
        if self._done and _is_finished(context, self._found, self._done):
            context.record.change(restore=None)
        if self._order.place and self._found.settings is not None:
            with self._failures.catch("the backup location"):
                await context.configure(None, {"backupTo": self._repository})
                context.adopt(self._repository)
                context.record.change(wanted=True, since=context.wall())
        progress("waiting for the apps to respond")
        back = [saved.app for saved in self._back]
        return self._result(await context.find_unresponsive([*self._results, *back]))

    async def _restore_apps(self, progress: StepReporter) -> None:
        names = tuple(saved.app for saved in self._found.apps)
        occasion = msgspec.structs.replace(
            self._context.data.occasion("the restore", apps=names),
            attempts=self._attempts,
            done=tuple(saved.app for saved in self._back),
            backup=BackupSource.THIS_SERVER if self._is_own else BackupSource.OTHER_SERVER,
        )
        self._attempts += (occasion.name,)
        errors, waiting = self._failures.errors, await self._ordered()
        while waiting:
            for saved in waiting:
                progress(f"restoring {saved.app}, {len(self._results) + 1} of {len(self._apps)}")
                with self._failures.catch(saved.app):
                    await self._restore_app(saved, occasion)
            # An app that came later may have given up a domain or port that these need.
            early = [saved for saved in waiting if isinstance(errors.get(saved.app), InvalidError)]
            waiting = early if len(early) < len(waiting) else []
        apps = self._context.apps
        self._notes += (
            f"{name} sends requests to {target}; they get status 503 until that app is restored."
            for name in sorted(self._results.keys() & apps.keys())
            for target in sorted({*apps[name].request_targets} - apps.keys())
        )

    async def _ordered(self) -> list[ResticSnapshot]:
        apps, queued = self._context.apps, []
        for saved in self._apps:
            is_new = saved.app not in apps
            app = QueuedApp(saved, "" if is_new else apps[saved.app].own_directory, is_new)
            if is_new and len(self._apps) > 1:
                with FailureCollector().catch(saved.app):  # its restore reports that
                    app = await self._described(saved)
            queued.append(app)
        return restore_order(queued)

    async def _described(self, saved: ResticSnapshot) -> QueuedApp:
        async with self._context.temporary_directory("plan") as directory:
            for file in (SETTINGS_FILE, APP_FILE):
                await self._restic.restore_file(saved.id, directory / file)
            plain = parse_json((directory / SETTINGS_FILE).read_bytes())
            borrows = has_external_database(directory)
        (app,) = parse_document(plain).apps.values()
        return QueuedApp(saved, app.own_directory, is_new=True, borrows=borrows)

    async def _restore_app(self, saved: ResticSnapshot, occasion: SnapshotOccasion) -> None:
        context, name = self._context, saved.app
        overwrite = name in self._order.overwrite
        if not overwrite:
            self._refuse_partial(saved)
            await context.check_files(name, saved.member or saved.origin.name)
        async with context.locked(name), context.temporary_directory("restore") as directory:
            await BackupFetcher(context, self._restic, saved, directory).fetch_all()
            others = self._found.machine.snapshots
            await note_former_front(context, self._restic, saved, directory, others)
            missing = context.missing_databases(name, directory)
            if missing and not overwrite:
                error = DataLossRiskError(f"this backup of {name} lacks {missing[0].text}")
                error.set_remedies(
                    *missing[0].remedies, LossyRemedy("to restore only the files, add --overwrite")
                )
                raise error
            missing += tuple(await context.files_elsewhere(name))
            usage = take_usage(directory)
            self._results[name] = await context.data.load(
                name, directory, spent=True, occasion=occasion, overwrite=overwrite
            )
            self._unrestored += await restore_usage(context, name, usage)
            self._note_done(saved, (*await context.gaps_in(saved, directory), *missing))
            if is_remote_repository(self._repository) and not (missing or saved.is_partial):
                context.inherit(name, saved.time)

    def _refuse_partial(self, saved: ResticSnapshot) -> None:
        """Reject a partial backup if there is an earlier complete one.

        :raises DataLossRiskError: a snapshot lacks its app's directory, which an earlier one
        has.
        """
        earlier = [found for found in self._found.machine.snapshots if found.time < saved.time]
        if saved.is_partial and (whole := newest_complete_backup(earlier, saved.app)):
            raise DataLossRiskError(
                f"this backup of {saved.app} lacks the app's directory; to get both the "
                f"directory and the newer data, first restore the backup "
                f"{quote(backup_name(whole.time))} (--at), then this one"
            )

    async def _restore_settings(self, saved: ResticSnapshot) -> None:
        """Restore settings, services of the balancer, and users of the web page.

        Services and users are only restored if there are none, as on a new machine. Settings that
        are specific to a machine, such as its ports, aren't restored, except for ``listen``
        ``loopback``: it fits any machine, and without it visitors could bypass a tunnel.
        """
        context = self._context
        async with context.temporary_directory("restore") as directory:
            await BackupFetcher(context, self._restic, saved, directory).fetch_all()
            document = read_document((directory / SETTINGS_FILE).read_bytes())
            unplaced = await context.data.restore_service_files(directory)
            self._unrestored += (DataGap(app="", text=text) for text in unplaced)
            self._unrestored += await restore_usage(context, "", take_usage(directory))
            settings = to_plain(document.settings)
            # Unchecked, so that the restore doesn't depend on the DNS provider.
            if dns := {key: settings.pop(key) for key in DNS_KEYS & settings.keys()}:
                await context.store.update(
                    lambda present: msgspec.structs.replace(
                        present, settings=changed_settings(present.settings, dns)
                    )
                )
            closes = context.store.document.settings.listen != settings.get("listen") == "loopback"
            kept = MACHINE_SETTINGS - {"listen"} if closes else MACHINE_SETTINGS
            await context.configure(
                None, {key: settings[key] for key in settings if key not in kept}
            )
            if closes:
                self._notes.append(PORTS_STAY_OPEN)
            if document.services and not context.store.document.services:
                await context.store.update(
                    lambda present: msgspec.structs.replace(present, services=document.services)
                )
            elif document.services and document.services != context.store.document.services:
                self._notes.append(
                    "Kept this server's load balancer services. To list them: ood lb"
                )
            users, present_users = directory / USERS_FILE, context.home / USERS_FILE
            if users.exists() and not present_users.exists():
                self._restore_users(users, present_users)
            elif users.exists() and users.read_bytes() != present_users.read_bytes():
                self._notes.append(
                    "Kept this server's web interface users. To list them: ood user list"
                )
            self._note_done(saved, await context.gaps_in(saved, directory))

    def _restore_users(self, saved: Path, target: Path) -> None:
        users = suspend_users(json.loads(saved.read_bytes()))  # noqa: TID251 - ood's own record
        replace_file(target, json.dumps(users, indent=2).encode())
        self._context.users_changed()
        if users:
            self._notes.append(
                f"Suspended the users {', '.join(users)}, who may have been removed since the "
                f"backup. To let one log in again: {RESUME}"
            )

    def _note_done(self, saved: ResticSnapshot, gaps: Sequence[DataGap]) -> None:
        """Record a snapshot as restored, so that another attempt doesn't replace it again."""
        self._gaps += gaps
        if len(self._found.apps) == 1 and self._order.sites:
            return
        self._done.append(saved.id)
        unfinished = UnfinishedRestore(
            time=self._context.wall(),
            place=self._repository,
            sites=self._order.sites,
            machine=self._found.machine.origin.host,
            done=tuple(self._done),
            attempts=self._attempts,
            newest=self._found.machine.snapshots[0].time,
        )
        self._context.record.change(restore=unfinished)

    def _result(self, down: Mapping[str, str]) -> RestoreResult:
        errors, results, apps = self._failures.errors, dict(self._results), self._context.apps
        for name, result in self._results.items():
            parent_result = results.get(apps[name].part_of or "") if name in apps else None
            if parent_result is not None and parent_result.undo:
                results[name] = msgspec.structs.replace(result, undo="")
        return RestoreResult(
            time=to_rfc3339(self._found.time),
            sites=tuple(results),
            failed={
                **dict.fromkeys(self._found.missing, "no backup was found"),
                **{name: str(error) for name, error in errors.items()},
            },
            replaced=tuple(name for name in results if name in self._existing),
            times={
                saved.app: to_rfc3339(saved.time) for saved in self._apps if saved.app in results
            },
            results=results,
            notes=tuple(self._notes),
            gaps=tuple(self._gaps),
            unrestored=(
                *self._unrestored,
                *dict.fromkeys(
                    gap for done in results.values() for gap in done.gaps if gap not in self._gaps
                ),
            ),
            done=tuple(saved.app for saved in self._back),
            other_parts=self._other_components(list(results)),
            down=dict(down),
            causes={name: error.message for name, error in errors.items()},
            unsafe=tuple(name for name in errors if isinstance(errors[name], DataLossRiskError)),
            losses={
                loss.value: loss.text
                for error in errors.values()
                if isinstance(error, LossError)
                for loss in error.choices
            },
            packages=_packages(errors),
        )


def _packages(errors: Mapping[str, OodError]) -> tuple[tuple[str, ...], ...]:
    return tuple(dict.fromkeys(error.packages for error in errors.values() if error.packages))


def _make_directory(directory: Path) -> None:
    """Create the directory into which an app's files and dumps are unpacked.

    :raises BackupError: it exists, or can't be written safely.
    """
    try:
        if userfiles.owner_of(directory.parent) != os.geteuid():
            hint = "specify a directory that only ood's user can change, such as /root/restored"
            raise BackupError(f"other users could redirect the files written to {directory}", hint)
        directory.mkdir(mode=0o700)
    except OSError as error:
        raise BackupError(f"can't write {directory}: {error.strerror}") from None

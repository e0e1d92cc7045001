"""Replaces the data of one or several apps, all or none, while their visitors wait.

1. Look at what would be replaced, and ask if it isn't the app's alone.
2. Put the new files and databases beside the live ones. The apps keep running.
3. Pause them, commit, set the live data aside for the new, and restart them.
4. Turn what was set aside into the undo snapshot.

Until the commit a failure has nothing to undo, except for a database that can only be overwritten.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec.structs import replace

from ood.common import userfiles
from ood.common.background import run_shielded
from ood.common.locks import check_locks_held
from ood.common.progress import track_progress
from ood.databases.clients import InterruptedLoadError
from ood.databases.logins import includes_database
from ood.errors import DataLossRiskError, OodError, Remedy, UnavailableError
from ood.events.consent import require_consent
from ood.model.data.env_references import is_within
from ood.model.data.snapshots import DataGap, ReplacementResult, SnapshotOccasion, rollback_command
from ood.model.deployment.release import OWN_DIRECTORY
from ood.model.deployment.side_effects import asked_by_rollback, find_losses, holdings_of
from ood.model.document import App, to_plain
from ood.model.logins import Login
from ood.model.secret_values import with_own_variables
from ood.persistent_files.service import rescue_written_files
from ood.snapshots import referenced_files
from ood.snapshots.inventory import CWD, RELEASE, borrowed_database_gaps
from ood.snapshots.loss_detection.startup import StartupLossWatch
from ood.snapshots.replaceable_directory import ReplaceableDirectory, has_private_parent
from ood.snapshots.restore_journal import COMMITTED, PREPARING, REPLACING, RestoreJournal
from ood.snapshots.restoring.data_replacer import parse_app_settings
from ood.snapshots.restoring.database_loads import DatabaseLoads, can_load_dumps
from ood.snapshots.restoring.database_lockouts import find_locked_out_apps
from ood.snapshots.restoring.directory_ownership import has_content
from ood.snapshots.restoring.planner import (
    AppRestorePlan,
    is_new_here,
    unprotected_data,
    unrestored_settings,
    unwritable_directory_gaps,
    with_database_variables,
)
from ood.snapshots.restoring.previous_data import PreviousData, former_settings
from ood.snapshots.restoring.targets import RestoreDependencies, RestoreTarget
from ood.snapshots.saved_app import OwnerMap, SavedAppDirectory
from ood.system.accounts import find_account

if TYPE_CHECKING:
    from ood.snapshots.restoring.surroundings import RestoredSurroundings

ASIDE = "restored-files"
"""Directory in the state directory for named files that can't be put back in their place."""
LOAD_SPACE_FACTOR = 2
"""Free space to aim for, in sizes of the loaded databases: their servers also write a log."""


class RestoreTransaction:
    """Replaces the files and databases of one or more apps, either all or none.

    The apps are paused for the switch, and the replaced data becomes an undo snapshot.

    :param occasion: the name and reason for that snapshot.
    :param overwrite: whether to proceed despite risks, such as replacing data that other apps use.
    :ivar neighbours: other apps that use the directories or databases that are replaced.
    """

    def __init__(
        self,
        deps: RestoreDependencies,
        targets: Sequence[RestoreTarget],
        occasion: SnapshotOccasion,
        *,
        overwrite: bool,
    ) -> None:
        self._deps = deps
        self._replacer, self._saver = deps.replacer, deps.saver
        self._journals = deps.replacer.journals
        self._targets = list(targets)
        self._occasion = occasion
        self._overwrite = overwrite
        self._risks: list[str] = []
        self._names = {target.name for target in targets}
        self._replaced = self._names | ({*occasion.apps} - {*occasion.done})
        for target in targets:  # their data is the same
            self._replaced.update(deps.replacer.store.document.companions(target.name))
        self.neighbours: set[str] = set()
        for target in targets:
            self._claim_directory(target)
            self._claim_data(target)

    def _claim_data(self, target: RestoreTarget) -> None:
        """Find the programs that run in its data directory, and would write to replaced files."""
        if target.saved is None or target.saved.read_info().partial:
            return
        apps = self._replacer.store.document.apps
        tenants = self._deps.ownership.tenants(target.name)
        programs = {name for name in tenants if apps[name].is_program and not apps[name].release}
        programs -= {other.name for other in self._targets}
        self.neighbours |= programs
        self._risks += (
            f"{name} runs in the data directory of {target.name}, so its files would be replaced"
            for name in sorted(programs - self._replaced)
        )

    async def find_neighbours(self) -> None:
        """Add the neighbours whose writes after the snapshot would be lost."""
        for target in self._targets:
            await self._claim_files(target)
            await self._claim_databases(target)

    async def _claim_files(self, target: RestoreTarget) -> None:
        """Find the programs that run elsewhere, and would go on writing to replaced files."""
        if target.saved is None or target.saved.read_info().partial:
            return
        claims = self._deps.ownership
        users = await self._saver.in_thread(claims.users, target.name, target.directory)
        spared = (
            claims.inner_app_directories(target.directory, self._occasion.done)
            if target.directory
            else ()
        )
        for name, path in users.items():
            if name in self._names or any(is_within(path, inner) for inner in spared):
                continue
            if name not in self._replaced | self.neighbours:
                self._risks.append(
                    f"{name} uses {path}, which would be replaced with {target.name}"
                )
            self.neighbours.add(name)

    async def _claim_databases(self, target: RestoreTarget) -> None:
        saved = () if target.saved is None else target.saved.read_info().databases
        engines = [*(load.engine for load in target.loads.loads), *(db.engine for db in saved)]
        restored = self._restored_databases(target)
        for login in filter(None, map(target.loads.login, engines)):
            if target.loads.stays_after_move(login):
                continue
            if can_load_dumps(login) and not any(
                includes_database(other, login) for other in restored
            ):
                sharing = await self._sharers(target, login)
                self.neighbours |= {*sharing} - {other.name for other in self._targets}

    async def _sharers(self, target: RestoreTarget, login: Login) -> Sequence[str]:
        known = target.loads.sharers
        if login.engine not in known:
            known[login.engine] = await self._saver.apps_using(target.name, login)
        return known[login.engine]

    def _restored_databases(self, target: RestoreTarget) -> dict[Login, str]:
        """Return the databases that this command has restored with other apps, and these apps."""
        others = (app for app in self._occasion.apps if app != target.name)
        return {
            login: app
            for app in others
            if (work := self._deps.loaded.read(app)) and self._occasion.includes(work.occasion)
            for login in self._replacer.databases.of(app)
            if login.engine in work.staged and can_load_dumps(login)
        }

    def _claim_directory(self, target: RestoreTarget) -> None:
        deps = self._deps
        path = "" if target.saved is None else deps.planner.directory(target.name, target.saved)
        if not path:
            return
        others = [other.directory for other in self._targets if other.directory]
        if deps.ownership.is_replaced(path, self._occasion, others):
            return
        target.directory = path
        neighbours = deps.ownership.neighbours(target.name, path)
        self.neighbours |= {*neighbours} - self._names
        inner = {
            name
            for name in self._occasion.done
            if deps.ownership.inner_app_directories(path, [name])
        }
        self._risks += deps.ownership.risks(target.name, path, self._replaced | inner)

    async def survey(self) -> None:
        """Decide where each dump goes, without changing anything.

        :raises OodError: it can't be done, or needs a confirmation.
        """
        for target in self._targets:
            own = filter(None, (target.directory, str(self._saver.apps / target.name)))
            self._deps.recovery.require_complete(target.name, own)
            if target.loads.moving and (around := self._surroundings(target)):
                await self._saver.in_thread(around.check_move)
        await self.find_neighbours()
        for target in self._targets:
            if target.saved is not None:
                if target.spent and (directory := _lacking_directory(target.saved)):
                    self._risks.append(
                        f"this backup of {target.name} lacks its directory {directory}, so only "
                        "its other data would be restored; an earlier one (--at) may have it"
                    )
                if target.spent:
                    self._survey_proxy(target, target.saved)
                for number, database in enumerate(target.saved.read_info().databases):
                    await target.loads.add(
                        database, target.saved.dump(number), self._occasion.backup
                    )
            target.loads.skip_restored(self._restored_databases(target))
            await target.loads.test_risky_dumps()
            for login in target.loads.replaced():  # also one that the app gets only now
                await self._sharers(target, login)
            shared = target.loads.sharing_risks(self._replaced)
            self._risks += (*target.loads.risks, *shared)
        if self._risks and not self._overwrite:
            raise DataLossRiskError("; ".join(self._risks))

    def _survey_proxy(self, target: RestoreTarget, saved: SavedAppDirectory) -> None:
        """Warn if a backup contains only a proxy.

        After a move, the old machine's backups have only a proxy, which leads to the new one.
        """
        name = target.name
        if not is_new_here(saved.read_settings(saved.read_info().name)):
            return
        text = "contains only a proxy, as left by a move, and no files or databases"
        if not is_new_here(self._replacer.store.document.apps.get(name)):
            self._risks.append(
                f"this backup of {name} {text}; the app on this server would become that proxy"
            )
        elif self._deps.snapshots.former_settings(name) is not None:
            target.notes.append(f"this backup {text}; an earlier one (--at) may have them")

    async def run(self) -> ReplacementResult:
        """Replace the data, and restart the apps.

        :raises OodError: it failed; the message says so if anything has changed.
        """
        await self.survey()
        databases = self._replacer.databases
        targets = [
            *self._targets,
            *(RestoreTarget(n, DatabaseLoads(databases, n)) for n in self.neighbours),
        ]
        try:
            for target in targets:
                await self._prepare(target)
            previous = [await self._previous(target) for target in self._targets]
            with track_progress("pausing the app"):
                for target in targets:
                    await self._pause(target)
                for data in previous:
                    await data.begin_snapshot(overwrite=self._overwrite)
            for target in self._targets:
                check_locks_held()
                await self._overwrite_databases(target)
            check_locks_held()
            self._commit(targets)
        except BaseException as error:
            left = await run_shielded(self._undo(targets))
            if left and isinstance(error, OodError):
                raise UnavailableError(f"{error.message}; {left}", "", 0) from None
            raise
        try:
            await self._finish(targets)
            await self._inspect()
        finally:
            for target in self._targets:
                target.notes += await self._deps.recovery.complete(target.name)
                self._deps.restored(target.name)
        return self._result()

    async def _inspect(self) -> None:
        """Check whether the restarted apps still have their data, and can reach it."""
        for target in self._targets:
            notes, gaps = await target.watch.result() if target.watch else ([], [])
            target.notes += notes
            target.gaps += gaps
            if target.saved is not None:
                target.gaps += await find_locked_out_apps(
                    self._saver,
                    target.loads,
                    target.saved.read_info(),
                    self._occasion.apps,
                    is_new=is_new_here(target.before),
                )

    # -- beside the live data

    async def _prepare(self, target: RestoreTarget) -> None:
        name, saved, deps = target.name, target.saved, self._deps
        before = target.before = self._replacer.store.document.apps.get(name)
        require_consent(await target.loads.losses())
        if saved is None or saved.read_info().partial:
            plan = AppRestorePlan(app=self._replacer.store.document.app(name), trees={}, records={})
        else:
            plan = await self._plan(target, saved)
        if saved is not None:
            app = await self._saver.in_thread(
                with_database_variables, plan.app, saved, target.loads
            )
            plan = replace(plan, app=app)
            if is_new_here(before):
                plan = replace(plan, app=self._without_rotated_secrets(target, plan.app))
            if target.spent and not is_new_here(before):
                require_consent(unprotected_data(name, plan.app, saved, deps.planner.releases))
                target.notes += unrestored_settings(plan.app, saved)
        if before is not None and not (is_new_here(before) or before.clone_of):
            asked = asked_by_rollback(is_undo=(plan.app.release or "") > (before.release or ""))
            has, gets = holdings_of(before), holdings_of(plan.app)
            require_consent(find_losses(name, has, gets, asked))
        target.plan, loads = plan, target.loads.loads
        own = [target.directory] if target.directory else []
        spared = (
            deps.ownership.inner_app_directories(target.directory, self._occasion.apps)
            if own
            else ()
        )
        spared += self._inner_directories(plan) + deps.ownership.backup_location()
        target.work = RestoreJournal(
            state=PREPARING,
            before=None if before is None else to_plain(before),
            after=to_plain(plan.app),
            directories=tuple(plan.trees.values()),
            filled=tuple(path for path in own if not has_content(path, spared)),
            made=tuple(made for path in own for made in referenced_files.missing_directories(path)),
            spared=spared,
            records=plan.records,
            staged=tuple(load.engine for load in loads if load.dump is not None),
            overwritten=(),
            created=tuple(load.engine for load in loads if load.is_new),
            occasion=self._occasion.name,
            is_move=target.loads.moving,
        )
        deps.recovery.dismiss(name)
        target.record(self._journals)
        if saved is not None and plan.trees:
            await self._rescue(target, saved, plan)
            await self._prepare_files(target, saved, plan)
            await self._saver.certificates.restore(saved.certificates())
        if size := await target.loads.staged_bytes():
            await deps.snapshots.make_room(LOAD_SPACE_FACTOR * size)
        await target.loads.stage(plan.app, partial(target.record_recreated, self._journals))
        if plan.app.running and plan.app.is_program and not target.loads.moving:
            target.counted = await target.loads.staged_counts()

    async def _plan(self, target: RestoreTarget, saved: SavedAppDirectory) -> AppRestorePlan:
        planner, in_thread = self._deps.planner, self._saver.in_thread
        if around := self._surroundings(target):
            target.notes += await in_thread(around.create_user)
        await planner.make_owners(saved, self._occasion.apps)
        plan = await planner.plan(target.name, saved, target.directory, target.notes)
        if around is None:
            return plan
        app, notes = await in_thread(around.closed, plan.app)
        target.notes += notes
        return replace(plan, app=app)

    def _surroundings(self, target: RestoreTarget) -> RestoredSurroundings | None:
        """Return None for a rollback, which leaves the rest of the server as it is."""
        snapshots, saved = self._deps.snapshots.directory, target.saved
        if saved is None or saved.path.parent.parent == snapshots:
            return None
        document = self._replacer.store.document
        from ood.snapshots.restoring.surroundings import RestoredSurroundings  # noqa: PLC0415 - large

        return RestoredSurroundings(snapshots.parent, document, target.name, saved)

    async def _previous(self, target: RestoreTarget) -> PreviousData:
        data = PreviousData(self._deps, target, self._occasion)
        await data.copy_ahead(self._restored_databases(target))
        return data

    def _inner_directories(self, plan: AppRestorePlan) -> tuple[str, ...]:
        """Return the real paths of the other targets' directories inside those of a plan."""
        tops = [os.path.realpath(path) for path in plan.trees.values()]
        paths = (os.path.realpath(target.directory) for target in self._targets if target.directory)
        return tuple(path for path in paths for top in tops if path != top and is_within(path, top))

    async def _rescue(
        self, target: RestoreTarget, saved: SavedAppDirectory, plan: AppRestorePlan
    ) -> None:
        """Keep what only the restored release has; the snapshot contains just the current one."""
        release = plan.app.release
        if (
            RELEASE in plan.trees
            and release
            and release != former_settings(self._deps, target).release
        ):
            apps = self._deps.planner.apps
            await self._saver.in_thread(
                rescue_written_files, apps, target.name, release, saved.tree(RELEASE)
            )

    async def _prepare_files(
        self, target: RestoreTarget, saved: SavedAppDirectory, plan: AppRestorePlan
    ) -> None:
        snapshots, in_thread = self._deps.snapshots, self._saver.in_thread
        account, saved_app = find_account(plan.app.user, plan.app.group), saved.read_info()
        owners = OwnerMap(saved_app, (account.uid, account.gid))
        if target.directory:
            await in_thread(self._deps.ownership.create, target.directory)

        def prepare(tree: str, path: str) -> None:
            saved_tree = saved.tree(tree) if saved.tree(tree).is_dir() else None
            closed = tree == CWD and self._has_to_close(target, saved, plan.app)
            with ReplaceableDirectory(path) as directory:
                directory.prepare(
                    saved_tree,
                    owners,
                    self._deps.interrupt,
                    spent=target.spent,
                    closed=closed,
                    acls=saved.acls(tree, owners),
                    meter=meter,
                )
            if closed:
                target.notes.append(
                    f"{path} isn't accessible to other users, like its original parent directory"
                )

        size = max(saved_app.size - saved.dump_bytes(), 0)
        with track_progress(
            "restoring files", total_bytes=size, total_files=saved_app.files
        ) as meter:
            for tree, path in plan.trees.items():
                work = partial(in_thread, prepare, tree, path)
                # Spent files take no more space, and their owners must not be mapped twice.
                is_home = userfiles.status(path).st_dev == snapshots.directory.stat().st_dev
                await (snapshots.with_room(work) if is_home and not target.spent else work())
        await in_thread(self._restore_extras, target, saved, plan, owners)
        if saved_app.files_only:
            target.notes.append("only files were restored; databases keep their current contents")
        if saved_app.exclusions:
            paths = ", ".join(saved_app.exclusions)
            target.notes.append(f"not restored, because backupExclude left them out: {paths}")

    def _without_rotated_secrets(self, target: RestoreTarget, app: App) -> App:
        deleted = self._deps.snapshots.former_settings(target.name) or App()
        values = self._saver.secrets.successors(app.env, deleted.env)
        if values:
            names = ", ".join(values)
            target.notes.append(f"not restored, because they were rotated since: {names}")
        return with_own_variables(app, values)

    def _restore_extras(
        self,
        target: RestoreTarget,
        saved: SavedAppDirectory,
        plan: AppRestorePlan,
        owners: OwnerMap,
    ) -> None:
        aside = self._deps.snapshots.directory.with_name(ASIDE)
        if around := self._surroundings(target):
            unplaced = referenced_files.restore(saved.path, aside, owners)
            target.gaps += (DataGap(app=target.name, text=text) for text in unplaced)
            gaps, notes = around.restore(plan.app, is_move=target.loads.moving)
            target.gaps += gaps
            target.notes += notes
        if is_new_here(target.before):
            target.notes += self._saver.secrets.restore(target.name, plan.app, saved.path)
        if is_new_here(target.before) and target.directory:
            inner = self._deps.ownership.inner_app_directories(
                target.directory, self._occasion.apps
            )
            target.gaps += unwritable_directory_gaps(
                target.name, plan.app, saved, target.directory, inner
            )

    def _has_to_close(self, target: RestoreTarget, saved: SavedAppDirectory, app: App) -> bool:
        """Whether a new app's directory lacks the private parent that protected its files."""
        path, apps = target.directory, self._replacer.store.document.apps
        if (
            not is_new_here(target.before)
            or not saved.read_info().closed
            or has_private_parent(path)
        ):
            return False
        neighbours = self._deps.ownership.neighbours(target.name, path)
        return all(apps[other].user in {None, app.user} for other in neighbours)

    async def _pause(self, target: RestoreTarget) -> None:
        if target.before is not None and target.work is not None:
            target.work = self._replacer.with_present_state(target.name, target.work)
            target.record(self._journals)
            target.is_paused = True
            await self._replacer.pause(target.name)
            if target.work.directories:  # or a later update would bring newer files back
                target.notes += await self._deps.planner.data.gather(target.name, target.before)

    # -- changing the live data

    async def _overwrite_databases(self, target: RestoreTarget) -> None:
        for login, dump in target.loads.in_place():
            assert target.work is not None, "it is prepared first"
            before = target.work
            overwritten = (*(before.overwritten or ()), login.engine)
            target.record(self._journals, state=REPLACING, overwritten=overwritten)
            try:
                is_loaded = await target.loads.overwrite(login, dump)
            except OodError as error:
                if target.loads.is_atomic(login) and not isinstance(error, InterruptedLoadError):
                    target.work = before
                raise
            if not is_loaded and target.saved is None:
                target.work = before
                (gap,) = target.loads.gaps()
                raise OodError(f"couldn't load {gap.text}", gap.remedies)
            if login.engine in before.created and await target.loads.is_empty(login):
                target.record(
                    self._journals, overwritten=before.overwritten
                )  # later tables are the app's

    def _commit(self, targets: Sequence[RestoreTarget]) -> None:
        """Decide for the new content; if a journal can't be written, for none of them."""
        for target in targets:
            assert target.work is not None, "it is prepared first"
            if target.saved is not None:
                self._deps.loaded.write(target.name, target.work)
            self._journals.write(target.name, replace(target.work, state=COMMITTED))
        for target in self._targets:
            if target.work is not None and (target.saved or target.work.replaces_data):
                self._deps.unreported.note_restored(target.name, target.work.copy)

    async def _undo(self, targets: Sequence[RestoreTarget]) -> str:
        """Resume the apps on their previous data; return the state of those that can't be."""
        left = []
        for target in targets:
            name, work = target.name, target.work
            if work is None:
                continue
            if not target.is_paused:
                work = self._replacer.with_present_state(name, work)
            with suppress(OSError):
                self._journals.write(name, work)
            self._deps.loaded.remove(name)
            try:
                await self._replacer.resume(name, work)
            except (OodError, OSError) as error:
                fault = self._deps.recovery.retry_later(name, error)
                left += [f"{name}: {fault}"] if fault else []
        return "; ".join(left)

    async def _finish(self, targets: Sequence[RestoreTarget]) -> None:
        """Switch all apps before any of them runs again."""
        faults: dict[str, str] = {}
        for step in (self._switch, self._restart):
            for target in targets:
                assert target.work is not None, "it is prepared first"
                try:
                    if target.name not in faults:
                        await step(target, replace(target.work, state=COMMITTED))
                except (OodError, OSError) as error:
                    faults[target.name] = self._deps.recovery.retry_later(target.name, error)
        if any(faults.values()):
            text = "; ".join(f"{name}: {fault}" for name, fault in faults.items() if fault)
            undo = self._result().undo
            raise UnavailableError(text, undo and Remedy("afterwards, to undo it", undo), 0)

    async def _switch(self, target: RestoreTarget, work: RestoreJournal) -> None:
        with track_progress("switching the data"):
            await self._replacer.switch(target.name, work, target.loads)

    async def _restart(self, target: RestoreTarget, work: RestoreJournal) -> None:
        if not target.loads.moving:
            target.watch = StartupLossWatch(self._saver, target.name)
            await target.watch.begin(parse_app_settings(target.name, work.after), target.counted)
        with track_progress("starting the app"):
            target.notes += await self._replacer.restart(target.name, work)
        if target.saved is not None and work.directories:
            # Certificates that came as files are only stored for existing apps.
            await self._saver.certificates.restore(target.saved.certificates())

    def _result(self) -> ReplacementResult:
        notes = tuple(
            f"{target.name}: {note}"
            for target in self._targets
            for note in (*target.loads.notes, *target.notes)
        )
        gaps = tuple(gap for target in self._targets for gap in self._gaps(target))
        snapshots = [Path(t.work.copy) for t in self._targets if t.work is not None and t.work.copy]
        releases = {
            target.name: target.plan.app.release or OWN_DIRECTORY
            for target in self._targets
            if target.plan and target.before and not is_new_here(target.before)
            if target.plan.app.release != target.before.release
        }
        if not snapshots:
            return ReplacementResult(notes=notes, gaps=gaps, releases=releases)
        name = self._occasion.apps[0] if len(self._targets) > 1 else self._targets[0].name
        undo = str(rollback_command(name, snapshots[0].name)) + (
            " --overwrite" if self.neighbours else ""
        )
        return ReplacementResult(
            copy=snapshots[0].name, undo=undo, notes=notes, gaps=gaps, releases=releases
        )

    def _gaps(self, target: RestoreTarget) -> list[DataGap]:
        """Return all that an app didn't get: what wasn't saved, and what wasn't put back."""
        unsaved = () if target.saved is None else target.saved.read_info().gaps
        unloaded = (  # an engine repeats what its dump lacks
            gap
            for gap in target.loads.gaps()
            if not any(known.text.endswith(gap.text) for known in unsaved)
        )
        unchanged = (DataGap(app=target.name, text=text) for text in self._unchanged(target))
        return [*unsaved, *unloaded, *unchanged, *self._borrowed(target), *target.gaps]

    def _borrowed(self, target: RestoreTarget) -> list[DataGap]:
        """Name the databases that an app uses, but that belong to apps that aren't restored."""
        names = {*self._occasion.apps, *(other.name for other in self._targets)}
        borrowed = {} if target.saved is None else target.saved.read_info().borrowed
        return borrowed_database_gaps(target.name, borrowed, names)

    def _unchanged(self, target: RestoreTarget) -> list[str]:
        """Name the databases that a whole saved app doesn't contain."""
        if target.plan is None or not target.plan.trees:
            return []
        if target.saved is not None and target.saved.read_info().files_only:
            return []
        loaded = {load.engine for load in target.loads.loads}
        shared = [login for other in self._targets for login in other.loads.replaced()]
        return [
            f"the database {login.database} wasn't in the saved data, and keeps its current "
            "contents"
            for login in self._replacer.databases.of(target.name)
            if login.engine not in loaded
            and not any(includes_database(other, login) for other in shared)
        ]


def _lacking_directory(saved: SavedAppDirectory) -> str:
    """Return a saved app's own directory if it was missing, which an earlier ood accepted."""
    app = saved.read_settings(saved.read_info().name)
    return "" if app.release is not None or saved.tree(CWD).is_dir() else app.cwd

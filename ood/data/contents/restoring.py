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

from msgspec.structs import replace

from ood.common import userfiles
from ood.common.background import to_the_end
from ood.common.progress import metered
from ood.common.rights import check_rights
from ood.data import namedfiles
from ood.data.appdata.store import rescue
from ood.data.clients import UncertainError
from ood.data.contents.claims import has_content
from ood.data.contents.directories import ReplaceableDirectory, has_closed_parent
from ood.data.contents.guard.restored import StartWatch
from ood.data.contents.journal import COMMITTED, PREPARING, REPLACING, Replacement
from ood.data.contents.loads import Loads, takes_dumps
from ood.data.contents.lockouts import lockouts
from ood.data.contents.plan import (
    Planned,
    is_new_here,
    unrestored_settings,
    unwritable,
    with_databases_of,
)
from ood.data.contents.previous import PreviousData, former_settings
from ood.data.contents.replacing import settings_of
from ood.data.contents.saved import Owners, SavedDirectory
from ood.data.contents.targets import Target, Tools
from ood.data.core.external_data import is_within
from ood.data.inventory import CWD, RELEASE, borrowed_gaps
from ood.data.logins import includes
from ood.errors import OodError, UnavailableError, UnsafeError
from ood.model.copies import Gap, Occasion, Replaced, rollback_command
from ood.model.document import App, to_plain
from ood.model.logins import Login
from ood.system.accounts import find

ASIDE = "restored-files"
"""Directory of ood's home for named files that can't be put back in their place."""
LOAD_SPACE_FACTOR = 2
"""Free space to aim for, in sizes of the loaded databases: their servers also write a log."""


class Restoration:
    """The replacement of data that one command performs.

    :param overwrite: whether the user has accepted its risks.
    :ivar neighbours: other apps that use the directories or databases that are replaced.
    """

    def __init__(
        self, tools: Tools, targets: Sequence[Target], occasion: Occasion, *, overwrite: bool
    ) -> None:
        self._tools = tools
        self._replacer, self._saver = tools.replacer, tools.saver
        self._journals = tools.replacer.journals
        self._targets = list(targets)
        self._occasion = occasion
        self._overwrite = overwrite
        self._risks: list[str] = []
        self._names = {target.name for target in targets}
        self._replaced = self._names | ({*occasion.apps} - {*occasion.done})
        self.neighbours: set[str] = set()
        for target in targets:
            self._claim_directory(target)
            self._claim_data(target)

    def _claim_data(self, target: Target) -> None:
        """Find the programs that run in its data directory, and would write to replaced files."""
        if target.saved is None or target.saved.site().partial:
            return
        apps = self._replacer.store.document.apps
        tenants = self._tools.claims.tenants(target.name)
        programs = {name for name in tenants if apps[name].is_program and not apps[name].release}
        programs -= {other.name for other in self._targets}
        self.neighbours |= programs
        self._risks += (
            f"{name} runs in the data directory of {target.name}, so its files would be replaced"
            for name in sorted(programs - self._replaced)
        )

    async def claim(self) -> None:
        """Add the neighbours whose writes after the copy would be lost."""
        for target in self._targets:
            await self._claim_files(target)
            await self._claim_databases(target)

    async def _claim_files(self, target: Target) -> None:
        """Find the programs that run elsewhere, and would go on writing to replaced files."""
        if target.saved is None or target.saved.site().partial:
            return
        claims = self._tools.claims
        users = await self._saver.in_thread(claims.users, target.name, target.directory)
        spared = claims.spared(target.directory, self._occasion.done) if target.directory else ()
        for name, path in users.items():
            if name in self._names or any(is_within(path, inner) for inner in spared):
                continue
            if name not in self._replaced | self.neighbours:
                self._risks.append(
                    f"{name} uses {path}, which would be replaced with {target.name}"
                )
            self.neighbours.add(name)

    async def _claim_databases(self, target: Target) -> None:
        saved = () if target.saved is None else target.saved.site().databases
        engines = [*(load.engine for load in target.loads.loads), *(db.engine for db in saved)]
        restored = self._restored_databases(target)
        for login in filter(None, map(target.loads.login, engines)):
            if target.loads.stays(login):
                continue
            if takes_dumps(login) and not any(includes(other, login) for other in restored):
                sharing = await self._sharers(target, login)
                self.neighbours |= {*sharing} - {other.name for other in self._targets}

    async def _sharers(self, target: Target, login: Login) -> Sequence[str]:
        known = target.loads.sharers
        if login.engine not in known:
            known[login.engine] = await self._saver.sharing(target.name, login)
        return known[login.engine]

    def _restored_databases(self, target: Target) -> dict[Login, str]:
        """Return the databases that this command has restored with other apps, and these apps."""
        others = (app for app in self._occasion.apps if app != target.name)
        return {
            login: app
            for app in others
            if (work := self._tools.loaded.read(app)) and self._occasion.includes(work.occasion)
            for login in self._replacer.databases.of(app)
            if login.engine in work.staged and takes_dumps(login)
        }

    def _claim_directory(self, target: Target) -> None:
        tools = self._tools
        path = "" if target.saved is None else tools.planner.directory(target.name, target.saved)
        if not path:
            return
        others = [other.directory for other in self._targets if other.directory]
        if tools.claims.is_replaced(path, self._occasion, others):
            return
        target.directory = path
        neighbours = tools.claims.neighbours(target.name, path)
        self.neighbours |= {*neighbours} - self._names
        inner = {name for name in self._occasion.done if tools.claims.spared(path, [name])}
        self._risks += tools.claims.risks(target.name, path, self._replaced | inner)

    async def survey(self) -> None:
        """Decide where each dump goes, without changing anything.

        :raises OodError: it can't be done, or needs a confirmation.
        """
        for target in self._targets:
            own = filter(None, (target.directory, str(self._saver.apps / target.name)))
            self._tools.recovery.require_complete(target.name, own)
        await self.claim()
        for target in self._targets:
            if target.saved is not None:
                if target.spent and (directory := _lacking_directory(target.saved)):
                    self._risks.append(
                        f"this backup of {target.name} lacks its directory {directory}, so only "
                        "its other data would be restored; an earlier one (--at) may have it"
                    )
                if target.spent:
                    self._survey_proxy(target, target.saved)
                for number, database in enumerate(target.saved.site().databases):
                    await target.loads.add(database, target.saved.dump(number))
            target.loads.spare(self._restored_databases(target))
            await target.loads.prove()
            for login in target.loads.replaced():  # also one that the site gets only now
                await self._sharers(target, login)
            shared = target.loads.sharing_risks(self._replaced)
            self._risks += (*target.loads.risks, *shared)
        if self._risks and not self._overwrite:
            raise UnsafeError("; ".join(self._risks))

    def _survey_proxy(self, target: Target, saved: SavedDirectory) -> None:
        """After a move, the old machine's backups have only a proxy, which leads to the new one."""
        name = target.name
        if not is_new_here(saved.app(saved.site().name)):
            return
        text = "contains only a proxy, as left by a move, and no files or databases"
        if not is_new_here(self._replacer.store.document.apps.get(name)):
            self._risks.append(
                f"this backup of {name} {text}; the app on this server would become that proxy"
            )
        elif self._tools.copies.former(name) is not None:
            target.notes.append(f"this backup {text}; an earlier one (--at) may have them")

    async def run(self) -> Replaced:
        """:raises OodError: it failed; the message says so if anything has changed."""
        await self.survey()
        databases = self._replacer.databases
        targets = [*self._targets, *(Target(n, Loads(databases, n)) for n in self.neighbours)]
        try:
            for target in targets:
                await self._prepare(target)
            previous = [await self._previous(target) for target in self._targets]
            with metered("pausing the app"):
                for target in targets:
                    await self._pause(target)
                for data in previous:
                    await data.begin_snapshot(overwrite=self._overwrite)
            for target in self._targets:
                check_rights()
                await self._overwrite_databases(target)
            check_rights()
            self._commit(targets)
        except BaseException as error:
            left = await to_the_end(self._undo(targets))
            if left and isinstance(error, OodError):
                raise UnavailableError(f"{error.message}; {left}", "", 0) from None
            raise
        try:
            await self._finish(targets)
            await self._inspect()
        finally:
            for target in self._targets:
                target.notes += await self._tools.recovery.complete(target.name)
        return self._result()

    async def _inspect(self) -> None:
        """Look whether the restarted apps still have their data, and can reach it."""
        for target in self._targets:
            notes, gaps = await target.watch.result() if target.watch else ([], [])
            target.notes += notes
            target.gaps += gaps
            if target.saved is not None:
                target.gaps += await lockouts(
                    self._saver,
                    target.loads,
                    target.saved.site(),
                    self._occasion.apps,
                    is_new=is_new_here(target.before),
                )

    # -- beside the live data

    async def _prepare(self, target: Target) -> None:
        name, saved, tools = target.name, target.saved, self._tools
        before = target.before = self._replacer.store.document.apps.get(name)
        if saved is None or saved.site().partial:
            plan = Planned(app=self._replacer.store.document.app(name), trees={}, records={})
        else:
            await tools.planner.make_owners(saved, self._occasion.apps)
            plan = await tools.planner.plan(name, saved, target.directory, target.notes)
        if saved is not None:
            plan = replace(plan, app=with_databases_of(plan.app, saved, target.loads))
            if target.spent and not is_new_here(before):
                target.notes += unrestored_settings(name, plan.app, saved)
        target.plan, loads = plan, target.loads.loads
        own = [target.directory] if target.directory else []
        spared = tools.claims.spared(target.directory, self._occasion.apps) if own else ()
        spared += self._inner_directories(plan) + tools.claims.backup_location()
        target.work = Replacement(
            state=PREPARING,
            before=None if before is None else to_plain(before),
            after=to_plain(plan.app),
            directories=tuple(plan.trees.values()),
            filled=tuple(path for path in own if not has_content(path, spared)),
            made=tuple(made for path in own for made in namedfiles.missing_directories(path)),
            spared=spared,
            records=plan.records,
            staged=tuple(load.engine for load in loads if load.dump is not None),
            overwritten=(),
            created=tuple(load.engine for load in loads if load.is_new),
            occasion=self._occasion.name,
        )
        tools.recovery.dismiss(name)
        target.record(self._journals)
        if saved is not None and plan.trees:
            await self._rescue(target, saved, plan)
            await self._prepare_files(target, saved, plan)
            await self._saver.certificates.restore(saved.certificates())
        if size := await target.loads.staged_bytes():
            await tools.copies.make_room(LOAD_SPACE_FACTOR * size)
        await target.loads.stage(plan.app.clone_of)
        if plan.app.running and plan.app.is_program and not target.loads.moving:
            target.counted = await target.loads.staged_counts()

    async def _previous(self, target: Target) -> PreviousData:
        data = PreviousData(self._tools, target, self._occasion)
        await data.copy_ahead(self._restored_databases(target))
        return data

    def _inner_directories(self, plan: Planned) -> tuple[str, ...]:
        """Return the real paths of the other targets' directories inside those of a plan."""
        tops = [os.path.realpath(path) for path in plan.trees.values()]
        paths = (os.path.realpath(target.directory) for target in self._targets if target.directory)
        return tuple(path for path in paths for top in tops if path != top and is_within(path, top))

    async def _rescue(self, target: Target, saved: SavedDirectory, plan: Planned) -> None:
        """Keep what only the restored release has; the copy contains just the current one."""
        release = plan.app.release
        if (
            RELEASE in plan.trees
            and release
            and release != former_settings(self._tools, target).release
        ):
            apps = self._tools.planner.apps
            await self._saver.in_thread(rescue, apps, target.name, release, saved.tree(RELEASE))

    async def _prepare_files(self, target: Target, saved: SavedDirectory, plan: Planned) -> None:
        copies, in_thread = self._tools.copies, self._saver.in_thread
        account, site = find(plan.app.user, plan.app.group), saved.site()
        owners = Owners(site, (account.uid, account.gid))
        if target.directory:
            await in_thread(self._tools.claims.create, target.directory)

        def prepare(tree: str, path: str) -> None:
            copy = saved.tree(tree) if saved.tree(tree).is_dir() else None
            closed = tree == CWD and self._has_to_close(target, saved, plan.app)
            with ReplaceableDirectory(path) as directory:
                directory.prepare(
                    copy,
                    owners,
                    self._tools.interrupt,
                    spent=target.spent,
                    closed=closed,
                    meter=meter,
                )
            if closed:
                target.notes.append(
                    f"{path} isn't accessible to other users, like its original parent directory"
                )

        size = max(site.size - saved.dump_bytes(), 0)
        with metered("restoring files", total_bytes=size, total_files=site.files) as meter:
            for tree, path in plan.trees.items():
                work = partial(in_thread, prepare, tree, path)
                # Spent files take no more space, and their owners must not be mapped twice.
                is_home = userfiles.status(path).st_dev == copies.directory.stat().st_dev
                await (copies.with_room(work) if is_home and not target.spent else work())
        await in_thread(self._restore_extras, target, saved, plan, owners)
        if site.exclusions:
            paths = ", ".join(site.exclusions)
            target.notes.append(f"not restored, because backupExclude left them out: {paths}")

    def _restore_extras(
        self, target: Target, saved: SavedDirectory, plan: Planned, owners: Owners
    ) -> None:
        aside = self._tools.copies.directory.with_name(ASIDE)
        if saved.path.parent.parent != self._tools.copies.directory:  # not for a rollback
            unplaced = namedfiles.restore(saved.path, aside, owners)
            target.gaps += (Gap(app=target.name, text=text) for text in unplaced)
        if is_new_here(target.before):
            target.notes += self._saver.secrets.restore(target.name, plan.app, saved.path)
        if is_new_here(target.before) and target.directory:
            inner = self._tools.claims.spared(target.directory, self._occasion.apps)
            target.gaps += unwritable(target.name, plan.app, saved, target.directory, inner)

    def _has_to_close(self, target: Target, saved: SavedDirectory, app: App) -> bool:
        """Whether a new site's directory lacks the private parent that protected its files."""
        path, apps = target.directory, self._replacer.store.document.apps
        if not is_new_here(target.before) or not saved.site().closed or has_closed_parent(path):
            return False
        neighbours = self._tools.claims.neighbours(target.name, path)
        return all(apps[other].user in {None, app.user} for other in neighbours)

    async def _pause(self, target: Target) -> None:
        if target.before is not None and target.work is not None:
            target.work = self._replacer.with_present_state(target.name, target.work)
            target.record(self._journals)
            target.is_paused = True
            await self._replacer.pause(target.name)
            if target.work.directories:  # or a later update would bring newer files back
                target.notes += await self._tools.planner.data.gather(target.name, target.before)

    # -- changing the live data

    async def _overwrite_databases(self, target: Target) -> None:
        for login, dump in target.loads.in_place():
            assert target.work is not None, "it is prepared first"
            before = target.work
            overwritten = (*(before.overwritten or ()), login.engine)
            target.record(self._journals, state=REPLACING, overwritten=overwritten)
            try:
                is_loaded = await target.loads.overwrite(login, dump)
            except OodError as error:
                if target.loads.is_atomic(login) and not isinstance(error, UncertainError):
                    target.work = before
                raise
            if not is_loaded and target.saved is None:
                target.work = before
                (gap,) = target.loads.gaps()
                raise OodError(f"couldn't load {gap.text}", gap.hint)
            if login.engine in before.created and await target.loads.is_empty(login):
                target.record(
                    self._journals, overwritten=before.overwritten
                )  # later tables are the site's

    def _commit(self, targets: Sequence[Target]) -> None:
        """Decide for the new content; if a journal can't be written, for none of them."""
        for target in targets:
            assert target.work is not None, "it is prepared first"
            if target.saved is not None:
                self._tools.loaded.write(target.name, target.work)
            self._journals.write(target.name, replace(target.work, state=COMMITTED))

    async def _undo(self, targets: Sequence[Target]) -> str:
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
            self._tools.loaded.remove(name)
            try:
                await self._replacer.resume(name, work)
            except (OodError, OSError) as error:
                fault = self._tools.recovery.retry_later(name, error)
                left += [f"{name}: {fault}"] if fault else []
        return "; ".join(left)

    async def _finish(self, targets: Sequence[Target]) -> None:
        """Switch all apps before any of them runs again."""
        faults: dict[str, str] = {}
        for step in (self._switch, self._restart):
            for target in targets:
                assert target.work is not None, "it is prepared first"
                try:
                    if target.name not in faults:
                        await step(target, replace(target.work, state=COMMITTED))
                except (OodError, OSError) as error:
                    faults[target.name] = self._tools.recovery.retry_later(target.name, error)
        if any(faults.values()):
            text = "; ".join(f"{name}: {fault}" for name, fault in faults.items() if fault)
            undo = self._result().undo
            raise UnavailableError(text, undo and f"afterwards, to undo it: {undo}", 0)

    async def _switch(self, target: Target, work: Replacement) -> None:
        with metered("switching the data"):
            await self._replacer.switch(target.name, work, target.loads)

    async def _restart(self, target: Target, work: Replacement) -> None:
        if not target.loads.moving:
            target.watch = StartWatch(self._saver, target.name)
            await target.watch.begin(settings_of(target.name, work.after), target.counted)
        with metered("starting the app"):
            target.notes += await self._replacer.restart(target.name, work)
        if target.saved is not None and work.directories:
            # Certificates that came as files are only stored for existing sites.
            await self._saver.certificates.restore(target.saved.certificates())

    def _result(self) -> Replaced:
        notes = tuple(
            f"{target.name}: {note}"
            for target in self._targets
            for note in (*target.loads.notes, *target.notes)
        )
        gaps = tuple(gap for target in self._targets for gap in self._gaps(target))
        copies = [Path(t.work.copy) for t in self._targets if t.work is not None and t.work.copy]
        if not copies:
            return Replaced(notes=notes, gaps=gaps)
        site = self._occasion.apps[0] if len(self._targets) > 1 else self._targets[0].name
        undo = rollback_command(site, copies[0].name) + (" --overwrite" if self.neighbours else "")
        return Replaced(copy=copies[0].name, undo=undo, notes=notes, gaps=gaps)

    def _gaps(self, target: Target) -> list[Gap]:
        """Return all that an app didn't get: what wasn't saved, and what wasn't put back."""
        unsaved = () if target.saved is None else target.saved.site().gaps
        unloaded = (  # an engine repeats what its dump lacks
            gap
            for gap in target.loads.gaps()
            if not any(known.text.endswith(gap.text) for known in unsaved)
        )
        unchanged = (Gap(app=target.name, text=text) for text in self._unchanged(target))
        return [*unsaved, *unloaded, *unchanged, *self._borrowed(target), *target.gaps]

    def _borrowed(self, target: Target) -> list[Gap]:
        """Name the databases that a site uses, but that belong to apps that aren't restored."""
        names = {*self._occasion.apps, *(other.name for other in self._targets)}
        borrowed = {} if target.saved is None else target.saved.site().borrowed
        return borrowed_gaps(target.name, borrowed, names)

    def _unchanged(self, target: Target) -> list[str]:
        """Name the databases that a whole saved site doesn't contain."""
        if target.plan is None or not target.plan.trees:
            return []
        loaded = {load.engine for load in target.loads.loads}
        shared = [login for other in self._targets for login in other.loads.replaced()]
        return [
            f"the database {login.database} wasn't in the saved data, and keeps its current "
            "contents"
            for login in self._replacer.databases.of(target.name)
            if login.engine not in loaded and not any(includes(other, login) for other in shared)
        ]


def _lacking_directory(saved: SavedDirectory) -> str:
    """Return a saved site's own directory if it was missing, which an earlier ood accepted."""
    app = saved.app(saved.site().name)
    return "" if app.release is not None or saved.tree(CWD).is_dir() else app.cwd

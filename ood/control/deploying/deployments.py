"""Deployments and rollbacks of apps and their components, one at a time for each app."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, nullcontext
from functools import partial
from shlex import join
from typing import TYPE_CHECKING, Any

import msgspec
from twisted.internet.task import deferLater

from ood.common.background import run_shielded
from ood.common.reporting import warn_on_error
from ood.common.waiting import Waiters
from ood.control.dependencies import Dependencies, with_app_values
from ood.control.deploying.access_rules import ReleaseAccessRules, same_source_components
from ood.control.deploying.events import publishing_outcome
from ood.control.deploying.existing_app import ExistingAppTarget
from ood.control.deploying.overlap import with_overlap_entry
from ood.control.deploying.pipeline import Pipeline, dry_run
from ood.control.deploying.progress import DeploymentProgress, component_reporter
from ood.control.deploying.retries import retried_by
from ood.control.deploying.rollback_target import (
    choose_rollback_release,
    matching_component_release,
    release_hint,
)
from ood.control.deploying.side_effects import SwitchGate
from ood.control.deploying.snapshot_groups import apps_in_snapshot, list_snapshots
from ood.control.deploying.startup_policy import StartupSnapshotPolicy
from ood.control.deploying.switch_record import Switch, schema_digest, settings_digest
from ood.control.deploying.switching import ReleaseSwitcher
from ood.control.deploying.trial_builds import TrialBuilds
from ood.control.deploying.update_policy import Rehearse, UpdateSnapshotPolicy
from ood.control.machines import Machines
from ood.control.records.interruptions import RecordProgress
from ood.control.settings.checks import check_has_files
from ood.control.settings.provenance import (
    complete_order,
    configure_for_release,
    kept_rules_notes,
    without_release,
)
from ood.control.updates.rollbacks import skip_later_releases
from ood.control.updates.versions import nothing_new_notes, with_parents_paths
from ood.errors import (
    ConflictError,
    DataLossRiskError,
    DataReplacedError,
    InvalidError,
    LossyRemedy,
    NotFoundError,
    OodError,
    QuestionError,
)
from ood.events.action_log import on_own_initiative
from ood.model.access.changes import opened_access_warnings
from ood.model.apps.site_port import with_port_entry
from ood.model.conflicts import former_name_fault
from ood.model.data.snapshots import DataGap, ReplacementResult
from ood.model.deployment.command_line import correcting_source, deployment_command
from ood.model.deployment.prebuilt import inherit_prebuilt
from ood.model.deployment.release import (
    OWN_DIRECTORY,
    DeployOrder,
    NothingNewError,
    OnStep,
    PushOrder,
    RebuildOrder,
    Release,
    SecurityFixOrder,
)
from ood.model.document import App, Document
from ood.model.plan import Plan, fill_pending_entries
from ood.model.schema import changed_app, check_settable
from ood.recipes.revisions import describe_differences, with_newer_recipe

if TYPE_CHECKING:
    from ood.control.deploying.checkout_switch import CheckoutSwitcher


class Deployments:
    """Deploys apps and rolls them back, one operation at a time for each app.

    :ivar rehearse: tries an update on a temporary clone before its migration.
    :ivar switched: called after each deployment that has activated a release.
    :ivar failed_migrations: the apps whose latest deployment may have migrated, and then failed.
    """

    rehearse: Rehearse | None = None

    def __init__(self, deps: Dependencies, machines: Machines) -> None:
        self._store, self._releases = deps.store, deps.releases
        self._data, self._commands = deps.data, deps.commands
        self._deps, self._interruptions = deps, deps.interruptions
        self._clock, self._machines = deps.clock, machines
        self.switched: Callable[[Switch], None] = lambda _: None
        self.failed_migrations: set[str] = set()
        self._startup = StartupSnapshotPolicy(deps)
        self.restarting = self._startup.restarting
        self._busy: set[str] = set()
        self._building: set[str] = set()
        self._tidying: set[str] = set()
        self._unlocked = Waiters()
        self.access_rules = ReleaseAccessRules(deps, machines, self.release_record)
        self._switcher = ReleaseSwitcher(deps, machines, self.access_rules)

    @property
    def busy(self) -> bool:
        """Whether a deployment is in progress."""
        return bool(self._busy)

    def command_releases(self, name: str) -> Sequence[str]:
        """Return the releases in which an administrator's commands run."""
        return self._commands.releases(name)

    def releases_in_use(self, name: str) -> set[str]:
        """Return the releases that must stay, although they may not be current."""
        unsaved = {*self._deps.snapshots.releases_in_use(name)}
        app = self._store.document.apps.get(name)
        unsaved.update([app.installed] if app and app.installed else ())
        return {*self._data.ungathered(name), *self.command_releases(name), *unsaved}

    async def wait_until_unlocked(self, name: str) -> None:
        while self.is_locked(name):
            await self._unlocked.wait()
            await deferLater(self._clock, 0)  # the command that held the lock ends first

    def is_locked(self, name: str) -> bool:
        return name in self._busy

    def may_interrupt(self, name: str) -> bool:
        """Whether a command may be stopping or replacing an app's workers; a build doesn't."""
        return name in self._busy and name not in self._building

    @contextmanager
    def _undisturbed(self, names: Sequence[str]) -> Iterator[None]:
        # An app in its own directory is stopped for the migration of its first release.
        self._building.update(name for name in names if self._app(name).deployed)
        try:
            yield
        finally:
            self._building.difference_update(names)

    # -- an app with the components that come from its source

    async def deploy(self, name: str, order: DeployOrder, report: OnStep) -> Sequence[float]:
        """Deploy an app with its components.

        An update applies changed variables even if it skips the newest version, or can't fetch one.

        :return: the duration in seconds of each stage that may have run a migration.
        """
        if not order.is_manual_update or order.source or order.ref:
            return await self._deploy_together(name, order, report)
        before, pending = self._store.document, self._deps.pending_rebuild
        seconds: list[float] = []
        if not ((own := pending(name)) and own.is_upload):
            seconds += await self._deploy_together(name, order, report)
        rebuild = RebuildOrder(**{**msgspec.structs.asdict(order), "repeat": True, "if_new": False})
        for app in (*same_source_components(before, name), name):
            if self._app(app).deployed == before.app(app).deployed and pending(app):
                self._inherit_prebuilt(app, rebuild)  # raises before a rebuild is announced
                reporter = report if app == name else component_reporter(app, report)
                note = DeploymentProgress(reporter, self._clock).note
                note("rebuilding the deployed version, because its variables have changed")
                seconds += await self._deploy_together(app, rebuild, reporter)
        return seconds

    def _inherit_prebuilt(self, name: str, order: DeployOrder) -> DeployOrder:
        return inherit_prebuilt(name, self._app(name), order, self.listed(name))

    async def _deploy_together(
        self, name: str, order: DeployOrder, report: OnStep
    ) -> Sequence[float]:
        """Deploy an app's components and then the app; roll the components back on failure."""
        before: dict[str, App] = {}
        retry = deployment_command(name, self._app(name), order)
        order = self._inherit_prebuilt(name, order)
        if self._interruptions.has_migrated(name):
            order = msgspec.structs.replace(order, if_new=order.if_new and order.security)
        component_order = DeployOrder(source=order.source, ref=order.ref, if_new=order.if_new)
        if isinstance(order, SecurityFixOrder):
            component_order = SecurityFixOrder(
                security=order.security, fixes=order.fixes, if_new=True
            )
        elif isinstance(order, PushOrder):
            component_order = order
        component_order = msgspec.structs.replace(
            component_order,
            fresh=order.fresh,
            verify=order.verify,
            prebuilt=order.prebuilt,
            commit=order.commit,
        )
        if not (isinstance(order, SecurityFixOrder) or order.source or order.ref):
            component_order = msgspec.structs.replace(component_order, ref=self._app(name).ref)
        components = [] if order.repeat else same_source_components(self._store.document, name)
        neighbours = self._store.document.in_checkout_of(name)
        async with (
            self.locked(name, *components, *neighbours),
            self._recording(name, order) as record,
        ):
            note = DeploymentProgress(report, self._clock).note
            apps = {app: self._app(app) for app in (name, *components)}
            policy = UpdateSnapshotPolicy(
                self._deps, apps, order, note, record, rehearse=self.rehearse
            )
            old_document = self._store.document

            async def trial_target(app: str) -> ExistingAppTarget:
                reporter = component_reporter(f"trying {app}", report)
                complete = complete_order(self._app(app), order if app == name else component_order)
                progress = DeploymentProgress(reporter, self._clock)
                return await self._target(app, complete, progress, policy, trials)

            trials = TrialBuilds((*components, name), trial_target)
            try:
                for component in components:
                    before[component] = self._app(component)
                    reporter = component_reporter(component, report)
                    await self._deploy(
                        component, component_order, reporter, policy, trials, retry=retry
                    )
                await self._deploy(name, order, report, policy, trials, retry=retry)
            except BaseException:
                self.failed_migrations.update(apps if policy.may_have_migrated else ())
                await run_shielded(self._after_failure(before, policy, note))
                raise
            finally:
                await run_shielded(policy.aclose(), final=True)
            for component in (
                component
                for component in components
                if self._app(component).ref and not self._app(name).ref
            ):
                unset = join(("ood", "config", "-a", component, "--unset", "ref"))
                note(
                    f"the component {component} still follows "
                    f"{self._app(component).ref}; to "
                    f"follow the default branch like {name}: {unset}"
                )
            for text in self._opened(old_document, name, *components):
                note(text)
            await run_shielded(policy.report_success(), final=True)
            self._report_switch(name, order, apps, policy)
        if warning := await self._machines.standby_warning(name, apps[name]):
            note(f"warning: {warning}")
        return policy.migration_seconds

    def _report_switch(
        self, name: str, order: DeployOrder, before: Mapping[str, App], policy: UpdateSnapshotPolicy
    ) -> None:
        switch = Switch(
            name=name,
            previous={app: old.release or "" for app, old in before.items()},
            releases={app: self._app(app).release or "" for app in before},
            is_security_update=bool(order.security),
            is_rebuild=bool(order.repeat),
            may_have_migrated=policy.may_have_migrated,
            schemas={app: schema_digest(watch) for app, watch in policy.watches.items()},
            settings={app: settings_digest(self._app(app)) for app in before},
        )
        if switch.changed:
            self.failed_migrations -= before.keys()
            self.switched(switch)

    async def dry_run_plans(
        self, name: str, order: DeployOrder, values: Mapping[str, Any], progress: DeploymentProgress
    ) -> dict[str, Plan]:
        """Return the plans that :meth:`deploy` would follow with some changed settings, by app."""
        check_settable(values)
        order = self._inherit_prebuilt(name, order)
        plans = {name: await self._dry_run_plan(name, order, values, progress)}
        ref = order.ref if order.source or order.ref else self._app(name).ref
        for component in same_source_components(self._store.document, name):
            plans[component] = await self._dry_run_plan(
                component,
                DeployOrder(source=order.source, ref=ref, prebuilt=order.prebuilt),
                {},
                progress.for_component(component),
            )
        return plans

    async def _dry_run_plan(
        self, name: str, order: DeployOrder, values: Mapping[str, Any], progress: DeploymentProgress
    ) -> Plan:
        check_has_files(name, self._app(name))
        async with self.housekeeping_lock(name), AsyncExitStack() as stack:
            app = changed_app(name, without_release(self._app(name)), values)
            order = msgspec.structs.replace(complete_order(app, order), if_new=False)
            stages = partial(dry_run, fetched=partial(self._switcher.prepare_build, name))
            if app.stays_in_checkout:
                from ood.control.deploying.checkout_app import CheckoutSource  # noqa: PLC0415

                await stack.enter_async_context(
                    self.locked(*self._store.document.in_checkout_of(name))
                )
                source = CheckoutSource(
                    self._checkout(name, join(("ood", "plan", name))), name, app
                )
                order = await stack.enter_async_context(source.exported(order, progress))
                app, stages = source.app, partial(dry_run, fetched=source.add_local_files)
            plan = await self._releases.with_draft(name, app, order, progress.step, stages)
        overlap = app.overlap if "overlap" in values else self._app(name).overlap
        running = msgspec.structs.replace(self._app(name), overlap=overlap)
        await self._deps.inspect_storage(name)
        plan = with_port_entry(plan, running.observed_ports)
        plan = with_overlap_entry(plan, self._deps.overlap_objection(name, running))
        return fill_pending_entries(plan, self._releases.plan(name, app))

    @asynccontextmanager
    async def _recording(self, name: str, order: DeployOrder) -> AsyncIterator[RecordProgress]:
        with (
            self._deps.failures.deploying(name, order),
            self._interruptions.recording(name, order) as record,
        ):
            yield record

    def _opened(self, before: Document, *names: str) -> list[str]:
        """Describe the access rules that a switch has loosened, as its caller has asked."""
        after = before  # without what other commands have changed meanwhile
        for name in names:
            after = after.with_app(name, self._app(name))
        return opened_access_warnings(before, after)

    async def _after_failure(
        self,
        components: Mapping[str, App],
        policy: UpdateSnapshotPolicy,
        note: Callable[[str], None],
    ) -> None:
        await self._roll_back_components(components, note)
        await policy.report_failure()

    async def _roll_back_components(
        self, components: Mapping[str, App], note: Callable[[str], None]
    ) -> None:
        for component, before in components.items():
            release, new = before.release, self._app(component).release
            if new != release:
                with warn_on_error(f"can't undo the update of {component}", note):
                    await self.roll_back_locked(component, release, overwrite=True, skips=False)
                    await self._store.update(
                        partial(self.access_rules.as_before, name=component, before=before)
                    )
                    if new is not None and new not in self.releases_in_use(component):
                        await self._releases.remove(component, new)

    async def rollback(self, name: str, release: str | None, *, overwrite: bool) -> list[str]:
        """Roll an app back to an earlier release, and its components to match; return remarks.

        :param overwrite: whether to go on if that may cost data and no snapshot can be taken.
        """
        components = same_source_components(self._store.document, name)
        neighbours = self._store.document.in_checkout_of(name)
        async with self.locked(name, *components, *neighbours):
            old_document = self._store.document
            await self._check_component_rollbacks(name, release, components)
            notes = await self.roll_back_locked(name, release, overwrite=overwrite)
            for component in components:
                wanted = matching_component_release(self.listed(name), self.listed(component))
                if wanted is None and self._app(name).release and self._app(component).release:
                    notes.append(
                        f"{component} was not rolled back: it has no release from that time"
                    )
                elif wanted not in {None, self._app(component).release}:
                    try:
                        notes += await self.roll_back_locked(component, wanted, overwrite=overwrite)
                    except (
                        DataLossRiskError
                    ) as error:  # a repeated command would move the app again
                        again = join(("ood", "rollback", component, wanted or "", "--overwrite"))
                        raise ConflictError(
                            f"{name} was rolled back, but {component} wasn't: {error.message}",
                            LossyRemedy("to do it anyway, and risk losing that data", again),
                        ) from None
            return [*notes, *self._opened(old_document, name, *components)]

    async def _check_component_rollbacks(
        self, name: str, release: str | None, components: Sequence[str]
    ) -> None:
        """Ask for consent to the components' losses before their app switches."""
        for component in components:
            earlier = choose_rollback_release(name, self._app(name), self.listed(name), release)
            listed = self._releases.listed(name, earlier)
            wanted = matching_component_release(listed, self.listed(component))
            if wanted is not None and wanted != self._app(component).release:
                gate = SwitchGate(self._deps, component)
                await gate.check_rollback(self.release_record(component, wanted))

    async def restore_snapshot(
        self, name: str, snapshot: str, *, overwrite: bool
    ) -> ReplacementResult:
        """Return an app and its components to a snapshot, with its releases and data."""
        apps = [app for app, _ in apps_in_snapshot(self._deps, name, snapshot)]
        async with self.locked(name, *apps):
            with publishing_outcome(self._deps, name, "rollback", "rollback"):
                return await run_shielded(
                    self._restore_snapshot(name, apps, snapshot, overwrite), final=True
                )

    async def _restore_snapshot(
        self, name: str, apps: list[str], snapshot: str, overwrite: bool
    ) -> ReplacementResult:
        gaps: list[DataGap] = []
        for app in apps:
            self._machines.check_here(app)
            await SwitchGate(self._deps, app).read_columns()
            await self._machines.apply_user(app)
            gaps += await self._machines.files_elsewhere(app)
        if gaps and not overwrite:
            raise DataLossRiskError(f"this snapshot of {gaps[0].app} lacks {gaps[0].text}")
        whole = {kept.name for kept in list_snapshots(self._deps, name) if not kept.partial}
        contents = apps_in_snapshot(self._deps, name, snapshot)
        for app in apps:
            await self._deps.claim_moved(app, True)
        replaced = await self._deps.snapshots.roll_back(name, contents, overwrite=overwrite)
        if name in apps and snapshot in whole:
            self._interruptions.forget(name)
        try:
            for app in apps:
                await skip_later_releases(self._deps, app)
            for app in apps:
                await self._machines.settled(app)
        except OodError as error:
            raise DataReplacedError(name, error, replaced.undo) from None
        return msgspec.structs.replace(replaced, gaps=(*replaced.gaps, *gaps))

    # -- one app

    async def _deploy(
        self,
        name: str,
        order: DeployOrder,
        report: OnStep,
        policy: UpdateSnapshotPolicy,
        trials: TrialBuilds,
        *,
        retry: str,
    ) -> None:
        """Create and activate a release.

        It can be cancelled until the new workers are started.

        :param retry: the command that repeats the whole deployment.
        """
        progress = DeploymentProgress(report, self._clock)
        app = self._app(name)
        check_has_files(name, app)
        order = complete_order(app, order)
        if app.is_program or order.source is None:  # it has data, or its own files are the source
            self._machines.check_here(name)
        if order.script is not None:
            changed_app(name, app, {"script": order.script})  # it may not be allowed
        for line in describe_differences(app) if order.new_recipe else ():
            progress.note(f"new recipe: {line}")

        with (
            publishing_outcome(self._deps, name, "deploy", "deployment", order=order),
            correcting_source(name, app, order),
            retried_by(self._deps, name, retry, "restart", "deploy", "update"),
        ):
            target = await self._target(name, order, progress, policy, trials)
            try:
                if app.stays_in_checkout:
                    from ood.control.deploying.checkout_app import update_checkout  # noqa: PLC0415

                    await update_checkout(target, self._checkout(name, retry))
                else:
                    await Pipeline(self._releases, target, progress).run()
            except NothingNewError as reason:
                for text in nothing_new_notes(name, order, reason, self._deps.update_status(name)):
                    progress.note(text)
            except BaseException as error:
                await run_shielded(self._switcher.resume(name))
                has_failed = isinstance(error, OodError) and not isinstance(error, QuestionError)
                if has_failed and self._app(name).deployed == app.deployed:
                    progress.note(f"the deployment failed, so {name} stays on its current release")
                raise

    async def _target(
        self,
        name: str,
        order: DeployOrder,
        progress: DeploymentProgress,
        policy: UpdateSnapshotPolicy,
        trials: TrialBuilds,
    ) -> ExistingAppTarget:
        """Make an app ready for a build."""
        await self._deps.snapshots.resumed(name)
        await self._ensure_user(name)
        await self._machines.apply_user(name)
        own = without_release(self._app(name))
        own = with_newer_recipe(name, own) if order.new_recipe else own
        return ExistingAppTarget(
            name=name,
            app=with_parents_paths(self._store.document, own),
            order=order,
            progress=progress,
            policy=policy,
            deps=self._deps,
            machines=self._machines,
            switcher=self._switcher,
            startup=self._startup,
            check_next_apps=partial(trials.check_apps_after, name),
            in_use=partial(self.releases_in_use, name),
            gate=SwitchGate(self._deps, name, lambda: policy.may_have_changed_data),
            undisturbed=partial(self._undisturbed, policy.names),
        )

    def _checkout(self, name: str, retry: str) -> CheckoutSwitcher:
        from ood.control.deploying.checkout_switch import CheckoutSwitcher  # noqa: PLC0415 - few apps need it

        self._machines.check_here(name)
        return CheckoutSwitcher(self._deps, self._machines, name, retry)

    async def _ensure_user(self, name: str) -> None:
        """Create a user for a static site, so that root doesn't build its sources."""
        app = self._app(name)
        if os.geteuid() != 0 or app.is_program or app.user is not None:
            return
        user = await self._data.make_user(name)
        with on_own_initiative():
            await self._store.update(lambda document: with_app_values(document, name, user=user))

    async def roll_back_locked(
        self,
        name: str,
        release: str | None,
        *,
        overwrite: bool,
        automatic: bool = False,
        skips: bool = True,
    ) -> list[str]:
        """Activate an earlier release of one app, whose lock the caller holds; return remarks.

        :param skips: whether automatic updates are to skip the later versions. If not, it only
            undoes a part of a failed deployment, and so loses nothing.
        """
        check_has_files(name, self._app(name))
        await self._deps.snapshots.resumed(name)
        wanted = choose_rollback_release(name, self._app(name), self.listed(name), release)
        retry = join(("ood", "rollback", name, wanted or OWN_DIRECTORY))
        with (
            publishing_outcome(self._deps, name, "rollback", "rollback", automatic=automatic),
            retried_by(self._deps, name, retry, "restart"),
        ):
            await self._machines.apply_user(name)
            record = None if wanted is None else self.release_record(name, wanted)
            gate = SwitchGate(self._deps, name)
            if skips:
                await gate.check_rollback(record)

            async def switch() -> list[str]:
                regressed = self._app(name).release if automatic else None
                if record is not None and self._app(name).stays_in_checkout:
                    notes = await self._checkout(name, retry).roll_back(record)
                else:
                    with gate.checking_start(wanted) if skips else nullcontext():
                        notes = await self._switcher.activate_earlier(name, record)
                await gate.conclude("a rollback")
                if skips:
                    await skip_later_releases(self._deps, name, regressed=regressed)
                return [*notes, *kept_rules_notes(name, self._app(name))]

            async def activate() -> list[str]:
                return await run_shielded(switch(), final=True)

            earlier, _ = configure_for_release(name, self._app(name), record)
            if self._app(name).stays_in_checkout and record and not record.digest:
                earlier = self._app(name)  # a version built by hand has no sources to analyse
            ahead = await self._startup.later_migration_notes(name, self._app(name), earlier)
            if self._machines.runs_here(earlier) and await self._startup.may_lose_data(
                name, earlier
            ):
                return await self._startup.roll_back(name, activate, overwrite=overwrite) + ahead
            return await activate() + ahead

    def listed(self, name: str) -> list[Release]:
        """Return an app's releases, newest first."""
        return self._releases.listed(name, self._app(name).deployed)

    @asynccontextmanager
    async def locked(self, *names: str) -> AsyncIterator[None]:
        """Lock the releases of apps.

        :raises ConflictError: they are already locked.
        :raises InvalidError: a name's directory is a link to that of another, renamed app.
        """
        for former, owner in self._store.document.former_names().items():
            if former in names and owner not in names:
                raise InvalidError([former_name_fault(former, owner)])
        async with AsyncExitStack() as stack:
            for name in dict.fromkeys(names):
                await stack.enter_async_context(self._locked(name))
            yield

    @asynccontextmanager
    async def housekeeping_lock(self, name: str) -> AsyncIterator[None]:
        """Lock an app like :meth:`locked`, but make other commands wait instead of failing."""
        async with self._locked(name, is_tidying=True):
            yield

    @asynccontextmanager
    async def cache_lock(self, name: str) -> AsyncIterator[None]:
        """Lock only an app's download cache here: commands wait, but the app isn't busy."""
        await self._wait_for_turn(name)
        self._tidying.add(name)
        try:
            yield
        finally:
            self._tidying.discard(name)
            self._unlocked.release()

    async def _wait_for_turn(self, name: str) -> None:
        while name in self._tidying:
            await self._unlocked.wait()
        if name in self._busy:
            hint = "wait until it has finished, or cancel it with Ctrl-C where it was started"
            raise ConflictError(f"{name} is already being deployed, restored or moved", hint)

    @asynccontextmanager
    async def _locked(self, name: str, *, is_tidying: bool = False) -> AsyncIterator[None]:
        await self._wait_for_turn(name)
        self._busy.add(name)
        if is_tidying:
            self._tidying.add(name)
        try:
            async with self._machines.cluster_lock(name):
                yield
        finally:
            self._busy.discard(name)
            self._tidying.discard(name)
            self._unlocked.release()

    def release_record(self, name: str, release: str) -> Release:
        """Return the record of a release.

        :raises NotFoundError: there is none.
        """
        listed = self._releases.listed(name, None)
        found = next((record for record in listed if record.name == release), None)
        if found is None:
            raise NotFoundError(f"{name} has no release {release}", release_hint(name, []))
        return found

    def _app(self, name: str) -> App:
        return self._store.document.app(name)

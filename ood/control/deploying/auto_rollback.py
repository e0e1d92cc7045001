"""Undoes a deployment without an administrator, if that is safe."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from twisted.internet import defer

from ood.common.background import with_timeout
from ood.control.databases.readiness import ReadinessChecker
from ood.control.dependencies import Dependencies
from ood.control.deploying.deployments import Deployments
from ood.control.deploying.release_records import release_record
from ood.control.deploying.snapshot_groups import conclude_snapshot, take_complete_snapshot
from ood.control.deploying.switch_record import Switch, schema_digest, settings_digest
from ood.control.deploying.verdicts import releases_with_verdicts, rolled_back_digests
from ood.control.settings.provenance import configure_for_release, without_release
from ood.control.updates.rollbacks import stop_skipping
from ood.errors import OodError
from ood.events.action_log import ACTIONS_KEPT, ITSELF, ActionLog, outcome_of
from ood.model.access.changes import opened_access_warnings
from ood.model.deployment.verdict import ReleaseVerdict, RollbackState
from ood.model.logins import Login
from ood.model.monitoring.actions import DONE, ROLLBACK, RollbackTarget
from ood.snapshots.loss_detection.detector import READ_SECONDS_MAX

OUTAGES = frozenset({"crash", "database", "errors", "upstream"})
"""Kinds of problems with which an app makes those fail that depend on it."""
INTERVENTIONS = frozenset(
    {
        *("add_database", "remove_database", "remove_database_with_copy", "load_database"),
        *("replace_database", "renew_secrets", "restore_backup", "rollback_app", "move_to_member"),
    }
)
"""Kinds of actions after which a failure may be the administrator's doing."""


class RollbackResult(NamedTuple):
    """What became of an automatic rollback.

    :ivar reason: why it was withheld or has failed, or its warnings.
    :ivar is_final: false if it may be tried again.
    """

    state: RollbackState
    reason: str
    is_final: bool = True


class AutoRollback:
    """Checks everything but the traffic that speaks against a rollback, and carries it out."""

    def __init__(
        self,
        deps: Dependencies,
        deployments: Deployments,
        readiness: ReadinessChecker,
        actions: ActionLog,
    ) -> None:
        self._deps, self._store = deps, deps.store
        self._deployments, self._readiness, self._actions = deployments, readiness, actions

    async def outage(self, switch: Switch) -> str:
        """Name a database or another app that the app needs, and that is down; else nothing."""
        deps, apps = self._deps, self._store.document.apps
        for name in filter(apps.__contains__, switch.releases):
            for login in deps.databases.of(name):
                try:
                    await with_timeout(self._check(login), READ_SECONDS_MAX, deps.clock)
                except (OodError, defer.TimeoutError):
                    return f"the {login.engine} database of {name} was down"
            for other in sorted({*apps[name].depends_on} - switch.releases.keys()):
                needed = self._store.document.apps.get(other)
                kinds = {problem.kind for problem in deps.problems.listed_for(other)}
                if needed is None or not needed.running or kinds & OUTAGES:
                    return f"{other}, on which {name} depends, was down"
        return ""

    async def _check(self, login: Login) -> None:
        await self._deps.databases.engine_of(login).check(login)

    def objection(self, switch: Switch) -> str:
        """Return why the deployment or the settings rule a rollback out; empty if they don't."""
        if not switch.is_current(self._store.document):
            return "the release has been replaced"
        if switch.is_security_update:
            return "this was a security update"
        if switch.may_have_migrated:
            return "the deployment ran a migration, or a command that may have changed data"
        app = self._store.document.app(switch.name)
        if not app.rolls_back_automatically:
            return "autoRollback is off"
        if not app.diagnostics:
            return "diagnostics is off"
        if app.maintenance is not None:
            return "the app is in maintenance"
        if switch.is_rebuild:
            return "the release is a rebuild of the same source code"
        objections = (self._release_objection(switch, name) for name in switch.changed)
        return next(filter(None, objections), "")

    def _release_objection(self, switch: Switch, name: str) -> str:
        document = self._store.document
        app = document.app(name)
        releases = {release.name: release for release in releases_with_verdicts(self._deps, name)}
        previous = releases.get(switch.previous[name])
        if previous is None:
            return f"{name} has no previous release"
        rolled_back = rolled_back_digests(self._deps, name)
        if any(release.current and release.digest in rolled_back for release in releases.values()):
            return "this version was deployed again after a rollback"
        if previous.verdict and previous.verdict.state == "regressed":
            return "the previous release had regressed, too"
        if settings_digest(app) != switch.settings[name]:
            return f"the variables, Node.js version or other settings of {name} have changed since"
        earlier, _ = configure_for_release(name, without_release(app), previous)
        if opened_access_warnings(document, document.with_app(name, earlier)):
            return "the previous release has weaker access rules"
        return ""

    def later_migration(self, switch: Switch) -> str:
        """Return an objection that a restart of ood would forget; empty if there is none."""
        failed, interrupted = self._deployments.failed_migrations, self._deps.records.interruptions
        if any(name in failed or interrupted.has_migrated(name) for name in switch.changed):
            return "a later, failed deployment may have run a migration"
        return ""

    async def _intervention(self, switch: Switch, since: str) -> str:
        for name in switch.releases:
            for action in await self._actions.newest(ACTIONS_KEPT, name):
                if action.time > since and action.kind in INTERVENTIONS and action.by != ITSELF:
                    return f'"{action.text}" came after the deployment'
        return ""

    async def _data_objection(self, switch: Switch) -> str:
        deps = self._deps
        for name in switch.changed:
            app, before = self._store.document.app(name), switch.schemas.get(name)
            now = schema_digest(await deps.losses.watch(name, app, False))
            local = {login.engine for login in deps.databases.of(name)}
            is_elsewhere = not local.issuperset(deps.databases.engines(name))
            if before is None or now is None or is_elsewhere:
                return f"it couldn't check the databases of {name} for a migration"
            if before != now:
                return f"a migration has changed the database of {name}"
            previous = release_record(self._deps.releases, name, switch.previous[name])
            earlier, _ = configure_for_release(name, app, previous)
            erases = app.is_program and (await deps.analyzer.of(name, earlier)).startup.erases
            if erases or app.snapshot_at_start:
                return f"{name} may delete data when it starts"
        return await self._file_objection(switch)

    async def _file_objection(self, switch: Switch) -> str:
        for name in switch.changed:
            if reason := await self._deps.monitor.rollback_objection(name):
                return reason
        return ""

    async def _take_snapshots(self, switch: Switch, note: Callable[[str], None]) -> str:
        """Take a snapshot of each program that is to be rolled back; return why that failed."""
        for name in switch.changed:
            if not self._store.document.app(name).is_program:
                continue
            try:
                occasion = await take_complete_snapshot(self._deps, name, "the rollback", note)
            except OodError as error:
                return f"the snapshot of {name} failed: {error.message}"
            await conclude_snapshot(self._deps, name, occasion, note)
        return ""

    async def run(
        self, switch: Switch, since: str, cause: str, begin: Callable[[], None]
    ) -> RollbackResult:
        """Return the apps to the releases that they ran before, unless that is unsafe.

        :param since: the time of the switch.
        :param cause: for the history.
        :param begin: called once all checks have passed.
        """
        notes: list[str] = []
        try:
            async with self._deployments.locks.locked(*switch.releases):
                reason = self.later_migration(switch) or await self._intervention(switch, since)
                reason = reason or await self._data_objection(switch)
                reason = reason or await self._take_snapshots(switch, notes.append)
                # Files and settings aren't locked, so they are checked after the slow part.
                if reason := reason or await self._file_objection(switch) or self.objection(switch):
                    return RollbackResult("withheld", reason)
                begin()
                return await self._roll_back(switch, cause, notes)
        except OodError as error:
            return RollbackResult("withheld", error.message, is_final=False)

    async def _roll_back(self, switch: Switch, cause: str, notes: list[str]) -> RollbackResult:
        text = f"Roll back {switch.name} automatically"
        target = RollbackTarget(release=switch.previous[next(iter(switch.changed), switch.name)])
        action = self._actions.begin(ROLLBACK, text, switch.changed, ITSELF, target)
        done: list[str] = []
        try:
            for name in switch.changed:
                with self._deps.monitor.doubting(name):
                    notes += await self._deployments.rollbacks.roll_back_locked(
                        name, switch.previous[name], overwrite=False, automatic=True
                    )
                done.append(f"{name} was rolled back")
        except BaseException as error:
            self._actions.end(action, *outcome_of(error))
            if not isinstance(error, OodError):
                raise
            if switch.is_current(self._store.document) and (
                late := await self._file_objection(switch)
            ):
                return RollbackResult("withheld", late)
            return RollbackResult("failed", "; ".join((error.message, *done)))
        self._readiness.note_version(switch.name)
        self._actions.end_everywhere(action, "; ".join((cause, *notes)), switch.name)
        return RollbackResult("done", "; ".join(notes))

    async def withdraw(
        self, name: str, build: str, releases: Mapping[str, str], verdict: ReleaseVerdict
    ) -> None:
        """Replace the verdict that caused a rollback, so that updates try ``releases`` again."""
        for app, release in releases.items():
            await stop_skipping(self._deps, app, release)
        self._deps.records.builds.set_verdict(name, build, verdict)
        self._deps.records.builds.end_watch(name, build)
        action = self._actions.begin(
            "withdraw_verdict", f"Withdraw a verdict on {name}", [*releases], ITSELF
        )
        self._actions.end(action, DONE, verdict.summary)

"""Undoes a deployment without an administrator, if that is safe."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from twisted.internet import defer

from ood.common.background import with_timeout
from ood.control.databases.readiness import ReadinessChecker
from ood.control.dependencies import Dependencies
from ood.control.deploying.deployments import Deployments
from ood.control.deploying.verdicts import Switch, releases_with_verdicts, rolled_back_digests
from ood.control.settings.provenance import configure_for_release
from ood.errors import OodError
from ood.events.action_log import ITSELF, ActionLog, outcome_of
from ood.model.access.changes import opened_access_warnings
from ood.model.data.tables import is_migrations_table
from ood.model.deployment.verdict import RollbackState
from ood.model.logins import Login
from ood.snapshots.loss_detection.detector import READ_SECONDS_MAX, LossWatch

OUTAGES = frozenset({"crash", "database", "errors", "upstream"})
"""Kinds of problems with which an app makes those fail that depend on it."""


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
        deps = self._deps
        for name, app in switch.after.items():
            for login in deps.databases.of(name):
                try:
                    await with_timeout(self._check(login), READ_SECONDS_MAX, deps.clock)
                except (OodError, defer.TimeoutError):
                    return f"the {login.engine} database of {name} was down"
            for other in sorted({*app.depends_on} - switch.after.keys()):
                needed = self._store.document.apps.get(other)
                kinds = {problem.kind for problem in deps.problems(other)}
                if needed is None or not needed.running or kinds & OUTAGES:
                    return f"{other}, on which {name} depends, was down"
        return ""

    async def _check(self, login: Login) -> None:
        await self._deps.databases.engine_of(login).check(login)

    def objection(self, switch: Switch) -> str:
        """Return why the deployment or the settings rule a rollback out; empty if they don't."""
        if not switch.is_current(self._store.document):
            return "the release has been replaced"
        if switch.order.security:
            return "this was a security update"
        if switch.may_have_migrated:
            return "the deployment ran a migration, or a command that may have changed data"
        app = self._store.document.app(switch.name)
        if not (app.auto_rollback and app.diagnostics):
            return "autoRollback is off"
        if switch.order.repeat:
            return "the release is a rebuild of the same source code"
        objections = (self._release_objection(switch, name) for name in switch.changed)
        return next(filter(None, objections), "")

    def _release_objection(self, switch: Switch, name: str) -> str:
        document, deployed = self._store.document, switch.after[name]
        app = document.app(name)
        releases = {release.name: release for release in releases_with_verdicts(self._deps, name)}
        previous = releases.get(switch.before[name].release or "")
        if previous is None:
            return f"{name} has no previous release"
        rolled_back = rolled_back_digests(self._deps, name)
        if any(release.current and release.digest in rolled_back for release in releases.values()):
            return "this version was deployed again after a rollback"
        if previous.verdict and previous.verdict.state == "regressed":
            return "the previous release had regressed, too"
        if (app.env, app.node_choice) != (deployed.env, deployed.node_choice):
            return f"the variables or the Node.js version of {name} have changed since"
        earlier, _ = configure_for_release(name, app, previous)
        if opened_access_warnings(document, document.with_app(name, earlier)):
            return "the previous release has weaker access rules"
        return ""

    async def _data_objection(self, switch: Switch) -> str:
        deps = self._deps
        for name in switch.changed:
            app, before = self._store.document.app(name), switch.tables[name]
            if name in self._deployments.failed_migrations:
                return "a later, failed deployment may have run a migration"
            now = await deps.watch_tables(name, app, False)
            local = {login.engine for login in deps.databases.of(name)}
            is_elsewhere = not local.issuperset(deps.databases.engines(name))
            if before.faults or now.faults or is_elsewhere:
                return f"it couldn't check the databases of {name} for a migration"
            if _schema(before) != _schema(now):
                return f"a migration has changed the database of {name}"
            erases = app.is_program and (await deps.facts(name, switch.before[name])).startup.erases
            if erases or app.snapshot_at_start:
                return f"{name} may delete data when it starts"
        return ""

    async def run(self, switch: Switch, cause: str, begin: Callable[[], None]) -> RollbackResult:
        """Return the apps to the releases that they ran before, unless that is unsafe.

        :param cause: for the history.
        :param begin: called once all checks have passed.
        """
        try:
            async with self._deployments.locked(*switch.after):
                # Settings aren't locked, so they are checked after the slow part.
                if reason := await self._data_objection(switch) or self.objection(switch):
                    return RollbackResult("withheld", reason)
                begin()
                return await self._roll_back(switch, cause)
        except OodError as error:
            return RollbackResult("withheld", error.message, is_final=False)

    async def _roll_back(self, switch: Switch, cause: str) -> RollbackResult:
        text = f"Roll back {switch.name} automatically"
        action = self._actions.begin("rollback_app", text, switch.changed, ITSELF)
        notes: list[str] = []
        done: list[str] = []
        try:
            for name in switch.changed:
                notes += await self._deployments.roll_back_locked(
                    name, switch.before[name].release, overwrite=False, automatic=True
                )
                done.append(f"{name} was rolled back")
        except BaseException as error:
            self._actions.end(action, *outcome_of(error))
            if isinstance(error, OodError):
                return RollbackResult("failed", "; ".join((error.message, *done)))
            raise
        self._readiness.note_version(switch.name)
        self._actions.end_everywhere(action, "; ".join((cause, *notes)), switch.name)
        return RollbackResult("done", "; ".join(notes))


def _schema(watch: LossWatch) -> set[object]:
    """Return the tables, columns and numbers of applied migrations when a watch began."""
    found: set[object] = set()
    for stats in watch.before.values():
        applied = (item for item in stats.rows.items() if is_migrations_table(item[0]))
        found.update(stats.tables, stats.columns.items(), applied)
    return found

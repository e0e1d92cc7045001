"""Keeps the steps and warnings of each app's plan in its status, until done or dismissed."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass

from ood import actions
from ood.control.databases.checks import empty_database_step, has_tables, row_counts
from ood.control.dependencies import Dependencies, with_app_values
from ood.control.machines import Machines
from ood.errors import NotFoundError, Remedy, remedies_of
from ood.model.access.closed_paths import CLOSED_PATH, closed_path_steps
from ood.model.access.downloads import download_steps
from ood.model.data.engines import SQL
from ood.model.data.tables import has_own_tables
from ood.model.deployment.inherited_plan import addressed_to
from ood.model.document import App, Document, to_plain
from ood.model.logins import Login
from ood.model.monitoring.findings import ADVICE, Finding
from ood.model.plan import DATABASE, UNCODED
from ood.model.plan_findings import (
    ANY_TABLE,
    DEPLOYED,
    ECOSYSTEM_CHANGED,
    MISSING_DATABASE,
    TABLE,
    TASK_WITH_SECRET,
    PlanFinding,
)
from ood.notify.core.secrets import mask_excerpt

DISMISSALS_KEPT = 200
"""Dismissed steps to remember for an app; a plan has a few."""


@dataclass
class _ReleaseFindings:
    """The lasting findings of a release, and the tables that its database was last seen to have."""

    release: str
    findings: list[PlanFinding]
    tables: Collection[str] | None = None


class OpenSteps:
    """Compares the findings in the plan of each current release with what its app has now.

    :ivar unapplied_rules: for an app in its own directory, the step for an invalid ``ood.json``.
    :ivar linked_files: for such a site, the private files to which its pages link.
    :ivar observed: the steps that an app's visitors have run into.
    """

    def __init__(self, deps: Dependencies, machines: Machines) -> None:
        self._deps, self._store, self._machines = deps, deps.store, machines
        self._known: dict[str, _ReleaseFindings] = {}
        self.unapplied_rules: dict[str, PlanFinding] = {}
        self.linked_files: dict[str, tuple[str, ...]] = {}
        self.observed: dict[str, list[PlanFinding]] = {}
        self._empty_databases: dict[str, PlanFinding] = {}
        self._seen_with_tables: dict[str, list[Login]] = {}
        self._store.subscribe(self._forget_deleted)

    def _forget_deleted(self, document: Document) -> None:
        databases = (self._empty_databases, self._seen_with_tables)
        for by_app in (self._known, self.unapplied_rules, self.linked_files, *databases):
            for name in by_app.keys() - document.apps.keys():
                del by_app[name]

    def of(self, name: str) -> Iterator[Finding]:
        """Yield an app's open findings. Those of a component belong to its parent."""
        document = self._store.document
        if name not in document.apps or document.apps[name].part_of in document.apps:
            return
        for owner in (name, *document.components(name)):
            yield from (self.shown(owner, finding) for finding in self._open(owner))

    def shown(self, name: str, finding: PlanFinding) -> Finding:
        """Return an app's finding as the status has it."""
        apps = self._store.document.apps
        prefix = f"Component {name}: " if apps[name].part_of in apps else ""
        dismissal = Remedy("to dismiss this", actions.dismiss_step(name, finding.id))
        remedies = remedies_of(finding.remedies)
        if finding.kind == TASK_WITH_SECRET:
            remedies = (Remedy("to see the command", actions.show("plan", name)),)
        return Finding(
            kind=finding.kind,
            subject=prefix + finding.subject,
            cause=prefix + mask_excerpt(finding.cause, self._deps.security.masker.secrets(name)),
            severity=ADVICE,
            evidence=finding.evidence,
            remedies=(*remedies, dismissal),
            is_step=finding.is_step,
        )

    async def dismiss(self, name: str, step: str) -> None:
        """Hide a finding for good, also in later releases."""
        if all(finding.id != step for finding in self._open(name)):
            remedy = Remedy("see", actions.show("status", name))
            raise NotFoundError(f"{name} has no open step {step}", remedy)

        def change(document: Document) -> Document:
            steps = (*document.app(name).dismissed_steps, step)[-DISMISSALS_KEPT:]
            return with_app_values(document, name, dismissed_steps=steps)

        await self._store.update(change)

    def awaiting_tables(self, *, only_unchecked: bool) -> list[str]:
        """Return the apps with a step that a look at their database may show to be done."""
        planned = [
            name
            for name, known in [*self._known.items()]
            if (known.tables is None or not only_unchecked) and self._awaits_tables(name)
        ]
        return planned if only_unchecked else [*{*planned, *self._empty_databases}]

    async def check_tables(self, name: str) -> None:
        if self._awaits_tables(name):
            known, counts = self._known[name], await row_counts(self._deps, name, SQL)
            known.tables = {table for rows in counts for table in rows}
        if name in self._empty_databases and await has_tables(self._deps, name):
            self._empty_databases.pop(name, None)

    async def note_start(self, name: str) -> None:
        """Open a step if an app has started without the tables that it uses."""
        logins = [login for login in self._deps.databases.of(name) if login.engine in SQL]
        if not logins or self._seen_with_tables.get(name) == logins:
            return
        self._empty_databases.pop(name, None)
        counts = await row_counts(self._deps, name, SQL)
        if all(map(has_own_tables, counts)):
            self._seen_with_tables[name] = logins if counts else []
        elif not self._awaits_tables(name) and (
            step := await empty_database_step(self._deps, name)
        ):
            self._empty_databases[name] = step

    def _awaits_tables(self, name: str) -> bool:
        """Whether a step of the app's plan is done once its database has certain tables."""
        app = self._store.document.apps.get(name)
        if app is None or not self._machines.runs_here(app):
            return False
        keys = (key for each in self._planned(name, app) for key in each.done_by)
        return any(key.startswith(f"{TABLE}:") for key in keys)

    def _open(self, name: str) -> list[PlanFinding]:
        app = self._store.document.apps.get(name)
        if app is None or not self._machines.runs_here(app):
            return []
        steps = [*self.observed.get(name, ()), *closed_path_steps(name, app)]
        steps += filter(None, [self._empty_databases.get(name)])
        if app.release is None:
            steps += filter(None, [self.unapplied_rules.get(name)])
            steps += download_steps(name, self.linked_files.get(name, ()), app.public_files)
        left = (step for step in steps if step.id not in app.dismissed_steps)
        return [*left, *self._planned(name, app)]

    def _planned(self, name: str, app: App) -> list[PlanFinding]:
        if app.deployed is None:
            return []
        known = self._known.get(name)
        if known is None or known.release != app.deployed:
            releases = self._deps.releases.listed(name, app.deployed)
            if (current := next((each for each in releases if each.current), None)) is None:
                return []  # it is still being copied to this cluster member
            plan = addressed_to(current.plan, name, self._store.document)
            lasting = [*filter(_is_lasting, plan.findings)]
            if app.stays_in_checkout:  # it was set up by hand, so it lacks nothing else
                lasting = [each for each in lasting if each.kind == ECOSYSTEM_CHANGED]
            if app.clone_of:  # its first release is a copy of its original's
                lasting = [each for each in lasting if each.kind != ECOSYSTEM_CHANGED]
            known = self._known[name] = _ReleaseFindings(app.deployed, lasting)
        if not known.findings:
            return []
        present = {*self._present(name, app, known.tables or ())}
        return [
            finding
            for finding in known.findings
            if finding.id not in app.dismissed_steps and present.isdisjoint(finding.done_by)
            # Once an app runs, its readiness check reports that, as a problem if it is certain.
            if finding.kind != MISSING_DATABASE or (finding.is_step and not app.running)
        ]

    def _present(self, name: str, app: App, tables: Collection[str]) -> Iterator[str]:
        """Yield what an app has, in the terms of :attr:`PlanFinding.done_by`."""
        for key, value in to_plain(app).items():
            yield key
            yield from (f"{key}.{entry}" for entry in (value if isinstance(value, dict) else ()))
        yield from (f"{DATABASE}:{engine}" for engine in self._deps.databases.engines(name))
        yield from (f"{TABLE}:{table}" for table in tables)
        for other in self._store.document.apps.values():
            if other.source == app.source:
                yield f"{DEPLOYED}:{other.directory}"
        if has_own_tables(tables):
            yield ANY_TABLE


def _is_lasting(finding: PlanFinding) -> bool:
    """Whether a finding stays in the status. An earlier version's may have been done long ago."""
    if finding.kind == CLOSED_PATH:  # the app's settings show what is left of it
        return False
    return (finding.is_step or finding.warning) and finding.kind != UNCODED

"""Determines whether apps serve visitors and can use their databases."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ood.common.clock import to_rfc3339, wall_time
from ood.control.databases.checks import (
    empty_database_warnings,
    missing_database_warnings,
    table_setup_failures,
    unready_reasons,
    unusable_database_warnings,
)
from ood.control.databases.log_errors import (
    last_logged_error,
    logged_error_warnings,
    unresolved_log_errors,
)
from ood.control.dependencies import Dependencies
from ood.control.machines import Machines
from ood.control.outcome import (
    ReadinessVerdict,
    SwitchMode,
    check_after_switch,
    not_ready,
    require_home_page,
    required_verification,
)
from ood.model.deployment.verification import Verification
from ood.model.monitoring.findings import Finding
from ood.model.remarks import about_component
from ood.model.status import AppStatus


class _Version(NamedTuple):
    """The release and environment variables with which an app runs.

    :ivar since: the time from which only this version has written to the app's log.
    """

    release: str | None
    env: Mapping[str, str]
    since: str


class ReadinessChecker:
    """Checks whether started apps serve their home pages and can use their databases.

    :ivar unready: the cause for each running app that wasn't ready at the last check.
    """

    def __init__(self, deps: Dependencies, machines: Machines) -> None:
        self._deps, self._store, self._machines = deps, deps.store, machines
        self._versions: dict[str, _Version] = {}
        self.unready: dict[str, str] = {}

    def note_version(self, parent: str) -> None:
        """Record that no workers of an earlier release, or with other variables, are left."""
        apps = self._store.document.apps
        self._versions = {name: self._versions[name] for name in self._versions if name in apps}
        for name in self._local_apps(parent):
            app, known = apps[name], self._versions.get(name)
            is_same = known is not None and (known.release, known.env) == (app.release, app.env)
            if not is_same or app.release is None:  # its own directory may have other code now
                self._versions[name] = _Version(app.release, app.env, to_rfc3339(wall_time()))

    def restore_verdict(self, name: str, cause: str, since: str) -> None:
        """Take over the verdict of an earlier run, which the app's log shows from ``since`` on."""
        if app := self._store.document.apps.get(name):
            self.unready[name] = cause
            self._versions[name] = _Version(app.release, app.env, since)

    async def after_start(self, status: AppStatus, *warnings: str | Finding) -> AppStatus:
        """Add the verdict on an app and its components to its status."""
        found: list[str | Finding] = []
        for name in self._local_apps(status.name):
            causes = await self.check(name)
            others = [] if causes else await self._doubts(name)
            others += await unusable_database_warnings(self._deps, name)
            if not (causes or others or warnings):
                others += await empty_database_warnings(self._deps, name)
            found += _remarks(status.name, name, ReadinessVerdict(causes, [*others]))
        return status.with_findings(*found, *warnings)

    async def after_replacement(
        self, status: AppStatus, switch: SwitchMode, *warnings: str | Finding
    ) -> AppStatus:
        """Add the verdict after a restart or switch, ignoring errors that old workers logged."""
        self.note_version(status.name)
        found: list[str | Finding] = []
        for name in self._local_apps(status.name):
            if status.running:
                seen = await check_after_switch(self._deps, name, switch)
                causes = await self.check(name) or seen.causes
                found += _remarks(status.name, name, ReadinessVerdict(causes, seen.warnings))
            else:
                found += _remarks(
                    status.name,
                    name,
                    ReadinessVerdict(await table_setup_failures(self._deps, name), []),
                )
        return status.with_findings(*found, *warnings)

    async def home_page_works(self, name: str) -> bool:
        return await required_verification(self._deps, name) is Verification.REQUIRE

    async def require_home_page(self, name: str) -> None:
        await require_home_page(self._deps, name)

    async def check_with_components(self, parent: str) -> ReadinessVerdict:
        """Return why an app or its components are not ready; if they are, any warnings."""
        found = ReadinessVerdict([], [])
        for name in self._local_apps(parent):
            causes = await self.check(name)
            warnings = [] if causes else await self._doubts(name)
            found.causes.extend(_attributed(parent, name, causes))
            found.warnings.extend(_attributed(parent, name, warnings))
        return found._replace(warnings=[]) if found.causes else found

    async def last_errors(self, parent: str) -> dict[str, list[str]]:
        """Quote the last logged error of an app and of each component, by their names."""
        return {
            name: _attributed(parent, name, await last_logged_error(self._deps, name))
            for name in self._local_apps(parent)
        }

    async def check(self, name: str) -> list[str]:
        """Return and remember why an app is not ready: only what is declared or observed."""
        causes = await unready_reasons(self._deps, name) or await self.logged_errors(name)
        app = self._store.document.apps.get(name)
        if causes and app is not None and app.running:
            self.unready[name] = causes[0]
        else:
            self.unready.pop(name, None)
        return causes

    async def _doubts(self, name: str) -> list[str]:
        logged = await logged_error_warnings(self._deps, name)
        return [*logged, *await missing_database_warnings(self._deps, name)]

    async def logged_errors(self, name: str) -> list[str]:
        """Return the database error that an app's current version logged, if its cause remains."""
        app, known = self._store.document.apps.get(name), self._versions.get(name)
        since = known.since if app and known and known.release == app.release else ""
        return await unresolved_log_errors(self._deps, name, since)

    def _local_apps(self, parent: str) -> list[str]:
        """Return an app and those of its components that run on this server."""
        document = self._store.document
        if parent not in document.apps:
            return []
        here = (
            p for p in document.components(parent) if self._machines.runs_here(document.apps[p])
        )
        return [parent, *here]


def _attributed(parent: str, name: str, remarks: Sequence[str | Finding]) -> list[str]:
    return [text if name == parent else about_component(name, text) for text in map(str, remarks)]


def _remarks(parent: str, name: str, verdict: ReadinessVerdict) -> list[str | Finding]:
    """Return a verdict as trouble. A component's warnings lose their codes: the app may serve."""
    causes = map(not_ready, _attributed(parent, name, verdict.causes))
    warnings = verdict.warnings if name == parent else _attributed(parent, name, verdict.warnings)
    return [*causes, *warnings]

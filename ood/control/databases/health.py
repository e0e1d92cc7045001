"""Determines whether apps serve visitors and can use their databases."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ood.common.clock import stamp, wall_time
from ood.control.databases.checks import (
    empty_databases,
    failed_tables,
    suspected_databases,
    unreadiness,
    unusable_databases,
)
from ood.control.databases.log_errors import logged_faults, missed_in_log
from ood.control.dependencies import Parts
from ood.control.machines import Machines
from ood.control.outcome import Switch, Verdict, observe
from ood.model.remarks import about_component
from ood.model.status import AppStatus, Remark


class _Version(NamedTuple):
    """:ivar since: the time from which only this version has written to the app's log."""

    release: str | None
    env: Mapping[str, str]
    since: str


class Verdicts:
    """:ivar unready: the cause for each running app that wasn't ready at the last check."""

    def __init__(self, parts: Parts, machines: Machines) -> None:
        self._parts, self._store, self._machines = parts, parts.store, machines
        self._versions: dict[str, _Version] = {}
        self.unready: dict[str, str] = {}

    def note_version(self, site: str) -> None:
        """Record that no workers of an earlier release, or with other variables, are left."""
        apps = self._store.document.apps
        self._versions = {name: self._versions[name] for name in self._versions if name in apps}
        for name in self._local_apps(site):
            app, known = apps[name], self._versions.get(name)
            is_same = known is not None and (known.release, known.env) == (app.release, app.env)
            if not is_same or app.release is None:  # its own directory may have other code now
                self._versions[name] = _Version(app.release, app.env, stamp(wall_time()))

    def recall(self, name: str, cause: str, since: str) -> None:
        """Take over the verdict of an earlier run, which the app's log shows from ``since`` on."""
        if app := self._store.document.apps.get(name):
            self.unready[name] = cause
            self._versions[name] = _Version(app.release, app.env, since)

    async def after_start(self, status: AppStatus, *warnings: str | Remark) -> AppStatus:
        """Add the verdict on an app and its components to its status."""
        found: list[str | Remark] = []
        for name in self._local_apps(status.name):
            causes = await self.judge(name)
            others = [] if causes else await self._doubts(name)
            others += await unusable_databases(self._parts, name)
            if not (causes or others or warnings):
                others += await empty_databases(self._parts, name)
            found += _remarks(status.name, name, Verdict(causes, [*others]))
        return status.with_trouble(*found, *warnings)

    async def after_replacement(
        self, status: AppStatus, switch: Switch, *warnings: str | Remark
    ) -> AppStatus:
        """The same after a restart or a switch, during which old workers may have logged errors."""
        self.note_version(status.name)
        found: list[str | Remark] = []
        for name in self._local_apps(status.name):
            if status.running:
                seen = await observe(self._parts, name, switch)
                causes = await self.judge(name) or seen.causes
                found += _remarks(status.name, name, Verdict(causes, seen.warnings))
            else:
                found += _remarks(
                    status.name, name, Verdict(await failed_tables(self._parts, name), [])
                )
        return status.with_trouble(*found, *warnings)

    async def of_site(self, site: str) -> Verdict:
        """Return why an app or its components are not ready; if they are, any warnings."""
        found = Verdict([], [])
        for name in self._local_apps(site):
            causes = await self.judge(name)
            warnings = [] if causes else await self._doubts(name, with_any=True)
            found.causes.extend(_attributed(site, name, causes))
            found.warnings.extend(_attributed(site, name, warnings))
        return found._replace(warnings=[]) if found.causes else found

    async def judge(self, name: str) -> list[str]:
        """Return and remember why an app is not ready: only what is declared or observed."""
        causes = await unreadiness(self._parts, name) or await self.missed(name)
        app = self._store.document.apps.get(name)
        if causes and app is not None and app.running:
            self.unready[name] = causes[0]
        else:
            self.unready.pop(name, None)
        return causes

    async def _doubts(self, name: str, *, with_any: bool = False) -> list[str]:
        logged = await logged_faults(self._parts, name, with_any=with_any)
        return [*logged, *await suspected_databases(self._parts, name)]

    async def missed(self, name: str) -> list[str]:
        """Return the database error that an app's current version logged, if its cause remains."""
        app, known = self._store.document.apps.get(name), self._versions.get(name)
        since = known.since if app and known and known.release == app.release else ""
        return await missed_in_log(self._parts, name, since)

    def _local_apps(self, site: str) -> list[str]:
        """Return an app and those of its components that run on this server."""
        document = self._store.document
        if site not in document.apps:
            return []
        here = (p for p in document.parts(site) if self._machines.runs_here(document.apps[p]))
        return [site, *here]


def _attributed(site: str, name: str, remarks: Sequence[str | Remark]) -> list[str]:
    return [text if name == site else about_component(name, text) for text in map(str, remarks)]


def _remarks(site: str, name: str, verdict: Verdict) -> list[str | Remark]:
    """Return a verdict as trouble. A component's warnings lose their codes: the app may serve."""
    causes = map(Remark.not_ready, _attributed(site, name, verdict.causes))
    warnings = verdict.warnings if name == site else _attributed(site, name, verdict.warnings)
    return [*causes, *warnings]

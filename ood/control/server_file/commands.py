"""Reads the server's state for an export or a comparison, which then run in a thread."""

from __future__ import annotations

import os
from collections.abc import Container, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace
from twisted.internet.defer import Deferred
from zope.interface import implementer

from ood.common.background import deferred
from ood.control.apps.settings_history import check_machine
from ood.control.dependencies import Dependencies
from ood.control.machines import Machines
from ood.control.server_file.export import export_server
from ood.control.server_file.origin import with_export
from ood.control.server_file.planner import Planner
from ood.control.server_file.state import AppState, ServerState
from ood.control.server_file.undo import UndoPlanner
from ood.databases.service import Databases
from ood.errors import NotFoundError
from ood.events.consent import require_consent
from ood.interfaces.server_file import IServerFile
from ood.model.document import App, Settings
from ood.model.schema import AT_START
from ood.model.schema.settings import effective_settings
from ood.model.server_file import ServerExport, ServerPlan
from ood.model.settings_history import NEWEST, RecordedChange
from ood.net.listen import port_is_free
from ood.persistent_files.records import WrittenPathsFile
from ood.snapshots.saved_app import FOUND
from ood.store.settings_records import SERVER, SettingsRecords


@implementer(IServerFile)
@dataclass(frozen=True)
class ServerFileCommands:
    """Implements the service's share of ``ood export`` and ``ood apply``.

    :ivar at_start: the settings with which the service has started.
    :ivar apps: the directory with all apps' files.
    :ivar machine: this server's name in its cluster; empty without one.
    """

    deps: Dependencies
    machines: Machines
    databases: Databases
    at_start: Settings
    records: SettingsRecords
    apps: Path
    machine: str

    def export(self, *, with_secrets: bool) -> Deferred[ServerExport]:
        server = self._state()
        for name, state in server.apps.items():
            self.records.update(name, partial(with_export, state))
        return self.deps.in_thread(partial(export_server, server, with_secrets=with_secrets))

    @deferred
    async def compare(self, file: Mapping[str, Any], *, check: bool) -> ServerPlan:
        planner = Planner(self._state())
        plan: ServerPlan = await self.deps.in_thread(planner.plan, file)
        if not check:
            require_consent(planner.losses)
        return plan

    def plan_undo(self, apply: str) -> Deferred[ServerPlan]:
        return self.deps.in_thread(UndoPlanner(self._state()).plan, *self._find(apply))

    @deferred
    async def record_applied(self, file: Mapping[str, Any], failed: Container[str]) -> None:
        declared = await self.deps.in_thread(Planner(self._state()).declarations, file, failed)
        for name in declared.keys() & {SERVER, *self.deps.store.document.apps}:
            self.records.update(name, partial(replace, declared=declared[name]))

    def record_undone(self, apply: str) -> None:
        for name, change in self._find(apply)[1].items():
            if change.apply:
                self.records.update(name, partial(replace, declared=change.apply.declared))

    def _find(self, apply: str) -> tuple[str, dict[str, RecordedChange]]:
        applies = self.records.applies()
        if apply == NEWEST and applies:
            apply = max(applies, key=lambda one: max(each.time for each in applies[one].values()))
        if apply not in applies:
            what = "apply" if apply == NEWEST else f"apply {apply}"
            raise NotFoundError(f"the history has no {what} with changes to undo")
        if SERVER in applies[apply]:
            check_machine(applies[apply][SERVER], self.machine)
        return apply, applies[apply]

    def _state(self) -> ServerState:
        document, databases = self.deps.store.document, self.databases
        effective = partial(effective_settings, root=os.geteuid() == 0)
        old, new = effective(self.at_start), effective(document.settings)
        return ServerState(
            document=document,
            apps={
                name: self._app_state(name, app)
                for name, app in document.apps.items()
                if not (app.clone_of or app.preview_of)
            },
            engines={name: databases.engine(name) for name in databases.engine_names()},
            at_next_start=sorted(
                key for key in AT_START - self.deps.overrides.keys() if old[key] != new[key]
            ),
            port_is_free=port_is_free,
            runs_here=self.machines.runs_here,
            declared=self.records.of(SERVER).declared or {},
        )

    def _app_state(self, name: str, app: App) -> AppState:
        logins = (*self.databases.of(name), *(each.login for each in self.databases.remote(name)))
        return AppState(
            app,
            logins={login.engine: login.stored() for login in logins},
            has_standby=self.machines.standby(name) is not None,
            releases=self.deps.releases.listed(name, app.release),
            record=self.records.of(name),
            written=WrittenPathsFile(self.apps / name / FOUND).with_new(()),
        )

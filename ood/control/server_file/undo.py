"""Plans the undo of an apply, as the apply of a file with the earlier values."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import msgspec

from ood.control.server_file.balancer import plain_services
from ood.control.server_file.differences import describe_changes
from ood.control.server_file.planner import Planner
from ood.control.server_file.state import ServerState, Values, nest
from ood.model.deployment.release import OWN_DIRECTORY
from ood.model.document import App, Settings
from ood.model.schema import APP_KEYS
from ood.model.server_file import (
    APPS,
    CONFIGURE,
    ORIGIN,
    RELEASE,
    ROLL_BACK,
    RUNNING,
    SERVICES,
    SETTINGS,
    ServerDifference,
    ServerPlan,
    ServerStep,
)
from ood.model.services import Service
from ood.model.settings_history import (
    ApplyEffects,
    RecordedChange,
    SettingsRecord,
    SettingValues,
    as_json,
    head_of,
)
from ood.store.settings_records import SERVER


class UndoPlanner:
    """Makes the plan for one undo. What has changed again since the apply stays."""

    def __init__(self, server: ServerState) -> None:
        self._server = replace(server, declared={})
        self._apps = dict(server.apps)
        self._file: dict[str, Any] = {APPS: {}}
        self._own = ServerPlan()  # what a file can't express

    def plan(self, apply: str, changes: Mapping[str, RecordedChange]) -> ServerPlan:
        for name, change in changes.items():
            if change.apply and name == SERVER:
                self._plan_server(change, change.apply)
            elif change.apply and name in self._apps:
                self._plan_app(name, change, change.apply)
        plan = Planner(replace(self._server, apps=self._apps), is_typed=False).plan(self._file)
        return msgspec.structs.replace(
            plan,
            undoes=apply,
            differences=plan.differences + self._own.differences,
            steps=plan.steps + self._own.steps,
            notes=self._own.notes,
        )

    def _plan_server(self, change: RecordedChange, effects: ApplyEffects) -> None:
        document = self._server.document
        self._file[SETTINGS] = nest(self._earlier("the server", change, document.settings))
        if self._returns("the server", effects, SERVICES, as_json(document.services)):
            services = msgspec.convert(effects.before[SERVICES], list[Service])
            self._file[SERVICES] = plain_services(services)
            held = [service.id for service in document.services]
            self._server = replace(self._server, declared={SERVICES: held})

    def _plan_app(self, name: str, change: RecordedChange, effects: ApplyEffects) -> None:
        state = self._apps[name]
        app, values = state.app, self._earlier(name, change, state.app)
        rolls_back = self._returns(name, effects, RELEASE, app.release)
        gets_earlier_code = rolls_back or effects.before.get(RELEASE, app.release) == app.release
        of_code = {  # in a file, these would cause a deployment
            key: values.pop(key)
            for key in [*values]
            if key in ORIGIN or (RELEASE in effects.before and APP_KEYS[head_of(key)].needs_build)
        }
        if of_code and gets_earlier_code:
            self._own.steps.append(ServerStep(name, CONFIGURE, of_code))
            self._own.differences.extend(describe_changes(name, state.values, of_code, ()))
        if rolls_back:
            old, new = (each or OWN_DIRECTORY for each in (app.release, effects.before[RELEASE]))
            self._own.steps.append(ServerStep(name, ROLL_BACK, {RELEASE: new}))
            self._own.differences.append(ServerDifference(name, RELEASE, old, new))
        held = SettingsRecord(declared={key: state.values.get(key) for key in values})
        self._apps[name] = replace(state, record=held, releases=())
        self._file[APPS][name] = nest(values) | {RUNNING: effects.before.get(RUNNING)}

    def _earlier(self, owner: str, change: RecordedChange, present: App | Settings) -> Values:
        now = SettingValues.of(present)
        again = change.changed_again(now)
        for key in now.only(again).changed_since(change.before.only(again)):
            self._keep(owner, key)
        return {key: change.before.restoring(key) for key in change.keys if key not in again}

    def _returns(self, owner: str, effects: ApplyEffects, key: str, present: object) -> bool:
        if effects.before.get(key, present) == present:
            return False
        if effects.after[key] != present:
            self._keep(owner, key)
            return False
        return True

    def _keep(self, owner: str, key: str) -> None:
        self._own.notes.append(f"{owner} keeps its {key}, which changed again later")

"""Validates a whole file against the server, and puts the steps into an order that works."""

from __future__ import annotations

import os
from collections.abc import Callable, Container, Iterable, Mapping
from functools import partial
from graphlib import TopologicalSorter
from secrets import token_hex
from shlex import quote
from typing import Any, NamedTuple

from msgspec.structs import replace

from ood.control.server_file.app_planner import AppPlanner
from ood.control.server_file.balancer import parse_services, plain_services
from ood.control.server_file.differences import describe_changes
from ood.control.server_file.reader import SectionReader
from ood.control.server_file.state import ServerState, Values, defaults, stored_values
from ood.errors import Fault, InvalidError
from ood.model.apps.types import JOB
from ood.model.conflicts import check_change
from ood.model.data.tables import abbreviate_names
from ood.model.deployment.side_effects import Loss
from ood.model.document import Document, Settings, free_port
from ood.model.schema import SETTINGS_KEYS, changed_settings
from ood.model.server_file import (
    ANSWERS,
    APPS,
    CONFIGURE,
    FILE_NAME,
    SERVICES,
    SET_SERVICES,
    SETTINGS,
    ServerPlan,
    ServerStep,
)
from ood.model.settings_history import ID_BYTES, head_of
from ood.model.values.names import APP_NAME_ALLOWED, parse_app_name
from ood.store.settings_records import SERVER

AFTER_APPS = "acmeDns"
"""Begins the settings of a DNS provider, which ood checks with the apps' domains."""


class _Change(NamedTuple):
    steps: list[ServerStep]
    simulate: Callable[[Document], Document]


class Planner:
    """Makes the plan for one file.

    :param is_typed: whether a person has written it, so that differences may show its values.
    :ivar losses: those that the plan's settings would cause.
    """

    def __init__(self, server: ServerState, *, is_typed: bool = True) -> None:
        self._is_typed = is_typed
        self._server, self._document = server, server.document
        self._plan = ServerPlan(id=token_hex(ID_BYTES))
        self.losses: list[Loss] = []
        self._faults: list[Fault] = []
        self._queues: list[list[_Change]] = []  # the changes in each keep their order
        self._last: Values = {}
        self._declared = dict(server.declared)

    def plan(self, file: Mapping[str, Any]) -> ServerPlan:
        if SETTINGS in file:
            self._plan_settings(file[SETTINGS])
        apps = self._read_apps(file.get(APPS, {}))
        self._plan_apps(apps, file.get(FILE_NAME, ""))
        if SERVICES in file:
            self._plan_services(file[SERVICES])
        if self._faults:
            raise InvalidError(self._faults)
        final = self._document
        for change in (change for queue in self._queues for change in queue):
            final = change.simulate(final)
        check_change(self._document, final, root=os.geteuid() == 0)
        self._order_steps()
        if self._last:
            self._plan.steps.append(ServerStep("", CONFIGURE, self._last))
        self._plan_running(apps, final)
        for name in filter(self._server.apps.__contains__, apps):
            self._leave_alone(f"settings of {name}", apps[name].left_alone())
            self._plan.notes.extend(filter(None, [apps[name].origin.note(name)]))
        others = [name for name in self._server.apps if name not in apps]
        self._leave_alone("apps", (name for name in others if final.apps[name].part_of not in apps))
        return self._plan

    def declarations(self, file: Mapping[str, Any], failed: Container[str]) -> dict[str, Values]:
        """Return what a file has declared once it is applied, by the name of its record.

        :param failed: the apps whose steps have failed; an empty name for the server.
        """
        if SETTINGS in file:
            self._plan_settings(file[SETTINGS])
        if SERVICES in file:
            self._plan_services(file[SERVICES])
        declared = {} if self._faults or "" in failed else {SERVER: self._declared}
        for name, app in self._read_apps(file.get(APPS, {})).items():
            if name in self._server.apps:
                declared[name] = app.declaration(file.get(FILE_NAME, ""), has_failed=name in failed)
        return declared

    def _leave_alone(self, what: str, names: Iterable[str]) -> None:
        if listed := [*names]:
            self._plan.notes.append(
                f"{what} that aren't in the file, and are left alone: {abbreviate_names(listed)}"
            )

    def _plan_running(self, apps: Mapping[str, AppPlanner], final: Document) -> None:
        running = self._plan.running
        order = TopologicalSorter({name: final.apps[name].depends_on for name in apps})
        # Components come last, because they are also started and stopped with their parent.
        names = [name for name in order.static_order() if name in apps]
        for name in sorted(names, key=lambda name: len(final.ancestors(name))):
            app, wanted = final.apps[name], apps[name].running
            if app.type == JOB and not app.schedule:
                continue
            parent = app.part_of or ""
            if (
                wanted is None
                and parent in running
                and running[parent] != final.apps[parent].running
            ):
                wanted = running[parent]
            running[name] = app.running if wanted is None else wanted
            if wanted is None and not app.running:
                self._plan.notes.append(
                    f"{name} stays stopped; to start it: ood start {quote(name)}"
                )

    def _reader(self, prefix: str, present: Values) -> SectionReader:
        return SectionReader(
            prefix, present, self._faults, self._plan.unset, is_typed=self._is_typed
        )

    def _plan_settings(self, given: Mapping[str, Any]) -> None:
        stored, usual = stored_values(self._document.settings), defaults(Settings)
        present = usual | stored
        reader = self._reader(f"{SETTINGS}.", present)
        wanted, held = reader.settings(SETTINGS_KEYS, given), self._server.declared
        omitted = [
            key for key in stored if not (key in wanted or SETTINGS_KEYS[head_of(key)].stays)
        ]
        self._leave_alone("server settings", (key for key in omitted if not held.get(key)))
        self._declared = {key: value is not None for key, value in wanted.items()}
        self._declared[SERVICES] = held.get(SERVICES, [])
        changes = {
            key: value
            for key, value in (dict.fromkeys(filter(held.get, omitted)) | wanted).items()
            if present.get(key) != (usual.get(key) if value is None else value)
        }
        self._plan.at_next_start.extend(self._server.at_next_start)
        if changes and not self._faults:
            with reader.collecting():
                reader.check_destinations(changes)
                settings = changed_settings(self._document.settings, changes)
                self._last = {key: changes[key] for key in changes if key.startswith(AFTER_APPS)}
                first = {key: changes[key] for key in changes if key not in self._last}
                steps = [ServerStep("", CONFIGURE, first)] if first else []
                self._queues.append([_Change(steps, partial(replace, settings=settings))])
            self._plan.differences.extend(
                describe_changes("", present, changes, reader.referenced, reader.typed)
            )

    def _plan_services(self, given: Any) -> None:
        parse = partial(parse_services, stored=self._document.services)
        present = {SERVICES: plain_services(self._document.services)}
        reader = self._reader("", present)
        with reader.collecting():
            services = parse(reader.value(SERVICES, given, lambda raw: plain_services(parse(raw))))
            self._declared[SERVICES] = [service.id for service in services]
            held = {*self._declared[SERVICES], *self._server.declared.get(SERVICES, ())}
            by_hand = tuple(each for each in self._document.services if each.id not in held)
            self._leave_alone(SERVICES, (service.id for service in by_hand))
            services += by_hand
            wanted = {SERVICES: plain_services(services)}
            if set(services) != set(self._document.services):
                step = ServerStep("", SET_SERVICES, wanted)
                self._queues.append([_Change([step], partial(replace, services=services))])
                self._plan.differences.extend(
                    describe_changes("", present, wanted, reader.referenced)
                )

    def _read_apps(self, sections: Mapping[str, Any]) -> dict[str, AppPlanner]:
        """Return the apps whose values are all valid."""
        apps: dict[str, AppPlanner] = {}
        for written, given in sections.items():
            key, faults_before = f"{APPS}.{written}", len(self._faults)
            try:
                name = parse_app_name(written)
            except ValueError as error:
                self._faults.append(Fault(key, str(error), APP_NAME_ALLOWED))
                continue
            state = self._server.apps.get(name)
            if name in apps:
                self._faults.append(Fault(key, "is given twice"))
            elif state is None and name in self._document.apps:
                self._faults.append(
                    Fault(key, "is a clone or preview, which a file can't describe")
                )
            elif not isinstance(given, dict):
                self._faults.append(Fault(key, "is not an object", "the app's settings"))
            else:
                present = {**state.values, ANSWERS: state.app.answers} if state else {}
                app = AppPlanner(self._server, name, given, self._reader(f"{key}.", present))
                if len(self._faults) == faults_before:
                    apps[name] = app
        return apps

    def _plan_apps(self, apps: Mapping[str, AppPlanner], file_name: str) -> None:
        taken = {app.wanted.get("port") for app in apps.values()}
        present = self._document.apps
        claims_ports = any(
            name not in present or present[name].port != port
            for name, app in apps.items()
            if (port := app.wanted.get("port"))
        )

        def assign_port() -> int:
            is_free = self._server.port_is_free
            port = free_port(self._document, lambda port: port not in taken and is_free(port))
            taken.add(port)
            return port

        for name, app in apps.items():
            with app.reader.collecting():
                if name in present:
                    stages = app.update(file_name)
                else:
                    stages = app.creation(assign_port(), fixes_port=claims_ports)
                self._plan.differences.extend(app.differences)
                if app.losses:
                    self.losses += app.losses
                    self._plan.overruled[name] = [*app.overruled]
                self._queues.append(
                    [
                        _Change(steps, partial(Document.with_app, name=name, app=result))
                        for steps, result in stages
                        if steps
                    ]
                )

    def _order_steps(self) -> None:
        """Put off each change until it causes no conflict, as when a domain moves to another app.

        :raises InvalidError: the remaining changes wait for each other.
        """
        document = self._document
        while queues := [queue for queue in self._queues if queue]:
            before, faults = document, list[Fault]()
            for queue in queues:
                after = queue[0].simulate(document)
                try:
                    check_change(document, after, root=os.geteuid() == 0, stored=True)
                except InvalidError as error:
                    faults += error.faults
                else:
                    document = after
                    self._plan.steps.extend(queue.pop(0).steps)
            if document is before:
                raise InvalidError(
                    faults, "to swap two values, free one of them in a run of its own"
                )

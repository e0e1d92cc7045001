"""The API, web page and metrics for all machines together."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any
from urllib.parse import urlencode

import msgspec
from twisted.internet.interfaces import IReactorTime
from twisted.web.resource import IResource

from ood.api.eventstream import EventStreams
from ood.api.metrics import MetricsResource
from ood.api.openapi.machines import OPERATIONS as CLUSTER_OPERATIONS
from ood.api.operation import Operation
from ood.api.operations import OPERATIONS
from ood.api.operations.diagnostics import DiagnosticsHandlers
from ood.api.operations.monitoring import MonitoringHandlers, requested_hours
from ood.api.responses import WebRequest, json_response
from ood.api.router import Handler, Route, Router
from ood.api.streams import ResponseStream
from ood.api.types import app_path
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.lifecycle.superseded import read_superseded
from ood.cluster.features.view.checkup import MachineCheckup
from ood.cluster.features.view.events import ClusterEvents
from ood.cluster.features.view.fanout import TOPIC, FanoutClient
from ood.cluster.features.view.logs import ClusterLogs, ClusterLogSearch
from ood.cluster.features.view.merge import Plain, merge_app_statuses, merge_deaths, merge_history
from ood.cluster.features.view.problemlist import (
    ClusterProblems,
    explain_unreachable_apps,
    find_stranded_apps,
    find_unreachable_machines,
)
from ood.cluster.features.view.quorum import apps_of_absent_members, quorum_trouble, still_absent
from ood.cluster.membership.identity import MACHINE_FILE
from ood.cluster.membership.standing import MemberState
from ood.common.background import collect_in_slices
from ood.common.leafresource import LeafResource
from ood.common.paths import CLUSTER_DIRECTORY
from ood.control.logs.search import LogSearch
from ood.diagnostics.merging import merge_machines
from ood.interfaces import IController, IStatsHistory
from ood.model.cluster.members import runs_on
from ood.model.monitoring.actions import Action
from ood.model.monitoring.diagnostics import AppDiagnostics
from ood.model.monitoring.problems import Trouble
from ood.model.monitoring.routes import RouteTraffic
from ood.model.monitoring.traffic import AppTraffic, sum_traffic
from ood.model.security.sandbox import SandboxStatus
from ood.traffic.routes.report import sum_reports
from ood.traffic.usage.ledger import Ledger

Runs = Callable[[str, str], bool]
"""``runs(app, machine)``: whether the app should run there."""
EVERYWHERE = (
    "list_apps",
    "get_app",
    "list_deaths",
    "get_history",
    "get_routes",
    "get_traffic",
    "list_traffic",
    "list_actions",
    "read_log",
)
"""Operations of the API that cover all machines."""
USAGE_SECONDS = 10.0
"""Timeout of a member's usage, for which it asks its workers and may measure new apps."""
ON_PROBLEMS = ("list_problems", "silence_problem", "unsilence_problem")
EVENTS = "watch_events"
"""Also covers all machines, and lists them even in a cluster of one, for the web page to offer
invitations.
"""


class ClusterHandlers(MonitoringHandlers):
    """API handlers that merge the status, logs and statistics of all machines.

    :param given: arguments of the base class besides the controller.
    """

    def __init__(
        self,
        controller: IController,
        *given: Any,
        others: FanoutClient,
        runs: Runs,
        clock: IReactorTime,
        logs: ClusterLogs,
        history: IStatsHistory,
        **named: Any,
    ) -> None:
        super().__init__(controller, *given, clock=clock, history=history, **named)
        self._others = others
        self._runs = runs
        self._logs = logs
        self._history = history

    async def apps(self) -> list[Plain]:
        answers = await self._others.ask("/apps")
        statuses = (msgspec.to_builtins(one) for one in self._controller.statuses())
        here = await collect_in_slices(self._clock, statuses)
        reports = {self._others.me: here}
        reports.update((name, answer["apps"]) for name, answer in answers.items())
        by_name = {name: {app["name"]: app for app in apps} for name, apps in reports.items()}
        return await collect_in_slices(
            self._clock, merge_app_statuses(here, by_name, self._silent([*reports]), self._runs)
        )

    async def _app(self, name: str) -> Plain:
        """Return an app's status, merged from all machines.

        :raises NotFoundError: there is no such app.
        """
        here = msgspec.to_builtins(self._controller.status(name)[0])
        answers = await self._others.ask(app_path(name))
        reports = {self._others.me: {name: here}}
        reports.update((machine, {name: answer}) for machine, answer in answers.items())
        return next(merge_app_statuses([here], reports, self._silent([*reports]), self._runs))

    def _silent(self, reports: list[str]) -> list[str]:
        return [name for name in self._others.names() if name not in reports]

    async def list_apps(self, request: WebRequest) -> bytes:
        """Answer with the state of all apps, and of the machines."""
        apps = await self.apps()
        return json_response(request, 200, {"apps": apps, **self._others.summary()})

    async def get_app(self, request: WebRequest, app: str) -> bytes:
        return json_response(request, 200, await self._app(app))

    async def list_deaths(self, request: WebRequest, app: str) -> bytes:
        here = msgspec.to_builtins(await self._controller.diagnose(app))
        reports = await self._others.ask(app_path(app, "deaths"))
        deaths = merge_deaths({self._others.me: here, **reports})
        return json_response(request, 200, {**deaths, "silent": self._others.unresponsive()})

    async def get_history(self, request: WebRequest, app: str) -> bytes:
        hours = requested_hours(request)
        self._controller.status(app)  # reports that there is no such app
        here = msgspec.to_builtins(await self._history.history(app, hours))
        reports = await self._others.ask(f"{app_path(app, 'history')}?hours={hours}")
        return json_response(request, 200, merge_history([here, *reports.values()]))

    async def traffic(self, app: str | None) -> list[AppTraffic]:
        here = await super().traffic(app)
        answers = await self._others.ask(app_path(app, "traffic") if app else "/traffic")
        reports = [
            report for found in answers.values() for report in ([found] if app else found["apps"])
        ]
        return sum_traffic([*here, *msgspec.convert(reports, list[AppTraffic])])

    async def route_traffic(self, app: str, seconds: int) -> RouteTraffic:
        here = await super().route_traffic(app, seconds)
        answers = await self._others.ask(f"{app_path(app, 'routes')}?seconds={seconds}")
        total = sum_reports(here, msgspec.convert([*answers.values()], list[RouteTraffic]))
        return msgspec.structs.replace(total, silent=tuple(self._silent([*answers])))

    async def actions(self, query: Mapping[str, Any]) -> list[Action]:
        found = {self._others.me: await super().actions(query)}
        given = urlencode({name: value for name, value in query.items() if value})
        for machine, report in (await self._others.ask(f"/actions?{given}")).items():
            found[machine] = msgspec.convert(report["actions"], list[Action])
        actions = [
            msgspec.structs.replace(action, machine=machine)
            for machine, own in found.items()
            for action in own
        ]
        return sorted(actions, key=lambda action: -action.id)[: query["limit"]]

    async def tail(self, app: str, lines: int, stream: str | None) -> Sequence[object]:
        return await self._logs.tail(app, lines, stream)

    async def show_log(
        self, app: str, lines: int, stream: str | None, follower: ResponseStream
    ) -> None:
        """Send the last lines of an app's log, and new ones until the client disconnects."""
        end: Callable[[], None] = await self._logs.follow(
            app, lines, stream, follower.start, follower.send
        )
        try:
            await follower.done
        finally:
            end()


class ClusterRouter(LeafResource):
    """Routes cluster-specific requests to their handlers, and all others to the ordinary API.

    :param routes: operations that differ in a cluster, or only exist there.
    :param api: the common operations.
    :param applies: whether there are other machines now.
    """

    def __init__(
        self,
        routes: Iterable[tuple[Operation | Route, Handler]],
        api: IResource,
        applies: Callable[[], bool] = lambda: True,
    ) -> None:
        self._router = Router(routes)
        self._api = api
        self._applies = applies

    def render(self, request: WebRequest) -> Any:
        found = self._router if self._applies() and self._router.has_route(request) else self._api
        return found.render(request)


async def _get_diagnostics(
    local: DiagnosticsHandlers, others: FanoutClient, request: WebRequest, app: str
) -> AppDiagnostics:
    here = await local.get_diagnostics(request, app)
    answers = await others.ask(app_path(app, "diagnostics"))
    return merge_machines({others.me: here, **msgspec.convert(answers, dict[str, AppDiagnostics])})


async def _other_ledgers(others: FanoutClient, month: str) -> tuple[list[Ledger], list[str]]:
    answers = await others.ask(f"/usage?month={month}", seconds=USAGE_SECONDS)
    silent = [name for name in others.names() if name not in answers]
    return msgspec.convert([*answers.values()], list[Ledger]), silent


def _monitor_machines(
    cluster: ClusterContext, deps: FeatureDependencies, others: FanoutClient
) -> None:
    def unreachable() -> Iterator[Trouble]:
        if not cluster.shared.quorum:
            yield quorum_trouble(cluster, deps)
            yield from still_absent(cluster, deps.problems.unresolved())
            return
        is_member = cluster.standing.state not in {MemberState.WAITING, MemberState.REMOVED}
        records = cluster.standbys
        standbys = [*map(records.describe, records.by_app.values())] if records else []
        down = apps_of_absent_members(cluster, deps)
        yield from find_unreachable_machines(others.summary(), down, standbys, is_member=is_member)
        yield from explain_unreachable_apps(cluster.members, deps.store.document.apps)

    old = {name for superseded in read_superseded(deps.home) for name in superseded.members}

    def stranded() -> Iterator[Trouble]:
        apps = deps.store.document.apps.items()
        without_copy = {name: app for name, app in apps if not cluster.holds(name)}
        return find_stranded_apps(cluster.members, without_copy, deps.problems.unresolved(), old)

    deps.problems.add("the machines", unreachable)
    deps.problems.add("the apps' machines", stranded)


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    """Extend this machine's API to all machines."""
    clock, controller = deps.clock, deps.controller
    others = FanoutClient(cluster.members, cluster.shared, clock)

    def runs(name: str, machine: str) -> bool:
        app, member = deps.store.document.apps.get(name), cluster.members.machines.get(machine)
        return app is not None and member is not None and runs_on(app, member)

    events = ClusterEvents(deps.events, others, clock)
    events.bus.subscribe(deps.proxies.caches.follow)  # visitors of all machines see a new release
    problems = ClusterProblems(deps.problems, others)

    _monitor_machines(cluster, deps, others)

    async def read_states() -> list[Plain]:
        await problems.refresh()
        return await handlers.apps()

    async def other_sandboxes() -> list[SandboxStatus]:
        answers = await others.ask("/confinement")
        return msgspec.convert([*answers.values()], list[SandboxStatus])

    deps.api.grants.other_sandboxes = other_sandboxes
    streams = EventStreams(
        controller,
        events.bus,
        clock,
        read_states=read_states,
        extras=lambda: {**deps.api.extras(), **problems.stream_extras(), **others.summary()},
    )
    handlers: ClusterHandlers = ClusterHandlers(
        controller,
        streams,
        clock=clock,
        others=others,
        runs=runs,
        logs=ClusterLogs(controller, others, clock),
        history=deps.history,
        actions=deps.api.actions,
    )
    root = deps.api.root
    checkup = MachineCheckup(others, deps.home.path / CLUSTER_DIRECTORY / MACHINE_FILE)
    deps.api.cluster_handlers.refreshed = checkup.refreshed
    local = LogSearch(controller, deps.home.path, deps.reactor)
    search = ClusterLogSearch(local, others)
    operations = {one.name: one for one in (*CLUSTER_OPERATIONS, *OPERATIONS)}
    machines, search_log = operations["list_machines"], operations["search_log"]
    local_only: list[tuple[Operation, Handler]] = [
        (machines, checkup.here),
        (search_log, search.here),
        (operations["get_usage"], deps.api.usage_handlers.own_ledger),
    ]
    deps.api.usage_handlers.others = partial(_other_ledgers, others)
    cluster.routes.mount(TOPIC, ClusterRouter(local_only, root.inner))
    merged = [(operations[name], getattr(handlers, name)) for name in EVERYWHERE]
    merged += [(operations[name], getattr(problems, name)) for name in ON_PROBLEMS]
    merged += [(machines, checkup.everywhere), (search_log, search.everywhere)]
    diagnostics = partial(_get_diagnostics, deps.api.diagnostics_handlers, others)
    merged.append((operations["get_diagnostics"], diagnostics))
    shared = ClusterRouter(merged, root.inner, lambda: bool(others.all_names()))
    root.inner = ClusterRouter([(operations[EVENTS], handlers.watch_events)], shared)
    metrics = root.mounts["metrics"].resource
    assert isinstance(metrics, MetricsResource)
    metrics.add(others.metrics)
    events.on_stop(handlers.stop)  # ends the streams
    events.setServiceParent(deps.service)  # type: ignore[no-untyped-call]

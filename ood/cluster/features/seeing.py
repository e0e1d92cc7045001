"""The API, web page and metrics for all machines together."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from twisted.application.service import Service
from twisted.web.resource import IResource

from ood.api.eventstream import EventStreams
from ood.api.metrics import MetricsResource
from ood.api.openapi.machines import OPERATIONS as CLUSTER_OPERATIONS
from ood.api.operation import Operation
from ood.api.operations import OPERATIONS
from ood.api.problems import WebRequest
from ood.api.router import Handler, Route, Router
from ood.cluster.features.parts import Cluster, Parts
from ood.cluster.features.view.checkup import Checkup
from ood.cluster.features.view.events import ClusterEvents
from ood.cluster.features.view.handlers import AppStates, ClusterHandlers
from ood.cluster.features.view.logs import ClusterLogs, ClusterLogSearch
from ood.cluster.features.view.machines import TOPIC, OtherMachines
from ood.cluster.membership.identity import MACHINE_FILE
from ood.common.leafresource import LeafResource
from ood.common.paths import CLUSTER_DIRECTORY
from ood.control.logsearch import LogSearch
from ood.model.cluster import runs_on

EVERYWHERE = frozenset({"list_apps", "get_app", "list_deaths", "get_history", "read_log"})
"""Operations of the API that cover all machines."""
EVENTS = "watch_events"
"""Also covers all machines, and lists them: the web page can invite others to a single one."""


class _LongAnswers(Service):
    """Ends streams when ood stops."""

    def __init__(self, handlers: ClusterHandlers) -> None:
        self._handlers = handlers

    def stopService(self) -> None:
        self.running = False
        self._handlers.stop()


class ClusterRouter(LeafResource):
    """Wraps the API's routes.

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
        self._own = Router(routes)
        self._api = api
        self._applies = applies

    def render(self, request: WebRequest) -> Any:
        found = self._own if self._applies() and self._own.knows(request) else self._api
        return found.render(request)


def connect(cluster: Cluster, parts: Parts) -> None:
    """Extend this machine's API to all machines."""
    clock, controller = parts.clock, parts.controller
    others = OtherMachines(cluster.members, cluster.shared, clock)

    def runs(name: str, machine: str) -> bool:
        app, there = parts.store.document.apps.get(name), cluster.members.machines.get(machine)
        return app is not None and there is not None and runs_on(app, there)

    state = AppStates(controller, others, runs, clock)
    events = ClusterEvents(parts.events, others, clock)
    events.bus.subscribe(parts.edges.caches.follow)  # visitors of all machines see a new release
    streams = EventStreams(
        controller,
        events.bus,
        clock,
        look=state.apps,
        beside=lambda: {**parts.api.beside(), **others.told()},
    )
    handlers = ClusterHandlers(
        controller,
        streams,
        parts.api.sessions,
        clock=clock,
        others=others,
        state=state,
        logs=ClusterLogs(controller, others, clock),
        history=parts.history,
    )
    root = parts.api.root
    checkup = Checkup(others, parts.home.path / CLUSTER_DIRECTORY / MACHINE_FILE)
    parts.api.cluster_handlers.refreshed = checkup.refreshed
    local = LogSearch(controller, parts.home.path, parts.reactor)
    search = ClusterLogSearch(local, others)
    parts_of: dict[str, Checkup | ClusterLogSearch] = {
        "list_machines": checkup,
        "search_log": search,
    }
    every = (*CLUSTER_OPERATIONS, *OPERATIONS)
    new = [(one, parts_of[one.name]) for one in every if one.name in parts_of]
    told = [(one, getattr(handlers, one.name)) for one in OPERATIONS if one.name in EVERYWHERE]
    watched = [(one, handlers.watch_events) for one in OPERATIONS if one.name == EVENTS]
    of_members = ClusterRouter([(one, part.here) for one, part in new], root.inner)
    of_people = [*told, *((one, part.everywhere) for one, part in new)]
    cluster.routes.mount(TOPIC, of_members)
    shared = ClusterRouter(of_people, root.inner, lambda: bool(others.all_names()))
    root.inner = ClusterRouter(watched, shared)
    metrics = root.mounts["metrics"].resource
    assert isinstance(metrics, MetricsResource)
    metrics.add(others.metrics)
    for service in (events, _LongAnswers(handlers)):
        service.setServiceParent(parts.service)  # type: ignore[no-untyped-call]

"""In-memory cluster machines, each with an API that reports on the whole cluster."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any, cast

from treq.testing import StubTreq
from twisted.application.service import MultiService
from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase
from twisted.web.resource import Resource
from zope.interface import implementer

from ood.api.authentication import Mount
from ood.api.members import MemberRoutes
from ood.api.metrics import MetricsResource
from ood.api.site import Api
from ood.cli.connection.access import ApiError
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.view.api import connect
from ood.cluster.features.view.fanout import RECONNECT_SECONDS
from ood.errors import UnavailableError
from ood.events.action_log import ActionLog
from ood.events.bus import EventBus
from ood.interfaces import IMembers, IStatsHistory, Metric
from ood.model.monitoring.problems import Trouble
from ood.model.monitoring.routes import RouteTraffic
from ood.model.monitoring.traffic import AppTraffic, RequestTotals
from ood.model.status import HistoryPoint, StatsHistory
from ood.problems.service import ProblemService
from ood.testing.controller import MemoryController
from ood.traffic.routes.counts import TrafficTables
from ood.traffic.routes.report import report_of
from tests.support.caches import MemoryCaches
from tests.support.cluster import Members, SharedValues
from tests.support.usage import MeasuredServer

TOKEN = "test-token-0123456789"
BASE = "http://127.0.0.1:2016"
HEADERS = {"Authorization": f"Bearer {TOKEN}"}


@implementer(IStatsHistory)
class _History:
    """A history that reports the rates in ``requests``, by time, for every app."""

    def __init__(self) -> None:
        self.requests: dict[int, float] = {}
        self.tables = TrafficTables()

    def routes(self, _app: str, _seconds: int) -> Deferred[RouteTraffic]:
        return succeed(report_of([self.tables], "2026-01-01T00:00:00.000Z", enabled=True))

    def history(self, _app: str, _hours: int) -> Deferred[StatsHistory]:
        done: Deferred[StatsHistory] = Deferred()
        points = tuple(
            HistoryPoint(
                time=time,
                requests_per_second=rate,
                errors_per_second=0.0,
                latency_p50_ms=None,
                latency_p95_ms=rate,
                cpu_percent=1.0,
                memory_bytes=1,
            )
            for time, rate in self.requests.items()
        )
        done.callback(StatsHistory(step_seconds=60, points=points))
        return done

    def traffic(self, app: str | None) -> Deferred[list[AppTraffic]]:
        tally = RequestTotals(round(sum(self.requests.values())))
        return succeed([AppTraffic(app=app or "shop", today=tally, week=tally)])


class SeenMachine:
    """One machine of the cluster.

    :ivar hangs: whether requests to this machine time out.
    :ivar troubles: what its source reports.
    """

    def __init__(
        self,
        name: str,
        clock: Clock,
        controller: MemoryController | None = None,
        home: Path = Path("/home/of/ood"),
    ) -> None:
        self.name = name
        self.controller = controller or MemoryController()
        self.events = EventBus()
        self.history = _History()
        self._directory = TemporaryDirectory(prefix="ood-seen-")
        self.actions = ActionLog(Path(self._directory.name) / "actions.sqlite")
        self.usage = MeasuredServer(Path(self._directory.name) / "usage", "2027-01-05", "shop")
        self.troubles: list[Trouble] = []
        self.problems = ProblemService(
            Path(self._directory.name) / "problems.json", clock, self.events
        )
        self.problems.add("the test", lambda: self.troubles)
        self.clock = clock
        metrics = Mount(MetricsResource(self._metrics, clock))
        self.api = Api(
            self.controller,
            TOKEN,
            {"metrics": metrics},
            events=self.events,
            clock=clock,
            history=self.history,
            actions=self.actions,
            usage_recorder=self.usage.recorder,
            problems=self.problems,
        )
        self.home = home
        self.service = MultiService()
        self.routes = MemberRoutes()
        self.port = Resource()
        self.port.putChild(b"cluster", self.routes)
        self.hangs = False

    async def _metrics(self) -> list[Metric]:
        return [Metric("ood_app_workers_online", "Workers that answer.", 2, {"app": "shop"})]

    def connect(self, members: IMembers, shared: SharedValues) -> None:
        parts = SimpleNamespace(
            clock=self.clock,
            controller=self.controller,
            api=self.api,
            events=self.events,
            history=self.history,
            service=self.service,
            problems=self.problems,
            home=SimpleNamespace(path=self.home),
            reactor=self.clock,
            proxies=SimpleNamespace(caches=MemoryCaches()),
            store=self.controller,
            databases=SimpleNamespace(remote=lambda _: ()),
        )
        connect(ClusterContext(members, shared, self.routes), cast(FeatureDependencies, parts))
        self.service.startService()


class SeenMembers(Members):
    """One machine's view of the others, backed by their real APIs."""

    def __init__(self, me: str, machines: list[SeenMachine]) -> None:
        self._others = {one.name: one for one in machines if one.name != me}
        self.asked: list[tuple[str, str]] = []
        self.streams: list[StubTreq] = []
        super().__init__(me, {name: self._ask(name) for name in self._others})

    def _ask(self, name: str) -> Callable[[str, str, Any], Any]:
        return lambda method, path, body: self._answer(name, method, path, body)

    async def _answered(self, stub: StubTreq, response: Any) -> Any:
        content = stub.json_content(response)
        stub.flush()
        value = await content
        if response.code >= 400:
            raise ApiError(value["error"])
        return value

    def _answer(self, name: str, method: str, path: str, body: Any) -> Any:
        self.asked.append((name, path))
        if self._others[name].hangs:
            raise UnavailableError(f"{name} does not answer in time", "")
        stub = StubTreq(self._others[name].port)

        async def work() -> Any:
            sent = stub.request(method, BASE + path, **({} if body is None else {"json": body}))
            stub.flush()
            return await self._answered(stub, await sent)

        return Deferred.fromCoroutine(work())

    def receive(
        self, machine: str, path: str, received: Callable[[bytes], Deferred[None] | None]
    ) -> Deferred[None]:
        stub = StubTreq(self._others[machine].port)

        async def work() -> None:
            self.asked.append((machine, path))
            if machine not in self.answering:
                raise UnavailableError(f"{machine} can't be reached", "")
            sent = stub.request("GET", BASE + path, unbuffered=True)
            stub.flush()
            response = await sent
            if response.code >= 400:
                await self._answered(stub, response)
            self.streams.append(stub)
            await stub.collect(response, received)

        return Deferred.fromCoroutine(work())


class SeenCluster:
    """A cluster of machines named ``server1``, ``server2`` and so on."""

    def __init__(
        self, count: int = 3, first: SeenMachine | None = None, homes: Path = Path("/homes")
    ) -> None:
        self.clock = first.clock if first else Clock()
        names = [f"server{number}" for number in range(1, count + 1)]
        self.machines = [
            first if first and not number else SeenMachine(name, self.clock, home=homes / name)
            for number, name in enumerate(names)
        ]
        self.shared = SharedValues()
        self.members = [SeenMembers(one.name, self.machines) for one in self.machines]
        for machine, members in zip(self.machines, self.members, strict=True):
            machine.connect(members, self.shared)
        self.clock.advance(RECONNECT_SECONDS)  # earlier machines tried later ones too soon

    def stop(self) -> None:
        for machine in self.machines:
            if machine.service.running:
                machine.service.stopService()

    def flush(self) -> None:
        """Deliver the data that machines stream to each other."""
        for members in self.members:
            for stub in members.streams:
                stub.flush()


class SeenCase(SynchronousTestCase):
    """Tests with three machines that each have the app ``shop`` with two workers."""

    def setUp(self) -> None:
        self.cluster = SeenCluster(homes=Path(self.mktemp()))
        self.one, self.two, self.three = self.cluster.machines
        for machine in self.cluster.machines:
            self.add(machine, "shop")
        self.addCleanup(self.cluster.stop)

    def add(self, machine: SeenMachine, name: str) -> None:
        values = {"cwd": "/srv/shop", "instances": 2}
        self.successResultOf(machine.controller.init(name, values))
        self.successResultOf(machine.controller.start(name))

    def send(self, machine: SeenMachine, path: str, **options: Any) -> tuple[StubTreq, Any]:
        """GET a path below the API's prefix; return the client and the unread response."""
        stub = StubTreq(machine.api.root)
        sent = stub.request("GET", f"{BASE}/api/v1{path}", headers=HEADERS, **options)
        stub.flush()
        self.cluster.clock.advance(0)
        stub.flush()
        return stub, self.successResultOf(sent)

    def ask(self, machine: SeenMachine, path: str) -> Any:
        """GET a path from a machine and return the JSON body."""
        stub, response = self.send(machine, path)
        content = stub.json_content(response)
        stub.flush()
        return self.successResultOf(content)

    def read(self, machine: SeenMachine, path: str) -> Reader:
        """Return a reader for a streaming response."""
        return Reader(self.cluster, *self.send(machine, path, unbuffered=True))


class Reader:
    """Reads an endless response."""

    def __init__(self, cluster: SeenCluster, stub: StubTreq, response: Any) -> None:
        self._cluster = cluster
        self._stub = stub
        self._received: list[bytes] = []
        self.done = stub.collect(response, self._received.append)
        self.done.addErrback(lambda _: None)

    def text(self) -> str:
        """Return everything received so far."""
        for _ in range(3):
            self._cluster.flush()
            self._stub.flush()
        return b"".join(self._received).decode()

    def lines(self) -> list[Any]:
        return [json.loads(line) for line in self.text().splitlines()]

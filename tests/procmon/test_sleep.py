"""Apps that sleep, with no workers, while they have no visitors."""

from __future__ import annotations

from types import SimpleNamespace

import msgspec
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import UnavailableError, WorkerError
from ood.model.document import App, Document
from ood.procmon.app import NodeApp
from ood.procmon.core.join import ActivityReport
from ood.procmon.endpoints.hosts import HostsByApp
from ood.procmon.idle_scaler import CHECK_SECONDS, QUIET_SECONDS, IdleScaler
from ood.system.machine import FreeResources
from tests.procmon.machine import ContainerTestCase, Node
from tests.procmon.support import MonitorTestCase, get, in_thread, until


class SleepTestCase(ContainerTestCase):
    def sleep(self) -> None:
        """Start the app and put it to sleep."""
        self.converge(instances="0-2")
        self.listen()
        self.node_app.resize(0, "nobody came")
        self.assertEqual(self.node_app.status().state, "asleep")
        self.machine.nodes[-1].exit()
        self.clock.advance(1)

    def listen(self) -> Node:
        node = self.machine.nodes[-1]
        node.listen()
        self.machine.pump()
        return node


class SleepTests(SleepTestCase):
    def test_request_wakes_the_app_and_waits_for_its_worker(self) -> None:
        """A request wakes the app and waits for its worker, with a longer timeout than usual."""
        self.sleep()
        waiting = self.available()
        self.assertEqual(self.woken, ["app"])
        self.node_app.wake("a request arrived")
        self.clock.advance(20)
        self.assertNoResult(waiting)
        self.listen()
        self.successResultOf(waiting)
        self.assertEqual((self.states(), self.node_app.status().state), (["online"], "online"))
        self.node_app.wake("a request arrived")
        self.assertEqual(len(self.machine.nodes), 2)

    def test_waiting_request_fails_once_the_app_cannot_start(self) -> None:
        """A waiting request fails with the reason once it is clear that the app can't start."""
        self.sleep()
        waiting = self.available()
        self.node_app.wake("a request arrived")
        for _ in range(3):
            self.machine.nodes[-1].exit(1)
            self.clock.advance(1)
        error = self.failureResultOf(waiting, UnavailableError).value
        self.assertIn("exited with status 1", error.message)

    def test_sleeping_app_stays_asleep_when_the_service_restarts(self) -> None:
        """A sleeping app stays asleep when the service restarts, but a manual start wakes it."""
        self.sleep()
        again = self.next_service()
        self.successResultOf(again.settled())
        self.successResultOf(again.restart())
        self.assertEqual((again.status().state, len(self.machine.nodes)), ("asleep", 1))
        self.node_app.retry()
        self.assertEqual(len(self.machine.nodes), 2)

    def next_service(self) -> NodeApp:
        """Return the app as a freshly started service has it."""
        document = Document(apps={"app": self.app})
        again = NodeApp(self.context, "app", self.app, HostsByApp(document).of("app"))
        again.converge(document, HostsByApp(document).of("app"))
        self.addCleanup(again.end)
        return again

    def test_woken_by_scaling(self) -> None:
        """An app that a fixed number of workers has woken is still awake in the next service."""
        self.sleep()
        self.converge(instances=1)
        self.converge(instances="0-2")
        self.assertFalse(self.next_service().asleep)

    def test_app_stopped_in_its_sleep_stays_awake_once_started(self) -> None:
        """An app that was stopped in its sleep stays awake once a later service starts it."""
        self.sleep()
        self.converge(running=False)
        self.node_app = self.container = self.next_service()
        self.converge(running=True)
        self.assertFalse(self.next_service().asleep)

    def test_changing_settings_does_not_wake_the_app(self) -> None:
        """Changing settings doesn't wake the app, unless the minimum of instances is raised."""
        self.sleep()
        self.converge(domains=("shop.example",))
        self.assertEqual(len(self.machine.nodes), 1)
        self.converge(instances="1-2")
        self.assertEqual((len(self.machine.nodes), self.states()), (2, ["launching"]))
        reasons = [one.reason for one in self.node_app.deaths().resizings]
        self.assertEqual(reasons, ["instances is 1-2", "nobody came"])

    def test_sleep_is_advised_when_memory_is_short(self) -> None:
        """When memory is short, a new site is advised to sleep while idle."""
        self.converge(running=False)
        self.assertEqual(self.node_app.status().advice, ())
        self.room = FreeResources(cores=2, free_bytes=200 << 20)
        self.converge(handoff="auto")
        (advice,) = self.node_app.status().advice
        self.assertEqual((advice.key, advice.value), ("instances", "0-1"))
        self.assertIn("only 200 MB", advice.text)


class DeploymentTests(SleepTestCase):
    """Deploying to a sleeping app."""

    def candidate(self) -> App:
        return msgspec.structs.replace(self.app, env={"RELEASE": "2"})

    def test_candidate_is_tried_without_starting_the_old_release(self) -> None:
        self.sleep()
        done = self.node_app.restart(self.candidate())
        self.assertEqual(self.machine.nodes[-1].env["RELEASE"], "2")
        self.assertNoResult(done)
        self.listen()
        self.clock.advance(1)
        self.successResultOf(done)
        self.assertEqual((len(self.machine.nodes), self.states()), (2, ["online"]))

    def test_old_release_is_started_if_the_candidate_fails(self) -> None:
        self.sleep()
        done = self.node_app.restart(self.candidate())
        self.machine.nodes[-1].exit(1)
        self.failureResultOf(done, WorkerError)
        self.assertNotIn("RELEASE", self.machine.nodes[-1].env)
        self.listen()
        self.assertEqual((len(self.machine.nodes), self.states()), (3, ["online"]))


WORKS = """
const http = require('http');
http.createServer((request, response) => response.end('I work')).listen(process.env.PORT);
setInterval(() => {}, 1e6);
"""


class SleeperTests(MonitorTestCase):
    """Real workers, which report their idle time and background work."""

    async def _sleeps(self) -> None:
        await self.run_app(instances="0-1", idle_timeout=1)
        self.assertIn("instance", await in_thread(get, self.edge.port))
        await until(lambda: self.node_app.status().state == "asleep")
        await until(lambda: not self.node_app.workers)
        self.assertIn("instance", await in_thread(get, self.edge.port))
        self.write("server.js", WORKS)
        await self.node_app.restart()
        self.assertEqual(await in_thread(get, self.edge.port), "I work")
        await until(lambda: self.node_app.status().advice)
        (advice,) = self.node_app.status().advice
        self.assertIn("a timer", advice.text)
        self.assertEqual((advice.key, advice.value), ("instances", "1"))

    def test_idle_site_sleeps_unless_it_has_background_work(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self._sleeps())


class WorkTests(SynchronousTestCase):
    """Detecting a site's background work."""

    def test_timer_started_by_a_request_is_not_background_work(self) -> None:
        """A timer that a visitor's request has started doesn't count as the site's own work."""
        clock = Clock()
        process = SimpleNamespace(
            pid=1,
            backend=SimpleNamespace(busy=0, waiting=0),
            servers=SimpleNamespace(additional=tuple),
            ask_work=lambda _ports: None,
        )
        settings = SimpleNamespace(may_sleep=True, idle_timeout=900_000)
        app = SimpleNamespace(
            name="site",
            settings=settings,
            wanted=True,
            work=(),
            is_online=True,
            restarting=False,
            workers=[SimpleNamespace(joined=lambda: [process])],
        )
        sleeper = IdleScaler(clock, lambda: [app])
        sleeper.start()
        for idle, said in ((100, ()), (QUIET_SECONDS * 1000, ("a timer",)), (0, ("a timer",))):
            process.work = ActivityReport(idle=int(idle), keeps=("a timer",))
            clock.advance(CHECK_SECONDS)
            self.assertEqual(said, app.work)
        sleeper.stop()

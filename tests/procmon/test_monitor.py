"""The process monitor's public interface."""

from __future__ import annotations

import os
import re
import signal
import subprocess

import msgspec
from twisted.internet.defer import Deferred
from zope.interface.verify import verifyObject

from ood.errors import WorkerError
from ood.interfaces import IApp, ILogs
from ood.model.document import App, Document
from ood.procmon.monitor import ProcessMonitor
from ood.procmon.upgrade import InheritedWorkers, SavedWorker
from tests.procmon.machine import MachineTestCase
from tests.procmon.support import SERVER, MonitorTestCase, alive, until
from tests.procmon.test_upgrade import SERVING
from tests.support.monitor import make_monitor
from tests.support.ports import free_port


class MonitorTests(MonitorTestCase):
    def test_app_and_logs_provide_their_interfaces(self) -> None:
        self.converge(running=False)
        verifyObject(IApp, self.monitor.apps["app"])
        verifyObject(ILogs, self.logs)

    def test_stopped_app_has_a_state_and_cannot_be_restarted(self) -> None:
        self.converge(running=False)
        status = self.monitor.apps["app"].status()
        self.assertEqual((status.state, status.wanted, status.workers), ("stopped", 0, ()))
        self.assertIn(f"http://127.0.0.1:{self.app.port}", status.urls)
        self.failureResultOf(self.monitor.apps["app"].restart(), WorkerError)
        self.successResultOf(self.monitor.apps["app"].settled())

    def test_deleted_app_is_forgotten_and_its_sockets_are_removed(self) -> None:
        self.converge(running=False)
        self.monitor.converge(Document())
        self.assertEqual(self.monitor.apps, {})
        self.assertEqual(list((self.home / "run").glob("app*")), [])

    def test_process_ids_are_those_of_the_running_workers(self) -> Deferred[None]:
        self.write("server.js", f"console.log('pid', process.pid); {SERVER}")

        async def play() -> None:
            await self.run_app()
            await until(lambda: re.search(r"pid \d+", self.texts()))
            logged = re.findall(r"pid (\d+)", self.texts())
            self.assertEqual(self.monitor.pids("app"), tuple(map(int, logged)))

        return Deferred.fromCoroutine(play())

    def test_deleted_app_has_no_process_ids(self) -> None:
        self.converge(running=False)
        self.monitor.converge(Document())
        self.assertEqual(self.monitor.pids("app"), ())

    def test_others_can_traverse_the_run_directory_but_not_list_it(self) -> None:
        """Other users can traverse the run directory and read the guard, but can't list it."""
        run = self.home / "run"
        self.assertEqual(run.stat().st_mode & 0o777, 0o711)
        (guard,) = run.glob("guard-*")
        self.assertEqual(guard.stat().st_mode & 0o777, 0o755)
        self.assertTrue((guard / "guard.cjs").exists())
        self.assertTrue(all(one.stat().st_mode & 0o777 == 0o644 for one in guard.iterdir()))

    def test_detached_child_is_ended_when_the_worker_is_killed(self) -> Deferred[None]:
        options = "{detached: true, stdio: 'ignore'}"
        child = f"require('child_process').spawn('sleep', ['999'], {options}).pid"
        self.write("server.js", f"console.log('child', {child}); {SERVER}")

        async def play() -> None:
            await self.run_app(handoff="cluster")
            found = re.search(r"child (\d+)", self.texts())
            assert found is not None
            (worker,) = self.pids()
            os.kill(worker, signal.SIGKILL)
            await until(lambda: not alive(int(found[1])))

        return Deferred.fromCoroutine(play())

    def test_app_that_needs_cluster_worker_is_switched_to_that_channel(self) -> Deferred[None]:
        self.write("server.js", f"process.title = require('cluster').worker.id; {SERVER}")

        async def play() -> None:
            await self.run_app()
            self.assertEqual(self.node_app.status().workers[0].via, "cluster")
            self.assertEqual(self.node_app.deaths().deaths, ())

        return Deferred.fromCoroutine(play())

    def test_dead_inherited_worker(self) -> Deferred[None]:
        """A worker that died while ood was updated is replaced."""
        child = subprocess.Popen(["true"])
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
        saved = SavedWorker(
            name="app", app=self.app, mode="guard", instance=0, number=0, serial=1, token="t",
            pid=child.pid, started=self.clock.seconds(), outputs={}, ipc=None, own_port=None,
            endpoints=(),
        )  # fmt: skip
        self.context.inherited_workers = InheritedWorkers((saved,))

        async def play() -> None:
            self.converge()
            await until(lambda: len(self.pids()) == 1 and alive(self.pids()[0]))
            self.assertEqual(len(self.node_app.workers), 1)

        return Deferred.fromCoroutine(play())

    def test_inherited_without_user(self) -> Deferred[None]:
        """A worker whose user is gone is ended; it doesn't keep the service from starting."""
        child = subprocess.Popen(["sleep", "600"], start_new_session=True)
        self.addCleanup(child.kill)
        app = msgspec.structs.replace(self.app, user="ood-renamed")
        saved = msgspec.structs.replace(SERVING, name="app", app=app, pid=child.pid)
        self.context.inherited_workers = InheritedWorkers((saved,))

        async def play() -> None:
            self.converge(user="ood-renamed")
            await until(lambda: not self.node_app.workers)
            self.assertFalse(alive(child.pid))
            self.assertIn("there is no user ood-renamed", self.node_app.status().workers[0].reason)

        return Deferred.fromCoroutine(play())

    def test_stopped_service_can_be_stopped_again_and_started(self) -> Deferred[None]:
        async def play() -> None:
            await self.monitor.stopService()
            await self.monitor.stopService()
            self.monitor.converge(Document(apps={"app": self.app}))
            self.assertEqual(self.monitor.apps["app"].launcher.workers, [])
            self.monitor.startService()
            await self.monitor.apps["app"].settled()

        return Deferred.fromCoroutine(play())

    def test_settle_hook_runs_before_an_app_starts(self) -> Deferred[None]:
        """The settle hook runs before an app starts, and its failure goes to the app's log."""
        seen: list[int] = []

        async def settle(name: str, _: App) -> None:
            seen.append(len(self.monitor.apps[name].workers))
            raise WorkerError("can't create the user ood-app")

        async def play() -> None:
            await self.monitor.stopService()
            self.monitor = ProcessMonitor(self.context, settle)
            self.monitor.converge(Document(apps={"app": self.app}))
            self.monitor.startService()
            await self.monitor.apps["app"].settled()
            self.assertEqual(seen, [0])
            lines = await self.logs.tail("app", 10)
            self.assertIn("can't create the user ood-app", str(lines))

        return Deferred.fromCoroutine(play())

    def test_one_after_the_other(self) -> Deferred[None]:
        """The first app starts with the service; each other app starts in a later reactor turn."""

        async def play() -> None:
            await self.monitor.stopService()
            other = msgspec.structs.replace(self.app, port=free_port())
            self.monitor.converge(Document(apps={"app": self.app, "other": other}))
            self.monitor.startService()
            apps = self.monitor.apps
            self.assertEqual([len(apps[one].workers) for one in ("app", "other")], [1, 0])
            self.assertEqual(apps["other"].status().state, "launching")
            for app in apps.values():
                await app.settled()
            self.assertEqual(apps["other"].status().state, "online")

        return Deferred.fromCoroutine(play())

    def test_app_starts_once_its_dependencies_are_online(self) -> Deferred[None]:
        """An app starts once its dependencies are online, whatever their order in the document."""

        async def play() -> None:
            self.write("slow.js", f"setTimeout(() => {{ {SERVER} }}, 700);")
            api = App(cwd=str(self.cwd), port=free_port(), script="slow.js", running=True)
            web = msgspec.structs.replace(self.app, depends_on=("api",))
            self.monitor.converge(Document(apps={"app": web, "api": api}))
            self.assertEqual(
                self.monitor.apps["app"].status().workers[0].reason, "is waiting for api"
            )
            await self.monitor.apps["app"].settled()
            self.assertEqual(self.monitor.apps["api"].status().state, "online")

        return Deferred.fromCoroutine(play())


class DocumentTests(MachineTestCase):
    """Documents at awkward moments, on an in-memory machine."""

    def setUp(self) -> None:
        super().setUp()
        self.app = App(
            cwd=str(self.home), port=3000, script="server.js", handoff="cluster", running=True
        )
        self.monitor = make_monitor(self.context)
        self.addCleanup(self.clock.pump, [1] * 10)
        self.addCleanup(self.monitor.stopService)

    def test_change_saved_while_stopping_does_not_delay_the_end(self) -> None:
        """A change that is saved while the service stops doesn't delay its end."""
        self.monitor.converge(Document(apps={"app": self.app}))
        self.monitor.startService()
        stopped = self.monitor.stopService()
        self.monitor.converge(Document(apps={"app": self.app}))
        self.machine.nodes[0].exit()
        self.clock.pump([1] * 3)
        self.successResultOf(stopped)

    def test_retyped_and_deleted(self) -> None:
        """One edit can turn an app into a job and delete another."""
        stopped = msgspec.structs.replace(self.app, running=False)
        self.monitor.converge(Document(apps={"first": stopped, "second": stopped}))
        self.monitor.startService()
        job = msgspec.structs.replace(stopped, type="job")
        self.monitor.converge(Document(apps={"first": job}))
        self.assertEqual([app.status().type for app in self.monitor.apps.values()], ["job"])

    def test_asleep_from_the_start(self) -> None:
        """Visitors who waited for the service can wake an app before its turn to start."""
        sleepy = msgspec.structs.replace(self.app, instances="0-1")
        self.monitor.converge(Document(apps={"first": self.app, "sleepy": sleepy}))
        self.monitor.apps["sleepy"].size.change(0, "nobody came")
        self.monitor.startService()
        self.assertTrue(self.monitor.apps["sleepy"].pool.asleep)
        self.monitor.wake("sleepy")
        self.assertEqual([node.env["OOD_APP"] for node in self.machine.nodes], ["first", "sleepy"])

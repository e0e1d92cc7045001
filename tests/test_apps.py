"""Looking up apps of any type."""

from __future__ import annotations

from twisted.internet.defer import succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from ood.control.apps.registry import AppRegistry
from ood.errors import NotFoundError
from ood.interfaces import IApp, IApps, IBackends
from ood.model.apps.types import PROXY, STATIC
from ood.model.document import App, Document
from ood.model.http.upstreams import UPSTREAMS
from ood.proxysupervisor.apps import StaticApps, UpstreamApps
from ood.testing.monitor import MemoryMonitor
from ood.testing.workerpool import FakeWorkerPool
from ood.traffic.traffic import Traffic


class AppsTests(SynchronousTestCase):
    """A proxy app and a static app."""

    def setUp(self) -> None:
        clock = Clock()
        traffic = Traffic(clock)
        external = UpstreamApps(lambda _: succeed(None), traffic)
        self.apps = AppRegistry({PROXY: external, STATIC: StaticApps(traffic)})
        upstreams = UPSTREAMS.parse(["127.0.0.1:1"])
        self.api = App(type=PROXY, port=3000, upstreams=upstreams)
        self.files = App(type=STATIC, port=3001, cwd="/", running=True)
        self.apps.converge(Document(apps={"api": self.api, "files": self.files}))

    def test_apps_and_doubles_provide_their_interfaces(self) -> None:
        """The real apps and the test doubles provide their interfaces."""
        memory = MemoryMonitor()
        memory.converge(Document(apps={"files": self.files}))
        for apps in (self.apps, memory):
            verifyObject(IApps, apps)
            verifyObject(IApp, apps.find("files"))
        verifyObject(IApp, self.apps.find("api"))
        verifyObject(IBackends, FakeWorkerPool().backends("site"))

    def test_each_app_reports_its_state_type_and_urls(self) -> None:
        files = self.apps.find("files").status()
        self.assertEqual((files.state, files.type), ("online", STATIC))
        self.assertIn("http://127.0.0.1:3001", files.urls)
        self.assertEqual(self.apps.find("api").status().state, "stopped")

    def test_changing_the_type_replaces_the_app(self) -> None:
        self.apps.converge(Document(apps={"api": self.files}))
        self.assertEqual(self.apps.find("api").status().type, STATIC)

    def test_app_that_is_gone_is_not_found(self) -> None:
        self.apps.converge(Document())
        self.assertRaises(NotFoundError, self.apps.find, "api")

"""Every service leaves nothing behind after ``stopService``."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from twisted.application.service import IService
from twisted.internet import reactor
from twisted.internet.defer import Deferred, execute, maybeDeferred
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import TestCase
from zope.interface.verify import verifyObject

from ood.api.service import ApiService
from ood.api.site import Api, ApiSite
from ood.balancer.subsystem import BalancerSubsystem
from ood.certs.service import CertificateService
from ood.common.clock import MonotonicClock
from ood.events.bus import EventBus
from ood.model.document import App, Document, Settings
from ood.model.http.upstreams import UPSTREAMS
from ood.model.monitoring.notify import NotifyTarget
from ood.net.listen import bind
from ood.notify.senders import NotificationSender
from ood.notify.service import Notifier, NotifierDependencies
from ood.procmon.logs import Logs
from ood.procmon.monitor import ProcessMonitor
from ood.proxy.external.loadbalancer import ExternalApps
from ood.service import Options, makeService
from ood.store.config_file import FileStore
from ood.system.runner import Runner
from ood.testing.controller import MemoryController
from ood.testing.workerpool import FakeWorkerPool
from tests.support.commands import run_command
from tests.support.monitor import make_context, make_monitor
from tests.support.ports import free_ports
from tests.support.proxy import ProxyAlone


class EveryService(TestCase):
    """The same check for each service. Trial itself detects leftover delayed calls."""

    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        self.clock = MonotonicClock(reactor)

    def watched(self) -> set[Any]:
        """Return the reactor's readers and writers."""
        return {*reactor.getReaders(), *reactor.getWriters()}

    async def keeps_its_promise(self, make: Callable[[], Any]) -> None:
        await deferLater(reactor, 0, lambda: None)  # let the reactor add its own descriptors
        before = self.watched()
        service = make()
        verifyObject(IService, service)
        service.startService()
        await maybeDeferred(service.stopService)
        self.assertFalse(service.running)
        self.assertEqual(self.watched() - before, set())

    def check(self, make: Callable[[], Any]) -> Deferred[None]:
        return Deferred.fromCoroutine(self.keeps_its_promise(make))

    def test_logs_stop_cleanly(self) -> Deferred[None]:
        return self.check(lambda: Logs(self.directory, self.clock, execute))

    def test_process_monitor_stops_cleanly(self) -> Deferred[None]:

        def make() -> ProcessMonitor:
            logs = Logs(self.directory / "logs", self.clock, execute)
            return make_monitor(make_context(self.clock, self.directory / "run", logs))

        return self.check(make)

    def test_reverse_proxy_stops_cleanly(self) -> Deferred[None]:
        """The reverse proxy with a listening socket."""

        def make() -> ProxyAlone:
            sock = bind("127.0.0.1", free_ports(1)[0], what="test")
            return ProxyAlone(reactor, self.clock, FakeWorkerPool(), [sock])

        return self.check(make)

    def test_external_apps_stop_cleanly(self) -> Deferred[None]:
        """External upstreams, with a health check and a DNS lookup in progress."""

        def make() -> ExternalApps:
            remotes = ExternalApps(reactor, self.clock, lambda _: None, b"secret")
            remotes.checks = True
            written = [f"127.0.0.1:{free_ports(1)[0]}", "localhost:1", "unix:/nonexistent"]
            upstreams = UPSTREAMS.parse(written)
            app = App(type="proxy", port=3001, upstreams=upstreams, running=True)
            remotes.converge(Document(apps={"one": app, "two": app}))
            return remotes

        return self.check(make)

    def test_api_stops_cleanly(self) -> Deferred[None]:

        def make() -> ApiService:
            site = ApiSite(
                Api(MemoryController(), "a token of some length", clock=self.clock), self.clock
            )
            sock = bind("127.0.0.1", free_ports(1)[0], what="test")
            return ApiService(site, sock, reactor, self.clock)

        return self.check(make)

    def test_notifier_stops_cleanly(self) -> Deferred[None]:
        """The notifier, while it is running a command."""

        def make() -> Notifier:
            events = EventBus()
            notifier = Notifier(
                Path(self.mktemp()),
                self.clock,
                events,
                NotificationSender(
                    reactor, self.clock, Runner(reactor, self.clock).run_as_service, "web1"
                ),
                pace=self.clock,
                deps=NotifierDependencies(),
            )
            target = NotifyTarget(command=("sleep", "60"))
            notifier.converge(Document(settings=Settings(notify=(target,))))
            events.publish("death", "x died", "x")
            return notifier

        return self.check(make)

    def test_balancer_stops_cleanly(self) -> Deferred[None]:
        """The balancer with a service on the relay."""
        service = {"host": "127.0.0.1", "port": free_ports(1)[0]}
        document = json.dumps({"services": [service]})
        (self.directory / "config.json").write_text(document)
        store = FileStore(self.directory, deferToThread)

        def make() -> BalancerSubsystem:
            record = self.directory / "balancer.json"
            part = BalancerSubsystem(
                store,
                "userspace",
                reactor,
                self.clock,
                record,
                events=EventBus(),
                handshakes=None,
                run=run_command,
            )
            part.converge(store.document)
            return part

        return self.check(make)

    def test_certificate_manager_stops_cleanly(self) -> Deferred[None]:
        """The certificate manager, while it is contacting a CA that doesn't answer."""
        (port,) = free_ports(1)
        url = f"https://127.0.0.1:{port}/dir"
        settings = Settings(https_port=8443, acme_agree_tos=True, acme_directory=url)
        app = App(cwd="/", port=3001, domains=("shop.example.com",), running=True)

        def make() -> CertificateService:
            part = CertificateService(
                self.directory / "certs", reactor, self.clock, root=False, run=run_command
            )
            part.converge(Document(settings=settings, apps={"shop": app}))
            return part

        return self.check(make)

    def test_whole_service_stops_cleanly_and_releases_its_home(self) -> Deferred[None]:
        """The whole service, twice, to show that it releases its home."""

        def make() -> IService:
            http, api = free_ports(2)
            options = Options()
            options.parseOptions(
                [f"--home={self.directory}", f"--http-port={http}", f"--api-port={api}"]
            )
            return makeService(options)

        async def twice() -> None:
            await self.keeps_its_promise(make)
            await self.keeps_its_promise(make)

        return Deferred.fromCoroutine(twice())

"""The state that is sent to edges, and what is withheld."""

from __future__ import annotations

import socket

from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App, Document, Settings
from ood.proxy.ipc import messages as m
from ood.proxy.ipc.state import ListeningPort, ProxyState, Update
from ood.proxysupervisor.supervisor import DocumentRedactor
from ood.proxysupervisor.sync import ProxyStateSync


class FakeProxyProcess:
    """A fake edge that applies the updates it receives."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.state = ProxyState()
        self.updates = 0

    def send(self, message: m.ToProxy, descriptor: int = -1) -> None:
        assert isinstance(message, Update)
        assert bool(message.changed.ports) == (descriptor >= 0)
        self.updates += 1
        self.state.apply(message)


class SyncTests(SynchronousTestCase):
    def test_each_edge_gets_each_change_once(self) -> None:
        """Each edge gets each change once, and a new edge gets the full state."""
        early, late = FakeProxyProcess(1), FakeProxyProcess(2)
        edges = [early]
        sync = ProxyStateSync(lambda: edges)
        sites = {"shop": App(port=3000), "docs": App(port=3001)}
        self.assertTrue(sync.replace(sites=sites))
        self.assertFalse(sync.replace(sites=dict(sites)))
        with socket.socket() as kept, socket.socket() as closed:
            sync.listen(kept, "shop")
            sync.listen(closed, "docs")
            sync.unlisten(closed)
            self.assertEqual(early.updates, 4)
            sync.greet(late)
            self.assertEqual(late.state.ports, {})
            sync.open_ports(late)
            self.assertEqual(late.state.ports, {kept.fileno(): ListeningPort(0, "shop")})
        self.assertEqual((early.state, late.state), (sync.state, sync.state))
        edges.append(late)
        sync.send(Update(ProxyState(loads={1: 2})), but=late)
        self.assertEqual((early.state.loads, late.state.loads), ({1: 2}, {}))


class ShownTests(SynchronousTestCase):
    def test_secrets_are_not_sent_to_edges(self) -> None:
        """Secrets that only the service and the app need aren't sent to edges."""
        secret = "s3cret"
        app = App(
            source=f"https://{secret}@git.example/shop",
            env={"KEY": secret},
            args=(secret,),
            origins={"env.KEY": secret},
            headers={"X-Shop": "yes"},
        )
        settings = Settings(acme_dns_hook=(secret,), trusted_proxies=("10.0.0.1",))
        redacted = DocumentRedactor().redact(Document(settings=settings, apps={"shop": app}))
        self.assertNotIn(secret, repr(redacted))
        self.assertEqual(redacted.apps["shop"].headers, {"X-Shop": "yes"})
        self.assertEqual(redacted.settings.trusted_proxies, ("10.0.0.1",))


class AbsentTests(SynchronousTestCase):
    def test_app_with_absent_files_looks_like_one_without_workers(self) -> None:
        """To edges, an app whose files are absent looks like a Node app without workers."""
        sites = DocumentRedactor()
        document = Document(apps={"docs": App(cwd="/srv/docs", type="static", domains=("a.b",))})
        self.assertEqual(sites.redact(document), document)
        sites.absent = frozenset({"docs", "gone"})
        (redacted,) = sites.redact(document).apps.values()
        self.assertEqual(redacted.type, "node")
        self.assertEqual(redacted.hosts("docs"), document.apps["docs"].hosts("docs"))

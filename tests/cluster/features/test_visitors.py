"""The state that cluster machines exchange so that edges can forward visitors."""

from __future__ import annotations

import socket
from collections.abc import Callable, Collection
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

from msgspec.structs import replace
from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.api.members import MemberRoutes
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.propagation import PropagationChecker
from ood.cluster.features.visitors import (
    HOLD_SECONDS,
    PAUSE_SECONDS,
    RETRY_SECONDS,
    VisitorForwarder,
)
from ood.model.document import App, Document
from ood.proxy.ipc.state import ClusterState
from tests.support.cluster import Members, SharedValues


class EdgesHere:
    """Fake edges of one machine, which record the cluster state they are given.

    :ivar apps: worker counts by app.
    :ivar state: the last cluster state received.
    """

    def __init__(self, secret: bytes) -> None:
        self.cookie_secret = secret
        self.apps: dict[str, int] = {}
        self.changed: Callable[[], None] = lambda: None
        self.state: ClusterState | None = None
        self.absent: Collection[str] = ()
        self.sock: socket.socket | None = None
        self.admitted: list[ClusterState | None] = []

    def hold_visitors(self) -> Callable[[], None]:
        return lambda: self.admitted.append(self.state)

    def available(self) -> dict[str, int]:
        return self.apps

    def on_available(self, changed: Callable[[], None]) -> None:
        self.changed = changed

    def join(self, state: ClusterState, absent: Collection[str], sock: Any) -> None:
        self.state, self.absent, self.sock = state, absent, sock


class LaggingValues:
    """One machine's view of the shared values, whose watch can fall behind."""

    def __init__(self, shared: SharedValues) -> None:
        self._shared = shared
        self.withheld: list[Callable[[], None]] | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self._shared, name)

    def watch(self, prefix: str, changed: Any) -> Callable[[], None]:
        def deliver(values: Any) -> None:
            if self.withheld is None:
                changed(values)
            else:
                self.withheld.append(lambda: changed(values))

        return self._shared.watch(prefix, deliver)

    def catch_up(self, prefix: str) -> Deferred[None]:
        while self.withheld:
            self.withheld.pop(0)()
        return self._shared.catch_up(prefix)


class VisitorsTests(SynchronousTestCase):
    """Two machines, ``one`` and ``two``."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.shared = SharedValues()
        self.document = Document(apps={"shop": App(cwd="/srv/shop", running=True)})
        self.members = {
            "one": Members("one", {"two": self.ask_two}),
            "two": Members("two", {"one": None}),
        }
        self.views: dict[str, LaggingValues] = {}
        self.checkers: dict[str, PropagationChecker] = {}
        self.edges = {name: EdgesHere(name.encode()) for name in self.members}
        for name in self.members:
            self.start(name)
        self.edges["two"].apps = {"shop": 2}
        self.clock.pump([PAUSE_SECONDS] * 5)

    def start(self, name: str) -> None:
        self.views[name] = LaggingValues(self.shared)
        cluster = ClusterContext(self.members[name], self.views[name], MemberRoutes())
        store = SimpleNamespace(
            document=self.document,
            subscribe=lambda _: lambda: None,
            catch_up=lambda: succeed(None),
            unread=SimpleNamespace(keys={}),
        )
        parts = SimpleNamespace(
            clock=self.clock,
            proxies=self.edges[name],
            store=store,
            releases=SimpleNamespace(placed=lambda _, app: app),
            controller=SimpleNamespace(machines=SimpleNamespace(trouble=lambda _: ())),
        )
        visitors = VisitorForwarder(cluster, cast(FeatureDependencies, parts), port=0)
        cluster.app_syncs.append(visitors.exchange)
        self.checkers[name] = PropagationChecker(cluster, parts, store)
        visitors.startService()
        self.addCleanup(self.stop, visitors, self.edges[name])

    def ask_two(self, method: str, path: str, body: Any) -> Deferred[object]:
        request = SimpleNamespace(uri=path.encode())
        return Deferred.fromCoroutine(self.checkers["two"].here(request))

    def stop(self, visitors: VisitorForwarder, edges: EdgesHere) -> None:
        self.successResultOf(visitors.stopService())
        if edges.sock is not None:
            edges.sock.close()

    def state(self, name: str) -> ClusterState:
        state = self.edges[name].state
        assert state is not None
        return state

    def test_all_machines_share_keys_and_know_who_serves_which_app(self) -> None:
        """All machines have the same keys and know which machine serves which app."""
        one, two = self.state("one"), self.state("two")
        self.assertEqual((one.certificate, one.machines), (two.certificate, two.machines))
        self.assertEqual((one.me, two.me), ("one", "two"))
        self.assertEqual(
            {name: it.apps for name, it in one.machines.items()}, {"one": {}, "two": {"shop": 2}}
        )
        self.assertEqual(one.machines["two"].secret, b"two")

    def start_without_the_app(self) -> EdgesHere:
        self.document = Document(apps={"shop": App(cwd="/srv", running=True, machines=("two",))})
        self.members["three"] = Members("three", {"one": None, "two": None})
        self.edges["three"] = EdgesHere(b"three")
        self.start("three")
        return self.edges["three"]

    def test_starting_member_admits_visitors_once_it_knows_where_apps_run(self) -> None:
        edges = self.start_without_the_app()
        self.clock.advance(PAUSE_SECONDS)
        state = edges.admitted[0]
        self.assertEqual(state and state.machines["two"].apps, {"shop": 2})

    def test_member_that_starts_without_a_quorum_admits_visitors_after_a_wait(self) -> None:
        self.patch(self.shared, "watch", lambda *_: lambda: None)
        edges = self.start_without_the_app()
        self.shared.quorum = False
        self.clock.advance(PAUSE_SECONDS)
        self.assertEqual(edges.admitted, [])
        self.clock.advance(HOLD_SECONDS)
        self.assertEqual(edges.admitted, [None])

    def test_workers_that_go(self) -> None:
        """Other machines learn when an app loses its workers and when it regains them."""
        for apps in ({}, {"shop": 1}):
            self.edges["two"].apps = apps
            self.edges["two"].changed()
            self.clock.advance(PAUSE_SECONDS)
            self.assertEqual(self.state("one").machines["two"].apps, apps)

    def test_change_is_confirmed_only_once_all_machines_know_where_the_app_runs(self) -> None:
        machines = self.members["one"].machines
        machines["two"] = replace(machines["two"], version="1.1")
        self.views["one"].withheld = []
        for query, apps in ((b"?app=shop", {}), (b"?app=shop", {"shop": 1}), (b"", {"shop": 3})):
            self.edges["two"].apps = apps
            self.edges["two"].changed()
            asked = self.checkers["one"].everywhere(SimpleNamespace(uri=b"/effect" + query))
            self.assertEqual(self.successResultOf(asked), {"notInEffect": []})
            self.assertEqual(self.state("one").machines["two"].apps, apps)

    def test_a_machine_that_does_not_answer(self) -> None:
        """An unresponsive machine is left out, unless there is no majority to judge that."""
        self.members["one"].away("two")
        self.assertNotIn("two", self.state("one").machines)
        self.shared.quorum = False
        self.clock.advance(PAUSE_SECONDS)
        self.assertIn("two", self.state("one").machines)

    def test_without_a_majority(self) -> None:
        """An update that could not be published is sent once the majority is back."""
        self.shared.quorum = False
        self.edges["two"].apps = {}
        self.edges["two"].changed()
        self.clock.advance(PAUSE_SECONDS)
        self.assertEqual(self.state("one").machines["two"].apps, {"shop": 2})
        self.shared.quorum = True
        self.clock.pump([RETRY_SECONDS] * 2)
        self.assertEqual(self.state("one").machines["two"].apps, {})

    def test_a_machine_that_leaves(self) -> None:
        """When a machine leaves, the keys are rotated and its entry is removed."""
        before = self.state("one").certificate
        members = self.members["one"]
        members.machines = {"one": members.machines["one"]}
        members.away()
        self.clock.pump([PAUSE_SECONDS] * 3)
        after = self.state("one").certificate
        self.assertNotEqual(before.certificate_pem, after.certificate_pem)
        self.assertEqual(before.naming, after.naming)
        self.assertEqual([*self.state("one").machines], ["one"])

    def test_files_that_are_missing(self) -> None:
        """A machine does not offer a static site whose files it lacks."""
        self.document.apps["docs"] = App(cwd="/nowhere", type="static", running=True)
        self.clock.advance(RETRY_SECONDS)
        self.edges["one"].changed()
        self.clock.advance(PAUSE_SECONDS)
        self.assertEqual({*self.edges["one"].absent}, {"docs"})
        self.assertNotIn("docs", self.state("one").machines["one"].apps)
        self.document.apps["docs"] = App(cwd=self.mktemp(), type="static", running=True)
        Path(self.document.apps["docs"].cwd).mkdir()
        self.clock.advance(RETRY_SECONDS)
        self.assertEqual({*self.edges["one"].absent}, set())
        self.assertIn("docs", self.state("one").machines["one"].apps)

    def test_while_something_is_missing(self) -> None:
        """Missing files do not delay other updates."""
        self.document.apps["docs"] = App(cwd="/nowhere", type="static", running=True)
        for apps in ({}, {"shop": 1}):
            self.edges["two"].apps = apps
            self.edges["two"].changed()
            self.clock.advance(PAUSE_SECONDS)
            self.assertEqual(self.state("one").machines["two"].apps, apps)

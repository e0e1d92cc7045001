"""Edges are probed, and replaced when they stop serving."""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.common.background import Background
from ood.errors import WorkerError
from ood.proxy.ipc import messages as m
from ood.proxysupervisor.probes import ANSWER_SECONDS, PROBE_INTERVAL_SECONDS, ProxyProbes


class FakeProxyProcess:
    """A fake edge that can serve, fail its probes, or hang.

    :ivar heard: the types of the messages received.
    """

    draining = served = False
    probe_error = ""

    def __init__(self, number: int) -> None:
        self.number = number
        self.answers: list[str] = []
        self.hangs = False
        self.heard: list[str] = []

    def ask(self, request: type[m.Ping | m.Pause | m.Probe]) -> Deferred[None]:
        self.heard.append(request.__name__)
        if self.hangs:
            return Deferred()
        if request is m.Probe and self.answers:
            answer = self.answers.pop(0)
            return fail(WorkerError(answer)) if answer else succeed(None)
        return succeed(None)

    def send(self, message: m.Resume) -> None:
        self.heard.append(type(message).__name__)


class EdgeProbesTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.edges = [FakeProxyProcess(1), FakeProxyProcess(2)]
        self.replaced: list[Any] = []
        edges: Any = lambda: self.edges  # noqa: E731
        self.probes = ProxyProbes(self.clock, Background(), edges, self.replaced.append)
        self.probes.start()
        self.addCleanup(self.probes.stop)

    def look(self) -> None:
        self.clock.advance(PROBE_INTERVAL_SECONDS)

    def test_other_edge_is_paused_while_one_is_probed(self) -> None:
        self.look()
        first, second = self.edges
        self.assertEqual(first.heard, ["Ping", "Probe", "Pause", "Resume"])
        self.assertEqual(second.heard, ["Pause", "Resume", "Ping", "Probe"])
        self.assertTrue(first.served)

    def test_one_that_ceases_to_serve(self) -> None:
        """An edge is replaced after two failed probes in a row, but not after one."""
        first, _ = self.edges
        self.look()
        first.answers = ["late", ""]
        self.look()
        self.assertEqual((self.replaced, first.probe_error), ([], ""))
        first.answers = ["nobody answers", "nobody answers"]
        self.look()
        self.assertEqual((self.replaced, first.probe_error), ([first], "nobody answers"))
        self.assertEqual(len(self.flushLoggedErrors()), 0)

    def test_one_that_never_served(self) -> None:
        """An edge that never served is reported but kept: a new one would do no better."""
        first, _ = self.edges
        first.answers = ["nobody answers"] * 2
        self.look()
        self.assertEqual((self.replaced, first.probe_error), ([], "nobody answers"))

    def test_one_that_hangs(self) -> None:
        """No edge is paused for a hung one, which gives no result: hangs are detected elsewhere."""
        first, second = self.edges
        first.hangs = True
        self.look()
        self.clock.pump([ANSWER_SECONDS] * 2)
        self.assertEqual((self.replaced, first.probe_error, second.probe_error), ([], "", ""))
        self.assertNotIn("Pause", second.heard)
        self.assertEqual(first.heard[-1], "Resume")

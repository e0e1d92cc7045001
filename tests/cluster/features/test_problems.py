"""A cluster helper program that fails to start is reported on all machines."""

from __future__ import annotations

from types import SimpleNamespace
from typing import cast

from twisted.internet.defer import CancelledError, fail

from ood.cluster.features.dependencies import ClusterContext, Consequence, FeatureDependencies
from ood.cluster.features.view import problems
from ood.model.cluster.members import ClusterStatus, MachineStatus
from ood.model.monitoring.findings import Finding, member_fault
from tests.support.seen import SeenCase

TEXT = "this machine can't take a floating address: keepalived ends"
FAULT = member_fault(TEXT, code="keepalived")


class ProblemTests(SeenCase):
    def setUp(self) -> None:
        super().setUp()
        self.found: list[Finding | Consequence] = []
        two = self.two
        parts = SimpleNamespace(
            clock=two.clock, events=two.events, service=two.service, problems=two.problems
        )
        members, shared = self.cluster.members[1], self.cluster.shared
        cluster = ClusterContext(members, shared, two.routes, [lambda: self.found])
        problems.connect(cluster, cast(FeatureDependencies, parts))

    def told(self) -> list[str]:
        """Run one check and return server2's troubles as server1 sees them."""
        self.cluster.clock.advance(problems.CHECK_SECONDS)
        return self.ask(self.one, "/apps")["machines"][1]["troubles"]

    def test_persistent_problem_shows_on_other_machines_until_it_clears(self) -> None:
        """A persistent problem shows on other machines and in events until it clears."""
        self.found.append(FAULT)
        self.assertEqual([self.told(), self.told(), self.told()], [[], [TEXT], [TEXT]])
        self.found.clear()
        self.assertEqual(self.told(), [])
        events = [(one.kind, one.text) for one in self.two.events.after(0) if not one.app]
        self.assertEqual(events[0], ("errored", f"server2: {TEXT}"))
        self.assertEqual([kind for kind, _ in events], ["errored", "recovered"])

    def test_cluster_status_includes_the_problems_of_each_machine(self) -> None:
        """The cluster status polls each machine and includes its problems."""
        self.found.append(FAULT)
        self.told()
        self.told()
        self.three.hangs = True
        names = ("server1", "server2", "server3")
        known = [
            MachineStatus(name=name, address="10.0.0.1", here=name == "server1", answering=True)
            for name in names
        ]
        asked = self.one.api.cluster_handlers.refreshed(
            ClusterStatus(majority=True, machines=tuple(known))
        )
        self.assertEqual(
            [(one.answering, one.troubles) for one in self.successResultOf(asked).machines],
            [(True, ()), (True, (TEXT,)), (False, ())],
        )

    def test_each_fault_is_a_problem_unless_it_follows_from_a_lost_member(self) -> None:
        self.two.problems.startService()
        lost = Consequence(member_fault("shop can't reach server3", code="unreachable"), ("shop",))
        self.found += [FAULT, member_fault("etcd is full", code="etcd_full"), lost]
        self.told()
        self.assertEqual(len(self.told()), 3)
        causes = {problem.cause for problem in self.two.problems.refresh().problems}
        self.assertEqual(causes, {f"server2: {TEXT}.", "server2: etcd is full."})
        self.assertNotIn("server3", str([event.text for event in self.two.events.after(0)]))

    def test_shutdown_cancels_a_request(self) -> None:
        """A request interrupted by shutdown raises CancelledError, which the API ignores."""
        self.patch(self.cluster.members[0], "ask", lambda *_, **__: fail(CancelledError()))
        self.three.hangs = True
        asked = self.one.api.cluster_handlers.refreshed(ClusterStatus(majority=True, machines=()))
        self.failureResultOf(asked, CancelledError)

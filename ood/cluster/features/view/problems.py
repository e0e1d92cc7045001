"""Reports problems of a machine to the whole cluster, and by notifications.

``troubles/NAME`` has the problems of a machine while it is connected to the quorum.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

import msgspec

from ood.cluster.features.dependencies import ClusterContext, Consequence, FeatureDependencies
from ood.common.background import BackgroundService
from ood.common.clock import PeriodicCall
from ood.errors import Remedy
from ood.model.monitoring.findings import Finding
from ood.model.monitoring.problems import Trouble, TroubleRelation, merge_faults, with_full_stop

PROBLEMS = "troubles/"
CHECK_SECONDS = 5.0
"""Interval between checks. Only problems found by two consecutive checks are reported, because
programs are restarted within that time.
"""


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    """Monitor the programs that ood runs for the cluster."""
    ProblemReporter(cluster, deps).setServiceParent(deps.service)  # type: ignore[no-untyped-call]


class ProblemReporter(BackgroundService):
    """Publishes this machine's lasting cluster problems to other members and as events."""

    name = "troubles"

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        super().__init__()
        self._cluster = cluster
        self._events = deps.events
        self._periodic = PeriodicCall(deps.clock, CHECK_SECONDS, self._check)
        self._seen: frozenset[str] = frozenset()
        self._reported: frozenset[str] = frozenset()
        self._errored: frozenset[str] = frozenset()
        self._consequences: dict[str, Consequence] = {}
        self._findings: dict[str, Finding] = {}
        self._withdraw: Callable[[], None] = lambda: None
        deps.problems.add("the cluster's programs", self._troubles)

    def _troubles(self) -> Iterator[Trouble]:
        me = self._cluster.members.me
        lasting = (self._findings[text] for text in sorted({*self._reported, *self._consequences}))
        for fault in merge_faults(lasting):
            yield Trouble(
                kind="cluster",
                code=fault.code,
                subject=me,
                topic=fault.identity,
                cause=with_full_stop(f"{me}: {fault.cause}"),
                remedies=fault.remedies or (Remedy("", "journalctl -u ood"),),
                is_reported_elsewhere=str(fault) in self._consequences,
            )
        if apps := {app for found in self._consequences.values() for app in found.apps}:
            yield Trouble(
                kind="cluster",
                subject=f"the apps of {me}",
                apps=tuple(sorted(apps)),
                cause=f"Apps on {me} depend on a server that can't be reached.",
                relation=TroubleRelation.CAUSE,
                is_reported_elsewhere=True,
            )

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._periodic.start()
        self.on_stop(self._periodic.stop, lambda: self._withdraw())  # noqa: PLW0108 - it changes

    def _check(self) -> None:
        before = self._seen
        faults = [fault for source in self._cluster.problem_sources for fault in source()]
        self._consequences = {
            str(fault): fault for fault in faults if isinstance(fault, Consequence)
        }
        self._findings = {
            str(each): each.fault if isinstance(each, Consequence) else each for each in faults
        }
        self._seen = frozenset(map(str, faults))
        lasting = before & self._seen
        self._publish(lasting.difference(self._consequences))
        if lasting != self._reported:
            self._report(lasting)

    def _publish(self, problems: frozenset[str]) -> None:
        me = self._cluster.members.me
        for text in sorted(problems - self._errored):
            self._events.publish("errored", f"{me}: {text}")
        if problems:
            self._errored = problems
        elif self._errored and not self._consequences:
            self._errored = frozenset()
            self._events.publish("recovered", f"{me}: all cluster daemons are running again")

    def _report(self, problems: frozenset[str]) -> None:
        me = self._cluster.members.me
        self._reported = problems
        self._withdraw()
        self._withdraw = (
            self._cluster.shared.announce(f"{PROBLEMS}{me}", msgspec.json.encode(sorted(problems)))
            if problems
            else lambda: None
        )

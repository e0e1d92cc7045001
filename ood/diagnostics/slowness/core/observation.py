"""Everything that was measured during one trace of an app."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from ood.diagnostics.queries.core.summary import ObservedQuery
from ood.diagnostics.slowness.core.calltree import CallTree, Frame
from ood.diagnostics.slowness.core.messages import Recording
from ood.model.monitoring.diagnostics import CodeLocation, RouteStats


@dataclass(frozen=True, eq=False)
class ProcessTrace:
    """One process's recording, with its positions resolved."""

    recording: Recording
    frames: Mapping[CodeLocation, Frame] = field(default_factory=dict)
    tree: CallTree | None = None


@dataclass(frozen=True)
class Contention:
    """Seconds in which the workers' main threads ran, or couldn't.

    :ivar queued: other processes had the CPUs.
    :ivar throttled: the app had reached its ``cpuLimit``.
    :ivar stolen: the hypervisor ran other machines.
    :ivar paging: memory was read back from disk, in ``faults`` major page faults.
    """

    running: float = 0.0
    queued: float = 0.0
    throttled: float = 0.0
    stolen: float = 0.0
    paging: float = 0.0
    faults: int = 0

    @property
    def lost(self) -> float:
        return max(self.queued, self.throttled) + self.stolen + self.paging

    @property
    def share(self) -> float:
        """The lost share of the time in which they had work."""
        return self.lost / (self.lost + self.running) if self.lost else 0.0


@dataclass(frozen=True)
class Observation:
    """The measurements of one trace.

    :ivar suspects: the routes that seem slow; without requests if none has ended.
    :ivar stalling: whether an event loop has been blocked repeatedly.
    :ivar processes: empty if the app has no preload module that can trace.
    :ivar routes: the routes of the traced requests, by method and path.
    :ivar databases: the names of the app's database engines, by port.
    """

    seconds: float
    suspects: Collection[RouteStats]
    stalling: bool = False
    processes: Sequence[ProcessTrace] = ()
    routes: Mapping[tuple[str, str], str] = field(default_factory=dict)
    queries: Sequence[ObservedQuery] = ()
    databases: Mapping[int, str] = field(default_factory=dict)
    contention: Contention = field(default_factory=Contention)

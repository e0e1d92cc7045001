"""Whether each edge serves visitors on every port.

All edges accept from the same sockets, so one edge sends a request to itself while the others
pause. This takes a few milliseconds.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import DeferredList, TimeoutError
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.common.background import Background
from ood.common.clock import Periodic
from ood.edgesupervisor.processes import EdgeProcess
from ood.errors import OodError
from ood.proxy import limits
from ood.proxy.ipc import messages as m

PROBE_INTERVAL_SECONDS = 10.0
"""Interval between probes, which bounds how long an unserved port goes unnoticed."""
ANSWER_SECONDS = limits.SELF_PROBE_SECONDS + 1.0
"""Timeout of an edge's answer. A slower edge is hung, which is detected elsewhere."""


class EdgeProbes:
    """Probes the edges periodically.

    :param edges: returns the edges that accept connections.
    :param replace: called with an edge that has stopped serving a port.
    """

    log = Logger()

    def __init__(
        self,
        clock: IReactorTime,
        background: Background,
        edges: Callable[[], list[EdgeProcess]],
        replace: Callable[[EdgeProcess], None],
    ) -> None:
        self._clock = clock
        self._background = background
        self._edges = edges
        self._replace = replace
        self._probing = False
        self._timer = Periodic(clock, PROBE_INTERVAL_SECONDS, self._begin)
        self.start = self._timer.start
        self.stop = self._timer.stop

    def _begin(self) -> None:
        if not self._probing:
            self._background.run("probing the proxy processes", self._probe_all())

    async def _probe_all(self) -> None:
        self._probing = True
        try:
            for edge in self._edges():
                await self._check(edge)
        finally:
            self._probing = False

    async def _check(self, edge: EdgeProcess) -> None:
        """Probe an edge, and retry once, since a busy machine may just have been slow.

        An edge that has never served is not replaced: its successor would do no better.
        """
        edge.probe_error = await self._probe(edge) and await self._probe(edge)
        if not edge.probe_error:
            edge.served = True
        elif edge.served and not edge.draining:
            self.log.error(
                "replacing proxy process {number}: {why}", number=edge.number, why=edge.probe_error
            )
            self._replace(edge)

    async def _probe(self, edge: EdgeProcess) -> str:
        """Return the probe's error; empty if the edge serves all ports, or can't be asked."""
        others: list[EdgeProcess] = []
        try:
            # If it hangs or has exited, nobody would accept visitors while the others pause.
            await edge.ask(m.Ping).addTimeout(ANSWER_SECONDS, self._clock)
            others = [one for one in self._edges() if one is not edge]
            paused = [one.ask(m.Pause).addTimeout(ANSWER_SECONDS, self._clock) for one in others]
            results = await DeferredList(paused, consumeErrors=True)
            if all(success for success, _ in results):
                await edge.ask(m.Probe).addTimeout(ANSWER_SECONDS, self._clock)
        except OodError as error:
            return error.message
        except TimeoutError:
            pass
        finally:
            for other in others:
                other.send(m.Resume())
        return ""

"""Checks that each proxy process serves visitors on every port.

All proxy processes accept from the same sockets, so one proxy process sends a request to itself
while the others pause. This takes a few milliseconds.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import DeferredList, TimeoutError
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.common.background import Background
from ood.common.clock import PeriodicCall
from ood.errors import OodError
from ood.proxy import limits
from ood.proxy.ipc import messages as m
from ood.proxysupervisor.processes import ProxyProcess

PROBE_INTERVAL_SECONDS = 10.0
"""Interval between probes, which bounds how long an unserved port goes unnoticed."""
ANSWER_SECONDS = limits.SELF_PROBE_SECONDS + 1.0
"""Timeout of a proxy process's answer. A slower one is hung, which is detected elsewhere."""


class ProxyProbes:
    """Periodically checks that each proxy process serves the public ports, or replaces it.

    :param processes: returns the proxy processes that accept connections.
    :param replace: called with a proxy process that has stopped serving a port.
    """

    log = Logger()

    def __init__(
        self,
        clock: IReactorTime,
        background: Background,
        processes: Callable[[], list[ProxyProcess]],
        replace: Callable[[ProxyProcess], None],
    ) -> None:
        self._clock = clock
        self._background = background
        self._processes = processes
        self._replace = replace
        self._probing = False
        self._timer = PeriodicCall(clock, PROBE_INTERVAL_SECONDS, self._begin)
        self.start = self._timer.start
        self.stop = self._timer.stop

    def _begin(self) -> None:
        if not self._probing:
            self._background.run("probing the proxy processes", self._probe_all())

    async def _probe_all(self) -> None:
        self._probing = True
        try:
            for process in self._processes():
                await self._check(process)
        finally:
            self._probing = False

    async def _check(self, process: ProxyProcess) -> None:
        """Probe a proxy process, and retry once, since a busy machine may just have been slow.

        A proxy process that has never served is not replaced: its successor would do no better.
        """
        process.probe_error = await self._probe(process) and await self._probe(process)
        if not process.probe_error:
            process.served = True
        elif process.served and not process.draining:
            self.log.error(
                "replacing proxy process {number}: {why}",
                number=process.number,
                why=process.probe_error,
            )
            self._replace(process)

    async def _probe(self, process: ProxyProcess) -> str:
        """Probe a process; return the error, empty if it serves all ports or can't be asked."""
        others: list[ProxyProcess] = []
        try:
            # If it hangs or has exited, nobody would accept visitors while the others pause.
            await process.ask(m.Ping).addTimeout(ANSWER_SECONDS, self._clock)
            others = [one for one in self._processes() if one is not process]
            paused = [one.ask(m.Pause).addTimeout(ANSWER_SECONDS, self._clock) for one in others]
            results = await DeferredList(paused, consumeErrors=True)
            if all(success for success, _ in results):
                await process.ask(m.Probe).addTimeout(ANSWER_SECONDS, self._clock)
        except OodError as error:
            return error.message
        except TimeoutError:
            pass
        finally:
            for other in others:
                other.send(m.Resume())
        return ""

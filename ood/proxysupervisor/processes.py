"""Keeps the desired number of proxy processes running, replacing any that exit or hang."""

from __future__ import annotations

import itertools
import os
import socket
from collections.abc import Callable, Iterator
from typing import Any, Protocol

import msgspec
import psutil
from twisted.internet.defer import Deferred, DeferredList
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from ood.common.clock import PeriodicCall
from ood.errors import Remedy, StartupError, WorkerError
from ood.model.monitoring.findings import Finding, app_fault
from ood.net.link import MessageLink
from ood.proxy.ipc import messages as m
from ood.proxy.ipc.state import ProxyState, Update
from ood.proxysupervisor.helper import ForkServer

CHECK_SECONDS = 1.0
"""Interval between hang checks; a proxy process reports something each second."""
MISSED_CHECKS_MAX = 10
"""Consecutive silent checks after which a proxy process counts as hung.

Not a duration: a service that was stalled itself, by a slow disk for example, hasn't read what its
proxy processes sent meanwhile.
"""
UPTIME_SECONDS_MIN = 5.0
"""A proxy process that exits sooner than this has failed to start, so its successor is delayed."""
RESTART_DELAY_SECONDS = 1.0
"""Delay before a proxy process that died young, or couldn't be forked, is replaced."""
STALL_DELAY_FACTOR = 5
"""A fork blocks the service while the helper hangs; the next try waits this many times as long."""
DEFAULT_COUNT_MAX = 4
"""Default limit for the number of proxy processes: most apps' workers need the other processors
more.
"""
SMALL_MACHINE_BYTES = 1_000_000_000
"""A machine with less memory has one proxy process by default."""


class ProxyProcess:
    """The service's handle on one proxy process.

    :ivar number: unique number, also among earlier proxy processes.
    :ivar kill: kills the process.
    :ivar send: sends the process a message.
    :ivar started: when it was started.
    :ivar missed_checks: hang checks since its last message.
    :ivar up: whether the process has sent its first message.
    :ivar draining: whether it was asked to end.
    :ivar served: whether the process has ever passed a probe of all public ports.
    :ivar probe_error: why the last probe failed; empty if it passed.
    :ivar ended: fires when it has exited.
    """

    def __init__(
        self,
        number: int,
        link: MessageLink[m.ToProxy, m.FromProxy],
        kill: Callable[[], None],
        now: float,
    ) -> None:
        self.number = number
        self.send = link.send
        self.kill = kill
        self.started = now
        self.missed_checks = 0
        self.up = self.draining = self.served = False
        self.probe_error = ""
        self.ended: Deferred[None] = Deferred()
        self._pending: dict[int, Deferred[int]] = {}
        self._numbers = itertools.count(1)

    def ask(self, request: Callable[..., m.ToProxy], *more: str) -> Deferred[None]:
        """Send a request; return a Deferred for the proxy process's answer.

        :param request: makes the message from a number and ``more``.
        """
        return self.ask_status(request, *more).addCallback(lambda _: None)

    def ask_status(self, request: Callable[..., m.ToProxy], *more: object) -> Deferred[int]:
        """Like :meth:`ask`, but fire with the HTTP status in the answer."""
        number = next(self._numbers)
        waiting: Deferred[int] = Deferred()
        self._pending[number] = waiting
        self.send(request(number, *more))
        return waiting

    def answered(self, done: m.Done) -> None:
        waiting = self._pending.pop(done.number, None)
        if waiting is not None and not waiting.called:
            if done.error:
                waiting.errback(WorkerError(done.error, done.hint))
            else:
                waiting.callback(done.status)

    def gone(self) -> None:
        """Handle the proxy process's exit."""
        for number in [*self._pending]:
            self.answered(m.Done(number, "the proxy process has exited"))
        self.ended.callback(None)


class ProxyProcessOwner(Protocol):
    """The callbacks for a proxy process's start, messages and exit."""

    def greet(self, process: ProxyProcess) -> None:
        """Send a new proxy process the whole state."""

    def received(self, process: ProxyProcess, message: m.FromProxy) -> None: ...

    def gone(self, process: ProxyProcess) -> None:
        """Called when a proxy process has exited."""


class ProxyProcesses:
    """Keeps the desired number of proxy processes running, replacing any that exit or hang.

    :param launch: forks a proxy process.
    :param owner: notified of each process's start, messages and exit.
    :ivar begin: the startup parameters for each process; its number is filled in.
    """

    log = Logger()

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        launch: ForkServer,
        begin: m.Begin,
        owner: ProxyProcessOwner,
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._launch = launch
        self.begin = begin
        self._owner = owner
        self._numbers = itertools.count(1)
        self._turns = itertools.count()
        self._processes: dict[int, ProxyProcess] = {}
        self._wanted = 0
        self._failed = False
        self._checks = PeriodicCall(clock, CHECK_SECONDS, self._kill_hung)
        self._restart_delay: IDelayedCall | None = None

    def __iter__(self) -> Iterator[ProxyProcess]:
        return iter([*self._processes.values()])

    def next(self) -> ProxyProcess | None:
        """Return the next proxy process in round-robin order."""
        processes = self.accepting()
        return processes[next(self._turns) % len(processes)] if processes else None

    def first(self) -> ProxyProcess | None:
        """Return the proxy process that reports events which all proxy processes detect."""
        return next(iter(self._processes.values()), None)

    def accepting(self) -> list[ProxyProcess]:
        """Return the proxy processes that accept connections."""
        return [process for process in self if not process.draining]

    def obstacle(self) -> str:
        """Return why no proxy process takes visitors' connections; empty if one does."""
        if any(process.up for process in self):
            return ""
        if self._failed:
            return "the proxy processes keep exiting"
        return "the proxy processes are starting"

    def trouble(self) -> tuple[Finding, ...]:
        """Return the obstacle, except during the first start, and any unresponsive ports."""
        obstacle = self.obstacle() if self._failed else ""
        errors = sorted(
            {process.probe_error for process in self.accepting() if process.probe_error}
        )
        causes = [f"not accepting connections: {obstacle}", *errors] if obstacle else errors
        remedy = Remedy("see ood's log", "sudo journalctl -u ood -n 50")
        return tuple(app_fault(cause, remedy, code="not_accepting") for cause in causes)

    def scale_to(self, count: int | None) -> None:
        """Set the number of proxy processes; by default as many as fit this machine."""
        if not self._wanted:
            self._checks.start()
        self._wanted = count or default_process_count()
        self._scale()

    def _scale(self) -> None:
        """Start missing proxy processes; if there are too many, drain the newest."""
        processes = self.accepting()
        if self._restart_delay is None:
            began = self._clock.seconds()
            try:
                for _ in range(self._wanted - len(processes)):
                    self._start()
            except StartupError as error:
                self.log.error("{error}", error=str(error))
                stalled = self._clock.seconds() - began
                self._restart_later(max(RESTART_DELAY_SECONDS, STALL_DELAY_FACTOR * stalled))
        for process in processes[self._wanted :]:
            self._drain(process)

    def _drain(self, process: ProxyProcess) -> None:
        process.draining = True
        for other in self:
            other.send(Update(removed={"peers": (process.number,)}))
        process.send(m.Retire())

    def replace(self, process: ProxyProcess) -> None:
        """Replace the proxy process; it ends once its clients have left."""
        self._drain(process)
        self._scale()

    def _start(self) -> None:
        number = next(self._numbers)
        ours, theirs = socket.socketpair()
        try:
            with theirs:
                kill = self._launch(theirs, msgspec.structs.replace(self.begin, number=number))
        except StartupError:
            ours.close()
            raise
        link: MessageLink[m.ToProxy, m.FromProxy] = MessageLink(
            self._reactor,
            self._clock,
            ours,
            decoder=m.FROM_PROXY,
            received=lambda message, sock: self._received(process, message, sock),
            lost=lambda: self._lost(process),
        )
        process = ProxyProcess(number, link, kill, self._clock.seconds())
        self._processes[number] = process
        link.start()
        self._owner.greet(process)
        for other in self.accepting():
            if other is not process:
                _connect_peers(process, other)

    def _received(
        self, process: ProxyProcess, message: m.FromProxy, sock: socket.socket | None
    ) -> None:
        process.missed_checks, process.up = 0, True
        if sock is not None:
            sock.close()  # proxy processes never send sockets
        if isinstance(message, m.Done):
            process.answered(message)
        else:
            self._owner.received(process, message)

    def _kill_hung(self) -> None:
        """Kill proxy processes that hang."""
        for process in self:
            process.missed_checks += 1
            if process.missed_checks > MISSED_CHECKS_MAX:
                self.log.error(
                    "proxy process {number} does not respond; replacing it", number=process.number
                )
                process.kill()

    def _lost(self, process: ProxyProcess) -> None:
        """Replace a proxy process that has exited, unless it was asked to."""
        if self._processes.pop(process.number, None) is None:
            return
        process.kill()  # it may still run, and send invalid data
        self._owner.gone(process)
        process.gone()
        if process.draining:
            return
        self.log.error(
            "proxy process {number} has exited; starting another one", number=process.number
        )
        if self._clock.seconds() - process.started >= UPTIME_SECONDS_MIN:
            self._scale()
        else:
            self._restart_later(RESTART_DELAY_SECONDS)

    def _restart_later(self, seconds: float) -> None:
        self._failed = True
        if self._restart_delay is None:
            self._restart_delay = self._clock.callLater(seconds, self._restart)

    def _restart(self) -> None:
        self._restart_delay = None
        self._scale()

    def retire(self) -> None:
        """Stop all proxy processes once their clients have left."""
        self._wanted = 0
        self._cancel()
        for process in self:
            process.draining = True
            process.send(m.Retire())

    def _cancel(self) -> None:
        self._checks.stop()
        if self._restart_delay is not None and self._restart_delay.active():
            self._restart_delay.cancel()

    async def stop(self, seconds: float) -> None:
        """Stop all proxy processes; kill those that take longer than ``seconds``."""
        self._cancel()
        processes = [*self]
        for process in processes:
            process.draining = True
            process.send(m.Stop())
        kill = self._clock.callLater(seconds, lambda: [process.kill() for process in processes])
        await DeferredList([process.ended for process in processes])
        if kill.active():
            kill.cancel()

    def close(self) -> None:
        self._launch.close()


def _connect_peers(one: ProxyProcess, other: ProxyProcess) -> None:
    """Connect two proxy processes, which share connections and caches."""
    for section in ("peers", "caches"):
        here, there = socket.socketpair()
        with here, there:
            for process, known, sock in ((one, other, here), (other, one, there)):
                state = ProxyState()
                getattr(state, section)[known.number] = None
                process.send(Update(state), sock.fileno())


def default_process_count() -> int:
    """Return the default number of proxy processes: one per CPU up to 4, or 1 below 1 GB of RAM."""
    if psutil.virtual_memory().total < SMALL_MACHINE_BYTES:
        return 1
    return min(len(os.sched_getaffinity(0)), DEFAULT_COUNT_MAX)

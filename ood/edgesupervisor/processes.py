"""Keeps the desired number of edge processes running, replacing any that exit or hang."""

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

from ood.common.clock import Periodic
from ood.edgesupervisor.helper import ForkServer
from ood.errors import StartupError, WorkerError
from ood.net.link import Link
from ood.proxy.ipc import messages as m
from ood.proxy.ipc.state import EdgeState, Update

CHECK_SECONDS = 1.0
"""Interval between hang checks; an edge reports something each second."""
MISSED_CHECKS_MAX = 10
"""Consecutive silent checks after which an edge counts as hung.

Not a duration: a service that was stalled itself, by a slow disk for example, hasn't read what its
edges sent meanwhile.
"""
UPTIME_SECONDS_MIN = 5.0
"""An edge that exits sooner than this has failed to start, so its successor is delayed."""
RESTART_DELAY_SECONDS = 1.0
"""Delay before an edge that died young, or couldn't be forked, is replaced."""
STALL_DELAY_FACTOR = 5
"""A fork blocks the service while the helper hangs; the next try waits this many times as long."""
DEFAULT_COUNT_MAX = 4
"""Default limit for the number of edges: most sites' workers need the other processors more."""
SMALL_MACHINE_BYTES = 1_000_000_000
"""A machine with less memory has one edge by default."""


class EdgeProcess:
    """The service's handle on one edge process.

    :ivar number: unique number, also among earlier edges.
    :ivar send: sends it a message.
    :ivar kill: kills it.
    :ivar started: when it was started.
    :ivar missed_checks: hang checks since its last message.
    :ivar up: whether it has sent a message.
    :ivar draining: whether it was asked to end.
    :ivar served: whether it has served visitors on every port.
    :ivar probe_error: ports that didn't respond to the last probe.
    :ivar ended: fires when it has exited.
    """

    def __init__(
        self, number: int, link: Link[m.ToEdge, m.FromEdge], kill: Callable[[], None], now: float
    ) -> None:
        self.number = number
        self.send = link.send
        self.kill = kill
        self.started = now
        self.missed_checks = 0
        self.up = self.draining = self.served = False
        self.probe_error = ""
        self.ended: Deferred[None] = Deferred()
        self._pending: dict[int, Deferred[None]] = {}
        self._numbers = itertools.count(1)

    def ask(self, request: Callable[..., m.ToEdge], *more: str) -> Deferred[None]:
        """Send a request; return a Deferred for the edge's answer.

        :param request: makes the message from a number and ``more``.
        """
        number = next(self._numbers)
        waiting: Deferred[None] = Deferred()
        self._pending[number] = waiting
        self.send(request(number, *more))
        return waiting

    def answered(self, done: m.Done) -> None:
        waiting = self._pending.pop(done.number, None)
        if waiting is not None and not waiting.called:
            if done.error:
                waiting.errback(WorkerError(done.error, done.hint))
            else:
                waiting.callback(None)

    def gone(self) -> None:
        """Handle the edge's exit."""
        for number in [*self._pending]:
            self.answered(m.Done(number, "the proxy process has exited"))
        self.ended.callback(None)


class EdgeOwner(Protocol):
    def greet(self, edge: EdgeProcess) -> None:
        """Send a new edge the whole state."""

    def received(self, edge: EdgeProcess, message: m.FromEdge) -> None: ...

    def gone(self, edge: EdgeProcess) -> None:
        """An edge has exited."""


class EdgeProcesses:
    """Supervises the edge processes.

    :ivar begin: initial message to each edge, except its number.
    """

    log = Logger()

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        launch: ForkServer,
        begin: m.Begin,
        owner: EdgeOwner,
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._launch = launch
        self.begin = begin
        self._owner = owner
        self._numbers = itertools.count(1)
        self._turns = itertools.count()
        self._edges: dict[int, EdgeProcess] = {}
        self._wanted = 0
        self._failed = False
        self._checks = Periodic(clock, CHECK_SECONDS, self._kill_hung)
        self._restart_delay: IDelayedCall | None = None

    def __iter__(self) -> Iterator[EdgeProcess]:
        return iter([*self._edges.values()])

    def next(self) -> EdgeProcess | None:
        """Return the next edge in round-robin order."""
        edges = self.accepting()
        return edges[next(self._turns) % len(edges)] if edges else None

    def first(self) -> EdgeProcess | None:
        """Return the edge that reports events which all edges detect."""
        return next(iter(self._edges.values()), None)

    def accepting(self) -> list[EdgeProcess]:
        """Return the edges that accept connections."""
        return [edge for edge in self if not edge.draining]

    def obstacle(self) -> str:
        """Return why no edge takes visitors' connections; empty if one does."""
        if any(edge.up for edge in self):
            return ""
        if self._failed:
            return "the proxy processes keep exiting"
        return "the proxy processes are starting"

    def trouble(self) -> tuple[str, ...]:
        """Return the obstacle, except during the first start, and any unresponsive ports."""
        obstacle = self.obstacle() if self._failed else ""
        errors = sorted({edge.probe_error for edge in self.accepting() if edge.probe_error})
        return (f"not accepting connections: {obstacle}", *errors) if obstacle else tuple(errors)

    def scale_to(self, count: int | None) -> None:
        """Set the number of edges; by default as many as fit this machine."""
        if not self._wanted:
            self._checks.start()
        self._wanted = count or default_count()
        self._scale()

    def _scale(self) -> None:
        """Start missing edges; if there are too many, the newest ones accept no new clients."""
        edges = self.accepting()
        if self._restart_delay is None:
            began = self._clock.seconds()
            try:
                for _ in range(self._wanted - len(edges)):
                    self._start()
            except StartupError as error:
                self.log.error("{error}", error=str(error))
                stalled = self._clock.seconds() - began
                self._restart_later(max(RESTART_DELAY_SECONDS, STALL_DELAY_FACTOR * stalled))
        for edge in edges[self._wanted :]:
            self._drain(edge)

    def _drain(self, edge: EdgeProcess) -> None:
        edge.draining = True
        for other in self:
            other.send(Update(removed={"peers": (edge.number,)}))
        edge.send(m.Retire())

    def replace(self, edge: EdgeProcess) -> None:
        """Replace the edge; it ends once its clients have left."""
        self._drain(edge)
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
        link: Link[m.ToEdge, m.FromEdge] = Link(
            self._reactor,
            self._clock,
            ours,
            decoder=m.FROM_EDGE,
            received=lambda message, sock: self._received(edge, message, sock),
            lost=lambda: self._lost(edge),
        )
        edge = EdgeProcess(number, link, kill, self._clock.seconds())
        self._edges[number] = edge
        link.start()
        self._owner.greet(edge)
        for other in self.accepting():
            if other is not edge:
                _connect_peers(edge, other)

    def _received(self, edge: EdgeProcess, message: m.FromEdge, sock: socket.socket | None) -> None:
        edge.missed_checks, edge.up = 0, True
        if sock is not None:
            sock.close()  # edges never send sockets
        if isinstance(message, m.Done):
            edge.answered(message)
        else:
            self._owner.received(edge, message)

    def _kill_hung(self) -> None:
        """Kill edges that hang."""
        for edge in self:
            edge.missed_checks += 1
            if edge.missed_checks > MISSED_CHECKS_MAX:
                self.log.error(
                    "proxy process {number} does not respond; replacing it", number=edge.number
                )
                edge.kill()

    def _lost(self, edge: EdgeProcess) -> None:
        """Replace an edge that has exited, unless it was asked to."""
        if self._edges.pop(edge.number, None) is None:
            return
        edge.kill()  # it may still run, and send invalid data
        self._owner.gone(edge)
        edge.gone()
        if edge.draining:
            return
        self.log.error(
            "proxy process {number} has exited; starting another one", number=edge.number
        )
        if self._clock.seconds() - edge.started >= UPTIME_SECONDS_MIN:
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
        """Stop all edges once their clients have left."""
        self._wanted = 0
        self._cancel()
        for edge in self:
            edge.draining = True
            edge.send(m.Retire())

    def _cancel(self) -> None:
        self._checks.stop()
        if self._restart_delay is not None and self._restart_delay.active():
            self._restart_delay.cancel()

    async def stop(self, seconds: float) -> None:
        """Stop all edges; kill those that take longer than ``seconds``."""
        self._cancel()
        edges = [*self]
        for edge in edges:
            edge.draining = True
            edge.send(m.Stop())
        kill = self._clock.callLater(seconds, lambda: [edge.kill() for edge in edges])
        await DeferredList([edge.ended for edge in edges])
        if kill.active():
            kill.cancel()

    def close(self) -> None:
        self._launch.close()


def _connect_peers(one: EdgeProcess, other: EdgeProcess) -> None:
    """Connect two edges, which share connections and caches."""
    for section in ("peers", "caches"):
        here, there = socket.socketpair()
        with here, there:
            for edge, known, sock in ((one, other, here), (other, one, there)):
                state = EdgeState()
                getattr(state, section)[known.number] = None
                edge.send(Update(state), sock.fileno())


def default_count() -> int:
    """Return the default number of edges for this machine."""
    if psutil.virtual_memory().total < SMALL_MACHINE_BYTES:
        return 1
    return min(len(os.sched_getaffinity(0)), DEFAULT_COUNT_MAX)

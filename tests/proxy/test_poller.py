"""The poller nested in the reactor delivers each event to the right descriptor only."""

from __future__ import annotations

import socket

from twisted.internet.interfaces import IReactorFDSet
from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactor
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from ood.proxy.connections import (
    BUSY_EVENTS,
    EVENTS_PER_TURN,
    NEVER,
    ROUNDS_PER_TURN,
    TICK_SECONDS,
    ConnectionRegistry,
    NestedPoller,
)


class Watched:
    """A descriptor that records its callbacks."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.told: list[str] = []
        self.error: Exception | None = None

    def fileno(self) -> int:
        return self.sock.fileno()

    def logPrefix(self) -> str:
        return "watched"

    def doRead(self) -> None:
        self.told.append("read")
        if self.error is not None:
            raise self.error

    def doWrite(self) -> None:
        self.told.append("write")

    def connectionLost(self, reason: Failure) -> None:
        self.told.append("lost")


class Broken(Watched):
    """A descriptor whose ``doWrite`` fails."""

    def doWrite(self) -> None:
        raise ValueError("broken")


class Asking(Watched):
    """A descriptor that calls ``soon`` for other descriptors when it reads."""

    def __init__(self, sock: socket.socket, poller: NestedPoller, *writers: Watched) -> None:
        super().__init__(sock)
        self.answers: list[bool] = []
        self._poller = poller
        self._writers = writers

    def doRead(self) -> None:
        self.answers += [self._poller.write_after_batch(one) for one in self._writers]


class Echo(Watched):
    """A descriptor that stays readable: its peer sends a byte for each one read."""

    def __init__(self, sock: socket.socket, peer: socket.socket) -> None:
        super().__init__(sock)
        self._peer = peer

    def doRead(self) -> None:
        super().doRead()
        self.sock.recv(1)
        self._peer.send(b"x")


class PollerTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.reactor = MemoryReactor()
        self.poller = NestedPoller(self.reactor)
        self.poller.start()
        self.ours, self.theirs = socket.socketpair()
        self.addCleanup(self.ours.close)
        self.addCleanup(self.theirs.close)
        self.addCleanup(self.poller.stop)
        self.watched = Watched(self.ours)

    def turn(self) -> list[str]:
        """Run one turn and return the watched descriptor's callbacks."""
        self.poller.doRead()
        told, self.watched.told = self.watched.told, []
        return told

    def test_poller_provides_the_reactor_interface(self) -> None:
        """The poller provides ``IReactorFDSet``."""
        verifyObject(IReactorFDSet, self.poller)

    def test_polling_is_level_triggered(self) -> None:
        """Polling is level-triggered: ``doRead`` repeats while data is waiting, until removal."""
        self.poller.addReader(self.watched)
        self.assertEqual(self.turn(), [])
        self.theirs.send(b"x")
        self.assertEqual(self.turn() + self.turn(), ["read", "read"])
        self.poller.removeReader(self.watched)
        self.assertEqual(self.turn(), [])

    def test_readers_and_writers_are_registered_independently(self) -> None:
        self.poller.addWriter(self.watched)
        self.poller.addReader(self.watched)
        self.poller.addReader(self.watched)
        self.theirs.send(b"x")
        self.assertEqual(self.turn(), ["read", "write"])
        self.poller.removeReader(self.watched)
        self.assertEqual(self.turn(), ["write"])
        self.assertEqual(self.poller.getReaders(), [])
        self.poller.removeWriter(self.watched)
        self.poller.removeWriter(self.watched)
        self.assertEqual(self.turn(), [])

    def test_hang_up_is_delivered_to_a_writer(self) -> None:
        """A hang-up is delivered to a descriptor that is only registered for writing."""
        self.poller.addWriter(self.watched)
        self.theirs.close()
        self.assertIn("write", self.turn())

    def test_error_disconnects_only_its_descriptor(self) -> None:
        """An error in one descriptor is logged and disconnects only that descriptor."""
        other_ours, other_theirs = socket.socketpair()
        self.addCleanup(other_ours.close)
        self.addCleanup(other_theirs.close)
        other = Watched(other_ours)
        self.watched.error = RuntimeError("broken")
        for watched, peer in ((self.watched, self.theirs), (other, other_theirs)):
            self.poller.addReader(watched)
            peer.send(b"x")
        self.assertEqual(self.turn(), ["read", "lost"])
        self.assertEqual(other.told, ["read"])
        self.assertEqual(len(self.flushLoggedErrors(RuntimeError)), 1)

    def test_number_used_again(self) -> None:
        """A closed descriptor's pending event is not delivered to a new one with its number."""
        other_ours, other_theirs = socket.socketpair()
        self.addCleanup(other_theirs.close)
        fresh_ours, fresh_theirs = socket.socketpair()
        self.addCleanup(fresh_theirs.close)
        first, second = Watched(self.ours), Watched(other_ours)
        number = second.fileno()
        replaced: list[Watched] = []

        def replace(closed: Watched) -> None:
            self.poller.removeReader(closed)
            closed.sock.close()
            fresh = Watched(fresh_ours.dup() if fresh_ours.fileno() != number else fresh_ours)
            replaced.append(fresh)
            self.poller.addReader(fresh)

        for one, other in ((first, second), (second, first)):
            one.doRead = lambda other=other: replaced or replace(other)  # type: ignore[method-assign]
        self.poller.addReader(first)
        self.poller.addReader(second)
        self.theirs.send(b"x")
        other_theirs.send(b"x")
        self.poller.doRead()
        (fresh,) = replaced
        self.addCleanup(fresh.sock.close)
        self.addCleanup(fresh_ours.close)
        self.assertEqual(fresh.told, [])

    def test_scheduled_write_runs_after_the_current_batch(self) -> None:
        """A write scheduled with ``soon`` runs after the current batch of events."""
        self.assertFalse(self.poller.write_after_batch(self.watched))
        other = Asking(self.theirs, self.poller, self.watched)
        for one in (other, self.watched):
            self.poller.addReader(one)
        self.ours.send(b"x")
        self.theirs.send(b"x")
        self.assertEqual(["read", "write"], self.turn())
        self.assertEqual([True], other.answers)
        self.assertFalse(self.poller.write_after_batch(self.watched))
        self.ours.recv(1)
        self.theirs.recv(1)
        self.assertEqual([], self.turn())

    def test_error_in_a_scheduled_write_disconnects_only_its_descriptor(self) -> None:
        broken = Broken(self.theirs)
        self.poller.addReader(Asking(self.theirs, self.poller, broken, self.watched))
        self.ours.send(b"x")
        self.assertEqual(["write"], self.turn())
        self.assertEqual(["lost"], broken.told)
        self.assertEqual(1, len(self.flushLoggedErrors(ValueError)))

    def crowd(self, size: int) -> list[Echo]:
        """Register ``size`` readable descriptors."""
        crowd = []
        for _ in range(size):
            ours, theirs = socket.socketpair()
            self.addCleanup(ours.close)
            self.addCleanup(theirs.close)
            crowd.append(Echo(ours, theirs))
            self.poller.addReader(crowd[-1])
            theirs.send(b"x")
        return crowd

    def test_busy_poller_polls_again_in_the_same_turn(self) -> None:
        """Under load, the poller polls again in the same turn, up to a limit."""
        crowd = self.crowd(BUSY_EVENTS)
        self.poller.doRead()
        for one in crowd:
            self.assertEqual(["read"] * ROUNDS_PER_TURN, one.told)

    def test_events_per_turn_are_limited(self) -> None:
        """Events per turn are limited, so the reactor's other descriptors aren't starved."""
        crowd = self.crowd(EVENTS_PER_TURN // 2 - 1)
        self.poller.doRead()
        self.assertEqual(EVENTS_PER_TURN, sum(len(one.told) for one in crowd))

    def test_idle_poller_returns_after_one_round(self) -> None:
        """Under light load, the poller returns to the reactor after one round."""
        crowd = self.crowd(BUSY_EVENTS - 1)
        self.poller.doRead()
        for one in crowd:
            self.assertEqual(["read"], one.told)

    def test_stop_when_busy(self) -> None:
        """A callback can stop the poller."""
        crowd = self.crowd(BUSY_EVENTS)
        crowd[0].doRead = self.poller.stop  # type: ignore[method-assign]
        self.poller.doRead()
        self.assertEqual([], self.poller.getReaders())

    def test_stopping_leaves_the_reactor_and_drops_all_descriptors(self) -> None:
        """Stopping removes the poller from the reactor and drops all descriptors."""
        self.poller.addReader(self.watched)
        self.poller.stop()
        self.poller.stop()
        self.assertEqual(self.reactor.getReaders(), [])
        self.assertEqual(self.poller.getReaders(), [])


class RegistryTests(SynchronousTestCase):
    def test_member_added_during_a_tick_starts_no_second_timer(self) -> None:
        clock = Clock()
        registry = ConnectionRegistry(clock)

        class Member:
            def __init__(self, deadline: float) -> None:
                self.deadline = deadline

            def expired(self) -> None:
                registry.discard(self)
                registry.add(Member(NEVER))

        registry.add(Member(0))
        clock.advance(TICK_SECONDS)
        self.assertEqual([NEVER], [member.deadline for member in registry])
        self.assertEqual(1, len(clock.getDelayedCalls()))

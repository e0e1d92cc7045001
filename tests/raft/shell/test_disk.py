"""Nodes on slow and failing disks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from twisted.internet.defer import Deferred, fail
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.raft.core.types import Entry, HardState, Identity, Role, Snapshot
from ood.raft.errors import StoppedError, StorageError
from ood.raft.events import RoleChanged, Stopped
from ood.raft.log import GatheringLog
from ood.raft.memory import MemoryPersistence
from ood.raft.wal import Wal
from ood.testing.raft_cluster import MemoryCluster
from ood.testing.raft_files import MemoryFiles
from tests.raft.storage.test_wal_crash import WHO, entry, snapshot


class SlowDisk(MemoryPersistence):
    """Delays every save.

    :ivar seconds: duration of a save.
    :ivar broken: whether saves fail.
    """

    def __init__(self, clock: Clock) -> None:
        super().__init__()
        self.clock = clock
        self.seconds = 0.0
        self.broken = False
        self.tries = 0
        self._free = 0.0

    def _later(self, done: Deferred[None]) -> Deferred[None]:
        self.tries += 1
        if self.broken:
            return fail(OSError(5, "Input/output error"))
        slow: Deferred[None] = Deferred()
        self._free = max(self._free, self.clock.seconds()) + self.seconds
        self.clock.callLater(self._free - self.clock.seconds(), slow.callback, None)
        return slow

    def save_meta(self, identity: Identity, hard_state: HardState) -> Deferred[None]:
        return self._later(super().save_meta(identity, hard_state))

    def truncate(self, index: int) -> Deferred[None]:
        return self._later(super().truncate(index))

    def append(self, entries: Sequence[Entry]) -> Deferred[None]:
        return self._later(super().append(entries))

    def snapshot(self, snapshot: Snapshot, reset: bool = False) -> Deferred[None]:
        return self._later(super().snapshot(snapshot, reset))


class DiskTests(SynchronousTestCase):
    """A slow disk delays commands but not heartbeats; a broken one stops the node."""

    def setUp(self) -> None:
        self.cluster = MemoryCluster()
        self.disks = {id: SlowDisk(self.cluster.clock) for id in "abc"}
        self.cluster.stores.update(self.disks)
        self.cluster.start("a", "b", "c")
        self.addCleanup(self.cluster.stop)
        leader = self.cluster.leader()
        assert leader is not None
        self.leader = leader

    def test_heartbeats_go_on(self) -> None:
        """A leader whose saves take three seconds stays leader and completes the command."""
        for disk in self.disks.values():
            disk.seconds = 3.0
        term = self.leader.stats().status.term
        done = self.leader.command(b"x", timeout=60)
        self.cluster.pass_time(2.5)
        self.assertNoResult(done)
        self.assertEqual(self.cluster.result(done), 1)
        self.assertEqual(self.leader.stats().status.term, term)

    def test_slow_disk_delays_only_its_own_node(self) -> None:
        """A single slow disk delays only its own node, even if that is the leader."""
        self.disks[self.leader.id].seconds = 5.0
        index = self.leader.stats().status.last_index + 1
        done = self.leader.command(b"x")
        self.cluster.pass_time(1)
        for node in self.cluster.nodes.values():
            self.assertEqual(node.stats().status.applied >= index, node is not self.leader)
        self.assertEqual(self.cluster.result(done), 1)

    def test_failed_save_stops_only_that_node(self) -> None:
        """A failed save stops the node without a retry; the others continue."""
        disk = self.disks[self.leader.id]
        seen: list[object] = []
        self.leader.subscribe(seen.append)
        disk.broken = True
        done = self.leader.command(b"x")
        self.cluster.pass_time(0.1)
        self.failureResultOf(done, StoppedError)
        self.assertIn("Input/output error", self.leader.stopped)
        self.assertIn(Stopped(self.leader.stopped), seen)
        tries = disk.tries
        self.cluster.pass_time(5)
        self.assertEqual(disk.tries, tries)
        self.cluster.until(lambda: self.cluster.leader() is not None)
        new = self.cluster.leader()
        assert new is not None
        self.cluster.result(new.command(b"y"))
        self.failureResultOf(self.leader.read(), StoppedError)

    def test_log_that_can_not_be_closed(self) -> None:
        """Stopping completes and reports the error if the log can't be closed."""
        seen: list[object] = []
        self.leader.subscribe(seen.append)
        self.patch(self.disks[self.leader.id], "close", lambda: fail(OSError(5, "EIO")))
        first, second = self.leader.stop(), self.leader.stop()
        self.failureResultOf(first, OSError)
        self.successResultOf(second)
        self.assertEqual(seen[-1], Stopped(""))

    def test_no_vote_before_it_is_durable(self) -> None:
        for disk in self.disks.values():
            disk.seconds = 0.2
        followers = [node for node in self.cluster.nodes.values() if node is not self.leader]
        when: dict[Role, float] = {}

        def note(event: object) -> None:
            if isinstance(event, RoleChanged):
                when[event.role] = self.cluster.clock.seconds()

        for node in followers:
            node.subscribe(note)
        self.cluster.result(self.leader.stop())
        self.cluster.until(lambda: Role.LEADER in when)
        # The candidate's own vote, then the voter's.
        self.assertGreaterEqual(when[Role.LEADER] - when[Role.CANDIDATE], 0.4)


class GatheringTests(SynchronousTestCase):
    """Requests that arrive during a write are combined into the next one."""

    def setUp(self) -> None:
        self.files = MemoryFiles()
        self.jobs: list[tuple[Any, Deferred[Any]]] = []
        self.log = GatheringLog(Wal(self.files), self.run_later, self.run_later)
        loading = self.log.load_state()
        self.do_all()
        self.successResultOf(loading)
        meta = self.log.save_meta(WHO, HardState(1, None))
        self.do_all()
        self.successResultOf(meta)

    def run_later(self, function: Any) -> Deferred[Any]:
        done: Deferred[Any] = Deferred()
        self.jobs.append((function, done))
        return done

    def do_one(self) -> None:
        function, done = self.jobs.pop(0)
        try:
            result = function()
        except Exception as error:
            done.errback(error)
        else:
            done.callback(result)

    def do_all(self) -> None:
        while self.jobs:
            self.do_one()

    def test_appends_during_a_write_cost_one_more_sync(self) -> None:
        first = self.log.append([entry(1, 1)])
        self.do_one()
        second = self.log.append([entry(2, 1)])
        before = self.files.steps.count("sync")
        rest = [self.log.append([entry(index, 1)]) for index in range(3, 103)]
        self.do_all()
        for done in (first, second, *rest):
            self.successResultOf(done)
        self.assertEqual(self.files.steps.count("sync") - before, 2)

    def test_nothing_fires_early(self) -> None:
        """A Deferred fires only after its own write."""
        first = self.log.append([entry(1, 1)])
        second = self.log.append([entry(2, 1)])
        self.do_one()
        self.successResultOf(first)
        self.assertNoResult(second)
        self.do_one()
        self.successResultOf(second)

    def test_failure_is_final(self) -> None:
        """After a failed sync, pending and later saves fail without being tried."""
        step = len(self.files.steps)
        self.files.fail_at = {step + offset: OSError(5, "EIO") for offset in range(3)}
        waiting = [self.log.append([entry(index, 1)]) for index in (1, 2)]
        self.do_all()
        for done in waiting:
            self.failureResultOf(done, StorageError)
        steps = len(self.files.steps)
        self.failureResultOf(self.log.append([entry(3, 1)]), StorageError)
        self.do_all()
        self.assertEqual(len(self.files.steps), steps)

    def test_failed_snapshot_file(self) -> None:
        """The log continues if a snapshot can't be written."""
        done = self.log.append([entry(index, 1) for index in range(1, 5)])
        self.do_all()
        self.successResultOf(done)
        self.files.fail_at = {len(self.files.steps): OSError(28, "No space left on device")}
        taken = self.log.snapshot(snapshot(3, 1))
        self.do_all()
        self.failureResultOf(taken, StorageError)
        more = self.log.append([entry(5, 1)])
        self.do_all()
        self.successResultOf(more)

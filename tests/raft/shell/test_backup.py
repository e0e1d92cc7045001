"""New clusters from backups and from a surviving member's disk."""

from __future__ import annotations

from pathlib import Path

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase, TestCase

from ood.raft import Node, RaftError
from ood.raft.backup import restore, salvage
from ood.raft.log import WalPersistence
from ood.raft.memory import MemoryPersistence
from ood.testing.raft_cluster import ListMachine, MemoryCluster


class BackupTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.old = MemoryCluster()
        self.addCleanup(self.old.stop)
        self.nodes = self.old.start("a", "b", "c")
        for number in range(3):
            self.old.result(self.nodes[0].command(b"%d" % number))

    def heirs(self, backup: bytes, *ids: str) -> MemoryCluster:
        """Start a new cluster from a backup."""
        new = MemoryCluster()
        self.addCleanup(new.stop)
        for id in ids:
            new.stores[id] = MemoryPersistence()
            work = restore(new.stores[id], backup, id=id, cluster="test", members=ids)
            self.successResultOf(Deferred.fromCoroutine(work))
        new.start(*ids)
        return new

    def test_restored_member_leads_alone_and_others_can_join(self) -> None:
        new = self.heirs(self.old.result(self.nodes[1].backup()), "x")
        self.assertEqual(new.result(new.nodes["x"].command(b"more")), 4)
        new.result(new.node("y", bootstrap=False).start())
        new.result(new.nodes["x"].join("y"))
        new.until(lambda: len(new.nodes["y"].machine.commands) == 4)  # type: ignore[attr-defined]

    def test_several_members_can_be_restored_from_the_same_backup(self) -> None:
        new = self.heirs(self.old.result(self.nodes[1].backup()), "x", "y", "z")
        self.assertEqual(new.result(new.nodes["y"].command(b"more")), 4)

    def test_store_of_one_member_is_enough_for_a_new_cluster(self) -> None:
        self.old.until(
            lambda: all(len(node.machine.commands) == 3 for node in self.nodes)  # type: ignore[attr-defined]
        )
        self.old.result(self.nodes[2].snapshot())
        self.old.result(self.nodes[0].command(b"after"))
        self.old.until(lambda: len(self.nodes[2].machine.commands) == 4)  # type: ignore[attr-defined]
        self.old.stop()
        machine = ListMachine()
        work = Deferred.fromCoroutine(salvage(self.old.stores["c"], machine))
        new = self.heirs(self.successResultOf(work), "x")
        self.assertEqual(machine.commands, [b"0", b"1", b"2", b"after"])
        self.assertEqual(new.result(new.nodes["x"].command(b"more")), 5)

    def test_a_store_in_use(self) -> None:
        """A store with a member's log can't be overwritten by a backup."""
        work = restore(self.old.stores["a"], b"", id="a", cluster="test")
        failure = self.failureResultOf(Deferred.fromCoroutine(work), RaftError)
        self.assertIn("holds a member's log already", str(failure.value))


class DiskTests(TestCase):
    async def _round(self) -> None:
        directory = Path(self.mktemp())
        machine = ListMachine()
        machine.commands = [b"old"]
        store = WalPersistence(directory, reactor)  # type: ignore[arg-type]
        await restore(store, machine.snapshot(), id="x", cluster="new")
        heir = ListMachine()
        store = WalPersistence(directory, reactor)  # type: ignore[arg-type]
        node = Node("x", "new", None, store, machine=heir)
        await node.start()
        try:
            self.assertEqual(await node.command(b"new"), 2)
        finally:
            await node.stop()
        found = ListMachine()
        store = WalPersistence(directory, reactor)  # type: ignore[arg-type]
        await salvage(store, found)
        self.assertEqual(found.commands, [b"old", b"new"])

    def test_restored_directory_can_be_started_and_salvaged_again(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self._round())

"""The core through :class:`RawNode`, as a driver uses it."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.raft.core import configuration as configurations
from ood.raft.core.errors import (
    BusyError,
    ChangeError,
    CorruptLogError,
    NotLeaderError,
    WrongLogError,
)
from ood.raft.core.node import RawNode
from ood.raft.core.types import (
    Append,
    AppendReply,
    Configuration,
    Entry,
    EntryKind,
    HardState,
    Heartbeat,
    Identity,
    Options,
    Role,
    Snapshot,
    SnapshotChunk,
    SnapshotMetadata,
    SnapshotReply,
    SoftState,
    Stored,
)

VOTERS = Configuration(voters=frozenset("abc"))


def _node(
    stored: Stored | None = None,
    incarnation: str = "a.1",
    bootstrap: Configuration | None = VOTERS,
    options: Options | None = None,
) -> RawNode:
    return RawNode(
        Identity("cluster", "a", incarnation),
        bootstrap=bootstrap,
        stored=stored or Stored(),
        jitter=lambda n: n - 1,
        options=options,
    )


def _alone(options: Options | None = None) -> RawNode:
    """Return the settled leader of a cluster of one."""
    node = _node(bootstrap=Configuration(voters=frozenset("a")), options=options)
    node.campaign()
    _settle(node)
    return node


def _settle(node: RawNode) -> list[Entry]:
    """Process all Readies with an instant disk; return the committed entries."""
    applied: list[Entry] = []
    while node.has_ready():
        ready = node.ready()
        node.advance()
        if ready.token is not None:
            node.persisted(ready.token)
        applied.extend(ready.committed)
        if ready.committed:
            node.applied(ready.committed[-1].index)
    return applied


class StartTests(SynchronousTestCase):
    def test_first_members_begin_alike(self) -> None:
        """The first Ready saves the same entry on every first member."""
        ready = _node().ready()
        self.assertEqual([(e.index, e.term, e.kind) for e in ready.entries], [(1, 1, 1)])
        self.assertEqual(configurations.decode(ready.entries[0].data), VOTERS)
        self.assertTrue(ready.must_sync)

    def test_bootstrap_counts_only_once(self) -> None:
        """Stored state takes precedence over the bootstrap configuration."""
        entries = [Entry(1, 1, EntryKind.CONFIGURATION, configurations.encode(VOTERS))]
        other = Configuration(voters=frozenset("xyz"))
        node = _node(Stored(HardState(3, "b"), None, entries), bootstrap=other)
        self.assertEqual(node.configuration, VOTERS)
        status = node.status()
        self.assertEqual((status.term, status.vote), (3, "b"))

    def test_interrupted_first_start(self) -> None:
        """A crash that kept only term and identity doesn't prevent another first configuration."""
        alone = Configuration(voters=frozenset("a"))
        identity = _node(bootstrap=alone).identity
        node = RawNode(
            identity, bootstrap=VOTERS, stored=Stored(HardState(1)), jitter=lambda n: n - 1
        )
        self.assertEqual(node.configuration, VOTERS)
        self.assertEqual(node.identity, _node().identity)

    def test_log_without_origin(self) -> None:
        """Logs from before origins existed share one origin, even if their first entries differ."""
        origins = set()
        for voters in ("abc", "ab", "a"):
            first = configurations.encode(Configuration(voters=frozenset(voters)))
            entries = [Entry(1, 1, EntryKind.CONFIGURATION, first), Entry(2, 2, EntryKind.NOOP)]
            stored = Stored(HardState(2), None, entries)
            origins.add(_node(stored, bootstrap=None).identity.origin)
        self.assertEqual(len(origins), 1)
        with self.assertRaises(WrongLogError):
            _node(stored)

    def test_member_that_has_voted_refuses_to_start_with_an_empty_log(self) -> None:
        with self.assertRaisesRegex(CorruptLogError, "part in term 5, but its log is empty"):
            _node(Stored(HardState(5, "b")))

    def test_without_a_configuration_it_waits(self) -> None:
        """A node without a configuration never campaigns."""
        node = _node(bootstrap=None)
        node.tick(1000)
        node.campaign()
        self.assertIs(node.status().role, Role.FOLLOWER)

    def test_a_new_disk_does_not_campaign(self) -> None:
        """A member doesn't campaign if the configuration names another incarnation of it."""
        known = Configuration(voters=frozenset("abc"), incarnations={"a": "a.1"})
        entries = [Entry(1, 1, EntryKind.CONFIGURATION, configurations.encode(known))]
        for incarnation, role in (("a.1", Role.PRE_CANDIDATE), ("a.2", Role.FOLLOWER)):
            node = _node(Stored(HardState(1), None, entries), incarnation)
            node.campaign()
            self.assertIs(node.status().role, role)

    def test_a_commit_mark_beyond_the_log(self) -> None:
        """A commit index beyond the log commits nothing."""
        entries = [Entry(1, 1, EntryKind.CONFIGURATION, configurations.encode(VOTERS))]
        node = _node(Stored(HardState(1, None, 9), None, entries))
        self.assertEqual(node.status().commit, 1)
        self.assertEqual([e.index for e in _settle(node)], [1])


class SnapshotTests(SynchronousTestCase):
    def test_the_newest_stays(self) -> None:
        """An older snapshot that finishes late is ignored."""
        node = _alone()
        for _ in range(3):
            node.propose(b"x")
        _settle(node)
        old, new = (Snapshot(node.snapshot_metadata(index), b"") for index in (3, 5))
        self.assertEqual(node.snapshot_taken(new, keep=1), 5)
        self.assertEqual(node.snapshot_taken(old), 5)
        node.add_member("b", voter=False)
        (probe,) = node.ready().messages
        node.advance()
        node.step(AppendReply("b", "a", probe.term, probe.previous_index, rejected=True))
        (chunk,) = node.ready().messages
        self.assertEqual(chunk.metadata, new.metadata)

    def test_what_is_committed_needs_no_snapshot(self) -> None:
        """A snapshot of committed entries changes nothing, and later entries stay."""
        node = _node()
        _settle(node)
        entries = tuple(Entry(index, 2) for index in (2, 3, 4))
        node.step(Append("b", "a", 2, 1, 1, 4, entries))
        _settle(node)
        node.step(SnapshotChunk("b", "a", 2, SnapshotMetadata(3, 2, VOTERS), 0, 4, b"1111"))
        self.assertIsNone(node.ready().snapshot)
        self.assertEqual(node.status().last_index, 4)

    def test_chunks_of_two_leaders(self) -> None:
        """Chunks from different leaders are not combined."""
        node = _node()
        _settle(node)
        metadata = SnapshotMetadata(5, 2, VOTERS)
        node.step(SnapshotChunk("b", "a", 2, metadata, 0, 8, b"1111"))
        node.step(SnapshotChunk("c", "a", 3, metadata, 4, 8, b"2222"))
        ready = node.ready()
        self.assertIsNone(ready.snapshot)
        asked = (*ready.messages, *ready.messages_after)[-1]
        self.assertEqual(asked, SnapshotReply("a", "c", 3, 5, 0))


class ReadyTests(SynchronousTestCase):
    """The contract in :mod:`ood.raft.core.types`."""

    def test_ready_is_taken_once(self) -> None:
        """``ready`` returns the same Ready until ``advance``."""
        node = _node()
        ready = node.ready()
        self.assertIs(node.ready(), ready)
        node.advance()
        assert ready.token is not None
        node.persisted(ready.token)
        self.assertEqual([e.index for e in _settle(node)], [1])
        self.assertFalse(node.has_ready())

    def test_one_turn_is_one_batch(self) -> None:
        """Commands proposed together are saved and applied together, in order."""
        node = _alone()
        places = [node.propose(b"%d" % number) for number in range(5)]
        ready = node.ready()
        node.advance()
        self.assertEqual([(e.index, e.term) for e in ready.entries], places)
        self.assertEqual(ready.committed, ())
        assert ready.token is not None
        self.assertEqual((ready.token.index, ready.token.term), places[-1])
        node.persisted(ready.token)
        self.assertEqual([e.data for e in _settle(node)], [b"0", b"1", b"2", b"3", b"4"])

    def test_soft_state_comes_when_it_changes(self) -> None:
        node = _node()
        self.assertEqual(node.ready().soft_state, SoftState(Role.FOLLOWER, None, 1))
        node.advance()
        node.step(Heartbeat("b", "a", 2, 1, 1))
        self.assertEqual(node.ready().soft_state, SoftState(Role.FOLLOWER, "b", 2))
        node.advance()
        node.step(Heartbeat("b", "a", 2, 1, 2))
        self.assertIsNone(node.ready().soft_state)


class RefusalTests(SynchronousTestCase):
    def test_error_names_the_leader_if_it_is_known(self) -> None:
        node = _node()
        node.step(Heartbeat("b", "a", 2, 1, 1))
        error = self.assertRaises(NotLeaderError, node.propose, b"x")
        self.assertEqual(error.leader, "b")
        self.assertIn("ask b", str(error))

    def test_too_much_uncommitted(self) -> None:
        """A leader that can't commit refuses proposals at its limit, and recovers."""
        node = _alone(Options(uncommitted_bytes=100))
        node.propose(b"x" * 50)
        node.propose(b"x" * 50)
        self.assertRaises(BusyError, node.propose, b"x")
        self.assertEqual(len(_settle(node)), 2)
        node.propose(b"x")

    def test_invalid_membership_changes_are_refused(self) -> None:
        """Adding a member twice, removing a stranger and transferring to one are refused."""
        node = _alone()
        self.assertRaises(ChangeError, node.add_member, "a")
        self.assertRaises(ChangeError, node.remove_member, "z")
        self.assertRaises(ChangeError, node.transfer_leadership, "z")
        self.assertRaises(ChangeError, node.remove_member, "a")

"""The follower's side: accepts entries and heartbeats."""

from __future__ import annotations

from ood.raft.core import roles
from ood.raft.core.errors import SafetyError
from ood.raft.core.state import Core
from ood.raft.core.types import (
    Append,
    AppendReply,
    Entry,
    Heartbeat,
    HeartbeatReply,
    Role,
    SnapshotChunk,
)


def follow(core: Core, message: Append | Heartbeat | SnapshotChunk) -> None:
    """Follow the leader that sent the message."""
    if core.leading:
        raise SafetyError(f"{message.source} and {core.id} both lead term {core.term}")
    if core.role is not Role.FOLLOWER or core.leader != message.source:
        roles.become_follower(core, message.term, message.source)
    core.election_elapsed = 0


def on_append(core: Core, message: Append) -> None:
    """Accept entries that continue this log, or reply where the logs may match."""
    follow(core, message)
    log, previous = core.log, message.previous_index
    if previous < log.committed:
        # Committed entries match everywhere, and may be compacted here.
        _take(core, message, log.committed, message.entries[log.committed - previous :])
    elif log.term(previous) == message.previous_term:
        _take(core, message, previous, message.entries)
    else:
        # No entry can match whose term is newer than the leader's at that index.
        hint = log.at_or_below(previous, message.previous_term)
        _reject(core, message.source, previous, hint)


def _take(core: Core, message: Append, previous: int, entries: tuple[Entry, ...]) -> None:
    """Accept entries after a verified one; nothing beyond them is verified."""
    log = core.log
    cut = log.merge(previous, entries)
    if cut is not None:
        core.history.cut(cut)
    core.history.learn(entries)
    verified = previous + len(entries)
    log.commit_to(min(message.commit, verified))
    core.acknowledge(message.source, verified)


def _reject(core: Core, leader: str, index: int, hint: int, *, lost: bool = False) -> None:
    """Tell the leader the last entry that may match."""
    term = core.log.term(hint) or 0
    core.send_after(AppendReply(core.id, leader, core.term, index, True, hint, term, lost))


def on_heartbeat(core: Core, message: Heartbeat) -> None:
    """Record that the leader is alive; round 0 only announces the commit index.

    A leader never sends a commit index that this node hasn't acknowledged. If that entry is
    missing, the disk has lost acknowledged data: the node requests it again, and neither votes nor
    confirms anything until it has caught up.
    """
    follow(core, message)
    if message.commit > core.log.last_index:
        core.acknowledged = max(core.acknowledged, message.commit)
        _reject(core, message.source, message.commit, core.log.last_index, lost=True)
        return
    core.log.commit_to(message.commit)
    if message.round:
        core.send(HeartbeatReply(core.id, message.source, core.term, message.round))

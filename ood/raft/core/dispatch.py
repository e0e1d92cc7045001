"""Dispatches messages, after checking sender and term."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ood.raft.core import election, follower, reads, replication, roles, snapshots
from ood.raft.core.state import Core
from ood.raft.core.types import (
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    Identity,
    Message,
    ReadReply,
    ReadRequest,
    SnapshotChunk,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
    same_log,
)

_FROM_LEADER = (Append, Heartbeat, SnapshotChunk)
_ANSWERS = (VoteReply, AppendReply, HeartbeatReply, SnapshotReply)


def _on_timeout_now(core: Core, message: TimeoutNow) -> None:
    if core.leader == message.source and core.promotable:
        election.start_election(core, transfer=True)


_HANDLERS: dict[type, Callable[[Core, Any], None]] = {
    VoteRequest: election.on_request,
    VoteReply: election.on_reply,
    Append: follower.on_append,
    AppendReply: replication.on_reply,
    Heartbeat: follower.on_heartbeat,
    HeartbeatReply: replication.on_heartbeat_reply,
    SnapshotChunk: snapshots.on_chunk,
    SnapshotReply: snapshots.on_reply,
    TimeoutNow: _on_timeout_now,
    ReadRequest: reads.on_request,
    ReadReply: reads.on_reply,
}


def step(core: Core, message: Message, sender: Identity | None) -> None:
    """Handle a message, unless it is for another node, from an unknown sender or of an old term."""
    if message.target != core.id or not _known(core, message, sender):
        return
    if message.term > core.term and not _adopt(core, message):
        return
    if message.term < core.term and not _is_pre_vote(message):
        _reject_stale(core, message)
        return
    _HANDLERS[type(message)](core, message)


def _known(core: Core, message: Message, sender: Identity | None) -> bool:
    """Check the sender's cluster, id, log and incarnation.

    A member that lost its disk forgot its votes and acknowledgements, so its answers under the old
    id don't count (and it doesn't campaign). A leader's messages are accepted from any incarnation:
    this log may be older than the leader's new disk.
    """
    if sender is None:
        return True
    if sender.cluster != core.identity.cluster or sender.id != message.source:
        return False
    if not same_log(sender.origin, core.identity.origin):
        return False
    core.sender_origin = sender.origin
    if not sender.incarnation or not isinstance(message, _ANSWERS):
        return True
    core.incarnations[sender.id] = sender.incarnation
    return core.configuration.incarnations.get(sender.id) in (None, sender.incarnation)


def _is_pre_vote(message: Message) -> bool:
    return isinstance(message, VoteRequest) and message.pre


def _adopt(core: Core, message: Message) -> bool:
    """Enter a newer term if the message implies one; return whether to process it."""
    if isinstance(message, VoteRequest):
        if election.in_lease(core) and not message.transfer:
            return False
        if message.pre:
            return True
    if isinstance(message, VoteReply) and message.pre and message.granted:
        return True
    leader = message.source if isinstance(message, _FROM_LEADER) else None
    roles.become_follower(core, message.term, leader)
    return True


def _reject_stale(core: Core, message: Message) -> None:
    """Tell a deposed leader about the newer term."""
    if isinstance(message, _FROM_LEADER):
        core.send(HeartbeatReply(core.id, message.source, core.term))

"""The leader's side of replication: sends entries and commits them."""

from __future__ import annotations

from ood.raft.core import membership, quorum, snapshots, transfer
from ood.raft.core.progress import Flow, Progress
from ood.raft.core.state import Core
from ood.raft.core.types import Append, AppendReply, Entry, Heartbeat, HeartbeatReply


def settle(core: Core) -> None:
    """Advance the commit index, then send entries to all followers."""
    commit(core)
    if core.leading:
        for name, progress in core.progress.items():
            if name != core.id:
                feed(core, name, progress)


def commit(core: Core) -> None:
    """Commit the entries that a majority has on disk.

    Only entries of the current term are counted (older ones follow from them): an older entry on a
    majority can still be overwritten (paper, 5.4.2).
    """
    progress, log = core.progress, core.log
    if core.id in progress:
        progress[core.id].match = log.stable
    index = quorum.reached(
        core.configuration, lambda name: progress[name].match if name in progress else 0
    )
    if index > log.committed and log.term(index) == core.term:
        log.commit_to(index)
    membership.after_commit(core)


def feed(core: Core, name: str, progress: Progress) -> None:
    """Send entries as long as there are any and the follower has room."""
    log, options = core.log, core.options
    while progress.flow is not Flow.SNAPSHOT and progress.room(options):
        previous_term = log.term(progress.next - 1)
        if previous_term is None:
            snapshots.begin(core, progress)
            break
        entries, size = log.batch(progress.next, options.batch_bytes)
        if not entries and progress.flow is Flow.REPLICATE:
            break
        _append(core, name, progress, previous_term, entries)
        progress.sent(progress.next - 1 + len(entries), size)
    if progress.flow is Flow.SNAPSHOT:
        snapshots.feed(core, name, progress)
    _send_commit(core, name, progress)


def _append(
    core: Core, name: str, progress: Progress, previous_term: int, entries: tuple[Entry, ...]
) -> None:
    previous, committed = progress.next - 1, core.log.committed
    progress.sent_commit = min(committed, previous + len(entries))
    core.send(Append(core.id, name, core.term, previous, previous_term, committed, entries))


def _send_commit(core: Core, name: str, progress: Progress) -> None:
    """Send the commit index to an idle follower; a busy one gets it with its next entries."""
    known = min(progress.match, core.log.committed)
    if known > progress.sent_commit and not progress.in_flight:
        progress.sent_commit = known
        core.send(Heartbeat(core.id, name, core.term, known))


def on_reply(core: Core, message: AppendReply) -> None:
    """Update a follower's match and next indexes from its reply."""
    progress = core.progress.get(message.source)
    if not core.leading or progress is None:
        return
    progress.active = True
    core.dirty = True
    if message.rejected:
        hint = core.log.at_or_below(message.hint_index, message.hint_term)
        if message.lost:
            progress.match = 0
            progress.probe(hint + 1)
            return
        progress.rejected(message.index, hint)
        return
    if progress.flow is Flow.SNAPSHOT:
        snapshots.arrived(core, progress, message.index)
    progress.accepted(message.index)
    transfer.proceed(core)


def on_heartbeat_reply(core: Core, message: HeartbeatReply) -> None:
    """Record a live follower; messages that it hasn't answered may have been lost."""
    progress = core.progress.get(message.source)
    if not core.leading or progress is None:
        return
    progress.active = True
    core.dirty = True
    progress.round = max(progress.round, message.round)
    progress.alive()
    if progress.flow is Flow.REPLICATE and progress.match < core.log.last_index:
        _send_empty_append(core, message.source, progress)


def _send_empty_append(core: Core, name: str, progress: Progress) -> None:
    """Send an empty append to find out whether earlier entries have arrived."""
    previous_term = core.log.term(progress.next - 1)
    if previous_term is not None:
        _append(core, name, progress, previous_term, ())


def unreachable(core: Core, name: str) -> None:
    """Probe a follower whose messages were lost."""
    progress = core.progress.get(name)
    if progress is not None and progress.flow is Flow.REPLICATE:
        progress.probe(progress.match + 1)
        core.dirty = True

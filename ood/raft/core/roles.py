"""Transitions between follower, candidate and leader."""

from __future__ import annotations

from ood.raft.core import reads
from ood.raft.core.errors import SafetyError
from ood.raft.core.progress import Progress
from ood.raft.core.state import Core
from ood.raft.core.types import Entry, EntryKind, Role


def reset(core: Core, term: int) -> None:
    """Reset the state of an election period; only a new term clears the vote."""
    if term < core.term:
        raise SafetyError(f"term {core.term} may not go back to {term}")
    if term != core.term:
        core.term, core.vote = term, None
    core.leader = None
    core.votes.clear()
    core.progress.clear()
    core.transferee = None
    core.handed_over = False
    core.incoming = None
    reset_election_timer(core)
    reads.drop(core)


def reset_election_timer(core: Core) -> None:
    """Restart the election timer with a new random length."""
    core.election_elapsed = core.heartbeat_elapsed = 0
    core.timeout = core.options.election_ticks + core.jitter(core.options.election_ticks)


def become_follower(core: Core, term: int, leader: str | None) -> None:
    reset(core, term)
    core.role, core.leader = Role.FOLLOWER, leader


def become_pre_candidate(core: Core) -> None:
    """Become a pre-candidate; neither term nor vote changes."""
    reset(core, core.term)
    core.role = Role.PRE_CANDIDATE


def become_candidate(core: Core) -> None:
    """Start a new term and vote for this node."""
    reset(core, core.term + 1)
    core.role, core.vote = Role.CANDIDATE, core.id


def become_leader(core: Core) -> None:
    """Become leader: probe all followers, and append an empty entry to learn the commit index."""
    reset(core, core.term)
    core.role, core.leader = Role.LEADER, core.id
    core.round = 0
    track_members(core)
    index = core.log.last_index + 1
    core.append_as_leader(Entry(index, core.term, EntryKind.NOOP))


def track_members(core: Core) -> None:
    """Keep one progress record for each member of the configuration."""
    members = core.configuration.members
    for gone in [name for name in core.progress if name not in members]:
        del core.progress[gone]
    for name in sorted(members - core.progress.keys()):
        core.progress[name] = Progress(core.log.last_index + 1)
        core.progress[name].active = True  # give it a whole period to respond
    local = core.progress.get(core.id)
    if local:
        local.match, local.round = core.log.stable, core.round
    core.dirty = True

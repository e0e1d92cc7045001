"""The initial state: of a new cluster, or after a crash at any moment."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from hashlib import sha256

from msgspec import structs

from ood.raft.core import configuration as configurations
from ood.raft.core import roles
from ood.raft.core.configuration import History
from ood.raft.core.errors import REPLACE_HINT, CorruptLogError, WrongLogError
from ood.raft.core.log import Log
from ood.raft.core.state import Core
from ood.raft.core.types import (
    Configuration,
    Entry,
    EntryKind,
    HardState,
    Identity,
    Options,
    Snapshot,
    SnapshotMetadata,
    Stored,
)

BOOTSTRAP_TERM = 1
"""Term of the first entry in every founding member's log."""

FIRST_INDEX = 1
"""Index of that entry."""

ORIGIN_CHARACTERS = 64
"""Length of each of the two digests in an origin."""

OLD_ORIGIN = "0" * ORIGIN_CHARACTERS
"""Origin of logs that predate origins: their members may have started with different peers."""


def load(
    identity: Identity,
    *,
    bootstrap: Configuration | None,
    stored: Stored,
    jitter: Callable[[int], int],
    options: Options,
    applied: int,
) -> Core:
    """Return the state with which a node starts."""
    log = Log.from_disk(stored, applied)
    core = Core(identity, options, jitter, log, _history(log, stored))
    core.snapshot = stored.snapshot
    core.hard = stored.hard_state
    core.term, core.vote = _term(stored.hard_state, log.last_term)
    core.durable_term = stored.hard_state.term
    core.acknowledged = stored.hard_state.commit
    if identity.incarnation:
        core.incarnations[identity.id] = identity.incarnation
    if options.lease_reads and core.term:
        core.quiet_until = options.election_ticks
    core.saved_origin = identity.origin
    core.founding = bootstrap is not None
    if bootstrap is not None and not log.last_index:
        _bootstrap(core, bootstrap)
        core.identity = structs.replace(identity, origin=origin_of(bootstrap.voters))
    elif not identity.origin and max(log.first_index, log.last_index) > FIRST_INDEX:
        core.identity = structs.replace(identity, origin=OLD_ORIGIN)
    if bootstrap is not None:
        _check_first_members(core, bootstrap.voters)
    roles.reset_election_timer(core)
    return core


def first_state(data: bytes, voters: frozenset[str]) -> Stored:
    """Return the disk content for founding members that start from an existing state.

    :param data: a snapshot of the state machine, the same for each of them.
    """
    metadata = SnapshotMetadata(FIRST_INDEX, BOOTSTRAP_TERM, Configuration(voters=voters))
    return Stored(HardState(BOOTSTRAP_TERM, None, FIRST_INDEX), Snapshot(metadata, data))


def origin_of(members: Iterable[str], state: bytes = b"") -> str:
    """Return a digest of a log's founding members and initial state."""
    return sha256("\n".join(sorted(members)).encode() + state).hexdigest()


def _first_voters(log: Log) -> frozenset[str]:
    """Return the voters with which a log began; none if that entry was compacted away."""
    if log.first_index != FIRST_INDEX or not log.last_index:
        return frozenset()
    (first,) = log.slice(FIRST_INDEX, FIRST_INDEX)
    is_configuration = first.kind is EntryKind.CONFIGURATION
    return configurations.decode(first.data).voters if is_configuration else frozenset()


def identify(core: Core) -> None:
    """Extend the origin with the members' incarnations, once they are recorded.

    This distinguishes logs with the same founding members: the first configuration with
    incarnations is committed in only one of them.
    """
    first = core.history.first_incarnations
    if first is not None and first[0] <= core.log.applied:
        disks = origin_of(map("=".join, first[1].incarnations.items()))
        core.identity = structs.replace(core.identity, origin=core.identity.origin + disks)


def _check_first_members(core: Core, wanted: frozenset[str]) -> None:
    """Refuse to start with different founding members, whose log would replace this one.

    :raises WrongLogError: this node bootstrapped alone, by mistake or before it had peers.
    """
    alone = frozenset({core.id})
    began_alone = core.identity.origin.startswith(origin_of(alone))
    began_alone = began_alone or _first_voters(core.log) == alone
    if began_alone and wanted > alone == core.configuration.members:
        raise WrongLogError(
            f"node {core.id} has begun a cluster by itself; {', '.join(sorted(wanted - alone))} "
            "can't become members by its peers",
            "start it without them, and have them join; or use an empty directory",
        )


def _history(log: Log, stored: Stored) -> History:
    metadata = stored.snapshot.metadata if stored.snapshot else None
    base = History(metadata.index, metadata.configuration) if metadata else None
    history = base or History(0, Configuration())
    history.learn(log.slice(log.first_index, log.last_index))
    return history


def _term(hard: HardState, last_term: int) -> tuple[int, str | None]:
    """Return term and vote; a crash may have kept entries but not their term."""
    if last_term > hard.term:
        return last_term, None
    return hard.term, hard.vote


def _bootstrap(core: Core, configuration: Configuration) -> None:
    """Write the same committed first entry on every founding member.

    The first leader records incarnations later: here they would differ. A crash may have kept the
    term without the entry.

    :raises CorruptLogError: there were elections already, so the log has held that entry.
    """
    if core.term > BOOTSTRAP_TERM:
        raise CorruptLogError(
            f"{core.id} has taken part in term {core.term}, but its log is empty", REPLACE_HINT
        )
    plain = Configuration(voters=configuration.voters, learners=configuration.learners)
    entry = Entry(1, BOOTSTRAP_TERM, EntryKind.CONFIGURATION, configurations.encode(plain))
    core.term = BOOTSTRAP_TERM
    core.log.append((entry,))
    core.history.learn((entry,))
    core.log.commit_to(1)

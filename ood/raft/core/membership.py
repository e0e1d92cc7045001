"""The leader's side of configuration changes."""

from __future__ import annotations

from collections.abc import Iterable

from ood.raft.core import configuration as configurations
from ood.raft.core import roles, transfer
from ood.raft.core.errors import BusyError, ChangeInProgressError
from ood.raft.core.progress import Flow
from ood.raft.core.state import Core
from ood.raft.core.types import Configuration, Entry, EntryKind


def propose(
    core: Core,
    *,
    voters: Iterable[str] | None = None,
    learners: Iterable[str] | None = None,
    promote: Iterable[str] | None = None,
    incarnations: dict[str, str] | None = None,
) -> tuple[int, int]:
    """Start a change of the membership."""
    if not core.committed_in_term:
        raise BusyError("this leader has not committed anything yet", "retry in a moment")
    if core.history.index > core.log.committed:
        raise ChangeInProgressError("another change is not committed yet", "retry when it is")
    current = core.configuration
    change = configurations.target(
        current,
        voters=voters,
        learners=learners,
        promote=current.promote if promote is None else promote,
        incarnations=incarnations,
    )
    return append(core, change)


def append(core: Core, change: Configuration) -> tuple[int, int]:
    """Append a configuration to the log, which puts it in force."""
    index = core.log.last_index + 1
    entry = Entry(index, core.term, EntryKind.CONFIGURATION, configurations.encode(change))
    core.append_as_leader(entry)
    core.history.learn((entry,))
    roles.track_members(core)
    return index, core.term


def after_commit(core: Core) -> None:
    """After a change commits, leave the joint state, or step down if no longer a voter.

    While the entry that leaves the joint state is uncommitted, it is the last change: there is
    never a second one.
    """
    if core.history.index > core.log.committed or not core.committed_in_term:
        return
    current = core.configuration
    if current.joint:
        append(core, configurations.leave_joint(current))
    elif core.id not in current.voters:
        transfer.hand_to_best(core)
        roles.become_follower(core, core.term, None)


def maintain(core: Core) -> None:
    """Record new incarnations and promote learners that caught up; called once per heartbeat."""
    if core.history.index > core.log.committed or not core.committed_in_term:
        return
    if core.configuration.joint or core.transferee:
        return
    new = _new_incarnations(core)
    ready = [name for name in sorted(core.configuration.promote) if _caught_up(core, name)]
    if ready:
        current = core.configuration
        propose(core, voters=current.voters | {ready[0]}, incarnations=new)
    elif new:
        propose(core, incarnations=new)


def _new_incarnations(core: Core) -> dict[str, str]:
    known = core.configuration.incarnations
    return {
        name: core.incarnations[name]
        for name in sorted(core.configuration.members)
        if name not in known and core.incarnations.get(name)
    }


def _caught_up(core: Core, name: str) -> bool:
    progress = core.progress[name]
    near = progress.match + core.options.promotion_lag >= core.log.committed
    return near and progress.active and progress.flow is Flow.REPLICATE

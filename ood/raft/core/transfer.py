"""Transfer of leadership."""

from __future__ import annotations

from ood.raft.core.errors import ChangeError
from ood.raft.core.state import Core
from ood.raft.core.types import TimeoutNow


def begin(core: Core, member: str) -> None:
    """Refuse proposals and bring the member up to date, then let it campaign."""
    if member == core.id:
        return
    if member not in core.configuration.voters:
        raise ChangeError(f"{member} is not a voter", "leadership can only go to a voter")
    core.transferee, core.transfer_elapsed = member, 0
    core.dirty = True
    proceed(core)


def proceed(core: Core) -> None:
    """Let the member campaign as soon as it has the whole log."""
    member = core.transferee
    if member is None:
        return
    progress = core.progress.get(member)
    if progress is None:
        core.transferee = None
    elif progress.match == core.log.last_index:
        _hand_over(core, member)


def _hand_over(core: Core, member: str) -> None:
    core.handed_over = True  # the member may win at any time from now on: no lease holds
    core.send(TimeoutNow(core.id, member, core.term))


def hand_to_best(core: Core) -> None:
    """Hand leadership to the voter with the longest log, because this leader is leaving."""
    voters = core.configuration.voters - {core.id}
    best = max(sorted(voters), key=lambda name: core.progress[name].match, default=None)
    if best is not None:
        _hand_over(core, best)


def prefer(core: Core) -> None:
    """Transfer leadership to the preferred leader, if it can take over now.

    Called once per quorum check, so that a failing member isn't asked constantly.
    """
    wanted = core.options.preferred_leader
    progress = core.progress.get(wanted)
    if wanted == core.id or progress is None or wanted not in core.configuration.voters:
        return
    settled = core.committed_in_term and core.history.index <= core.log.committed
    near = progress.match + core.options.promotion_lag >= core.log.committed
    if core.transferee is None and settled and near and progress.active:
        begin(core, wanted)


def tick(core: Core, count: int) -> None:
    """Give up on a member that doesn't take over."""
    if core.transferee is None:
        return
    core.transfer_elapsed += count
    if core.transfer_elapsed >= core.options.transfer_ticks:
        core.transferee = None

"""Faults, and their repair."""

from __future__ import annotations

from collections.abc import Callable

from ood.errors import OodError
from ood.raft.core.types import Configuration
from ood.raft.errors import DamagedLogError, WrongLogError
from ood.raft.sim.disk import LogDisk
from ood.raft.sim.member import SimulatedMember
from ood.raft.sim.monitors import InvariantError
from ood.raft.sim.world import World

FAULT_INTERVAL = (60, 250)
"""Range of time between two faults."""

FAULT_DURATION = (50, 500)
"""Duration of a fault."""

Fault = Callable[[World], None]


def _pick_member(world: World) -> SimulatedMember | None:
    up = [m for m in world.members.values() if m.raw and m.id not in world.paused]
    leader = world.leader()
    if leader in up and world.random.random() < 0.5:
        return leader
    return world.random.choice(up) if up else None


def _cut(world: World, pairs: set[tuple[str, str]]) -> None:
    world.cut |= pairs
    world.later(world.random.randint(*FAULT_DURATION), world.cut.difference_update, pairs)


def split(world: World) -> None:
    """Partition the nodes."""
    names = list(world.members)
    world.random.shuffle(names)
    middle = world.random.randint(1, len(names) - 1) if len(names) > 1 else 1
    one, other = names[:middle], names[middle:]
    _cut(world, {pair for a in one for b in other for pair in ((a, b), (b, a))})


def isolate(world: World) -> None:
    """Cut off a node, in one or both directions."""
    member = _pick_member(world)
    if member is None:
        return
    kind = world.random.choice(("both", "deaf", "mute"))
    pairs = set()
    for other in world.members:
        if kind != "mute":
            pairs.add((other, member.id))
        if kind != "deaf":
            pairs.add((member.id, other))
    _cut(world, pairs)


def break_link(world: World) -> None:
    """Cut a single link, in one or both directions."""
    names = list(world.members)
    if len(names) < 2:
        return
    a, b = world.random.sample(names, 2)
    _cut(world, {(a, b), (b, a)} if world.random.random() < 0.7 else {(a, b)})


def crash(world: World) -> None:
    """Kill a node and start it again later."""
    member = _pick_member(world)
    if member is not None:
        world.crash(member)
        world.later(world.random.randint(10, 400), restart, world, member)


def crash_all(world: World) -> None:
    """Kill all nodes at once (a power cut)."""
    for member in world.members.values():
        if member.raw is not None:
            world.crash(member)
            world.later(world.random.randint(10, 100), restart, world, member)


def restart(world: World, member: SimulatedMember) -> None:
    if member.raw is None:
        world.boot(member)


def pause(world: World) -> None:
    """Stop a process for a while (SIGSTOP, a virtual machine that is moved)."""
    member = _pick_member(world)
    if member is not None:
        world.pause(member)
        world.later(world.random.randint(*FAULT_DURATION), world.resume, member)


def slow_disk(world: World) -> None:
    member = _pick_member(world)
    if member is not None:
        world.slow.add(member.id)
        world.later(world.random.randint(*FAULT_DURATION), world.slow.discard, member.id)


def transfer(world: World) -> None:
    """Ask the leader to transfer leadership."""
    leader = world.leader()
    if leader is None or leader.raw is None or leader.id in world.paused:
        return
    target = world.random.choice(sorted(leader.core.configuration.voters))
    try:
        leader.raw.transfer_leadership(target)
    except OodError:
        return
    leader.process()


def change_members(world: World) -> None:
    """Ask the leader for a random set of members (at least two voters).

    Skipped while a member has lost its disk: the others might not be a majority of the new set.
    """
    leader = world.leader()
    if world.wiped or leader is None or leader.raw is None or leader.id in world.paused:
        return
    names = sorted(member.id for member in world.monitored())
    world.random.shuffle(names)
    voters = names[: world.random.randint(min(2, len(names)), len(names))]
    learners = [name for name in names if name not in voters and world.random.random() < 0.5]
    promote = [name for name in learners if world.random.random() < 0.5]
    try:
        leader.raw.propose_configuration(voters=voters, learners=learners, promote=promote)
    except OodError:
        return
    leader.process()


def snapshot(world: World) -> None:
    """Have a node compact its log."""
    member = _pick_member(world)
    if member is not None and member.machine.index:
        member.snapshot()


def wipe(world: World) -> None:
    """Destroy a node's disk; an operator then removes the node and adds it again."""
    member = _dispensable(world)
    if member is not None:
        world.crash(member)
        _start_anew(world, member)


def shorten(world: World) -> None:
    """Remove the end of a node's log, which the node must detect."""
    member = _dispensable(world)
    if member is None or not isinstance(member.disk, LogDisk):
        return
    world.crash(member)
    held = member.disk.load()
    try:
        member.disk.shorten()
    except DamagedLogError:
        _start_anew(world, member)
        return
    if member.disk.load() != held:
        raise InvariantError(f"shortened logs are refused: {member.id} begins with less")
    restart(world, member)


def _dispensable(world: World) -> SimulatedMember | None:
    """Return a node whose disk may be lost.

    Only one at a time, only a minority, and only when all members have recorded the incarnations:
    otherwise nothing is guaranteed.
    """
    leader = world.leader()
    if leader is None or world.wiped or len(leader.core.configuration.voters) < 3:
        return None
    if leader.core.configuration.joint or leader.core.history.index > leader.core.log.committed:
        return None  # the configuration before may have too few voters
    names = sorted(leader.core.configuration.incarnations.keys() - {leader.id})
    if not names or not all(_knows(member, names) for member in world.members.values()):
        return None
    return world.members[world.random.choice(names)]


def _start_anew(world: World, member: SimulatedMember) -> None:
    """Restart a stopped node with an empty disk, as a replacement for its old incarnation."""
    world.wiped.add(member.id)
    member.wipe()
    world.later(world.random.randint(10, 100), restart, world, member)
    world.later(20, _replace, world, member)


def correct(world: World, member: SimulatedMember) -> None:
    """Give a node its peers after it was mistakenly started without them.

    Its log has diverged by then, so it must refuse to start; an operator wipes its disk.
    """
    if member.raw is not None:
        world.crash(member)
    member.bootstrap = Configuration(voters=frozenset(world.members))
    has_begun = bool(member.disk.last_index)
    member.monitors = world.monitors
    try:
        world.boot(member)
    except WrongLogError:
        _start_anew(world, member)
    else:
        if has_begun:
            raise InvariantError(f"{member.id} takes part with another cluster's log")


def _knows(member: SimulatedMember, names: list[str]) -> bool:
    """Whether a node is up and knows these members' incarnations (or isn't a member)."""
    if member.raw is None:
        return False
    known = member.core.configuration
    return member.id not in known.members or known.incarnations.keys() >= set(names)


def _replace(world: World, member: SimulatedMember) -> None:
    """Act as the operator until the member is back."""
    leader = world.leader()
    if leader is not None and leader.raw is not None and leader.id not in world.paused:
        core = leader.core
        known = core.configuration
        committed = core.history.index <= core.log.committed  # else another leader may undo it
        if known.incarnations.get(member.id) == member.key and committed and not known.joint:
            world.wiped.discard(member.id)
            return
        try:
            if member.id in known.members:
                leader.raw.remove_member(member.id)
            else:
                leader.raw.add_member(member.id, member.key)
        except OodError:
            pass
        leader.process()
    world.later(30, _replace, world, member)


ALL: dict[str, Fault] = {
    "split": split,
    "isolate": isolate,
    "link": break_link,
    "crash": crash,
    "crash-all": crash_all,
    "pause": pause,
    "slow-disk": slow_disk,
    "transfer": transfer,
    "members": change_members,
    "snapshot": snapshot,
    "wipe": wipe,
    "shorten": shorten,
}


def inject(world: World, kinds: list[str], end: int) -> None:
    """Inject faults until the end."""
    if world.now >= end or not kinds:
        return
    ALL[world.random.choice(kinds)](world)
    world.later(world.random.randint(*FAULT_INTERVAL), inject, world, kinds, end)


def heal(world: World) -> None:
    """Repair links, disks and processes."""
    world.cut.clear()
    world.slow.clear()
    for member in world.members.values():
        world.resume(member)
        restart(world, member)

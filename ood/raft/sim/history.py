"""One simulated history, which depends only on its seed."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

from ood.raft.core.machine import SessionMachine
from ood.raft.core.start import FIRST_INDEX, first_state
from ood.raft.core.types import Configuration, Options
from ood.raft.sim import faults
from ood.raft.sim.clients import SimulatedClient
from ood.raft.sim.disk import LogDisk
from ood.raft.sim.linearizability import Call, violations
from ood.raft.sim.member import SimulatedMember
from ood.raft.sim.monitors import InvariantError, Monitors
from ood.raft.sim.registers import RegisterOperation, Registers, encode
from ood.raft.sim.world import TICK, FaultRates, World

FAULTY_TIME = 1500
"""Units of time with faults."""

RECOVERY_TIME = 1500
"""Units of time within which the cluster must recover afterwards."""
SLOW_RECOVERY_TIME = 6000
"""Recovery time when entries are sent singly, so that a new member catches up slowly."""

BATCH_BYTES_MIN = 64
"""Smallest batch size limit to try: it fits little more than one entry."""

CLIENTS = 3
"""Concurrent clients."""

RESTORED_MEMBERS = ("x", "y", "z")
"""Members of a cluster that starts with the state of another one."""


@dataclass(frozen=True)
class Result:
    """The outcome of one simulated run of a Raft cluster.

    :ivar problem: the violated guarantee, or None.
    """

    seed: int
    problem: str | None
    steps: int
    committed: int
    answered: int
    leaders: int


def play(seed: int) -> Result:
    """Run the history of a seed and check it."""
    random = Random(seed)  # noqa: S311  a reproducible choice, not a secret
    world = _world(random, preferred="b" if seed % 4 == 3 else "")
    if seed % 4 == 1:
        world.make_disk = lambda: LogDisk(random)
    history: list[Call] = []
    problem: str | None = None
    try:
        _run(world, history)
        if seed % 4 == 2:
            _check_restore(world)
    except Exception as error:  # any exception is a failure of this seed
        problem = f"{type(error).__name__}: {error}"
    answered = sum(call.end is not None for call in history)
    terms = len(world.monitors.leaders)
    return Result(seed, problem, world.steps, len(world.monitors.committed), answered, terms)


def _world(random: Random, preferred: str) -> World:
    """Choose a cluster and its fault rates."""
    rough = random.random() < 0.7
    rates = FaultRates(
        loss=random.choice((0.0, 0.02, 0.1)) if rough else 0.0,
        duplicate=random.choice((0.0, 0.05)) if rough else 0.0,
        straggler=random.choice((0.0, 0.05, 0.2)) if rough else 0.0,
        foreign=0.002,
        delays=(1, random.choice((2, 6, 15))),
        sync=(1, random.choice((2, 6, 30))),
    )
    options = Options(
        heartbeat_ticks=2,
        batch_bytes=random.choice((BATCH_BYTES_MIN, 1 << 20)),
        in_flight_messages=random.choice((1, 4, 64)),
        chunk_bytes=random.choice((200, 1 << 18)),
        lease_reads=random.random() < 0.5,
        lease_margin_ticks=3,
        promotion_lag=2,
        preferred_leader=preferred,
    )
    return World(random, options, rates)


def _populate(world: World) -> None:
    random = world.random
    names = ["a", "b", "c", "d", "e"][: random.choice((1, 3, 3, 3, 3, 4, 5, 5))]
    spare = random.choice((0, 0, 1)) if len(names) > 1 else random.choice((0, 2))
    compact = random.choice((0, 5, 20))
    for name in names:
        world.add(name, names)
    if len(names) > 2 and random.random() < 0.25:
        _forget_peers(world, world.members[random.choice(names)])
    for number in range(spare):
        world.add(f"s{number}")
    for member in world.members.values():
        member.snapshot_every = compact
        member.keep = random.choice((0, 3))
        world.boot(member)


def _forget_peers(world: World, member: SimulatedMember) -> None:
    """Have a node mistakenly run a cluster of its own for a while."""
    member.bootstrap = Configuration(voters=frozenset({member.id}))
    member.monitors = Monitors()
    world.later(world.random.randint(1, FAULTY_TIME), faults.correct, world, member)
    world.later(200, _use_alone, world, member)


def _use_alone(world: World, member: SimulatedMember) -> None:
    """Send commands to a node that runs a cluster of its own."""
    if member.monitors is world.monitors:
        return
    if member.raw is not None and member.core.leading:
        command = encode(RegisterOperation("append", "x", "alone"))
        member.command(command, None, 0, lambda *_: None)
    world.later(50, _use_alone, world, member)


def _run(world: World, history: list[Call]) -> None:
    random = world.random
    _populate(world)
    clients = [SimulatedClient(world, name, history) for name in ("p", "q", "r")[:CLIENTS]]
    for client in clients:
        world.later(random.randint(20, 200), client.begin)
    kinds = sorted(faults.ALL)
    if random.random() < 0.7:
        kinds = random.sample(kinds, random.randint(1, 5))
    if isinstance(next(iter(world.members.values())).disk, LogDisk):
        kinds.append("shorten")
    world.later(random.randint(50, 250), faults.inject, world, kinds, FAULTY_TIME)
    world.run_until(FAULTY_TIME)
    _recover(world)
    for client in clients:
        client.stopped = True
    world.run_until(world.now + 200)
    _check_linearizable(history)


def _recover(world: World) -> None:
    """Repair everything and wait until the cluster has recovered."""
    world.rates = FaultRates()
    world.run_until(world.now + 30 * TICK)  # faults that end late, messages in flight
    faults.heal(world)
    world.run_until(world.now + 50 * TICK)
    faults.heal(world)
    options = world.options
    singly = options.in_flight_messages == 1 and options.batch_bytes == BATCH_BYTES_MIN
    deadline = world.now + (SLOW_RECOVERY_TIME if singly else RECOVERY_TIME)
    while not converged(world):
        if world.now >= deadline:
            raise InvariantError(f"convergence after healing: {_describe(world)}")
        world.run_until(world.now + 5 * TICK)


def converged(world: World) -> bool:
    """Whether there is one leader, and all its members follow it with equal logs."""
    leader = world.leader()
    if leader is None or not leader.core.committed_in_term:
        return False
    core = leader.core
    if core.configuration.joint or core.configuration.promote:
        return False
    near = core.log.committed - 3  # clients are still active
    members = [world.members[name] for name in sorted(core.configuration.members)]
    return all(m.machine.index >= near and m.core.leader == leader.id for m in members)


def _describe(world: World) -> str:
    lines = []
    for member in world.members.values():
        core = member.core
        configuration: Configuration = core.configuration
        lines.append(
            f"{member.id}: {core.role.value} term {core.term} of {core.leader},"
            f" log {core.log.first_index}-{core.log.last_index} committed {core.log.committed}"
            f" applied {member.machine.index}, voters {sorted(configuration.voters)}"
            f"{sorted(configuration.voters_outgoing)} learners {sorted(configuration.learners)}"
        )
    return "; ".join(lines)


def _check_linearizable(history: list[Call]) -> None:
    broken = violations(history)
    if broken:
        calls = [call for call in history if call.operation.key in broken]
        raise InvariantError(f"linearizability of {broken}: {calls}")


def _check_restore(world: World) -> None:
    """Start another cluster from the leader's state, and check that it works.

    :raises InvariantError: it doesn't.
    """
    leader = world.leader()
    assert leader is not None
    registers = leader.machine.machine
    assert isinstance(registers, Registers)
    state = SessionMachine.image(FIRST_INDEX, registers.snapshot())
    stored = first_state(state, frozenset(RESTORED_MEMBERS))
    restored = World(world.random, world.options, FaultRates())
    for name in RESTORED_MEMBERS:
        member = restored.add(name)
        member.disk.hard_state, member.disk.snapshot = stored.hard_state, stored.snapshot
        restored.boot(member)
    restored.run_until(50 * TICK)
    first = restored.leader()
    if first is None:
        raise InvariantError("a restored cluster elects no leader")
    answers: list[object] = []
    first.command(
        encode(RegisterOperation("put", "restored", "yes")),
        None,
        0,
        lambda applied, _: answers.append(applied),
    )
    restored.run_until(100 * TICK)
    wanted = {**registers.values, "restored": "yes"}
    held = [member.machine.machine for member in restored.members.values()]
    if answers != [True] or any(vars(one) != {"values": wanted} for one in held):
        raise InvariantError(f"a restored cluster holds {held}, not {wanted}")

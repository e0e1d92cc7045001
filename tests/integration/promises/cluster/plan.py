"""The sites and steps of a seed on three machines."""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from dataclasses import replace

from tests.integration.promises import plan as single
from tests.integration.promises.plan import (
    ABSENT,
    BESIDE,
    BLACKOUT,
    CUT,
    KILL,
    POWER,
    STEPS,
    TWICE,
    Move,
    Plan,
    Step,
    Weights,
)
from tests.integration.promises.shapes import GROUPS, LINKED, MONGODB_SITE, Shape

GROUPS_A_CLUSTER = 2
SPREAD = Shape("board", ("postgres",), spread=True)
STATELESS = Shape("kiosk", spread=True)
"""Without data, it is deployed on whichever machine gets the command."""
SLEEPING = Shape("nap", settings=(("instances", "0-1"), ("idleTimeout", "1s")))
"""It has no stores, so no client keeps it awake."""
TROUBLES: Mapping[str, int] = {
    "": 8,
    KILL: 1,
    POWER: 3,
    CUT: 3,
    BLACKOUT: 1,
    ABSENT: 3,
    TWICE: 2,
    BESIDE: 2,
}

GENERAL = {"backup": 2, "check_backup": 0.5}
ON_ALL = {"restart", "stop_and_start", "dump", *single.DEPLOYED} - {"rollback_data"}
"""The actions for a site that runs on several machines, whose data ood refuses to replace."""
SCENES = {
    "lose_machine": 3,
    "cut_migration": 2,
    "move_site": 1.5,
    "move_job": 1,
    "move_job_from_dead_machine": 1,
    "stop_without_a_machine": 1,
}
"""Weights of the methods of :class:`.actions.ClusterActions` that cause their own trouble."""
SCENE = 0.2
"""Probability that a step is one of them."""


def plan(seed: int) -> Plan:
    chance = random.Random(seed)
    movable = [group for group in GROUPS if LINKED not in group[0].stores]
    groups = chance.sample(movable, GROUPS_A_CLUSTER)
    if seed < 0:
        groups[0] = (MONGODB_SITE,)
    pinned = [replace(shape, large=False) for group in groups for shape in group]
    shapes = (*pinned, SPREAD, STATELESS, SLEEPING)
    steps = [_calm("backup", shapes[0], chance)]
    while len(steps) < STEPS:
        if chance.random() < SCENE:
            steps += _scene(chance, shapes, steps)
        else:
            steps.append(_ordinary(chance, shapes, steps, TROUBLES))
    return Plan(shapes, tuple(steps))


def _calm(action: str, shape: Shape, chance: random.Random) -> Step:
    return Step((Move(action, shape.name, chance.random()),))


def _ordinary(
    chance: random.Random,
    shapes: Sequence[Shape],
    steps: Sequence[Step],
    troubles: Mapping[str, int],
) -> Step:
    offers = {shape: _possible(shape, steps) for shape in shapes}
    return single.next_step(chance, offers, steps[-1].moves[0], GENERAL, troubles)


def _possible(shape: Shape, steps: Sequence[Step]) -> Weights:
    actions = single.possible(shape, steps)
    return {key: actions[key] for key in actions if key in ON_ALL or not shape.spread}


def _scene(chance: random.Random, shapes: Sequence[Shape], steps: Sequence[Step]) -> list[Step]:
    action = single.weighted(chance, SCENES)
    if action in {"cut_migration", "stop_without_a_machine"}:
        return [_calm(action, chance.choice([SPREAD, STATELESS, STATELESS]), chance)]
    if action == "move_site":
        shape = chance.choice([shape for shape in shapes if not shape.spread])
        return [_calm(name, shape, chance) for name in (action, "backup")]
    shape = chance.choice(shapes)
    if action != "lose_machine":
        return [_calm(action, shape, chance)]
    loss = [_calm(name, shape, chance) for name in ("backup", action, "backup")]
    if chance.random() < single.FOLLOW_UP:  # two machines can't bear another failure
        loss.append(_ordinary(chance, shapes, [*steps, *loss], {"": 1}))
    return [*loss, *(_calm(name, shape, chance) for name in ("return_removed", "rejoin", "backup"))]

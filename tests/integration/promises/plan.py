"""The sites and steps of a seed. They depend on nothing else, so that a seed can be replayed."""

from __future__ import annotations

import random
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from tests.integration.promises.shapes import GROUPS, MONGODB_SITE, SCHEMAS, Shape

Weights = dict[str, float]

GROUPS_A_MACHINE = 3
STEPS = 30
"""Length of a seed's plan; a test may play only its beginning."""
FOLLOW_UP = 0.65
"""Probability that a move is one of the usual reactions to the previous one."""
KILL, FULL_DISK, TWICE, BESIDE = "kill", "full disk", "twice", "beside"
POWER, CUT, BLACKOUT, ABSENT = "power failure", "cut", "blackout", "absent machine"
STALL = "stall"
"""Never planned: the host was so busy that the machines of a cluster missed each other."""
KILLS = {KILL, POWER, CUT, BLACKOUT, STALL}
"""Troubles that can end a command between any two of its steps."""
TROUBLES: Mapping[str, int] = {"": 12, KILL: 3, FULL_DISK: 2, TWICE: 1, BESIDE: 3}
"""Weights of what else happens during a step."""
EXCLUDED = {"files": ("cache",), "queue": ("tmp",), "plain": ("uploads",)}
"""The setting ``backupExclude`` of some sites, for even seeds."""

UNATTENDED = ("bad_setting", "scheduled_update", "scheduled_failure")
"""Actions that make up a third of every fifth seed. Most wait for a schedule's minute."""

UPLOADS = ("upload_in_browser", "upload_over_ssh")
ACCESS = (*UPLOADS, "restart_over_ssh", "remove_key", "give_mail")
"""Methods of :class:`.access.AccessActions`, which make up half of another fifth of the seeds."""

MACHINE = {"backup": 3, "check_backup": 1, "new_machine": 0.7}
EVERY_SITE = {
    "restore": 2,
    "restore_older": 2,
    "undo": 1,
    "undo_older": 2,
    "restart": 0.5,
    "stop_and_start": 0.5,
    "delete_and_restore": 0.7,
    "purge_and_restore": 0.7,
}
IN_PLACE = {"publish": 3}
DEPLOYED = {"update": 4, "break_build": 0.7, "break_start": 1, "rollback": 1, "rollback_data": 2}
DATABASE = {"dump": 2, "load": 2, "load_empty": 0.7, "load_broken": 1}
SQL = {"load_sql": 1}
MIGRATED = {"break_migration": 3}
"""Each of these tables has the weights of methods of :class:`.actions.Actions`."""

UNDOABLE = {"restore", "restore_older", "rollback_data", "load", "load_sql", "break_migration"}
NEEDS = {
    "undo": UNDOABLE,
    "undo_older": UNDOABLE,
    "rollback": {"update"},
    "rollback_data": {"update", "break_migration"},
    "load": {"dump"},
}
"""Actions that need one of some others to have come before."""
FOLLOW_UPS = {
    "update": ("rollback_data", "update", "rollback"),
    "break_migration": ("break_migration", "break_migration", "rollback_data", "undo"),
    "break_start": ("break_start", "rollback_data", "update"),
    "rollback_data": ("undo", "undo", "rollback_data"),
    "restore": ("undo", "restore_older", "update", "publish"),
    "restore_older": ("undo", "restore", "undo_older"),
    "undo": ("undo", "undo_older", "update"),
    "undo_older": ("undo", "undo_older"),
    "load": ("undo", "load", "load_broken"),
    "dump": ("load", "load_broken", "update"),
    "load_sql": ("undo",),
    "delete_and_restore": ("undo", "update", "publish"),
    "purge_and_restore": ("update", "publish"),
    "backup": ("update", "publish", "dump"),
}
UNTROUBLED = {"new_machine", "publish", "stop_and_start", "delete_and_restore", "purge_and_restore"}
"""Actions of several commands, which an administrator wouldn't continue after a failure."""
WITHOUT_EFFECT = {"restart", "load_empty", "load_broken"}
REPEATABLE = {"backup", "update", "restart", "restore", "load", "break_migration"}
"""Actions whose command can be given twice at the same time."""


@dataclass(frozen=True)
class Move:
    """An action on a site.

    :ivar pick: from 0 to 1; selects among the backups, dumps or undos that exist by then.
    """

    action: str
    site: str
    pick: float


@dataclass(frozen=True)
class Step:
    """Moves that run at the same time.

    :ivar moment: when the trouble begins, as a fraction of the action's usual duration.
    :ivar room: from 0 to 1; selects how much space a full disk has left.
    """

    moves: tuple[Move, ...]
    trouble: str = ""
    moment: float = 0
    room: float = 0


@dataclass(frozen=True)
class Plan:
    shapes: tuple[Shape, ...]
    steps: tuple[Step, ...]
    has_access: bool = False


def plan(seed: int) -> Plan:
    chance = random.Random(seed)
    shapes = tuple(shape for group in chance.sample(GROUPS, GROUPS_A_MACHINE) for shape in group)
    if seed < 0:
        shapes = (MONGODB_SITE, shapes[0])
    if seed % 2 == 0:
        shapes = tuple(replace(shape, excluded=EXCLUDED.get(shape.name, ())) for shape in shapes)
    steps = [Step((Move("backup", shapes[0].name, 0),))]
    while len(steps) < STEPS:
        offers = {shape: possible(shape, steps) for shape in shapes}
        steps.append(next_step(chance, offers, steps[-1].moves[0], MACHINE, TROUBLES))
        if steps[-1].moves[0].action == "new_machine":
            steps.append(Step((replace(steps[-1].moves[0], action="backup"),)))
    deployed = {shape.name for shape in shapes if not shape.directory}
    steps = [_with_broken_pages(_with_renames(_with_clones(step, deployed))) for step in steps]
    if seed % 5 == 4:
        return _with_unattended(chance, shapes, steps)
    if seed % 5 == 1:
        return _with_access(chance, shapes, steps)
    return Plan(shapes, tuple(steps))


def _with_unattended(chance: random.Random, shapes: Sequence[Shape], steps: list[Step]) -> Plan:
    shapes = [replace(shape, from_git=not shape.directory) for shape in shapes]
    for index in range(2, STEPS, 3):
        shape = chance.choice([shape for shape in shapes if not shape.static])
        action = chance.choice(UNATTENDED) if shape.from_git else "bad_setting"
        steps.insert(index, Step((Move(action, shape.name, chance.random()),)))
    return Plan(tuple(shapes), tuple(steps))


def _with_access(chance: random.Random, shapes: Sequence[Shape], steps: list[Step]) -> Plan:
    mail = ("env.SITE_MAIL", "{smtp.password}")
    shapes = [replace(shape, settings=(*shape.settings, mail)) for shape in shapes]
    offers = [
        (action, shape)
        for shape in shapes
        for action in ACCESS
        if not shape.static
        and (shape.upload_stores or action not in UPLOADS)
        and ((shape.confined and not shape.directory) or action in {UPLOADS[0], "give_mail"})
    ]
    for index in range(1, 2 * STEPS, 2):
        action, shape = chance.choice(offers)
        move, trouble = Move(action, shape.name, chance.random()), weighted(chance, TROUBLES)
        if action in UPLOADS and chance.random() < 0.5:
            first = Move("update" if shape.deployed else "restart", shape.name, chance.random())
            steps.insert(index, Step((first, move), BESIDE))
        else:
            trouble = trouble if trouble in {KILL, FULL_DISK} else ""
            steps.insert(index, Step((move,), trouble, chance.random(), chance.random()))
    return Plan(tuple(shapes), tuple(steps), has_access=True)


def _with_broken_pages(step: Step) -> Step:
    """Make some updates into ones that start, but answer every request with an error."""
    moves = (
        replace(move, action="break_page")
        if move.action in {"update", "break_start"} and 0.8 <= move.pick < 0.85
        else move
        for move in step.moves
    )
    return replace(step, moves=tuple(moves))


def _with_clones(step: Step, sites: Collection[str]) -> Step:
    """Make a quarter of the moves that change nothing into clones."""
    moves = (
        replace(move, action="clone")
        if move.action in WITHOUT_EFFECT and move.site in sites and 0.3 <= move.pick < 0.55
        else move
        for move in step.moves
    )
    return replace(step, moves=tuple(moves))


def _with_renames(step: Step) -> Step:
    """Make another quarter of them into renames."""
    moves = (
        replace(move, action="rename")
        if move.action in WITHOUT_EFFECT and 0.05 <= move.pick < 0.3
        else move
        for move in step.moves
    )
    return replace(step, moves=tuple(moves))


def next_step(
    chance: random.Random,
    offers: Mapping[Shape, Weights],
    previous: Move,
    general: Weights,
    troubles: Mapping[str, int],
) -> Step:
    """Choose a step from the actions on each site, and the ``general`` ones on the machine."""
    shape = next(shape for shape in offers if shape.name == previous.site)
    usual = [action for action in FOLLOW_UPS.get(previous.action, ()) if action in offers[shape]]
    if usual and chance.random() < FOLLOW_UP:
        action = chance.choice(usual)
    else:
        shape = chance.choice(list(offers))
        action = weighted(chance, general | offers[shape])
    move = Move(action, shape.name, chance.random())
    trouble = weighted(chance, troubles)
    if action in UNTROUBLED or (trouble == TWICE and action not in REPEATABLE):
        return Step((move,))
    if trouble != BESIDE:
        return Step((move,), trouble, chance.random(), chance.random())
    other = chance.choice(list(offers))
    if action in general:
        beside = "restart"
    elif other is not shape:
        weights = offers[other]
        beside = weighted(chance, {key: weights[key] for key in weights if key not in UNTROUBLED})
    elif shape.part:  # a backup saves its apps one by one, and could catch them half changed
        return Step((move,))
    else:
        beside = "backup"
    return Step((move, Move(beside, other.name, chance.random())), BESIDE)


def possible(shape: Shape, steps: Sequence[Step]) -> Weights:
    """Return the actions that make sense for a site after ``steps``."""
    calm = [step for step in steps if step.trouble in {"", BESIDE}]
    done = {move.action for step in calm for move in step.moves if move.site == shape.name}
    actions = EVERY_SITE | (DEPLOYED if shape.deployed else IN_PLACE)
    if shape.database:
        actions |= DATABASE | (MIGRATED if shape.deployed else {})
        actions |= SQL if shape.database[1] in SCHEMAS else {}
    return {key: actions[key] for key in actions if key not in NEEDS or NEEDS[key] & done}


def weighted(chance: random.Random, weights: Mapping[str, float]) -> str:
    return chance.choices(list(weights), list(weights.values()))[0]

"""Every order in which a move's steps, kills, messages and repetitions can happen."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from typing import NamedTuple

from twisted.trial.unittest import SynchronousTestCase

from ood.backups.core.move_protocol import (
    CLOSED,
    DESTINATION,
    NEWS,
    TRANSITIONS,
    UNFINISHED,
    Effect,
    Event,
    Phase,
)

Table = Mapping[tuple[Phase, Event], tuple[Phase, Effect | None]]
SOURCE, TARGET = 0, 1


class Server(NamedTuple):
    """One side of a move.

    :ivar due: the effect that it is about to carry out; a kill forgets it.
    :ivar has_data: whether it has all that visitors have written.
    :ivar heard: the other side's phases that it may still be told, however late.
    """

    phase: Phase
    serves: bool
    has_data: bool
    due: Effect | None = None
    is_done: bool = False
    heard: frozenset[Phase] = frozenset()


World = tuple[Server, Server]
START: World = Server(Phase.SENDING, True, True), Server(Phase.RECEIVING, False, False)
OUTCOMES: Mapping[Effect, Mapping[str, bool]] = {
    Effect.HOLD: {"serves": False},
    Effect.FORWARD: {"serves": False},
    Effect.RESUME: {"serves": True},
    Effect.ADMIT: {"serves": True},
    Effect.DISCARD: {"serves": False, "has_data": False},
    Effect.ASK: {},
}


def with_server(world: World, side: int, **values: object) -> World:
    changed = world[side]._replace(**values)  # type: ignore[arg-type]
    return (changed, world[TARGET]) if side == SOURCE else (world[SOURCE], changed)


def handled(table: Table, world: World, side: int, event: Event) -> Iterator[World]:
    if (world[side].phase, event) in table:
        phase, effect = table[world[side].phase, event]
        world = with_server(world, side, phase=phase, due=effect, is_done=False)
        yield with_server(world, 1 - side, heard=world[1 - side].heard | {phase})


def recovery(table: Table, world: World) -> Iterator[World]:
    """Yield what the servers can do next on their own."""
    for side, server in enumerate(world):
        if server.due is not None:
            yield with_server(world, side, due=None, is_done=True, **OUTCOMES[server.due])
        elif server.is_done and (server.phase, Event.DONE) in table:
            yield from handled(table, world, side, Event.DONE)
        else:
            for event in (Event.FAILURE, *filter(None, map(NEWS.get, server.heard))):
                yield from handled(table, world, side, event)


def commands(table: Table, world: World) -> Iterator[World]:
    """Yield the results of the steps that a command can request, also a second time."""
    source, target = world
    is_paused = source.phase is Phase.PAUSED and not source.serves
    if source.due is None:
        yield from handled(table, world, SOURCE, Event.PAUSE)
    has_resumed = Phase.PAUSED in target.heard and source.phase is not Phase.PAUSED
    if target.phase is Phase.RECEIVING and (is_paused or has_resumed):
        loaded = with_server(world, TARGET, has_data=is_paused)
        yield from handled(table, loaded, TARGET, Event.LOADED)
    if source.due is None and Phase.READY in source.heard:
        yield from handled(table, world, SOURCE, Event.COMMIT)


def accidents(world: World) -> Iterator[World]:
    """Yield the results of a kill, and of a visitor's write."""
    for side, server in enumerate(world):
        yield with_server(world, side, due=None, is_done=False)
        if server.serves:
            yield with_server(world, 1 - side, has_data=False)


def reachable(table: Table, start: World = START, *, only_recovery: bool = False) -> set[World]:
    seen, todo = {start}, [start]
    while todo:
        world = todo.pop()
        others = () if only_recovery else (*commands(table, world), *accidents(world))
        new = {*recovery(table, world), *others} - seen
        seen |= new
        todo += new
    return seen


def is_safe(world: World) -> bool:
    serving = [server for server in world if server.serves]
    has_data = any(server.has_data for server in serving or world)
    return len(serving) <= 1 and has_data


def has_ended(world: World) -> bool:
    return not any(server.phase in UNFINISHED for server in world)


@cache
def worlds() -> set[World]:
    return reachable(TRANSITIONS)


class ProtocolTests(SynchronousTestCase):
    def test_two_copies_never_serve_and_no_write_is_lost(self) -> None:
        self.assertEqual([world for world in worlds() if not is_safe(world)], [])

    def test_every_phase_is_reached_on_its_own_side(self) -> None:
        self.assertEqual({target.phase for _, target in worlds()}, DESTINATION)
        self.assertEqual({source.phase for source, _ in worlds()}, {*Phase} - DESTINATION)

    def test_closed_copy_serves_only_until_it_is_held(self) -> None:
        serving = {server.phase for world in worlds() for server in world if server.serves}
        self.assertEqual(serving & CLOSED, {Phase.PAUSED})

    def test_servers_end_any_move_alone_with_one_copy_that_the_commit_has_chosen(self) -> None:
        for world in worlds():
            has_committed = NEWS.get(world[SOURCE].phase) is Event.SOURCE_LEFT
            ends = filter(has_ended, reachable(TRANSITIONS, world, only_recovery=True))
            serving = {(source.serves, target.serves) for source, target in ends}
            self.assertEqual(serving, {(not has_committed, has_committed)}, world)

    def test_guessing_the_outcome_is_unsafe(self) -> None:
        """The search finds the fault in a table whose sides decide without each other."""
        for phase, guess in (
            (Phase.READY, (Phase.ADMITTING, Effect.ADMIT)),
            (Phase.READY, (Phase.DISCARDING, Effect.DISCARD)),
            (Phase.LEAVING, (Phase.RESUMING, Effect.RESUME)),
        ):
            found = reachable({**TRANSITIONS, (phase, Event.FAILURE): guess})
            is_down = any(has_ended(one) and not (one[0].serves or one[1].serves) for one in found)
            is_stuck = any(one[0].phase is Phase.LEFT and not one[1].has_data for one in found)
            self.assertTrue(is_down or is_stuck or not all(map(is_safe, found)), guess)

"""Pauses a moving app, and resumes it on its new or its previous machines."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from msgspec.structs import asdict, replace

from ood.backups.core.move_protocol import NEWS, Effect, Event, MoveParty, Phase
from ood.backups.moves.holding import MOVING, RunSettings
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.moves.records import TOPIC, MoveJournal, leftover_on
from ood.errors import ConflictError, OodError
from ood.model.document import App, Document

SOURCE, DESTINATION = "source_phase", "destination_phase"
"""The fields of a move's record that have its sides' phases."""


class _Side(MoveParty):
    """One side of a move, as the member with the app's lock plays it.

    :param field: :data:`SOURCE` or :data:`DESTINATION`.
    """

    def __init__(self, switch: AppSwitch, journal: MoveJournal, field: str) -> None:
        self._switch, self._journal, self._field = switch, journal, field

    @property
    def phase(self) -> Phase:
        phase: Phase = getattr(self._journal.move, self._field)
        return phase

    async def store(self, phase: Phase) -> None:
        await self._journal.change(**{self._field: phase})

    async def perform(self, effect: Effect) -> None:
        await self._switch.perform(effect, self._journal)

    async def ask(self) -> Phase:
        move = self._journal.move
        return move.destination_phase if self._field == SOURCE else move.source_phase


class AppSwitch:
    """Makes the changes to the document that a move needs; the caller has the app's lock."""

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        self._members, self._shared = cluster.members, cluster.shared
        self._store = deps.store
        self._machines = deps.controller.machines

    async def pause(self, journal: MoveJournal) -> None:
        await _Side(self, journal, SOURCE).handle(Event.PAUSE)

    async def commit(self, journal: MoveJournal) -> None:
        """Give up the app's old data, and admit its visitors on the destination."""
        source, destination = _Side(self, journal, SOURCE), _Side(self, journal, DESTINATION)
        await destination.handle(Event.LOADED)
        await source.handle(Event.COMMIT)
        await destination.handle(NEWS.get(source.phase))

    async def finish(self, name: str) -> bool:
        """End an app's move, if it has one; return whether that has moved the app."""
        journal = await MoveJournal.read(self._shared, name)
        if journal is None:
            return False
        if journal.move.is_switched and not await self._change_held(name):
            # The new copy is live, even if the record doesn't say so: ood 1.1 stored no phases.
            await journal.change(source_phase=Phase.MOVED, destination_phase=Phase.ARRIVED)
        for side in (SOURCE, DESTINATION):
            await _Side(self, journal, side).handle(Event.FAILURE)
        move = journal.move
        has_moved = move.destination_phase is Phase.ARRIVED
        await journal.end(
            {
                member.name: leftover_on(member.name, member.joined, move, has_moved=has_moved)
                for member in self._members.machines.values()
                if member.name in {move.destination, *move.sources}
            }
        )
        return has_moved

    async def perform(self, effect: Effect, journal: MoveJournal) -> None:
        """Carry out an effect. ``DISCARD`` is left to the destination, which may be down now."""
        if effect is Effect.HOLD:
            await self._hold(journal)
        elif effect is Effect.FORWARD:
            await self._inform_others(journal.name)  # so that they expect the new workers
        elif effect is Effect.ADMIT:
            await self._admit(journal)
        elif effect is Effect.RESUME:
            await self._resume(journal)

    async def _hold(self, journal: MoveJournal) -> None:
        """Hold an app's requests on all machines, then have it stop."""
        name, app = journal.name, self._store.document.app(journal.name)
        if app.maintenance == MOVING:  # from a move in a cluster that was dissolved
            app = replace(app, maintenance=None)
        await journal.change(before=RunSettings.of(app))
        await self._store.update(
            lambda now: now.with_app(
                name, replace(now.app(name), maintenance=MOVING, maintenance_allow=())
            )
        )
        await self._inform_others(name)  # or they would forward requests to a stopped app
        await self._change_held(name, running=False, run_tasks=False)

    async def start_trial(self, journal: MoveJournal) -> None:
        """Start an app on the destination, without visitors, cron jobs or background workers."""
        name, move = journal.name, journal.move
        serves = self._store.document.app(name).serves_http
        running = bool(serves and move.before and move.before.running)
        if not await self._change_held(
            name, lambda app: not app.running, machines=(move.destination,), running=running
        ):
            raise ConflictError(f"{name} was started while it was being moved", "try again")
        await self._machines.settled(name, again=True)

    async def _admit(self, journal: MoveJournal) -> None:
        """Give a held app its previous settings, on the machines that it has now."""
        assert journal.move.before is not None, "it was paused"
        values = asdict(journal.move.before)
        del values["machines"]
        await self._change_held(journal.name, **values)

    async def _resume(self, journal: MoveJournal) -> None:
        name, before = journal.name, journal.move.before
        if journal.move.is_switched:
            await self._change_held(name, running=False)
            await journal.change(*journal.move.databases, is_switched=False)
        if before and await self._change_held(
            name, machines=before.machines, running=before.running
        ):
            await self._machines.wait_for_peers(name)
            await self._inform_others(name)  # so that they expect its workers
            await self._admit(journal)

    async def _change_held(
        self, name: str, condition: Callable[[App], bool] = lambda _: True, **values: object
    ) -> bool:
        """Change an app if a move is holding its requests; return whether it was changed."""
        is_held = False

        def change(document: Document) -> Document:
            nonlocal is_held
            app = document.apps.get(name, App())
            is_held = app.maintenance == MOVING and condition(app)
            return document.with_app(name, replace(app, **values)) if is_held else document

        await self._store.update(change)
        return is_held

    async def _inform_others(self, name: str) -> None:
        """Wait until the other machines that respond have the present document."""
        for machine in self._machines.others():
            with suppress(OodError):
                await self._members.ask(machine, "POST", f"/cluster/{TOPIC}/{name}/catch-up", {})

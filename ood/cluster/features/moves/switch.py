"""Pauses a moving app, and resumes it on its new or its previous machines."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from msgspec.structs import asdict, replace

from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.moves.records import TOPIC, MoveJournal, RunSettings, leftover_on
from ood.errors import ConflictError, OodError
from ood.model.document import App, Document
from ood.model.http.rules import HOLD_MS_MAX, Maintenance

MOVING = Maintenance("This site is moving to another server.", HOLD_MS_MAX)
"""Holds an app's requests. While the app has it, its move can be undone without a loss."""


class AppSwitch:
    """Makes the changes to the document that a move needs; the caller has the app's lock."""

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        self._members, self._shared = cluster.members, cluster.shared
        self._store = deps.store
        self._machines = deps.controller.machines

    async def pause(self, journal: MoveJournal) -> None:
        """Hold an app's requests on all machines, then have it stop."""
        name, app = journal.name, self._store.document.app(journal.name)
        if app.maintenance == MOVING:  # from a move in a cluster that was dissolved
            app = replace(app, maintenance=None)
        before = RunSettings(**{key: getattr(app, key) for key in RunSettings.__struct_fields__})
        await journal.change(before=before)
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

    async def admit(self, journal: MoveJournal) -> None:
        """Give a held app its previous settings, on the machines that it has now."""
        name, before = journal.name, journal.move.before
        assert before is not None, "it was paused"
        await self._inform_others(name)  # so that they expect its workers
        app = self._store.document.app(name)
        if not await self._change_held(name, **asdict(replace(before, machines=app.machines))):
            raise ConflictError(f"another server has ended the move of {name}", "try again")

    async def finish(self, name: str) -> None:
        """End an app's move, if it has one; undo it unless visitors were admitted."""
        journal = await MoveJournal.read(self._shared, name)
        if journal is None:
            return
        if journal.move.is_switched and await self._change_held(name, running=False):
            await journal.change(*journal.move.databases, is_switched=False)
        move, before = journal.move, journal.move.before
        if before and await self._change_held(
            name, machines=before.machines, running=before.running
        ):
            await self._machines.wait_for_peers(name)
            await self.admit(journal)
        await journal.end(
            {
                member.name: leftover_on(
                    member.name, member.joined, move, has_moved=move.is_switched
                )
                for member in self._members.machines.values()
                if member.name in {move.destination, *move.sources}
            }
        )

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

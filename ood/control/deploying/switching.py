"""Moves an app and its files from one release to another.

The document is updated last, so nothing changes until the new workers respond. The app's data is
first made available to both releases.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import (
    asynccontextmanager,
)
from functools import partial

import msgspec

from ood.common import userfiles
from ood.common.background import run_shielded
from ood.common.reporting import append_error_to
from ood.control.dependencies import Dependencies, with_app_values
from ood.control.deploying.access_rules import ReleaseAccessRules
from ood.control.machines import Machines
from ood.control.settings.checks import check_files, check_index_page
from ood.control.settings.provenance import (
    as_before_switch,
    configure_for_release,
    with_persistent_paths,
)
from ood.errors import (
    InvalidError,
    OodError,
)
from ood.events.action_log import on_own_initiative
from ood.model.conflicts import check_change
from ood.model.data.persistent_files import WrittenPaths
from ood.model.deployment.release import DeployOrder, Release
from ood.model.deployment.verification import Verification
from ood.model.document import FOUND, App, Document
from ood.model.plan import NONE
from ood.model.schema import changed_app
from ood.model.values.node_versions import NodeChoice
from ood.recipes.exposure import check_stays_protected


class ReleaseSwitcher:
    """Switches an app's workers and persistent files from one release to another."""

    def __init__(
        self, deps: Dependencies, machines: Machines, access_rules: ReleaseAccessRules
    ) -> None:
        self._store, self._releases, self._data = deps.store, deps.releases, deps.data
        self._machines, self._snapshots, self._access_rules = machines, deps.snapshots, access_rules
        # Apps that were stopped to leave or enter their own directory, with their settings.
        self._stopped: dict[str, App] = {}

    async def prepare_build(self, name: str, release: Release) -> None:
        """Add the app's env files and root's edits to the fetched sources of a release."""
        app = self._app(name)
        following = msgspec.structs.replace(app, release=release.name)
        if app.origins.get("directory") == FOUND:  # it is detected again
            following = msgspec.structs.replace(following, directory="")
        await self._data.prepare_build(name, app, following, release)

    @asynccontextmanager
    async def with_data(
        self, name: str, note: Callable[[str], None], release: Release, following: App
    ) -> AsyncIterator[None]:
        """Give the release command the app's files, so that it doesn't migrate an empty copy."""
        async with self.handing_over(name, note):
            await self._adopt(name, following, release, note)
            before = self._app(name)
            await self._add_persistent(
                name, (await self._data.written(name, before)).persistent, note
            )
            app = self._app(name)
            if app.release is None:
                app = changed_app(
                    name, app, {"shared": [*dict.fromkeys((*app.shared, *following.shared))]}
                )
                await run_shielded(self._stop_writers(name, app.shared))
            async with self._data.attached(name, app, before, release.name, following.directory):
                yield

    async def _stop_writers(self, name: str, persistent: Sequence[str]) -> None:
        """Stop an app until :meth:`resume` if it writes to ``persistent`` in its own directory.

        A release gets a copy of those paths, and writes to two copies can't be merged.
        """
        app = self._app(name)
        if app.release is None and any(
            userfiles.exists(f"{app.cwd}/{path}") for path in persistent
        ):
            await self._stop(name)

    async def _stop(self, name: str) -> None:
        app = self._app(name)
        writes = app.is_program and app.running and self._machines.runs_here(app)
        if writes and name not in self._stopped:
            await self._snapshots.pause(name)
            self._stopped[name] = app

    async def resume(self, name: str) -> None:
        if self._stopped.pop(name, None) is not None:
            await self._snapshots.release(name)

    async def activate_earlier(self, name: str, record: Release | None) -> list[str]:
        remarks: list[str] = []
        async with self.handing_over(name, remarks.append):
            if record is not None:
                await self.share_data(name, record, None, remarks.append)
                await self.switch_with_data(name, record, None, Verification.SKIP)
            else:
                await self._return_to_own_directory(name)
        return remarks

    @asynccontextmanager
    async def handing_over(self, name: str, note: Callable[[str], None]) -> AsyncIterator[None]:
        """Keep what workers write during a switch of releases, whether it succeeds or not."""
        before = self._app(name)
        await self.collect_late_writes(
            name, None, note
        )  # an earlier switch may have been interrupted
        try:
            yield
            if before.release is None and before.cwd and self._app(name).release:
                note(
                    f"{name} now runs in a release; a restart won't pick up changes in {before.cwd}"
                )
        finally:
            await self.collect_late_writes(name, before, note)

    async def collect_late_writes(
        self, name: str, before: App | None, note: Callable[[str], None]
    ) -> None:
        for text in await self._data.gather(name, self._app(name), before):
            note(text)

    async def share_data(
        self, name: str, release: Release, order: DeployOrder | None, note: Callable[[str], None]
    ) -> None:
        """Prepare ``release`` on the app's machines, and share the data written so far with it."""
        await self._adopt(
            name, _switched(self._store.document, name, release, order), release, note
        )
        before = self._app(name)
        here = self._machines.runs_here(before)
        app = _switched(self._store.document, name, release, order)
        elsewhere = await self._machines.prepare(name, app, note)
        wrote = (
            await self._data.written(name, before) if before.is_program and here else WrittenPaths()
        )
        await self._add_persistent(name, (*wrote.persistent, *elsewhere), note)
        app, _ = configure_for_release(name, self._app(name), release, order)
        if here:
            await self._data.share(name, app, before)

    async def _adopt(
        self, name: str, following: App, release: Release, note: Callable[[str], None]
    ) -> None:
        """Make the data in an app's own directory, or from its last source, persistent."""
        app = self._app(name)
        if app.is_program and following.is_program and self._machines.runs_here(app):
            found = await self._data.adopt(name, app, following, release)
            await self._add_persistent(name, found, note)

    async def _add_persistent(
        self, name: str, found: Sequence[str], note: Callable[[str], None]
    ) -> None:
        """Store written paths before they are moved, so that a failure can't lose them."""
        new = tuple(path for path in dict.fromkeys(found) if path not in self._app(name).shared)
        if new:
            with on_own_initiative():
                await self._store.update(
                    lambda document: document.with_app(
                        name, with_persistent_paths(document.app(name), new)
                    )
                )
            note(f"keeping the persistent files of {name}: {', '.join(new)}")

    async def switch_with_data(
        self, name: str, release: Release, order: DeployOrder | None, verification: Verification
    ) -> None:
        """Activate ``release``; end the old workers first if it gets a copy of their data."""
        app, _ = configure_for_release(name, self._app(name), release, order)
        await self._stop_writers(name, app.shared)
        before = self._stopped.get(name)
        if before is None:
            await self._switch(name, release, order, verification)
        else:
            copy = partial(self._data.share, name, app, before)
            await self._switch_stopped(name, release, order, verification, copy)

    async def _return_to_own_directory(self, name: str) -> None:
        app = self._app(name)
        here = app.is_program and self._machines.runs_here(app)
        copy = partial(self._data.copy_to_own_directory, name, app)
        wrote = await self._data.written(name, app) if here else WrittenPaths()
        if here and (app.shared or wrote.persistent or wrote.scattered):
            await self.check(name, None, None, is_new=False)
            await self._stop(name)
            await self._switch_stopped(name, None, None, Verification.SKIP, copy)
            return
        await self._switch(name, None, None, Verification.SKIP)
        if here:
            await copy()  # it may have written its first file meanwhile

    async def _switch_stopped(
        self,
        name: str,
        release: Release | None,
        order: DeployOrder | None,
        verification: Verification,
        copy: Callable[[], Awaitable[None]],
    ) -> None:
        """Copy a stopped app's data and switch; start it again if it was stopped for that."""
        paused, before = self._app(name), self._stopped.get(name)
        listed = self._releases.listed(name, paused.release)
        previous = next((record for record in listed if record.current), None)

        def back(document: Document) -> Document:
            """Undo the switch, but not the settings that a user has changed meanwhile."""
            now = msgspec.structs.replace(document.app(name), running=False)
            if now.release != paused.release:
                script = paused.script if order and order.script is not None else now.script
                now = msgspec.structs.replace(now, script=script, node_choice=paused.node_choice)
                if order is not None:
                    now = msgspec.structs.replace(
                        now, source=paused.source, ref=paused.ref, answers=paused.answers
                    )
            return document.with_app(name, as_before_switch(name, now, paused, previous))

        try:
            await copy()
            await self._switch(name, release, order, verification)
            if before is not None and before.has_workers:
                await self._store.update(
                    lambda document: with_app_values(document, name, running=True)
                )
                await self._machines.settled(name)
                # Only a restart watches and verifies its workers.
                await self._machines.restart(name, None, verification)
        except BaseException:
            await self._store.update(back)
            await self._machines.settled(name)
            raise
        finally:
            await self.resume(name)

    async def check(
        self, name: str, release: Release | None, order: DeployOrder | None, *, is_new: bool
    ) -> NodeChoice | None:
        """Check that an app can run a release; return the Node for that."""
        candidate = _switched(self._store.document, name, release, order)
        placed = self._releases.placed(name, candidate)
        check_files(placed)
        if is_new:
            check_index_page(self._releases.placed(name, self._app(name)), placed)
        # It runs on the Node that it was built with, or a compatible one.
        built = msgspec.structs.replace(candidate, node_choice=release.node if release else None)
        return await self._machines.provide_node(name, built)

    async def _switch(
        self,
        name: str,
        release: Release | None,
        order: DeployOrder | None,
        verification: Verification,
    ) -> None:
        """Activate ``release``, and record it in the document on success."""
        app, new = self._app(name), order is not None
        order = order or self._order_made_by(name, app, release)

        def change(document: Document) -> App:
            return _switched(document, name, release, order)

        node = await self.check(name, release, order, is_new=new)
        app = self._app(name)  # it may have been started or changed meanwhile

        def recorded(document: Document) -> Document:
            switched = msgspec.structs.replace(change(document), node_choice=node)
            return self._access_rules.with_switched(document, name, switched)

        async with self._access_rules.applied_early(name, release):
            if app.running:
                candidate = msgspec.structs.replace(change(self._store.document), node_choice=node)
                if candidate.is_program or candidate.start_command != NONE:  # files need no start
                    await self._machines.restart(name, candidate, verification)
            try:
                await self._store.update(recorded)
            except OodError as error:
                if app.running and name in self._store.document.apps:
                    with append_error_to(
                        error, f"can't switch {name} back to its previous release"
                    ):
                        await self._machines.restart(name, app)
                raise
        await self._machines.wait_for_peers(name)

    def _order_made_by(self, name: str, app: App, release: Release | None) -> DeployOrder | None:
        """Return the order of an earlier release, if it lacks settings that the app has now."""
        if release is None or not app.is_set_up_in_place:
            return None
        try:
            check_files(self._releases.placed(name, configure_for_release(name, app, release)[0]))
        except InvalidError:
            return DeployOrder(script=release.script)
        return None

    def _app(self, name: str) -> App:
        return self._store.document.app(name)


def _switched(
    document: Document, name: str, release: Release | None, order: DeployOrder | None
) -> App:
    """Return an app with the settings of ``release``.

    :raises InvalidError: they conflict with the administrator's, or with another app.
    """
    app, _ = configure_for_release(name, document.app(name), release, order)
    check_change(document, document.with_app(name, app), root=os.geteuid() == 0)
    check_stays_protected(document, document.with_app(name, app))
    return app

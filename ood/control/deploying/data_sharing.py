"""Makes an app's files available to the release that it leaves and to the next one."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import (
    asynccontextmanager,
)

from ood.common import userfiles
from ood.common.background import run_shielded
from ood.control.dependencies import Dependencies
from ood.control.machines import Machines
from ood.control.settings.provenance import (
    configure_for_release,
    with_persistent_paths,
)
from ood.events.action_log import on_own_initiative
from ood.model.conflicts import check_change
from ood.model.data.persistent_files import WrittenPaths
from ood.model.deployment.release import DeployOrder, Release
from ood.model.document import App, Document
from ood.model.schema import changed_app
from ood.recipes.exposure import check_stays_protected


class DataSharing:
    """Moves the files of one app along with it, during one deployment or rollback.

    :param note: called with messages for the user.
    :ivar stopped: the app's settings, if it was stopped to leave or enter its own directory.
    """

    def __init__(
        self, deps: Dependencies, machines: Machines, name: str, note: Callable[[str], None]
    ) -> None:
        self._store, self._data, self._snapshots = deps.store, deps.data, deps.snapshots
        self._machines, self.name, self._note = machines, name, note
        self.stopped: App | None = None

    @property
    def _app(self) -> App:
        return self._store.document.app(self.name)

    @asynccontextmanager
    async def attached(self, release: Release, following: App) -> AsyncIterator[None]:
        """Give the release command the app's files, so that it doesn't migrate an empty copy."""
        name = self.name
        async with self.keeping_writes():
            await self._adopt(following, release)
            before = self._app
            await self._add_persistent((await self._data.written(name, before)).persistent)
            app = self._app
            if app.release is None:
                app = changed_app(
                    name, app, {"shared": [*dict.fromkeys((*app.shared, *following.shared))]}
                )
                await run_shielded(self.stop_writers(app.shared))
            async with self._data.attached(name, app, before, release.name, following.directory):
                yield

    @asynccontextmanager
    async def keeping_writes(self) -> AsyncIterator[None]:
        """Keep what workers write during a switch of releases, whether it succeeds or not."""
        name, before = self.name, self._app
        await self.collect_late_writes()  # an earlier switch may have been interrupted
        try:
            yield
            if before.release is None and before.cwd and self._app.release:
                self._note(
                    f"{name} now runs in a release; a restart won't pick up changes in {before.cwd}"
                )
        finally:
            await self.collect_late_writes(before)

    async def collect_late_writes(self, before: App | None = None) -> None:
        for text in await self._data.gather(self.name, self._app, before):
            self._note(text)

    async def share(self, release: Release, order: DeployOrder | None) -> None:
        """Prepare ``release`` on the app's machines, and share the data written so far with it."""
        name = self.name
        await self._adopt(switched_app(self._store.document, name, release, order), release)
        before = self._app
        here = self._machines.runs_here(before)
        app = switched_app(self._store.document, name, release, order)
        elsewhere = await self._machines.prepare(name, app, self._note)
        wrote = (
            await self._data.written(name, before) if before.is_program and here else WrittenPaths()
        )
        await self._add_persistent((*wrote.persistent, *elsewhere))
        app, _ = configure_for_release(name, self._app, release, order)
        if here:
            await self._data.share(name, app, before)

    async def _adopt(self, following: App, release: Release) -> None:
        """Make the data in an app's own directory, or from its last source, persistent."""
        app = self._app
        if app.is_program and following.is_program and self._machines.runs_here(app):
            await self._add_persistent(await self._data.adopt(self.name, app, following, release))

    async def _add_persistent(self, found: Sequence[str]) -> None:
        """Store written paths before they are moved, so that a failure can't lose them."""
        name = self.name
        if new := tuple(path for path in dict.fromkeys(found) if path not in self._app.shared):
            with on_own_initiative():
                await self._store.update(
                    lambda document: document.with_app(
                        name, with_persistent_paths(document.app(name), new)
                    )
                )
            self._note(f"keeping the persistent files of {name}: {', '.join(new)}")

    async def stop_writers(self, persistent: Sequence[str]) -> None:
        """Stop the app until :meth:`resume` if it writes to ``persistent`` in its own directory.

        A release gets a copy of those paths, and writes to two copies can't be merged.
        """
        app = self._app
        if app.release is None and any(
            userfiles.exists(f"{app.cwd}/{path}") for path in persistent
        ):
            await self.stop()

    async def stop(self) -> None:
        app = self._app
        writes = app.is_program and app.running and self._machines.runs_here(app)
        if writes and self.stopped is None:
            await self._snapshots.pause(self.name)
            self.stopped = app

    async def resume(self) -> None:
        if self.stopped is not None:
            self.stopped = None
            await self._snapshots.release(self.name)


def switched_app(
    document: Document, name: str, release: Release | None, order: DeployOrder | None
) -> App:
    """Return an app with the settings of ``release``.

    :raises InvalidError: they conflict with the administrator's, or with another app.
    """
    app, _ = configure_for_release(name, document.app(name), release, order)
    check_change(document, document.with_app(name, app), root=os.geteuid() == 0)
    check_stays_protected(document, document.with_app(name, app))
    return app

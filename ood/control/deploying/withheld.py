"""Closes what other hosts' files restrict, unless visitors have been getting it despite them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import partial
from shlex import join

from msgspec.structs import replace
from twisted.internet.task import deferLater

from ood.common.background import BackgroundService
from ood.control.dependencies import Dependencies
from ood.control.machines import Machines
from ood.errors import OodError
from ood.events.consent import require_consent
from ood.model.access.closed_paths import closed_paths, opening_command
from ood.model.apps.types import STATIC
from ood.model.data.tables import abbreviate_names
from ood.model.deployment.side_effects import Loss
from ood.model.document import App, Document
from ood.model.http.private_files import Withheld

PAUSE_SECONDS = 60.0
"""Shortest pause before the next directory is read."""
WORK_SHARE = 0.01
"""Share of the time that may go into reading directories."""


async def check_closing(deps: Dependencies, name: str, new: App) -> None:
    """Ask before a deployment closes paths that an app serves despite its present files.

    An earlier ood has published those, so only the administrator knows whether they are needed.
    """
    app, closing = deps.store.document.app(name), closed_paths(new).keys()
    was_read = app.closed_paths is not None or app.hidden_files
    if closing and app.running and not was_read:
        present = await deps.releases.withheld(name, app)
        losses = _losses(name, new, closing & present.closed.keys())
        require_consent(losses, join(("ood", "update", name)))


def _losses(name: str, new: App, paths: Collection[str]) -> list[Loss]:
    closing = {path: files for path, files in closed_paths(new).items() if path in paths}
    if not closing:
        return []
    files = abbreviate_names(sorted({*closing.values()}))
    text = (
        f"visitors are refused at {abbreviate_names([*closing])}, because ood can't apply the "
        f"restrictions that {files} may have (to keep admitting everybody, first run: "
        f"{opening_command(name, closing)})"
    )
    return [Loss(name, "closed_paths", text)]


def _serves_directory(app: App) -> bool:
    """Whether an app is a static site without releases, whose files may change at any time."""
    return app.type == STATIC and app.release is None


async def read_directory(deps: Dependencies, machines: Machines, name: str) -> None:
    """Withhold what the files in a served directory call for now.

    :raises LossError: the site is public, and its files have never been read.
    """
    app = deps.store.document.app(name)
    if not (_serves_directory(app) and machines.runs_here(app)):
        return
    found = await deps.releases.withheld(name, app)
    if app.running and app.closed_paths is None:
        require_consent(_losses(name, _with_withheld(app, found), found.closed))
    if found != Withheld() or app.closed_paths or machines.has_one_version():
        await deps.store.update(partial(_recorded, name, app, found))


def with_withheld(document: Document, name: str, found: Withheld) -> Document:
    """Record what a site's files withhold. That only adds to what its release closes."""
    app = document.app(name)
    if app.release is None:
        return document.with_app(name, _with_withheld(app, found))
    closed = {**found.closed, **(app.closed_paths or {})}
    return document.with_app(name, replace(app, closed_paths=closed)) if closed else document


def _with_withheld(app: App, found: Withheld) -> App:
    return replace(app, closed_paths=found.closed, hidden_files=found.hidden)


def _recorded(name: str, before: App, found: Withheld, document: Document) -> Document:
    """Record the result of reading an app's directory, if it still serves that."""
    app = document.app(name)
    is_same = _serves_directory(app) and (app.cwd, app.root) == (before.cwd, before.root)
    return with_withheld(document, name, found) if is_same else document


class DirectoryWatch(BackgroundService):
    """Reads served directories in turn, and withholds what has been added to them."""

    def __init__(self, deps: Dependencies, machines: Machines) -> None:
        super().__init__()
        self._deps, self._machines = deps, machines

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._background.run("reading served directories", self._watch())

    async def _watch(self) -> None:
        clock = self._deps.clock
        while True:
            await deferLater(clock, PAUSE_SECONDS)
            for name in [*self._deps.store.document.apps]:
                began = clock.seconds()
                with suppress(OodError):  # its status shows a missing directory
                    await self._read(name)
                if seconds := clock.seconds() - began:
                    await deferLater(clock, seconds / WORK_SHARE)

    async def _read(self, name: str) -> None:
        app = self._deps.store.document.app(name)
        is_served = _serves_directory(app) and app.running and self._machines.runs_here(app)
        if not is_served or app.closed_paths is None:
            return
        found = await self._deps.releases.withheld(name, app)
        # A file that is missing may be in the midst of an upload, so that alone opens nothing.
        if _adds(found, app.closed_paths, app.hidden_files):
            await self._deps.store.update(partial(_recorded, name, app, found))


def _adds(found: Withheld, closed: Mapping[str, str], hidden: Collection[str]) -> bool:
    return not (found.closed.items() <= closed.items() and {*found.hidden} <= {*hidden})

"""Plans the restoration of a saved site: its settings, user, release and directories."""

from __future__ import annotations

import os
import random
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from threading import Event

import msgspec

from ood.common import userfiles
from ood.common.background import InThread
from ood.common.clock import wall_time
from ood.common.userfiles import remove_tree
from ood.data.contents.copying import TreeCopy
from ood.data.contents.directories import CWD, DATA, RELEASE, opened, site_directories
from ood.data.contents.saved import RECORDS, Owners, SavedDirectory, SavedSite, records
from ood.interfaces import IAppData, INodeVersions, IReleases
from ood.model.apptypes import PROXY
from ood.model.conflicts import check_change
from ood.model.document import App, Document, free_port
from ood.model.release import Order, Release, data_directory
from ood.procmon.core.releases import release_id
from ood.procmon.core.usernames import PREFIX, candidates
from ood.procmon.core.written import UNWATCHED
from ood.procmon.releases.archive import digest_of, platform
from ood.procmon.releases.files import ReleaseFiles
from ood.procmon.system.accounts import find

SOURCES = "sources"
"""Directory of a site's sources, from which its release is rebuilt."""

Merged = Callable[[str, App, Release | None], App]
"""``merged(name, app, release)`` returns an existing app with another release."""


class Planned(msgspec.Struct, frozen=True, kw_only=True):
    """:ivar app: the site's new settings.
    :ivar trees: paths of its directory trees, by name.
    :ivar records: ood's records about its release, by path.
    """

    app: App
    trees: Mapping[str, str]
    records: Mapping[str, str]


class Planner:
    """:param apps: directory with all apps' files.
    :param merged: keeps the settings of an existing site.
    """

    def __init__(
        self,
        apps: Path,
        *,
        data: IAppData,
        releases: IReleases,
        nodes: INodeVersions | None,
        merged: Merged,
        in_thread: InThread,
        interrupt: Event,
    ) -> None:
        self._apps = apps
        self._data = data
        self._releases = releases
        self._nodes = nodes
        self._merged = merged
        self._in_thread = in_thread
        self._interrupt = interrupt

    async def plan(self, name: str, saved: SavedDirectory, document: Document) -> Planned:
        """Prepare this machine for a saved site, and return the plan.

        :raises OodError: it can't run here.
        """
        site, present = saved.site(), document.apps.get(name)
        app = saved.app(site.name)
        if present is None or (present.type == PROXY and app.type != PROXY):
            app = await self._moved(name, app, document)
        else:
            release = self._release(saved) if app.release else None
            shared = tuple(dict.fromkeys((*present.shared, *app.shared)))
            app = msgspec.structs.replace(
                self._merged(name, present, release), shared=shared, node_choice=app.node_choice
            )
        if app.is_program or app.release is not None:
            await self._data.prepare(name, app)
        if self.builds(site):
            return await self._built(name, app, saved, site)
        planned: Planned = await self._in_thread(self._copied, name, app, saved)
        return planned

    @staticmethod
    def builds(site: SavedSite) -> bool:
        """Whether a saved site contains programs for another platform."""
        return site.platform not in {"", platform()}

    async def check(self, name: str, saved: SavedDirectory, document: Document) -> None:
        """Install the Node that a saved site needs.

        :raises InvalidError: the settings refer to something that this machine lacks.
        """
        app = saved.app(saved.site().name)
        here = msgspec.structs.replace(app, port=_port(name, app, document), machines=())
        check_change(document, document.with_app(name, here), root=os.geteuid() == 0)
        if app.is_program and self._nodes is not None:
            tree = saved.tree(RELEASE if app.release else CWD) / app.directory
            await self._nodes.choose(msgspec.structs.replace(app, cwd=str(tree), release=None))

    async def remove_user(self, name: str) -> None:
        """Remove the user that was created for a site."""
        for user in candidates(name, data_directory(str(self._apps), name)):
            await self._data.remove_user(name, user)  # this checks whether it is the site's

    async def _moved(self, name: str, app: App, document: Document) -> App:
        """Adapt a site's settings to a machine without its user and port."""
        user, group = app.user, app.group
        if os.geteuid() != 0:
            user = group = None
        elif (app.release is not None or app.is_program) and (
            user is None or user.startswith(PREFIX) or not userfiles.user_exists(user)
        ):
            user, group = await self._data.make_user(name), None
        port = _port(name, app, document)
        changes = {"user": user, "group": group, "port": port, "machines": ()}
        return msgspec.structs.replace(app, **changes)

    @staticmethod
    def _release(saved: SavedDirectory) -> Release:
        content = (saved.path / RECORDS / "release.json").read_bytes()
        return msgspec.json.decode(content, type=Release)  # noqa: TID251 - ood's own record

    def _copied(self, name: str, app: App, saved: SavedDirectory) -> Planned:
        """Plan to use the saved release."""
        contents, found = {}, site_directories(self._apps, name, app)
        files, account = ReleaseFiles(self._apps), find(app.user, app.group)
        if app.release is not None:
            kept = records(self._apps, name, app.release)
            present = {
                one: path for one, path in kept.items() if (saved.path / RECORDS / one).exists()
            }
            contents = {
                str(path): (saved.path / RECORDS / one).read_text("utf-8")
                for one, path in present.items()
            }
        elif CWD in found and not userfiles.is_directory(app.cwd):
            # The directory doesn't exist here, and its owner is unknown.
            release = release_id(wall_time(), random.getrandbits(16), files.entries(name))
            time = saved.site().time
            record = Release(name=release, time=time, source=app.cwd, script=app.script)
            app = msgspec.structs.replace(app, release=release)
            record_path = records(self._apps, name, release)["release.json"]
            contents = {str(record_path): msgspec.json.encode(record).decode()}
            found = {CWD: site_directories(self._apps, name, app)[RELEASE], DATA: found[DATA]}
        if app.release is not None and not files.directory(name, app.release).exists():
            files.make(name, app.release, account)
        present_trees = {one: path for one, path in found.items() if saved.tree(one).is_dir()}
        return Planned(app=app, trees=present_trees, records=contents)

    async def _built(self, name: str, app: App, saved: SavedDirectory, site: SavedSite) -> Planned:
        """Plan to rebuild the release from the saved sources and their lock file."""
        sources = self._apps / name / SOURCES
        account = find(app.user, app.group)

        def copy() -> None:
            with suppress(FileNotFoundError):
                remove_tree(sources, self._interrupt)
            sources.mkdir(mode=0o700)
            owners = Owners(site, (account.uid, account.gid))
            work = TreeCopy(
                None, owner=owners, interrupt=self._interrupt, left_out=UNWATCHED, everywhere=True
            )
            tree = RELEASE if saved.tree(RELEASE).is_dir() else CWD
            with opened(str(saved.tree(tree))) as source:
                work.copy(source, str(sources), str(saved.path))

        await self._in_thread(copy)
        try:
            digest = await self._in_thread(digest_of, sources)
            record = self._release_of(name, digest=digest)
            if record is None:
                order = Order(source=str(sources), script=app.script, answers=app.answers)
                release = await self._releases.build(
                    name, app, order, lambda *_: None, migrate=False
                )
                record = self._release_of(name, name=release)
                assert record is not None, "it was built"
        finally:
            await self._in_thread(remove_tree, sources, self._interrupt)
        merged = self._merged(name, app, record)
        app = msgspec.structs.replace(merged, shared=app.shared, node_choice=record.node)
        data = site_directories(self._apps, name, app)[DATA]
        return Planned(app=app, trees={DATA: data}, records={})

    def _release_of(self, site: str, **values: str) -> Release | None:
        """Return the newest release of a site with these values."""
        for one in self._releases.listed(site, None):
            if all(getattr(one, key) == value for key, value in values.items()):
                return one
        return None


def _port(name: str, app: App, document: Document) -> int:
    """Return the site's port, if it has one, or another if that is in use on this machine."""
    others = document.without_app(name)
    taken = {other.port for other in others.apps.values()}
    return free_port(others) if app.port and app.port in taken else app.port

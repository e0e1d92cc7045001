"""Reports apps that run on several members, and have different uploads on them."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from zlib import crc32

from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread

import ood
from ood.api.responses import WebRequest
from ood.api.router import Route, Router
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.common.background import BackgroundService
from ood.common.clock import wall_time
from ood.detect.core.file_roles import may_be_data
from ood.errors import OodError, UnavailableError
from ood.model.cluster.advice import gather_remedy
from ood.model.data.persistent_files import UNWATCHED
from ood.model.document import App
from ood.model.monitoring.problems import Trouble
from ood.persistent_files.core.file_changes import is_build_output, is_content
from ood.snapshots.inventory import app_trees
from ood.system.accounts import SystemUser, find_account
from ood.system.usertree import UserTree

TOPIC = "uploads"
CHECK_SECONDS = 60.0
"""Interval between comparisons. Younger files don't count: the app may still be processing them."""
_UPLOAD = re.compile(r"(?i)(?:upload|attachment|avatar|media|photo)s?/")
_DISPOSABLE = re.compile(r"(?i)(?:^|/)\.|(?:cache|te?mp|thumb|thumbnail)s?/")
_GENERATED = (".json", ".xml", ".html", ".gz", ".br")
"""Outside the usual directories for uploads, each member may write such files for itself."""


def _is_upload(path: str) -> bool:
    if _DISPOSABLE.search(path) or "/" not in path:
        return False
    is_generated = path.endswith(_GENERATED) or is_build_output(path)
    return bool(_UPLOAD.search(path)) or (
        is_content(path) and may_be_data(path) and not is_generated
    )


def digest_uploads(trees: Iterable[str], account: SystemUser, before: float) -> int:
    """Return a checksum of the names of the uploads that are older than a time; blocks."""
    digest = 0
    for top in trees:
        with UserTree(Path(top), account) as tree:
            for path, entry in tree.scan(UNWATCHED):
                if _is_upload(path) and entry.is_file(follow_symlinks=False):
                    with suppress(FileNotFoundError):
                        if entry.stat(follow_symlinks=False).st_mtime < before:
                            digest += crc32(os.fsencode(entry.name))
    return digest


class SplitUploads(BackgroundService):
    """Compares the members' uploads of each app, on the first of them that responds."""

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        super().__init__()
        self._members, self._deps = cluster.members, deps
        assert deps.controller.machines.cluster is not None
        self._relocation = deps.controller.machines.cluster.relocation
        self._found: dict[str, Trouble | None] | None = None

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._background.run("comparing the members' uploads", self._keep_comparing())

    def __call__(self) -> list[Trouble] | None:
        found = self._found
        return None if found is None else [*filter(None, map(found.get, self._spread()))]

    def _spread(self) -> dict[str, App]:
        return {
            name: app
            for name, app in self._deps.store.document.apps.items()
            if app.is_program and app.release
            if self._relocation.machines_of(app)[1:]
            if self._present(app)[:1] == [self._members.me]
        }

    def _present(self, app: App) -> list[str]:
        """Return an app's members that respond; another version of ood may count other files."""
        members, machines = self._members, self._relocation.machines_of(app)
        alike = {on for on in members.answering if members.machines[on].version == ood.__version__}
        return [machine for machine in machines if machine == members.me or machine in alike]

    async def _keep_comparing(self) -> None:
        while self.running:
            await deferLater(self._deps.problems.clock, CHECK_SECONDS)
            apps = self._spread()
            found = {name: (self._found or {}).get(name) for name in apps}
            for name, app in apps.items():
                with suppress(OodError):  # a member is busy; the verdict stays
                    found[name] = await self._compare(name, app)
            self._found = found

    async def _compare(self, name: str, app: App) -> Trouble | None:
        _, *others = machines = self._present(app)
        own, path = await self.digest(None, name), f"/cluster/{TOPIC}/{name}"
        theirs = [await self._members.ask(machine, "GET", path) for machine in others]
        if all(digest == own for digest in theirs):
            is_complete = len(machines) == len(self._relocation.machines_of(app))
            return None if is_complete else (self._found or {}).get(name)
        holders = [on for on in machines if (await self._relocation.written_on(on, name, app))[0]]
        if not holders:
            return None
        return Trouble(
            kind="split_uploads",
            subject=name,
            apps=(name,),
            cause=f"{name} has different uploads on {', '.join(machines)}, so visitors miss some.",
            remedies=(gather_remedy(name, holders),),
            after_seconds=1.5 * CHECK_SECONDS,  # two comparisons must agree
        )

    async def digest(self, _request: WebRequest | None, app: str) -> object:
        deps, settings = self._deps, self._deps.store.document.app(app)
        if deps.archives.mounts(app):  # the members may share that file system
            return {}
        trees = app_trees(deps.home.apps, app, settings).values()
        account = find_account(settings.user, settings.group)
        before = wall_time().timestamp() - CHECK_SECONDS
        try:
            return {"digest": await deferToThread(digest_uploads, trees, account, before)}
        except OSError as error:
            raise UnavailableError(f"can't read the files of {app}: {error}") from None


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    uploads = SplitUploads(cluster, deps)
    cluster.routes.mount(TOPIC, Router([(Route("GET", "/{app}"), uploads.digest)]))
    deps.problems.add("the members' uploads", uploads)

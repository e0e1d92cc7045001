"""Pins an app that runs on all members to the one where it writes its first data file."""

from __future__ import annotations

from contextlib import suppress

from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread

from ood.api.responses import WebRequest
from ood.api.router import Route, Router
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.common.background import BackgroundService
from ood.errors import OodError, UnavailableError
from ood.events.action_log import on_own_initiative
from ood.model.document import App, Document
from ood.persistent_files.storage import find_data_file

TOPIC = "data-file"
CHECK_SECONDS = 0.5
"""Interval between looks at the workers' reports; the other members serve visitors meanwhile."""


class FirstWrites(BackgroundService):
    """Sets ``machines`` for an app without that setting, once only this member has its files.

    If others have files too, only the administrator can merge them: see :mod:`.split_uploads`.
    """

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        super().__init__()
        self._members, self._guards, self._deps = cluster.members, cluster.app_guards, deps
        self._machines = deps.controller.machines
        self._reported: dict[str, frozenset[str]] = {}
        self._judged: dict[str, frozenset[str]] = {}

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._background.run("watching for apps' first files", self._keep_watching())

    async def _keep_watching(self) -> None:
        while self.running:
            await deferLater(self._deps.clock, CHECK_SECONDS)
            apps = self._deps.store.document.apps
            earlier = self._reported  # workers report a write before they make it
            self._reported = {
                name: self._deps.written_files(name)
                for name, app in apps.items()
                if self._is_spread(app)
            }
            self._judged = {name: self._judged.get(name, frozenset()) for name in self._reported}
            for name in self._reported.keys() & earlier.keys():
                if not earlier[name] <= self._judged[name]:
                    with suppress(OodError):  # a member is busy, or there is no quorum; try again
                        await self._pin_if_only_holder(name)
                        self._judged[name] = earlier[name]

    def _is_spread(self, app: App) -> bool:
        is_unpinned = app.is_program and app.release is not None and not app.machines
        return is_unpinned and self._machines.may_run_on_several(app)

    async def _pin_if_only_holder(self, name: str) -> None:
        deps, me = self._deps, self._members.me
        is_database_elsewhere = any(not db.login.external for db in deps.databases.remote(name))
        if is_database_elsewhere or not (own := await self.data_file(None, name)):
            return
        for machine in sorted({*self._members.answering} - {me}):
            if await self._members.ask(machine, "GET", f"/cluster/{TOPIC}/{name}"):
                return
        for guard in self._guards:
            guard(name)

        def pin(document: Document) -> Document:
            return document.with_app(name, self._machines.pinned(document.app(name)))

        with on_own_initiative():
            await deps.store.update(pin)
        deps.logs.notice(name, f"it now runs on {me} only, where it has written {own['file']}")

    async def data_file(self, _request: WebRequest | None, app: str) -> dict[str, str]:
        deps, settings = self._deps, self._deps.store.document.app(app)
        if deps.archives.mounts(app) or not self._machines.runs_here(settings):
            return {}  # the members may share a mounted file system
        try:
            file = await deferToThread(find_data_file, deps.home.apps / app, settings)
        except OSError as error:
            raise UnavailableError(f"can't read the files of {app}: {error}") from None
        return {"file": file} if file else {}


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    writes = FirstWrites(cluster, deps)
    cluster.routes.mount(TOPIC, Router([(Route("GET", "/{app}"), writes.data_file)]))
    writes.setServiceParent(deps.service)  # type: ignore[no-untyped-call]

"""The requests that the destination of a move sends to the app's present machines."""

from __future__ import annotations

from pathlib import Path

import msgspec
from twisted.internet.threads import deferToThread

from ood.api.requests import json_body
from ood.api.responses import WebRequest
from ood.api.router import Handler, Route
from ood.backups.moves.differences import write_transfer_lists
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.moves.cleanup import LeftoverCleaner
from ood.cluster.features.moves.transfer import send_directory
from ood.common.paths import MOVES_DIRECTORY
from ood.errors import ConflictError
from ood.model.data.moves import full_copy_arguments, incremental_copy_arguments


class MoveSource:
    """Stops an app and sends its data. It keeps no state, so it has nothing to undo."""

    def __init__(
        self, cluster: ClusterContext, deps: FeatureDependencies, cleaner: LeftoverCleaner
    ) -> None:
        self._cluster, self._deps, self._cleaner = cluster, deps, cleaner

    def routes(self) -> list[tuple[Route, Handler]]:
        handlers: dict[str, Handler] = {
            "catch-up": self._catch_up,
            "home-page": self._check_home_page,
            "stop": self._stop,
            "snapshot": self._snapshot,
            "archive": self._send,
            "clean": self._clean,
        }
        return [(Route("POST", f"/{{app}}/{verb}"), work) for verb, work in handlers.items()]

    async def _catch_up(self, _request: WebRequest, **_: str) -> object:
        await self._cluster.catch_up()
        return {}

    async def _check_home_page(self, _request: WebRequest, app: str) -> object:
        return {"works": await self._deps.controller.readiness.home_page_works(app)}

    async def _stop(self, _request: WebRequest, app: str) -> object:
        await self._cluster.catch_up()
        await self._deps.archives.wait_until_stopped(app)
        return {}

    async def _snapshot(self, request: WebRequest, app: str) -> object:
        with_files, archives = json_body(request)["files"], self._deps.archives
        for other, what in (await archives.apps_sharing_data(app)).items():
            raise ConflictError(
                f"{other} shares {what} with {app}, and would lose it",
                f"give {other} its own data first",
            )
        return msgspec.to_builtins(await archives.export(app, with_files=with_files))

    async def _send(self, request: WebRequest, app: str) -> None:
        """Send a snapshot, without the files that it shares with the one named ``base``."""
        body, archives = json_body(request), self._deps.archives
        snapshot = archives.snapshot_path(app, body["snapshot"])
        selection = full_copy_arguments(str(snapshot))
        if body["base"]:
            base, lists = archives.snapshot_path(app, body["base"]), work_directory(self._deps, app)
            await deferToThread(write_transfer_lists, base, snapshot, lists)
            selection = incremental_copy_arguments(str(snapshot), str(lists))
        await send_directory(self._deps.reactor, request, selection)

    async def _clean(self, _request: WebRequest, app: str) -> object:
        await self._cleaner.clean(app)
        return {}


def work_directory(deps: FeatureDependencies, name: str) -> Path:
    """Create the private directory for a moving app's data in transit."""
    directory = deps.home.path / MOVES_DIRECTORY / name
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    return directory

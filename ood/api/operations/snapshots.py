"""Operations for snapshots, which the API calls copies, for rollbacks, and for disk usage."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any

from twisted.internet.interfaces import IReactorTime

from ood.api import outcomes
from ood.api.jsonschema import nullable, string_schema
from ood.api.operation import (
    STEPS,
    ActionTemplate,
    Role,
    RunsOn,
    Scope,
    operation,
    require_subsystem,
)
from ood.api.operations.apps import AppChangeHandlers
from ood.api.requests import RequestBody, json_body, json_type, read_query
from ood.api.responses import WebRequest
from ood.api.streams import ProgressStream
from ood.common.background import deferred
from ood.errors import Fault, OodError
from ood.events.progress import reporting_tasks
from ood.interfaces import IController
from ood.interfaces.storage import ISnapshotCommands, IStorageReports
from ood.model.deployment.release import OnStep

_RELEASE = string_schema(
    "A release, or cwd for the app's own directory; by default the previous release."
)
_SNAPSHOT = string_schema(
    "A snapshot to restore, with its release and data; requests wait meanwhile. ood first takes "
    "a snapshot of the current data."
)
_OVERWRITE = {
    "type": "boolean",
    "description": "Continue despite the error `unsafe`, which describes the risk.",
}
ROLLBACK = RequestBody(
    "Rollback",
    {
        "release": json_type(
            nullable(_RELEASE), "the name of a release, or cwd", "is not a string"
        ),
        "copy": json_type(nullable(_SNAPSHOT), "the name of a snapshot", "is not a string"),
        "overwrite": json_type(_OVERWRITE, "true or false", "is not a boolean"),
    },
)


def _rollback_action(body: Mapping[str, Any]) -> ActionTemplate:
    restores = bool(body.get("copy"))
    text = "Restore the snapshot {copy} of {app}" if restores else "Roll back {app}"
    return ActionTemplate(
        text, outcomes.of_rollback, loads_data=restores, target=outcomes.rollback_target
    )


class SnapshotHandlers(AppChangeHandlers):
    """API handlers for an app's snapshots, rollbacks and disk usage."""

    def __init__(
        self,
        controller: IController,
        snapshots: ISnapshotCommands | None,
        storage: IStorageReports | None,
        clock: IReactorTime,
    ) -> None:
        super().__init__(controller)
        self._snapshots, self._storage, self._clock = snapshots, storage, clock

    def _of(self, app: str) -> ISnapshotCommands:
        self._controller.status(app)  # raises if there is no such app
        return require_subsystem(self._snapshots, "doesn't support snapshots")

    @operation(
        "GET /apps/{app}/copies",
        "SnapshotList",
        role=Role.VIEWER,
        errors=(503,),
        scope=Scope.APP,
        place=RunsOn.DATA,
    )
    async def list_copies(self, _request: WebRequest, app: str) -> object:
        """The snapshots of an app and its components, newest first."""
        return {"copies": await self._controller.copies(app)}

    @operation(
        "POST /apps/{app}/copies",
        "Snapshot",
        query=(STEPS,),
        errors=(409, 415, 507),
        place=RunsOn.DATA,
        propagates=False,
        action=ActionTemplate("Take a snapshot of {app}", outcomes.of_snapshot),
    )
    async def take_snapshot(self, request: WebRequest, app: str) -> object:
        """Take a snapshot of an app and its components; it stays until it is removed."""
        snapshots = self._of(app)
        return await self._respond(request, app, lambda: self._run(lambda: snapshots.take(app)))

    @operation(
        "DELETE /apps/{app}/copies/{copy}",
        status=204,
        errors=(409,),
        place=RunsOn.DATA,
        propagates=False,
        action=ActionTemplate("Remove the snapshot {copy} of {app}"),
    )
    async def remove_snapshot(self, _request: WebRequest, app: str, copy: str) -> None:
        """Remove a snapshot permanently."""
        await self._run(lambda: self._of(app).remove(app, copy))

    @operation(
        "POST /apps/{app}/rollback",
        "ChangedStatus",
        body=ROLLBACK,
        query=(STEPS,),
        errors=(409, 502),
        role=Role.DEVELOPER,
        scope=Scope.APP,
        open_keys=("release",),
        place=RunsOn.DATA,
        action=_rollback_action,
    )
    async def rollback_app(self, request: WebRequest, app: str) -> object:
        """Roll back to an earlier release without interruption."""
        body = json_body(request)
        release, snapshot = body.get("release"), body.get("copy")
        both = Fault("release", "is determined by the snapshot", "release or copy")
        ROLLBACK.parse(body, [both] if release and snapshot else [])
        overwrite = body.get("overwrite", False)
        begin = partial(self._controller.rollback, app, release, snapshot, overwrite=overwrite)
        return await self._respond(request, app, lambda: self._change(app, begin))

    @operation("GET /apps/{app}/storage", "AppStorage", errors=(503,), place=RunsOn.DATA)
    async def get_storage(self, _request: WebRequest, app: str) -> object:
        """An app's disk usage, as last measured, and its last good backup."""
        self._controller.status(app)  # raises if there is no such app
        return await require_subsystem(self._storage, "doesn't measure disk usage").of(app)

    @operation(
        "GET /apps/{app}/backup",
        "LastBackup",
        role=Role.VIEWER,
        errors=(503,),
        scope=Scope.APP,
        place=RunsOn.DATA,
    )
    async def get_last_backup(self, _request: WebRequest, app: str) -> object:
        """The time of an app's last good backup, and the state of its backups."""
        self._controller.status(app)  # raises if there is no such app
        return require_subsystem(self._storage, "doesn't report on backups").last_backup(app)

    async def _respond(
        self, request: WebRequest, app: str, work: Callable[[], Awaitable[object]]
    ) -> object:
        """Return the result of ``work``, or stream it after its steps if the client wants them."""
        if not read_query(request, (STEPS,))[STEPS.name]:
            return await work()

        @deferred
        async def begin(report: OnStep) -> object:
            try:
                with reporting_tasks(self._clock, report, as_steps=True):
                    return await work()
            except OodError as error:
                error.name_app(app)
                raise

        await ProgressStream[object](request, detached=True).run(begin, lambda result: result)
        return b""

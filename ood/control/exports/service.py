"""The commands that write an app's archive, and create an app from one."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from zope.interface import implementer

from ood.common.atomic import write_error_remedy
from ood.common.background import deferred
from ood.control.deploying.progress import DeploymentProgress
from ood.control.exports.exporter import Export
from ood.control.exports.importer import Import
from ood.control.exports.workspace import ExportContext
from ood.errors import ConflictError
from ood.events.progress import reporting_tasks
from ood.interfaces.exports import IAppExports
from ood.model.data.app_archive import ArchiveResult
from ood.model.deployment.release import OnStep


@implementer(IAppExports)
@dataclass(frozen=True)
class AppExports:
    """Implements ``ood export --app``, and ``ood init`` of such an archive."""

    context: ExportContext

    @deferred
    async def export(self, name: str, file: str, report: OnStep) -> ArchiveResult:
        self.context.machines.check_here(name)
        await self.context.locks.wait_until_unlocked(name)  # it may be half migrated
        async with self._working(f"write {file}", report) as (work, progress):
            return await Export(self.context, name, work, progress).run(file)

    @deferred
    async def create(
        self, name: str, file: str, given: Mapping[str, Any], report: OnStep
    ) -> ArchiveResult:
        locked = self.context.locks.locked(name)
        async with locked, self._working(f"unpack {file}", report) as (work, progress):
            return await Import(self.context, name, work, progress, given).run(file)

    @asynccontextmanager
    async def _working(
        self, task: str, report: OnStep
    ) -> AsyncIterator[tuple[Path, DeploymentProgress]]:
        clock = self.context.deps.clock
        try:
            with reporting_tasks(clock, report) as on_step:
                async with self.context.directory() as work:
                    yield work, DeploymentProgress(on_step, clock)
        except OSError as error:
            hint = write_error_remedy(error, "check that ood can reach that file")
            raise ConflictError(f"can't {task}: {error.strerror}", hint) from None

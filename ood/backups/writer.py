"""Saves an app or the settings to the repository, for a full or an extra backup."""

from __future__ import annotations

import os
import shutil
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from datetime import datetime
from functools import partial
from pathlib import Path

import msgspec

from ood.backups.context import SETTINGS_FILE, BackupContext, write_gaps
from ood.backups.core.instructions import restore_instructions
from ood.backups.core.intervals import BackupCost, has_delayed_requests
from ood.backups.core.restic_snapshots import (
    EXTRA_TAG,
    PARTIAL_TAG,
    SUCCESSOR_TAG,
    TAG,
    RepositoryContents,
    app_tags,
    generation_tags,
    member_tags,
    settings_tags,
)
from ood.backups.errors import BackupSpaceError
from ood.backups.pieces import PieceUploader, update_meter
from ood.backups.restic import Restic
from ood.backups.usage import save_usage
from ood.common.paths import USERS_FILE
from ood.common.progress import track_progress
from ood.common.reporting import log_on_error
from ood.errors import PartlySavedError
from ood.model.apps.former_names import stable_app_id
from ood.model.data.snapshots import DataGap
from ood.model.document import to_plain


async def open_own_repository(context: BackupContext) -> Restic:
    """Open this machine's repository.

    It is initialized only once: if it is missing later, its disk may not be mounted.
    """
    repository = context.repository
    if context.record.record.place == repository:
        return await context.repositories.open(repository)
    restic = await context.repositories.open_or_create(repository)
    context.adopt(repository)
    return restic


async def write_settings(context: BackupContext, directory: Path) -> tuple[DataGap, ...]:
    """Write the data that belongs to no app into a directory; return what it lacks."""
    document, users = context.store.document, context.home / USERS_FILE
    gaps = await context.data.save_service_files(directory)
    rest = to_plain(msgspec.structs.replace(document, apps={}))
    (directory / SETTINGS_FILE).write_bytes(msgspec.json.encode(rest))
    if users.exists():
        shutil.copyfile(users, directory / USERS_FILE)
    return (*gaps, *await save_usage(context, "", directory), *context.stranded_databases())


class BackupWriter:
    """Writes the restic snapshots of one backup.

    :ivar gaps: what each saved app lacks; the empty name is for the settings.
    """

    def __init__(
        self, context: BackupContext, restic: Restic, time: datetime, *, is_extra: bool = False
    ) -> None:
        self._context, self._restic = context, restic
        self._time, self._is_extra = time, is_extra
        self._repository = context.repository
        self._space = context.repositories.disk_space(context.repository)
        self.gaps: dict[str, tuple[DataGap, ...]] = {}

    async def tidy(self) -> None:
        with log_on_error("can't remove the remains of an interrupted backup"):
            if await self._context.may_delete():
                await self._restic.tidy()

    @asynccontextmanager
    async def _tidying(self) -> AsyncIterator[None]:
        try:
            yield
        except BackupSpaceError:
            await self.tidy()  # the next app needs the space that this one has taken
            raise

    async def save_app(self, name: str, earlier: RepositoryContents) -> None:
        """Save an app, and record when that was and what it has cost.

        :param earlier: this machine's existing backups.
        """
        context = self._context
        began, latencies = context.clock.seconds(), context.latencies(name)
        pieces = await self._write_app(name, earlier)
        record = context.record.record
        if name not in context.apps or record.place != self._repository:
            return
        is_first = all(found.app != name for found in earlier.snapshots)
        delayed = record.costs.get(name, BackupCost()).delayed
        if pieces.has_paused or has_delayed_requests(latencies, context.latencies(name)):
            delayed = self._time
        seconds = 0.0 if is_first else round(context.clock.seconds() - began, 3)
        context.record.change(
            saved={**(record.saved or {}), name: self._time},
            costs={**record.costs, name: BackupCost(seconds=seconds, delayed=delayed)},
        )

    async def _write_app(self, name: str, earlier: RepositoryContents) -> PieceUploader:
        context = self._context
        # Earlier versions of ood apply retention to the backups of each path.
        path = f"sites/{stable_app_id(name, context.repositories.renames())}"
        async with (
            self._tidying(),
            context.temporary_directory(path) as saved,
            context.temporary_directory("live") as live,
        ):
            part_of = context.store.document.app(name).part_of
            pieces = PieceUploader(
                context,
                self._restic,
                name,
                self._time,
                earlier=earlier,
                saved=saved,
                directory=live,
            )
            failure = None
            try:
                gaps = await context.data.save(name, saved, pieces)
            except PartlySavedError as error:
                gaps, failure = await context.data.gaps(name), error
            self._note_gaps(name, saved, (*gaps, *await save_usage(context, name, saved)))
            # These aren't stored with the backup: a restore that succeeds has overcome them.
            self.gaps[name] += tuple(await context.data.restore_obstacles(name))
            context.note_databases_elsewhere(name, saved)
            for file, text in restore_instructions(pieces.used).items():
                (saved / file).write_text(text, "utf-8")
            size: int = await context.in_thread(_size_of, saved)
            tags = (*app_tags(name, size + pieces.bytes, part_of), *pieces.tags)
            tags += generation_tags(context.record.record.deletions.get(name, 0))
            if self._is_extra and name in context.record.record.deleted:
                tags += (SUCCESSOR_TAG,)
            await self._send(saved, (*tags, *([PARTIAL_TAG] if failure else [])), size)
        if failure is not None:
            raise failure
        return pieces

    async def save_settings(self, app_names: Sequence[str]) -> None:
        """Save data that belongs to no app, and the names of all apps."""
        async with self._tidying(), self._context.temporary_directory("settings") as directory:
            self._note_gaps("", directory, await write_settings(self._context, directory))
            await self._send(directory, settings_tags(sorted(app_names)), 0)

    def _note_gaps(self, app: str, directory: Path, gaps: Sequence[DataGap]) -> None:
        self.gaps[app] = tuple(gaps)
        write_gaps(directory, gaps)

    async def _send(self, directory: Path, tags: tuple[str, ...], size: int) -> None:
        tags = (EXTRA_TAG if self._is_extra else TAG, *tags, *member_tags(self._context.member))
        with track_progress("sending data", total_bytes=size) as meter:
            on_line = partial(update_meter, meter)
            await self._space.watch(lambda: self._restic.save(directory, self._time, tags, on_line))


def _size_of(directory: Path) -> int:
    """Return the total size of all files below a directory."""
    return sum(
        os.lstat(os.path.join(parent, name)).st_size
        for parent, _, names in os.walk(directory)
        for name in names
    )

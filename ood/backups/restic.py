"""The commands of restic, the backup program."""

from __future__ import annotations

import os
import random
import re
import shutil
from collections.abc import Callable, Container, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import msgspec
from twisted.internet.interfaces import IReactorProcess, IReactorTime
from twisted.internet.task import deferLater

from ood.backups.core.renames import with_present_names
from ood.backups.core.restic_snapshots import (
    LAST_TAG,
    RepositoryContents,
    ResticSnapshot,
    parse_contents,
    rename_tags,
    settings_tags,
)
from ood.backups.errors import BackupError, BackupSpaceError, RepositoryLockedError
from ood.backups.machine import MachineIdentity
from ood.backups.process import CHOWN, READ, ResticRunner
from ood.common.clock import wall_time
from ood.common.reporting import append_error_to
from ood.common.system import SYSTEM_PATH
from ood.errors import UnavailableError
from ood.model.apps.former_names import Rename
from ood.model.data.backups import is_remote_repository
from ood.model.data.persistent_files import STAGING
from ood.system import accounts, processes
from ood.system.command import ResolvedCommand
from ood.system.runner import Runner

QUERY_SECONDS = 300.0
"""Timeout for queries: a slow repository has to send its index."""
WORK_SECONDS = 12 * 3600.0
"""Timeout for transfers: the next nightly backup is due soon after."""
LOCKED_SECONDS = 60.0
"""Longest pause before a command on a locked repository is retried; the first ones are shorter."""
LOCKED_ATTEMPTS = 25
"""Maximum number of such retries: removing old data takes minutes."""
FORGOTTEN_MAX = 1500
"""Snapshot IDs in one command line, which Linux may limit to 128 KiB."""

ALL_UNUSED = "--max-unused=0"
"""By default, pruning leaves up to 5% of unused data, to avoid repacking."""
UNFINISHED = f"{'?' * 64}-tmp-*"
"""Names of temporary files that a killed restic never removes."""

_SKIPPED = re.compile(r"(?:could not|failed to) load snapshot|^Ignoring ")
_NOTHING_TO_PRUNE = re.compile(r"total prune: +0 blobs / 0 B")
_SIZE = re.compile(r'"total_bytes_processed":([0-9]+)')
_STORED = re.compile(r'"snapshot_id":"([0-9a-f]+)"')
REFRESHED_WITHIN = timedelta(minutes=30)
"""Restic refreshes its locks every five minutes, and considers them stale after this time."""


def is_installed() -> bool:
    """Whether restic is on the search path."""
    return shutil.which("restic") is not None


def escape_pattern(path: str) -> str:
    """Return the restic pattern that matches only this path, and what is below it."""
    return re.sub(r"([][\\*?])", r"\\\1", path)


class Restic:
    """A client for one restic repository, with a method for each command.

    :param key: the file with the repository's recovery key.
    :param cache: directory for restic's cache of remote repositories.
    :param renames: this machine's renames of apps, so that backups are listed under current names.
    """

    def __init__(
        self,
        reactor: IReactorProcess,
        clock: IReactorTime,
        repository: str,
        *,
        key: Path,
        cache: Path,
        credentials: Path | None = None,
        machine: MachineIdentity,
        renames: Sequence[Rename] = (),
    ) -> None:
        self._renames = renames
        self._runner = Runner(reactor, clock)
        self._clock = clock
        self._repository = repository
        self._run = ResticRunner(self._runner, repository, key, cache, credentials).run
        self._machine = machine

    async def create(self) -> None:
        await self._run(["init"], READ, seconds=QUERY_SECONDS)

    async def query(self, *arguments: str, on_line: Callable[[str], None] = lambda _: None) -> Any:
        """Run a query, which needs no lock."""
        with os.fdopen(os.memfd_create("restic"), "w+b") as file:
            command = [*arguments, "--json", "--no-lock"]
            await self._run(
                command, READ, seconds=QUERY_SECONDS, stdout=file.fileno(), on_line=on_line
            )
            file.seek(0)
            return msgspec.json.decode(file.read() or b"null")  # noqa: TID251 - restic's answer

    async def contents(self) -> RepositoryContents:
        warnings: list[str] = []
        contents = parse_contents(await self.query("snapshots", on_line=warnings.append) or ())
        contents = with_present_names(contents, self._machine.origin, self._renames)
        return contents._replace(is_complete=not any(map(_SKIPPED.search, warnings)))

    async def snapshots(self) -> list[ResticSnapshot]:
        """Return ood's snapshots of apps and settings."""
        return (await self.contents()).snapshots

    def _backup(self, time: datetime, tags: Sequence[str]) -> list[str]:
        origin = self._machine.origin
        command = ["backup", "--json", f"--host={origin.host}", f"--time={time:%Y-%m-%d %H:%M:%S}"]
        return [*command, f"--tag={','.join((*tags, *rename_tags(self._renames), origin.tag))}"]

    async def save(
        self,
        directory: Path,
        time: datetime,
        tags: Sequence[str],
        on_line: Callable[[str], None],
    ) -> None:
        """Save the content of a directory.

        :param time: in UTC.
        :raises BackupError: it failed, or some files could not be read.
        """
        command = [*self._backup(time, tags), "."]
        stored: list[str] = []

        def parse_line(line: str) -> None:
            stored.extend(_STORED.findall(line))
            on_line(line)

        try:
            await self._run_locked(command, cwd=str(directory), on_line=parse_line)
        except BackupError as error:
            # Restic keeps an incomplete backup, and lists it like a complete one.
            with append_error_to(error, "can't remove the incomplete backup"):
                if stored:
                    await self.forget(stored)
            raise

    async def save_live(
        self,
        directory: Path,
        time: datetime,
        tags: Sequence[str],
        *,
        targets: Sequence[str],
        skipped: Sequence[str],
        parent: str,
        report: int,
    ) -> None:
        """Back up the readable files of directories in use, relative to ``directory``.

        :param parent: the snapshot whose unchanged files needn't be read; may be empty.
        :param report: a descriptor that gets a line for each file that is saved.
        """
        top = str(directory.resolve())
        patterns = (STAGING, *(escape_pattern(f"{top}/{path}") for path in skipped))
        command = [*self._backup(time, tags), "-vv", f"--parent={parent}" if parent else "--force"]
        command += (*(f"--exclude={pattern}" for pattern in patterns), *targets)
        await self._run_locked(command, cwd=top, stdout=report, may_skip=True)

    async def save_stream(self, pipe: int, name: str, time: datetime, tags: Sequence[str]) -> int:
        """Save the content of a pipe as a file; return its size."""
        command = [*self._backup(time, tags), "--force", "--stdin", f"--stdin-filename={name}"]
        sizes: list[str] = []
        await self._run_locked(
            command, stdin=pipe, on_line=lambda line: sizes.extend(_SIZE.findall(line))
        )
        return sum(map(int, sizes))

    async def restore(self, snapshot: str, directory: Path, patterns: Sequence[str] = ()) -> None:
        """Restore a snapshot into a directory. Takes no lock: a dead machine may still hold one.

        :param patterns: the only paths to restore; empty for all.
        """
        command = ["restore", "--no-lock", "--target", str(directory), snapshot]
        command += (f"--include={pattern}" for pattern in patterns)
        try:
            await self._run(command, CHOWN, seconds=WORK_SECONDS)
        except BackupSpaceError as error:
            text = f"there is no space left in {directory}"
            raise BackupSpaceError(text, error.remedies, directory) from None

    async def read(self, snapshot: str) -> None:
        """Read all files of a snapshot, and verify their checksums, without writing them."""
        with open(os.devnull, "wb") as nowhere:
            command = ["dump", "--no-lock", "--archive=tar", snapshot, "/"]
            await self._run(command, READ, seconds=WORK_SECONDS, stdout=nowhere.fileno())

    async def restore_file(self, snapshot: str, file: Path) -> None:
        """Restore the file with this name from the top of a snapshot."""
        with file.open("wb") as target:
            command = ["dump", "--no-lock", snapshot, f"/{file.name}"]
            await self._run(command, READ, seconds=QUERY_SECONDS, stdout=target.fileno())

    async def forget(self, snapshots: Sequence[str]) -> None:
        await self._run_for_each(["forget"], snapshots)

    async def _run_for_each(self, command: Sequence[str], snapshots: Sequence[str]) -> None:
        for start in range(0, len(snapshots), FORGOTTEN_MAX):
            await self._run_locked([*command, *snapshots[start : start + FORGOTTEN_MAX]])

    async def keep_as_last(self, snapshots: Sequence[str]) -> None:
        """Exempt snapshots from retention; this changes their IDs."""
        await self._run_locked(["tag", f"--add={LAST_TAG}", *snapshots])

    async def verify(self) -> None:
        """Read all data, and verify its checksums. Takes no lock, so that backups continue."""
        await self._run(["check", "--no-lock", "--read-data"], READ, seconds=WORK_SECONDS)

    async def prune(self) -> None:
        """Remove the data that no snapshot needs."""
        await self._run_locked(["prune"])

    async def prune_all(self) -> None:
        await self._run_locked(["prune", ALL_UNUSED])

    async def has_unused_data(self) -> bool:
        """Whether the repository has any data that no snapshot needs."""
        lines: list[str] = []
        await self._run_locked(["prune", "--dry-run", ALL_UNUSED], on_line=lines.append)
        return not any(map(_NOTHING_TO_PRUNE.search, lines))

    async def unlist(self, listings: Sequence[ResticSnapshot], apps: Container[str]) -> None:
        """Drop apps from the lists in backups of the settings, so that no restore misses them."""
        listed = parse_contents(await self.query("snapshots") or ())
        stored = {found.id: found.apps for found in listed.snapshots}
        changes: dict[tuple[str, str], list[str]] = {}
        for found in (found for found in listings if found.id in stored):
            names = zip(stored[found.id], found.apps, strict=True)  # before and after renames
            kept = settings_tags(old for old, new in names if new not in apps)
            change = (f"--remove={settings_tags(stored[found.id])[0]}", f"--add={kept[0]}")
            changes.setdefault(change, []).append(found.id)
        for change, ids in changes.items():
            await self._run_for_each(["tag", *change], ids)

    async def tidy(self) -> None:
        """Remove the remains of an interrupted backup, without needing much space."""
        await self._run_locked(["prune", "--max-repack-size", "0"])

    # -- locks

    async def _run_locked(self, arguments: Sequence[str], **options: Any) -> None:
        """Run a command that needs a lock; wait while others hold it, and remove stale ones."""
        for attempt in range(LOCKED_ATTEMPTS):
            try:
                started = self._machine.note_process
                await self._run(arguments, READ, seconds=WORK_SECONDS, on_start=started, **options)
            except RepositoryLockedError:
                if not await self._remove_stale_locks():
                    jitter = random.uniform(0.5, 1)  # noqa: S311 - or two servers keep colliding
                    await deferLater(self._clock, min(2**attempt, LOCKED_SECONDS) * jitter)
            else:
                return
        raise UnavailableError(
            f"another server has been using {self._repository} for a long time",
            "the next backup will try again",
        )

    async def _remove_stale_locks(self) -> bool:
        """Remove all locks if all are stale; return whether they were.

        Restic's own check would signal whichever process has reused the dead one's PID.
        """
        names = await self._lock_names()
        try:
            locks = [
                msgspec.convert(await self.query("cat", "lock", name), ResticLock) for name in names
            ]
        except BackupError:
            if names == await self._lock_names():
                raise
            return False  # one was released or renewed meanwhile
        for lock in locks:
            runs = _is_restic(lock.pid) if await self._is_local(lock) else None
            if not is_stale_lock(lock, wall_time(), runs=runs):
                return False
        if not names or names != await self._lock_names():  # another server's new lock must stay
            return False
        await self._run(["unlock", "--remove-all"], READ, seconds=QUERY_SECONDS)
        if not is_remote_repository(self._repository):
            find = ("find", self._repository, "-type", "f", "-name", UNFINISHED, "-delete")
            command = ResolvedCommand(find, "/", accounts.find_account(None, None))
            environment = {"PATH": SYSTEM_PATH}
            await self._runner.run(command, environment, seconds=QUERY_SECONDS)
        return True

    async def _lock_names(self) -> set[str]:
        lines: list[str] = []
        command = ["list", "locks", "--no-lock", "--quiet"]
        await self._run(command, READ, seconds=QUERY_SECONDS, on_line=lines.append)
        return {line for line in lines if re.fullmatch(r"[0-9a-f]{64}", line)}

    async def _is_local(self, lock: ResticLock) -> bool:
        """Whether a lock is from this machine, rather than from another one with its host name."""
        here = self._machine.origin
        if lock.hostname != here.name:
            return False
        if self._machine.has_started(lock.pid):
            return True
        return not is_remote_repository(self._repository) and all(
            snapshot.origin.id in {"", here.id} or snapshot.origin.name != here.name
            for snapshot in await self.snapshots()
        )


def _is_restic(pid: int) -> bool:
    """Whether restic runs with this PID; a container's first process may never reap a dead one."""
    process = processes.read(pid)
    return process is not None and process.name == "restic" and not process.zombie


class ResticLock(msgspec.Struct, frozen=True):
    """A lock in a restic repository, as ``restic cat lock`` prints it.

    :ivar time: when the lock was last refreshed.
    """

    time: datetime
    hostname: str = ""
    pid: int = 0


def is_stale_lock(lock: ResticLock, now: datetime, *, runs: bool | None) -> bool:
    """Whether the process that has locked a restic repository is gone.

    :param runs: whether the lock's PID is a running restic. None if the lock may be another
        machine's; then its age decides.
    """
    return now - lock.time > REFRESHED_WITHIN if runs is None else not runs

"""Runs restic, the backup program."""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import msgspec
from twisted.internet.interfaces import IReactorProcess, IReactorTime
from twisted.internet.task import deferLater

from ood.backups.core.snapshots import LAST_TAG, TAG, Snapshot, parse_snapshot
from ood.backups.diagnosis import INSTALL, NOISE, SILENT_HINT, error_of
from ood.backups.errors import BackupError, LockedError, SilentError
from ood.backups.machine import ThisMachine
from ood.common import activity
from ood.common.clock import wall_time, watched
from ood.common.system import SYSTEM_PATH
from ood.errors import OodError, UnavailableError
from ood.model.backups import is_elsewhere
from ood.system import accounts, processes
from ood.system.command import ResolvedCommand
from ood.system.environment import INHERITED
from ood.system.runner import LINES_KEPT, CommandResult, Runner

QUERY_SECONDS = 300.0
"""Timeout for queries: a slow repository has to send its index."""
WORK_SECONDS = 12 * 3600.0
"""Timeout for transfers: the next nightly backup is due soon after."""
LOCKED_SECONDS = 60.0
"""Pause before a command on a locked repository is retried."""
LOCKED_ATTEMPTS = 15
"""Maximum number of such retries: removing old data takes minutes."""
ALIVE_SECONDS = 30
"""Interval of ssh's keep-alive messages; it gives up after three without an answer."""
CONNECT_SECONDS = 60
"""Timeout for ssh's login."""
ACTIVITY_SECONDS = 5.0
"""Interval between checks whether a transfer has stalled."""

UNFINISHED = f"{'?' * 64}-tmp-*"
"""Names of temporary files that a killed restic never removes."""

READ, WRITE, CHOWN = "dac_read_search", "dac_override", "chown,+dac_override,+fowner,+fsetid"
"""Capabilities of root that restic keeps: reading all files, writing to others' directories, and
restoring files with their owners.
"""
_CAP_SETPCAP = 8
_STORED = re.compile(r'"snapshot_id":"([0-9a-f]+)"')
_SFTP = re.compile(r"sftp:(?://)?(?:([^@/]+)@)?(\[[^]]+\]|[^:/]+)(?::([0-9]+)(?=/))?.*")
REFRESHED_WITHIN = timedelta(minutes=30)
"""Restic refreshes its locks every five minutes, and considers them stale after this time."""


def is_installed() -> bool:
    return shutil.which("restic") is not None


class Restic:
    """A restic repository.

    :param key: the file with its recovery key.
    :param cache: directory for restic's cache of remote places.
    """

    def __init__(
        self,
        reactor: IReactorProcess,
        clock: IReactorTime,
        place: str,
        *,
        key: Path,
        cache: Path,
        machine: ThisMachine,
    ) -> None:
        self._runner = Runner(reactor, clock)
        self._clock = clock
        self._place = place
        self._key = key
        self._cache = cache
        self._machine = machine

    async def create(self) -> None:
        await self._run(["init"], READ, seconds=QUERY_SECONDS)

    async def query(self, *arguments: str) -> Any:
        """Run a query, which needs no lock."""
        with os.fdopen(os.memfd_create("restic"), "w+b") as file:
            command = [*arguments, "--json", "--no-lock"]
            await self._run(command, READ, seconds=QUERY_SECONDS, stdout=file.fileno())
            file.seek(0)
            return msgspec.json.decode(file.read() or b"null")  # noqa: TID251 - restic's answer

    async def snapshots(self) -> list[Snapshot]:
        """Return all of ood's snapshots."""
        return list(filter(None, map(parse_snapshot, await self.query("snapshots") or ())))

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
        origin = self._machine.origin
        command = ["backup", "--json", f"--host={origin.host}", f"--time={time:%Y-%m-%d %H:%M:%S}"]
        command += [f"--tag={','.join((TAG, origin.tag, *tags))}", "."]
        stored: list[str] = []

        def parse_line(line: str) -> None:
            stored.extend(_STORED.findall(line))
            on_line(line)

        try:
            await self._run_locked(command, READ, str(directory), parse_line)
        except BackupError:
            # Restic keeps incomplete snapshots; the first error is the relevant one.
            with suppress(OodError):
                if stored:
                    await self.forget(stored)
            raise

    async def restore(self, snapshot: str, directory: Path) -> None:
        """Restore a snapshot into a directory. Takes no lock: a dead machine may still hold one."""
        command = ["restore", "--no-lock", "--target", str(directory), snapshot]
        await self._run(command, CHOWN, seconds=WORK_SECONDS)

    async def restore_file(self, snapshot: str, file: Path) -> None:
        """Restore the file with this name from the top of a snapshot."""
        with file.open("wb") as target:
            command = ["dump", "--no-lock", snapshot, f"/{file.name}"]
            await self._run(command, READ, seconds=QUERY_SECONDS, stdout=target.fileno())

    async def forget(self, snapshots: Sequence[str]) -> None:
        await self._run_locked(["forget", *snapshots], READ)

    async def keep_as_last(self, snapshots: Sequence[str]) -> None:
        """Exempt snapshots from :meth:`retain`; this changes their IDs."""
        await self._run_locked(["tag", f"--add={LAST_TAG}", *snapshots], READ)

    async def retain(self, *policy: str) -> None:
        """Remove the snapshots that a policy doesn't keep, but only this machine's."""
        own = ("--tag", f"{TAG},{self._machine.origin.tag}")
        kept = (*policy, f"--keep-tag={LAST_TAG}")
        await self._run_locked(["forget", "--group-by", "paths", *own, *kept], READ)

    async def tidy(self) -> None:
        """Remove the remains of an interrupted backup, without needing much space."""
        await self._run_locked(["prune", "--max-repack-size", "0"], READ)

    # -- locks

    async def _run_locked(
        self,
        arguments: Sequence[str],
        capabilities: str,
        cwd: str = "/",
        on_line: Callable[[str], None] = lambda _: None,
    ) -> None:
        """Run a command that needs a lock; wait while others hold it, and remove stale ones."""
        for _ in range(LOCKED_ATTEMPTS):
            try:
                await self._run(
                    arguments,
                    capabilities,
                    seconds=WORK_SECONDS,
                    cwd=cwd,
                    on_line=on_line,
                    on_start=self._machine.note_process,
                )
            except LockedError:
                if not await self._remove_stale_locks():
                    await deferLater(self._clock, LOCKED_SECONDS)
            else:
                return
        raise UnavailableError(
            f"another machine has been using {self._place} for a long time",
            "the next backup tries again",
        )

    async def _remove_stale_locks(self) -> bool:
        """Remove all locks if all are stale; return whether they were.

        Restic's own check would signal whichever process has reused the dead one's PID.
        """
        lines: list[str] = []
        await self._run(
            ["list", "locks", "--no-lock", "--quiet"],
            READ,
            seconds=QUERY_SECONDS,
            on_line=lines.append,
        )
        names = [line for line in lines if re.fullmatch(r"[0-9a-f]{64}", line)]
        locks = [msgspec.convert(await self.query("cat", "lock", name), Lock) for name in names]
        for lock in locks:
            runs = _is_restic(lock.pid) if await self._is_local(lock) else None
            if not is_abandoned(lock, wall_time(), runs=runs):
                return False
        await self._run(["unlock", "--remove-all"], READ, seconds=QUERY_SECONDS)
        if not is_elsewhere(self._place):
            find = ("find", self._place, "-type", "f", "-name", UNFINISHED, "-delete")
            command = ResolvedCommand(find, "/", accounts.find(None, None))
            environment = {"PATH": SYSTEM_PATH}
            await self._runner.run(command, environment, seconds=QUERY_SECONDS)
        return True

    async def _is_local(self, lock: Lock) -> bool:
        """Whether a lock is from this machine, rather than from another one with its host name."""
        here = self._machine.origin
        if lock.hostname != here.name:
            return False
        if self._machine.has_started(lock.pid):
            return True
        return not is_elsewhere(self._place) and all(
            snapshot.origin.id in {"", here.id} or snapshot.origin.name != here.name
            for snapshot in await self.snapshots()
        )

    # -- processes

    async def _run(
        self,
        arguments: Sequence[str],
        capabilities: str,
        *,
        seconds: float,
        cwd: str = "/",
        on_line: Callable[[str], None] = lambda _: None,
        on_start: Callable[[int], None] = lambda _: None,
        stdout: int | None = None,
    ) -> None:
        restic = shutil.which("restic")
        if restic is None:
            raise BackupError("restic, which keeps backups, is not installed", INSTALL)
        account = accounts.find(None, None)
        remote = is_elsewhere(self._place)
        argv = (
            *_confined(capabilities if remote else f"{capabilities},+{WRITE}"),
            restic,
            *arguments,
        )
        if self._place.startswith("sftp:"):
            argv += ("-o", f"sftp.command={_ssh(self._place)}")
        environment = {
            **{name: value for name, value in os.environ.items() if INHERITED.fullmatch(name)},
            "HOME": account.home,
            "USER": account.name,
            "TZ": "UTC",
            "RESTIC_REPOSITORY": self._place,
            "RESTIC_PASSWORD_FILE": str(self._key),
            "RESTIC_CACHE_DIR": str(self._cache),
            "RESTIC_PROGRESS_FPS": "1",
        }
        if not remote:
            argv += ("--no-cache",)
        running: list[activity.Activity] = []
        said: deque[str] = deque(maxlen=LINES_KEPT)

        def note(line: str) -> None:
            if not NOISE.fullmatch(line):
                said.append(line)
            on_line(line)

        def started(pid: int) -> None:
            running.append(activity.Activity(pid, self._clock.seconds()))
            on_start(pid)

        def check_activity() -> None:
            if running and running[0].has_stalled(self._clock.seconds()):
                minutes = activity.STALLED_SECONDS / 60
                text = f"{self._place} hasn't responded for {minutes:g} minutes"
                raise SilentError(text, SILENT_HINT)

        work = self._runner.run(
            ResolvedCommand(argv, cwd, account),
            environment,
            seconds=seconds,
            on_line=note,
            on_start=started,
            stdout=stdout,
        )
        result = await watched(self._clock, ACTIVITY_SECONDS, check_activity, work)
        if result.fault:
            raise error_of(CommandResult(result.fault, tuple(said)), self._place)


def _ssh(place: str) -> str:
    """Return the command for SFTP, which exits when the server no longer responds."""
    found = _SFTP.fullmatch(place)
    assert found is not None, "checked by PLACE"
    user, host, port = found.groups()
    login = (*(("-l", user) if user else ()), *(("-p", port) if port else ()))
    alive = f"ServerAliveInterval={ALIVE_SECONDS}"
    connect = f"ConnectTimeout={CONNECT_SECONDS}"
    options = ("-o", "BatchMode=yes", "-o", "LogLevel=ERROR", "-o", alive, "-o", connect)
    return shlex.join(("ssh", *options, *login, host.strip("[]"), "-s", "sftp"))


def _confined(capabilities: str) -> tuple[str, ...]:
    """Return a command prefix that limits capabilities and ends the command when ood exits."""
    setpriv = shutil.which("setpriv")
    if setpriv is None:
        return ()
    limits = (f"--bounding-set=-all,+{capabilities}",) if _may_limit() else ()
    return (setpriv, "--pdeathsig=KILL", "--no-new-privs", *limits, "--")


def _may_limit() -> bool:
    with open("/proc/self/status", encoding="ascii", errors="replace") as file:
        lines = dict(line.split(":", 1) for line in file)
    return bool(int(lines["CapEff"], 16) >> _CAP_SETPCAP & 1)


def _is_restic(pid: int) -> bool:
    """Whether restic runs with this PID; a container's first process may never reap a dead one."""
    process = processes.read(pid)
    return process is not None and process.name == "restic" and not process.zombie


class Lock(msgspec.Struct, frozen=True):
    """:ivar time: when the lock was last refreshed."""

    time: datetime
    hostname: str = ""
    pid: int = 0


def is_abandoned(lock: Lock, now: datetime, *, runs: bool | None) -> bool:
    """Whether the process that holds the lock is gone.

    :param runs: whether a restic has the lock's process id; None if it may be another machine's.
    """
    return now - lock.time > REFRESHED_WITHIN if runs is None else not runs

"""Runs restic, the backup program.

Debian 12 has version 0.14, which reports the reasons of errors only as text.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import msgspec
from twisted.internet.interfaces import IReactorProcess, IReactorTime
from twisted.internet.task import deferLater

from ood.backups.core.plan import Snapshot, parse_snapshot
from ood.backups.errors import (
    BackupError,
    LockedError,
    NoRepositoryError,
    NoRoomError,
    WrongKeyError,
)
from ood.common.clock import wall_time
from ood.common.system import SYSTEM_PATH
from ood.errors import OodError, UnavailableError
from ood.model.backups import is_elsewhere
from ood.procmon.core.environment import INHERITED
from ood.procmon.system import accounts
from ood.procmon.system.command import ResolvedCommand
from ood.procmon.system.runner import CommandResult, Runner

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
        self, reactor: IReactorProcess, clock: IReactorTime, place: str, key: Path, cache: Path
    ) -> None:
        self._runner = Runner(reactor, clock)
        self._clock = clock
        self._place = place
        self._key = key
        self._cache = cache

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
        return [one for one in map(parse_snapshot, await self.query("snapshots") or ()) if one]

    async def save(
        self,
        directory: Path,
        machine: str,
        time: str,
        tags: Sequence[str],
        on_line: Callable[[str], None],
    ) -> None:
        """Save the content of a directory.

        :param time: ``2026-12-24 02:13:00`` in UTC.
        :raises BackupError: it failed, or some files could not be read.
        """
        command = ["backup", "--json", f"--host={machine}", f"--time={time}"]
        command += [f"--tag={','.join(tags)}", "."]
        stored: list[str] = []

        def parse_line(line: str) -> None:
            stored.extend(_STORED.findall(line))
            on_line(line)

        try:
            await self._run_locked(command, READ, str(directory), parse_line)
        except BackupError:
            # Restic keeps incomplete snapshots; the first error is the relevant one.
            with suppress(OodError):
                for snapshot in stored:
                    await self._run_locked(["forget", snapshot], READ)
            raise

    async def restore(self, snapshot: str, directory: Path) -> None:
        """Restore a snapshot into a directory. Takes no lock: a dead machine may still hold one."""
        command = ["restore", "--no-lock", "--target", str(directory), snapshot]
        await self._run(command, CHOWN, seconds=WORK_SECONDS)

    async def forget(self, *policy: str) -> None:
        """Remove snapshots that a policy doesn't keep, and their data."""
        await self._run_locked(["forget", "--group-by", "host,paths", *policy], READ)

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
                    arguments, capabilities, seconds=WORK_SECONDS, cwd=cwd, on_line=on_line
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
        machine, now = os.uname().nodename, wall_time()
        if not all(is_abandoned(lock, machine, now, _is_restic(lock.pid)) for lock in locks):
            return False
        await self._run(["unlock", "--remove-all"], READ, seconds=QUERY_SECONDS)
        if not is_elsewhere(self._place):
            find = ("find", self._place, "-type", "f", "-name", UNFINISHED, "-delete")
            command = ResolvedCommand(find, "/", accounts.find(None, None))
            environment = {"PATH": SYSTEM_PATH}
            await self._runner.run(command, environment, seconds=QUERY_SECONDS)
        return True

    # -- processes

    async def _run(
        self,
        arguments: Sequence[str],
        capabilities: str,
        *,
        seconds: float,
        cwd: str = "/",
        on_line: Callable[[str], None] = lambda _: None,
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
        result = await self._runner.run(
            ResolvedCommand(argv, cwd, account),
            environment,
            seconds=seconds,
            on_line=on_line,
            stdout=stdout,
        )
        if result.fault:
            raise self._error(result)

    def _error(self, result: CommandResult) -> BackupError:
        text = "\n".join(result.lines)
        place = self._place
        if "wrong password or no key found" in text:
            hint = "check the recovery key: ood backup key shows it on the machine that made them"
            return WrongKeyError(f"this recovery key doesn't open the backups in {place}", hint)
        if "Is there a repository at the following location" in text and _MISSING.search(text):
            return NoRepositoryError(f"there are no backups in {place}", "is this the right place?")
        if "repository is already locked" in text:
            return LockedError(f"{place} is in use")
        unreadable = [item for item in map(_unreadable, result.lines) if item]
        if unreadable:
            return BackupError(f"can't read {', '.join(unreadable)}", "look at the disk")
        if _FULL.search(text):
            return NoRoomError(f"there is no space left in {place}", "free some space there")
        for pattern, hint in HINTS.items():
            if pattern in text:
                return BackupError(f"can't use {place}: {_reason(result)}", hint)
        hint = BY_HAND if _SFTP.fullmatch(place) else ""
        return BackupError(f"restic failed with {place}: {_reason(result)}", hint)


INSTALL = "install it: sudo apt install restic"
_MISSING = re.compile(r"does not exist|no such file|not exist", re.IGNORECASE)
_FULL = re.compile(r"no space left|quota exceeded", re.IGNORECASE)
HINTS: Mapping[str, str] = {
    "Host key verification failed": "connect once by hand, as the user that ood runs as, to accept "
    "its key: sudo ssh USER@HOST",
    "Permission denied (": "give that server this machine's key: sudo ssh-copy-id USER@HOST",
    "Permission denied": "specify a directory that ood can write to",
    "Access Key Id": "write the place's access key into ~/.aws/credentials of ood's user",
    "request signature": "check the secret key in ~/.aws/credentials of ood's user",
    "rclone": "install and set up rclone: sudo apt install rclone && sudo rclone config",
}
"""Advice by text in restic's output."""


BY_HAND = (
    "check that the server accepts this machine's key: sudo ssh USER@HOST; to install the key: "
    "sudo ssh-copy-id USER@HOST"
)
"""Advice for SSH failures: restic may exit before it shows ssh's message."""

HELPERS = ("subprocess ssh: ", "rclone: ")
"""Prefixes of output from restic's subprocesses, which gives the real cause of an error."""


def _reason(result: CommandResult) -> str:
    lines = [line for line in result.lines if line.strip() and not line.startswith("{")]
    fatal = [line for line in lines if line.startswith("Fatal: ")]
    first = (fatal or lines or [result.fault])[0]
    helper = [line.partition(": ")[2] for line in lines if line.startswith(HELPERS)]
    return (helper or [first.removeprefix("Fatal: ")])[-1]


def _unreadable(line: str) -> str:
    """Return the path in a restic message about an unreadable file; empty for other lines."""
    if '"during":"archival"' not in line:
        return ""
    try:
        return str(msgspec.json.decode(line)["item"])  # noqa: TID251 - restic's words
    except (msgspec.DecodeError, KeyError):
        return line


def _ssh(place: str) -> str:
    """Return the command for SFTP, which exits when the server no longer responds."""
    found = _SFTP.fullmatch(place)
    assert found is not None, "checked by PLACE"
    user, host, port = found.groups()
    login = (*(("-l", user) if user else ()), *(("-p", port) if port else ()))
    alive = f"ServerAliveInterval={ALIVE_SECONDS}"
    options = ("-o", "BatchMode=yes", "-o", "LogLevel=ERROR", "-o", alive)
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
    """Whether the process with this PID is restic."""
    try:
        return Path(f"/proc/{pid}/comm").read_text(encoding="utf-8").strip() == "restic"
    except (OSError, UnicodeDecodeError):
        return False


class Lock(msgspec.Struct, frozen=True):
    """:ivar time: when the lock was last refreshed."""

    time: datetime
    hostname: str = ""
    pid: int = 0


def is_abandoned(lock: Lock, machine: str, now: datetime, runs: bool) -> bool:
    """Whether the process that holds the lock is gone.

    :param runs: whether a restic with the lock's process id runs on this machine.
    """
    if lock.hostname == machine:
        return not runs
    return now - lock.time > REFRESHED_WITHIN

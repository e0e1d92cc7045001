"""Runs restic with few privileges, and stops it if its repository stops responding."""

from __future__ import annotations

import os
import select
import shlex
import shutil
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from ood.backups.diagnosis import (
    INSTALL,
    NOISE,
    diagnose_restic_failure,
    diagnose_stall,
    is_retrying_in_vain,
)
from ood.backups.errors import BackupError
from ood.backups.rest_server import with_credentials
from ood.common import stall_detector
from ood.common.clock import run_with_checks
from ood.model.data.backups import is_remote_repository, ssh_destination
from ood.system import accounts
from ood.system.command import ResolvedCommand
from ood.system.command_result import CommandResult
from ood.system.environment import INHERITED
from ood.system.runner import LINES_KEPT, Runner

ALIVE_SECONDS = 30
"""Interval of ssh's keep-alive messages; it gives up after three without an answer."""
CONNECT_SECONDS = 60
"""Timeout for ssh's login."""
ACTIVITY_SECONDS = 5.0
"""Interval between checks whether a transfer has stalled."""
READ, WRITE, CHOWN = "dac_read_search", "dac_override", "chown,+dac_override,+fowner,+fsetid"
"""Capabilities of root that restic keeps: reading all files, writing to others' directories, and
restoring files with their owners.
"""
SSH_CONFIG, SSH_HOSTS, SSH_KEY = "ssh_config", "ssh_hosts", "ssh_key"
"""The files of an SFTP login that was copied from another member."""
_CAP_SETPCAP = 8
_FILE_ERROR = '"message_type":"error"'
_SOME_UNREADABLE = 3
"""restic's exit status for a backup that lacks some files."""


class ResticRunner:
    """Runs restic commands on one repository, with few privileges and stall detection.

    :param key: the file with the recovery key of ``repository``.
    :param cache: directory for restic's cache of remote repositories.
    :param credentials: a directory with credentials to use instead of those of ood's user.
    """

    def __init__(
        self,
        runner: Runner,
        repository: str,
        key: Path,
        cache: Path,
        credentials: Path | None = None,
    ) -> None:
        self._credentials = credentials
        self._runner, self._clock = runner, runner.clock
        self._repository, self._key, self._cache = repository, key, cache

    async def run(
        self,
        arguments: Sequence[str],
        capabilities: str,
        *,
        seconds: float,
        cwd: str = "/",
        on_line: Callable[[str], None] = lambda _: None,
        on_start: Callable[[int], None] = lambda _: None,
        stdin: int | None = None,
        stdout: int | None = None,
        may_skip: bool = False,
    ) -> None:
        """Run restic with only the given capabilities; raise its failure as an error.

        :param may_skip: whether a backup succeeds even if some files can't be read.
        """
        restic = shutil.which("restic")
        if restic is None:
            raise BackupError("backups need restic, which is not installed", INSTALL)
        account = accounts.find_account(None, None)
        remote = is_remote_repository(self._repository)
        argv = (
            *_capability_prefix(capabilities if remote else f"{capabilities},+{WRITE}"),
            restic,
            *arguments,
        )
        if self._repository.startswith("sftp:"):
            ssh = ssh_command(self._repository, "-o", "LogLevel=ERROR", *self._ssh_login())
            argv += ("-o", f"sftp.command={shlex.join(ssh)}")
        home = self._credentials or Path(account.home)
        environment = {
            **base_environment(),
            "HOME": str(home),
            "TZ": "UTC",
            "RESTIC_REPOSITORY": with_credentials(self._repository, home),
            "RESTIC_PASSWORD_FILE": str(self._key),
            "RESTIC_CACHE_DIR": str(self._cache),
            "RESTIC_PROGRESS_FPS": "1",
        }
        if not remote:
            argv += ("--no-cache",)
        running: dict[int, stall_detector.StallDetector] = {}
        said: deque[str] = deque(maxlen=LINES_KEPT)

        def note(line: str) -> None:
            if not NOISE.fullmatch(line) and not (may_skip and _FILE_ERROR in line):
                said.append(line)
            on_line(line)

        def started(pid: int) -> None:
            running[pid] = stall_detector.StallDetector(pid, self._clock.seconds())
            on_start(pid)

        def check_activity() -> None:
            if is_retrying_in_vain(said):
                raise diagnose_restic_failure(CommandResult(lines=tuple(said)), self._repository)
            now = self._clock.seconds()
            if stdin is not None and _is_empty(stdin):  # it is only waiting for its input
                running.update({pid: stall_detector.StallDetector(pid, now) for pid in running})
            if any(process.has_stalled(now) for process in running.values()):
                raise diagnose_stall(said, self._repository, stall_detector.STALLED_SECONDS)

        work = self._runner.run(
            ResolvedCommand(argv, cwd, account),
            environment,
            seconds=seconds,
            on_line=note,
            on_start=started,
            stdin=stdin,
            stdout=stdout,
        )
        result = await run_with_checks(self._clock, ACTIVITY_SECONDS, check_activity, work)
        if result.fault and not (may_skip and result.status == _SOME_UNREADABLE):
            raise diagnose_restic_failure(replace(result, lines=tuple(said)), self._repository)

    def _ssh_login(self) -> tuple[str, ...]:
        if (copy := self._credentials) is None:
            return ()
        hosts = f"UserKnownHostsFile=${{HOME}}/{SSH_HOSTS}"  # restic allows no double quotes
        return ("-F", str(copy / SSH_CONFIG), "-i", str(copy / SSH_KEY), "-o", hosts)


def base_environment() -> dict[str, str]:
    """Return the environment of programs that reach a repository as ood's user."""
    account = accounts.find_account(None, None)
    inherited = {name: value for name, value in os.environ.items() if INHERITED.fullmatch(name)}
    return {**inherited, "HOME": account.home, "USER": account.name}


def ssh_command(repository: str, *options: str) -> tuple[str, ...]:
    """Return the command for SFTP, which exits when the server no longer responds."""
    alive = f"ServerAliveInterval={ALIVE_SECONDS}"
    connect = f"ConnectTimeout={CONNECT_SECONDS}"
    options += ("-o", "BatchMode=yes", "-o", alive, "-o", connect)
    return ("ssh", *options, *ssh_destination(repository), "-s", "sftp")


def _capability_prefix(capabilities: str) -> tuple[str, ...]:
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


def _is_empty(pipe: int) -> bool:
    poll = select.poll()
    poll.register(pipe, select.POLLIN)
    return not poll.poll(0)

"""The keepalived process that ood runs."""

from __future__ import annotations

import os
import shutil
import signal
import socket
from contextlib import suppress
from pathlib import Path
from typing import Any

from twisted.internet.defer import TimeoutError
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.common.atomic import replace_file
from ood.common.background import Background
from ood.common.daemons import SYSTEM_PATH, RunningProcess, start_daemon
from ood.common.waiting import Waiters
from ood.errors import OodError, Remedy, StartupError
from ood.model.cluster.addresses import NO_KEEPALIVED

PROGRAM = "keepalived"
CONFIGURATION = "keepalived.conf"
PID_FILE = "keepalived.pid"
VRRP_PID_FILE = "vrrp.pid"
UPGRADE_FILE = "renewal"
LOAD_SECONDS_MAX = 60.0
"""Time allowed for a new version of ood to load."""
BEGIN_SECONDS_MAX = 20.0
"""Time allowed for the new version to start serving once it has loaded."""
SEE_LOG = Remedy("see why", "journalctl -t Keepalived -t Keepalived_vrrp -n 20")
RETRY_SECONDS = 5.0
"""Delay before keepalived is restarted. An exit within this time counts as a failed start."""


class NoKeepalivedError(StartupError):
    """keepalived is not installed."""

    code = NO_KEEPALIVED


def find_keepalived() -> str:
    """Return the path of keepalived.

    :raises StartupError: it is missing, or wouldn't work here.
    """
    program = shutil.which(PROGRAM, path=_path())
    if program is None:
        raise NoKeepalivedError(
            f"{PROGRAM} is not installed", Remedy("install it", f"sudo apt install {PROGRAM}")
        )
    try:
        socket.socket(socket.AF_PACKET, socket.SOCK_RAW).close()
    except OSError:
        raise StartupError(
            f"{PROGRAM} can't announce addresses: ood isn't permitted to open raw sockets",
            ("run ood as root", Remedy("as a service, update its unit", "sudo ood install")),
        ) from None
    return program


def only_root_can_change(program: str) -> bool:
    """Whether only root can change a program, by keepalived's rules."""
    path = Path(program).resolve()
    found = [one.stat() for one in (path, *path.parents)]
    return all(one.st_uid == 0 and not one.st_mode & 0o022 for one in found)


def _path() -> str:
    return os.environ.get("PATH", os.defpath) + SYSTEM_PATH


class Keepalived:
    """Keeps keepalived running with a configuration.

    The process survives an upgrade of ood; the next version adopts it.

    :param directory: the directory for keepalived's files; created if missing.
    :ivar problem: why keepalived isn't running when it should be.
    """

    log = Logger()

    def __init__(self, reactor: Any, clock: IReactorTime, directory: Path) -> None:
        self._reactor = reactor
        self._clock = clock
        self._directory = directory
        self._wanted = ""
        self._may_start = True
        self._process: RunningProcess | None = None
        self._failed = False
        self._reloaded = False
        self._changed = Waiters()
        self._background = Background()
        self.problem: OodError | None = None

    def start(self) -> None:
        """Adopt a running process, and keep its configuration until there is a new one."""
        with suppress(FileNotFoundError):
            self._wanted = (self._directory / CONFIGURATION).read_text("utf-8")
        self._process = self._adopt()
        if self.upgrade_file.exists():
            self._allow_downtime(BEGIN_SECONDS_MAX)
        self._background.run("running keepalived", self._run())

    async def stop(self) -> None:
        """Stop managing keepalived, but leave it running: ood is about to restart."""
        if self._process is not None and self._process.running:
            self._allow_downtime(LOAD_SECONDS_MAX)
        await self._background.stop()

    @property
    def upgrade_file(self) -> Path:
        """The file that holds the deadline of an upgrade of ood."""
        return self._directory / UPGRADE_FILE

    def _allow_downtime(self, seconds: float) -> None:
        """Keep the addresses on this machine for ``seconds``, even if ood doesn't respond."""
        until = self._clock.seconds() + seconds
        replace_file(self.upgrade_file, str(until).encode(), durable=False)

    async def end(self) -> None:
        """Stop keepalived; another machine takes over its addresses at once."""
        await self._background.stop()
        if process := self._process or self._adopt():
            await process.end(self._clock)

    def configure(self, text: str) -> None:
        """Set the configuration; an empty configuration stops keepalived."""
        if text != self._wanted:
            self._wanted = text
            self._changed.release()

    def permit(self, *, may_start: bool) -> None:
        """Set whether keepalived may be started; one that is running continues."""
        if may_start != self._may_start:
            self._may_start = may_start
            self._changed.release()

    async def _run(self) -> None:
        while True:
            before = self.problem
            try:
                await self._converge()
                self.problem = None
            except OodError as error:
                self.problem = error
            except OSError as error:
                self.problem = StartupError(f"{error.filename or PROGRAM}: {error.strerror}")
            if self.problem is not None and str(before) != str(self.problem):
                self.log.error("this server can't take a floating IP: {why}", why=str(self.problem))
            with suppress(TimeoutError):
                await self._changed.wait().addTimeout(RETRY_SECONDS, self._clock)

    async def _converge(self) -> None:
        """Start, reload or stop keepalived as necessary.

        :raises OodError: it can't run.
        """
        process = self._process if self._process is not None and self._process.running else None
        if not self._wanted:
            (self._directory / CONFIGURATION).unlink(missing_ok=True)
            if process is not None:
                await process.end(self._clock)
            self._failed = False
            return
        if self._write() and process is not None:
            os.kill(process.pid, signal.SIGHUP)
            self._reloaded = True
        if process is None and self._may_start:
            failed, self._failed = self._failed, False
            self._process = self._spawn()
            if failed:
                raise StartupError(f"{PROGRAM} exits as soon as it is started", SEE_LOG)

    def _write(self) -> bool:
        """Write the configuration; return whether it has changed."""
        path, content = self._directory / CONFIGURATION, self._wanted.encode()
        self._directory.mkdir(mode=0o700, exist_ok=True)
        with suppress(FileNotFoundError):
            if path.read_bytes() == content:
                return False
        replace_file(path, content)
        return True

    def _adopt(self) -> RunningProcess | None:
        """Return the process left running by an earlier version or run of ood, if any."""
        try:
            pid = int((self._directory / PID_FILE).read_text("ascii"))
            arguments = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
            ours = os.fsencode(self._directory / CONFIGURATION) in arguments
            return RunningProcess(self._reactor, pid) if ours else None
        except (OSError, ValueError):
            return None

    def _spawn(self) -> RunningProcess:
        for name in (PID_FILE, VRRP_PID_FILE):  # after a reboot another process may have this id
            (self._directory / name).unlink(missing_ok=True)
        files = {"-f": CONFIGURATION, "-p": PID_FILE, "-r": VRRP_PID_FILE}
        options = [
            word for option, name in files.items() for word in (option, str(self._directory / name))
        ]
        command = [find_keepalived(), "--vrrp", "--dont-fork", *options]
        process = start_daemon(self._reactor, command, {"PATH": _path()}, Path("/"))
        began, self._reloaded = self._clock.seconds(), False

        def ended(_: None) -> None:
            # The signal to reload ends a keepalived that hasn't set up its handlers yet.
            self._failed = self._clock.seconds() - began < RETRY_SECONDS and not self._reloaded
            if not self._failed:  # else wait until the next check
                self._changed.release()

        _ = process.ended().addCallback(ended)
        return process

"""Runs database servers for which the system's service can't be used."""

from __future__ import annotations

import os
import pwd
import shutil
import signal
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from pwd import struct_passwd
from typing import Any

from twisted.internet.defer import Deferred, TimeoutError
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.common.background import Background
from ood.common.daemons import RunningProcess, find_daemon, start_daemon
from ood.common.ports import first_port_to_try
from ood.common.system import SYSTEM_ENVIRONMENT
from ood.common.userfiles import user_exists
from ood.databases.logins import LOOPBACK
from ood.errors import MissingPackagesError, OodError, UnavailableError
from ood.net.listen import port_is_free

LOG = "log"
LOG_BYTES_MAX = 10 << 20
"""Size after which the log is truncated."""
LAST_BYTES = 1 << 17
"""Bytes at the end of the log to search for the cause of an exit, which a backtrace may follow."""
LOG_SECONDS = 600.0
"""Interval between checks of the log's size."""
FIRST_PAUSE_SECONDS = 0.5
"""Pause before a server is restarted; doubled after each early exit."""
LONGEST_PAUSE_SECONDS = 30.0
STEADY_SECONDS = 60.0
"""Uptime after which an exit no longer counts as early."""
STOP_SECONDS = 60.0
"""Time for a server to write its data to disk."""
READY_SECONDS_MAX = 60.0
"""Time for a server to respond: after a crash it recovers its data first."""
POLL_SECONDS = 0.05

Command = Callable[[], Sequence[str]]
DATA = "data"


def last_line(lines: Sequence[str]) -> str:
    """Return the last line of a server's log, as the likely cause of its exit."""
    return lines[-1] if lines else "it exited"


class ServerProcess:
    """Supervises a database server process, and restarts it when it exits.

    The server survives an upgrade or a crash of ood; the next run adopts it.

    :param directory: existing working directory.
    :param command: returns the program and its arguments.
    :param title: the server's name in errors.
    :param cause: extracts the cause of an exit from the last lines of the log.
    :param user: returns the system user to run as; None means the service's.
    :param stop: the signal that stops the server without waiting for clients.
    """

    log = Logger()

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        directory: Path,
        command: Command,
        *,
        title: str,
        cause: Callable[[Sequence[str]], str] = last_line,
        user: Callable[[], struct_passwd | None] = lambda: None,
        stop: signal.Signals = signal.SIGTERM,
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._directory = directory
        self._command = command
        self._title, self._cause = title, cause
        self._user = user
        self._stop = stop
        self._process: RunningProcess | None = None
        self._background = Background()
        self._holds = 0
        self._problem = ""

    def start(self) -> None:
        """Adopt a running server, or start one, unless that has been done."""
        if not (len(self._background) or self._holds):
            self._background.run(f"running {self._directory.name}", self._run())

    async def ready(self, responds: Callable[[], Awaitable[bool]], *, stays: bool = True) -> None:
        """Start the server, and wait until ``responds`` returns true.

        :param stays: False if a failure removes its directory, and with it the log.
        :raises UnavailableError: it doesn't respond.
        """
        self.start()
        until = self._clock.seconds() + READY_SECONDS_MAX
        while not await responds():
            if self._problem or self._clock.seconds() > until:
                why = self._problem or "it doesn't answer"
                where = f" (see {self._directory / LOG})" if stays else ""
                raise UnavailableError(f"{self._title} is not running: {why}{where}")
            await deferLater(self._clock, POLL_SECONDS)

    def leave(self) -> Deferred[None]:
        """Stop supervising the server, and leave it running."""
        return self._background.stop()

    async def end(self, *, kill: bool = True) -> None:
        """Stop the server.

        :param kill: False leaves a server that refuses to stop to the next run of ood.
        """
        await self._background.stop()
        self._problem = ""
        process = self._process or find_daemon(self._reactor, self._directory)
        if process is not None:
            await process.end(self._clock, self._stop, STOP_SECONDS, kill=kill)
            if process.running and not kill:
                self.log.error(
                    "{server} keeps running, because it hasn't saved its data; is the disk full?",
                    server=self._directory,
                )

    @asynccontextmanager
    async def stopped(self) -> AsyncIterator[None]:
        """Stop the server for a block. Callers of :meth:`ready` wait, instead of starting it."""
        self._holds += 1
        try:
            await self.end()
            yield
        finally:
            self._holds -= 1
            self.start()

    async def _run(self) -> None:
        pause = FIRST_PAUSE_SECONDS
        while True:
            began = self._clock.seconds()
            try:
                earlier, lines = self._log_bytes(), list[str]()
                self._process = find_daemon(self._reactor, self._directory) or self._spawn()
                while self._process.running:
                    with suppress(TimeoutError):
                        await self._process.ended().addTimeout(LOG_SECONDS, self._clock)
                    lines = self._lines_after(earlier)
                    if self._log_bytes() > LOG_BYTES_MAX:
                        os.truncate(self._directory / LOG, 0)  # the server opens it in append mode
                        earlier = 0
                self._problem = self._cause(lines)
            except (OSError, OodError) as error:
                self._problem = str(error)
            if self._clock.seconds() - began >= STEADY_SECONDS:
                pause = FIRST_PAUSE_SECONDS
            self.log.error(
                "{server} is not running: {why}; next attempt in {pause} s",
                server=self._directory,
                why=self._problem,
                pause=pause,
            )
            await deferLater(self._clock, pause)
            self._problem = ""
            pause = min(2 * pause, LONGEST_PAUSE_SECONDS)

    def last_lines(self, count: int) -> list[str]:
        """Return the end of the log."""
        return self._lines_after(0)[-count:]

    def _log_bytes(self) -> int:
        log = self._directory / LOG
        return log.stat().st_size if log.exists() else 0

    def _lines_after(self, offset: int) -> list[str]:
        """Return the last lines of the log, without those before ``offset``."""
        size = self._log_bytes()
        if size <= offset:
            return []
        with (self._directory / LOG).open("rb") as file:
            file.seek(max(size - LAST_BYTES, offset))
            lines = file.read().decode("utf-8", "replace").split("\n")
        return [line.strip() for line in lines if line.strip()]

    def _spawn(self) -> RunningProcess:
        log = self._directory / LOG
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC | os.O_NOFOLLOW
        output = os.open(log, flags, 0o600)
        try:
            process = start_daemon(
                self._reactor,
                self._command(),
                SYSTEM_ENVIRONMENT,
                self._directory,
                output=output,
                user=self._user(),
            )
        finally:
            os.close(output)
        process.write_pid_file(self._directory)
        return process


def package_user(name: str, title: str, packages: tuple[str, ...]) -> pwd.struct_passwd:
    """Return the system user that a database server's package creates.

    :param title: the server's name for the error, which suggests installing ``packages``.
    :raises MissingPackagesError: the package isn't installed.
    """
    if not user_exists(name):
        raise MissingPackagesError(title, packages)
    return pwd.getpwnam(name)


def create_server_directory(directory: Path, user: pwd.struct_passwd | None) -> None:
    """Create a database server's directory and ``data`` in it, deleting any existing data.

    The server's user can write only to the data directory, because ood trusts the other files, such
    as the PID file.
    """
    directory.mkdir(mode=0o711, parents=True, exist_ok=True)
    data = directory / DATA
    shutil.rmtree(data, ignore_errors=True)  # remains of an interrupted attempt
    data.mkdir(mode=0o700)
    if user is not None:
        os.chown(data, user.pw_uid, user.pw_gid)


def free_server_port(directory: Path, first: int) -> int:
    """Return a free port for a new database server, searching upwards from ``first``.

    :param directory: has a subdirectory named after each existing server's port. These ports are
        skipped, even if their servers are stopped.
    """
    ports = filter(port_is_free, range(first_port_to_try(first), 65536))
    return next(port for port in ports if not (directory / str(port)).exists())


def unused_port() -> int:
    """Return a port for a temporary server."""
    with socket.socket() as probe:
        probe.bind((LOOPBACK, 0))
        return int(probe.getsockname()[1])

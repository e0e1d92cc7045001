"""Programs that keep running while ood is replaced: etcd, keepalived and database servers."""

from __future__ import annotations

import os
import shutil
import signal
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from pwd import struct_passwd
from typing import Any

from twisted.internet.defer import Deferred, TimeoutError
from twisted.internet.interfaces import IReactorTime, IReadDescriptor
from twisted.internet.process import reapAllProcesses
from twisted.internet.protocol import ProcessProtocol
from twisted.python.failure import Failure
from zope.interface import implementer

from ood.common.atomic import PRIVATE_MODE
from ood.common.waiting import Waiters
from ood.errors import Remedy, StartupError

SYSTEM_PATH = ":/usr/local/sbin:/usr/sbin:/sbin"
"""Directories of system programs, which may be missing in PATH."""
STOP_SECONDS = 10.0
"""Time for a program to exit: etcd first transfers its leadership."""
PID_FILE = "pid"
"""Contains its pid and start time, which identify a process until the next boot."""
START_FIELD = 18
"""Index of the start time among the fields after the program's name and state, see proc(5)."""
ENDED = frozenset("ZXx")
"""States of processes that have exited but may not have been reaped."""


@implementer(IReadDescriptor)
class RunningProcess:
    """A handle for awaiting or stopping a process by pidfd, even if it isn't ood's child.

    :ivar running: whether it exists.
    """

    def __init__(self, reactor: Any, pid: int) -> None:
        self.pid = pid
        self.running = True
        self._waiters = Waiters()
        self._reactor = reactor
        self._descriptor = os.pidfd_open(pid)
        reactor.addReader(self)

    def fileno(self) -> int:
        """Return the pidfd, which becomes readable when the process ends."""
        return self._descriptor

    def logPrefix(self) -> str:
        return f"process {self.pid}"

    def doRead(self) -> None:
        """Record the end, and reap the process."""
        self.close()
        # Twisted must reap what it has spawned, or it refuses the next process with this pid.
        reapAllProcesses()
        with suppress(ChildProcessError):  # Twisted has reaped it, or it isn't a child
            os.waitpid(self.pid, 0)
        self._waiters.release()

    def close(self) -> None:
        """Stop watching the process."""
        self.running = False
        self._reactor.removeReader(self)
        os.close(self._descriptor)

    def connectionLost(self, reason: Failure) -> None:
        """Do nothing: the reactor is stopping, and the process keeps running."""

    def ended(self) -> Deferred[None]:
        """Fire when the process has exited."""
        return self._waiters.wait()

    def write_pid_file(self, directory: Path) -> None:
        """Record the process in ``directory``, for :func:`find_daemon`.

        The file is overwritten in place, which works on a full disk.

        :raises OSError: it failed, and the process is killed: nothing could find it to stop it.
        """
        flags = os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW
        try:
            known = f"{self.pid} {_start_time(self.pid)}\n".encode()
            with open(os.open(directory / PID_FILE, flags, PRIVATE_MODE), "wb") as file:
                file.write(known)
                file.truncate()
        except OSError:
            with suppress(ProcessLookupError):
                signal.pidfd_send_signal(self._descriptor, signal.SIGKILL)
            raise

    async def end(
        self,
        clock: IReactorTime,
        stop: signal.Signals = signal.SIGTERM,
        seconds: float = STOP_SECONDS,
        *,
        kill: bool = True,
    ) -> None:
        """Terminate the process, and with ``kill`` kill it after a timeout."""
        for number in (stop, signal.SIGKILL) if kill else (stop,):
            if self.running:
                with suppress(ProcessLookupError):  # it has exited, which the reactor will report
                    signal.pidfd_send_signal(self._descriptor, number)
                with suppress(TimeoutError):
                    await self.ended().addTimeout(seconds, clock)


def _start_time(pid: int) -> str:
    """Return a process's start time in the kernel's ticks, which a hardened service can read, too.

    :raises OSError: it doesn't exist, or is a zombie: in some containers, orphans are never reaped.
    """
    state, *fields = (
        Path(f"/proc/{pid}/stat").read_text("utf-8", "replace").rpartition(")")[2].split()
    )
    if state in ENDED:
        raise ProcessLookupError(pid)
    return fields[START_FIELD]


def find_daemon(reactor: Any, directory: Path) -> RunningProcess | None:
    """Return the process that an earlier ood recorded in ``directory``; None if it has exited."""
    try:
        number, began = (directory / PID_FILE).read_text("ascii").split()
        if _start_time(int(number)) == began:  # else the id has been reused
            return RunningProcess(reactor, int(number))
    except (OSError, ValueError):
        pass
    return None


class _Start(ProcessProtocol):
    """Opens the pidfd before Twisted can reap a program that exits at once."""

    transport: Any
    outcome: RunningProcess | OSError

    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor

    def connectionMade(self) -> None:
        try:
            self.outcome = RunningProcess(self._reactor, self.transport.pid)
        except OSError as error:  # Twisted would only log it
            self.outcome = error


def start_daemon(
    reactor: Any,
    command: Sequence[str],
    environment: Mapping[str, str],
    directory: Path,
    *,
    output: int | None = None,
    user: struct_passwd | None = None,
) -> RunningProcess:
    """Start a program in a new session, out of reach of signals sent to ood's session.

    :param output: descriptor for its output, which is discarded if None.
    :param user: its user; None: the service's.
    :raises StartupError: it can't be started.
    """
    setsid = shutil.which("setsid")
    if setsid is None:
        raise StartupError(
            "setsid is not installed", Remedy("install it", "apt install util-linux")
        )
    start = _Start(reactor)
    with open(os.devnull, "r+b") as nothing:
        written = nothing.fileno() if output is None else output
        reactor.spawnProcess(
            start,
            setsid,
            [setsid, *command],
            env=dict(environment),
            path=str(directory),
            uid=None if user is None else user.pw_uid,
            gid=None if user is None else user.pw_gid,
            childFDs={0: nothing.fileno(), 1: written, 2: written},
        )
    if isinstance(start.outcome, OSError):
        raise start.outcome
    return start.outcome

"""Runs Patroni, and kills a leader before its lease can expire, even if Patroni and ood hang.

::

    python -m ood.cluster.features.standby.watchdog FILE APP_USER USER COMMAND...

FILE's modification time is the deadline on the monotonic clock, or 0 unless this member leads.
When it passes, or Patroni exits, the watchdog kills PostgreSQL and the app's processes, and exits.
"""

from __future__ import annotations

import ctypes
import os
import pwd
import signal
import sys
import time
from contextlib import suppress

from ood.cluster.locks.fence import POLL_SECONDS, kill_all, session_processes

PR_SET_PDEATHSIG, PR_SET_CHILD_SUBREAPER = 1, 36
STOP_SECONDS = 40
"""Time for Patroni to stop PostgreSQL; less than ood allows the watchdog itself."""
STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)


def kill_app(user: str) -> None:
    """Kill every process of an app's user: workers, jobs, commands, and whatever they started."""
    try:
        wanted = b"\nUid:\t%d\t" % pwd.getpwnam(user).pw_uid
    except KeyError:
        return

    def matches(name: str) -> bool:
        with suppress(OSError), open(f"/proc/{name}/status", "rb") as file:
            status = file.read()
            return wanted in status and b"\nState:\tZ" not in status
        return False

    kill_all(
        lambda: {int(name) for name in os.listdir("/proc") if name.isdigit() and matches(name)}
    )


def _spawn(user: str, command: list[str]) -> int:
    account, prctl = pwd.getpwnam(user), ctypes.CDLL(None).prctl
    prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)  # PostgreSQL detaches itself from Patroni
    child = os.fork()
    if not child:
        os.setgroups([])
        os.setgid(account.pw_gid)
        os.setuid(account.pw_uid)
        prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
        os.execv(command[0], command)  # noqa: S606 - no shell
    return child


def _watch(path: str, patroni: int) -> str:
    """Wait until this member must stop serving; return why."""
    signals = {*STOP_SIGNALS, signal.SIGCHLD, signal.SIGALRM}
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    while not 0 < os.stat(path).st_mtime <= time.monotonic():
        while ended := os.waitpid(-1, os.WNOHANG)[0]:
            if ended == patroni:
                return "Patroni has exited"
        received = signal.sigtimedwait(signals, POLL_SECONDS)
        if received and received.si_signo == signal.SIGALRM:
            return "Patroni didn't stop in time"
        if received and received.si_signo in STOP_SIGNALS:
            os.kill(patroni, signal.SIGTERM)
            signal.alarm(STOP_SECONDS)
    return "the leader's lease wasn't renewed in time"


def main(path: str, app_user: str, user: str, *command: str) -> str:
    """Run Patroni to its end; return the reason, for the log."""
    patroni, leads = _spawn(user, [*command]), True
    try:
        return _watch(path, patroni)
    finally:
        with suppress(OSError):
            leads = os.stat(path).st_mtime > 0
            os.utime(path, (0, 0))  # first, or ood would replace the workers
        if leads:
            kill_app(app_user)
        kill_all(lambda: session_processes(os.getpid()) - {os.getpid()})


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))

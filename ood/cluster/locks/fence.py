"""Kills a command whose lock is about to expire, even if ood is dead or hangs.

It runs beside each such command as a separate program, so it imports almost nothing::

    python -I -S fence.py FILE PID

FILE's modification time is the deadline on the monotonic clock; changing it is atomic, and works on
a full disk. PID leads the command's session. The fence ends with the session, or with the file.
"""

import os
import select
import signal
import sys
import time
from collections.abc import Callable

POLL_SECONDS = 0.25
"""Interval of checks: the deadline moves closer if etcd reports the lock as expired."""
KILLS_MAX = 100
"""Rounds of SIGKILL: a process may fork meanwhile, or be blocked by a broken disk."""
KILL_PAUSE_SECONDS = 0.01


def session_processes(session: int) -> set[int]:
    """Return the living processes of a session, and their descendants."""
    found: set[int] = set()
    children: dict[int, list[int]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        try:
            with open(f"/proc/{name}/stat", "rb") as file:
                state, parent, _, leader, *_ = file.read().rpartition(b")")[2].split()
        except (OSError, ValueError):
            continue  # it has exited
        if state != b"Z":
            children.setdefault(int(parent), []).append(int(name))
            if session in (int(leader), int(name)):
                found.add(int(name))
    waiting = list(found)
    while waiting:
        descendants = children.pop(waiting.pop(), [])
        found.update(descendants)
        waiting += descendants
    return found


def kill_session(session: int) -> None:
    """Kill all processes of a Unix session, and their descendants."""
    kill_all(lambda: session_processes(session))


def kill_all(find: Callable[[], set[int]]) -> None:
    """Kill processes until ``find`` returns no more."""
    for _ in range(KILLS_MAX):
        processes = find()
        if not processes:
            return
        for pid in processes:
            try:  # noqa: SIM105 - contextlib takes longer to import than all of this
                os.kill(pid, signal.SIGKILL)
            except OSError:
                pass
        time.sleep(KILL_PAUSE_SECONDS)  # noqa: TID251 - this program does nothing else


def kill_at_deadline(path: str, session: int) -> None:
    """Watch a Unix session, and kill it when the deadline in the mtime of ``path`` passes.

    :raises FileNotFoundError: the lock was released.
    """
    try:
        leader = [os.pidfd_open(session)]
    except ProcessLookupError:
        leader = []
    while leader or session_processes(session):
        if time.monotonic() >= os.stat(path).st_mtime:
            kill_session(session)
            return
        if select.select(leader, [], [], POLL_SECONDS)[0]:
            leader = []


if __name__ == "__main__" and os.fork() == 0:  # no ood has to reap it, which may be a later one
    kill_at_deadline(sys.argv[1], int(sys.argv[2]))

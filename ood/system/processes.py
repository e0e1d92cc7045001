"""The system's processes: their relations and resources, and how to signal them."""

from __future__ import annotations

import os
import re
import signal
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from contextlib import AbstractContextManager, suppress
from pathlib import Path

import msgspec
import psutil

from ood.common import userfiles
from ood.common.cgroups import read_words

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
STAT_BYTES_MAX = 4096
"""Maximum size of a process's line in /proc: about 50 numbers and a short name."""
DEPTH_MAX = 64
"""Generations to follow upwards: more means that the table changed while it was read."""


class Process(msgspec.Struct, frozen=True):
    """The state of one process, as read from ``/proc/PID/stat``.

    :ivar started: the start time in ticks since boot, which reveals a reused process ID.
    :ivar reaped_cpu_seconds: the CPU time of its ended descendants that were waited for.
    :ivar name: name of its program, or the one it has chosen; the kernel keeps 15 characters.
    """

    pid: int
    parent: int
    session: int
    started: int
    cpu_seconds: float
    memory_bytes: int
    zombie: bool
    name: str = ""
    major_faults: int = 0
    reaped_cpu_seconds: float = 0.0


def read(pid: int) -> Process | None:
    """Read a process's state from /proc; return None if it doesn't exist."""
    try:
        descriptor = os.open(f"/proc/{pid}/stat", os.O_RDONLY | os.O_CLOEXEC)
        try:
            text = os.read(descriptor, STAT_BYTES_MAX)
        finally:
            os.close(descriptor)
    except OSError:
        return None
    end = text.rindex(b")")  # the name may contain spaces and brackets
    fields = text[end + 2 :].split()
    return Process(
        pid=pid,
        parent=int(fields[1]),
        session=int(fields[3]),
        started=int(fields[19]),
        cpu_seconds=(int(fields[11]) + int(fields[12])) / TICKS_PER_SECOND,
        reaped_cpu_seconds=(int(fields[13]) + int(fields[14])) / TICKS_PER_SECOND,
        memory_bytes=int(fields[21]) * PAGE_BYTES,
        major_faults=int(fields[9]),
        zombie=fields[0] in b"ZX",
        name=text[text.index(b"(") + 1 : end].decode("utf-8", "replace"),
    )


def is_alive(process: Process) -> bool:
    """Whether a process still exists and its id hasn't been reused."""
    now = read(process.pid)
    return now is not None and now.started == process.started and not now.zombie


def has_busy_thread(pid: int) -> bool:
    """Whether any thread of a process computes, or waits for a CPU or a disk; True if unknown."""
    try:
        stats = [(task / "stat").read_bytes() for task in Path(f"/proc/{pid}/task").iterdir()]
    except OSError:
        return True
    return not all(stat.rpartition(b")")[2].startswith((b" S", b" T")) for stat in stats)


def listening_ports(processes: Iterable[Process]) -> list[int]:
    """Return the TCP ports on which processes listen, as far as ood may see them."""
    return sorted(_ports(processes, psutil.CONN_LISTEN))


def connected_ports(processes: Iterable[Process]) -> set[int]:
    """Return the ports at the other end of the processes' TCP connections."""
    return _ports(processes, psutil.CONN_ESTABLISHED)


def _ports(processes: Iterable[Process], status: str) -> set[int]:
    pids = {process.pid for process in processes}
    try:
        with acting_as_owner(min(pids)):
            found = psutil.net_connections("tcp")
    except (psutil.Error, OSError, ValueError):
        return set()
    own = (one.raddr or one.laddr for one in found if one.status == status and one.pid in pids)
    return {address.port for address in own if address}


def acting_as_owner(pid: int) -> AbstractContextManager[None]:
    """Access files as a process's user: without CAP_SYS_PTRACE, root can't see its descriptors.

    :raises ValueError: the process is gone.
    """
    uid, gid = (int(status_field(pid, field)) for field in ("Uid", "Gid"))
    return userfiles.acting_as(userfiles.UserIdentity(uid, gid, ()))


def catches_signal(pid: int, signum: signal.Signals) -> bool:
    """Whether a process has a handler for a signal; without one the signal would end it."""
    caught = status_field(pid, "SigCgt")
    return bool(caught) and bool(int(caught, 16) >> (signum - 1) & 1)


def held_bytes(pid: int) -> int:
    """Return a process's use of memory and swap, without mapped files, which are reclaimable."""
    return (
        sum(int(status_field(pid, field) or 0) for field in ("RssAnon", "RssShmem", "VmSwap")) << 10
    )


def io_counters(pid: int) -> Counter[str]:
    """Return the fields of ``/proc/PID/io``, which include children that were waited for.

    :raises ValueError: the process is gone.
    """
    with acting_as_owner(pid):
        words = read_words(Path(f"/proc/{pid}/io"))
    return Counter({name[:-1]: int(n) for name, n in zip(words[::2], words[1::2], strict=True)})


def status_field(pid: int, field: str) -> str:
    """Return the first word of a field in ``/proc/PID/status``; empty if it is missing."""
    try:
        with open(f"/proc/{pid}/status", encoding="utf-8", errors="replace") as file:
            match = re.search(rf"^{field}:\s*(\S+)", file.read(), re.MULTILINE)
    except OSError:
        return ""
    return match[1] if match else ""


def environment(pid: int) -> dict[str, str]:
    """Return the initial environment of ``pid``; empty if it can't be read."""
    path = Path(f"/proc/{pid}/environ")
    try:
        try:
            content = path.read_bytes()
        except PermissionError:  # ood's unit lacks CAP_SYS_PTRACE, so only the owner may read it
            owner = path.stat()
            with userfiles.acting_as(userfiles.UserIdentity(owner.st_uid, owner.st_gid, ())):
                content = path.read_bytes()
    except OSError:
        return {}
    text = os.fsdecode(content)
    return dict(entry.split("=", 1) for entry in text.split("\0") if "=" in entry)


def read_table() -> dict[int, Process]:
    """Read all of the system's processes from /proc, by process id."""
    found = (read(int(name)) for name in os.listdir("/proc") if name.isdigit())
    return {process.pid: process for process in found if process is not None}


def any_in_use(ids: Collection[int]) -> bool:
    """Whether a process or a session may have one of these IDs; much faster than the table."""
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        try:
            if pid in ids or os.getsid(pid) in ids:
                return True
        except ProcessLookupError:
            continue
        except PermissionError:  # a security module hides its session
            return True
    return False


def belongs_to_tree(pid: int, root: int) -> bool:
    """Whether ``pid`` is in the session of ``root``, or descends from it."""
    for _ in range(DEPTH_MAX):
        process = read(pid)
        if process is None:
            return False
        if root in (process.pid, process.session):
            return True
        pid = process.parent
        if pid <= 1:
            return False
    return False


class ProcessGraph:
    """Parent and session relations in a process table."""

    def __init__(self, processes: Mapping[int, Process]) -> None:
        self.table = processes
        self._children: dict[int, list[Process]] = {}
        self._sessions: dict[int, list[Process]] = {}
        for process in processes.values():
            self._children.setdefault(process.parent, []).append(process)
            self._sessions.setdefault(process.session, []).append(process)

    def family(self, roots: Iterable[int]) -> list[Process]:
        """Return ``roots``, their descendants, and all processes in their sessions."""
        pending: list[Process] = []
        for root in roots:
            pending += self._sessions.get(root, ())
            if root in self.table:
                pending.append(self.table[root])
        found: dict[int, Process] = {}
        while pending:
            process = pending.pop()
            if process.pid not in found:
                found[process.pid] = process
                pending += self._children.get(process.pid, ())
        return [process for process in found.values() if not process.zombie]


def family(processes: Mapping[int, Process], roots: Collection[int]) -> list[Process]:
    """Return ``roots``, their descendants, and all processes in their sessions.

    To query one table repeatedly, use :class:`ProcessGraph`.
    """
    return ProcessGraph(processes).family(roots)


def send_signal(processes: Iterable[Process], signum: signal.Signals) -> None:
    """Signal the ``processes`` whose ids haven't been reused."""
    for process in processes:
        now = read(process.pid)
        if now is not None and now.started == process.started:
            with suppress(ProcessLookupError, PermissionError):
                os.kill(process.pid, signum)


def current_boot_id() -> str:
    """Return an ID that changes whenever the machine, or its container, restarts."""
    first = read(1)
    return f"{BOOT_ID.read_text('ascii').strip()} {first.started if first else ''}"

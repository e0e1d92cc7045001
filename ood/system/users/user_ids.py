"""Chooses the ID of an app's user and group, and finds the processes that run with it.

IDs are a namespace that the whole machine shares. Containers use some that the host's user database
doesn't list, and files keep theirs after the user is gone. So the next free system ID isn't safe.
"""

from __future__ import annotations

import grp
import os
import pwd
import random
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from ood.common.cgroups import UNIT
from ood.system import processes
from ood.system.processes import Process

WIDE_IDS = range(0x7000_0000, 0x7FFE_0000)
"""IDs above those of people, packages, container images, subordinate users and systemd.

There are so many that a random one is also new to disks and backups from other machines.
"""
NARROW_IDS = range(34_000, 50_000)
"""IDs for busybox, which refuses large ones, and for containers that have only 65,536."""
TRIES_MAX = 1000
"""Random IDs to try; all of them are taken only if the range is as good as full."""
RECORD = Path("/var/lib/ood-user-ids")
"""Every ID that an app ever had. It is outside the state directory: all services share it, and a
purge keeps it.
"""

_UNIT_SUBGROUP = re.compile(rf"(/{re.escape(UNIT.name)})/.*")


def reserve_id(ids: range, record: Path = RECORD) -> int | None:
    """Record and return an ID that no user, group, process or former app has.

    Return None if no unused ID is found.

    :param ids: the range from which to pick at random.
    :param record: the file that lists every ID ever given to an app.
    :raises OSError: the record can't be written.
    """
    taken = recorded_ids(record) | _running_ids()
    for candidate in random.sample(ids, min(len(ids), TRIES_MAX)):
        if candidate not in taken and not _has_name(candidate):
            with record.open("a", encoding="ascii") as file:
                file.write(f"\n{candidate}")  # a line that a full disk cut short stays separate
                file.flush()
                os.fsync(file.fileno())
            return candidate
    return None


def recorded_ids(record: Path = RECORD) -> set[int]:
    """Return every user ID that ood has ever given to an app on this machine."""
    try:
        return {int(word) for word in record.read_bytes().split() if word.isdigit()}
    except FileNotFoundError:
        return set()


def usable_ids(*, busybox: bool) -> range:
    """Return the range for new user IDs that this machine's tools and namespace allow.

    :param busybox: whether users are created with BusyBox, which refuses large IDs.
    """
    wide = not busybox and all(_is_mapped(WIDE_IDS, kind) for kind in ("uid", "gid"))
    return WIDE_IDS if wide else NARROW_IDS


def own_processes(uid: int) -> list[Process]:
    """Return the processes of ``uid`` that come from this service, not from a container.

    They share its PID namespace and control group, or descend from one that does, as a browser's
    sandbox does.
    """
    table, here = processes.read_table(), _place(os.getpid())
    same_user = {pid for pid in table if processes.status_field(pid, "Uid") == str(uid)}
    roots = [pid for pid in same_user if _place(pid) == here]
    return [process for process in processes.family(table, roots) if process.pid in same_user]


def _is_mapped(ids: range, kind: str) -> bool:
    try:
        lines = Path(f"/proc/self/{kind}_map").read_text("ascii").splitlines()
    except FileNotFoundError:  # a kernel without user namespaces
        return True
    extents = (map(int, line.split()) for line in lines)
    return any(first <= ids.start and ids.stop <= first + count for first, _, count in extents)


def _has_name(number: int) -> bool:
    for look_up in (pwd.getpwuid, grp.getgrgid):
        with suppress(KeyError):
            look_up(number)
            return True
    return False


def _running_ids() -> set[int]:
    """Return the real, effective, saved, file system and supplementary IDs of all processes."""
    return {
        int(word)
        for name in os.listdir("/proc")
        if name.isdigit()
        for word in _status_words(int(name), "Uid", "Gid", "Groups")
    }


def _place(pid: int) -> tuple[int, str]:
    """Return the depth of a process's PID namespace, and its control groups down to ood's unit.

    The links in ``/proc/PID/ns`` would need a capability that the unit doesn't have.
    """
    depth = len(list(_status_words(pid, "NSpid")))
    return depth, _UNIT_SUBGROUP.sub(r"\1", _proc_text(pid, "cgroup"))


def _status_words(pid: int, *fields: str) -> Iterator[str]:
    for line in _proc_text(pid, "status").split("\n"):
        field, _, words = line.partition(":")
        if field in fields:
            yield from words.split()


def _proc_text(pid: int, name: str) -> str:
    try:
        return Path(f"/proc/{pid}/{name}").read_bytes().decode("utf-8", "replace")
    except OSError:  # the process has exited
        return ""

"""Control groups of tests, which outlive neither their test nor an interrupted run."""

from __future__ import annotations

import fcntl
import os
import re
import secrets
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests.support.ood import wait_until

ROOT = Path("/sys/fs/cgroup")
OWN = Path("/proc/self/cgroup")
PREFIX = "ood-test-group-"


def systemd_groups() -> list[Path]:
    """Return this process's control group in each hierarchy that systemd manages."""
    found = []
    for line in OWN.read_text().splitlines():
        _, controllers, own = line.split(":", 2)
        names = {"": ("unified", "."), "name=systemd": ("systemd",)}.get(controllers, ())
        places = (ROOT / name / own.lstrip("/") for name in names)
        found += [one for one in places if (one / "cgroup.procs").exists()][:1]
    return found


@contextmanager
def private_groups(*parents: Path) -> Iterator[list[Path]]:
    """Create a group in each parent, and remove them with their processes.

    A lock on a group shows that its test lives. All have one name, because systemd assumes so.
    """
    name = PREFIX + secrets.token_hex(4)
    with ExitStack() as stack:
        for parent in parents:
            _remove_abandoned(parent)
            with _locked(parent):
                (parent / name).mkdir()
                stack.enter_context(_locked(parent / name))
            stack.callback(_remove, parent / name)
        yield [parent / name for parent in parents]


def remove_abandoned_groups() -> None:
    for parent in (*systemd_groups(), ROOT / "memory"):
        if os.access(parent, os.W_OK):
            _remove_abandoned(parent)


def _remove_abandoned(parent: Path) -> None:
    with _locked(parent):
        for group in parent.glob(f"{PREFIX}*"):
            with suppress(BlockingIOError, FileNotFoundError), _locked(group, fcntl.LOCK_NB):
                _remove(group)


@contextmanager
def _locked(directory: Path, flags: int = 0) -> Iterator[None]:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | flags)
        yield
    finally:
        os.close(descriptor)


def _remove(group: Path) -> None:
    def is_removed() -> bool:
        for path, _, _ in os.walk(group, topdown=False):
            with suppress(OSError):  # a process or group has just gone, or is yet to go
                # Processes of other PID namespaces are listed as 0.
                for pid in filter(None, map(int, Path(path, "cgroup.procs").read_text().split())):
                    os.kill(pid, signal.SIGKILL)
                os.rmdir(path)
        return not group.exists()

    wait_until(is_removed, f"{group} is removed")


@contextmanager
def memory_limit(count: int) -> Iterator[Path]:
    """Create a group with a memory limit, in cgroup v1 or v2; yield its list of processes.

    In v2 the group must be below the tests' own: OOM kills in other groups are not counted there.

    :raises SkipTest: no such group can be created here.
    """
    found = re.search(r"^0::/(.*)$", OWN.read_text(), re.MULTILINE) if OWN.exists() else None
    for parent, limit, swap, swap_count in (
        (ROOT / "memory", "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", count),
        (ROOT / (found[1] if found else ""), "memory.max", "memory.swap.max", 0),
    ):
        if not os.access(parent / "cgroup.procs", os.W_OK):
            continue
        with private_groups(parent) as (group,):
            if (group / limit).exists():
                (group / limit).write_text(str(count))
                with suppress(OSError):  # a kernel without swap accounting
                    (group / swap).write_text(str(swap_count))
                yield group / "cgroup.procs"
                return
    raise SkipTest("no control group for memory can be made here")

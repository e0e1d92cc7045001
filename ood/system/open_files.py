"""Asks the kernel which files and connections processes have open. All of this blocks."""

from __future__ import annotations

import os
import stat
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

from ood.system.processes import acting_as_owner

T = TypeVar("T")


def writable_files(pids: Iterable[int]) -> dict[str, int]:
    """Return the regular files that processes have open for writing, with the flags of ``open``."""

    def describe(link: Path) -> tuple[str, int] | None:
        path = os.readlink(link)
        if not (path.startswith("/") and link.lstat().st_mode & stat.S_IWUSR):
            return None
        status = link.stat()
        words = (link.parent.with_name("fdinfo") / link.name).read_bytes().split()
        flags = int(words[words.index(b"flags:") + 1], 8)
        return (path, flags) if stat.S_ISREG(status.st_mode) and status.st_nlink else None

    return dict(filter(None, _map_descriptors(pids, describe)))


def written_files(pids: Iterable[int]) -> list[tuple[str, os.stat_result]]:
    """Return the path and status of the regular files that processes have open for writing."""

    def describe(link: Path) -> tuple[str, os.stat_result] | None:
        status = link.stat()
        is_written = stat.S_ISREG(status.st_mode) and link.lstat().st_mode & stat.S_IWUSR
        return (os.readlink(link), status) if is_written else None

    return [*filter(None, _map_descriptors(pids, describe))]


def deleted_files(pids: Iterable[int]) -> list[os.stat_result]:
    """Return the deleted files that still take space, because processes have them open."""
    found = _map_descriptors(pids, Path.stat)
    deleted = (status for status in found if stat.S_ISREG(status.st_mode) and not status.st_nlink)
    return list({(status.st_dev, status.st_ino): status for status in deleted}.values())


def is_connected_to(pids: Iterable[int], ports: Collection[int]) -> bool:
    """Whether a process has a TCP connection to one of these ports, on any host."""
    sockets, suffixes = set[str](), tuple(f":{port:04X}" for port in ports)
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        with suppress(OSError), open(table, encoding="ascii") as lines:
            rows = map(str.split, lines)
            sockets.update(f"socket:[{row[9]}]" for row in rows if row[2].endswith(suffixes))
    return bool(sockets) and not sockets.isdisjoint(_map_descriptors(pids, os.readlink))


def descriptor_usage(pids: Iterable[int]) -> dict[int, tuple[int, int]]:
    """Return the number of each process's descriptors, and its limit."""
    usage = {}
    for pid in pids:
        with suppress(OSError, ValueError, IndexError), acting_as_owner(pid):  # it may have ended
            limits = Path(f"/proc/{pid}/limits").read_bytes().partition(b"Max open files")[2]
            directory = f"/proc/{pid}/fd"
            count = os.stat(directory).st_size or len(os.listdir(directory))  # 0 before Linux 6.2
            usage[pid] = count, int(limits.split()[0])
    return usage


def commonest_target(pid: int) -> str:
    """Describe what most of a process's descriptors refer to; empty if nothing stands out."""
    targets = _map_descriptors([pid], os.readlink)
    counts = Counter(f"for {path}" for path in targets if path.startswith("/"))
    counts.update(f"in {os.path.dirname(path)}" for path in targets if path.startswith("/"))
    counts.update(f"{name.split(':')[0]}s" for name in targets if name.startswith(("sock", "pipe")))
    found = next((text for text, count in counts.items() if 2 * count > len(targets)), "")
    return found.encode(errors="replace").decode()


def _map_descriptors(pids: Iterable[int], describe: Callable[[Path], T]) -> list[T]:
    found = []
    for pid in pids:
        with suppress(OSError, ValueError), acting_as_owner(pid):  # it may have ended
            for link in Path(f"/proc/{pid}/fd").iterdir():
                with suppress(OSError):  # it was closed
                    found.append(describe(link))
    return found

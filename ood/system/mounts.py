"""Finds other file systems among an app's files, which ood must neither replace nor remove."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

import psutil

FSTAB = Path("/etc/fstab")
REMOTE_TYPES = ("nfs", "cifs", "smb", "ceph", "fuse", "autofs")


def mounts_below(directory: str | Path) -> list[str]:
    """Return the mount points inside a directory, including bind mounts from the same disk."""
    top = os.path.join(os.path.realpath(directory), "")
    points = (disk.mountpoint for disk in psutil.disk_partitions(all=True))
    return sorted({point for point in points if point.startswith(top)})


def missing_mounts(directory: str) -> list[str]:
    """Return the mount points in fstab, at or below ``directory``, that aren't mounted."""
    top, expected = f"{os.path.realpath(directory)}/", set()
    with suppress(OSError):
        for line in os.fsdecode(FSTAB.read_bytes()).splitlines():
            match line.partition("#")[0].split():
                case [_, place, _, options, *_] if "noauto" not in options.split(","):
                    if place.startswith("/"):
                        expected.add(os.path.realpath(place.replace(r"\040", " ")))
    inside = {point for point in expected if f"{point}/".startswith(top)}
    return sorted(inside - {*mounts_below(Path(top).parent)}) if inside else []


def remote_mounts() -> list[str]:
    """Return the mount points at which any access may hang while a server is down."""
    disks = psutil.disk_partitions(all=True)
    return [disk.mountpoint for disk in disks if disk.fstype.startswith(REMOTE_TYPES)]

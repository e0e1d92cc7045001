"""Finds other file systems among a site's files, which ood must neither replace nor remove."""

from __future__ import annotations

import os
from pathlib import Path

import psutil


def mounts_below(directory: str | Path) -> list[str]:
    """Return the mount points inside a directory, including bind mounts from the same disk."""
    top = f"{os.path.realpath(directory)}/"
    points = (disk.mountpoint for disk in psutil.disk_partitions(all=True))
    return sorted({point for point in points if point.startswith(top)})

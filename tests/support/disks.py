"""A simulated machine's own disk, which also holds its ``/etc`` and so its system users."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

DISK_BYTES = 4 << 30
"""Limit of a disk, which is in memory. A test uses a few hundred MB."""
NEW_DISK = """
mount -t tmpfs -o size="$2",mode=755 disk "$1"
cp -aT /etc "$1/etc" || cp -aT /etc "$1/etc" || cp -aT /etc "$1/etc" # useradd's files come and go
(cd "$1/etc" && rm -f ./*.lock && sed -i /^ood-/d passwd shadow group gshadow) # of other tests
mount --bind "$1/etc" /etc
"""
OLD_DISK = 'umount --lazy /etc "$1"'
RESIZE = 'mount -o remount,size="$2" "$1"'


class Disk:
    """A file system that only one machine sees. It outlasts a reboot.

    :ivar path: its mount point on the machine.
    :param pid: a process in the machine's mount namespace.
    """

    def __init__(self, path: Path, pid: int) -> None:
        path.mkdir(exist_ok=True)
        self.path = path
        self._pid = pid
        self._mounted = False

    def format(self) -> None:
        """Start with an empty disk and the host's users; the machine must be off."""
        if self._mounted:
            self._mount(OLD_DISK)
        self._mount(NEW_DISK, DISK_BYTES)
        self._mounted = True

    @contextmanager
    def full(self, room_bytes: int) -> Iterator[None]:
        """Shrink the disk for the block, so that only ``room_bytes`` are free."""
        try:
            while True:
                try:
                    self._mount(RESIZE, self._used() + room_bytes)
                    break
                except subprocess.CalledProcessError:  # more was written since the measurement
                    room_bytes += os.sysconf("SC_PAGE_SIZE")
            yield
        finally:
            self._mount(RESIZE, DISK_BYTES)

    def _used(self) -> int:
        return shutil.disk_usage(f"/proc/{self._pid}/root{self.path}").used

    def _mount(self, script: str, size: int = 0) -> None:
        enter = ["nsenter", f"--target={self._pid}", "--mount"]
        command = [*enter, "sh", "-ec", script, "sh", str(self.path), str(size)]
        subprocess.run(command, check=True, capture_output=True)

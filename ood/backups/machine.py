"""Tells this machine from the others that share a backup repository."""

from __future__ import annotations

import hashlib
import os
import secrets
from contextlib import suppress
from functools import cached_property
from pathlib import Path

import msgspec

from ood.backups.core.restic_snapshots import BackupOrigin
from ood.common.recordfile import RecordFile

SYSTEM_IDS = (Path("/etc/machine-id"), Path("/sys/class/dmi/id/product_uuid"))
"""Files that differ on a machine with a copy of the state directory, or of the whole disk."""
ID_DIGITS = 10
"""Length of the ID: 40 bits keep thousands of machines apart, and can be typed."""
PROCESSES_KEPT = 8
"""Number of restic processes to remember; a lock is found by the next command but a few."""


class MachineRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The stored state that identifies this machine and its locks in a backup repository.

    :ivar seed: a random value from which the machine's ID is derived; it is never backed up.
    :ivar processes: the PIDs of recent restic processes, which may have left a lock.
    """

    seed: str = ""
    processes: tuple[int, ...] = ()


class MachineIdentity:
    """Identifies this machine and its restic processes in a shared backup repository.

    :param path: the file that stores the :class:`MachineRecord`.
    """

    def __init__(self, path: Path) -> None:
        self._file = RecordFile(path, MachineRecord)

    @property
    def origin(self) -> BackupOrigin:
        return BackupOrigin(os.uname().nodename, self._id)

    @cached_property
    def _id(self) -> str:
        if not self._file.record.seed:
            self._file.change(seed=secrets.token_hex())
        digest = hashlib.sha256(self._file.record.seed.encode())
        for path in SYSTEM_IDS:
            with suppress(OSError):
                digest.update(path.read_bytes())
        return digest.hexdigest()[:ID_DIGITS]

    def note_process(self, pid: int) -> None:
        self._file.change(processes=(*self._file.record.processes, pid)[-PROCESSES_KEPT:])

    def has_started(self, pid: int) -> bool:
        return pid in self._file.record.processes

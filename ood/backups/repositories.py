"""Opens and initializes restic repositories, stores their keys, and watches their disk space."""

from __future__ import annotations

import base64
import os
import re
import secrets
from collections.abc import Coroutine, Iterator
from contextlib import suppress
from pathlib import Path
from shlex import quote
from typing import Any, TypeVar

from twisted.internet.interfaces import IReactorProcess, IReactorTime

from ood.backups.errors import KeyNeededError, NoRepositoryError, NoRoomError, WrongKeyError
from ood.backups.restic import Restic
from ood.common.atomic import remedy, replace_file, room_bytes
from ood.common.clock import watched
from ood.common.paths import BACKUPS_DIRECTORY, recovery_key
from ood.errors import OodError
from ood.model.backups import is_elsewhere

KEY_BYTES = 20
"""Length of a recovery key: 160 random bits."""
_GENERATED_KEY = re.compile(r"[A-Z2-7]{32}")
CHECK_SECONDS = 0.5
"""Interval between free-space checks: a fast disk writes a few GB/s; the reserve is several GB."""

SITES_SHARE, SITES_BYTES_MAX = 0.2, 5 << 30
"""Free space that backups leave on a disk with sites, which may grow."""

T = TypeVar("T")


class DiskSpace:
    """Reserves disk space for the sites during a backup.

    :param scratch: directory for temporary copies of sites.
    :param place: directory of the backups; None if they are remote, or aren't written.
    """

    def __init__(self, clock: IReactorTime, scratch: Path, place: Path | None) -> None:
        self._clock = clock
        self._scratch = scratch
        self._place = place

    def _available(self) -> Iterator[tuple[Path, float]]:
        """Yield each directory with the number of bytes that may still be written to it."""
        yield self._scratch, room_bytes(os.statvfs(self._scratch))
        if self._place is not None:
            disk = os.statvfs(self._place)
            kept = 0.0
            if os.stat(self._place).st_dev == os.stat(self._scratch).st_dev:
                kept = min(disk.f_blocks * disk.f_frsize * SITES_SHARE, SITES_BYTES_MAX)
            yield self._place, min(room_bytes(disk), disk.f_bavail * disk.f_frsize - kept)

    def check(self, size: int = 0) -> None:
        """:param size: number of bytes to write.
        :raises NoRoomError: there isn't enough space for it.
        """
        for directory, free in self._available():
            if free < size:
                raise NoRoomError(
                    f"the disk of {directory} has too little space for a backup: "
                    f"{_readable(max(free, 0))} besides the reserve for the sites",
                    "free some space there, or keep backups elsewhere: ood backup --to PLACE",
                )

    async def watch(self, work: Coroutine[Any, Any, T]) -> T:
        """Run ``work``, but cancel it when the space runs low.

        :raises NoRoomError: it was cancelled.
        """
        return await watched(self._clock, CHECK_SECONDS, self.check, work)


def _readable(size: float) -> str:
    return f"{size / 1e9:.1f} GB" if size >= 1e9 else f"{size / 1e6:.0f} MB"


def new_key() -> str:
    """Return a key that is easy to read out and type."""
    return _grouped(base64.b32encode(secrets.token_bytes(KEY_BYTES)).decode())


def as_key(typed: str) -> str:
    """Normalize a typed key, which may lack hyphens or have lower case.

    Keys that ood hasn't generated stay unchanged.
    """
    plain = re.sub(r"[\s-]", "", typed).upper()
    return _grouped(plain) if _GENERATED_KEY.fullmatch(plain) else typed.strip()


def _grouped(plain: str) -> str:
    return "-".join(plain[at : at + 4] for at in range(0, len(plain), 4))


class Repositories:
    """:param home: ood's home."""

    def __init__(self, reactor: IReactorProcess, clock: IReactorTime, home: Path) -> None:
        self._reactor = reactor
        self._clock = clock
        self._home = home
        self.directory = home / BACKUPS_DIRECTORY
        self.scratch = self.directory / "work"

    def key(self, place: str) -> str:
        """Return the known key for a place; empty if there is none."""
        with suppress(OSError):
            return recovery_key(self._home, place).read_text(encoding="utf-8").strip()
        return ""

    async def open(self, place: str, key: str = "") -> Restic:
        """Return the repository at a place.

        :param key: the recovery key, which is stored if correct; empty to use the stored key.
        :raises OodError: there are no backups, or the key is missing or wrong.
        """
        if not is_elsewhere(place) and not (Path(place) / "config").exists():
            hint = f"is its disk mounted? To start over there: ood backup --to {quote(place)}"
            raise NoRepositoryError(f"there are no backups in {place}", hint)
        file = recovery_key(self._home, place)
        if key and as_key(key) != self.key(place):
            tried = file.with_name(f"{file.name}.tried")
            _write(tried, as_key(key))
            try:
                await self._restic(place, tried).query("cat", "config")
                tried.replace(file)
            finally:
                tried.unlink(missing_ok=True)
        elif not self.key(place):
            raise KeyNeededError(
                f"the backups in {place} need their recovery key",
                "ood backup key shows it on the machine that made them",
            )
        return self._restic(place, file)

    async def open_or_create(self, place: str, key: str = "", *, before: str = "") -> Restic:
        """Return the repository at a place, which is initialized if necessary.

        :param before: the previous place, whose key is reused.
        :raises OodError: the place can't be used, or the key is missing or wrong.
        """
        if not is_elsewhere(place):
            _make(Path(place))
        known = key or self.key(place)
        wanted = known or self.key(before) or new_key()
        try:
            restic = await self.open(place, wanted)
            await restic.query("cat", "config")
        except WrongKeyError as error:
            if known:
                raise
            hint = "give their key with --key-file, or choose another directory"
            raise KeyNeededError(f"there are already other backups in {place}", hint) from error
        except NoRepositoryError:
            file = recovery_key(self._home, place)
            _write(file, as_key(wanted))
            restic = self._restic(place, file)
            await restic.create()
        return restic

    def _restic(self, place: str, key: Path) -> Restic:
        return Restic(self._reactor, self._clock, place, key, self.directory / "cache")

    def disk_space(self, place: str = "") -> DiskSpace:
        """Return the limits for temporary files, and for a place on this machine."""
        _make(self.scratch)
        here = Path(place) if place and not is_elsewhere(place) else None
        return DiskSpace(self._clock, self.scratch, here)


def _make(directory: Path) -> None:
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise _unusable(directory, error) from None


def _write(file: Path, key: str) -> None:
    _make(file.parent)
    try:
        replace_file(file, f"{key}\n".encode())
    except OSError as error:
        raise _unusable(file, error) from None


def _unusable(path: Path, error: OSError) -> OodError:
    hint = remedy(error, "specify a location that ood can write to: ood backup --to PLACE")
    return OodError(f"can't write {path}: {error.strerror}", hint)

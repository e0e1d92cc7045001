"""Opens and initializes restic repositories, and stores their keys."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from shlex import quote

from twisted.internet.interfaces import IReactorProcess, IReactorTime

from ood.backups.core.keys import KEY_BYTES, find_key, spell_key
from ood.backups.disks import DiskSpace, Mounts
from ood.backups.errors import KeyNeededError, NoRepositoryError, WrongKeyError
from ood.backups.machine import ThisMachine
from ood.backups.restic import Restic
from ood.common.atomic import remedy, replace_file
from ood.common.background import InThread
from ood.common.paths import BACKUPS_DIRECTORY, recovery_key
from ood.errors import OodError
from ood.model.apps.former_names import Rename
from ood.model.data.backups import is_elsewhere


class Repositories:
    """:param home: ood's home."""

    def __init__(
        self,
        reactor: IReactorProcess,
        clock: IReactorTime,
        home: Path,
        in_thread: InThread,
        renames: Callable[[], Sequence[Rename]] = tuple,
    ) -> None:
        self.renames = renames
        self._reactor = reactor
        self._clock = clock
        self._home = home
        self._mounts = Mounts(clock, in_thread)
        self.directory = home / BACKUPS_DIRECTORY
        self.scratch = self.directory / "work"
        self.machine = ThisMachine(self.directory / "machine.json")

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
        config = Path(place) / "config"
        if not is_elsewhere(place) and not await self._mounts.access(Path(place), config.exists):
            hint = f"is its disk mounted? To start over there: ood backup --to {quote(place)}"
            if not (key or self.key(place)):  # this server has never had backups there
                hint = "check the path, or create the first backup: ood backup"
            raise NoRepositoryError(f"there are no backups in {place}", hint)
        file = recovery_key(self._home, place)
        if key and find_key(key) != self.key(place):
            tried = file.with_name(f"{file.name}.tried")
            _write(tried, find_key(key))
            try:
                await self._restic(place, tried).query("cat", "config")
                tried.replace(file)
            finally:
                tried.unlink(missing_ok=True)
        elif not self.key(place):
            raise KeyNeededError(
                f"the backups in {place} need their recovery key",
                "to show the key, run this on the server that created the backups: ood backup key",
            )
        return self._restic(place, file)

    async def open_or_create(self, place: str, key: str = "", *, before: str = "") -> Restic:
        """Return the repository at a place, which is initialized if necessary.

        :param before: the previous place, whose key is reused.
        :raises OodError: the place can't be used, or the key is missing or wrong.
        """
        if not is_elsewhere(place):
            await self._mounts.access(Path(place), partial(_make, Path(place)))
        known = key or self.key(place)
        wanted = known or self.key(before) or spell_key(secrets.token_bytes(KEY_BYTES))
        try:
            restic = await self.open(place, wanted)
            await restic.query("cat", "config")
        except WrongKeyError as error:
            if known:
                raise
            hint = "pass their recovery key with --key-file, or choose another directory"
            raise KeyNeededError(f"there are already other backups in {place}", hint) from error
        except NoRepositoryError:
            file = recovery_key(self._home, place)
            _write(file, find_key(wanted))
            restic = self._restic(place, file)
            await restic.create()
        return restic

    def _restic(self, place: str, key: Path) -> Restic:
        cache = self.directory / "cache"
        return Restic(
            self._reactor,
            self._clock,
            place,
            key=key,
            cache=cache,
            machine=self.machine,
            renames=self.renames(),
        )

    def disk_space(self, place: str = "", target: Path | None = None) -> DiskSpace:
        """Return the limits for temporary files or ``target``, and for a place on this machine."""
        _make(self.scratch)
        here = Path(place) if place and not is_elsewhere(place) else None
        return DiskSpace(self._clock, self._mounts, target or self.scratch, here)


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
    hint = remedy(error, "specify a location that ood can write to: ood backup --to REPOSITORY")
    return OodError(f"can't write {path}: {error.strerror}", hint)

"""Opens and initializes restic repositories, and stores their keys."""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from shlex import quote

import msgspec
from twisted.internet.interfaces import IReactorProcess, IReactorTime

from ood import actions
from ood.backups.core.keys import KEY_BYTES, format_recovery_key, parse_recovery_key
from ood.backups.diagnosis import SHOW_KEY
from ood.backups.disks import DiskReserve, TimedDiskAccess
from ood.backups.errors import KeyNeededError, NoRepositoryError, WrongKeyError
from ood.backups.machine import MachineIdentity
from ood.backups.rest_server import REST, refuses_deletions
from ood.backups.restic import Restic
from ood.common.atomic import replace_file, sync_directory, write_error_remedy
from ood.common.background import InThread
from ood.common.paths import BACKUPS_DIRECTORY, default_backup_location, recovery_key_path
from ood.common.recordfile import RecordFile
from ood.errors import Hint, LossyRemedy, OodError, Remedy
from ood.model.apps.former_names import Rename
from ood.model.data.backups import OFF, is_remote_repository
from ood.system.accounts import find_account


class _Addresses(msgspec.Struct, frozen=True):
    """The repositories that this server has had a key for; a key's file has only a hash."""

    repositories: frozenset[str] = frozenset()


class Repositories:
    """Opens and creates backup repositories, and stores their recovery keys.

    :param home: the state directory.
    :param renames: returns this machine's renames of apps, oldest first.
    """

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
        self._in_thread = in_thread
        self._mounts = TimedDiskAccess(clock, in_thread)
        self.directory = home / BACKUPS_DIRECTORY
        self.scratch = self.directory / "work"
        self.machine = MachineIdentity(self.directory / "machine.json")
        self._addresses = RecordFile(self.directory / "repositories.json", _Addresses)

    def known(self, *own: str) -> tuple[list[str], list[Path]]:
        """Return the repositories that this server has a key for, and any other keys' files.

        :param own: repositories that an earlier ood may have used without recording them.
        """
        default = str(default_backup_location(self._home))
        named = dict.fromkeys((*own, default, *sorted(self._addresses.record.repositories)))
        files = {
            name: recovery_key_path(self._home, name) for name in named if name not in {"", OFF}
        }
        others = {*self.directory.glob(f"keys/{'?' * 16}")}.difference(files.values())
        return [name for name, file in files.items() if file.exists()], sorted(others)

    def _record(self, repository: str) -> None:
        self._addresses.change(repositories=self._addresses.record.repositories | {repository})

    def key(self, repository: str) -> str:
        """Return the known key for a repository; empty if there is none."""
        with suppress(OSError):
            return recovery_key_path(self._home, repository).read_text(encoding="utf-8").strip()
        return ""

    def remember_key(self, repository: str, key: str) -> None:
        """Store another member's key for a repository, unless one is known."""
        if not self.key(repository):
            _write(recovery_key_path(self._home, repository), key)
        self._record(repository)

    def _keep_former_key(self, repository: str, new: str) -> None:
        """Set aside a key before it is replaced: its repository may only have moved."""
        if (key := self.key(repository)) not in {"", new}:
            file, digest = recovery_key_path(self._home, repository), hashlib.sha256(key.encode())
            _write(file.with_name(f"{file.name}.former-{digest.hexdigest()[:8]}"), key)

    @property
    def user_home(self) -> Path:
        """The home of ood's user, with this server's own credentials."""
        return Path(find_account(None, None).home)

    def credentials_copy(self, repository: str) -> Path:
        """Return the directory for another member's credentials, which are used if it exists."""
        return self.directory / "credentials" / recovery_key_path(self._home, repository).name

    def _copy_in_use(self, repository: str) -> Path | None:
        return copy if (copy := self.credentials_copy(repository)).exists() else None

    async def test_own_credentials(self, repository: str) -> None:
        """Open a repository without another member's credentials, or raise the reason."""
        key = recovery_key_path(self._home, repository)
        await self._restic(repository, key, own=True).query("cat", "config")

    async def open(self, repository: str, key: str = "") -> Restic:
        """Open a backup repository.

        :param key: the recovery key, which is stored if correct; empty to use the stored key.
        :raises OodError: there are no backups, or the key is missing or wrong.
        """
        config = Path(repository) / "config"
        if not is_remote_repository(repository) and not await self._mounts.access(
            Path(repository), config.exists
        ):
            hint: Hint = (
                "is its disk mounted?",
                LossyRemedy(
                    "to start over there, without the earlier backups",
                    f"ood backup --to {quote(repository)}",
                ),
            )
            if not (key or self.key(repository)):  # this server has never had backups there
                hint = Remedy("check the path, or create the first backup", actions.back_up())
            raise NoRepositoryError(f"there are no backups in {repository}", hint)
        file = recovery_key_path(self._home, repository)
        if key and parse_recovery_key(key) != self.key(repository):
            tried = file.with_name(f"{file.name}.tried")
            _write(tried, parse_recovery_key(key))
            try:
                await self._restic(repository, tried).query("cat", "config")
                self._keep_former_key(repository, parse_recovery_key(key))
                tried.replace(file)
                sync_directory(file.parent)
            finally:
                tried.unlink(missing_ok=True)
        elif not self.key(repository):
            raise KeyNeededError(f"the backups in {repository} need their recovery key", SHOW_KEY)
        self._record(repository)
        return self._restic(repository, file)

    async def open_or_create(self, repository: str, key: str = "", *, before: str = "") -> Restic:
        """Open a backup repository, which is initialized if necessary.

        :param before: the previous repository, whose key is reused.
        :raises OodError: the repository can't be used, or the key is missing or wrong.
        """
        if not is_remote_repository(repository):
            await self._mounts.access(Path(repository), partial(_make, Path(repository)))
        known = key or self.key(repository)
        wanted = known or self.key(before) or format_recovery_key(secrets.token_bytes(KEY_BYTES))
        try:
            restic = await self.open(repository, wanted)
            await restic.query("cat", "config")
        except WrongKeyError as error:
            if known:
                raise
            hint = "give their recovery key (--key-file), or choose another directory"
            raise KeyNeededError(
                f"there are already other backups in {repository}", hint
            ) from error
        except NoRepositoryError:
            file = recovery_key_path(self._home, repository)
            self._keep_former_key(repository, parse_recovery_key(wanted))
            _write(file, parse_recovery_key(wanted))
            self._record(repository)
            restic = self._restic(repository, file)
            await restic.create()
        return restic

    async def is_append_only(self, repository: str) -> bool:
        """Whether a repository is on a REST server that refuses deletions.

        :raises BackupError: the server gives no clear answer.
        """
        if not repository.startswith(REST):
            return False
        home = self._copy_in_use(repository) or self.user_home
        return bool(await self._in_thread(refuses_deletions, repository, home))

    def _restic(self, repository: str, key: Path, *, own: bool = False) -> Restic:
        cache = self.directory / "cache"
        return Restic(
            self._reactor,
            self._clock,
            repository,
            key=key,
            cache=cache,
            credentials=None if own else self._copy_in_use(repository),
            machine=self.machine,
            renames=self.renames(),
        )

    def disk_space(self, repository: str = "", target: Path | None = None) -> DiskReserve:
        """Return the disk reserve for temporary files or ``target``, and a local repository."""
        _make(self.scratch)
        here = Path(repository) if repository and not is_remote_repository(repository) else None
        return DiskReserve(self._clock, self._mounts, target or self.scratch, here)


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
    hint = write_error_remedy(
        error, Remedy("specify a location that ood can write to", "ood backup --to REPOSITORY")
    )
    return OodError(f"can't write {path}: {error.strerror}", hint)

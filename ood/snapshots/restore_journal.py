"""Records the progress of a replacement, so that the next run of ood can finish or undo it."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from twisted.logger import Logger

from ood.common.atomic import replace_file, sync_directory

PREPARING = "preparing"
"""The new content is being put beside the live one, which is unchanged."""
REPLACING = "replacing"
"""Databases that can't be loaded beside are being overwritten; an undo loads the snapshot."""
COMMITTED = "committed"
"""The new content is complete and is being switched to. It is finished rather than undone."""
CLEANING = "cleaning"
"""The app runs again; only unused content remains to be removed."""
ABANDONED = "abandoned"
"""A database was overwritten and the undo has failed, too. The app stays stopped."""

TreePath = tuple[str, str]
"""One of an app's directories, and a path in it."""


class PreservedPath(NamedTuple):
    """A live file or directory that a restore keeps, by moving it into the restored tree.

    :ivar source: one of the app's directories, and the entry's current path in it.
    :ivar target: the same for its location after the restore.
    :ivar inode: identifies the entry if the move is repeated after a crash; 0 if it is missing.
    """

    source: TreePath
    target: TreePath
    inode: int


class RestoreJournal(msgspec.Struct, frozen=True, kw_only=True):
    """The stored progress of a restore, from which it is finished or undone after a crash.

    :ivar state: ``preparing``, ``replacing``, ``committed``, ``cleaning`` or ``abandoned``.
    :ivar before: the app's previous settings; None if it didn't exist.
    :ivar after: its new settings.
    :ivar directories: directories that are replaced.
    :ivar filled: the replaced directories that were empty before.
    :ivar made: the directories that the restore creates, outermost first.
    :ivar spared: nested directories of other apps or of backups, which keep their content.
    :ivar copy: path of the undo snapshot.
    :ivar trees: the directories to add to the undo snapshot after the switch, by name. None without
        a snapshot, or if an older ood has completed it before the switch.
    :ivar retained: by engine, the name under which a replaced database stays in its server until it
        is dumped into the undo snapshot.
    :ivar carried: live files that the saved data excludes, and that therefore are kept.
    :ivar records: ood's own files to write, by path.
    :ivar staged: engines whose databases get a dump, beside the live one if possible.
    :ivar undumped: engines whose previous content couldn't be dumped into the undo snapshot.
    :ivar overwritten: engines whose databases are loaded in place; None means all.
    :ivar created: engines of databases that the app didn't have.
    :ivar recreated: those of them that are external, and didn't exist.
    :ivar occasion: name of the command's snapshots.
    :ivar is_move: whether the app is moving here from another server.
    """

    state: str
    before: Mapping[str, Any] | None
    after: Mapping[str, Any]
    directories: tuple[str, ...] = msgspec.field(default=(), name="places")
    filled: tuple[str, ...] = ()
    made: tuple[str, ...] = ()
    spared: tuple[str, ...] = ()
    copy: str = ""
    trees: Mapping[str, str] | None = None
    retained: Mapping[str, str] = {}
    carried: tuple[PreservedPath, ...] = ()
    records: Mapping[str, str] = {}
    staged: tuple[str, ...] = ()
    undumped: tuple[str, ...] = ()
    overwritten: tuple[str, ...] | None = None
    created: tuple[str, ...] = ()
    recreated: tuple[str, ...] = ()
    occasion: str = ""
    is_move: bool = False

    @property
    def replaces_data(self) -> bool:
        """False if the app is only paused."""
        return bool(self.directories or self.staged)


class JournalStore:
    """Stores the journals of restores, in one file for each app.

    :param directory: directory of the files.
    """

    log = Logger()

    def __init__(self, directory: Path, suffix: str = ".json") -> None:
        self._directory, self._suffix = directory, suffix

    def path(self, name: str) -> Path:
        return self._directory / f"{name}{self._suffix}"

    def names(self) -> list[str]:
        return [path.stem for path in self._directory.glob(f"[!.]*{self._suffix}")]

    def read(self, name: str) -> RestoreJournal | None:
        path = self.path(name)
        try:
            return msgspec.json.decode(path.read_bytes(), type=RestoreJournal)  # noqa: TID251 - ood's own record
        except FileNotFoundError:
            return None
        except (OSError, msgspec.DecodeError) as error:
            self.log.error("{path} can't be read: {error}", path=path, error=error)
            return None

    def write(self, name: str, journal: RestoreJournal) -> None:
        """Store the progress of a replacement durably."""
        for directory in (self._directory.parent, self._directory):
            directory.mkdir(exist_ok=True, mode=0o700)
        replace_file(self.path(name), msgspec.json.encode(journal))

    def move(self, name: str, other: JournalStore) -> None:
        """Hand a journal to ``other`` in the same directory; this works on a full disk."""
        self.path(name).rename(other.path(name))
        sync_directory(self._directory)

    def remove(self, name: str) -> None:
        with suppress(FileNotFoundError):
            self.path(name).unlink()
            sync_directory(self._directory)

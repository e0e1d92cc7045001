"""Records this machine's renames, and the one in progress."""

from __future__ import annotations

from pathlib import Path

import msgspec

from ood.common.atomic import replace_file
from ood.errors import StartupError
from ood.interfaces import IStore
from ood.model.apps.former_names import Rename, stable_app_id
from ood.model.http.rules import Maintenance


class UnfinishedRename(msgspec.Struct, frozen=True):
    """An app rename in progress, with the state to restore afterwards.

    :ivar running: whether the app was running before the rename paused it.
    :ivar maintenance: the app's maintenance mode before the rename.
    """

    rename: Rename
    running: bool
    maintenance: Maintenance | None


class _Record(msgspec.Struct, frozen=True):
    done: tuple[Rename, ...] = ()
    unfinished: UnfinishedRename | None = None


class RenameJournal:
    """The on-disk record of completed app renames and the one in progress.

    :raises StartupError: the file can't be read.
    """

    def __init__(self, path: Path, store: IStore) -> None:
        self._path, self._store = path, store
        try:
            self._record = msgspec.json.decode(path.read_bytes(), type=_Record)  # noqa: TID251 - ood's own record
        except FileNotFoundError:
            self._record = _Record()
        except (OSError, msgspec.MsgspecError) as error:
            raise StartupError(f"can't read {path}: {error}", "repair that file") from None

    @property
    def unfinished(self) -> UnfinishedRename | None:
        return self._record.unfinished

    def is_committed(self, rename: Rename) -> bool:
        return rename.old not in self._store.document.apps

    def renames(self) -> tuple[Rename, ...]:
        """Return the committed renames, oldest first."""
        done, last = self._record.done, self.unfinished
        return (*done, last.rename) if last and self.is_committed(last.rename) else done

    def identity(self, name: str) -> str:
        return stable_app_id(name, self.renames())

    def begin(self, work: UnfinishedRename) -> None:
        record = _Record(self._record.done, work)
        replace_file(self._path, msgspec.json.encode(record))
        self._record = record

    def end(self) -> None:
        """End the rename in progress. Until :meth:`save`, the next start finishes it again."""
        self._record = _Record(self.renames())

    def save(self) -> None:
        replace_file(self._path, msgspec.json.encode(self._record))

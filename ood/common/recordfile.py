"""Small files with state that subsystems keep between runs."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Generic, TypeVar

import msgspec
from twisted.logger import Logger

from ood.common.atomic import replace_file

FILE_BYTES_MAX = 64 << 10
"""Maximum size to read: usual records take several hundred bytes."""
LIST_BYTES_MAX = 4 << 20
"""Maximum size to read for lists: twenty deaths with all their lines take less than 1 MB."""

R = TypeVar("R", bound=msgspec.Struct)
T = TypeVar("T")

_log = Logger()


def _read(path: Path, kind: type[T], bytes_max: int) -> T | None:
    try:
        with path.open("rb") as file:
            return msgspec.json.decode(file.read(bytes_max), type=kind)  # noqa: TID251 - ood's own record
    except FileNotFoundError:
        return None
    except (OSError, msgspec.MsgspecError) as error:
        _log.warn("ignoring {path}: {error}", path=path, error=error)
        return None


def _write(path: Path, content: object, *, durable: bool) -> bool:
    """Replace a file that only ood can read: an app's last lines may contain visitors' data.

    :returns: whether that has worked.
    """
    try:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        replace_file(path, msgspec.json.encode(content), durable=durable)
    except OSError as error:
        _log.warn("{path} can't be written: {error}", path=path, error=error)
        return False
    return True


class RecordFile(Generic[R]):
    """Keeps one record in a JSON file; an unreadable file counts as empty.

    :param kind: the record's type, with a default for each value.
    """

    def __init__(self, path: Path, kind: type[R], bytes_max: int = FILE_BYTES_MAX) -> None:
        self._path = path
        self._kind = kind
        self.record = _read(path, kind, bytes_max) or kind()
        self._is_saved = True

    def change(self, **values: object) -> None:
        """Change the record, and save it if it differs from the file."""
        record = msgspec.structs.replace(self.record, **values)
        if record != self.record or not self._is_saved:
            self.record = record
            self._is_saved = _write(self._path, record, durable=True)

    def forget(self) -> None:
        self.record = self._kind()
        with suppress(OSError):
            self._path.unlink()


class RecordList(Generic[R]):
    """Keeps the last ``length`` records in a JSON file, read on first use and not synced."""

    def __init__(self, path: Path, kind: type[R], length: int) -> None:
        self._path = path
        self._kind = kind
        self._length = length

    @cached_property
    def _records(self) -> deque[R]:
        kind = list[self._kind]  # type: ignore[name-defined]
        return deque(_read(self._path, kind, LIST_BYTES_MAX) or (), self._length)

    def newest_first(self) -> tuple[R, ...]:
        return tuple(reversed(self._records))

    def append(self, record: R) -> None:
        self._records.append(record)
        _write(self._path, list(self._records), durable=False)

    def amend(self, change: Callable[[R], R]) -> None:
        self.replace(map(change, self._records))

    def replace(self, records: Iterable[R]) -> None:
        self._records = deque(records, self._length)
        _write(self._path, list(self._records), durable=False)

    def forget(self) -> None:
        self._records = deque(maxlen=self._length)
        with suppress(OSError):
            self._path.unlink()

"""Reads and writes the files of users, tokens and SSH keys, which have records by name."""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from shlex import quote
from typing import Any, TypeVar

import msgspec
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.common.atomic import FULL_ERRORS, replace_file
from ood.common.background import RETRY_SECONDS
from ood.errors import LossyRemedy, StartupError

T = TypeVar("T")


def read_accounts(path: Path | None, kind: type[T], title: str, loss: str) -> dict[str, T]:
    """Return a file's records; none if there is no file.

    :param loss: completes the advice to remove a damaged file.
    :raises StartupError: it can't be read.
    """
    if path is None or not path.exists():
        return {}
    table: Any = dict[str, kind]  # type: ignore[valid-type]
    try:
        records: dict[str, T] = msgspec.json.decode(path.read_bytes(), type=table)  # noqa: TID251 - ood's own record
    except (OSError, msgspec.MsgspecError) as error:
        remove = LossyRemedy(f"or remove it, {loss}", f"rm {quote(str(path))}")
        reason = f"can't read {title} from {path}: {error}"
        raise StartupError(reason, ("fix the file", remove)) from None
    return records


def _overwrite(path: Path, content: bytes) -> None:
    """Put JSON into the blocks that a file already has, if it fits, so that a restart finds it."""
    with path.open("r+b") as file:
        size = os.fstat(file.fileno()).st_size
        if len(content) <= size:
            file.write(content.ljust(size))
            file.flush()
            os.fsync(file.fileno())


class AccountWriter:
    """Writes one such file. A full disk doesn't prevent a removal."""

    def __init__(self, path: Path | None, clock: IReactorTime) -> None:
        self._path, self._clock = path, clock
        self._retry: IDelayedCall | None = None

    def write(self, records: Mapping[str, object], *, is_removal: bool) -> None:
        """Save the records, or raise ``OSError``."""
        if self._path is None:
            return
        content = msgspec.json.format(msgspec.json.encode(records), indent=2)
        try:
            replace_file(self._path, content)
        except OSError as error:
            if not (is_removal and error.errno in FULL_ERRORS):
                raise
            with suppress(OSError):  # a copy-on-write file system needs space even for this
                _overwrite(self._path, content)
            self._cancel_retry()
            self._retry = self._clock.callLater(RETRY_SECONDS, self.write, records, is_removal=True)
        else:
            self._cancel_retry()

    def _cancel_retry(self) -> None:
        if self._retry is not None and self._retry.active():
            self._retry.cancel()

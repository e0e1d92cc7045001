"""Reads and writes the files of users, tokens and SSH keys, which have records by name."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from shlex import quote
from typing import Any, TypeVar

import msgspec

from ood.common.atomic import replace_file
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


def write_accounts(path: Path | None, records: Mapping[str, object]) -> None:
    if path is not None:
        replace_file(path, msgspec.json.format(msgspec.json.encode(records), indent=2))

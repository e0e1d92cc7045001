"""Files that only ood's own user can read, written atomically."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TypeVar

import msgspec
from twisted.logger import Logger

from ood.common.atomic import replace_file

DIRECTORY_MODE = 0o700

T = TypeVar("T")
D = TypeVar("D")

_log = Logger(namespace="ood.certs")


def make_private_directory(directory: Path) -> None:
    """Create a directory, and missing parents, that only ood's user can enter."""
    if not directory.parent.exists():
        make_private_directory(directory.parent)
    directory.mkdir(mode=DIRECTORY_MODE, exist_ok=True)
    if directory.stat().st_mode & 0o077 and directory.stat().st_uid == os.geteuid():
        directory.chmod(DIRECTORY_MODE)


def write_private(path: Path, content: bytes) -> None:
    """Write a file atomically and durably, in a directory that only ood's user can enter."""
    make_private_directory(path.parent)
    replace_file(path, content)


def read_record(path: Path, kind: type[T], otherwise: D) -> T | D:
    """Decode a JSON file as ``kind``; return ``otherwise`` if it is missing.

    A damaged file is renamed and treated as missing: all of these records can be rebuilt.
    """
    try:
        return msgspec.json.decode(path.read_bytes(), type=kind)  # noqa: TID251 - ood's own record
    except FileNotFoundError:
        return otherwise
    except OSError as error:
        _log.error("{path} can't be read: {error}", path=str(path), error=error)
        return otherwise
    except msgspec.DecodeError as error:
        _log.warn("{path} is damaged and was moved aside: {error}", path=str(path), error=error)
        path.replace(path.with_name(f"{path.name}.damaged"))
        return otherwise


def write_record(path: Path, value: object) -> None:
    """Store ``value`` as JSON."""
    write_private(path, msgspec.json.encode(value) + b"\n")

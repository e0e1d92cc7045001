"""The records of this server's copies, which outlive the cluster."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime, timezone
from pathlib import Path

import msgspec
from twisted.logger import Logger

from ood.common.clock import to_rfc3339
from ood.model.cluster.standbys import STANDBYS_DIRECTORY, Standby

RECORD_FILE = "standby.json"
CURRENT_FILE = "current"
"""Its modification time is when the copy was last in sync or in use."""

log = Logger()


class CopyRecord(msgspec.Struct, frozen=True):
    """The content of ``standby.json``.

    :ivar me: this member's name when the standby was added.
    """

    me: str
    standby: Standby


def read_records(home: Path) -> Iterator[CopyRecord]:
    for path in sorted((home / STANDBYS_DIRECTORY).glob(f"*/{RECORD_FILE}")):
        try:
            yield msgspec.json.decode(path.read_bytes(), type=CopyRecord)  # noqa: TID251 - ood's own
        except (OSError, msgspec.MsgspecError) as error:  # the cluster has the same record
            log.error("can't read {path}: {error}", path=path, error=error)


def mark_current(home: Path, standby: Standby) -> None:
    with suppress(OSError):  # the copy then seems older than it is
        (home / STANDBYS_DIRECTORY / standby.id / CURRENT_FILE).touch()


def current_at(home: Path, standby: Standby) -> str:
    """Return the time of the last :func:`mark_current` as RFC 3339; empty if there was none."""
    with suppress(OSError):
        seconds = (home / STANDBYS_DIRECTORY / standby.id / CURRENT_FILE).stat().st_mtime
        return to_rfc3339(datetime.fromtimestamp(seconds, timezone.utc))
    return ""

"""Backup locations, contents and status."""

from __future__ import annotations

import re
from typing import Any

import msgspec

from ood.errors import without_logins
from ood.model.valuetypes import STRING, ValueType, as_text, show

OFF = "off"
"""Location value that disables backups."""
PLACE_ALLOWED = (
    "an absolute path, sftp://USER@HOST/PATH, s3:HOST/BUCKET or rclone:REMOTE:PATH; "
    "off makes no backups"
)
COUNT_MAX = 1000
"""Maximum number of backups to keep of one kind: almost three years of daily ones."""

_HOST = r"(?:\w[\w.-]*@)?(?:\w[\w.-]*|\[[0-9a-fA-F:]+\])"
_PLACE = re.compile(
    rf"/.+|sftp://{_HOST}(?::[0-9]+)?/\S+|sftp:{_HOST}:\S+|s3:[^\s@]+|rclone:\w[\w .-]*:\S*"
)
"""Passwords aren't allowed, because read-only users can see the location."""

NONE = "none"
WAITING = "waiting"
GOOD = "good"
FAILED = "failed"
LATE = "late"
BACKUP_STATES = (OFF, NONE, WAITING, GOOD, FAILED, LATE)
"""``none``: restic isn't installed; ``waiting``: the first backup hasn't been created yet."""
TROUBLES = frozenset({FAILED, LATE})


class BackupStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """State of the backups. All times are RFC 3339 in UTC, and absent if not applicable.

    :ivar place: the backup location.
    :ivar same_machine: whether the location is on a local disk.
    :ivar wanted: whether a user has enabled backups; otherwise ood creates them by default.
    :ivar running: the current operation; empty if there is none.
    :ivar good: start of the last successful backup.
    :ivar tried: start of the last backup, successful or not.
    :ivar checked: time of the last successful test.
    :ivar next: start of the next backup.
    :ivar error: why the last backup or its test failed.
    :ivar hint: what to do about that; may be empty.
    """

    state: str
    place: str
    same_machine: bool = False
    wanted: bool = False
    running: str = ""
    good: str | None = None
    tried: str | None = None
    checked: str | None = None
    next: str | None = None
    error: str = ""
    hint: str = ""


class SavedSite(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """:ivar bytes: size of its files and dumps."""

    name: str
    bytes: int = 0


class BackupSet(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A backup of sites and settings.

    :ivar name: unique name, which includes the time in UTC.
    :ivar time: RFC 3339 in UTC.
    :ivar machine: the machine that created it.
    """

    name: str
    time: str
    machine: str
    sites: tuple[SavedSite, ...]


class BackupPlace(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A backup location.

    :ivar place: empty for the current location.
    :ivar key: recovery key of existing backups; empty if this machine has it.
    """

    place: str = ""
    key: str = ""

    def __repr__(self) -> str:
        return f"<backups in {self.place}>"


class RestoreOrder(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """What to restore.

    :ivar place: location of the backups; empty for this machine's own.
    :ivar key: their recovery key; empty if this machine has it.
    :ivar sites: names of sites; empty for all of them, with the settings.
    :ivar at: name of a backup, or a prefix of the name; empty for the newest.
    :ivar machine: the machine that created the backup; by default, the one with the newest backup.
    :ivar directory: directory for one site's files and dumps; the site itself isn't changed.
    """

    place: str = ""
    key: str = ""
    sites: tuple[str, ...] = ()
    at: str = ""
    machine: str = ""
    directory: str = ""

    def __repr__(self) -> str:
        return f"<restore {self.sites or 'everything'} from {self.place or 'here'}>"


class Restored(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Result of a restore.

    :ivar time: time of the backup, RFC 3339 in UTC.
    :ivar sites: the restored sites.
    :ivar failed: reasons why others weren't restored, by name.
    :ivar replaced: sites that existed before; a copy of their previous data is kept.
    """

    time: str
    sites: tuple[str, ...]
    failed: dict[str, str] = {}
    replaced: tuple[str, ...] = ()


def is_elsewhere(place: str) -> bool:
    """Whether a backup location is on another machine."""
    return not place.startswith("/")


def _place(value: Any) -> str:
    text = as_text(value)
    if text != OFF and not _PLACE.fullmatch(text):
        raise ValueError(
            f"{show(without_logins(text))} isn't a valid place, or contains a password"
        )
    return text


PLACE = ValueType(_place, PLACE_ALLOWED, {**STRING, "minLength": 2})

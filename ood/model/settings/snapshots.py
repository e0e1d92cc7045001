"""The settings of an app that control its snapshots and backups.

A project's ``ood.json`` can't set them: a release must not turn off the protection against itself.
"""

from typing import Annotated, Any

from ood.model.apps.program import DIRECTORY
from ood.model.settings.key import Group, Holds, Key, Needs
from ood.model.settings.previews import PreviewSettings
from ood.model.values import kinds
from ood.model.values.kinds import show_value
from ood.model.values.placeholders import DATA

ALWAYS, MIGRATIONS, NEVER = "always", "migrations", "never"
"""Values of the setting ``snapshots``."""
OFF, ON, UNISOLATED = "off", "on", "unisolated"
"""Values of the setting ``rehearse``."""
SNAPSHOTS_KEPT_MAX = 100
"""Each update reads the records of all snapshots; a longer history belongs in backups."""
INTERVAL_MS_MIN, INTERVAL_MS_MAX = 300_000, 86_400_000
"""Range of ``backupInterval``: each backup dumps whole databases, and one runs every night."""


def _backup_interval(value: Any) -> int:
    milliseconds: int = kinds.INTERVAL.parse(value)
    if not INTERVAL_MS_MIN <= milliseconds <= INTERVAL_MS_MAX:
        raise ValueError(f"{show_value(value)} is out of range")
    return milliseconds


def _excluded_path(value: Any) -> str:
    path: str = DIRECTORY.parse(value)
    if path == DATA:
        raise ValueError(f"{show_value(path)} is the whole data directory")
    if not set("*?{").isdisjoint(path.removeprefix(f"{DATA}/")):
        raise ValueError(f"{show_value(path)} is a pattern, not a plain path")
    return path


class SnapshotSettings(PreviewSettings, frozen=True, kw_only=True):
    """An app's settings for snapshots, rehearsals and backups.

    :ivar backup_exclude: normalized paths, relative to the app's directory or, after
    ``{data}/``, to its data directory.
    """

    snapshots: Annotated[
        str,
        Key(
            kinds.choice(ALWAYS, MIGRATIONS, NEVER),
            "When updates and starts take a snapshot of the app's data: always, only before "
            "migrations, or never. Commands that replace data always take one.",
            needs=Needs.NOTHING,
            group=Group.SNAPSHOTS,
        ),
    ] = ALWAYS
    snapshots_kept: Annotated[
        int,
        Key(
            kinds.integer(1, SNAPSHOTS_KEPT_MAX),
            "Number of pre-update snapshots to keep.",
            needs=Needs.NOTHING,
            group=Group.SNAPSHOTS,
            stays=True,
        ),
    ] = 5
    snapshot_required: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether an update stops if its snapshot fails.",
            needs=Needs.NOTHING,
            group=Group.SNAPSHOTS,
            stays=True,
        ),
    ] = True
    snapshot_at_start: Annotated[
        bool | None,
        Key(
            kinds.BOOLEAN,
            "Whether to take a snapshot before a command starts the app. ood turns this on if the "
            "app deletes rows at startup. If that is intended, set it to false to turn off the "
            "snapshot and the warning.",
            default_doc="`true` if the app's code appears to empty tables",
            needs=Needs.NOTHING,
            group=Group.SNAPSHOTS,
            stays=True,
        ),
    ] = None
    wait_for_dump: Annotated[
        bool | None,
        Key(
            kinds.BOOLEAN,
            "Whether an update waits for the PostgreSQL dump to finish even if no migration is "
            "pending.",
            default_doc="`false`; turned on once a dump has blocked one of the app's queries",
            needs=Needs.NOTHING,
            group=Group.SNAPSHOTS,
            stays=True,
        ),
    ] = None
    rehearse: Annotated[
        str,
        Key(
            kinds.choice(OFF, ON, UNISOLATED),
            "Whether an update with a migration is first rehearsed on a temporary clone, and "
            "aborted if that fails. With unisolated, the clone has the same network access as the "
            "app.",
            needs=Needs.NOTHING,
            group=Group.SNAPSHOTS,
        ),
    ] = OFF
    backups: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether backups include the app. ood clone turns it off for a clone.",
            needs=Needs.NOTHING,
            group=Group.SNAPSHOTS,
        ),
    ] = True
    backup_exclude: Annotated[
        tuple[str, ...],
        Key(
            kinds.list_of(
                _excluded_path,
                "paths relative to the app's directory or beginning with {data}, such as "
                "uploads/thumbnails,{data}/cache",
            ),
            "Files and directories to exclude from snapshots and backups. A restore leaves them "
            "unchanged.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            group=Group.SNAPSHOTS,
        ),
    ] = ()
    backup_interval: Annotated[
        int | None,
        Key(
            kinds.ValueType(
                _backup_interval,
                "a duration from 5m to 1d, such as 15m; hourly, or daily (only at night)",
                {"type": "integer", "minimum": INTERVAL_MS_MIN, "maximum": INTERVAL_MS_MAX},
                unit="ms",
            ),
            "Time between the app's backups. With 1d, it is only backed up at night.",
            default_doc="`1h` if a backup delays no requests and takes under 72 s, otherwise `1d`",
            needs=Needs.NOTHING,
            group=Group.SNAPSHOTS,
        ),
    ] = None

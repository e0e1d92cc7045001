"""The settings that decide when an app is updated. A project's ``ood.json`` can't set them."""

from typing import Annotated

from ood.model.apps import program
from ood.model.apps.types import BUILT
from ood.model.settings.key import BasicRow, Group, Key, Needs
from ood.model.settings.snapshots import SnapshotSettings
from ood.model.values import kinds


class UpdateSettings(SnapshotSettings, frozen=True, kw_only=True):
    """An app's settings for finding and applying new versions of its source."""

    update_check: Annotated[
        int,
        Key(
            kinds.INTERVAL,
            "How often ood looks for a newer release tag or npm version; 0 turns this off.",
            needs=Needs.NOTHING,
            group=Group.UPDATES,
        ),
    ] = 6 * 3_600_000
    update_schedule: Annotated[
        str | None,
        Key(
            program.SCHEDULE_OR_OFF,
            "Schedule for automatic updates from git or npm. Each version is tried once.",
            basic=BasicRow(
                Group.UPDATES,
                "Update schedule",
                "When to deploy new versions, as in cron: 0 4 * * 1 is Mondays at 4:00. "
                "Leave empty to update by hand.",
                types=BUILT,
            ),
            needs=Needs.NOTHING,
            group=Group.UPDATES,
        ),
    ] = None
    deploy_paths: Annotated[
        tuple[str, ...],
        Key(
            program.REPOSITORY_PATHS,
            "Paths in a git repository whose changes are deployed by updates and pushes, as in a "
            "monorepo; by default all.",
            needs=Needs.NOTHING,
            group=Group.SOURCE,
        ),
    ] = ()

"""Points an installation without apps to the backups that an earlier one has left."""

from __future__ import annotations

import os
from pathlib import Path
from shlex import join

from ood.common.paths import SYSTEM_HOME, default_backup_location


def restore_advice(home: Path) -> list[str]:
    """Return a hint on restoring from the default backup repository, if it has backups."""
    location = default_backup_location(home)
    try:
        backups = os.listdir(location / "snapshots")
    except OSError:
        return []
    option = () if home == SYSTEM_HOME else ("--home", str(home))
    command = join(("ood", "restore", *option, "--from", str(location)))
    return [f"There are backups in {location}. To restore them: {command}"] if backups else []

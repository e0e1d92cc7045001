"""Finds the file systems that ood, the apps, their databases and local backups write to."""

from __future__ import annotations

import os
import re
import tempfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from ood.common.home import StateDirectory
from ood.common.paths import default_backup_location
from ood.model.data.env_references import is_system_path, is_within, path_in_value
from ood.model.deployment.release import data_directory, resolve_app
from ood.model.document import Document
from ood.system.sandbox.sandboxer import allowed_paths

MOUNTS = Path("/proc/self/mountinfo")
OOD, APPS, BACKUPS = "ood", "sites", "backups"
KERNEL = ("/proc", "/sys", "/dev", "/run")
"""Mounts below these hold nobody's data, unless a write location is on one of them."""

_ESCAPE = re.compile(r"\\([0-7]{3})")


class WriteLocation(NamedTuple):
    """A directory that ood, an app or a database writes to, so its disk is monitored.

    :ivar user: the writer's name in messages.
    :ivar apps: the apps that fail if that is impossible.
    :ivar whole: whether disks that are mounted below it belong to it.
    """

    path: str
    user: str
    apps: tuple[str, ...] = ()
    whole: bool = True


@dataclass
class Volume:
    """A monitored file system, with the apps and services that write to it.

    :ivar path: where it is mounted.
    :ivar locations: the paths that lead to it.
    :ivar is_read_only: whether it has turned read-only, as ext4 does after an error.
    """

    path: str
    users: dict[str, None] = field(default_factory=dict)
    apps: set[str] = field(default_factory=set)
    locations: set[str] = field(default_factory=set)
    is_read_only: bool = False


def write_locations(home: StateDirectory, document: Document) -> Iterator[WriteLocation]:
    """Yield the directories that ood, its local backups and the apps write to."""
    for directory in (home.path, home.logs, home.apps):
        yield WriteLocation(str(directory), OOD)
    backups = document.settings.backup_to or str(default_backup_location(home.path))
    if backups.startswith("/"):
        yield WriteLocation(backups, BACKUPS)
    apps = str(home.apps)
    for name, stored in document.apps.items():
        app = resolve_app(apps, name, stored)
        if not app.is_program:
            continue
        named = (path for path in map(path_in_value, app.env.values()) if not is_system_path(path))
        paths = (
            f"{apps}/{name}",
            data_directory(apps, name),
            *([app.cwd] if app.release is None else ()),
            *allowed_paths(apps, name, app, app.allow_write),
        )
        yield from (WriteLocation(path, APPS, (name,)) for path in paths if path)
        for path in () if app.confine else filter(None, (tempfile.gettempdir(), *named)):
            yield WriteLocation(path, APPS, (name,), whole=False)


def volumes_of(locations: Iterable[WriteLocation], mountinfo: bytes) -> list[Volume]:
    """Return the writable file systems of ``locations``. This blocks if one of them hangs."""
    listed = list(_mounts(mountinfo))
    mounts = {point: device for point, device, _ in listed}  # a later one hides an earlier one
    locked = {device for _, device, is_read_only in listed if is_read_only}
    volumes: dict[str, Volume] = {}
    for location in locations:
        real = os.path.realpath(location.path)
        points = [point for point in mounts if is_within(real, point)]
        below = [point for point in mounts if location.whole and point.startswith(f"{real}/")]
        below = [point for point in below if not any(is_within(point, top) for top in KERNEL)]
        for point in (max(points, key=len, default="/"), *below):
            if device := mounts.get(point, "root"):
                volume = volumes.setdefault(device, Volume(point, is_read_only=device in locked))
                volume.path = min(volume.path, point, key=len)
                volume.users[location.user] = None
                volume.apps.update(location.apps)
                volume.locations.update(() if point in below else (location.path,))
    return list(volumes.values())


def _mounts(mountinfo: bytes) -> Iterator[tuple[str, str, bool]]:
    """Yield each mount point, its device, and whether the file system itself is read-only.

    The device is empty for a mount that is meant to be read-only.
    """
    for line in os.fsdecode(mountinfo).split("\n")[:-1]:
        _, _, device, _, point, options, *_, own = line.split(" ")
        point = _ESCAPE.sub(lambda match: chr(int(match[1], 8)), point)
        is_read_only = not {"ro", "emergency_ro"}.isdisjoint(own.split(","))
        yield point, device if options.startswith("rw") else "", is_read_only

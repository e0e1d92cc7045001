"""A helper program that measures what belongs to each app on one file system."""

from __future__ import annotations

import os

import msgspec

from ood.model.data.env_references import is_within
from ood.system.diskgrowth import SizeWalk
from ood.system.open_files import deleted_files
from ood.system.programs.protocol import HelperProgram

PATHS_MAX = 200
"""Largest paths to return for an app: enough to find the directory that grows."""


class AppFiles(msgspec.Struct, frozen=True):
    """An app's files: those of its users below the directories, and deleted ones that are open."""

    directories: list[bytes]
    users: frozenset[int]
    pids: list[int]


class SizeQuery(msgspec.Struct, frozen=True):
    """The apps to measure on a file system."""

    mount: bytes
    counts_inodes: bool
    apps: dict[str, AppFiles]


class AppSize(msgspec.Struct, frozen=True):
    """An app's bytes or inodes, in total and at or below its largest paths."""

    total: int
    paths: dict[str, int]


PROGRAM = HelperProgram("the measurement", __name__, SizeQuery, dict[str, AppSize])


def _measure(query: SizeQuery, app: AppFiles) -> AppSize:
    mount = os.fsdecode(query.mount)
    walk = SizeWalk(mount, counts_inodes=query.counts_inodes, users=app.users)
    real = {os.path.realpath(os.fsdecode(path)) for path in app.directories}
    roots = {mount if is_within(mount, path) else path for path in real}
    total = sum(
        walk.add(root)
        for root in roots
        if not any(root != other and is_within(root, other) for other in roots)
    )
    total += sum(map(walk.amount_of, deleted_files(app.pids)))
    return AppSize(total, dict(walk.printable().most_common(PATHS_MAX)))


def main(request: SizeQuery) -> dict[str, AppSize]:
    return {name: _measure(request, app) for name, app in request.apps.items()}

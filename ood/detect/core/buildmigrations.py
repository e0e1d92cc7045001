"""Recognizes build and install scripts that may change a database, as is usual on Vercel."""

from __future__ import annotations

import re
from collections.abc import Collection
from contextlib import suppress
from shlex import quote

from ood.detect.core import workspaces
from ood.detect.core.databases import DRIVERS
from ood.detect.core.imports import loaded_files
from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.core.scripts import expanded

_CHANGES = re.compile(
    r"migrat|seed|\b(?:push|psql|mysql|mariadb|mongosh|sqlite3|knex|sequelize|typeorm|mikro-orm)\b"
    r"|\bdb execute\b|\bdbmate\b",
    re.IGNORECASE,
)
_RUNS = re.compile(r"(?<![\w.-])(?:node|tsx|ts-node|vite-node|jiti|bun) ([^&;|\n]{1,500})")
_SHELL_SCRIPT = re.compile(r"[\w./-]{1,200}\.sh\b")
_CONNECTS = re.compile(
    r"(?i)prisma|drizzle|knex|sequelize|typeorm|kysely|sqlite|libsql|migrat|\bpsql\b|DATABASE_UR"
)


def may_migrate(project: Project, scripts: Collection[str]) -> bool:
    """Whether one of these scripts of a project, or of its workspace's packages, may do so."""
    packages = [project]
    with suppress(BrokenPackageError):
        members = workspaces.members(project, workspaces.patterns(project))
        packages += (Project(project.files, project.path(member)) for member in members)
    for package in packages:
        with suppress(BrokenPackageError):  # none of its scripts can run
            own = (script for script in scripts if script in package.scripts)
            if any(_may_migrate(package, f"npm run {quote(script)}") for script in own):
                return True
    return False


def _may_migrate(project: Project, command: str) -> bool:
    line = expanded(project, command)
    files = (project.script_file(name) for name in _SHELL_SCRIPT.findall(line))
    line = expanded(project, "\n".join((line, *map(project.text, filter(None, files)))))
    if _CHANGES.search(line):
        return True
    words = (word.strip("'\"") for arguments in _RUNS.findall(line) for word in arguments.split())
    return any(
        _CONNECTS.search(module.text)
        or any(not drivers.isdisjoint(module.packages) for drivers in DRIVERS.values())
        for module in loaded_files(project, words)
    )

"""Recognizes build and install scripts that may change a database, as is usual on Vercel."""

from __future__ import annotations

import re
from collections.abc import Collection
from contextlib import suppress
from itertools import chain
from shlex import quote

from ood.detect.building import workspaces
from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.core.scripts import expanded
from ood.detect.databases.needs import DRIVERS
from ood.detect.source.imports import loaded_files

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
_ORMS = (
    *("prisma", "@prisma/client", "drizzle-orm", "knex", "sequelize", "typeorm", "kysely"),
    "@mikro-orm/core",
)
_SEPARATOR = re.compile(r"(?<![<>])[&;|\n]+")
_HARMLESS = re.compile(
    r"(?:(?:\w+=\S*|npx|cross-env) +)*(?:#.*|(?:"
    r"(?:astro|keystone|nest|next|ng|nux[ti]|react-router|react-scripts|remix|strapi|vite"
    r"|vue-cli-service) (?:build|vite:build|prepare|sync|check|typegen|lint)"
    r"|prisma generate|svelte-kit sync|(?:npm|pnpm|yarn) (?:ci|i|install)"
    r"|tsc|vue-tsc|tsc-alias|tsup|swc|babel|esbuild|rollup|webpack|parcel|sass|postcss|tailwindcss"
    r"|husky|patch-package|rimraf|copyfiles|cd|cp|mv|rm|mkdir|chmod|echo|set|exit|true"
    r"|node|tsx|ts-node|vite-node|jiti|bun"  # the files that these run are read
    r")(?: .*)?)?"
)
"""Commands that only make files. Where there is a database, any other may change it."""


def may_migrate(project: Project, scripts: Collection[str]) -> bool:
    """Whether one of these scripts of a project, or of its workspace's packages, may do so."""
    packages = [project]
    with suppress(BrokenPackageError):
        members = workspaces.members(project, workspaces.patterns(project))
        packages += (Project(project.files, project.path(member)) for member in members)
    has_database = any(map(_uses_database, packages))
    for package in packages:
        with suppress(BrokenPackageError):  # none of its scripts can run
            own = (script for script in scripts if script in package.scripts)
            commands = (f"npm run {quote(script)}" for script in own)
            if any(_may_migrate(package, line, has_database=has_database) for line in commands):
                return True
    return False


def _uses_database(project: Project) -> bool:
    with suppress(BrokenPackageError):
        return project.uses(*_ORMS, *chain(*DRIVERS.values()))
    return False


def _may_migrate(project: Project, command: str, *, has_database: bool) -> bool:
    line = expanded(project, command)
    files = (project.script_file(name) for name in _SHELL_SCRIPT.findall(line))
    line = expanded(project, "\n".join((line, *map(project.text, filter(None, files)))))
    if _CHANGES.search(line):
        return True
    commands = map(str.strip, _SEPARATOR.split(line))
    if has_database and not all(map(_HARMLESS.fullmatch, commands)):
        return True
    words = (word.strip("'\"") for arguments in _RUNS.findall(line) for word in arguments.split())
    return any(
        _CONNECTS.search(module.text)
        or any(not drivers.isdisjoint(module.packages) for drivers in DRIVERS.values())
        for module in loaded_files(project, words)
    )

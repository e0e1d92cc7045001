"""Finds the command that brings a site's database up to date before a release is used."""

from __future__ import annotations

import re
from collections.abc import Iterable
from shlex import quote

from ood.detect.core.imports import loaded_files
from ood.detect.core.managers import LIFECYCLE
from ood.detect.core.project import ENDINGS, Project

SCRIPTS = (
    "migrate:deploy",
    "migrate:prod",
    "migrate:latest",
    "migrate",
    "db:migrate:deploy",
    "db:migrate:prod",
    "db:migrate",
    "migration:run",
)
"""Usual names of scripts that apply migrations, those for production first."""
DRIZZLE_JOURNALS = tuple(f"{'*/' * depth}meta/_journal.json" for depth in (1, 2, 3))
_FOR_DEVELOPERS = re.compile(r"\b(?:dev|reset|create|generate|make|rollback|down|undo)\b")
_STARTS = ("prestart", "start", "prestart:prod", "start:prod", "production")
"""Scripts that may apply migrations on every start."""
_MIGRATES = re.compile(r"migrat|\.sync\(", re.IGNORECASE)
"""Code of a server that creates its tables itself."""


def migration(project: Project) -> str:
    """Return a shell command that migrates; empty if the site migrates itself or needs none."""
    if any("migrat" in project.scripts.get(name, "") for name in _STARTS):
        return ""
    if project.uses("prisma") and project.has_directory("prisma/migrations"):
        return "prisma migrate deploy"
    for name in SCRIPTS:
        command = project.scripts.get(name, "")
        if command and not _FOR_DEVELOPERS.search(command):
            return f"npm run {quote(name)}"
    if project.uses("knex") and any(project.has(f"knexfile{end}") for end in ENDINGS):
        return "knex migrate:latest"
    if project.uses("@adonisjs/lucid"):
        return "node build/ace.js migration:run --force"
    if project.uses("drizzle-kit") and project.configuration("drizzle.config"):
        has_migrations = any(any(project.matching(one)) for one in DRIZZLE_JOURNALS)
        return "drizzle-kit migrate" if has_migrations else "drizzle-kit push"
    return "prisma db push" if project.uses("prisma") else ""


def migration_at_start(project: Project, script: str) -> str:
    """Like :func:`migration`, for a file-based database that the server doesn't migrate.

    The file only exists in a running release.
    """
    command = migration(project)
    if not command or any(_MIGRATES.search(one.text) for one in loaded_files(project, [script])):
        return ""
    return command


def needs_prisma_client(project: Project, builds: Iterable[str]) -> bool:
    """Whether the project uses a Prisma client that none of its own scripts generates.

    Prisma 7 no longer does so when it is installed, and older versions fail silently.
    """
    if not project.uses("prisma") or not project.uses("@prisma/client"):
        return False
    scripts = (project.scripts.get(name, "") for name in (*LIFECYCLE, "prebuild", *builds))
    has_schema = project.has_directory("prisma") or "prisma" in project.package
    return has_schema and not any("prisma generate" in one for one in scripts)

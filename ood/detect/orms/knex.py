"""Knex."""

from __future__ import annotations

import posixpath
import re
from shlex import quote

from msgspec.structs import replace

from ood.detect.core.project import Project
from ood.detect.orms.facts import Orm, OrmCommand
from ood.detect.orms.migrationfiles import orm_migrations
from ood.detect.orms.provider import OrmProvider, PackageIndex, engine_of, is_for_development
from ood.detect.source.file import SourceFile
from ood.model.plan import DECLARED, INFERRED

_OWN_CLI = re.compile(r"\bknex(?:/bin/cli(?:\.js)?)?\s*\Z")


def _detect(package: PackageIndex) -> Orm:
    orm = Orm(name="knex", migrations=orm_migrations(package), refuses_newer_journal=True)
    knexfile = package.configuration(r"knexfile\.[cm]?[jt]s")
    if knexfile is None:
        return orm
    project, path = package.project, knexfile.path
    option = f" --knexfile {quote(path)}" if "/" in path else ""
    basis = DECLARED if path.endswith("js") and not option else INFERRED
    return replace(
        orm,
        engine=engine_of(node for node in knexfile.properties("client") if "test" not in node.keys),
        configuration=(path,),
        is_for_development=is_for_development(knexfile),
        has_migrations=not option and _may_have_directory(project, knexfile),
        migrate=OrmCommand(f"{_cli(project, path)} migrate:latest{option}", knexfile.place, basis),
    )


def _cli(project: Project, knexfile: str) -> str:
    """Return the Knex command that can load ``knexfile``.

    By itself, Knex loads TypeScript only as CommonJS, with ts-node.
    """
    if not knexfile.endswith("ts"):
        return "knex"
    if _OWN_CLI.search(project.scripts.get("knex", "")):
        return "npm run knex --"
    return "tsx node_modules/knex/bin/cli.js" if project.uses("tsx") else "knex"


def _may_have_directory(project: Project, knexfile: SourceFile) -> bool:
    """Whether a migrations directory may exist; without one, the command fails."""
    named = [node.string for node in knexfile.properties("directory") if "seeds" not in node.keys]
    paths = map(posixpath.normpath, filter(None, ("migrations", *named)))
    return None in named or any(
        project.has_directory(path) or path.startswith(("dist/", "build/")) for path in paths
    )


PROVIDER = OrmProvider(
    name="knex",
    packages={"knex": 3},
    detect=_detect,
    migrate_command=r"knex\b[^&;]*migrate:latest",
    is_migrator=lambda file: any(file.calls("migrate.latest")),
)

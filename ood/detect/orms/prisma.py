"""Prisma. Version 8 has a contract in place of the schema, and other commands."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from shlex import quote

from msgspec.structs import replace

from ood.detect.core.project import PACKAGE, Project
from ood.detect.orms.columns import unmigrated_columns
from ood.detect.orms.facts import DetectedValue, Orm, OrmCommand
from ood.detect.orms.prismaschema import (
    SCHEMAS,
    SchemaLocation,
    find_schema,
    keeping_sessions,
    read_columns,
    read_datasource,
)
from ood.detect.orms.provider import ENGINES, OrmProvider, PackageIndex, url_variables
from ood.detect.orms.versions import range_of, version_of
from ood.detect.source.file import SourceFile
from ood.model.plan import DECLARED

GENERATES = re.compile(
    r"(?:(?:npx(?: -y| --yes)?|bunx|pnpm(?: exec)?|yarn|npm exec(?: --)?) +"
    r"|(?:\./)?node_modules/\.bin/)?"
    r"(prisma7? (?:generate|contract emit)(?: +(?!--watch)[\w./=@-]+)*)"
)
"""A command that writes the client. It belongs in the build, since a release is read-only."""

_TARGETS = {
    f"@prisma/orm-{name}": ENGINES[name]
    for name in ("postgres", "mysql", "mariadb", "sqlite", "mongo")
}
"""The packages of version 8, one for each engine."""
_PREVIOUS_CLI = "@prisma/prisma7"
"""Keeps applying the migrations of a project that is moving to version 8."""


def _detect(package: PackageIndex) -> Orm | None:
    project = package.project
    stems = ("prisma7.config",) if project.uses(_PREVIOUS_CLI) else ()
    configuration = package.index.configuration(*stems, "prisma.config", ".config/prisma")
    orm = Orm(
        name="prisma",
        configuration=(configuration.path,) if configuration.text else (),
        required_variables=tuple(_required_variables(configuration)),
        prefers_migrate=True,
    )
    if any(configuration.properties("orm")) and not stems:
        return _with_contract(orm, package, configuration)
    schema = find_schema(package, configuration)
    if schema is None and any(package.index.named(SCHEMAS)):
        return None  # another package of the workspace has it
    return _with_schema(orm, package, configuration, schema)


def _required_variables(configuration: SourceFile) -> Iterator[DetectedValue]:
    """Yield the variables without which Prisma's configuration doesn't load.

    Prisma's ``env()`` throws for a variable that isn't set, whatever the command.
    """
    for call in configuration.calls("env"):
        name = call.argument(0)
        if name and name.string and not call.function and not any(call.conditions()):
            yield DetectedValue(name.string, call.place, DECLARED)


def _with_schema(
    orm: Orm, package: PackageIndex, configuration: SourceFile, found: SchemaLocation | None
) -> Orm:
    project = package.project
    schema = found or SchemaLocation(
        "prisma/schema.prisma", is_implicit=True
    )  # a build may write it
    engine, urls = read_datasource(package, schema)
    urls += url_variables(*configuration.properties("url", "directUrl"))
    beside = project.matching(posixpath.join(posixpath.dirname(schema.path), "*/*/migration.sql"))
    migrations = tuple(beside) or tuple(package.named(r"/migration\.sql\Z"))
    orm = replace(orm, engine=engine, url_variables=tuple(urls), migrations=migrations)
    if migrations:
        columns = read_columns(package, schema)
        orm = replace(orm, unmigrated=unmigrated_columns(package, columns, migrations))
    program, fetched = _cli(project)
    if not program:
        return orm
    option = "" if schema.is_implicit else f" --schema {quote(schema.path)}"

    def command(name: str, evidence: str = schema.path) -> OrmCommand:
        line = f"{program} {name}{option}"
        return OrmCommand(
            line, project.path(evidence), schema.basis, pending=not (found or migrations)
        )

    seeds = [node.place for node in configuration.properties("seed")]
    seeds += [project.path(PACKAGE)] if "seed" in project.table("prisma") else []
    return replace(
        orm,
        migrate=command("migrate deploy", *(path.rsplit("/", 2)[0] for path in migrations[:1])),
        push=command("db push"),
        push_configuration=keeping_sessions(package, schema),
        generate=command("generate") if found and range_of(project, "@prisma/client") else None,
        seed=OrmCommand(f"npx {program} db seed", seeds[0], DECLARED) if seeds else None,
        resolve=f"npx {fetched} migrate resolve{option}",
    )


def _cli(project: Project) -> tuple[str, str]:
    """Return the program that reads a schema, and its package for npx; empty if there is none."""
    if project.uses(_PREVIOUS_CLI):
        return "prisma7", _PREVIOUS_CLI
    version = version_of(project, "prisma")
    program = "prisma" if range_of(project, "prisma") else ""
    return program, f"prisma@{version[0]}" if version else program


def _with_contract(orm: Orm, package: PackageIndex, configuration: SourceFile) -> Orm:
    targets = (found for found in configuration.imports if found.package in _TARGETS)
    engines = (
        DetectedValue(_TARGETS[found.package], found.node.place, DECLARED) for found in targets
    )
    return replace(
        orm,
        engine=next(engines, None),
        url_variables=url_variables(*configuration.properties("connection")),
        migrations=tuple(package.named(r"/app/[^/]+/migration\.json\Z")),
        migrate=OrmCommand("prisma db migrate", configuration.place, DECLARED),
        refuses_newer_journal=True,
        push=OrmCommand("prisma db update", configuration.place, DECLARED),
        generate=OrmCommand("prisma contract emit", configuration.place, DECLARED),
    )


PROVIDER = OrmProvider(
    name="prisma",
    packages=dict.fromkeys(("prisma", "@prisma/client", _PREVIOUS_CLI, *_TARGETS), 8),
    detect=_detect,
    migrate_command=r"\bprisma7? (?:migrate deploy|db migrate)",
)

"""MikroORM."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from ood.detect.core.project import PACKAGE, Project
from ood.detect.orms.commands import compiled_path
from ood.detect.orms.facts import DetectedValue, Orm, OrmCommand
from ood.detect.orms.migrationfiles import orm_migrations
from ood.detect.orms.provider import ENGINES, OrmProvider, PackageIndex
from ood.model.data.engines import SQLITE

_USE_BUILD = "env MIKRO_ORM_CLI_USE_TS_NODE=false MIKRO_ORM_CLI_PREFER_TS=false"
"""Versions 6 and 7 can't load ES modules in TypeScript by themselves."""
_KEEP_FOREIGN_KEYS = (
    ("MIKRO_ORM_MIGRATIONS_DISABLE_FOREIGN_KEYS", "false"),
    ("MIKRO_ORM_SCHEMA_GENERATOR_DISABLE_FOREIGN_KEYS", "false"),
)
"""Before it changes tables, version 5 turns foreign keys off, which only a superuser may do."""
_MIGRATES = ("migrator.up", "getMigrator.up")


def _detect(package: PackageIndex) -> Orm:
    project, files = package.project, tuple(package.named(r"mikro-orm\.config\."))
    cli = _cli(project, files) if project.uses("@mikro-orm/cli") else None
    engines = {engine for name, engine in ENGINES.items() if project.uses(f"@mikro-orm/{name}")}
    syncs = package.calls("updateSchema", "schema.update", *_MIGRATES)
    return Orm(
        name="mikro-orm",
        engine=DetectedValue(min(engines), project.path(PACKAGE)) if len(engines) == 1 else None,
        postgres_variables=_KEEP_FOREIGN_KEYS,
        configuration=files,
        migrations=orm_migrations(package),
        migrate=cli and replace(cli, line=f"{cli.line} migration:up"),
        push=cli
        and replace(
            cli,
            line=f"{cli.line} schema:update --run --safe",
            diff=f"{cli.line} schema:update --dump --no-drop-tables",
        ),
        # Even --safe changes the types of columns, for which a server cuts or rounds the values.
        push_keeps_data=engines == {SQLITE},
        syncs_at=next((call.place for call in syncs if not package.is_standalone(call.path)), ""),
    )


def _cli(project: Project, files: Sequence[str]) -> OrmCommand:
    evidence = project.path(next(iter(files), PACKAGE))
    built = next((compiled_path(project, file) for file in files if file.endswith("ts")), "")
    if built and project.package.get("type") == "module":
        return OrmCommand(f"{_USE_BUILD} mikro-orm", evidence, pending=not project.has(built))
    return OrmCommand("mikro-orm", evidence)


PROVIDER = OrmProvider(
    name="mikro-orm",
    packages={"@mikro-orm/core": 7, "@mikro-orm/cli": 7},
    detect=_detect,
    migrate_command=r"\bmigration:up\b",
    is_migrator=lambda file: any(file.calls(*_MIGRATES)),
)

"""Kysely, with kysely-ctl or the project's own migrator."""

from __future__ import annotations

from ood.detect.core.project import PACKAGE
from ood.detect.orms.commands import command_for_file
from ood.detect.orms.facts import Orm, OrmCommand
from ood.detect.orms.migrationfiles import orm_migrations
from ood.detect.orms.provider import OrmProvider, PackageIndex
from ood.detect.source.file import SourceFile
from ood.detect.source.scopes import file_of


def _detect(package: PackageIndex) -> Orm:
    project, migrate = package.project, None
    call = next(package.calls("migrateToLatest"), None)
    if call and package.is_standalone(call.path):
        migrate = command_for_file(project, call.path, *_forward(file_of(call)))
    file = package.index.configuration("kysely.config", ".config/kysely.config", ".config/kysely")
    if project.uses("kysely-ctl") and (file.text or migrate is None):
        migrate = OrmCommand(
            "kysely migrate:latest", file.place if file.text else project.path(PACKAGE)
        )
    return Orm(
        name="kysely",
        migrations=orm_migrations(package),
        has_migrations=call is not None,
        migrate=migrate,
        refuses_newer_journal=True,
    )


def _forward(migrator: SourceFile) -> list[str]:
    """Return the argument with which a migrator applies everything; without, it may undo some."""
    if not any(migrator.words("argv")):
        return []
    words = ("latest",) if any(migrator.calls("migrateUp")) else ("latest", "up")
    return [word for word in words if any(node.string for node in migrator.words(word))][:1]


PROVIDER = OrmProvider(
    name="kysely",
    packages={"kysely": 0, "kysely-ctl": 0},
    detect=_detect,
    migrate_command=r"kysely migrate[: ]latest",
    is_migrator=lambda file: any(file.calls("migrateToLatest")),
)

"""Lucid, the ORM of AdonisJS."""

from __future__ import annotations

from ood.detect.core.project import PACKAGE
from ood.detect.orms.facts import Orm, OrmCommand
from ood.detect.orms.migrationfiles import orm_migrations
from ood.detect.orms.provider import OrmProvider, PackageIndex
from ood.model.plan import DECLARED


def _detect(package: PackageIndex) -> Orm:
    project = package.project
    ace = "node build/ace" if project.has("ace") else "node build/ace.js"  # since AdonisJS 6
    seed = OrmCommand(f"{ace} db:seed", project.path("database/seeders"), DECLARED)
    return Orm(
        name="lucid",
        migrations=orm_migrations(package),
        has_migrations=True,
        migrate=OrmCommand(f"{ace} migration:run --force", project.path(PACKAGE), DECLARED),
        seed=seed if project.has_directory("database/seeders") else None,
    )


PROVIDER = OrmProvider(
    name="lucid",
    packages={"@adonisjs/lucid": 22},
    detect=_detect,
    migrate_command=r"\bace(?:\.js)? migration:run\b",
)

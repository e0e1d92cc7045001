"""Sequelize and sequelize-cli."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from shlex import join

from ood.detect.core.project import Project
from ood.detect.orms.columns import decorated_columns, name_in, unmigrated_columns
from ood.detect.orms.commands import compiled_path
from ood.detect.orms.facts import SEQUELIZE_DIFF, Orm, OrmCommand
from ood.detect.orms.migrationfiles import orm_migrations
from ood.detect.orms.provider import OrmProvider, PackageIndex, engine_of, is_for_development
from ood.detect.source.file import SourceFile
from ood.detect.source.scopes import file_of
from ood.detect.source.syntax import Node
from ood.model.plan import INFERRED

_FETCHED_CLI = "npx sequelize-cli@6"
"""Without a terminal, npx doesn't ask; that of npm 6 misreads ``--yes``."""

_SYNC_INDEX = (
    "import(require('path').resolve(process.argv[1])).then(async (all) => {"
    " await (all.sequelize || all.default.sequelize).sync(); process.exit() })"
)
_SYNC_FILES = (
    "const all = []; require('sequelize').afterInit((one) => { all.push(one) }); (async () => {"
    " for (const file of process.argv.slice(1)) await import(require('path').resolve(file));"
    " for (const one of all) await one.sync(); process.exit() })()"
)
_TITLE = "the models of sequelize"
_ASSOCIATIONS = ("belongsTo", "belongsToMany", "hasOne", "hasMany")
_CREATES = re.compile(r"(?i)CREATE\s+TABLE")
_STORED_TYPE = re.compile(r"(?!VIRTUAL)[A-Z]+\Z")
_SWITCH = re.compile(r"(?i)env\Z|dev|prod|sync")
"""Names in a condition that depends on the environment."""


def _detect(package: PackageIndex) -> Orm:
    migrations, file = orm_migrations(package), _configuration(package)
    syncs = [call for call in package.calls("sync") if _is_sync(call)]
    in_server = [call for call in syncs if package.is_in_server(call.path)]
    push = _sync_index(package)
    # Unless the server syncs, too, the project's own script or SQL is the better guide.
    if push is None and (in_server or not (syncs or _has_sql(package))):
        push = _sync_files(package)
    return Orm(
        name="sequelize",
        engine=engine_of(file.properties("dialect"), INFERRED) if file else None,
        is_for_development=file is not None and is_for_development(file),
        migrations=migrations,
        unmigrated=unmigrated_columns(package, _columns(package), migrations),
        migrate=_migrate(package.project, file, migrations),
        push=push,
        syncs_at=next((call.place for call in in_server if not _is_switched(call)), ""),
    )


def _columns(package: PackageIndex) -> Iterator[tuple[str, str]]:
    yield from decorated_columns(package, "Table")
    for file in package.files("sequelize", "Sequelize", "DataTypes"):
        for call in file.calls("define", "init"):
            parts = call.arguments
            if call.receiver and call.name == "init" and parts[1:]:
                model = call.receiver.name
            elif call.receiver and parts[1:]:
                model, parts = parts[0].string or "", parts[1:]
            else:
                continue
            table = name_in(parts[1:], ("tableName", "modelName"), model)
            for key, value in parts[0].entries.items():
                if _STORED_TYPE.match((value.get("type") or value).name):
                    yield table, name_in([value], ("field",), key)


def _configuration(package: PackageIndex) -> SourceFile | None:
    for path in package.named(r"(?:^|/)config/(?:config|database)\.(?:json|c?js)\Z"):
        file = package.index.file(path, declared=True)
        if "/config." in path or any(file.objects("development", "production")):
            return file
    return None


def _migrate(
    project: Project, file: SourceFile | None, migrations: Sequence[str]
) -> OrmCommand | None:
    line = f"{'sequelize-cli' if project.uses('sequelize-cli') else _FETCHED_CLI} db:migrate"
    if project.has(".sequelizerc"):
        return OrmCommand(line, project.path(".sequelizerc"))
    if file is None or not migrations:
        return None
    options = ("--config", file.path, "--migrations-path", posixpath.dirname(migrations[0]))
    return OrmCommand(f"{line} {join(options)}", file.place)


def _is_sync(call: Node) -> bool:
    """Tell Sequelize's method from others, such as ``glob.sync(pattern)``."""
    return call.receiver is not None and all(node.type == "object" for node in call.arguments)


def _is_switched(call: Node) -> bool:
    tests = (condition.test for condition in call.conditions())
    names = (name for test in tests for name in test.find("identifier", "property_identifier"))
    return any(_SWITCH.search(name.text) for name in names)


def _has_sql(package: PackageIndex) -> bool:
    if any(package.named(r"\.sql\Z")) or any(any(f.strings(_CREATES)) for f in package.files()):
        return True
    return package.index.reads_code and _CREATES.search(package.project.readme) is not None


def _sync_index(package: PackageIndex) -> OrmCommand | None:
    for file in map(package.index.file, package.named(r"(?:^|/)models/index\.[cm]?js\Z")):
        if any(file.words("sequelize")):
            return OrmCommand(
                join(("node", "-e", _SYNC_INDEX, file.path)),
                file.place,
                title=_TITLE,
                diff=_diff(file.path),
            )
    return None


def _sync_files(package: PackageIndex) -> OrmCommand | None:
    """Sync the models, if loading their files defines them all and starts no server."""
    project, files = package.project, package.files("sequelize", "Sequelize", *_ASSOCIATIONS)
    calls = (call for file in files for call in file.calls("define", "init", *_ASSOCIATIONS))
    definitions = [call for call in calls if call.receiver]
    models = dict.fromkeys(map(file_of, definitions))
    paths = [compiled_path(project, file.path) for file in models]
    if not paths or not all(paths) or any(call.function for call in definitions):
        return None
    if any(any(file.calls("listen")) or package.is_standalone(file.path) for file in models):
        return None
    line = join(("node", "-e", _SYNC_FILES, *(f"./{path}" for path in paths)))
    return OrmCommand(
        line,
        definitions[0].place,
        title=_TITLE,
        pending=not project.has(paths[0]),
        diff=_diff(*paths),
    )


def _diff(*paths: str) -> str:
    return join((SEQUELIZE_DIFF, *(f"./{path}" for path in paths)))


PROVIDER = OrmProvider(
    name="sequelize",
    packages={"sequelize": 6, "sequelize-typescript": 2, "sequelize-cli": 6, "@sequelize/core": 6},
    detect=_detect,
    migrate_command=r"\bdb:migrate(?![:\w])|\bumzug\b",
    is_migrator=lambda file: any(file.words("umzug")),
)

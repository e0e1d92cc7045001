"""How each ORM applies migrations, and how it creates tables without any."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from shlex import join, quote

from ood.detect.core.project import CONFIGURATION_ENDINGS, PACKAGE, Project
from ood.detect.core.scripts import expanded, own_files
from ood.detect.source.javascript import Script, entries

DEPTH_MAX = 6
"""How deep in the sources to look."""
FILES_MAX = 3_000
"""Directory entries to examine."""
CHARACTERS_MAX = 4_000_000
"""Amount of code to read, which takes a few tenths of a second."""
SETTINGS_CHARACTERS_MAX = 20_000
"""Length of a tool's settings to parse; real ones have a thousand."""

_NO_SOURCES = re.compile(
    r"\..*|node_modules|dist|build|public|static|assets|tests?|e2e|__tests__|docs|examples?"
    r"|.*\.(?:d|test|spec)\.[jt]s"
)
_CODE = re.compile(r"\.[cm]?[jt]s\Z")
_MIGRATION = re.compile(r"(?:^|/)[^/]*migrations?/.*\.(?:[cm]?[jt]s|sql)\Z", re.IGNORECASE)
_NUMBERED = re.compile(r"(?i)\A(?!.*(?:seed|fixture))(?:.*/)?(?:migration|v)?[_-]?\d[^/]*\Z")
_GOES_UP = re.compile(r"""\bup["']?\s*[(:=]""")
_ALTERS = re.compile(
    r"(?i)\b(?:create|alter|add|drop|remove|rename|change) ?(?:table|column|index)"
)
_NUMBERED_SQL = re.compile(r"(?i)(?:^|/)v?\d(?![^/]*(?:seed|down|undo))[^/]*\.sql\Z")
_NUMBER = re.compile(r"(?i)(?:^|/)(?:migration|v)?[_-]?(\d{1,20})[^/]*(?:/\w+\.\w+)?\Z")
_NO_STEP = re.compile(r"(?i)(?:^|/)(?:seed|fixture|old|archive|backup)\w*/")
_APPLIES = re.compile(r"(?i)migrat|umzug")
_COMMENT = re.compile(r"^[ \t]*(?://|/?\*).*", re.MULTILINE)
_BLOCK_COMMENT = re.compile(r"^[ \t]*/\*(?:[^*]|\*(?!/))*(?:\*/|\Z)", re.MULTILINE)
_IMPORTED = re.compile(r"""(?:from|require|import)[ (]*["'][^"'\n]{0,200}/([^/"'\n]+)/?["']""")
_FOR_TESTS = re.compile(r"(?i)(?<![a-z])(?:tests?|jest|vitest|seed\w*|dev(?:elopment)?)(?![a-z])")
_FOR_DATABASE = re.compile(r"(?i)db|database|schema|table|seed|populate")
"""Names of scripts that developers run to set a database up."""
_SECTION = re.compile(r"""\b(?:development|production)["']?\s*:\s*\{""")
_SYNC = re.compile(r"\.sync\(\s*[){]")
_CONDITION = re.compile(
    r"\bif\s*\([^\n]{0,100}(?:env\b|dev|prod|sync)[^\n]{0,100}\)[^;}]*\Z", re.IGNORECASE
)
CONDITION_CHARACTERS_MAX = 300
"""Distance within which an ``if`` is taken to guard a call."""

DRIZZLE_JOURNALS = tuple(f"{'*/' * depth}meta/_journal.json" for depth in (1, 2, 3))
_DRIZZLE_OUT = re.compile(r"""^[ \t]*["']?out["']?\s*:\s*["']([\w./-]+)["']\s*[,}]""", re.M)
DRIZZLE_CLIENTS = {
    "postgres-js": "require('postgres')(url, { max: 1 })",
    "node-postgres": "new (require('pg').Pool)({ connectionString: url })",
    "mysql2": "require('mysql2/promise').createPool(url)",
}
DRIZZLE_MIGRATOR = (
    "const url = process.env.OOD_DATABASE_URL,"
    " db = require('drizzle-orm/{driver}').drizzle({client});"
    "require('drizzle-orm/{driver}/migrator').migrate(db, {{ migrationsFolder: process.argv[1] }})"
    ".then(() => process.exit())"
)
MIKRO_ORM_SQLITE = ("@mikro-orm/sqlite", "@mikro-orm/better-sqlite", "@mikro-orm/libsql")
MIKRO_ORM_COMPILED = "MIKRO_ORM_CLI_USE_TS_NODE=false MIKRO_ORM_CLI_PREFER_TS=false"
"""Makes versions 6 and 7 use the build: they can't load ES modules in TypeScript by themselves."""
TYPEORM_ENTITIES = (
    "const { DataSource } = require('typeorm'), url = process.env.OOD_DATABASE_URL;"
    "new DataSource({ type: url.startsWith('postgres') ? 'postgres' : 'mysql', url,"
    " entities: ['dist/**/*.entity.js', 'dist/**/entit{y,ies}/*.js'], synchronize: true })"
    ".initialize().then((source) => source.destroy())"
)
"""Creates the tables of compiled entities, for NestJS sites, whose options no tool can load."""
FETCHED_SEQUELIZE = "npx sequelize-cli@6"
"""Without a terminal, npx doesn't ask; that of npm 6 misreads ``--yes``."""
SEQUELIZE_MODELS = (
    "import(require('path').resolve(process.argv[1])).then(async (all) => {"
    " await (all.sequelize || all.default.sequelize).sync(); process.exit() })"
)
SEQUELIZE_FILES = (
    "const all = []; require('sequelize').afterInit((one) => { all.push(one) }); (async () => {"
    " for (const file of process.argv.slice(1)) await import(require('path').resolve(file));"
    " for (const one of all) await one.sync(); process.exit() })()"
)
"""Creates the tables of models that have no index."""
_CREATES = re.compile(r"(?i)CREATE\s+TABLE")
_MODEL = re.compile(r"\.(?:define|init|belongsTo|belongsToMany|hasOne|hasMany)\(")
_MODEL_FILE = re.compile(r"(?i)sequelize|\.(?:belongsTo|hasOne|hasMany)")
_NESTED = re.compile(r"\A\s|=>|\bfunction\b")


class Sources:
    """A project's own files, without packages, build output and tests.

    :param with_nested: whether to include the directories that have their own package.json.
    """

    def __init__(self, project: Project, *, with_nested: bool = True) -> None:
        self._with_nested = with_nested
        self.project = project

    @cached_property
    def paths(self) -> tuple[str, ...]:
        """The files, those nearest to the top first."""
        found: list[str] = []
        directories, left = [""], FILES_MAX
        for directory in directories:
            names = self.project.names(directory)[:left]
            left -= len(names)
            for name in (name for name in names if not _NO_SOURCES.fullmatch(name)):
                path = posixpath.join(directory, name)
                if not self.project.has_directory(path):
                    found.append(path)
                elif path.count("/") < DEPTH_MAX and (
                    self._with_nested or not self.project.has(f"{path}/{PACKAGE}")
                ):
                    directories.append(path)
        return tuple(found)

    @cached_property
    def code(self) -> Mapping[str, str]:
        """The text of code files by path, without lines of comments."""
        found, left = {}, CHARACTERS_MAX
        for path in self.named(rf"{_CODE.pattern}|(?:^|/)bin/www\Z"):
            text = self.project.text(path)
            if (left := left - len(text)) < 0:
                break
            text = _BLOCK_COMMENT.sub(lambda comment: "\n" * comment[0].count("\n"), text)
            found[path] = _COMMENT.sub("", text)
        return found

    def named(self, pattern: str | re.Pattern[str]) -> Iterator[str]:
        return filter(re.compile(pattern).search, self.paths)

    def containing(self, *patterns: str | re.Pattern[str]) -> Iterator[str]:
        """Yield the code files that match all patterns."""
        for path, text in self.code.items():
            if all(re.search(pattern, text) for pattern in patterns):
                yield path

    @cached_property
    def migrations(self) -> tuple[str, ...]:
        """The files that are migrations by their directory, or else by their content."""
        shaped = filter(_NUMBERED.match, self.containing(_GOES_UP, _ALTERS))
        return tuple(dict.fromkeys((*self.named(_MIGRATION), *shaped)))

    @cached_property
    def _imported(self) -> Mapping[str, set[str]]:
        """The files that import a path, by its last part without the extension."""
        found: dict[str, set[str]] = {}
        for path, text in self.code.items():
            for name in _IMPORTED.findall(text):
                found.setdefault(_CODE.sub("", name), set()).add(path)
        return found

    def _importers(self, path: str) -> set[str]:
        stem = _CODE.sub("", path)
        names = map(posixpath.basename, (stem, stem.removesuffix("/index")))
        return {importer for name in names for importer in self._imported.get(name, ())}

    def is_imported(self, path: str) -> bool:
        return bool(self._importers(path))

    def is_script(self, path: str) -> bool:
        """Whether a code file is run by hand, and is no part of the server."""
        return ".listen(" not in self.code[path] and not self.is_imported(path)

    def is_by_hand(self, path: str) -> bool:
        """Whether a code file is a script, or is only loaded by those for the database."""
        return ".listen(" not in self.code[path] and self._importers(path) <= self._for_database

    @cached_property
    def _for_database(self) -> set[str]:
        project = self.project

        def files(script: str) -> set[str]:
            return {*own_files(project, expanded(project, f"npm run {quote(script)}"))}

        names = filter(_FOR_DATABASE.search, project.scripts)
        found = {path for name in names for path in files(name)} - files("start")
        return {path for path in found if path in self.code and self.is_script(path)}


@dataclass(frozen=True)
class Tool:
    """An ORM as a project has set it up.

    :ivar applies: matches a command or code that applies its migrations.
    :ivar migrate: the command for that, if no script of the project does it.
    :ivar push: the command that creates the tables of a schema without migrations.
    :ivar push_keeps_data: whether ``push`` refuses to drop data, so that updates can repeat it.
    :ivar files: those that its commands load.
    :ivar settings: its file with a section for each value of ``NODE_ENV``.
    :ivar is_automatic: whether the server creates the tables itself, also in production.
    :ivar is_conventional: whether the project is laid out for the tool's documented deployment.
    """

    name: str
    applies: str
    has_migrations: bool
    migrate: str = ""
    push: str = ""
    push_keeps_data: bool = True
    files: tuple[str, ...] = ()
    settings: str = ""
    is_automatic: bool = False
    is_conventional: bool = False


def tools_of(sources: Sources) -> list[Tool]:
    finders = (_prisma, _knex, _drizzle, _sequelize, _typeorm, _mikro_orm, _kysely)
    return [tool for find in finders if (tool := find(sources))]


def _prisma(sources: Sources) -> Tool | None:
    project = sources.project
    if not project.uses("prisma"):
        return None
    schema = next(sources.named(r"(?:^|/)schema\.prisma\Z"), "prisma/")
    is_found = schema.startswith(("prisma/", "schema.prisma")) or "prisma" in project.package
    option = (
        "" if is_found or project.configuration("prisma.config") else f" --schema {quote(schema)}"
    )
    has_usual = any(project.matching("prisma/migrations/*/migration.sql"))
    has_any = has_usual or any(sources.named(r"/migration\.sql\Z"))
    return Tool(
        "prisma",
        r"prisma migrate deploy",
        has_any,
        f"prisma migrate deploy{option}",
        f"prisma db push{option}",
        is_conventional=has_usual or not (has_any or option or project.names("prisma/migrations")),
    )


def _knex(sources: Sources) -> Tool | None:
    file = next(sources.named(r"(?:^|/)knexfile\.[cm]?[jt]s\Z"), "")
    if not sources.project.uses("knex"):
        return None
    option = f" --knexfile {quote(file)}" if "/" in file else ""
    return Tool(
        "knex",
        r"knex\b[^&;]*migrate:latest|\.migrate\s*\.latest\(",
        bool(sources.migrations) or bool(file and not option and _has_place(sources, file)),
        f"{_knex_program(sources.project, file)} migrate:latest{option}" if file else "",
        files=(file,),
        settings=file,
        is_conventional=file.endswith("js") and not option,
    )


def _knex_program(project: Project, knexfile: str) -> str:
    """Return knex's command; by itself, it loads TypeScript only as CommonJS, with ts-node."""
    if not knexfile.endswith("ts"):
        return "knex"
    if re.search(r"\bknex(?:/bin/cli(?:\.js)?)?\Z", project.scripts.get("knex", "").strip()):
        return "npm run knex --"
    return "tsx node_modules/knex/bin/cli.js" if project.uses("tsx") else "knex"


def _has_place(sources: Sources, knexfile: str) -> bool:
    """Whether knex has a directory for migrations; without one, its command fails."""
    project = sources.project
    named = re.findall(r"""\bdirectory["']?\s*:\s*([^\n]{1,200})""", project.text(knexfile))
    plain = [re.match(r"""["']([\w./-]+)["']""", value) for value in named]
    return not all(plain) or any(
        project.has_directory(path) or path.startswith(("dist/", "build/"))
        for path in ("migrations", *(posixpath.normpath(found[1]) for found in plain if found))
    )


def _drizzle(sources: Sources) -> Tool | None:
    project = sources.project
    file = next(sources.named(r"(?:^|/)drizzle\.config\.(?:[cm]?[jt]s|json)\Z"), "")
    if not project.uses("drizzle-kit", "drizzle-orm"):
        return None
    is_usual = file in {f"drizzle.config.{end}" for end in ("ts", "js", "json")}
    option = "" if is_usual else f" --config {quote(file)}"
    has_kit = bool(file) and project.uses("drizzle-kit")
    has_usual = any(any(project.matching(pattern)) for pattern in DRIZZLE_JOURNALS)
    dialect = _old_drizzle_dialect(project, file)
    has_any = has_usual or any(sources.named(r"meta/_journal\.json\Z|/snapshot\.json\Z"))
    applies = r"drizzle-kit migrate|drizzle-orm/[\w-]+/migrator"
    if dialect:  # it has no command for migrations, but they lead to the schema that it pushes
        migrators = [*sources.containing(applies)]
        script = next(filter(sources.is_script, migrators), "")
        return Tool(
            "drizzle",
            applies,
            has_any and bool(migrators),
            running(project, script) if script else _drizzle_migrator(sources, migrators),
            f"drizzle-kit push:{dialect}{option}" if has_kit else "",
            is_automatic=bool(migrators) and not script,
        )
    out = _DRIZZLE_OUT.search(project.text(file)) if has_any and file and "/" not in file else None
    can_migrate = has_kit and not (out and _lacks_journal(sources, out[1]))
    return Tool(
        "drizzle",
        applies,
        has_any,
        f"drizzle-kit migrate{option}" if can_migrate else "",
        f"drizzle-kit push{option}" if has_kit else "",
        is_conventional=can_migrate and is_usual and has_usual == has_any,
    )


def _lacks_journal(sources: Sources, out: str) -> bool:
    """Whether drizzle-kit looks for the project's journal in the wrong directory."""
    is_there = sources.project.has(posixpath.normpath(f"{out}/meta/_journal.json"))
    return not is_there and any(sources.named(r"meta/_journal\.json\Z"))


def _drizzle_migrator(sources: Sources, migrators: Sequence[str]) -> str:
    """Return a command that migrates in the way in which the server's code is meant to."""
    code = "\n".join(sources.code[path] for path in migrators)
    driver = next((name for name in DRIZZLE_CLIENTS if f"drizzle-orm/{name}/migrator" in code), "")
    journal = next(sources.named(r"/meta/_journal\.json\Z"), "")
    if not driver or not journal:
        return ""
    script = DRIZZLE_MIGRATOR.format(driver=driver, client=DRIZZLE_CLIENTS[driver])
    return join(("node", "-e", script, f"./{journal.removesuffix('/meta/_journal.json')}"))


def _old_drizzle_dialect(project: Project, settings: str) -> str:
    """Return the suffix that the commands of drizzle-kit have before 0.21; empty since."""
    version = {**project.dependencies, **project.development}.get("drizzle-kit", "")
    if not re.match(r"[~^=]?0\.(?:1\d|20)\b", version):
        return ""
    driver = re.search(r"""driver["']?\s*:\s*["'](pg|mysql)""", project.text(settings))
    return driver[1] if driver else "sqlite"


def _sequelize(sources: Sources) -> Tool | None:
    project = sources.project
    if not project.uses("sequelize", "sequelize-typescript"):
        return None
    program = "sequelize-cli" if project.uses("sequelize-cli") else FETCHED_SEQUELIZE
    command = f"{program} db:migrate"
    migration = next(iter(sources.migrations), "")
    named = sources.named(r"(?:^|/)config/(?:config|database)\.(?:json|c?js)\Z")
    suitable = (path for path in named if "/config." in path or _SECTION.search(project.text(path)))
    settings = next(suitable, "")
    if not project.has(".sequelizerc"):
        places = ("--config", settings, "--migrations-path", posixpath.dirname(migration))
        command = f"{command} {join(places)}" if settings else ""
    models = next(sources.named(r"(?:^|/)models/index\.[cm]?js\Z"), "")
    exports = "sequelize" in project.text(models) if models else False
    return Tool(
        "sequelize",
        r"\bdb:migrate(?![:\w])|\bumzug\b",
        bool(migration),
        command,
        join(("node", "-e", SEQUELIZE_MODELS, models)) if exports else _sync_of_files(sources),
        settings=settings,
        is_automatic=any(
            any(unconditional(_SYNC, sources.code[path])) for path in server_files(sources, _SYNC)
        ),
    )


def _sync_of_files(sources: Sources) -> str:
    """Return a command that calls ``sync()``, if loading files defines all models.

    Unless the server calls it, too, the project's SQL is the better guide.
    """
    paths, project = [*sources.containing(_MODEL, _MODEL_FILE)], sources.project
    has_sql = any(sources.named(r"\.sql\Z")) or any(
        map(_CREATES.search, (project.readme, *sources.code.values()))
    )
    if not paths or (
        not any(server_files(sources, _SYNC)) and (has_sql or any(sources.containing(_SYNC)))
    ):
        return ""
    files = [path if path.endswith("js") else _compiled(project, path) for path in paths]
    for path in paths:
        code = sources.code[path]
        if not all(files) or ".listen(" in code or sources.is_script(path):
            return ""
        if any(_MODEL.search(line) and _NESTED.search(line) for line in code.splitlines()):
            return ""
    return join(("node", "-e", SEQUELIZE_FILES, *(f"./{file}" for file in files)))


def new_migrations(project: Project, current: Project) -> list[str]:
    """Return the migrations that ``current`` lacks, unless the server applies them itself."""
    sources = Sources(project)
    servers = (path for path in server_files(sources, _APPLIES) if path not in sources.migrations)
    if any(not sources.is_script(path) for path in servers):
        return []
    return [path for path in all_migrations(sources) if not current.has(path)]


def count_migrations(paths: Iterable[str]) -> int:
    """Return the least number of rows that these files add to a journal.

    Files with one number, as for up and down, count once; those without one are helpers.
    """
    numbers = (_NUMBER.search(path) for path in paths if not _NO_STEP.search(path))
    return len({int(found[1]) for found in numbers if found})


def all_migrations(sources: Sources) -> list[str]:
    return sorted({*sources.migrations, *sources.named(_NUMBERED_SQL)})


def server_files(sources: Sources, pattern: re.Pattern[str]) -> Iterator[str]:
    """Yield the code files that match, except those that are named like scripts and are such."""
    for path in sources.containing(pattern):
        is_named = re.search(r"seed|script|sync|migrat|setup|init|reset", path, re.IGNORECASE)
        if not is_named or not sources.is_script(path):
            yield path


def unconditional(pattern: re.Pattern[str], code: str) -> Iterator[re.Match[str]]:
    """Yield the matches that don't depend on the environment."""
    for match in pattern.finditer(code):
        before = code[max(match.start() - CONDITION_CHARACTERS_MAX, 0) : match.start()]
        if not _CONDITION.search(before):
            yield match


def is_for_development(project: Project, settings: str) -> bool:
    """Whether a tool's settings have a section for development, but none for production."""
    text = project.text(settings)[:SETTINGS_CHARACTERS_MAX] if settings else ""
    for literal, _ in Script(settings, text).objects:
        sections = dict(entries(literal))
        if "development" in sections:
            production = sections.get("production")
            dialect = dict(entries(production[0])).get("dialect") if production else None
            is_blank = bool(dialect and not dialect[0].word)
            return is_blank or ("production" not in sections and "..." not in sections)
    return False


def _typeorm(sources: Sources) -> Tool | None:
    project = sources.project
    if not project.uses("typeorm"):
        return None
    exported = sources.containing(r"new (?:\w+\.)?DataSource\(", r"\bexports?\b")
    file = next((path for path in exported if not re.search("seed|test", path)), "")
    program = _typeorm_program(project, file)
    is_plain = "build" in project.scripts and not any(sources.containing("namingStrategy"))
    entities = join(("node", "-e", TYPEORM_ENTITIES)) if is_plain else ""
    return Tool(
        "typeorm",
        r"\bmigration:run\b|\.runMigrations\(",
        bool(sources.migrations) or any(sources.containing(r"\bMigrationInterface\b")),
        program and f"{program} migration:run",
        f"{program} schema:sync" if program else entities,
        push_keeps_data=False,
        files=(file,),
        is_automatic=any(_always_on(sources, key) for key in ("synchronize", "migrationsRun")),
    )


def _always_on(sources: Sources, option: str) -> bool:
    """Whether the server turns an option on, and has no other settings that turn it off."""
    files = (path for path in sources.containing(option) if not _FOR_TESTS.search(path))
    code = "\n".join(sources.code[path] for path in files)
    return {*re.findall(rf"\b{option}\s*:\s*(true|false)", code)} == {"true"}


def _typeorm_program(project: Project, file: str) -> str:
    """Return TypeORM's command for the data source in ``file``; empty if it can't be loaded."""
    if not file:
        has_settings = any(project.has(f"ormconfig{end}") for end in CONFIGURATION_ENDINGS)
        return "typeorm" if has_settings else ""
    if not file.endswith("ts"):
        return f"typeorm -d {quote(file)}"
    options = f"node_modules/typeorm/cli.js -d {quote(file)}"
    if project.uses("ts-node", "ts-node-dev") and project.package.get("type") != "module":
        aliases = " -r tsconfig-paths/register" if project.uses("tsconfig-paths") else ""
        return f"ts-node{aliases} {options}"
    if compiled := _compiled(project, file):
        return f"typeorm -d {quote(compiled)}"
    return f"tsx {options}" if project.uses("tsx") else ""


def _compiled(project: Project, file: str) -> str:
    """Return the file that the build has made of a TypeScript file; empty if there is none."""
    script = re.sub(r"ts\Z", "js", file)
    tails = (script, script.partition("/")[2])
    places = (f"{out}/{tail}" for out in ("dist", "build", "lib") for tail in tails)
    return next(filter(project.has, places), "")


def _mikro_orm(sources: Sources) -> Tool | None:
    project = sources.project
    if not project.uses("@mikro-orm/core", "@mikro-orm/cli"):
        return None
    files = tuple(sources.named(r"mikro-orm\.config\."))
    program = "mikro-orm" if project.uses("@mikro-orm/cli") else ""
    is_compiled = any(file.endswith("ts") and _compiled(project, file) for file in files)
    if program and is_compiled and project.package.get("type") == "module":
        program = f"env {MIKRO_ORM_COMPILED} {program}"
    automatic = r"\.(?:updateSchema\(|schema\.update\()|[mM]igrator(?:\(\))?\.up\("
    return Tool(
        "mikro-orm",
        r"\bmigration:up\b|[mM]igrator(?:\(\))?\.up\(",
        bool(sources.migrations),
        program and f"{program} migration:up",
        program and f"{program} schema:update --run --safe",
        # Even --safe changes the types of columns, for which a server cuts or rounds the values.
        push_keeps_data=project.uses(*MIKRO_ORM_SQLITE),
        files=files,
        is_automatic=not all(map(sources.is_script, sources.containing(automatic))),
    )


def _kysely(sources: Sources) -> Tool | None:
    project = sources.project
    if not project.uses("kysely"):
        return None
    file = next(sources.containing(r"\.migrateToLatest\("), "")
    command = running(project, file) if file and sources.is_script(file) else ""
    command += _forward(sources.code[file]) if command else ""
    has_settings = project.configuration("kysely.config", ".config/kysely.config", ".config/kysely")
    has_program = project.uses("kysely-ctl") and (has_settings or not command)
    return Tool(
        "kysely",
        r"kysely migrate[: ]latest|\.migrateToLatest\(",
        bool(file or sources.migrations),
        "kysely migrate:latest" if has_program else command,
    )


def _forward(code: str) -> str:
    """Return the argument with which a migrator applies everything; without, it may undo some."""
    words = ("latest", *(() if ".migrateUp(" in code else ("up",))) if "argv" in code else ()
    return next((f" {word}" for word in words if re.search(f"[\"'`]{word}[\"'`]", code)), "")


def running(project: Project, file: str) -> str:
    """Return the command that runs one of the project's files."""
    if not file.endswith("ts"):
        return f"node {quote(file)}"
    runner = next(filter(project.uses, ("tsx", "ts-node")), "")
    return join((runner, file) if runner else ("node", _compiled(project, file) or file))

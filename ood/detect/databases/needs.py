"""Detects the databases that a site needs, and the variables for their credentials."""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from shlex import quote

from ood.detect.building.examples import missing_settings
from ood.detect.core.plan import Question
from ood.detect.core.project import PACKAGE, Project, texts
from ood.detect.databases.addresses import local_login, remote_host, usual_login
from ood.detect.databases.connections import (
    LIBSQL,
    MARIADB,
    MONGODB,
    POSTGRES,
    REDIS,
    SERVER,
    SQLITE,
    TOKEN,
)
from ood.detect.databases.sitecode import SiteCode, is_settable
from ood.detect.source.flow import Text
from ood.detect.variables.examplevalues import ExampleValues
from ood.detect.variables.names import (
    ENV_FILES,
    data_paths,
    examples_in,
    implied_secrets,
    is_secret,
    own_variables,
    secrets_in,
)
from ood.detect.variables.passwords import (
    doubtful_passwords,
    file_variables,
    guessable_passwords,
    in_other_files,
    is_guessable,
    looks_random,
    own_credentials,
)
from ood.errors import Choice
from ood.model.builtin import is_built_in
from ood.model.logins import DATABASE, NONE, Login

SQL = (POSTGRES, MARIADB)
"""Alternative servers for a site, the best first."""

DRIVERS: Mapping[str, frozenset[str]] = {
    POSTGRES: frozenset(
        {"pg", "pg-promise", "postgres", "slonik", "@prisma/adapter-pg", "@mikro-orm/postgresql"}
    ),
    MARIADB: frozenset({"mysql", "mysql2", "mariadb", "@mikro-orm/mysql", "@mikro-orm/mariadb"}),
    REDIS: frozenset({"bull", "bullmq", "ioredis", "redis", "catbox-redis", "@hapi/catbox-redis"}),
    MONGODB: frozenset({"mongodb", "mongoose", "@mikro-orm/mongodb", "apostrophe"}),
}
"""Drivers by database engine."""
LIKE_MONGODB = ("nedb", "nedb-promises", "@seald-io/nedb")
"""File-based databases that a site falls back to without MongoDB."""
_SQLITE = re.compile(r"sqlite|libsql|^sql\.js$")
"""Matches the many SQLite packages."""
_IMAGE = re.compile(
    r"^[ \t]*(?:-[ \t]*)?image:[ \t]*[\"']?(?:[\w.:-]+/)*"
    r"(postg\w+|mariadb|mysql|redis|valkey|mongo)\b",
    re.MULTILINE,
)
_SCHEMA = re.compile(r"datasource\s+\w+\s*\{(.*?)\}", re.S)
_PROVIDER = re.compile(r"provider\s*=\s*\"(\w+)\"")
_PRISMA_URL = re.compile(
    r"""(?:url|directUrl)\s*[=:]\s*(?:env\(\s*["']|process\.env(?:\.|\[["']))(\w+)"""
)
ORM_CONFIGURATION = tuple(f"ormconfig.{end}" for end in ("json", "js", "ts", "yml", "yaml"))
_CHOSEN = re.compile(r"\b(?:type|dialect|client)[\"']?[ \t]*:[ \t]*[\"']?([\w-]+)")
"""The database type in a configuration file."""
_IF_SET = re.compile(r"(?:!!|\bif\s*\(\s*)(?:process\.)?env\.\w*(?:REDIS|VALKEY)")
"""Code of a site that only uses Redis if a variable is set."""
_AT_USUAL_ADDRESS = {
    REDIS: re.compile(
        r"redis://(?:localhost|127\.0\.0\.1)|\b(?:redis\.createClient|new (?:IO)?Redis)\(\s*\)"
    ),
    MONGODB: re.compile(r"mongodb://(?:localhost|127\.0\.0\.1|0\.0\.0\.0)"),
}
"""Code that expects a server at its default address."""
_NO_VALUE = re.compile(
    r"""\s*#|[^=]*=[\s"']*(?:\Z|[^#]*?(?:<[\w -]{1,40}>|\byour[ _-]))""", re.IGNORECASE
)
"""A line of ``.env`` that is a comment, or has an empty value or a placeholder."""
_ORM_TYPE = re.compile(r"\btype[\"']?[ \t]*:[ \t]*[\"']?([\w-]+)")
KINDS: Mapping[str, str] = {
    "better-sqlite3": SQLITE,
    "mongo": MONGODB,
    "mysql": MARIADB,
    "postgis": POSTGRES,
    "postgresql": POSTGRES,
    "valkey": REDIS,
}
"""Aliases of database engines."""
SERVER_DIRECTORIES = ("server", "backend")
"""Where a site whose scripts are at the top may have its server, as a package of its own."""
COMPOSE = ("docker-compose.yml", "docker-compose.yaml", "compose.yml", "compose.yaml")
PRISMA = ("prisma/schema.prisma", "schema.prisma", "src/prisma/schema.prisma")

WORDS: Mapping[str, str] = {
    POSTGRES: "PG|PSQL|POSTGRES(?:QL|DB)?",
    MARIADB: "MYSQL|MARIADB",
    REDIS: "REDIS|VALKEY",
    MONGODB: "MONGO(?:_?DB)?|MONGOOSE|MONGOLAB|ATLAS",
}
"""Words in the names of an engine's variables."""
ANY_SQL = "DB|DATABASE|SQL|TYPEORM|SEQUELIZE|KNEX"
PARTS: Mapping[str, str] = {
    "url": "URL|URI|DSN|CONNECTION_(?:STRING|URL|URI)",
    "host": "HOST|HOSTNAME|SERVER",
    "port": "PORT",
    "database": "NAME|DATABASE|DB|DBNAME|DB_NAME|DATABASE_NAME",
    "user": "USER|USERNAME|USER_NAME",
    "password": "PASS|PASSWORD|PASSWD|PWD",
}
"""Variable name suffixes for each part of a login."""
UNRELATED = "TEST|TESTING|SHADOW|ELASTIC|ADMIN|ROOT|SQLITE|FIREBASE|TURSO|INFLUX|NEO4J|COUCH"
"""Words that mark a variable as unrelated to the site's main database."""
LOCATING = frozenset({"url", "host", SERVER})
"""Parts of a login that a site needs to locate its database."""
DIALECTS: Mapping[str, Mapping[str, str]] = {
    POSTGRES: {"TYPE": "postgres", "DIALECT": "postgres", "CLIENT": "pg"},
    MARIADB: {"TYPE": "mysql", "DIALECT": "mysql", "CLIENT": "mysql2"},
}
"""Values for the variables that select one of several engines, by name suffix."""
ALWAYS: Mapping[str, Mapping[str, str]] = {
    POSTGRES: {
        "PGHOST": "host",
        "PGPORT": "port",
        "PGDATABASE": "database",
        "PGUSER": "user",
        "PGPASSWORD": "password",
    }
}
"""Variables that drivers read themselves."""
MIKRO_ORM = {
    "MIKRO_ORM_MIGRATIONS_DISABLE_FOREIGN_KEYS": "false",
    "MIKRO_ORM_SCHEMA_GENERATOR_DISABLE_FOREIGN_KEYS": "false",
}
"""Before it changes tables, MikroORM 5 turns foreign keys off, which only a superuser may do."""
USUAL: Mapping[str, str] = {
    POSTGRES: "DATABASE_URL",
    MARIADB: "DATABASE_URL",
    REDIS: "REDIS_URL",
    MONGODB: "MONGODB_URI",
}
"""Default variables for a site that doesn't specify any."""

_NAME = re.compile(r"\b[A-Z][A-Z0-9_]{2,60}\b")
_MONGODB_URL = re.compile(r"\b([A-Z]\w{1,60})[\"']?[ \t]*[=:][ \t]*[\"']?mongodb(?:\+srv)?://")
"""A MongoDB variable in an example file or a container definition."""
_WEB_URL = re.compile(r"""\b([A-Z]\w{1,60})["'\] ]{0,3}(?:[=:]|\|\||\?\?)[\s"'`]{0,20}https?://""")
"""A variable whose value or default shows that it is for a web service, like ``MOVIE_DB_URL``."""
LIFETIMES = {"": "1d", "d": "1", "h": "24", "m": "1440", "s": "86400"}
"""A day by unit, for a site that can't sign a token without one, and whose examples name none."""

TITLES: Mapping[str, str] = {
    POSTGRES: "PostgreSQL",
    MARIADB: "MariaDB",
    REDIS: "Redis",
    MONGODB: "MongoDB",
}
"""Display names of the engines."""


@dataclass(frozen=True)
class Needs:
    """:ivar engines: databases that a site requires and doesn't have yet.
    :ivar usual_redis: whether it needs Redis at the default address, because it reads no other.
    :ivar usual_mongodb: the same for MongoDB.
    """

    engines: tuple[str, ...] = ()
    usual_redis: bool = False
    usual_mongodb: bool = False

    def beyond(self, earlier: Needs, unmet: Container[str]) -> Needs:
        """:param unmet: the engines that count although they aren't new."""
        return Needs(
            tuple(one for one in self.engines if one in unmet or one not in earlier.engines),
            self.usual_redis and not earlier.usual_redis,
            self.usual_mongodb and not earlier.usual_mongodb,
        )


class SiteDatabases:
    """Infers a site's databases from its sources."""

    def __init__(self, project: Project) -> None:
        self.project = project
        self.code = SiteCode(project)

    @classmethod
    def examined(cls, project: Project) -> SiteDatabases:
        """Read and trace the sources at once, which may take a second: call it in a thread."""
        site = cls(project)
        _ = site.secrets(), site.code.secure_cookie
        return site

    def needs(self, known: Container[str], absent: Container[str] = ()) -> Needs:
        """Return the databases that the site needs.

        :param known: variables that a user has set; a file ``.env`` may have others.
        :param absent: the engines whose :meth:`local_logins` lead nowhere.
        """
        wanted = tuple(self.wanted())
        gone = {engine for engine in self.local_logins() if engine in absent}
        fixed = {engine for engine in wanted if self._is_at_usual_address(engine)} - gone
        lines = [line for file in ENV_FILES for line in self.project.text(file).splitlines()]
        own = {name for line in lines if not _NO_VALUE.match(line) for name in _NAME.findall(line)}
        missing = []
        served = {*USUAL} - fixed
        for engine in (one for one in wanted if one in served):
            parts = self._parts(engine).items()
            locating = {USUAL[engine], *(name for name, part in parts if part in LOCATING)}
            if not any(name in known or (name in own and engine not in gone) for name in locating):
                missing.append(engine)
        return Needs(tuple(missing), REDIS in fixed, MONGODB in fixed)

    def local_logins(self) -> dict[str, Login]:
        """Return the logins for this machine in the sources, which are often the developer's."""
        found: dict[str, Login] = {}
        values = file_variables(self.project)
        for engine in (engine for engine in self.wanted() if engine in USUAL):
            if self._is_at_usual_address(engine):
                found |= {engine: usual_login(engine)} if engine == MONGODB else {}
            elif values and (login := local_login(engine, self._read_parts(engine), values)):
                found[engine] = login
        return found

    def remote_hosts(self, engine: str) -> dict[str, str]:
        """Return the other machines that variables lead to, by an env file or a default."""
        own, found = file_variables(self.project), {}
        for name, part in self._read_parts(engine).items():
            uses = (each for each in self.code.connections(engine) if name in each.variables(part))
            values = (value for each in uses for value in each.parts[part])
            defaults = (value.text for value in values if isinstance(value, Text))
            if host := remote_host(part, own.get(name) or next(defaults, "")):
                found[name] = host
        return found

    def _is_at_usual_address(self, engine: str) -> bool:
        usual = _AT_USUAL_ADDRESS.get(engine)
        if usual is None or LOCATING & {*self._parts(engine).values()}:
            return False
        return any(map(usual.search, self._code))

    def variables(self, engine: str) -> dict[str, str]:
        """Return the variables that point the site to a database, with placeholders."""
        parts = self._read_parts(engine).items()
        placeholders = {name: _placeholder(engine, part) for name, part in parts}
        is_mikro_orm = engine == POSTGRES and self.project.uses("@mikro-orm/core")
        return placeholders | dict(self._dialects(engine)) | (MIKRO_ORM if is_mikro_orm else {})

    def _read_parts(self, engine: str) -> dict[str, str]:
        """Like :meth:`_parts`, with the variables that libraries read themselves."""
        parts = self._parts(engine)
        usual = USUAL.get(engine, f"{engine.upper()}_URL")
        if not LOCATING & {*self._named_parts(engine).values()} and usual not in self._of_others(
            engine
        ):
            parts = {usual: "url", **parts}
        return {**ALWAYS.get(engine, {}), **parts}

    def traced(self, engine: str) -> set[str]:
        """Return the variables that only their use identifies, and not their names."""
        return self._parts(engine).keys() - self._named_parts(engine).keys()

    def reads(self, engine: str) -> bool:
        """Whether the site's code reads any variable that leads to a database."""
        if engine in ALWAYS and any(not each.parts for each in self.code.connections(engine)):
            return True
        sources = (self._prisma, *self._code, *examples_in(self.project))
        names = (name for name, value in self.variables(engine).items() if "{" in value)
        read = re.compile(rf"\b(?:{'|'.join(names)})\b")
        return any(map(read.search, sources))

    def variables_of(self, engines: Sequence[str], present: Mapping[str, str]) -> dict[str, str]:
        """Return the variables for several databases; one that suits two keeps its present one."""
        found: dict[str, str] = {}
        for engine in engines:
            kept = {name: value for name, value in found.items() if present.get(name) == value}
            found |= self.variables(engine) | kept
        return found

    def variable_of_file(self) -> str:
        """Return the variable for the URL of a database file, of Prisma or libsql; may be empty."""
        provider, url = _PROVIDER.search(self._prisma), _PRISMA_URL.search(self._prisma)
        if provider and url and _kind(provider[1]) == SQLITE:
            return "" if url[1] in own_variables(self.project) else url[1]
        name = next(iter(self.code.required(LIBSQL, "url")), "")
        return "" if name in file_variables(self.project) else name

    def unused_tokens(self) -> list[str]:
        """Return the variables for libsql's server, which sites insist on even with a file."""
        own = file_variables(self.project)
        return [name for name in self.code.required(LIBSQL, TOKEN) if name not in own]

    def is_in_files(self) -> bool:
        """Whether the site uses SQLite."""
        has_driver = any(map(_SQLITE.search, self.project.dependencies))
        return has_driver and {*self.wanted()} <= {SQLITE, REDIS}

    def example_values(self) -> ExampleValues:
        """Judge the values in the site's examples, which may take a second: call it in a thread."""
        return ExampleValues(self.project, self.code.files, self.own_variables, self.lifetimes())

    def data_paths(self) -> dict[str, str]:
        return data_paths(self.project, self._code)

    def lifetimes(self) -> dict[str, str]:
        """Return values for the variables that say how long a signed token is valid."""
        own = in_other_files(self.project, self._code) | file_variables(self.project)
        units = self.code.signing.lifetimes
        names = (name for name in units if name not in own and is_settable(name))
        return {name: LIFETIMES[units[name]] for name in names if units[name] in LIFETIMES}

    def secrets(self) -> tuple[str, ...]:
        """Return the variables without a value of their own that can be any random string."""
        own = file_variables(self.project)
        signing = [name for name in self._signing if name not in own]
        return secrets_in(self.project, self.names, self._code, signing)

    def guessable_secrets(self) -> list[str]:
        """Return the variables that can be any random string, and have a placeholder instead."""
        weak = [name for name, value in file_variables(self.project).items() if is_guessable(value)]
        return [name for name in weak if name in self._signing or is_secret(name)]

    def guessable_passwords(self) -> list[str]:
        found = guessable_passwords(self.project, self._code, self.own_variables)
        return [name for name in found if is_settable(name) and name not in self._signing]

    def doubtful_passwords(self) -> list[str]:
        """Return the other placeholders, which may be the site's own passwords, too."""
        known = {*self.own_variables, *self._signing, *self.guessable_passwords()}
        found = doubtful_passwords(self.project, self._code, {*known, *self.guessable_secrets()})
        return list(filter(is_settable, found))

    def short_secrets(self) -> list[str]:
        """Return the signing secrets that aren't placeholders, but can be found by trying."""
        own = file_variables(self.project)
        typed = (name for name in self._signing if own.get(name) and not looks_random(own[name]))
        return [name for name in typed if not (is_guessable(own[name]) or own[name][0] == "$")]

    def written_secrets(self) -> list[str]:
        """Return the site's own secrets and passwords that any reader of its sources knows."""
        signing = filter(file_variables(self.project).get, self._signing)
        names = dict.fromkeys((*signing, *own_credentials(self.project, self._code)))
        return [name for name in names if is_settable(name) and name not in self.own_variables]

    @cached_property
    def _signing(self) -> list[str]:
        names = (*self.code.signing.secrets, *implied_secrets(self.project, self.names))
        return [name for name in names if is_settable(name) and name not in self.own_variables]

    @cached_property
    def own_variables(self) -> frozenset[str]:
        """All of the site's database variables."""
        return frozenset(name for engine in USUAL for name in self.variables(engine))

    def wanted(self) -> Iterator[str]:
        """Yield the databases that the site requires."""
        project = self.project
        beside = {_kind(one) for name in COMPOSE for one in _IMAGE.findall(project.text(name))}
        nested = (project.settings(f"{name}/{PACKAGE}") for name in SERVER_DIRECTORIES)
        packages = {*project.dependencies}.union(
            *(texts(each.get("dependencies")) for each in nested)
        )
        drivers = {one for one, names in DRIVERS.items() if names & packages}
        used = [one for one in SQL if one in drivers]
        if used and {MONGODB, REDIS} <= drivers:  # it supports any, or monitors them
            drivers, used = drivers & beside, [one for one in used if one in beside]
        if used and MONGODB in drivers and self._connects_only_to_mongodb():
            used = []
        in_files = any(map(_SQLITE.search, packages))
        provider = _PROVIDER.search(self._prisma)
        chosen = (
            _kind(provider[1])
            if provider is not None
            else self._of_typeorm({*drivers, *([SQLITE] if in_files else [])})
            or self._of_settings(used)
        )
        if chosen:
            yield chosen
        elif not in_files or beside & drivers:
            yield from ([one for one in used if one in beside] or used)[:1]
            if MONGODB in drivers and not used and not project.uses(*LIKE_MONGODB):
                yield MONGODB
        if REDIS in drivers and not any(map(_IF_SET.search, self._texts())):
            yield REDIS

    def _connects_only_to_mongodb(self) -> bool:
        return bool(self.code.connections(MONGODB)) and not any(map(self.code.connections, SQL))

    def _of_settings(self, drivers: Container[str]) -> str:
        """Return the server named in example settings, if the site has a driver for it."""
        examples = (self.project.text(name) for name, _ in missing_settings(self.project))
        named = (_kind(one) for text in examples for one in _CHOSEN.findall(text))
        return next((one for one in named if one in drivers), "")

    def _of_typeorm(self, drivers: Container[str]) -> str:
        """Return the database that TypeORM's settings name, if the site has a driver for it."""
        if not self.project.uses("typeorm"):
            return ""
        own = (self.project.text(name) for name in ORM_CONFIGURATION)
        code = (text for text in self._code if "typeorm" in text)
        named = [_kind(one) for text in (*own, *code) for one in _ORM_TYPE.findall(text)]
        found = [one for one in named if one in drivers]
        return SQLITE if SQLITE in found else next(iter(found), "")

    @cached_property
    def _prisma(self) -> str:
        """The database part of Prisma's schema; since version 7 the URL is elsewhere."""
        found = (_SCHEMA.search(self.project.text(name)) for name in PRISMA)
        source = next((one[1] for one in found if one is not None), "")
        return source and source + self.project.configuration("prisma.config")

    def _parts(self, engine: str) -> dict[str, str]:
        """Map the site's variables for an engine to the part of the login that each holds."""
        others = self._of_others(engine)
        named = {
            name: part for name, part in self._named_parts(engine).items() if name not in others
        }
        used = self.code.parts(engine).items()
        return named | {name: part for name, part in used if part in {*PARTS, SERVER}}

    def _of_others(self, engine: str) -> set[str]:
        """Return the variables that go into the drivers of other databases only."""
        kinds = (kind for kind in USUAL if not {kind, engine} <= {*SQL})
        used = {name for kind in kinds for name in self.code.parts(kind)}
        remote = (each for each in self.code.connections(engine) if each.is_elsewhere)
        used |= {name for each in remote for part in each.parts for name in each.variables(part)}
        return used - self.code.parts(engine).keys()

    def _named_parts(self, engine: str) -> dict[str, str]:
        """Like :meth:`_parts`, judging by names, for code that can't be traced."""
        own = WORDS.get(engine, engine.upper())
        is_main = engine in SQL or (engine == MONGODB and MONGODB in self.wanted())
        words = f"{own}|{ANY_SQL}" if is_main else own
        ends = "|".join(f"(?P<{part}>{names})" for part, names in PARTS.items())
        pattern = re.compile(rf"(?:[A-Z0-9]+_)*?(?:{words})_?(?:{ends})")
        others = "|".join(one for other, one in WORDS.items() if other != engine)
        unrelated = re.compile(rf"(?:^|_)(?:{others}|{UNRELATED})(?:_|$)")
        of_prisma = dict.fromkeys(_PRISMA_URL.findall(self._prisma) if is_main else (), "url")
        found: dict[str, str] = {}
        for text in self._beside_code() if engine == MONGODB else ():
            urls = (name for name in _MONGODB_URL.findall(text) if not unrelated.search(name))
            found |= dict.fromkeys(urls, "url")
        for name in self.names:
            match = pattern.fullmatch(name)
            if match is not None and not unrelated.search(name):
                found[name] = str(match.lastgroup)
        found = {
            name: part for name, part in found.items() if part != "url" or name not in self._for_web
        }
        private = {name: part for name, part in found.items() if not is_built_in(name)}
        # A build shows the others to visitors, so a name counts only if nothing else leads there.
        has_way = of_prisma or self.code.connections(engine) or LOCATING & {*private.values()}
        return of_prisma | (private if has_way else found)

    @cached_property
    def _for_web(self) -> frozenset[str]:
        own = (f"{name}={value}" for name, value in file_variables(self.project).items())
        found = (text for text in (*own, *self._texts()) if "http" in text)
        return frozenset(name for text in found for name in _WEB_URL.findall(text))

    def _dialects(self, engine: str) -> Iterator[tuple[str, str]]:
        """Yield the variables that choose an engine."""
        used = self.code.parts(engine).items()
        for end, value in DIALECTS.get(engine, {}).items():
            yield from ((name, value) for name, part in used if part == end)
            chooses = re.compile(rf"(?:[A-Z0-9]+_)*?(?:{ANY_SQL})_{end}")
            yield from ((name, value) for name in self.names if chooses.fullmatch(name))

    @cached_property
    def names(self) -> tuple[str, ...]:
        """Names in the sources and examples that look like variables."""
        return tuple(dict.fromkeys(name for text in self._texts() for name in _NAME.findall(text)))

    def _texts(self) -> Iterator[str]:
        yield from self._beside_code()
        yield from self._code

    def _beside_code(self) -> Iterator[str]:
        yield from examples_in(self.project)
        yield from map(self.project.text, COMPOSE)

    @cached_property
    def _code(self) -> tuple[str, ...]:
        """The site's sources."""
        return tuple(self.code.files.values())


def _placeholder(engine: str, part: str) -> str:
    if part != SERVER:
        return f"{{{engine}.{part}}}"
    user, password, host, port, database = (
        _placeholder(engine, name) for name in ("user", "password", "host", "port", "database")
    )
    server = f"{'mysql' if engine == MARIADB else engine}://{user}:{password}@{host}:{port}"
    # MongoDB looks for the user in the URL's database, so the appended name must not replace that.
    return f"{server}/{database}?appName=" if engine == MONGODB else server


def _kind(name: str) -> str:
    return KINDS.get(name, name)


def question(engines: Sequence[str]) -> Question:
    """Return a question asking whether to create the databases that the site needs."""
    titles = " and ".join(TITLES[engine] for engine in engines)
    text = f"It needs {titles}. Should ood create a database, and install its server if necessary?"
    yes = Choice(",".join(engines), "yes")
    return Question(
        DATABASE, text, (yes, Choice(NONE, "no, I will set the variables for another one"))
    )


def published_logins(name: str, variables: Mapping[str, str]) -> Iterator[str]:
    """Yield a warning for each variable with a database's password that a build may publish."""
    for variable, value in variables.items():
        if is_built_in(variable) and (".url}" in value or ".password}" in value):
            yield (
                f"warning: {variable} has the password of its database, and builds put variables "
                "with that prefix into pages that visitors can read; in its sources, remove the "
                f"prefix, then: ood update {quote(name)}"
            )


def advice(name: str, engine: str) -> str:
    """Return advice instead of a question, for users who can't be asked now."""
    command = f"ood database add {quote(name)} {quote(engine)}"
    return f"it needs {TITLES[engine]}; to create a database: {command}"

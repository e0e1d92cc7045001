"""Finds where a site's code connects to databases, and where each part of the login comes from."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from ood.detect.source.flow import Flow, Imported, Joined, Record, Text, Value, Values, Variable
from ood.detect.source.javascript import Call, Script, entries

POSTGRES, MARIADB, REDIS, MONGODB, SQLITE = "postgres", "mariadb", "redis", "mongodb", "sqlite"
ANY_SERVER, LIBSQL = "sql", "libsql"
"""Engines of a library that works with any SQL server, and of SQLite behind a URL."""
SERVER, TOKEN = "server", "token"
"""Parts of a login: a URL to which the code adds the database's name, and libsql's password."""

_PACKAGES: Mapping[str, str] = {
    POSTGRES: "pg pg-pool pg-promise postgres slonik connect-pg-simple @fastify/postgres "
    "@prisma/adapter-pg @mikro-orm/postgresql drizzle-orm/node-postgres drizzle-orm/postgres-js",
    MARIADB: "mysql mysql2 mysql2/promise mariadb promise-mysql serverless-mysql @fastify/mysql "
    "express-mysql-session @prisma/adapter-mariadb @mikro-orm/mysql @mikro-orm/mariadb "
    "drizzle-orm/mysql2",
    ANY_SERVER: "sequelize sequelize-typescript @sequelize/core @nestjs/sequelize knex typeorm "
    "@nestjs/typeorm @mikro-orm/core @mikro-orm/nestjs",
    MONGODB: "mongoose mongodb connect-mongo connect-mongodb-session monk mongojs "
    "@nestjs/mongoose @fastify/mongodb @mikro-orm/mongodb @payloadcms/db-mongodb",
    REDIS: "redis ioredis @fastify/redis",
    LIBSQL: "@libsql/client @libsql/client/node @libsql/kysely-libsql @prisma/adapter-libsql "
    "drizzle-orm/libsql drizzle-orm/libsql/node",
}
_ENGINES = {name: engine for engine, names in _PACKAGES.items() for name in names.split()}
_CONNECTS = re.compile(
    r"|Pool|(?:Mongo)?Client|connect|create(?:Pool|Connection|Client)?|Sequelize|[kK]nex|Redis"
    r"|DataSource|forRoot(?:Async)?|init|defineConfig|drizzle|Prisma\w+|LibsqlDialect"
    r"|db|MongoStore|mongooseAdapter"
)
"""Members of these packages that take a login; the empty one is the package itself."""
_KEYS: Mapping[str, str] = {
    "url": "url uri connectionString conString mongoUrl clientUrl",
    "host": "host",
    "port": "port",
    "database": "database dbName databaseName",
    "user": "user username",
    "password": "password pass",
    TOKEN: "authToken",
    "DIALECT": "dialect",
    "TYPE": "type",
    "CLIENT": "client",
}
"""Options of drivers, by the part of a login or the kind of dialect that they hold."""
_NESTED = ("connection", "dbCredentials", "conObject", "config", "socket", "useFactory")
"""Options whose value is a URL or more options."""
_DIALECTS = {
    **dict.fromkeys(("pg", "postgres", "postgresql"), POSTGRES),
    **dict.fromkeys(("mysql", "mysql2", "mariadb"), MARIADB),
    **dict.fromkeys(("sqlite", "sqlite3", "better-sqlite3"), SQLITE),
    **dict.fromkeys(("turso", "libsql"), LIBSQL),
    "mongodb": MONGODB,
}
_NAMES_DIALECT = frozenset({"dialect", "type", "client"})
_HAS_LOGIN = frozenset({"database", "url", "connection", "dbCredentials", "use_env_variable"})
_RELEVANT = re.compile(
    rf"""["'](?:{"|".join(map(re.escape, _ENGINES))})["']|\bdialect\b|use_env_variable"""
    r"|\.mongoose\s*\.connect"
    rf"""|["'](?:{"|".join(_DIALECTS)})["']"""
)
_NOT_PRODUCTION = re.compile(r"dev(?:elopment)?|test(?:ing)?|staging|local", re.IGNORECASE)
_HOLE = re.compile("\0(\\d+)\0")
"""Stands for a computed part of a URL."""
_URL = re.compile(
    r"(?:[^:/]+://(?:(?P<user>[^:@/]*)(?::(?P<password>[^@]*))?@)?(?P<host>[^:/?]*)"
    rf"(?::(?P<port>[^/?]*))?|(?P<{SERVER}>\x00\d+\x00))(?:/(?P<database>[^?]*))?(?:\?.*)?"
)
LOCAL = frozenset({"localhost", "127.0.0.1", "::1", "[::1]", "0.0.0.0"})  # noqa: S104 - not bound


@dataclass
class Connection:
    """:ivar parts: the possible values of each part of the login.
    :ivar written_url: the beginning of a URL that the code has, instead of separate options.
    :ivar call: the name of the function that gets a URL for MongoDB as its first argument.
    :ivar options: the beginning of the object that has its host, user or database.
    :ivar caller: the file that opens it; empty for settings that a tool reads.
    """

    engine: str
    parts: dict[str, Values] = field(default_factory=dict)
    written_url: Text | None = None
    call: Text | None = None
    options: Text | None = None
    caller: str = ""

    def add(self, part: str, values: Values) -> None:
        if values:
            self.parts[part] = (*self.parts.get(part, ()), *values)

    def variables(self, part: str) -> list[str]:
        return [value.name for value in self.parts.get(part, ()) if isinstance(value, Variable)]

    def fixed(self, part: str) -> Text | None:
        """Return the text of a part that no variable can change."""
        texts = [value for value in self.parts.get(part, ()) if isinstance(value, Text)]
        return texts[0] if texts and len(texts) == len(self.parts[part]) else None

    @property
    def takes_login(self) -> bool:
        """Whether variables can lead a URL to a server with a password and a port of its own."""
        if self.written_url is None or self.variables("url") or self.variables(SERVER):
            return True
        is_direct = "+srv:" not in self.written_url.text and not self.is_elsewhere
        return is_direct and all(map(self.variables, ("user", "password", "port")))

    @property
    def is_elsewhere(self) -> bool:
        """Whether it always leads to another machine, which must not get ood's passwords."""
        host = self.fixed("host")
        return host is not None and host.text not in {"", *LOCAL} and not self.variables("url")

    def misses(self, host: str, port: int, database: str) -> bool:
        """Whether a part that it fixes differs from a database's address; port 0 is any."""
        hosts = LOCAL if host in LOCAL else {host}
        wanted = {"host": hosts, "database": {database}, "port": {str(port)} if port else ()}
        fixed = {part: self.fixed(part) for part in wanted if wanted[part]}
        differs = (text and text.text not in wanted[part] for part, text in fixed.items())
        return not self.variables("url") and any(differs)


def connections(flow: Flow) -> Iterator[Connection]:
    """Yield the connections in calls of drivers, and in settings that a tool reads itself."""
    for script in flow.scripts(_RELEVANT):
        for call in script.calls:
            yield from _of_call(flow, script, call)
        for literal, above in script.objects:
            keys = {key for key, _ in entries(literal)}
            is_settings = keys & _NAMES_DIALECT and keys & _HAS_LOGIN
            if (is_settings or "use_env_variable" in keys) and not any(
                map(_NOT_PRODUCTION.fullmatch, above)
            ):
                connection = Connection("" if "type" in keys or "client" in keys else ANY_SERVER)
                _add_options(flow, connection, (Record(script, literal),))
                yield _with_dialect(connection)


def package_calls(flow: Flow, script: Script, call: Call) -> Iterator[tuple[Imported, Call]]:
    """Yield the packages that a call may reach; registering a plugin counts as calling it."""
    if call.callee[-1].text == "register" and len(call.arguments) > 1:
        call = Call(call.arguments[0], call.arguments[1:])
    if [token.text for token in call.callee[-4:]] == [".", "mongoose", ".", "connect"]:
        yield Imported("mongoose", "connect"), call  # the site's models pass it on
        return
    for callee in flow.values(script, call.callee):
        if isinstance(callee, Imported):
            yield callee, call


def _of_call(flow: Flow, script: Script, written: Call) -> Iterator[Connection]:
    for callee, call in package_calls(flow, script, written):
        connection = Connection(_ENGINES.get(callee.package, ""), caller=script.path)
        if not connection.engine or not _CONNECTS.fullmatch(callee.member):
            continue
        arguments = [flow.values(script, argument) for argument in call.arguments]
        if connection.engine == MONGODB and callee.member == "db":
            connection.add("database", arguments[0] if arguments else ())
        elif "sequelize" in callee.package and len(arguments) > 2:
            for part, values in zip(("database", "user", "password"), arguments, strict=False):
                connection.add(part, values)
        elif arguments and callee.member != "db":
            _add_url(connection, arguments[0])
            if connection.engine == MONGODB and all(map(_may_be_url, arguments[0])):
                connection.call = Text(
                    written.callee[-1].text, script.path, call.arguments[0][0].line
                )
        for values in arguments:
            _add_options(flow, connection, values)
        if connection.parts or connection.call or callee.member in {"Pool", "Client"}:
            yield _with_dialect(connection)


def _may_be_url(value: Value) -> bool:
    """Options are no URL, and neither is the whole package that a session store is made for."""
    return bool(value.member) if isinstance(value, Imported) else not isinstance(value, Record)


def _add_options(flow: Flow, connection: Connection, values: Values, depth: int = 2) -> None:
    records = tuple(value for value in values if isinstance(value, Record) and value.literal)
    if not records:
        return
    for record in records:
        assert record.literal is not None, "they were chosen by that"
        if {key for key, _ in entries(record.literal)} & {"host", "user", "username", "database"}:
            connection.options = Text("{", record.script.path, record.literal.line)
    named = flow.member(records, "use_env_variable")
    connection.add("url", tuple(Variable(name.text) for name in named if isinstance(name, Text)))
    for part, keys in _KEYS.items():
        for key in keys.split():
            if part == "url":
                _add_url(connection, flow.member(records, key))
            else:
                connection.add(part, flow.member(records, key))
    for key in _NESTED if depth else ():
        nested = flow.member(records, key)
        _add_url(connection, nested if key == "connection" else ())
        _add_options(flow, connection, nested, depth - 1)


def _add_url(connection: Connection, values: Values) -> None:
    """Add a URL, which is a variable or is written in the code, with or without variables."""
    is_variable = any(isinstance(value, Variable) for value in values)
    for value in values:
        if isinstance(value, Joined):
            _add_url_parts(connection, value.parts)
        elif isinstance(value, Text) and not is_variable:
            _add_url_parts(connection, ((value,),))
        elif not isinstance(value, Record | Imported):
            connection.add("url", (value,))


def _add_url_parts(connection: Connection, pieces: tuple[Values, ...]) -> None:
    texts = {
        index: piece[0]
        for index, piece in enumerate(pieces)
        if len(piece) == 1 and isinstance(piece[0], Text)
    }
    url = "".join(texts[at].text if at in texts else f"\0{at}\0" for at in range(len(pieces)))
    match = _URL.fullmatch(url)
    if match is None and connection.engine == MONGODB and len(texts) == len(pieces):
        connection.written_url = texts[0]  # a placeholder, such as YOUR_URL
    if match is None or any("\0" in text.text for text in texts.values()):
        return
    connection.written_url = connection.written_url or texts.get(0)
    for part, written in match.groupdict().items():
        if hole := _HOLE.fullmatch(written or ""):
            is_whole = part == SERVER and match["database"] is None
            connection.add("url" if is_whole else part, pieces[int(hole[1])])
        elif written and "\0" not in written:
            place = next((text for text in texts.values() if written in text.text), None)
            connection.add(part, (Text(written, place.path, place.line),) if place else ())


def _with_dialect(connection: Connection) -> Connection:
    """Narrow the engine of a library for several to the one that its options name."""
    if connection.engine in {"", ANY_SERVER}:
        for part in ("DIALECT", "TYPE", "CLIENT"):
            if dialect := connection.fixed(part):
                connection.engine = _DIALECTS.get(dialect.text, "")
            elif connection.variables(part) and {"database", "host"} <= connection.parts.keys():
                connection.engine = ANY_SERVER
    return connection

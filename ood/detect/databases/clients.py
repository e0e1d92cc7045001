"""Finds where an app connects to databases, and where the credentials come from."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, islice

from ood.detect.databases.drivers import ANY_SERVER, CLIENTS, NAMED
from ood.detect.source.index import SourceIndex
from ood.detect.source.roles import FileRole
from ood.detect.source.syntax import Condition, Node
from ood.detect.source.tracing import DataFlow
from ood.detect.source.values import (
    Concatenation,
    EnvValue,
    ObjectValue,
    PackageValue,
    TextValue,
    Values,
)
from ood.model.data.database_urls import LOCAL, LOCATING, SERVER
from ood.model.data.engines import MONGODB, REDIS, SQL

CONNECTIONS_MAX = 100
"""Connections to examine; an app has a few, or one in each of its scripts."""
TOKEN = "token"  # noqa: S105 - libsql's part of a login

_CONNECTS = re.compile(
    r"|Pool|(?:Mongo)?Client|connect|create(?:Pool|Connection|Client)?|Sequelize|[kK]nex|Redis"
    r"|DataSource|forRoot(?:Async)?|init|defineConfig|drizzle|Prisma\w+|LibsqlDialect"
    r"|db|MongoStore|mongooseAdapter|neon"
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
_NAMES_DIALECT = frozenset({"dialect", "type", "client"})
_HAS_LOGIN = frozenset({"database", "url", "connection", "dbCredentials", "use_env_variable"})
_NOT_PRODUCTION = re.compile(r"dev(?:elopment)?|test(?:ing)?|staging|local", re.IGNORECASE)
_PLACEHOLDER = re.compile("\0(\\d+)\0")
"""Stands for a computed part of a URL."""
_URL = re.compile(
    r"(?:[^:/]+://(?:(?P<user>[^:@/]*)(?::(?P<password>[^@]*))?@)?(?P<host>[^:/?]*)"
    rf"(?::(?P<port>[^/?]*))?|(?P<{SERVER}>\x00\d+\x00))(?:/(?P<database>[^?]*))?(?:\?.*)?"
)
_SSLMODE = re.compile(r"[?&]sslmode=(?:require|verify)")


@dataclass
class Connection:
    """A place where an app's code connects to a database, with the credentials it passes.

    :ivar node: the call, or the options that a tool reads.
    :ivar parts: the possible values of each field of the credentials, such as ``host``.
    :ivar written_url: the beginning of a URL in the code.
    :ivar options: the object that has its host, user or database.
    :ivar tls: the option ``ssl``, or the text that appends ``sslmode`` to its URL.
    :ivar is_optional: whether the app goes on without it if its address is unset.
    """

    engine: str
    node: Node
    parts: dict[str, Values] = field(default_factory=dict)
    written_url: TextValue | None = None
    options: Node | None = None
    tls: Node | TextValue | None = None
    is_optional: bool = False
    in_script: bool = False

    def suits(self, engine: str) -> bool:
        return self.engine == engine or (self.engine == ANY_SERVER and engine in SQL)

    def add(self, part: str, values: Values) -> None:
        if values:
            self.parts[part] = (*self.parts.get(part, ()), *values)

    def variables(self, *parts: str) -> list[EnvValue]:
        values = (value for part in parts for value in self.parts.get(part, ()))
        return [value for value in values if isinstance(value, EnvValue)]

    def texts(self, part: str) -> list[TextValue]:
        return [value for value in self.parts.get(part, ()) if isinstance(value, TextValue)]

    def fixed(self, part: str) -> TextValue | None:
        """Return the text of a part that no variable can change."""
        texts = sorted(self.texts(part), key=lambda text: "test" in text.text)
        return texts[0] if texts and len(texts) == len(self.parts[part]) else None

    @property
    def takes_login(self) -> bool:
        """Whether variables can supply the user, password and port of the connection's URL."""
        if self.written_url is None or self.variables("url") or self.variables(SERVER):
            return True
        is_direct = "+srv:" not in self.written_url.text and not self.is_elsewhere
        return is_direct and all(map(self.variables, ("user", "password", "port")))

    @property
    def is_elsewhere(self) -> bool:
        """Whether the host is a fixed remote one, which must not get ood's passwords."""
        host = self.fixed("host")
        return host is not None and host.text not in {"", *LOCAL} and not self.variables("url")


def find_connections(index: SourceIndex) -> list[Connection]:
    """Return the database connections in an app's driver calls and configuration files."""
    flow = DataFlow(index)
    every = map(_with_dialect, chain(_in_calls(index, flow), _in_settings(index, flow)))
    found = [*islice((each for each in every if each.engine), CONNECTIONS_MAX)]
    conditions = {condition for each in found for condition in each.node.conditions()}
    for each in found:
        each.in_script = index.role(each.node.path) is FileRole.SCRIPT
        each.is_optional = any(
            (test, not holds) not in conditions and _is_switch(flow, each, Condition(test, holds))
            for test, holds in each.node.conditions()
        )
    return sorted(found, key=lambda each: each.in_script)


def _is_switch(flow: DataFlow, connection: Connection, condition: Condition) -> bool:
    """Whether a condition is that the connection's address is set, with no error otherwise."""
    test, holds = condition
    if test.parent is None or any(test.parent.find("throw_statement", nested=False)):
        return False
    while test.operator == "!":
        test, holds = test.children[0], not holds
    address = {variable.name for variable in connection.variables(*LOCATING)}
    tested = flow.values(test) if holds and address and test.operator != "===" else ()
    return bool(tested) and all(isinstance(one, EnvValue) and one.name in address for one in tested)


def _in_calls(index: SourceIndex, flow: DataFlow) -> Iterator[Connection]:
    passed_on = (  # by the app's models, as db.mongoose
        (PackageValue("mongoose", "connect"), call, call.arguments)
        for call in index.calls("mongoose.connect")
        if call.dotted.endswith(".mongoose.connect")
    )
    for callee, call, arguments in chain(
        flow.package_calls(*CLIENTS, roles=FileRole.OWN), passed_on
    ):
        if callee.package in CLIENTS and _CONNECTS.fullmatch(callee.member):
            connection = Connection(CLIENTS[callee.package], call)
            _add_arguments(flow, connection, callee, [*map(flow.values, arguments)])
            if connection.parts or connection.written_url or _has_defaults(callee):
                yield connection


def _has_defaults(callee: PackageValue) -> bool:
    """Whether a call opens a connection even without arguments."""
    is_redis = CLIENTS[callee.package] == REDIS and callee.member in {"", "Redis", "createClient"}
    return is_redis or callee.member in {"Pool", "Client"}


def _add_arguments(
    flow: DataFlow, connection: Connection, callee: PackageValue, arguments: Sequence[Values]
) -> None:
    if callee.member == "db":
        connection.add("database", arguments[0] if arguments and connection.suits(MONGODB) else ())
    elif "sequelize" in callee.package and len(arguments) > 2:
        for part, values in zip(("database", "user", "password"), arguments, strict=False):
            connection.add(part, values)
    elif arguments:
        _add_url(connection, arguments[0])
    for values in arguments:
        _add_options(flow, connection, values)


def _in_settings(index: SourceIndex, flow: DataFlow) -> Iterator[Connection]:
    words = ("dialect", "use_env_variable", *(f"{q}{name}{q}" for name in NAMED for q in "'\""))
    in_json = map(index.file, index.named(r"(?i)(?:config|database|settings).*\.json\Z"))
    files = (
        *index.files(*words, roles=FileRole.OWN),
        *(one for one in in_json if one.mentions(*words)),
    )
    for node in (
        node for file in files for node in file.objects(*_NAMES_DIALECT, "use_env_variable")
    ):
        keys = node.entries.keys()
        if keys & _HAS_LOGIN and not any(map(_NOT_PRODUCTION.fullmatch, node.keys)):
            connection = Connection("" if keys & {"type", "client"} else ANY_SERVER, node)
            _add_options(flow, connection, flow.values(node))
            yield connection


def _add_options(flow: DataFlow, connection: Connection, values: Values, depth: int = 2) -> None:
    records = tuple(value for value in values if isinstance(value, ObjectValue))
    if not records:
        return
    for node in (record.node for record in records):
        if node.entries.keys() & {"host", "user", "username", "database"}:
            connection.options = node
        options = (node.get("extra", "ssl"), node.get("dialectOptions", "ssl"), node.get("ssl"))
        connection.tls = next(filter(None, options), connection.tls)
    named = (
        name for name in flow.member(records, "use_env_variable") if isinstance(name, TextValue)
    )
    connection.add("url", tuple(EnvValue(name.text, node=name.node) for name in named))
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
    is_variable = any(isinstance(value, EnvValue) for value in values)
    for value in values:
        if isinstance(value, Concatenation):
            _add_url_parts(connection, value.parts)
        elif isinstance(value, TextValue) and not is_variable:
            _add_url_parts(connection, ((value,),))
        elif not isinstance(value, ObjectValue | PackageValue):
            connection.add("url", (value,))


def _add_url_parts(connection: Connection, pieces: tuple[Values, ...]) -> None:
    texts = {
        index: piece[0]
        for index, piece in enumerate(pieces)
        if len(piece) == 1 and isinstance(piece[0], TextValue)
    }
    url = "".join(texts[at].text if at in texts else f"\0{at}\0" for at in range(len(pieces)))
    demands = (text for text in texts.values() if _SSLMODE.search(text.text))
    connection.tls = next(demands, connection.tls)
    match = _URL.fullmatch(url)
    if match is None and connection.engine == MONGODB and len(texts) == len(pieces):
        connection.written_url = texts[0]  # a placeholder, such as YOUR_URL
    if match is None or any("\0" in text.text for text in texts.values()):
        return
    connection.written_url = connection.written_url or texts.get(0)
    for part, written in match.groupdict().items():
        if placeholder := _PLACEHOLDER.fullmatch(written or ""):
            is_whole = part == SERVER and match["database"] is None
            connection.add("url" if is_whole else part, pieces[int(placeholder[1])])
        elif written and "\0" not in written:
            place = next((text for text in texts.values() if written in text.text), None)
            connection.add(part, (TextValue(written, place.node),) if place else ())


def _with_dialect(connection: Connection) -> Connection:
    """Narrow the engine of a library for several to the one that its options name."""
    if connection.engine in {"", ANY_SERVER}:
        for part in ("DIALECT", "TYPE", "CLIENT"):
            if dialect := connection.fixed(part):
                connection.engine = NAMED.get(dialect.text, "")
            elif connection.variables(part) and {"database", "host"} <= connection.parts.keys():
                connection.engine = ANY_SERVER
    return connection

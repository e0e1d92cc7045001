"""Chooses the variables through which an app gets the credentials of its database.

Those that an ORM declares or that reach a driver count, whatever their names. Names only count
for code that can't be traced.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from ood.detect.databases.clients import TOKEN, Connection
from ood.detect.databases.drivers import LIBSQL
from ood.detect.databases.facts import LoginVariable
from ood.detect.databases.names import (
    dialect_for,
    find_mentions,
    is_conventional,
    is_settable,
    url_part_for,
)
from ood.detect.orms.facts import Orm
from ood.detect.source.environment import env_reads, is_only_tested
from ood.detect.source.index import SourceIndex
from ood.detect.variables.envfiles import file_variables
from ood.model.apps.variables import is_build_time_variable
from ood.model.data.database_urls import LOCATING, SERVER, remote_host
from ood.model.data.engines import (
    DIALECTS,
    FILE,
    LIBPQ,
    MARIADB,
    MONGODB,
    POSTGRES,
    REDIS,
    REDIS_LOGIN,
    SQL,
    SQLITE,
    default_url_variable,
)
from ood.model.plan import DECLARED

_PARTS = ("user", "password", "host", "port", "database")
Variables = dict[str, LoginVariable]


class LoginVariableFinder:
    """Finds the environment variables from which an app reads its database credentials.

    :param main: the engine of the app's main database; may be empty.
    """

    def __init__(
        self, index: SourceIndex, connections: Sequence[Connection], orms: Sequence[Orm], main: str
    ) -> None:
        self._index, self._connections, self._orms, self._main = index, connections, orms, main
        self._mentions = find_mentions(index)
        self._file_env = file_variables(index.project)

    def variables(self, engine: str) -> tuple[tuple[LoginVariable, ...], tuple[LoginVariable, ...]]:
        """Return the variables to set for a database, and those that only might be."""
        own = [each for each in self._connections if each.suits(engine) and not each.is_elsewhere]
        declared, traced = self._declared(engine), self._traced(engine, own)
        main = [each for each in own if not self._is_secondary(engine, each)]
        if not declared and not any(
            each.variables(*LOCATING) for each in main if not each.in_script
        ):
            main = own
        chosen = declared | self._traced(engine, main) | declared
        taken = self._of_others(engine) - traced.keys()
        named = {
            key: one for key, one in self._named(engine) if key not in (*taken, *traced, *chosen)
        }
        chosen |= _plausible(named, chosen)
        spare = self._spare_form(chosen, main) - declared.keys()
        chosen = {name: one for name, one in chosen.items() if name not in spare}
        usual = default_url_variable(engine)
        if not _locates(chosen) and usual not in taken:
            chosen.setdefault(usual, self._variable(engine, usual, "url", ""))
        if engine == POSTGRES:
            chosen = chosen | self._of_postgres(own) | chosen
        if engine == REDIS and _lacks_password(chosen, own):
            url = _placeholder(engine, "url")
            chosen[REDIS_LOGIN] = LoginVariable(REDIS_LOGIN, "", url, basis=DECLARED)
        others = (one for name, one in (named | traced).items() if name not in chosen)
        return tuple(chosen.values()), tuple(others)

    def of_file(self) -> tuple[LoginVariable, ...]:
        """Return the variable for the URL of an SQLite file, and libsql's for a token."""
        prisma = (orm for orm in self._orms if orm.name == "prisma" and self._main == SQLITE)
        declared = (found for orm in prisma for found in orm.url_variables)
        urls = [LoginVariable(one.value, "url", FILE, one.evidence, one.basis) for one in declared]
        urls += self._required_by_libsql("url", FILE)
        if not urls or urls[0].name in self._file_env:
            return ()
        tokens = self._required_by_libsql(TOKEN, "unused")  # apps insist on one even for a file
        return (urls[0], *(token for token in tokens if token.name not in self._file_env))

    def _required_by_libsql(self, part: str, value: str) -> Iterator[LoginVariable]:
        for each in (each for each in self._connections if each.engine == LIBSQL):
            for read in each.variables(part)[:1]:
                if is_settable(read.name) and not any(text.text for text in each.texts(part)):
                    yield LoginVariable(read.name, part, value, (read.node or each.node).place)

    def _variable(
        self, engine: str, name: str, part: str, evidence: str, default: str = ""
    ) -> LoginVariable:
        host = remote_host(part, self._file_env.get(name) or default)
        return LoginVariable(name, part, _placeholder(engine, part), evidence, remote_host=host)

    def _declared(self, engine: str) -> Variables:
        """Return the URL variables in the configuration of the app's ORMs."""
        return {
            url.value: replace(
                self._variable(engine, url.value, "url", url.evidence), basis=DECLARED
            )
            for orm in self._orms
            if engine in ((orm.engine.value,) if orm.engine else SQL)
            for url in orm.url_variables
            if url.basis == DECLARED and is_settable(url.value)
        }

    def _traced(self, engine: str, connections: Sequence[Connection]) -> Variables:
        found: Variables = {}
        dialects = DIALECTS.get(engine, {})
        for each in connections:
            for part in ("url", SERVER, *_PARTS, *dialects):
                default = next((text.text for text in each.texts(part)), "")
                for read in (read for read in each.variables(part) if is_settable(read.name)):
                    place = (read.node or each.node).place
                    found.setdefault(
                        read.name,
                        LoginVariable(read.name, "", dialects[part], place)
                        if part in dialects
                        else self._variable(engine, read.name, part, place, default),
                    )
        return found

    def _is_secondary(self, engine: str, connection: Connection) -> bool:
        """Whether a connection is optional or has its own server, under names of its own."""
        variables = self._traced(engine, [connection]).values()
        address = [variable for variable in variables if variable.part in LOCATING]
        if any(is_conventional(variable.name) for variable in address):
            return False
        return connection.is_optional or any(variable.remote_host for variable in address)

    def _of_others(self, engine: str) -> set[str]:
        """Return the variables that reach another kind of database, or a fixed other machine."""
        kinds = (*SQL, SQLITE, LIBSQL) if engine in SQL else (engine,)
        others = (
            one for one in self._connections if one.is_elsewhere or not any(map(one.suits, kinds))
        )
        return {variable.name for each in others for variable in each.variables(*each.parts)}

    def _named(self, engine: str) -> Iterator[tuple[str, LoginVariable]]:
        for name, mention in self._mentions.items():
            value = self._file_env.get(name) or mention.value
            if part := url_part_for(engine, name, value, is_main=engine in (*SQL, self._main)):
                yield name, self._variable(engine, name, part, mention.evidence)
            elif dialect := dialect_for(engine, name):
                yield name, LoginVariable(name, "", dialect, mention.evidence)

    def _spare_form(self, chosen: Variables, connections: Sequence[Connection]) -> set[str]:
        """Return the redundant variables of an app that reads both a URL and its fields.

        Its example shows which one it expects; otherwise a URL wins for which the code tests.
        """
        urls = {name for name, one in chosen.items() if one.part == "url"}
        parts = {name for name, one in chosen.items() if one.part in _PARTS}
        if not urls or not any(chosen[name].part == "host" for name in parts):
            return set()
        listed = {name for name, mention in self._mentions.items() if mention.in_example}
        uses = (use for read in env_reads(self._index, *urls) for use in read.uses)
        if listed.isdisjoint(parts) and (urls & listed or any(map(is_only_tested, uses))):
            spare, kept = parts, urls
        elif listed.isdisjoint(urls) and {chosen[name].part for name in parts & listed} == {
            *_PARTS
        }:
            spare, kept = {url.name for each in connections for url in each.variables("url")}, parts
        else:
            return set()
        reads = ({one.name for one in each.variables(*each.parts)} for each in connections)
        return spare.difference(*(names for names in reads if names.isdisjoint(kept)))

    def _of_postgres(self, connections: Sequence[Connection]) -> Variables:
        """Return the variables that libraries read by themselves."""
        place = next((each.node.place for each in connections if not each.parts), "")
        found = {name: self._variable(POSTGRES, name, part, place) for name, part in LIBPQ.items()}
        options = (pair for orm in self._orms for pair in orm.postgres_variables)
        return found | {name: LoginVariable(name, "", text, "", DECLARED) for name, text in options}


def _locates(variables: Variables) -> bool:
    return any(variable.part in LOCATING for variable in variables.values())


def _lacks_password(variables: Variables, connections: Sequence[Connection]) -> bool:
    """Whether an app, or one of its connections, takes a host but no password."""
    parts = {variable.part for variable in variables.values()}
    return ("host" in parts and "password" not in parts) or any(
        each.variables("host") and not each.variables("password") for each in connections
    )


def _plausible(named: Variables, traced: Variables) -> Variables:
    """Choose among variables that only have a suitable name.

    One with a prefix of its own, such as ``GEO_DATABASE_URL``, is a last resort. After that come
    those that a build shows to visitors.
    """
    prefixes = {name.partition("_")[0] for name in traced}
    plain = {
        key: one
        for key, one in named.items()
        if is_conventional(key) or key.partition("_")[0] in prefixes
    }
    private = {name: one for name, one in named.items() if not is_build_time_variable(name)}
    parts = {variable.part for variable in (traced | plain).values()}
    if parts & {"url", SERVER}:
        return plain
    if "host" in parts:
        return plain | {key: one for key, one in private.items() if one.part not in {"url", *parts}}
    return private if traced or _locates(private) else named


def _placeholder(engine: str, part: str) -> str:
    if part != SERVER:
        return f"{{{engine}.{part}}}"
    user, password, host, port, database = (_placeholder(engine, name) for name in _PARTS)
    server = f"{'mysql' if engine == MARIADB else engine}://{user}:{password}@{host}:{port}"
    # MongoDB looks for the user in the URL's database, so the appended name must not replace that.
    return f"{server}/{database}?appName=" if engine == MONGODB else server

"""The databases that an app uses, and how it gets their credentials."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from ood.model.data.database_urls import LOCATING
from ood.model.data.engines import SQL, default_url_variable
from ood.model.plan import INFERRED


class DatabaseNeed(msgspec.Struct, frozen=True):
    """A database server that an app uses.

    :ivar is_optional: whether the app only connects if a variable is set.
    :ivar service: the Compose service that runs it, if the app's code always connects to one.
    """

    engine: str
    evidence: str
    basis: str = INFERRED
    is_optional: bool = False
    service: str = ""


class LoginVariable(msgspec.Struct, frozen=True):
    """An environment variable from which an app reads a database URL, credential or option.

    :ivar part: url, server, host, port, database, user or password; empty for an option.
    :ivar value: leads to ood's database, with placeholders.
    :ivar evidence: empty if the name is only a convention.
    :ivar remote_host: the other machine that its value in ``.env``, or its default, names.
    """

    name: str
    part: str
    value: str
    evidence: str = ""
    basis: str = INFERRED
    remote_host: str = ""


class LoginLiteral(msgspec.Struct, frozen=True):
    """A database credential, such as the host or user, that is hard-coded in an app.

    :ivar text: empty for a password or a URL.
    """

    part: str
    text: str
    evidence: str


class DatabaseAccess(msgspec.Struct, frozen=True, kw_only=True):
    """The variables and hard-coded values with which an app connects to one database engine.

    :ivar variables: those that it needs for that.
    :ivar alternatives: another form of the same login, or that of an optional second database.
    :ivar literals: what all of its server's connections hard-code.
    :ivar users: the users that any connection hard-codes, also a tool's.
    :ivar portless: the place of a login that can't take a port.
    :ivar passwordless: likewise, a password from a variable.
    :ivar tls: the place that demands a trusted certificate.
    :ivar url_overrides_tls: whether a parameter in the URL can turn that off.
    :ivar remedy: the change to its code that replaces the literals.
    :ivar at_default_address: whether it expects a server on localhost, without a password.
    """

    variables: tuple[LoginVariable, ...] = ()
    alternatives: tuple[LoginVariable, ...] = ()
    literals: tuple[LoginLiteral, ...] = ()
    users: tuple[LoginLiteral, ...] = ()
    portless: str = ""
    passwordless: str = ""
    tls: str = ""
    url_overrides_tls: bool = False
    remedy: str = ""
    at_default_address: bool = False

    @property
    def env(self) -> dict[str, str]:
        return {variable.name: variable.value for variable in self.variables}

    @property
    def possible_env(self) -> dict[str, str]:
        return {variable.name: variable.value for variable in self.alternatives} | self.env

    @property
    def locating(self) -> set[str]:
        """The names of the variables that give the database server's address."""
        every = (*self.variables, *self.alternatives)
        return {variable.name for variable in every if variable.part in LOCATING}


class DatabaseFacts(msgspec.Struct, frozen=True, kw_only=True):
    """The findings of the source analysis on an app's databases.

    :ivar needs: its main database, if that has a server, and Redis.
    :ivar uses_sqlite: whether it has a driver for SQLite, and no other main database.
    :ivar imports_sqlite: whether its code loads such a driver, even beside another database.
    :ivar file: the variables without a default that choose its SQLite file, the URL first.
    :ivar in_memory: where it opens an SQLite database without a file.
    :ivar development_settings: the file in which it finds no database for production.
    :ivar start_loads_env: whether its start command replaces its variables by those in ``.env``.
    :ivar env_files: the other env files that its code names, relative to its directory.
    :ivar neon: where it lists or imports Neon's driver.
    :ivar words: those in its code, in lower case and without underscores, to look up columns.
    """

    needs: tuple[DatabaseNeed, ...] = ()
    accesses: Mapping[str, DatabaseAccess] = {}
    uses_sqlite: bool = False
    imports_sqlite: bool = False
    file: tuple[LoginVariable, ...] = ()
    in_memory: str = ""
    development_settings: str = ""
    start_loads_env: bool = False
    env_files: tuple[str, ...] = ()
    neon: str = ""
    words: str = ""

    def access(self, engine: str) -> DatabaseAccess:
        usual = LoginVariable(default_url_variable(engine), "url", f"{{{engine}.url}}")
        return self.accesses.get(engine) or DatabaseAccess(variables=(usual,))

    def url_variable(self, engine: str) -> str:
        """Return the variable from which the app reads a database's URL, or else the usual one."""
        read = (one.name for one in self.access(engine).variables if one.part == "url")
        usual = default_url_variable(engine)
        return min(read, key=usual.__ne__, default=usual)

    @property
    def sql_engine(self) -> str:
        """The engine of the app's SQL server; empty if there is none."""
        return next((need.engine for need in self.needs if need.engine in SQL), "")

    @property
    def names(self) -> frozenset[str]:
        """All variables that belong to a database, whether or not ood sets them."""
        groups = (each.variables + each.alternatives for each in self.accesses.values())
        return frozenset(variable.name for group in (self.file, *groups) for variable in group)

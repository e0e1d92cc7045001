"""Database credentials."""

from __future__ import annotations

from collections.abc import Container, Mapping

import msgspec

STANDBY_INSTANCE = "postgres-standby-"
"""Begins the name of the PostgreSQL instance of an app with a standby."""


class Login(msgspec.Struct, frozen=True, kw_only=True):
    """An app's credentials for its database.

    :ivar engine: name of the :class:`~ood.interfaces.data.IDatabaseEngine`.
    :ivar port: 0 if ``host`` lists MongoDB's servers with their ports, or names an SRV record.
    :ivar database: its name; a number for Redis.
    :ivar password: secret; only ever put in root-only files, pipes and the app's environment.
    :ivar external: whether the database is managed outside ood, which never creates or drops it.
    :ivar options: URL parameters, such as ``sslmode=require``.
    :ivar instance: the name of its server, if that is a separate instance for clones or a standby.
    :ivar system_user: the app's user on this machine, which runs the client programs. It is looked
        up whenever a login is handed out, and is never stored.
    """

    engine: str
    host: str
    port: int
    database: str
    user: str
    password: str
    external: bool = False
    options: str = ""
    instance: str | msgspec.UnsetType = msgspec.UNSET
    system_user: str | msgspec.UnsetType = msgspec.UNSET

    def stored(self) -> Login:
        """Return the login as it is stored, compared and sent to other machines."""
        return msgspec.structs.replace(self, system_user=msgspec.UNSET)

    def __repr__(self) -> str:
        return f"<{self.engine} database {self.database}>"


class ServerProfile(msgspec.Struct, frozen=True, kw_only=True):
    """The settings that a database server for clones copies from production's.

    They make apps behave the same on both.

    :ivar version: the major version, if several can be installed.
    :ivar script: statements for the administrator, which can be repeated.
    """

    version: str = ""
    locale: str = ""
    settings: Mapping[str, str] = {}
    script: str = ""


DATABASE = "database"
"""Key of the answer that lists a new app's database engines, separated by commas."""
ASK, NONE = "ask", "none"
"""Other values of that answer: ask the user; don't create any."""
SECRET_FILE = "/proc/self/fd/3"  # noqa: S105 - a path
"""Path from which a database client reads its secret, an anonymous file."""
NO_FILES = ("PSQLRC", "PSQL_HISTORY", "MYSQL_HISTFILE", "REDISCLI_HISTFILE", "REDISCLI_RCFILE")
"""Variables that keep a client away from the app's own files."""


class LayoutQuery(msgspec.Struct, frozen=True, kw_only=True):
    """A database client command and its query, for detecting tables altered during a dump.

    It prints a line for each table, which changes when the table is altered.
    """

    arguments: tuple[str, ...]
    text: str


class ClientProgram(msgspec.Struct, frozen=True, kw_only=True):
    """A database client, set up with an app's credentials.

    :ivar secret: content of :data:`SECRET_FILE`.
    :ivar user: the system user as whom root has to run it; by default the API names the app's.
    :ivar gaps: sentences on what the dump that it writes lacks.
    :ivar layout: to run before and after a dump, with the same user, variables and secret.
    """

    arguments: tuple[str, ...]
    env: Mapping[str, str] = {}
    secret: str = ""
    user: str = ""
    gaps: tuple[str, ...] = ()
    layout: LayoutQuery | None = None


class ConnectionUsage(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The number of an app's connections to a shared database server, and its limit.

    :ivar title: the kind of server, such as ``PostgreSQL``.
    """

    app: str
    title: str
    used: int
    limit: int


class Database(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An app's database. Never contains a password.

    :ivar engine: the kind of its server, such as ``postgres``.
    :ivar title: the same for people, such as ``PostgreSQL``.
    :ivar external: whether it is managed outside ood, which never removes it.
    :ivar deleted: whether its app no longer exists.
    :ivar replaced: whether it was set aside, because its app continued with another copy.
    :ivar moved: whether its app runs on another machine now, and has left it behind.
    :ivar variables: the variables that pass its login to the app.
    :ivar machine: the machine of the cluster that has it; empty for this one.
    :ivar notes: what the user has to know about a new database, as sentences.
    :ivar needs_release: whether a new database gets its tables from the app's next release, such as
        one that is ordered with ``repeat``.
    """

    app: str
    engine: str
    title: str
    database: str
    host: str
    port: int
    user: str
    external: bool = False
    deleted: bool = False
    replaced: bool = False
    moved: bool = False
    variables: tuple[str, ...] = ()
    machine: str = ""
    notes: tuple[str, ...] = ()
    needs_release: bool = False


class DumpFile(msgspec.Struct, frozen=True, kw_only=True):
    """The description of a finished database dump.

    :ivar name: a name under which to save it.
    :ivar gaps: sentences on what it lacks.
    """

    name: str
    gaps: tuple[str, ...] = ()


def former_owner(name: str, apps: Container[str]) -> str:
    """Return the app whose database was set aside under ``name``; empty for any other name."""
    prefix, _, app = name.partition(".")
    return (
        app if prefix.rstrip("0123456789") == "former" and app in apps and name not in apps else ""
    )


def canonical_host(login: Login) -> str:
    """Return a login's host, with one spelling for this machine."""
    host = login.host.lower()
    return "127.0.0.1" if host in {"localhost", "::1"} else host

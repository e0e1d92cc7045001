"""Follows the structure of a PostgreSQL dump: its databases, and whether it is whole."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise

import msgspec

from ood.databases.postgres.core.lexer import (
    Comment,
    CopyData,
    DumpError,
    DumpItem,
    PsqlCommand,
    Statement,
    incomplete_dump_error,
)
from ood.databases.postgres.core.properties import Locale
from ood.databases.postgres.core.statements import (
    StatementKind,
    classify_statement,
    name_after,
    parse_owner_change,
)
from ood.errors import Remedy

SYSTEM_DATABASES = frozenset({"", "postgres", "template1"})
"""Databases that every dump of pg_dumpall has; the empty name stands for the part before the first.
"""

_HARMLESS = re.compile(r"\\(restrict|unrestrict|echo|set ON_ERROR_STOP)(\s[^\\`]*)?")
_ENCODING = re.compile(r"\\encoding\s+(\w+)\s*")
_CONNECT = re.compile(
    r"""\\c(?:onnect)?\s+(?:-reuse-previous=on\s+)?("(?:[^"]|"")*"|[^\s;\\`]+)[^\\`]*"""
)
_PG_DUMP = re.compile(rb"-- PostgreSQL database (cluster )?dump( complete)?\s*")
_VERSION = re.compile(rb"-- Dumped from database version (\d+)")
_ADMINER = re.compile(rb"-- Adminer \S+ PostgreSQL .*dump")
_ADMINER_END = re.compile(rb"-- \d{4}-\d\d-\d\d \d\d:\d\d")
_MYSQL = re.compile(rb"-- (MySQL dump|MariaDB dump|phpMyAdmin SQL|Adminer \S+ (MySQL|MariaDB))")
_CLEANING = re.compile(r"ALTER (FOREIGN )?TABLE |ALTER PUBLICATION |CREATE OR REPLACE VIEW ")
"""Statements that ``pg_dump --clean`` writes among its DROP statements."""
_NEW_TABLE = re.compile(r"CREATE (?:UNLOGGED )?TABLE (\S+ \. \S+) ")
_ACTING = re.compile(r"SET SESSION AUTHORIZATION '|ALTER DEFAULT PRIVILEGES FOR ROLE ")
_BEFORE_ROLE = ("AUTHORIZATION", "ROLE")
"""Other ways than OWNER TO in which a dump names an owner."""
_OF_THE_SERVER = frozenset(
    {
        StatementKind.IGNORED,
        StatementKind.SETTING,
        StatementKind.CREATE_DATABASE,
        StatementKind.PROPERTY,
    }
)


class DumpSummary(msgspec.Struct, frozen=True, kw_only=True):
    """The facts about a PostgreSQL dump that are needed to load it.

    :ivar database: the database that the dump connects to; empty if it names none.
    :ivar locale: the locale in the dump's CREATE DATABASE statement, if any.
    :ivar owners: the roles that own the dump's objects, most frequent first.
    :ivar version: major version of its server; 0 if unknown.
    """

    database: str
    locale: Locale | None
    owners: tuple[str, ...]
    extensions: tuple[str, ...]
    version: int


@dataclass
class _Database:
    locale: Locale | None = None
    owners: Counter[str] = field(default_factory=Counter)
    extensions: list[str] = field(default_factory=list)
    tables: dict[str, int] = field(default_factory=dict)
    """The number of the pg_dump within the file that creates each."""
    has_definitions: bool = False
    has_rows: bool = False


class DumpOutline:
    """Tracks the structure of a PostgreSQL dump as it is read, and checks that it is whole.

    :ivar database: the database that the current statement is for.
    """

    def __init__(self) -> None:
        self.database = ""
        self._databases: defaultdict[str, _Database] = defaultdict(_Database)
        self._version = 0
        self._pg_dumps = self._unfinished = 0
        self._of_cluster = self._of_adminer = self._lacks_date = False
        self._in_transaction = self._restricted = False
        self._cleaning = True

    def follow(
        self, items: Iterable[DumpItem]
    ) -> Iterator[tuple[Statement, StatementKind] | CopyData]:
        """Yield statements and rows, except for those that remove what an empty database lacks.

        :raises DumpError: the dump has something that ood doesn't run.
        """
        for item in items:
            if isinstance(item, CopyData):
                yield item
            elif isinstance(item, Comment):
                self._comment(item.text)
            elif statement := self._command(item) if isinstance(item, PsqlCommand) else item:
                kind = classify_statement(statement)
                self._lacks_date = self._of_adminer
                if not self._cleans(statement, kind):
                    self._note(statement, kind)
                    yield statement, kind

    def _comment(self, text: bytes) -> None:
        if mark := _PG_DUMP.fullmatch(text):
            self._of_cluster |= bool(mark[1])
            if mark[2]:
                self._unfinished = max(self._unfinished - 1, 0)
            else:
                self._pg_dumps += 1
                self._unfinished += 1
                self._cleaning = True
        elif version := _VERSION.match(text):
            self._version = int(version[1])
        elif _ADMINER.match(text):
            self._of_adminer = True
        elif _ADMINER_END.match(text):
            self._lacks_date = False
        elif _MYSQL.match(text) and not self._databases:
            raise DumpError("this is a MySQL or MariaDB dump, which PostgreSQL can't load")

    def _command(self, command: PsqlCommand) -> Statement | None:
        if encoding := _ENCODING.fullmatch(command.text):
            return Statement(f"SET client_encoding = '{encoding[1]}'".encode(), command.line)
        if command.text.startswith(("\\restrict", "\\unrestrict")):
            self._restricted = command.text.startswith("\\restrict")
        if connect := _CONNECT.fullmatch(command.text):
            self.database = _connected(connect[1])
        elif not _HARMLESS.fullmatch(command.text):
            name = command.text.split()[0][:20]
            raise DumpError(
                f"line {command.line} of the dump has the psql command {name}",
                "ood doesn't run commands from a dump: remove that line",
            )
        return None

    def _cleans(self, statement: Statement, kind: StatementKind) -> bool:
        if not self._cleaning or kind in _OF_THE_SERVER or kind is StatementKind.BEGIN:
            return False
        if kind is StatementKind.DROP:
            return True
        first = self._pg_dumps and not self._databases[self.database].has_definitions
        if first and _CLEANING.match(statement.head):
            return True
        self._cleaning = False
        return False

    def _note(self, statement: Statement, kind: StatementKind) -> None:
        database = self._databases[self.database]
        if kind is StatementKind.ROWS or statement.head.startswith("SELECT PG_CATALOG . SETVAL "):
            database.has_rows = True
        elif kind is StatementKind.DEFINITION:
            database.has_definitions = True
            new = _NEW_TABLE.match(statement.head)
            if new and database.tables.setdefault(new[1], self._pg_dumps) != self._pg_dumps:
                raise DumpError(
                    f"the file has several dumps, and line {statement.line} would replace a table "
                    "of an earlier one",
                    "load a file with only one dump",
                )
        elif kind is StatementKind.OWNER:
            database.owners[parse_owner_change(statement)[1]] += 1
        elif _ACTING.match(statement.head) and (name := name_after(statement, *_BEFORE_ROLE)):
            database.owners[name.name] += 1
        elif kind is StatementKind.EXTENSION and (name := name_after(statement, "EXTENSION")):
            database.extensions.append(name.name)
        elif kind is StatementKind.CREATE_DATABASE and (name := name_after(statement, "DATABASE")):
            self._databases[name.name].locale = _locale(statement)
        elif kind in {StatementKind.BEGIN, StatementKind.COMMIT}:
            self._in_transaction = kind is StatementKind.BEGIN
        elif kind is StatementKind.ROLLBACK:
            raise DumpError(
                f"line {statement.line} of the dump ends a transaction without committing it"
            )

    def summary(self) -> DumpSummary:
        """Judge the dump after its last statement.

        :raises DumpError: it isn't the whole dump of one database.
        """
        if self._unfinished or self._lacks_date:
            raise incomplete_dump_error("its last line is missing")
        if self._restricted and not self._pg_dumps:
            raise incomplete_dump_error(
                "it begins with \\restrict, but doesn't end with \\unrestrict"
            )
        if self._in_transaction:
            raise incomplete_dump_error("it begins a transaction, but has no COMMIT")
        name = self._choose()
        database = self._databases[name]
        if not database.has_definitions and not database.extensions:
            if database.has_rows:
                raise DumpError(
                    "the dump has rows but no tables, as with pg_dump --data-only",
                    Remedy("to add rows", "ood database shell APP < FILE"),
                ).with_details("a load replaces everything")
            if not self._pg_dumps:
                raise DumpError("the dump is empty: it has no statement that creates anything")
        return DumpSummary(
            database=name,
            locale=database.locale,
            owners=tuple(owner for owner, _ in database.owners.most_common()),
            extensions=tuple(database.extensions),
            version=self._version,
        )

    def _choose(self) -> str:
        names = [
            name
            for name, found in self._databases.items()
            if found.has_definitions or found.has_rows
        ]
        names = names or [name for name in self._databases if name not in SYSTEM_DATABASES]
        if len(names) > 1:
            listed = ", ".join(name or "one without a name" for name in names)
            raise DumpError(
                f"the dump has several databases: {listed}",
                "dump only the app's database: pg_dump NAME",
            )
        if not names and self._of_cluster:
            raise DumpError("this pg_dumpall output contains no database", "use pg_dump NAME")
        return names[0] if names else self.database


def _connected(argument: str) -> str:
    if argument.startswith('"'):
        argument = argument[1:-1].replace('""', '"')
    if argument.startswith("dbname="):
        return re.sub(r"\\(.)", r"\1", argument.removeprefix("dbname=").removeprefix("'")[:-1])
    return argument


def _locale(statement: Statement) -> Locale | None:
    names = [token.name for token in statement.tokens() if token.text != "="][3:]
    options = dict(pairwise(names))
    collate = options.get("lc_collate", options.get("locale"))
    if collate is None:
        return None
    return Locale(
        encoding=options.get("encoding", "UTF8").upper(),
        collate=collate,
        ctype=options.get("lc_ctype", options.get("locale", collate)),
        provider=options.get("locale_provider", "libc")[:1].replace("l", "c"),
        name=options.get("icu_locale", options.get("builtin_locale", "")),
    )

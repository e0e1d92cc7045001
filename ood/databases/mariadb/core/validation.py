"""Reads a dump for MariaDB from start to end, and refuses it if it can't be loaded as a whole."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field

from ood.databases.mariadb.core.lexer import (
    DumpError,
    Lexer,
    Statement,
    display_text,
    incomplete_dump_error,
)
from ood.databases.mariadb.core.statements import DdlStatement, parse_ddl, parse_insert
from ood.errors import Remedy

NAMES_SHOWN = 20
ENDINGS = {
    re.compile(rb"-- (?:MySQL|MariaDB) dump \d"): re.compile(rb"-- Dump completed"),
    re.compile(rb"-- MariaDB dump of routines"): re.compile(rb"-- (?:MySQL|MariaDB) dump \d"),
    re.compile(rb"-- Adminer \S+ .*dump"): re.compile(rb"-- \d{4}-\d\d-\d\d \d\d:"),
}
"""The first and the last comment of programs that mark the end of their dumps."""
AMBIGUOUS_CHARSETS = frozenset({b"BIG5", b"CP932", b"GBK", b"GB18030", b"SJIS"})
"""Character sets in which a part of a character can look like a backslash."""

_DATABASE = re.compile(rb"-- Host: \S* +Database: (.*\S)|-- [^:`]{1,40}: `([^`]+)`\s*$")
_PHPMYADMIN = b"-- phpMyAdmin SQL Dump"
_BEGINNING = re.compile(rb"@OLD_CHARACTER_SET_CLIENT=")
_RESTORED = "its closing SET statements are missing"
_BRACKETS = tuple(
    (re.compile(opening), re.compile(closing), reason)
    for opening, closing, reason in (
        (_BEGINNING.pattern, rb"@OLD_CHARACTER_SET_CLIENT", _RESTORED),
        (rb"^/\*!\d+ SET @OLD_SQL_MODE=", rb"@OLD_SQL_MODE", _RESTORED),
        (rb"^SET @OLD_AUTOCOMMIT=", rb"@OLD_AUTOCOMMIT", _RESTORED),
        (rb"^/\*!\d+ SET @saved_cs_client +=", rb"@saved_cs_client", _RESTORED),
        (rb"^LOCK TABLES `", rb"(?i)^UNLOCK\s", "its last table is never unlocked"),
        (rb"^/\*!\d+ ALTER TABLE .* DISABLE KEYS", rb"ENABLE KEYS", "its last table is cut off"),
    )
)
"""Statements that dump programs write in pairs, even without comments, and what a lone one means.
"""


@dataclass
class DumpSummary:
    """The facts about a MariaDB dump that are needed to load it.

    :ivar names: names that the dump has for its database.
    :ivar longest_bytes: the size of its longest statement.
    :ivar has_triggers: whether it has triggers or functions.
    """

    names: set[bytes] = field(default_factory=set)
    longest_bytes: int = 0
    has_triggers: bool = False


def validate_dump(read: Callable[[int], bytes]) -> DumpSummary:
    """Read a whole MariaDB dump, check that it can be loaded, and return its summary.

    :raises DumpError: the dump is empty or incomplete, or isn't one database of MariaDB.
    """
    validator = _Validator()
    for statement in Lexer(read, validator.comment):
        validator.statement(statement)
    return validator.finish()


class _Validator:
    def __init__(self) -> None:
        self._longest = 0
        self._used: dict[bytes, None] = {}
        self._mentioned: dict[bytes, None] = {}
        self._ending: re.Pattern[bytes] | None = None
        self._completed = False
        self._phpmyadmin = False
        self._begun = False
        self._creates = False
        self._has_triggers = False
        self._transaction = 0
        self._unclosed: dict[int, str] = {}
        self._unended = 0
        self._filled: set[bytes] = set()
        self._of_earlier_dumps: set[bytes] = set()

    def comment(self, text: bytes) -> None:
        if text.startswith(b"-- PostgreSQL database"):
            raise _foreign("PostgreSQL")
        self._phpmyadmin |= text.startswith(_PHPMYADMIN)
        found = _DATABASE.match(text)
        if found and found[1]:
            self._mentioned[found[1]] = None
        elif found and self._phpmyadmin and not (self._creates or self._mentioned):
            self._mentioned[found[2]] = None  # the word in front of it is translated
        if self._ending is not None and self._ending.match(text):
            self._ending, self._completed = None, True
        for first, last in ENDINGS.items():
            if first.match(text):
                self._check_ending()
                self._ending = last

    def statement(self, statement: Statement) -> None:
        if not self._begun:
            self._begun = True
            _check_format(statement.text)
        self._longest = max(self._longest, len(statement.text))
        insert = parse_insert(statement)
        if not statement.ended and (insert or self._phpmyadmin):
            self._unended = statement.line
        if insert:
            self._filled.add(insert.table)
            return
        if _BEGINNING.search(statement.text):
            self._of_earlier_dumps |= self._filled
            self._filled.clear()
        for index, (opening, closing, reason) in enumerate(_BRACKETS):
            if opening.search(statement.text):
                self._unclosed[index] = reason
            elif index in self._unclosed and closing.search(statement.text):
                del self._unclosed[index]
        if definition := parse_ddl(statement):
            self._definition(definition, statement.line)
        else:
            self._other(statement)

    def _definition(self, definition: DdlStatement, line: int) -> None:
        if definition.kind != b"DATABASE":
            self._creates |= definition.verb == b"CREATE"
            self._has_triggers |= definition.kind in {b"TRIGGER", b"FUNCTION"}
            is_dropped = (definition.verb, definition.kind) == (b"DROP", b"TABLE")
            is_one = len(self._used) < 2 and len(self._mentioned) < 2  # otherwise they are named
            if is_dropped and is_one and definition.name in self._of_earlier_dumps:
                raise DumpError(
                    f"the file has several dumps, and line {line} would replace a table of an "
                    "earlier one",
                    "load a file with only one dump",
                )
        elif definition.name:
            self._used[definition.name] = None
            if definition.verb == b"DROP" and self._creates and len(self._used) == 1:
                reason = f"line {line} of the dump drops the database that it has begun to fill"
                raise DumpError(reason, "remove the lines before it")

    def _other(self, statement: Statement) -> None:
        head = statement.head()
        verb, second, *_ = *(token.key for token in head), b"", b""
        if verb == b"USE" and len(head) > 1:
            self._used[head[1].value] = None
        elif (verb, second) == (b"START", b"TRANSACTION") or (
            verb == b"BEGIN" and second != b"NOT"
        ):
            self._transaction = statement.line
        elif verb in {b"COMMIT", b"ROLLBACK"}:
            self._transaction = 0
        elif verb == b"LOAD" and second in {b"DATA", b"XML"}:
            reason = (
                f"line {statement.line} of the dump reads another file with "
                f"LOAD {display_text(second)}"
            )
            raise DumpError(reason, "export the rows as INSERT statements")
        elif verb == b"SET":
            self._check_charset(second, [token.value.upper() for token in head])

    def _check_charset(self, second: bytes, values: list[bytes]) -> None:
        if second == b"NAMES" and (named := AMBIGUOUS_CHARSETS.intersection(values)):
            reason = f"the dump is written in the character set {display_text(min(named)).lower()}"
            raise DumpError(reason, "export it with mysqldump --default-character-set=utf8mb4")

    def _check_ending(self) -> None:
        if self._ending is not None:
            raise incomplete_dump_error("its last line is missing")

    def finish(self) -> DumpSummary:
        for names in (self._used, self._mentioned):
            if len(names) > 1:
                listed = ", ".join(map(display_text, list(names)[:NAMES_SHOWN]))
                raise DumpError(
                    f"the dump has {len(names)} databases: {listed}",
                    "export only the app's database: mysqldump --routines --events NAME",
                )
        self._check_ending()
        if self._transaction:
            raise incomplete_dump_error(
                f"the transaction that line {self._transaction} starts has no COMMIT"
            )
        if self._unended:
            raise incomplete_dump_error(
                f"the statement in line {self._unended} doesn't end with a semicolon"
            )
        if self._unclosed and not self._completed:
            raise incomplete_dump_error(next(iter(self._unclosed.values())))
        if not self._begun:
            raise DumpError("the dump is empty: it has no statements")
        if not (self._creates or self._completed):
            raise DumpError(
                "the dump creates no table, so loading it would leave the database empty",
                Remedy(
                    "to run statements in the existing database", "ood database shell APP < FILE"
                ),
            )
        return DumpSummary({*self._used, *self._mentioned}, self._longest, self._has_triggers)


def _check_format(start: bytes) -> None:
    if start.startswith(b"PGDMP"):
        raise _foreign("PostgreSQL")
    if start.startswith((b"SQLite format", b"PRAGMA ")):
        raise _foreign("SQLite")


def _foreign(title: str) -> DumpError:
    return DumpError(f"the dump is from {title}, not from MariaDB or MySQL")

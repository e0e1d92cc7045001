"""The input of the client that loads a dump into MariaDB, and the meaning of its output."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace

from ood.data.core.mariadb_lexer import DumpError, Statement, shown
from ood.data.core.mariadb_rows import LARGE_VALUE_BYTES, EmptyEnums, within_packets
from ood.data.core.mariadb_statements import definition_of, insert_of, subject_of
from ood.data.core.mariadb_translation import Translator

TRUNCATED = 1265
HARMLESS = frozenset(
    {
        1031,  # the storage engine has no keys to disable
        1062,  # INSERT IGNORE skipped a duplicate
        1071,  # a key covers only a prefix
        1287,  # deprecated syntax
        1300,  # binary data in a string
        1364,  # a column that isn't given has no default
        1478,  # a storage option doesn't apply
        1592,  # unsafe for replication
        1906,  # the value of a generated column is computed again
    }
)
"""Warnings about a statement that writes rows which don't mean that a value was changed."""
WRITING = frozenset(b"INSERT REPLACE UPDATE ALTER CALL EXECUTE BEGIN".split())
"""Statements that can write rows."""
_RIGHTS = "it needs rights that a site doesn't have", "remove that statement from the dump"
_OUTSIDE = "it reaches outside the site's database", "remove the other database's name or object"
_DIALECT = (
    "MariaDB doesn't understand it",
    "if it is a feature of MySQL only, change it in the dump",
)
_CHANGED = "a value doesn't fit its column", "correct the value or the column in the dump"
_MISSING = "it uses an object that the dump doesn't have", "export the whole database"
_LOST = "the connection to the server broke", "see the server's log, then try again"
_FULL = "the server's disk is full", "free some space, then try again"
CAUSES = {
    **dict.fromkeys((1044, 1049, 1142, 1143, 1370), _OUTSIDE),
    **dict.fromkeys((1045, 1227, 1419), _RIGHTS),
    **dict.fromkeys((1064, 1193, 1231, 1901, 1911, 4161), _DIALECT),
    **dict.fromkeys((1048, 1264, 1265, 1292, 1406, 4025), _CHANGED),
    **dict.fromkeys((1054, 1146, 1305, 1356, 4091), _MISSING),
    **dict.fromkeys((1053, 1927, 2006, 2013), _LOST),
    **dict.fromkeys((1021, 1114), _FULL),
    1050: ("it creates a table twice", "export one database, once"),
    1062: ("two rows have the same key", "remove one, or choose a collation that tells them apart"),
    1115: ("this MariaDB lacks its character set", "export the dump in utf8mb4"),
    1273: ("this MariaDB lacks its collation", "replace it by one that SHOW COLLATION lists"),
    1286: ("this MariaDB lacks its storage engine", "replace it by InnoDB in the dump"),
    1366: (
        "a value doesn't fit the type or the character set of its column",
        "a dump that isn't in UTF-8 has to begin with a line such as: SET NAMES latin1;",
    ),
}
"""The meaning of the server's error codes, and the remedy."""

_WARNING = re.compile(rb"(Warning|Error|Note) \(Code (\d+)\): (.*)")
_ERROR = re.compile(rb"ERROR (\d+)[^:]*: (.*)")


class Script:
    """Turns the statements of a dump into input for the client.

    Each group of statements is announced by a query whose result :class:`Transcript` reads.

    :param token: a random word, which is also the client's delimiter.
    :param packet_bytes: the server's ``max_allowed_packet``.
    """

    def __init__(self, translator: Translator, token: bytes, packet_bytes: int) -> None:
        self._translator = translator
        self._token = token
        self._packet_bytes = packet_bytes
        self._enums = EmptyEnums()
        self._table: bytes | None = None

    def chunks(self, statements: Iterable[Statement]) -> Iterator[bytes]:
        ending = b"\n" + self._token + b"\n"
        for statement in statements:
            for text in self._texts(statement):
                yield text
                yield ending
        yield b"COMMIT" + ending + self._announcement(0, "", strict=False) + ending

    def _texts(self, statement: Statement) -> Iterator[bytes]:
        text = self._translator.translate(statement)
        if not text:
            return
        insert = insert_of(statement)
        empty = self._enums.count(statement, insert) if insert else 0
        if insert is None or insert.table != self._table or empty:
            strict = insert is not None or self._writes(statement)
            subject = subject_of(statement)
            yield self._announcement(statement.line, subject, strict=strict, empty=empty)
        self._table = insert.table if insert and not empty else None
        if len(text) > self._packet_bytes - LARGE_VALUE_BYTES:
            yield from within_packets(replace(statement, text=text), self._packet_bytes)
        else:
            yield text

    def _writes(self, statement: Statement) -> bool:
        definition = definition_of(statement)
        if definition and (definition.verb, definition.kind) == (b"CREATE", b"TABLE"):
            self._enums.define(statement, definition)
            return any(token.key == b"SELECT" for token in statement.tokens())
        return statement.head()[0].key in WRITING

    def _announcement(self, line: int, subject: str, *, strict: bool, empty: int = 0) -> bytes:
        words = (self._token, line, strict, empty, subject.encode().hex().encode())
        return b"SELECT _binary'%b %d %d %d %b' LIMIT 1" % words


class Transcript:
    """Follows the client's output, line by line."""

    def __init__(self, token: bytes) -> None:
        self._token = token
        self._place = ""
        self._strict = False
        self._empty = 0
        self._last = b""
        self._finished = False

    def line(self, text: bytes) -> None:
        """:raises DumpError: a statement failed, or changed a value."""
        if text.startswith(self._token):
            _, line, strict, empty, subject = text.rstrip(b"\n").split(b" ")
            self._place = f"line {int(line)} ({bytes.fromhex(subject.decode()).decode()})"
            self._strict, self._empty, self._finished = strict == b"1", int(empty), line == b"0"
        elif found := _ERROR.match(text):
            raise self._failure(int(found[1]), found[2], ("the server refuses it", ""))
        elif found := _WARNING.match(text):
            self._warning(found[1], int(found[2]), found[3])
        else:
            self._last = text

    def _warning(self, level: bytes, code: int, message: bytes) -> None:
        if code == TRUNCATED and self._empty:
            self._empty -= 1
        elif self._strict and code not in HARMLESS and (level != b"Note" or code == TRUNCATED):
            raise self._failure(code, message, _CHANGED)

    def end(self) -> None:
        """:raises DumpError: the client hasn't executed everything."""
        if not self._finished:
            reason = "the client program ended early", ""
            raise self._failure(0, self._last or b"no message", reason)

    def _failure(self, code: int, message: bytes, otherwise: tuple[str, str]) -> DumpError:
        if not self._place:
            return DumpError(f"can't connect to the database: {shown(message)}")
        cause, remedy = CAUSES.get(code, otherwise)
        return DumpError(f"the dump fails from {self._place}: {cause}: {shown(message)}", remedy)


def programs(statements: Iterable[Statement]) -> Iterator[Statement]:
    """Leave tables and sequences out of a dump without rows that mariadb-dump wrote."""
    for statement in statements:
        definition = definition_of(statement)
        stored = definition is not None and definition.kind in {b"TABLE", b"SEQUENCE"}
        # Statements about tables that stand in for views are in comments.
        if stored and not statement.text.startswith(b"/*"):
            continue
        if b"SETVAL" not in (token.key for token in statement.head()[:2]):
            yield statement

"""Recognises dumps by their content."""

from __future__ import annotations

import re

TITLES = {"postgres": "PostgreSQL", "mariadb": "MariaDB", "redis": "Redis", "mongodb": "MongoDB"}
"""Engines whose dumps are known. Those of other engines are passed on as they are."""
MONGODB_ARCHIVE = b"\x6d\xe2\x99\x81"
AS_MONGODB_ARCHIVE = "create one with: mongodump --db NAME --archive=FILE"
POSTGRES_ARCHIVE = b"PGDMP"
POSTGRES_CONTENTS = "toc.dat"
"""First file of a dump by ``pg_dump --format=tar``, or ``--format=directory``."""
RUNS_MAX = 10_000
"""Runs of non-ASCII characters after which it is clear whether a text is garbled."""
REDIS_HEADER_BYTES = 256
"""Room for the fields in which a dump of Redis describes itself."""
CONSOLE_PAGES = ("cp437", "cp850")
"""Code pages in which PowerShell decodes the output of programs in America and Western Europe."""
ON_WINDOWS = "let the program write the file: pg_dump --file FILE, or mysqldump --result-file FILE"

_BINARY = (
    (POSTGRES_ARCHIVE, "PostgreSQL"),
    (POSTGRES_CONTENTS.encode() + b"\0", "PostgreSQL"),
    (b"REDIS0", "Redis"),
    (b"VALKEY0", "Redis"),
    (b"SQLite format 3\0", "SQLite"),
    (MONGODB_ARCHIVE, "MongoDB"),
)
_PREAMBLE = re.compile(rb"(?:\s+|(?:--|#|\\)[^\n]*|/\*.*?\*/;?)*", re.DOTALL)
"""Comments and client commands before the first statement, and thus before any data."""
_SIGNATURES = (
    (rb"^-- (?:PostgreSQL database (?:cluster )?dump|Adminer \S+ PostgreSQL)", "PostgreSQL"),
    (rb"^-- (?:(?:MySQL|MariaDB) dump|phpMyAdmin SQL|Adminer \S+ (?:MySQL|MariaDB))", "MariaDB"),
    (rb"^/\*M?!\d{5}", "MariaDB"),
    (rb"^-- Adminer \S+ SQLite", "SQLite"),
)
_OPENINGS = (
    (rb"PRAGMA ", "SQLite"),
    (rb"SET (?:statement_timeout|client_encoding) |SELECT pg_catalog\.", "PostgreSQL"),
    (rb"(?:CREATE|DROP) TABLE (?:IF (?:NOT )?EXISTS )?`", "MariaDB"),
)
"""First statements that reveal a dump without comments."""
_STATEMENT = re.compile(
    rb"[;(]|/\*|\Z|(?:abort|alter|analy[sz]e|begin|call|check|checkpoint|cluster|comment|commit|copy"
    rb"|create|deallocate|declare|delete|delimiter|discard|do|drop|end|execute|flush|grant|import"
    rb"|insert|load|lock|merge|optimize|prepare|reassign|refresh|reindex|rename|repair|replace"
    rb"|reset|revoke|rollback|savepoint|security|select|set|show|source|start|system|truncate"
    rb"|unlock|update|use|vacuum|values|with)\b",
    re.IGNORECASE,
)
_MESSAGE = re.compile(rb"(?:pg_dump|pg_dumpall|mysqldump|mariadb-dump)(?:\.exe)?:|Enter password:")
_ENCRYPTED = (b"-----BEGIN ", b"age-encryption.org/", b"Salted__", b"\x8c\x0d\x04")
_DECLARED = re.compile(
    r"^(?:/\*!\d+ )?SET (?:NAMES|client_encoding =) '?(?!utf|unicode)(\w+)",
    re.IGNORECASE | re.MULTILINE,
)
_APPEND_ONLY = re.compile(rb"\xfa(?:\x0caof-preamble|\x08aof-base)\xc0\x01")
_RUN = re.compile(r"[^\x00-\x7f]+")


class DumpFormatError(Exception):
    """A file can't be loaded as a dump, because of its format or encoding.

    :ivar hint: what to do about it.
    """

    def __init__(self, problem: str, hint: str = "") -> None:
        super().__init__(problem)
        self.hint = hint


def check_dump_header(head: bytes, engine: str) -> None:
    """Check that a file begins like a dump for ``engine``; SQL engines accept any SQL.

    :raises DumpFormatError: it doesn't.
    """
    if not head.strip():
        raise DumpFormatError("it is empty", "check that the dump command succeeded")
    if head.startswith(_ENCRYPTED):
        raise DumpFormatError("it is encrypted", "decrypt it first")
    found, title = _origin(head), TITLES[engine]
    if engine == "redis" and _APPEND_ONLY.search(head, 0, REDIS_HEADER_BYTES):
        hint = "load it into a Redis server, then dump that server: redis-cli --rdb FILE"
        raise DumpFormatError("it is an append-only file, whose latest changes would be lost", hint)
    if found == title:
        return
    if found:
        origin = "MySQL or MariaDB" if found == "MariaDB" else found
        raise DumpFormatError(f"it is from {origin}, but this database is in {title}")
    if engine == "redis":
        raise DumpFormatError("it is not a Redis dump", "create one with: redis-cli --rdb FILE")
    if engine == "mongodb":
        raise DumpFormatError("it is not a mongodump archive", AS_MONGODB_ARCHIVE)
    rest = head[len(_preamble(head)) :]
    if _MESSAGE.match(rest):
        hint = "create it again, and keep that program's messages out of the file"
        raise DumpFormatError("it begins with a message from the dump program", hint)
    if not _STATEMENT.match(rest):
        raise DumpFormatError(f"it is neither SQL nor a {title} dump")


def _preamble(head: bytes) -> bytes:
    found = _PREAMBLE.match(head)
    return found[0] if found else b""


def _origin(head: bytes) -> str:
    """Return the kind of server that a dump says it is from, or ""."""
    for magic, title in _BINARY:
        if head.startswith(magic):
            return title
    preamble = _preamble(head)
    for statement, title in _OPENINGS:
        if re.match(statement, head[len(preamble) :]):
            return title
    found = (title for mark, title in _SIGNATURES if re.search(mark, preamble, re.MULTILINE))
    return next(found, "")


def check_declared_encoding(head: bytes) -> None:
    """Check that a dump with a UTF-8 byte-order mark declares no other encoding.

    Only an editor adds that mark.

    :raises DumpFormatError: the server would read it in another encoding.
    """
    declared = _DECLARED.search(head.partition(b"CREATE TABLE")[0].decode("latin-1"))
    if declared and declared[1].lower() not in {"binary", "sql_ascii"}:
        raise DumpFormatError(
            f"it was dumped in {declared[1]}, but saved as UTF-8",
            "load the original, or correct its SET NAMES or SET client_encoding",
        )


class GarbledTextCheck:
    """Detects non-ASCII characters that PowerShell has garbled in a UTF-16 dump.

    PowerShell's ``>`` decodes a program's output in the console's code page, which turns the UTF-8
    of ``ü`` into ``├╝``.

    :param head: the beginning of the text.
    :raises DumpFormatError: the text is a binary dump that PowerShell has converted.
    """

    def __init__(self, head: str) -> None:
        if head.startswith((POSTGRES_ARCHIVE.decode(), POSTGRES_CONTENTS, "REDIS0", "\x1f")):
            raise DumpFormatError("PowerShell saved this binary dump as text", ON_WINDOWS)
        declared = _DECLARED.search(head)
        self._declared = declared[1] if declared else ""
        self._runs = 0
        self._garbled = 0

    def feed(self, text: str) -> None:
        if text.isascii():
            return
        for run in _RUN.finditer(text):
            if self._runs >= RUNS_MAX:
                return
            self._runs += 1
            self._garbled += any(_is_utf8_in(page, run[0]) for page in CONSOLE_PAGES)

    def finish(self) -> None:
        """Check all the text that was fed.

        :raises DumpFormatError: loading the text would change characters.
        """
        if self._garbled * 2 > self._runs:
            raise DumpFormatError("PowerShell garbled its non-ASCII characters", ON_WINDOWS)
        if self._runs and self._declared:
            raise DumpFormatError(
                f"it was dumped in {self._declared}, but saved as UTF-16", ON_WINDOWS
            )


def _is_utf8_in(page: str, text: str) -> bool:
    try:
        text.encode(page).decode("utf-8")
    except UnicodeError:
        return False
    return True

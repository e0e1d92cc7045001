"""The rows in a dump for MariaDB: their digests, and values that need special care."""

from __future__ import annotations

import hashlib
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise, takewhile

from ood.databases.mariadb.core.lexer import DumpError, Lexer, Statement, Token, display_text
from ood.databases.mariadb.core.statements import (
    DdlStatement,
    Edit,
    InsertStatement,
    apply_edits,
    columns_of,
    database_qualifiers,
    describe_statement,
    event_status,
    parse_ddl,
    parse_insert,
    unquote_name,
    without_definer,
)

LARGE_VALUE_BYTES = 4096
"""Size from which a value of an oversized statement is sent on its own."""
PIECE_BYTES = 256 << 10
"""Part of a large value that one statement sends; in hex it fits into a packet of 1 MB."""

_ROW = re.compile(rb"\([^'()]*(?:(?:'[^']*'|\([^()]*\))[^'()]*)*\)")
_ROW_PART = re.compile(rb"'[^']*'|[(),]")
_LITERAL = re.compile(rb"(_binary ?)?((?:'[^']*')+)|\b0x([0-9A-Fa-f]+)")
_ESCAPE = re.compile(rb"(?s)\\.|''")
_ESCAPED = {
    b"\\0": b"\0",
    b"\\b": b"\b",
    b"\\n": b"\n",
    b"\\r": b"\r",
    b"\\t": b"\t",
    b"\\Z": b"\x1a",
    b"\\%": b"\\%",
    b"\\_": b"\\_",
}


def _masked(statement: Statement) -> bytes:
    """Return a text of the same length in which every quote begins or ends a string."""
    if not statement.quoting.backslashes:
        return statement.text
    return statement.text.replace(b"\\\\", b"\\B").replace(b"\\'", b"\\Q")


def _digest(text: bytes) -> int:
    return int.from_bytes(hashlib.blake2b(text, digest_size=16).digest(), "big")


@dataclass
class DumpDigests:
    """Checksums of the objects in a MariaDB dump, by titles such as ``table users``.

    The digests of rows are added up, so that their order doesn't matter.

    :ivar server: the dump's comment with the server's version.
    :ivar reads_others: whether a view reads another database.
    :ivar definitions: the checksum of each CREATE statement.
    :ivar rows: the checksum of each table's rows, or of a sequence's value.
    :ivar counts: the number of rows in each table.
    """

    server: bytes = b""
    reads_others: bool = False
    definitions: dict[str, int] = field(default_factory=dict)
    rows: Counter[str] = field(default_factory=Counter)
    counts: Counter[str] = field(default_factory=Counter)


def digest_dump(read: Callable[[int], bytes]) -> DumpDigests:
    """Read a MariaDB dump, and return checksums of its definitions and rows."""
    content, database = DumpDigests(), b""

    def commented(text: bytes) -> None:
        nonlocal database
        if text.startswith(b"-- Host: "):
            database = text.partition(b"Database: ")[2].strip()
        elif text.startswith(b"-- Server version"):
            content.server = text

    for statement in Lexer(read, commented):
        if insert := parse_insert(statement):
            title = f"table {display_text(insert.table)}"
            rows = _ROW.findall(_masked(statement), insert.start)
            content.rows[title] += sum(map(_digest, rows))
            content.counts[title] += len(rows)
        elif definition := parse_ddl(statement):
            if definition.verb == b"CREATE":
                text = _normalised(statement, definition, database)
                content.definitions[definition.title] = _digest(text)
                if definition.kind == b"VIEW":
                    content.reads_others |= _names_other(list(statement.tokens()), database)
        elif len(head := statement.head()) > 3 and head[1].key == b"SETVAL":
            content.rows[f"sequence {display_text(head[3].value)}"] = _digest(head[5].text)
    return content


def _names_other(tokens: Sequence[Token], database: bytes) -> bool:
    names = {token.value for token, after in pairwise(tokens) if after.key == b"."}
    return any(next(database_qualifiers(tokens, name), None) for name in names - {database})


def _normalised(statement: Statement, definition: DdlStatement, database: bytes) -> bytes:
    """Return a definition without the parts that depend on where it is loaded."""
    tokens = list(statement.tokens())
    edits: list[Edit] = [*without_definer(definition)]
    edits += ((token.start, token.end + 1, b"") for token in database_qualifiers(tokens, database))
    if definition.kind == b"EVENT":
        edits.append((*event_status(tokens, definition)[:2], b""))
    text = re.sub(rb" AUTO_INCREMENT=\d+", b"", apply_edits(statement.text, edits))
    return b" ".join(token.text for token in Statement(text, 0, statement.quoting).tokens())


def describe_differences(
    saved: DumpDigests, found: DumpDigests, *, only_counted: list[str]
) -> Iterator[str]:
    """Yield a message for each difference between a dump and a database.

    :param saved: the checksums of the dump.
    :param found: the checksums of the database.
    :param only_counted: tables to compare only by row count, because a load gives them new values.
    """
    for title in saved.definitions.keys() - found.definitions.keys():
        # A test may not read other databases, so it lacks those views, and all that use them.
        if not (saved.reads_others and title.startswith("view ")):
            yield f"the {title} is missing"
    for title in found.definitions.keys() - saved.definitions.keys():
        yield f"the {title} isn't in the dump"
    for title, digest in saved.definitions.items():
        if saved.counts[title] != found.counts[title]:
            yield f"the {title} has {found.counts[title]} rows instead of {saved.counts[title]}"
        elif saved.rows[title] != found.rows[title]:
            if title.removeprefix("table ") not in only_counted:
                yield f"the {title} has other values"
        # Another version of the server may word the same definition differently.
        elif saved.server == found.server and found.definitions.get(title, digest) != digest:
            yield f"the {title} is defined differently"


@dataclass(frozen=True)
class TableColumns:
    """The columns of a table in a dump.

    :ivar enums: the ENUM columns that don't list the empty string as a value.
    :ivar generated: the columns that the server computes from an expression.
    """

    columns: Sequence[bytes] = ()
    enums: Collection[bytes] = ()
    generated: Collection[bytes] = ()

    @classmethod
    def of(cls, statement: Statement, definition: DdlStatement) -> TableColumns:
        columns = columns_of(list(statement.tokens()), definition)
        return cls(
            [column[0].value for column in columns],
            {column[0].value for column in columns if _is_enum(column)},
            {column[0].value for column in columns if _is_generated(column)},
        )

    def empty_enums(self, statement: Statement, insert: InsertStatement) -> int:
        """Count the empty values for ENUM columns.

        MariaDB stores them for invalid values outside its strict mode. Loading them again is exact,
        but causes the same warning as a value that is lost.
        """
        if not self.enums or b"''" not in statement.text:
            return 0
        values = self._values(statement, insert, self.enums)
        return sum(statement.text[start:end].strip() == b"''" for start, end in values)

    def without_generated(self, statement: Statement, insert: InsertStatement) -> bytes:
        """Leave out the values of generated columns, which MariaDB dumps and MySQL refuses."""
        values = self._values(statement, insert, self.generated) if self.generated else ()
        return apply_edits(statement.text, ((start, end, b"DEFAULT") for start, end in values))

    def _values(
        self, statement: Statement, insert: InsertStatement, wanted: Collection[bytes]
    ) -> Iterator[tuple[int, int]]:
        """Yield start and end of the values of some columns."""
        listed = [unquote_name(name.strip()) for name in insert.columns.split(b",") if name]
        positions = {index for index, name in enumerate(listed or self.columns) if name in wanted}
        depth = index = start = 0
        for found in _ROW_PART.finditer(_masked(statement), insert.start):
            symbol = found[0]
            if depth == 1 and symbol in {b",", b")"}:
                if index in positions:
                    yield start, found.start()
                index, start = index + 1, found.end()
            elif depth == 0 and symbol == b"(":
                index, start = 0, found.end()
            depth += (symbol == b"(") - (symbol == b")")


def _is_enum(column: list[Token]) -> bool:
    members = takewhile(lambda token: token.key != b")", column)
    return column[1].key == b"ENUM" and all(token.text != b"''" for token in members)


def _is_generated(column: list[Token]) -> bool:
    return (b"AS", b"(") in pairwise(token.key for token in column)


def split_oversized_statement(statement: Statement, packet_bytes: int) -> Iterator[bytes]:
    """Split an INSERT that exceeds the server's packet size into smaller statements.

    Its large values are assembled in variables: a dump needs up to twice their size.

    :raises DumpError: a single value, or the rest of the statement, is still too large.
    """
    insert = parse_insert(statement)
    edits: list[Edit] = []
    for found in _LITERAL.finditer(_masked(statement), insert.start) if insert else ():
        if found.end() - found.start() < LARGE_VALUE_BYTES:
            continue
        variable = b"@ood_value_%d" % len(edits)
        value, binary = _value(statement, found)
        if len(value) > packet_bytes:
            raise _too_large(statement, len(value), packet_bytes)
        yield b"SET %b = x''" % variable
        for start in range(0, len(value), PIECE_BYTES):
            piece = value[start : start + PIECE_BYTES].hex().encode()
            yield b"SET %b = CONCAT(%b, x'%b')" % (variable, variable, piece)
        edits.append(
            (*found.span(), variable if binary else b"CONVERT(%b USING utf8mb4)" % variable)
        )
    text = apply_edits(statement.text, edits)
    if len(text) > packet_bytes - LARGE_VALUE_BYTES:
        raise _too_large(statement, len(statement.text), packet_bytes)
    yield text


def _value(statement: Statement, found: re.Match[bytes]) -> tuple[bytes, bool]:
    """Return the value of a literal, and whether it is binary."""
    if found[3]:
        return bytes.fromhex(found[3].decode()), True
    text = statement.text[found.start(2) + 1 : found.end(2) - 1]
    if statement.quoting.backslashes:
        value = _ESCAPE.sub(lambda escape: _ESCAPED.get(escape[0], escape[0][1:]), text)
    else:
        value = text.replace(b"''", b"'")
    try:
        value.decode()
    except UnicodeDecodeError:
        return value, True
    return value, bool(found[1])


def _too_large(statement: Statement, size: int, packet_bytes: int) -> DumpError:
    return DumpError(
        f"line {statement.line} of the dump ({describe_statement(statement)}) needs "
        f"{size >> 20} MB, but the server's max_allowed_packet is {packet_bytes >> 20} MB",
        "raise that setting of the server",
    )

"""Preserves emoji in column defaults and ENUM members, which MariaDB dumps as ``?``.

A table that is created from such a dump refuses its own rows.
"""
# ruff: noqa: S608 - every name is quoted

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise, takewhile

import msgspec

from ood.databases.mariadb.core.lexer import Statement, Token
from ood.databases.mariadb.core.sql import identifier
from ood.databases.mariadb.core.statements import DdlStatement, Edit, columns_of

LAST_SHOWN = "\uffff"
"""The server describes tables in utf8mb3, which ends with this character."""


class ColumnLiterals(msgspec.Struct, frozen=True, kw_only=True):
    """A column's default value and members, with the emoji that a dump would lose.

    :ivar members: the allowed values of an ENUM or SET column.
    """

    table: str
    column: str
    default: str
    members: list[str]

    @classmethod
    def of(cls, table: str, column: str, lines: Sequence[str]) -> ColumnLiterals:
        """Parse a column's literals from query output.

        :param lines: the result of :func:`literals_query`.
        """
        texts = (bytes.fromhex(line.removeprefix("x")).decode("utf-8", "replace") for line in lines)
        default, *members = texts
        return cls(table=table, column=column, default=default, members=members)

    @property
    def has_emoji(self) -> bool:
        return any(map(_has_emoji, (self.default, *self.members)))


def _has_emoji(text: str) -> bool:
    return any(character > LAST_SHOWN for character in text)


def literals_query(table: str, column: str, column_type: str) -> str:
    """Return SQL that prints a column's default and its ENUM or SET values, in hex.

    It reads them from a temporary table, because MariaDB's catalog shows emoji as ``?``.
    """
    count = len(_members(list(Statement(column_type.encode(), 0).tokens())))
    is_set = column_type.startswith("set")
    rows = "".join(f", ({at + 1}, {1 << at if is_set else at + 1})" for at in range(count))
    return f"""\
SET sql_mode = '' /*M! , check_constraint_checks = 0 */;
CREATE TEMPORARY TABLE `ood$column` (place int)
    SELECT {identifier(column)} AS text FROM {identifier(table)} LIMIT 0;
INSERT INTO `ood$column` (place, text) VALUES (0, DEFAULT){rows};
SELECT CONCAT('x', IFNULL(HEX(CONCAT(text)), '')) FROM `ood$column` ORDER BY place;
"""


def _members(of_type: Sequence[Token]) -> list[Token]:
    """Return the strings in the parentheses of a type."""
    inside = takewhile(lambda token: token.key != b")", of_type)
    return [token for token in inside if token.kind == "string"]


def restore_emoji(
    spellings: Sequence[ColumnLiterals], tokens: list[Token], definition: DdlStatement
) -> Iterator[Edit]:
    """Yield the edits that put lost emoji back into a dump's CREATE TABLE statement.

    They are written in hex, which no client's character set changes.

    :param spellings: the true defaults and ENUM or SET values, which were saved beside the dump.
    """
    wanted = {at.column.encode(): at for at in spellings if at.table.encode() == definition.name}
    for name, *rest in columns_of(tokens, definition) if wanted else ():
        if name.kind != "name" or (spelling := wanted.get(name.value)) is None:
            continue
        texts = list(zip(_members(rest), spelling.members, strict=False))
        texts += [(b, spelling.default) for a, b in pairwise(rest) if a.key == b"DEFAULT"]
        for token, text in texts:
            if token.kind == "string" and b"?" in token.text and _has_emoji(text):
                yield token.start, token.end, b"x'%b'" % text.encode().hex().encode()

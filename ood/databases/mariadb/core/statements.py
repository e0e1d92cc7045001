"""Recognises the statements of a dump for MariaDB."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice

from ood.databases.mariadb.core.lexer import Statement, Token, display_text, split_at_commas

KINDS = frozenset(
    b"DATABASE SCHEMA TABLE SEQUENCE INDEX VIEW TRIGGER PROCEDURE FUNCTION PACKAGE EVENT USER ROLE "
    b"SERVER TABLESPACE".split()
)
DEFINITION_TOKENS = 48
"""Tokens in which a definition names its object: algorithm, definer and more come first."""
EXCERPT_BYTES = 60

_NAME = rb"(?:`(?:[^`]|``){1,200}`|\"[^\"]{1,200}\"|[\w$\x80-\xff]+)"
_INSERT = re.compile(
    rb"(?i)(?:INSERT|REPLACE)\s+(?:(?:LOW_PRIORITY|DELAYED|HIGH_PRIORITY|IGNORE|INTO)\s+)*"
    rb"(?:(?P<database>%b)\.)?(?P<table>%b)\s*(?:\((?P<columns>(?:%b|[\s,])*?)\)\s*)?VALUES?\b"
    % (_NAME, _NAME, rb"`[^`]*`|\"[^\"]*\"|[\w$\x80-\xff]")
)
_BEFORE_OBJECTS = frozenset(
    b"FROM JOIN INTO UPDATE TABLE TABLES VIEW EXISTS REFERENCES CALL TRIGGER EVENT TRUNCATE".split()
)
_SECOND_BEFORE_OBJECTS = frozenset(b"NEXTVAL LASTVAL SETVAL INSERT DELETE".split())
_FUNCTIONS_WITH_FROM = frozenset(b"EXTRACT TRIM SUBSTRING SUBSTR".split())


@dataclass(frozen=True)
class InsertStatement:
    """A parsed ``INSERT ... VALUES`` or ``REPLACE ... VALUES`` statement.

    :ivar columns: the list of columns as it is written; empty means all.
    :ivar start: the offset in the statement just after ``VALUES``.
    """

    table: bytes
    columns: bytes
    start: int


def parse_insert(statement: Statement) -> InsertStatement | None:
    """Parse an INSERT or REPLACE with a list of values; return None for other statements."""
    found = _INSERT.match(statement.text)
    if found is None:
        return None
    return InsertStatement(unquote_name(found["table"]), found["columns"] or b"", found.end())


def unquote_name(name: bytes) -> bytes:
    """Remove the backticks or double quotes from an SQL identifier."""
    return Token("name" if name[:1] in b'`"' else "word", name, 0, 0).value


@dataclass(frozen=True)
class DdlStatement:
    """A statement that creates, alters or drops an object.

    :ivar kind: the type of object, such as ``TABLE``.
    :ivar name: the object's name; empty if the statement has none.
    :ivar options: the tokens between verb and kind.
    :ivar rest: the index of the first token after the name.
    """

    verb: bytes
    kind: bytes
    name: bytes
    options: Sequence[Token]
    rest: int

    @property
    def title(self) -> str:
        return f"{display_text(self.kind).lower()} {display_text(self.name)}"


def parse_ddl(statement: Statement) -> DdlStatement | None:
    """Parse a CREATE, ALTER or DROP statement; return None for other statements."""
    tokens = list(islice(statement.tokens(), DEFINITION_TOKENS))
    keys = [token.key for token in tokens]
    if not keys or keys[0] not in {b"CREATE", b"ALTER", b"DROP"}:
        return None
    for index, key in enumerate(keys):
        if key in KINDS and keys[index - 1] not in {b"=", b"@"}:  # a definer can have any name
            break
    else:
        return None
    kind = b"DATABASE" if key == b"SCHEMA" else key
    at = index + 1
    while keys[at : at + 1] in ([b"IF"], [b"NOT"], [b"EXISTS"]):
        at += 1
    if keys[at + 1 : at + 2] == [b"."]:
        at += 2
    nameless = {b"DEFAULT", b"CHARACTER", b"CHARSET", b"COLLATE"}
    if at >= len(keys) or (kind == b"DATABASE" and keys[at] in nameless):
        return DdlStatement(keys[0], kind, b"", tokens[1:index], at)
    return DdlStatement(keys[0], kind, tokens[at].value, tokens[1:index], at + 1)


def describe_statement(statement: Statement) -> str:
    """Return a short description of a statement for messages, such as ``rows of users``."""
    if insert := parse_insert(statement):
        return f"rows of {display_text(insert.table)}"
    if definition := parse_ddl(statement):
        return definition.title
    return display_text(statement.text[:EXCERPT_BYTES])


Edit = tuple[int, int, bytes]
"""Start and end of a piece of text, and its replacement."""


def apply_edits(text: bytes, edits: Iterable[Edit]) -> bytes:
    """Replace spans of ``text``; an edit that overlaps an earlier one is skipped."""
    parts: list[bytes] = []
    position = 0
    for start, end, new in sorted(edits):
        if start >= position:
            parts += (text[position:start], new)
            position = end
    return b"".join((*parts, text[position:])) if parts else text


def without_definer(definition: DdlStatement) -> Iterator[Edit]:
    """Yield the edit that removes a statement's DEFINER clause.

    The clause names a user of another server; the user who loads the dump becomes the definer.
    """
    options = definition.options
    keys = [token.key for token in options]
    for index in range(len(keys) - 2):
        if keys[index : index + 2] == [b"DEFINER", b"="]:
            last = index + 2
            while last + 1 < len(keys) and keys[last + 1] not in {b"SQL", b"AGGREGATE"}:
                last += 1
            yield options[index].start, options[last].end, b""


def database_qualifiers(tokens: Sequence[Token], database: bytes) -> Iterator[Token]:
    """Yield the tokens that use ``database`` as a qualifier, as in ``database.table``.

    If a table or alias has the same name, tokens that could mean ``table.column`` are skipped.
    """
    found = [index for index, token in enumerate(tokens) if _names(token, database)]
    if not found:
        return
    keys = [*(token.key for token in tokens), b"", b"", b""]
    ambiguous = any(keys[index + 1] not in {b".", b"@"} for index in found)
    for index in found:
        if keys[index + 1] == b"." and keys[index - 1] not in {b".", b"@"}:
            certain = (
                keys[index + 3] in {b".", b"("}
                or (
                    keys[index - 1] in _BEFORE_OBJECTS
                    and _function_around(keys, index) not in _FUNCTIONS_WITH_FROM
                )
                or keys[index - 2 : index] in ([b"UPDATE", b"ON"], [b"VALUE", b"FOR"])
                or keys[index - 2] in _SECOND_BEFORE_OBJECTS
            ) and keys[index - 2] != b"KEY"  # ON DUPLICATE KEY UPDATE is followed by a column
            if certain or not ambiguous:
                yield tokens[index]


def _function_around(keys: Sequence[bytes], index: int) -> bytes:
    """Return what precedes the innermost parenthesis around a token; empty if there is none."""
    depth = 0
    for at in range(index - 1, 0, -1):
        depth += (keys[at] == b")") - (keys[at] == b"(")
        if depth < 0:
            return keys[at - 1]
    return b""


def _names(token: Token, name: bytes) -> bool:
    return token.is_name and token.value == name


def event_status(tokens: Sequence[Token], definition: DdlStatement) -> tuple[int, int, bytes]:
    """Return start, end and text of the clause that enables or disables an event.

    If there is none, the text is empty, and the positions are where it belongs.
    """
    keys = [token.key for token in tokens]
    for index in range(definition.rest, len(keys)):
        if keys[index] in {b"ENABLE", b"DISABLE"}:
            last = index + 2 if keys[index + 1 : index + 2] == [b"ON"] else index
            last = min(last, len(keys) - 1)
            return tokens[index].start, tokens[last].end, b" ".join(keys[index : last + 1])
        if keys[index] in {b"COMMENT", b"DO"}:
            return tokens[index].start, tokens[index].start, b""
    return 0, 0, b""


def columns_of(tokens: list[Token], definition: DdlStatement) -> list[list[Token]]:
    """Return the tokens of each column and key that CREATE TABLE defines."""
    return [part for part in split_at_commas(tokens[definition.rest + 1 :]) if len(part) > 1]

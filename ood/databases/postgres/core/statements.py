"""Tells what a statement of a PostgreSQL dump is for, and adapts it to another database."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from enum import Enum, auto
from itertools import islice

from ood.databases.postgres.core.lexer import Statement, Token

SHOWN_CHARACTERS_MAX = 80
"""Length of a statement's beginning in messages."""


class StatementKind(Enum):
    """The category of a statement in a PostgreSQL dump, which decides how it is loaded."""

    ROWS = auto()
    IGNORED = auto()
    """Concerns the server that the dump came from, or the session of its own restore."""
    SETTING = auto()
    BEGIN = auto()
    COMMIT = auto()
    ROLLBACK = auto()
    CREATE_DATABASE = auto()
    PROPERTY = auto()
    """A setting or comment of a database or role."""
    OWNER = auto()
    DROP = auto()
    PRIVILEGE = auto()
    POLICY = auto()
    COMMENT = auto()
    EXTENSION = auto()
    SCHEMA = auto()
    ADMINISTRATIVE = auto()
    """An object without rows that may need a superuser."""
    DEFINITION = auto()
    OTHER = auto()


_NAME = r'(?:"(?:[^"]|"")*"|\S+)'
_CATALOG = r"(?:PG_CATALOG \. )?"
_OLD_SESSION = (
    r"ROLE|SESSION AUTHORIZATION|AUTHORIZATION|DEFAULT_TABLESPACE|ROW_SECURITY|\w+_TIMEOUT"
)
_ADMINISTRATIVE = (
    "EVENT TRIGGER|PUBLICATION|SUBSCRIPTION|SERVER|USER MAPPING|FOREIGN TABLE|FOREIGN DATA WRAPPER"
)
_KINDS = tuple(
    (re.compile(f"(?:{pattern}) "), kind)
    for pattern, kind in (
        ("INSERT|COPY", StatementKind.ROWS),
        (f"(?:RE)?SET (?:SESSION |LOCAL )?(?:{_OLD_SESSION})", StatementKind.IGNORED),
        (rf"SET|RESET|SELECT {_CATALOG}SET_CONFIG", StatementKind.SETTING),
        ("BEGIN|START TRANSACTION", StatementKind.BEGIN),
        ("ROLLBACK (?:WORK |TRANSACTION )?TO", StatementKind.OTHER),
        ("ROLLBACK|ABORT|PREPARE TRANSACTION|COMMIT PREPARED", StatementKind.ROLLBACK),
        ("COMMIT|END", StatementKind.COMMIT),
        ("CREATE DATABASE", StatementKind.CREATE_DATABASE),
        (
            f"ALTER (?:DATABASE|ROLE|USER) {_NAME} (?:IN DATABASE {_NAME} )?SET",
            StatementKind.PROPERTY,
        ),
        ("COMMENT ON DATABASE", StatementKind.PROPERTY),
        (f"(?:CREATE|ALTER) (?:{_ADMINISTRATIVE})|SECURITY LABEL", StatementKind.ADMINISTRATIVE),
        (
            "(?:CREATE|ALTER|DROP|COMMENT ON) (?:DATABASE|ROLE|USER|GROUP|TABLESPACE)",
            StatementKind.IGNORED,
        ),
        (f"UPDATE {_CATALOG}PG_DATABASE", StatementKind.IGNORED),
        (
            r"SELECT \* FROM PG_CATALOG \. PG_RESTORE_(?:RELATION|ATTRIBUTE)_STATS",
            StatementKind.IGNORED,
        ),
        (f"DROP|SELECT {_CATALOG}LO_UNLINK", StatementKind.DROP),
        ("GRANT|REVOKE|ALTER DEFAULT PRIVILEGES", StatementKind.PRIVILEGE),
        ("CREATE POLICY", StatementKind.POLICY),
        ("COMMENT", StatementKind.COMMENT),
        ("CREATE EXTENSION", StatementKind.EXTENSION),
        ("CREATE SCHEMA", StatementKind.SCHEMA),
        ("CREATE|DO", StatementKind.DEFINITION),
    )
)
_ROLE_WORDS = frozenset({"PUBLIC", "CURRENT_USER", "CURRENT_ROLE"})
_MAINTAIN = re.compile(rb",MAINTAIN\b|\bMAINTAIN,")


def classify_statement(statement: Statement) -> StatementKind:
    head = statement.head
    kind = next((kind for pattern, kind in _KINDS if pattern.match(head)), StatementKind.OTHER)
    if kind is StatementKind.PRIVILEGE:
        words = [token.text.upper() for token in statement.tokens()]
        target = words[words.index("ON") + 1 :] if "ON" in words else []
        of_server = target[:1] in (["DATABASE"], ["TABLESPACE"], ["PARAMETER"])
        if not target or (of_server and target[1:2] not in (["TO"], ["FROM"])):
            return StatementKind.IGNORED
    elif head.startswith("ALTER ") and _changes_owner(statement):
        return StatementKind.OWNER
    return kind


def _changes_owner(statement: Statement) -> bool:
    words = [token.text.upper() for token in statement.tokens()]
    return words[-3:-1] == ["OWNER", "TO"] and "RENAME" not in words and words[-4] != ","


def parse_owner_change(statement: Statement) -> tuple[str, str]:
    """Return the object and the role of ``ALTER object OWNER TO role``."""
    first, *_, keyword, _, role = statement.tokens()
    return _text(statement, first.end, keyword.start), role.name


def name_after(statement: Statement, *keywords: str) -> Token | None:
    """Return the identifier that follows the first of ``keywords`` in an SQL statement."""
    tokens = statement.tokens()
    if not any(token.text.upper() in keywords for token in tokens):
        return None
    skipped = {"IF", "NOT", "EXISTS"}
    return next((token for token in tokens if token.text.upper() not in skipped), None)


def statement_excerpt(statement: Statement) -> str:
    """Return the beginning of a statement, up to its first string, which may be a secret."""
    end = len(statement.text)
    for token in islice(statement.tokens(), SHOWN_CHARACTERS_MAX):
        if token.text[0] in "($" or token.text.endswith("'") or token.text.upper() == "VALUES":
            end = token.start
            break
    return _text(statement, 0, min(end, SHOWN_CHARACTERS_MAX))


def _text(statement: Statement, start: int, end: int) -> str:
    return " ".join(statement.text[start:end].decode("utf-8", "replace").split())


def replace_spans(statement: Statement, changes: Sequence[tuple[int, int, str]]) -> bytes:
    """Return a statement in which each span, from start to end, is replaced by a text."""
    text = statement.text
    for start, end, new in sorted(changes, reverse=True):
        text = text[:start] + new.encode() + text[end:]
    return text


def translate_roles(statement: Statement, translate: Callable[[str], str | None]) -> bytes | None:
    """Rewrite the role names in a GRANT, REVOKE, policy or user mapping for this server.

    :param translate: returns a role's new, quoted name, or None to omit the role.
    :return: None if the statement concerns no role that exists.
    """
    tokens = list(statement.tokens())
    words = [token.text.upper() for token in tokens]
    changes = []
    for index, word in enumerate(words[:-1]):
        if word in {"USING", "WITH", "OPTIONS"}:
            break
        if word in {"TO", "FROM"} or (words[index - 1], word) in {
            ("FOR", "ROLE"),
            ("MAPPING", "FOR"),
        }:
            last = index + 1
            while last + 2 < len(words) and words[last + 1] == ",":
                last += 2
            roles = [
                token.text if token.text.upper() in _ROLE_WORDS else translate(token.name)
                for token in tokens[index + 1 : last + 1 : 2]
            ]
            if not any(roles):
                return None
            listed = ", ".join(filter(None, roles))
            changes.append((tokens[index + 1].start, tokens[last].end, listed))
    return replace_spans(statement, changes)


def without_maintain_privilege(grant: bytes) -> bytes:
    """Remove MAINTAIN from a list of privileges, for servers before PostgreSQL 17."""
    return _MAINTAIN.sub(b"", grant, count=1)


def without_authorization(statement: Statement) -> bytes:
    """Remove the owner from ``CREATE SCHEMA name AUTHORIZATION owner``."""
    tokens = list(statement.tokens())
    if len(tokens) > 3 and tokens[-2].text.upper() == "AUTHORIZATION":
        unnamed = tokens[-3].text.upper() in {"SCHEMA", "EXISTS"}
        return replace_spans(statement, [(tokens[-2].start, tokens[-2 if unnamed else -1].end, "")])
    return statement.text

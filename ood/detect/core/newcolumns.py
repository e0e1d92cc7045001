"""Finds the columns that an update declares, and that nothing adds to their existing tables.

Sequelize's ``sync()`` and ``CREATE TABLE IF NOT EXISTS`` leave a table as it is.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from itertools import islice
from typing import NamedTuple

from ood.detect.core.guards import unguarded
from ood.detect.core.javascript import Script, Tokens, entries, split, text_at, tokenize
from ood.detect.core.schematools import Sources, all_migrations

FILES_MAX = 200
"""Files with models to parse; only those that have changed count."""
FILE_CHARACTERS_MAX = 50_000
"""Length of such a file to parse."""
_DECLARES = re.compile(r"\.(?:define|init)\b|(?i:CREATE\s+TABLE)|@Entity\(|@Table\b")
_ALTERS = re.compile(
    r"(?i)\b(?:alter|force|synchronize)\s*:(?!\s*false)|\b(?:ALTER|DROP)\s*TABLE|\baddColumn\b"
)
_UNSEEN = re.compile(r"\.sync\((?!\s*(?:\{\s*force\s*:\s*false\s*\}\s*)?\))|typeorm|\.sql\b")
_CREATES = re.compile(r"(?i)CREATE\s+TABLE\s+IF\s+NOT\s+EXISTS\s+\W{0,2}(\w+)\W{0,2}?\s*(?=\()")
_CONSTRAINTS = frozenset({"primary", "foreign", "unique", "check", "constraint", "key", "index"})
_TYPE = re.compile(r"(?!VIRTUAL)[A-Z]{3,}")
_CLASS = re.compile(r"\bclass\s+(\w+)")
_DECORATED = re.compile(
    r"@(?:\w+Date)?Column\b(\((?:[^()]|\([^()]{0,200}\)){0,500}\))?(?:\s*@\w+(?:\([^()]{0,200}\))?){0,9}"
    r"\s*(?:(?:public|declare|readonly) +){0,3}(\w+)[!?]?\s*:"
)
_RENAMED = re.compile(r"""\b(?:name|field)\s*:\s*["'](\w+)""")


class Column(NamedTuple):
    """:ivar owner: its table or its model."""

    owner: str
    name: str
    path: str

    def table_without_it(self, columns: Collection[tuple[str, str]]) -> str | None:
        """Return its table if that lacks it, and an empty text if it has it; None if unknown."""
        owner = _plain(self.owner).removesuffix("entity")
        names = {owner, f"{owner}s", f"{owner}es", f"{owner[:-1]}ies"}
        tables = {table for table, _ in columns if _plain(table.rpartition(".")[2]) in names}
        having = {table for table, name in columns if _plain(name) == _plain(self.name)}
        if not tables:
            return None
        return "" if tables & having else min(tables)


def unadded_columns(sources: Sources, current: Sources) -> list[Column]:
    """Return the new columns of existing tables, unless the sources have a way to add them."""
    changed = (p for p in sources.containing(_DECLARES) if sources.code[p] != current.code.get(p))
    found = []
    for path in islice(changed, FILES_MAX):
        before = {*_declared(path, current.code.get(path, ""))}
        owners = {column.owner for column in before}
        declared = _declared(path, sources.code[path])
        found += [column for column in declared if column.owner in owners and column not in before]
    if not found or {*all_migrations(sources)} - {*all_migrations(current)}:
        return []
    return [] if any(map(_ALTERS.search, map(unguarded, _altering(sources)))) else found


def may_alter(sources: Sources) -> bool:
    """Whether a server may change its tables under some condition, or by settings elsewhere."""
    return any(_altering(sources)) or any(sources.containing(_UNSEEN))


def _altering(sources: Sources) -> Iterator[str]:
    for path in sources.containing(_ALTERS):
        if path not in sources.migrations and not sources.is_by_hand(path):
            yield sources.code[path]


def _plain(name: str) -> str:
    return name.replace("_", "").lower()


def _declared(path: str, code: str) -> Iterator[Column]:
    code = code[:FILE_CHARACTERS_MAX]
    for callee, arguments in Script(path, code).calls:
        if callee[-1].text == "define" and len(arguments) > 1:
            yield from _attributes(arguments[0][0].word, arguments[1], path)
        elif callee[-1].text == "init" and arguments:
            owner = (
                next(iter(_CLASS.findall(code)), "")
                if callee[0].text in {"super", "this"}
                else callee[0].text
            )
            yield from _attributes(owner, arguments[0], path)
    _, *tables = _CREATES.split(code)
    for table, rest in zip(tables[::2], tables[1::2], strict=True):
        for definition in split(tokenize(re.sub(r"--.*|\\?`", "", rest))[0].inner, {","}):
            name = definition[0].word
            if name.isidentifier() and name.lower() not in _CONSTRAINTS:
                yield Column(table, name, path)
    _, *classes = _CLASS.split(code)
    for owner, rest in zip(classes[::2], classes[1::2], strict=True):
        for options, name in _DECORATED.findall(rest):
            if "VIRTUAL" not in options and not options.startswith("(()"):
                yield Column(owner, next(iter(_RENAMED.findall(options)), name), path)


def _attributes(model: str, argument: Tokens, path: str) -> Iterator[Column]:
    for name, value in entries(argument[0]):
        options = dict(entries(value[0])) if text_at(value, 0) == "{" else {"type": value}
        if name != "..." and any(_TYPE.fullmatch(token.text) for token in options.get("type", ())):
            field = options.get("field")
            yield Column(model, field[0].word if field else name, path)

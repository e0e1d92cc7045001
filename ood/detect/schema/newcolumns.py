"""Finds the columns that an update declares, and that nothing adds to their existing tables.

Sequelize's ``sync()`` and ``CREATE TABLE IF NOT EXISTS`` leave a table as it is.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from itertools import islice
from typing import NamedTuple

from ood.detect.orms.tools import Sources, all_migrations, count_migrations
from ood.detect.schema.guards import unguarded
from ood.detect.schema.sqlschema import sql_files
from ood.detect.source.javascript import Script, Tokens, entries, split, text_at, tokenize

FILES_MAX = 100
"""Files with models to parse, which takes a few tenths of a second."""
FILE_CHARACTERS_MAX = 20_000
"""Length of such a file to parse."""
_DECLARES = re.compile(
    r"\.(?:define|init|belongsTo|hasOne|hasMany)\b|(?i:CREATE\s+TABLE)|@Entity\(|@Table\b"
)
_SYNCS = re.compile(r"\b(?:alter|synchronize)\s*:\s*(?:true|\{)|\.sync\(\s*\{\s*force\s*:\s*true")
_ALTERS = re.compile(r"(?i)(?:\b(?:ALTER|DROP)\s*TABLE|\b(?:add|ensure)Column)[^;]{0,500}")
_UNSEEN = re.compile(
    r"\.sync\((?!\s*(?:\{\s*force\s*:\s*false\s*\}\s*)?\))|\.sql\b|(?i:migrat(?!ions *:))"
)
_SYNCHRONIZE = re.compile(r"\bsynchronize\b([^,}\n]{0,100})")
_NOT_IN_PRODUCTION = re.compile(
    r""": *(?:false|process\.env\.NODE_ENV *"""
    r"""(?:!==? *["']production|===? *["']development)["'])\s*"""
)
_CREATES = re.compile(
    r"(?i)CREATE\s+TABLE\s+(?:IF\s+NOT\s+EXISTS\s+)?\W{0,2}(\w+)\W{0,2}?\s*(?=\()"
)
_CONSTRAINTS = frozenset({"primary", "foreign", "unique", "check", "constraint", "key", "index"})
_TYPE = re.compile(r"(?!VIRTUAL)[A-Z]{3,}")
_CLASS = re.compile(r"\bclass\s+(\w+)")
_DECORATED = re.compile(
    r"@(?:\w+Date)?Column\b(\((?:[^()]|\([^()]{0,200}\)){0,500}\))?(?:\s*@\w+(?:\([^()]{0,200}\))?){0,9}"
    r"\s*(?:(?:public|declare|readonly) +){0,3}(\w+)[!?]?\s*:"
)
_RENAMED = re.compile(r"""\b(?:name|field)\s*:\s*["'](\w+)""")


class Column(NamedTuple):
    """:ivar owner: its table or its model.
    :ivar is_guess: whether it may have another name, or the code may do without it.
    """

    owner: str
    name: str
    path: str
    is_guess: bool = False

    @property
    def key(self) -> tuple[str, str]:
        return _plain(self.owner).removesuffix("s"), _plain(self.name)

    def table_without_it(self, columns: Collection[tuple[str, str]]) -> str | None:
        """Return its table if that lacks it, and an empty text if it has it; None if unknown."""
        owner = _plain(self.owner).removesuffix("entity")
        names = {owner, f"{owner}s", f"{owner}es", f"{owner[:-1]}ies"}
        tables = {table for table, _ in columns if _plain(table.rpartition(".")[2]) in names}
        having = {table for table, name in columns if _plain(name) == _plain(self.name)}
        if not tables:
            return None
        return "" if tables & having else min(tables)


def new_tables(sources: Sources, current: Sources) -> list[str]:
    now, before = (
        {column.owner for item in _declarations(one).items() for column in _declared(*item)}
        for one in (sources, current)
    )
    return sorted(now - before)


def unadded_columns(sources: Sources, current: Sources, *, migrates: bool = True) -> list[Column]:
    """Return the new columns of existing tables, unless the sources have a way to add them.

    :param migrates: whether new migrations are applied.
    """
    now, before = _declarations(sources), _declarations(current)
    later = {*all_migrations(sources)} - {*all_migrations(current)}
    if now == before or (migrates and count_migrations(later)):
        return []
    if any(_SYNCS.search(unguarded(code)) for code in _server(sources, _SYNCS)):
        return []
    known = {column.key for path, text in before.items() for column in _declared(path, text)}
    owners = {owner for owner, _ in known}
    texts = (*_server(sources, _ALTERS), *now.values())
    added = _plain(" ".join(found[0] for text in texts for found in _ALTERS.finditer(text)))
    declared = {
        column.key: column for path, text in now.items() for column in _declared(path, text)
    }
    return [
        column
        for (owner, name), column in declared.items()
        if owner in owners and (owner, name) not in known and name not in added
    ]


def may_alter(sources: Sources) -> bool:
    """Whether a server may change its tables in production, perhaps by settings elsewhere."""
    if sources.project.uses("typeorm"):
        values = [value for text in sources.code.values() for value in _SYNCHRONIZE.findall(text)]
        if not values or not all(map(_NOT_IN_PRODUCTION.fullmatch, values)):
            return True
    return any(any(_server(sources, pattern)) for pattern in (_SYNCS, _ALTERS, _UNSEEN))


def _server(sources: Sources, pattern: re.Pattern[str]) -> Iterator[str]:
    paths = sources.containing(pattern)
    return (sources.code[path] for path in paths if not sources.is_by_hand(path))


def _declarations(sources: Sources) -> dict[str, str]:
    """Return the texts that declare tables, by path."""
    found = {path: sources.code[path] for path in sources.containing(_DECLARES)}
    found |= {path: sources.project.text(path) for path in sql_files(sources)}
    paths = islice((path for path in found if not count_migrations([path])), FILES_MAX)
    return {path: found[path][:FILE_CHARACTERS_MAX] for path in paths}


def _plain(name: str) -> str:
    return name.replace("_", "").lower()


def _declared(path: str, code: str) -> Iterator[Column]:
    for callee, arguments in Script(path, code).calls:
        if callee[-1].text == "define" and len(arguments) > 1:
            yield from _attributes(arguments[0][0].word, arguments[1], path)
        elif callee[-1].text == "init" and arguments:
            owner = _model(callee[0].text, code)
            yield from _attributes(owner, arguments[0], path)
        elif callee[-1].text in {"belongsTo", "hasOne", "hasMany"} and callee[2:] and arguments:
            yield _foreign_key(callee, arguments, path, code)
    _, *tables = _CREATES.split(code)
    for table, rest in zip(tables[::2], tables[1::2], strict=True):
        for definition in split(tokenize(re.sub(r"--.*|\\?`", "", rest))[0].inner, {","}):
            name = definition[0].word
            if name.isidentifier() and name.lower() not in _CONSTRAINTS:
                yield Column(table, name, path, is_guess=path.endswith(".sql"))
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


def _model(name: str, code: str) -> str:
    return next(iter(_CLASS.findall(code)), "") if name in {"super", "this"} else name


def _foreign_key(callee: Tokens, arguments: list[Tokens], path: str, code: str) -> Column:
    """Return the column of one of Sequelize's associations."""
    source, target = _model(callee[-3].text, code), arguments[0][-1].text
    options = dict(entries(arguments[-1][0]))
    owner, other = target, source
    if callee[-1].text == "belongsTo":
        owner, other = source, options["as"][0].word if options.get("as") else target
    key = options.get("foreignKey", ())
    key = dict(entries(key[0])).get("name", ()) if text_at(key, 0) == "{" else key
    return Column(owner, key[0].word if key else f"{other}Id", path, is_guess=True)

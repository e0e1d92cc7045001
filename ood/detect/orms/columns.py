"""Finds the columns that an ORM's models have, and its migrations lack."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from itertools import islice

from ood.detect.orms.provider import PackageIndex
from ood.detect.source.syntax import Node
from ood.model.data.tables import any_case

COLUMNS_MAX = 2_000
"""Columns to report; a large schema has half as many."""

_NAME = re.compile(r"[\w-]{1,64}")
_RENAMES_TABLE = re.compile(r"rename ?(?:to|table)\b")
_DECORATORS = ("Column", "CreateDateColumn", "UpdateDateColumn", "DeleteDateColumn")


def unmigrated_columns(
    package: PackageIndex, columns: Iterable[tuple[str, str]], migrations: Sequence[str]
) -> tuple[str, ...]:
    """Return ``table.column`` for those that no statement of a migration names with their table."""
    scripts = [*map(package.project.text, migrations)]
    if not all(scripts):  # one is too large to read
        return ()
    statements = any_case(";".join(scripts)).split(";")

    @cache
    def words_beside(table: str) -> set[str] | None:
        own = " ".join(each for each in statements if table in each)
        return None if _RENAMES_TABLE.search(own) else {*_NAME.findall(own)}

    found = (
        f"{table}.{column}"
        for table, column in columns
        if _NAME.fullmatch(table) and _NAME.fullmatch(column)
        if (known := words_beside(any_case(table))) is not None and any_case(column) not in known
    )
    return tuple(dict.fromkeys(islice(found, COLUMNS_MAX)))


def name_in(options: Sequence[Node], keys: Sequence[str], default: str) -> str:
    """Return the name that the first of these keys gives; empty if the code computes it."""
    values = (option.get(key) for key in keys for option in options)
    return next((value.string or "" for value in values if value), default)


def decorated_columns(package: PackageIndex, decorator: str) -> Iterator[tuple[str, str]]:
    """Yield the table and the name of each column in the classes with a decorator."""
    for file in package.files(f"@{decorator}"):
        for model in file.root.find("class_declaration"):
            # That of an exported class precedes the word "export".
            mark = _decorator(model, decorator) or _decorator(model.parent or model, decorator)
            if mark is None:
                continue
            first = mark.argument(0)
            table = first.string or "" if first and first.type != "object" else _own_name(model)
            table = name_in(mark.arguments, ("name", "tableName"), table)
            for field in model.find("public_field_definition"):
                if (column := _decorator(field, *_DECORATORS)) and _is_stored(column):
                    yield table, name_in(column.arguments, ("name", "field"), _own_name(field))


def _decorator(node: Node, *names: str) -> Node | None:
    marks = (mark for each in node.children if each.type == "decorator" for mark in each.children)
    return next((mark for mark in marks if mark.name in names), None)


def _own_name(node: Node) -> str:
    return name.text if (name := node.field("name")) else ""


def _is_stored(column: Node) -> bool:
    is_embedded = any(argument.type == "arrow_function" for argument in column.arguments)
    return not is_embedded and "VIRTUAL" not in column.text

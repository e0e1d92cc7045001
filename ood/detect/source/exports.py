"""Lists what a file exports, as an ES module or in CommonJS."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

from ood.detect.source.file import TREES_MAX, SourceFile
from ood.detect.source.scopes import assigned_value, declared_by
from ood.detect.source.syntax import MEMBERS, Node

DEFAULT, EVERYTHING = "default", "*"


class Export(NamedTuple):
    """A name that a JavaScript module exports, and its value.

    :ivar value: an expression, or a statement that stands for the module that it names.
    :ivar keys: lead from that module to the exported value.
    """

    name: str
    value: Node
    keys: tuple[str, ...] = ()


@lru_cache(TREES_MAX)
def exports_of(file: SourceFile) -> tuple[Export, ...]:
    """Return the exports of an ES module, a CommonJS module or a JSON file."""
    if file.path.endswith(".json"):
        return (Export(DEFAULT, next(file.root.find("object"), file.root)),)
    statements = (node for node in file.root.children if node.type == "export_statement")
    return (*(export for node in statements for export in _of_statement(node)), *_commonjs(file))


def _of_statement(statement: Node) -> Iterator[Export]:
    is_passed_on = statement.field("source") is not None
    words = {child.type for child in statement.raw.children}
    if words & {DEFAULT, "="}:
        yield from (Export(DEFAULT, value) for value in statement.children[-1:])
    elif declaration := statement.field("declaration"):
        yield from (Export(binding.name.text, binding.name) for binding in declared_by(declaration))
    elif EVERYTHING in words:
        yield Export(EVERYTHING, statement)
    elif "namespace_export" in words:
        yield from (Export(name.text, statement) for name in statement.find("identifier"))
    else:
        for listed in statement.find("export_specifier"):
            own = listed.field("name") or listed
            name = (listed.field("alias") or own).text
            yield Export(name, statement, (own.text,)) if is_passed_on else Export(name, own)


def _commonjs(file: SourceFile) -> Iterator[Export]:
    for exports in file.references("exports"):
        member = exports.parent
        if value := assigned_value(exports):
            yield Export(DEFAULT, value)
        elif member and member.type in MEMBERS and (value := assigned_value(member)):
            yield Export(member.name, value)

"""Finds the declaration that a name refers to, and the other uses of that declaration."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import NamedTuple

from ood.detect.source.file import SourceFile
from ood.detect.source.syntax import FUNCTIONS, REFERENCES, Node

SCOPES_MAX = 20_000
"""Scopes whose declarations are kept."""

_BLOCKS = frozenset(
    {"program", "statement_block", "for_statement", "switch_case", "switch_default"}
)
_SCOPES = _BLOCKS | FUNCTIONS | {"catch_clause", "for_in_statement"}
_VARIABLES = frozenset({"lexical_declaration", "variable_declaration"})
_NAMED = FUNCTIONS | {"class_declaration", "abstract_class_declaration", "enum_declaration"}


class Binding(NamedTuple):
    """A name that JavaScript code declares, with its declaration.

    :ivar declaration: a declarator, an import, a class, a loop, a ``catch`` or a function.
    :ivar keys: lead from the declaration's value to the name's: a, b for ``{a: {b: name}}``.
    :ivar default: its value if that one is undefined.
    :ivar position: for a parameter, among those of the function ``declaration``.
    """

    name: Node
    declaration: Node
    keys: tuple[str, ...] = ()
    default: Node | None = None
    position: int | None = None


def binding_of(name: Node) -> Binding | None:
    """Return the declaration of an identifier; None for a global."""
    text = name.text
    for scope in name.ancestors():
        if scope.type in _SCOPES and (binding := declared_in(scope).get(text)):
            return binding
    return None


def definition_of(node: Node) -> Node:
    """Return the initial value or the function that an identifier names; otherwise the node."""
    binding = binding_of(node) if node.type in REFERENCES else None
    if binding is None or binding.keys or binding.position is not None:
        return node
    declaration = binding.declaration
    return declaration if declaration.type in _NAMED else declaration.field("value") or node


def uses_of(name: Node) -> list[Node]:
    """Return the references to the same variable as ``name``, without its declaration."""
    binding = binding_of(name)
    uses = _uses(file_of(name), name.text).get(binding, ())
    return [use for use in uses if binding is None or use != binding.name]


def assigned_value(target: Node) -> Node | None:
    """Return the value that is assigned to an expression; None if it isn't the target of one."""
    parent = target.parent
    if parent is None or parent.field("left") != target:
        return None
    is_set = parent.type == "assignment_expression" or parent.operator in {"||=", "??="}
    return parent.field("right") if is_set else None


def assignments(owner: Node, key: str) -> Iterator[Node]:
    """Yield the values that a file assigns to ``owner.key``."""
    for other, value in _assignments(file_of(owner), key):
        if other.text == owner.text and binding_of(other) == binding_of(owner):
            yield value


@lru_cache(SCOPES_MAX)
def _assignments(file: SourceFile, key: str) -> list[tuple[Node, Node]]:
    pairs = ((member.receiver, assigned_value(member)) for member in file.references(key))
    return [(owner, value) for owner, value in pairs if owner and value]


def file_of(node: Node) -> SourceFile:
    """Return the source file that contains a syntax node."""
    assert isinstance(node.file, SourceFile), "nothing else makes nodes"
    return node.file


@lru_cache(SCOPES_MAX)
def _uses(file: SourceFile, name: str) -> Mapping[Binding | None, list[Node]]:
    found: dict[Binding | None, list[Node]] = {}
    for word in file.words(name):
        if word.type in REFERENCES:
            found.setdefault(binding_of(word), []).append(word)
    return found


@lru_cache(SCOPES_MAX)
def declared_in(scope: Node) -> Mapping[str, Binding]:
    """Return the names that a JavaScript block or function declares, with their bindings."""
    return {binding.name.text: binding for binding in reversed([*_bindings(scope)])}


def _bindings(scope: Node) -> Iterator[Binding]:
    if scope.type in FUNCTIONS:
        listed = scope.field("parameters")
        for position, pattern in enumerate(
            listed.children if listed else [scope.field("parameter")]
        ):
            yield from (
                found._replace(position=position) for found in pattern_bindings(pattern, scope)
            )
    elif scope.type not in _BLOCKS:
        yield from pattern_bindings(scope.field("parameter") or scope.field("left"), scope)
    else:
        for statement in scope.children:
            yield from declared_by(statement.field("declaration") or statement, hoisted=False)
    if (scope.type == "program" or scope.type in FUNCTIONS) and file_of(scope).mentions("var "):
        for statement in scope.find("variable_declaration", nested=False):
            yield from declared_by(statement)


def declared_by(statement: Node, *, hoisted: bool = True) -> Iterator[Binding]:
    """Yield the bindings that a JavaScript declaration or import statement creates.

    :param hoisted: whether to include ``var``, which belongs to the enclosing function.
    """
    if statement.type in _VARIABLES and (hoisted or statement.type == "lexical_declaration"):
        for declarator in statement.children:
            yield from pattern_bindings(declarator.field("name"), declarator)
    elif statement.type in _NAMED and (name := statement.field("name")):
        yield Binding(name, statement)
    elif statement.type == "import_statement":
        for name in statement.find("identifier"):
            parent = name.parent
            if parent is None or parent.type != "import_specifier":
                yield Binding(name, statement)
            elif (parent.field("alias") or name) == name:
                yield Binding(name, statement, (parent.name,))


def pattern_bindings(pattern: Node | None, declaration: Node) -> Iterator[Binding]:
    """Yield the names that a pattern, such as ``{a, b: c = 1}``, binds."""
    waiting = [Binding(pattern, declaration)] if pattern else []
    while waiting:
        found = waiting.pop()
        node, keys = found.name, found.keys
        if node.type == "identifier":
            yield found
        elif node.type == "shorthand_property_identifier_pattern":
            yield found._replace(keys=(*keys, node.text))
        elif node.type == "pair_pattern" and (value := node.field("value")):
            waiting.append(Binding(value, declaration, (*keys, node.name)))
        elif inner := node.field("left") or node.field("pattern"):
            default = node.field("right") or node.field("value")
            waiting.append(Binding(inner, declaration, keys, default))
        elif node.type in {"object_pattern", "rest_pattern", "array_pattern"}:
            for position, child in reversed([*enumerate(node.children)]):
                key = (str(position),) if node.type == "array_pattern" else ()
                waiting.append(Binding(child, declaration, keys + key))

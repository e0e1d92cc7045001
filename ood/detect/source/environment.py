"""Finds where code reads environment variables, and what it does without them."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache

from ood.detect.source.file import TREES_MAX, SourceFile, specifier_of
from ood.detect.source.index import SourceIndex
from ood.detect.source.roles import FileRole
from ood.detect.source.scopes import (
    binding_of,
    declared_by,
    definition_of,
    pattern_bindings,
    uses_of,
)
from ood.detect.source.syntax import MEMBERS, REFERENCES, Node

ENVIRONMENTS = ("process.env", "import.meta.env", "Bun.env", "Deno.env")
ENVIRONMENT_MODULES = re.compile(r"\$env/static/\w+|astro:env/server")
UPPER_CASE = re.compile(r"[A-Z][A-Z0-9_]+")

_QUOTED_ARGUMENT = re.compile(r"""["'`][A-Z][A-Z0-9_]+["'`]\s*[,)]""")
"""Only selects the strings to examine."""
_GETTER = re.compile(
    r"(?i)env(?!elope|i[ao])(?!.*\.(?!get))|(?:conf|cfg|settings)\w*\.get\w*\Z|\benv\.\w+\Z"
)
_CONVERSIONS = frozenset({"Number", "String", "parseInt", "parseFloat"})
_METHODS = frozenset({"trim", "toString", "toLowerCase", "toUpperCase", "split", "replace"})
_TESTS = frozenset({"!", "typeof", "==", "===", "!=", "!==", "<", ">", "<=", ">="})


@dataclass(frozen=True)
class EnvRead:
    """A place where an app's code reads an environment variable.

    :ivar node: the expression, or the name that a destructuring or an import binds.
    :ivar fallback: what the code uses if it is unset; this may read another variable.
    """

    name: str
    node: Node
    fallback: Node | None = None

    @property
    def place(self) -> str:
        return self.node.place

    @property
    def uses(self) -> list[Node]:
        """The uses in its file of the constant that holds the value; otherwise the read itself."""
        if "identifier" in self.node.type:
            return uses_of(self.node) or [self.node]
        parent = _converted(self.node).parent
        name = parent.field("name") if parent and parent.type == "variable_declarator" else None
        return (uses_of(name) if name and name.type == "identifier" else []) or [self.node]


def env_reads(
    index: SourceIndex, *names: str, roles: FileRole = FileRole.RUNNING
) -> Iterator[EnvRead]:
    """Yield the places where code reads the named environment variables (by default, any)."""
    for file in index.files(*(names or ("env", "Env", "ENV", ".get")), roles=roles):
        yield from (read for read in reads_in(file) if not names or read.name in names)


@lru_cache(TREES_MAX)
def reads_in(file: SourceFile) -> tuple[EnvRead, ...]:
    """Return a file's reads of environment variables, in source order."""
    found = {read.node: read for read in (*_of_getters(file), *_of_objects(file), *_imported(file))}
    return tuple(sorted(found.values(), key=lambda read: read.node.raw.start_byte))


def is_only_tested(node: Node) -> bool:
    """Whether an expression's value only decides a condition or a comparison."""
    node = _converted(node)
    for parent in node.ancestors():
        if parent.operator == "&&" and parent.field("left") == node:
            return True
        if parent.operator not in {"&&", "||", "??"}:
            call = node.passed_to
            is_condition = parent.field("condition") == node or parent.type == "switch_statement"
            is_boolean = call is not None and call.name in {"Boolean", "includes", "test"}
            return is_condition or is_boolean or parent.operator in _TESTS
        node = parent
    return False


def _of_objects(file: SourceFile) -> Iterator[EnvRead]:
    for owner in file.references("env", "Env", "ENV"):
        is_direct = _is_environment(owner)
        parent = owner.parent
        alias = parent.field("name") if parent and parent.field("value") == owner else None
        is_renamed = is_direct and alias is not None and alias.type == "identifier"
        for use in uses_of(alias) if alias and is_renamed else [owner]:
            for name, node, default in _members(use):
                if name and (is_direct or UPPER_CASE.fullmatch(name)):
                    yield EnvRead(name, node, default)


def _is_environment(node: Node) -> bool:
    if definition_of(node).dotted.endswith(ENVIRONMENTS):
        return definition_of(node).type in MEMBERS
    binding = binding_of(node) if node.type in REFERENCES else None
    if binding is None or binding.keys != ("env",):
        return False
    value = binding.declaration.field("value")
    origin = (value.argument(0) or value).name if value else specifier_of(binding.declaration)
    return origin in {"process", "node:process"} or origin.startswith("$env/")


def _members(owner: Node) -> Iterator[tuple[str, Node, Node | None]]:
    """Yield the name, node and fallback of each property that is read from an object."""
    parent = owner.parent
    if parent is None:
        return
    if parent.type in MEMBERS and parent.receiver == owner and (user := parent.parent):
        is_set = user.type == "assignment_expression" and user.field("left") == parent
        if not (is_set or user.callee == parent or user.operator == "delete"):
            yield parent.name, parent, _fallback(parent)
    elif owner in {parent.field("value"), parent.field("right")}:
        pattern = parent.field("name") or parent.field("left") or parent.field("pattern")
        for binding in (
            pattern_bindings(pattern, parent)
            if pattern and pattern.type == "object_pattern"
            else ()
        ):
            if len(binding.keys) == 1:
                yield binding.keys[0], binding.name, binding.default or _later(binding.name)


def _of_getters(file: SourceFile) -> Iterator[EnvRead]:
    for string in file.strings(_QUOTED_ARGUMENT):
        call = string.passed_to
        if call is None or call.argument(0) != string or not UPPER_CASE.fullmatch(string.name):
            continue
        if _GETTER.search(call.dotted):
            second = call.argument(1)
            default = second.get("default") if second and second.type == "object" else second
            yield EnvRead(string.name, call, default or _fallback(call))


def _imported(file: SourceFile) -> Iterator[EnvRead]:
    for specifier, statement in file.imports if file.mentions("$env/", "astro:env") else ():
        for binding in declared_by(statement) if ENVIRONMENT_MODULES.fullmatch(specifier) else ():
            yield from (EnvRead(name, binding.name, _later(binding.name)) for name in binding.keys)


def _converted(node: Node) -> Node:
    """Extend ``a`` to ``Number(a.trim())``."""
    while parent := node.parent:
        call = node.passed_to
        if call and call.name in _CONVERSIONS and call.argument(0) == node:
            node = call
        elif parent.type in MEMBERS and parent.name in _METHODS and parent.parent:
            node = parent.parent
        elif parent.type == "unary_expression" and parent.operator == "+":
            node = parent
        else:
            break
    return node


def _fallback(read: Node) -> Node | None:
    parent = _converted(read).parent
    name = parent.field("name") if parent and parent.type == "variable_declarator" else None
    return _later(name) if name and name.type == "identifier" else _alternative(read)


def _later(name: Node) -> Node | None:
    """Return the fallback of a constant, if each of its uses has one."""
    found = [_alternative(use) for use in uses_of(name) if not is_only_tested(use)]
    return found[0] if found and all(found) else None


def _alternative(read: Node) -> Node | None:
    """Return ``b`` for ``a || b``, ``a ?? b``, ``a ? f(a) : b`` and ``a.default(b)``."""
    node = _converted(read)
    while (parent := node.parent) and parent.operator in {"||", "??", "||=", "??="}:
        if parent.field("left") == node:
            return parent.field("right")
        node = _converted(parent)
    if parent and parent.type in MEMBERS and parent.name == "default" and parent.parent:
        return parent.parent.argument(0)
    for outer in read.ancestors():
        test = outer.field("condition") if outer.type == "ternary_expression" else None
        if test and test.text == read.text:
            return outer.field("alternative")
    return None

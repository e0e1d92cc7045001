"""Follows a package from its imports to the calls of it, and of whatever it returns."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import NamedTuple

from ood.detect.source.file import SourceFile
from ood.detect.source.scopes import Binding, declared_by, file_of, pattern_bindings, uses_of
from ood.detect.source.syntax import CALLS, MEMBERS, Node
from ood.detect.source.values import PackageValue

PASSING_ON = frozenset(
    {"promisify", "__importDefault", "__importStar", "__toESM", "_interopRequireDefault"}
)
"""Functions whose result does what their argument does."""

_Use = tuple[Node, PackageValue]


class PackageCall(NamedTuple):
    """A call of a function that comes from an imported package."""

    callee: PackageValue
    node: Node
    arguments: list[Node]


def package_calls(file: SourceFile, specifiers: Collection[str]) -> list[PackageCall]:
    """Return a file's calls into the packages ``specifiers``, in source order.

    Registering a package as a plugin counts as calling it.
    """
    found, seen = [], set[Node]()
    waiting = list(_origins(file, specifiers))
    for node, value in waiting:
        if node in seen or (parent := node.parent) is None:
            continue
        seen.add(node)
        waiting += _derived(node, parent, value)
        if parent.callee == node:
            found.append(PackageCall(value, parent, parent.arguments))
        elif (call := node.passed_to) and call.name == "register" and call.argument(0) == node:
            found.append(PackageCall(value, call, call.arguments[1:]))
    return sorted(found, key=lambda call: call.node.raw.end_byte)


def _origins(file: SourceFile, specifiers: Collection[str]) -> Iterator[_Use]:
    for specifier, node in file.imports:
        if (name := specifier.removeprefix("node:")) in specifiers:
            is_call = node.type in CALLS
            yield from (
                [(node, PackageValue(name))]
                if is_call
                else _bound(declared_by(node), PackageValue(name))
            )
    for node in file.references(*filter(str.isidentifier, specifiers)):
        if node.type in MEMBERS and node.parent and node.parent.type in MEMBERS:
            yield (
                node,
                PackageValue(node.name),
            )  # passed on under its name, as in db.mongoose.connect


def _derived(node: Node, parent: Node, value: PackageValue) -> Iterator[_Use]:
    target = parent.field("name") or parent.field("left")
    if parent.type in MEMBERS and parent.receiver == node:
        yield parent, _member(value, parent.name)
    elif parent.callee == node or parent.operator in {"||", "??"}:
        yield parent, value
    elif (call := node.passed_to) and call.name in PASSING_ON:
        yield call, value
    elif target and target != node and parent.type != "binary_expression":
        yield from _bound(pattern_bindings(target, parent), value)
        if target.type in MEMBERS or target.type == "property_identifier":
            yield from ((use, value) for use in file_of(node).references(target.dotted))


def _bound(bindings: Iterator[Binding], value: PackageValue) -> Iterator[_Use]:
    for binding in bindings:
        member = _member(value, binding.keys[-1]) if binding.keys else value
        yield from ((use, member) for use in uses_of(binding.name))


def _member(value: PackageValue, key: str) -> PackageValue:
    return value if key == "default" else PackageValue(value.package, key)

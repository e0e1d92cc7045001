"""The texts that expressions in ood's source can have, found without running it."""

from __future__ import annotations

import ast
from collections import defaultdict
from dataclasses import dataclass
from functools import cache
from itertools import islice, product
from math import inf
from pathlib import Path

from ood import actions
from tests.support.pages import ROOT

WORD = "WORD"
"""Stands for one quoted word."""
UNKNOWN = "…"
"""Stands for any text."""
ACTIONS = object()
"""Among the nodes that are passed over, it stands for all calls that build actions."""
VARIANTS_MAX = 16
"""Texts of one f-string; their number is the product of its parts' alternatives."""


@dataclass(eq=False)
class Scope:
    """A module or a function.

    :ivar nodes: its syntax, without that of the functions in it.
    :ivar names: for each name, the assigned values, or the function or import that defines it.
    """

    path: Path
    outer: Scope | None
    nodes: list[ast.AST]
    names: dict[str, list[ast.expr | ast.ImportFrom | Scope]]

    def texts(self, node: ast.AST | None, seen: tuple[object, ...] = ()) -> list[str]:
        """Return the strings that an expression may be or list; none if they are unknown."""
        if node in seen:
            return []
        seen = (*seen, node)
        match node:
            case ast.Constant(str(text)):
                return [text]
            case ast.JoinedStr(parts):
                return self._joined(parts, seen)
            case ast.BinOp(left, ast.Add(), right):
                return self._joined([left, right], seen)
            case ast.Call() if commands := action_commands(node):
                return [] if ACTIONS in seen else commands
            case ast.Call(ast.Name("quote") | ast.Attribute(_, "quote")):
                return [WORD]
            case ast.Call(
                ast.Name("join") | ast.Attribute(ast.Name("shlex"), "join"),
                [ast.Tuple(words) | ast.List(words)],
            ):
                return [" ".join(map(_word, words))]
            case ast.Name(name):
                return self._named(name, seen, node.lineno)
            case ast.Attribute(ast.Name("self"), name):
                return self._named(name, seen)
        return [text for part in _alternatives(node) for text in self.texts(part, seen)]

    def _joined(self, parts: list[ast.expr], seen: tuple[object, ...]) -> list[str]:
        choices = (self.texts(part, seen) or [UNKNOWN] for part in parts)
        return [*map("".join, islice(product(*choices), VARIANTS_MAX))]

    def _named(self, name: str, seen: tuple[object, ...], line: float = inf) -> list[str]:
        """Return the texts that a name has got up to a line, or that its function returns."""
        if name not in self.names:
            return self.outer._named(name, seen) if self.outer else []
        found = []
        for value in self.names[name]:
            if isinstance(value, Scope):
                found += value._named("return", seen)
            elif not isinstance(value, ast.ImportFrom):
                found += self.texts(value, seen) if value.lineno <= line else ()
            elif (path := ROOT / f"{str(value.module).replace('.', '/')}.py").exists():
                found += scopes(path)[0]._named(name, seen)
        return found


def action_commands(call: ast.Call) -> list[str]:
    """Return the commands of a call that builds actions; none for any other call."""

    def value(node: ast.expr | None) -> object:
        match node:
            case ast.Constant(constant):
                return constant
            case ast.Name("THE_APP"):
                return actions.THE_APP
            case ast.Dict(keys, values):
                return dict(zip(map(value, keys), map(value, values), strict=True))
        return WORD

    given = [*map(value, call.args)]
    match call.func:
        case ast.Name("reconfigure"):
            name, given = "configure", [actions.THE_APP, given[0]]
        case ast.Attribute(ast.Name("actions"), name) if name != "sequence":
            pass
        case _:
            return []
    if name in {"configure", "init"} and given and not isinstance(given[-1], dict):
        given[-1] = {WORD: WORD}
    options = {str(keyword.arg): value(keyword.value) for keyword in call.keywords}
    return [str(getattr(actions, name)(*given, **options))]


def _word(node: ast.expr) -> str:
    if isinstance(node, ast.Constant):
        return str(node.value)
    return UNKNOWN if isinstance(node, ast.Starred) else WORD


def _alternatives(node: ast.AST | None) -> list[ast.expr]:
    match node:
        case ast.IfExp(_, first, second):
            return [first, second]
        case ast.BoolOp(_, parts) | ast.Tuple(parts) | ast.List(parts) | ast.Dict(_, parts):
            return parts
        case ast.Call(ast.Attribute(ast.Name("actions"), "sequence"), parts) if not any(
            isinstance(part, ast.Constant | ast.JoinedStr) for part in parts
        ):
            return parts
        case ast.FormattedValue(part) | ast.Starred(part) | ast.Call(part) | ast.Subscript(part):
            return [part]
    return []


@cache
def scopes(path: Path) -> list[Scope]:
    """Return the scope of a module, and then those of its functions."""
    found = [Scope(path, None, [*ast.parse(path.read_text()).body], defaultdict(list))]
    for scope in found:  # both lists grow meanwhile
        for node in scope.nodes:
            match node:
                case ast.Name(name, ast.Store()) | ast.arg(name):
                    scope.names.setdefault(name, [])
                    continue
                case ast.Name() | ast.Constant() | ast.Load() | ast.alias():
                    continue
                case ast.expr():
                    pass
                case ast.FunctionDef(name, arguments, body) | ast.AsyncFunctionDef(
                    name, arguments, body
                ):
                    found.append(Scope(path, scope, [arguments, *body], defaultdict(list)))
                    scope.names[name].append(found[-1])
                    continue
                case (
                    ast.Assign([ast.Name(name)], value)
                    | ast.AnnAssign(ast.Name(name), _, ast.expr() as value)
                    | ast.AugAssign(ast.Name(name), _, value)
                ):
                    scope.names[name].append(value)
                case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)):
                    for target, value in zip(targets, values, strict=False):
                        scope.names[ast.unparse(target)].append(value)
                case ast.Return(ast.expr() as value) | ast.Yield(ast.expr() as value):
                    scope.names["return"].append(value)
                case ast.ImportFrom(_, aliases):
                    for alias in aliases:
                        scope.names[alias.name].append(node)
            scope.nodes.extend(ast.iter_child_nodes(node))
    return found

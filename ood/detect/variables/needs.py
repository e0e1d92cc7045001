"""Looks for evidence that an app fails without a variable."""

from __future__ import annotations

from ood.detect.source.scopes import file_of
from ood.detect.source.syntax import CALLS, FUNCTIONS, MEMBERS, Node
from ood.detect.variables.usage import (
    OF_STRINGS,
    VariableUsage,
    depends_on_feature,
    functions_called,
    throws_or_exits,
)

_ARGUMENTS = {
    **dict.fromkeys(("hash", "hashSync"), ("bcrypt", 1)),
    **dict.fromkeys(("genSalt", "genSaltSync"), ("bcrypt", 0)),
    "setExpirationTime": ("jose", 0),
    "cookie": (".cookie(", 0),
}
"""Packages' functions that need an argument: a word in files that call them, and its position."""
_OPTIONS = {"expiresIn": ("jsonwebtoken", "Jwt"), "expires": (".cookie(",), "maxAge": (".cookie(",)}
"""The same for the lifetimes of tokens and cookies."""


def fails_without(usage: VariableUsage) -> bool:
    """Whether the code shows that the app fails if an environment variable is unset."""
    if usage.is_enforced or any(_demands(usage, word) for word in usage.index.words(usage.name)):
        return True
    uses = (*usage.uses, *(read.node for read in usage.reads))
    return any(_throws(usage, use) or _is_needed_by_package(use) for use in uses)


def _demands(usage: VariableUsage, name: Node) -> bool:
    """Whether a name is given to a getter that throws, a list of required ones or a validator."""
    parent = name.parent or name
    if name.string and (call := name.passed_to):
        is_strict = call.name == "getOrThrow" or (call.parent or call).name == "required"
        return is_strict or any(map(_rejects_absence, functions_called(usage.index, call)))
    if name.string and parent.type == "array":
        loop = next((up for up in parent.ancestors() if up.type.endswith("statement")), parent)
        return "required" in "".join(name.keys).lower() or _rejects_absence(loop)
    rules = {node.children[0].name for node in parent.children if node.type == "decorator"}
    is_optional = parent.field("value") or rules & {"IsOptional", "ValidateIf"}
    return not is_optional and any(rule.startswith("Is") for rule in rules)


def _rejects_absence(code: Node) -> bool:
    """Whether the first check in some code stops the app if a value is missing."""
    for check in code.find("if_statement"):
        test, branch, *_ = check.children
        test = test.children[0] if test.operator == "||" else test
        is_absence = test.operator in {"==", "==="} and any(test.find("undefined", "null"))
        is_negation = test.operator == "!" and test.children[0].type not in CALLS
        return (is_absence or is_negation) and throws_or_exits(branch)
    return False


def _throws(usage: VariableUsage, use: Node) -> bool:
    parent = use.parent
    if parent is None or depends_on_feature(use):
        return False
    if parent.type in MEMBERS and parent.receiver == use:
        return bool(OF_STRINGS.fullmatch(parent.name)) and not parent.field("optional_chain")
    return (use.passed_to or use).name == "isNaN" and usage.is_validation(use)


def _is_needed_by_package(use: Node) -> bool:
    for node in (use, *use.ancestors()):
        if node.type in {"pair", "shorthand_property_identifier"}:
            return node.name in _OPTIONS and file_of(use).mentions(*_OPTIONS[node.name])
        if (call := node.passed_to) and call.name in _ARGUMENTS:
            word, position = _ARGUMENTS[call.name]
            return call.argument(position) == node and file_of(use).mentions(word)
        if node.type in FUNCTIONS or node.operator in {"||", "??"}:
            break
    return False

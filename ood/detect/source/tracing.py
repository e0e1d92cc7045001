"""Traces an expression back to the variables, texts and packages that it may come from.

A function stands for its result, and a class for its instances.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from itertools import islice

from ood.detect.source.environment import ENVIRONMENT_MODULES, ENVIRONMENTS, UPPER_CASE
from ood.detect.source.exports import DEFAULT, EVERYTHING, exports_of
from ood.detect.source.file import SourceFile, specifier_of
from ood.detect.source.index import SourceIndex
from ood.detect.source.packagecalls import PASSING_ON, PackageCall, package_calls
from ood.detect.source.roles import FileRole
from ood.detect.source.scopes import (
    Binding,
    assigned_value,
    assignments,
    binding_of,
    declared_in,
    definition_of,
    file_of,
    uses_of,
)
from ood.detect.source.syntax import CALLS, FUNCTIONS, MEMBERS, STRINGS, Node
from ood.detect.source.values import (
    UNKNOWN,
    EnvValue,
    ObjectValue,
    PackageValue,
    SpecialValue,
    TextValue,
    Value,
    Values,
    concatenate,
    env_values,
    mark_converted,
    merge_values,
    object_values,
    text_values,
)

STEPS_MAX = 50_000
"""Expressions and members to evaluate, which takes about a second."""
SEARCH_STEPS = 200
"""Cost of a search through all files."""
CALLERS_MAX = 12
"""Calls in which to look for the value of a parameter."""
DEPTH_MAX = 40
"""Nested evaluations: a value that passes through five files needs about twenty."""

_SAME_TEXT = frozenset({"toString", "trim", "replace", "replaceAll", "split"})
"""Methods whose result serves the same purpose as the text itself."""
_CONVERTS = frozenset({"encode", "from", "parse", "parseInt", "createSecretKey"})
"""Methods of which the same is true for their argument."""
_OF_VARIABLES = re.compile(
    r"default|required|description|example|as(?:Url)?String|(?P<number>asPortNumber|asInt\w*)"
)
"""The same for a variable in the package env-var."""
_NODE_CONFIG = ("custom-environment-variables", "production", "default")
"""Files that the package ``config`` merges, the strongest first. The first one names variables."""
_WRAPPERS = frozenset({"registerAs", "defineConfig"})
"""Functions of packages that return the settings that they get."""


class DataFlow:
    """Traces JavaScript expressions back to environment variables, literals and packages.

    After :data:`STEPS_MAX` steps, all further values are unknown.
    """

    def __init__(self, index: SourceIndex) -> None:
        self.index = index
        self._values: dict[Node, Values] = {}
        self._steps, self._depth = STEPS_MAX, 0

    def package_calls(
        self, *specifiers: str, roles: FileRole = FileRole.RUNNING
    ) -> Iterator[PackageCall]:
        words = (word for name in specifiers for word in (f"{name}'", f'{name}"', f".{name}"))
        for file in self.index.files(*words, roles=roles):
            yield from package_calls(file, specifiers)

    def values(self, node: Node | None) -> Values:
        """Return the values that an expression may have."""
        if node is None:
            return ()
        if node not in self._values:
            if not self._spend(1) or self._depth >= DEPTH_MAX:
                return UNKNOWN
            self._values[node] = ()  # ends cycles
            self._depth += 1
            self._values[node] = self._evaluate(node) or UNKNOWN
            self._depth -= 1
        return self._values[node]

    def member(self, owners: Values, *keys: str, at: Node | None = None) -> Values:
        """Return the values at a path of keys; empty if no object has it."""
        for key in keys:
            owners = merge_values(self._member(owner, key, at, set()) for owner in owners)
        return owners

    def exported(self, file: SourceFile) -> Values:
        """Return the default export of a file, followed by the record of its other exports."""
        return (*self._export(file, DEFAULT), ObjectValue(file.root))

    def _spend(self, steps: int) -> bool:
        self._steps -= steps
        return self._steps > 0

    def _any(self, nodes: Iterable[Node | None]) -> Values:
        return merge_values(map(self.values, nodes))

    def _evaluate(self, node: Node) -> Values:
        if "identifier" in node.type:
            return self._named(node)
        if node.type in MEMBERS:
            return self._accessed(node)
        if node.type in CALLS:
            return self._called(node)
        if node.type in STRINGS or (node.type, node.operator) == ("binary_expression", "+"):
            return self._string(node)
        return self._constructed(node)

    def _constructed(self, node: Node) -> Values:
        match node.type:
            case "number":
                return (TextValue(node.text, node),)
            case "object":
                return self._declared(node) or (ObjectValue(node),)
            case "class" | "class_declaration" | "enum_declaration":
                return (ObjectValue(node.field("body") or node),)
            case "this":
                owners = (each for each in node.ancestors() if each.type == "method_definition")
                bodies = (each for each in node.ancestors() if each.type == "class_body")
                owner = next(bodies, None) or next(owners, node).parent
                return (ObjectValue(owner),) if owner else ()
            case "import_statement" | "export_statement":
                return self._imported(node, specifier_of(node))
            case "unary_expression" if node.operator == "+":
                return mark_converted(self._any(node.children))
        return self._any(_alternatives(node))

    def _string(self, node: Node) -> Values:
        if _NODE_CONFIG[0] in node.path:
            return (EnvValue(node.name, node=node),)
        parts = node.parts or [""]
        return concatenate(
            (TextValue(part, node),) if isinstance(part, str) else self.values(part)
            for part in parts
        )

    def _declared(self, literal: Node) -> Values:
        """Evaluate an object that stands for a variable in convict or config; empty for others."""
        options = literal.entries
        name = options.get("env" if "default" in options else "__name")
        if name is None or not name.string:
            return ()
        return (EnvValue(name.string, node=name), *text_values(self.values(options.get("default"))))

    # -- names

    def _named(self, name: Node) -> Values:
        binding = binding_of(name)
        if binding and binding.name != name:
            return self.values(binding.name)
        if binding is None and name.text == "process":
            return (PackageValue("process"),)
        initial = self._initial(binding) if binding else ()
        return merge_values((initial, self._any(map(assigned_value, uses_of(name)))))

    def _initial(self, binding: Binding) -> Values:
        source: Node | None = binding.declaration
        if binding.position is not None:
            calls = self._callers(binding.declaration)
            whole = self._any(call.argument(binding.position) for call in calls)
        else:
            if binding.declaration.type == "variable_declarator":
                source = binding.declaration.field("value")
            whole = self.values(source)
        found = self.member(whole, *binding.keys, at=binding.name)
        if source and len(binding.keys) == 1:
            found = _or_variable(found, source, binding.keys[0], binding.name)
        return merge_values((found, self.values(binding.default)))

    def _callers(self, function: Node) -> Iterator[Node]:
        """Yield the calls of a function's name, without namesakes and unknown objects' methods."""
        name = function.name
        if name == "constructor":
            name = next((each.name for each in function.ancestors() if each.field("body")), "")
        if name and self._spend(SEARCH_STEPS):
            for call in islice(self.index.calls(name, roles=FileRole.OWN), CALLERS_MAX):
                known = definition_of(call.callee or call)
                if known.type in FUNCTIONS and known != function:
                    continue
                if call.receiver is None or object_values(self.values(call.receiver)):
                    yield call

    # -- members

    def _accessed(self, node: Node) -> Values:
        if node.dotted in ENVIRONMENTS:
            return (SpecialValue.ENVIRONMENT,)
        owner, key = node.receiver or node, node.name
        owners = self.values(owner)
        if not key:
            keys = self.values(node.field("index"))
            if len(keys) != 1 or not isinstance(keys[0], TextValue):
                return self.member(object_values(owners), "production")  # as in config[NODE_ENV]
            key = keys[0].text
        own = () if SpecialValue.ENVIRONMENT in owners else self._any(assignments(owner, key))
        return _or_variable(
            merge_values((own, self.member(owners, key, at=node))), owner, key, node
        )

    def _member(self, owner: Value, key: str, at: Node | None, seen: set[ObjectValue]) -> Values:
        if key == DEFAULT:
            return (owner,)
        if owner is SpecialValue.ENVIRONMENT:
            return (EnvValue(key, node=at),)
        if key == "env" and owner == PackageValue("process"):
            return (SpecialValue.ENVIRONMENT,)
        if isinstance(owner, PackageValue):
            return (PackageValue(owner.package, key),)
        if not isinstance(owner, ObjectValue):
            return UNKNOWN if owner is SpecialValue.UNKNOWN else ()
        node = owner.node
        if (
            owner in seen
            or len(seen) > DEPTH_MAX
            or not self._spend(1 + node.raw.child_count // 50)
        ):
            return ()
        seen.add(owner)
        if node.type == "program":
            file = file_of(node)
            own, others = self._export(file, key), self._export(file, EVERYTHING)
        else:
            entries = node.children
            own = self._any(_values_of(node, entries, key))
            others = (
                () if own else self._any(each for each in entries if each.type == "spread_element")
            )
        return own or merge_values(
            self._member(other, key, at, seen) for other in object_values(others)
        )

    # -- calls

    def _called(self, call: Node) -> Values:
        name, function, arguments = call.name, call.dotted, call.arguments
        if name in _SAME_TEXT:
            return self.values(call.receiver)
        first = self._any(arguments[:1])
        key = first[0].text if len(first) == 1 and isinstance(first[0], TextValue) else ""
        if function in {"require", "import"} and call.callee and call.callee.type not in CALLS:
            return self._imported(call, key or _beside(call))
        if known := _method(self, name, self.values(call.receiver), first):
            return known
        if key and (setting := self._setting(call, key)):
            return (*setting, *text_values(self._any(arguments[1:2])))
        if function == "Object.assign":
            return self._any(reversed(arguments))
        return self._result(call, first)

    def _result(self, call: Node, first: Values) -> Values:
        """Return the values that an ordinary call may return.

        :param first: the values of the first argument.
        """
        name, arguments, callee = call.name, call.arguments, self.values(call.callee)
        if name in PASSING_ON or PackageValue("convict") in callee:
            return first
        packages = tuple(value for value in callee if isinstance(value, PackageValue))
        if SpecialValue.ENVIRONMENT in first:
            return (SpecialValue.ENVIRONMENT, *packages)
        if packages and name != "createSecretKey":
            return (self._any(arguments[-1:]) if name in _WRAPPERS else ()) or packages
        if callee == UNKNOWN and call.receiver and name not in _CONVERTS:  # such as slice(1)
            first = tuple(
                SpecialValue.UNKNOWN if isinstance(value, TextValue) else value for value in first
            )
        return mark_converted(first) if callee == UNKNOWN or env_values(first) else callee

    def _setting(self, call: Node, key: str) -> Values:
        """Evaluate a call such as ``env('KEY')`` or ``config.get('db.host')``; empty for others."""
        function = f".{call.dotted.lower()}"
        if function.endswith(".app.get") and not call.argument(1) and self._spend(SEARCH_STEPS):
            stored = (setter.arguments for setter in self.index.calls("app.set"))
            if found := self._any(pair[1] for pair in stored if pair[1:] and pair[0].string == key):
                return found
        if UPPER_CASE.fullmatch(key) or "env" in function:
            return (EnvValue(key, node=call),)
        if "config" not in function or call.name not in {"get", "getOrThrow"}:
            return ()
        return env_values(merge_values(self._configured(key.split(".")))) or UNKNOWN

    def _configured(self, keys: list[str]) -> Iterator[Values]:
        """Yield a setting from each file that NestJS's ConfigModule may load."""
        for file in self.index.files() if self._spend(SEARCH_STEPS) else ():
            if "config" in file.path.lower() and file.mentions(keys[-1]):
                yield self.member(self._export(file, DEFAULT), *keys)
                for call in file.calls("registerAs"):
                    if keys[0] in {
                        text.text for text in text_values(self.values(call.argument(0)))
                    }:
                        yield self.member(self.values(call.argument(1)), *keys[1:])

    # -- modules

    def _imported(self, node: Node, specifier: str) -> Values:
        if ENVIRONMENT_MODULES.fullmatch(specifier):
            return (SpecialValue.ENVIRONMENT,)
        index = self.index
        paths = [index.resolver.imported(node.path, specifier)]
        if specifier == "config":
            patterns = (rf"(?:^|/)config/{name}\.(?:json|[cm]?[jt]s)\Z" for name in _NODE_CONFIG)
            paths += (next(index.named(pattern), None) for pattern in patterns)
        found = merge_values(self.exported(index.file(path)) for path in paths if path)
        is_package = specifier and not specifier.startswith(".")
        return found or ((PackageValue(specifier.removeprefix("node:")),) if is_package else ())

    def _export(self, file: SourceFile, name: str) -> Values:
        exports = (export for export in exports_of(file) if export.name == name)
        return merge_values(
            self.member(self.values(export.value), *export.keys) for export in exports
        )


def _alternatives(node: Node) -> Iterable[Node | None]:
    """Return the expressions whose value a node may have."""
    if node.type in FUNCTIONS:
        return node.results
    if node.type == "ternary_expression":
        return node.children[1:]
    if node.type in {"array", "spread_element"} or node.operator in {"||", "??", "||=", "??="}:
        return node.children
    is_right = node.type == "assignment_expression" or node.operator == "&&"
    return [node.field("right")] if is_right else []


def _values_of(record: Node, entries: list[Node], key: str) -> Iterator[Node | None]:
    """Yield the expressions that an object or a class has for a key, at first or later."""
    for entry in entries:
        if entry.name == key:
            yield entry.field("value") or (None if "field" in entry.type else entry)
        elif entry.name == "constructor":  # TypeScript makes members of parameters with modifiers
            parameter = declared_in(entry).get(key)
            if parameter and (whole := parameter.name.parent) and not whole.text.startswith(key):
                yield parameter.name
    for name in _names_of(record):
        yield from assignments(name, key)


def _names_of(record: Node) -> Iterator[Node]:
    if record.type == "class_body":
        yield from islice(record.find("this"), 1)
    for holder in record.ancestors():
        if (name := holder.field("name") or holder.field("left")) is None:
            return
        yield name


def _or_variable(found: Values, owner: Node, key: str, node: Node) -> Values:
    """Take an untraceable ``env.KEY`` for a variable that a library has validated."""
    is_traced = not all(
        isinstance(value, SpecialValue | PackageValue | ObjectValue) for value in found
    )
    if not is_traced and owner.name.lower().endswith("env") and UPPER_CASE.fullmatch(key):
        return (EnvValue(key, node=node),)
    return found


def _beside(require: Node) -> str:
    """Return the specifier for ``require(__dirname + '/file')``; empty for other expressions."""
    match (require.argument(0) or require).parts:
        case [Node(text="__dirname"), str(path)]:
            return f".{path}"
    return ""


def _method(flow: DataFlow, method: str, receiver: Values, argument: Values) -> Values:
    """Evaluate a method of env-var, convict or config; empty for others."""
    if env_values(receiver):
        if not (match := _OF_VARIABLES.fullmatch(method)):
            return ()
        defaults = text_values(argument) if method == "default" else ()
        return mark_converted(receiver) if match["number"] else (*receiver, *defaults)
    match method, argument:
        case "get", (TextValue(key),):
            return flow.member(object_values(receiver), *key.split("."))
        case ("getProperties", ()) | ("validate", () | (ObjectValue(),)):
            return object_values(receiver)
    return ()

"""Traces an expression back to the variables, texts and packages that it may come from.

A function stands for its result, so a call of the site's own function needs no rule of its own.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from enum import Enum

from ood.detect.source.javascript import (
    DEFAULT,
    EVERYTHING,
    Script,
    Token,
    Tokens,
    entries,
    returned,
    split,
    text_at,
    tokenize,
)

CHARACTERS_MAX = 300_000
"""Amount of code to parse, which takes a few tenths of a second."""
FILE_CHARACTERS_MAX = 150_000
"""Longer files are bundles or data."""
STEPS_MAX = 150_000
"""Tokens to evaluate, which takes about as long as parsing."""
SEARCH_STEPS = 3_000
"""Cost of a search through all files, in tokens."""
DEPTH_MAX = 40
"""Nested evaluations: a value that passes through five files needs about twenty."""
PARTS_MAX = 24
"""Parts of a concatenation: a URL with everything in variables has a dozen."""
VALUES_MAX = 12
"""Alternatives to keep for an expression."""

_UPPER_CASE = re.compile(r"[A-Z][A-Z0-9_]+")
_GETTER = re.compile(r"env|^get$|^getOrThrow$", re.IGNORECASE)
_SETS = re.compile(r"\bapp\.set\(")
INTERPOLATION = re.compile(r"\$\{([^{}]*)\}")
_ALIAS = re.compile(r"[@~]/|#|\$lib/|(?=src/)")
_EXTENSION = re.compile(r"(?:/index)?(?:\.(?:[cm]?[jt]sx?|json))?$")
_ENVIRONMENT_MODULES = re.compile(r"\$env/static/\w+|astro:env/server")
_SAME_TEXT = frozenset({"toString", "trim", "replace", "replaceAll", "split"})
"""Methods whose result serves the same purpose as the text itself."""
_CONVERTS = frozenset({"encode", "from", "parse", "parseInt", "createSecretKey"})
"""Methods of which the same is true for a text that they get."""
_OF_VARIABLES = re.compile(
    r"default|required|description|example|as(?:Url)?String|(?P<number>asPortNumber|asInt\w*)"
)
"""The same for a variable in the package env-var."""
_NODE_CONFIG = ("custom-environment-variables", "production", "default")
"""Files in ``config/`` that the package ``config`` merges, the strongest first. The texts in the
first one are names of variables.
"""
_WRAPPERS = frozenset({"registerAs", "defineConfig"})
"""Functions of packages that return the settings that they get."""


@dataclass(frozen=True)
class Variable:
    """:ivar is_converted: whether it has passed through a function, such as ``Number``."""

    name: str
    is_converted: bool = False


@dataclass(frozen=True)
class Text:
    """A string or a number in the code."""

    text: str
    path: str
    line: int


@dataclass(frozen=True, eq=False)
class Joined:
    """A concatenation or a template, with the alternatives for each of its parts."""

    parts: tuple[Values, ...]


@dataclass(frozen=True)
class Record:
    """An object, or without ``literal`` the exports of a file."""

    script: Script
    literal: Token | None = None


@dataclass(frozen=True)
class Imported:
    """A package or something derived from it; ``member`` is the last name on the way."""

    package: str
    member: str = ""


class Other(Enum):
    ENVIRONMENT = "process.env"
    UNKNOWN = "unknown"


Value = Variable | Text | Joined | Record | Imported | Other
Values = tuple[Value, ...]
UNKNOWN: Values = (Other.UNKNOWN,)
_CONVICT = Imported("convict")
"""It returns the settings that its argument declares."""


def _merged(alternatives: Iterable[Values]) -> Values:
    return tuple(dict.fromkeys(value for values in alternatives for value in values))[:VALUES_MAX]


def _alternatives(tokens: Tokens) -> list[Tokens]:
    """Return the operands that a conditional expression may yield; empty for other expressions."""
    words = {token.text for token in tokens}
    if "?" in words:
        return [value for branch in split(tokens, {":"}) for value in split(branch, {"?"})[-1:]]
    if words & {"||", "??"}:
        return split(tokens, {"||", "??"})
    return split(tokens, {"&&"})[-1:] if "&&" in words else []


def _joined(pieces: Iterable[Values]) -> Values:
    parts: list[Values] = []
    for piece in pieces:
        parts += piece[0].parts if len(piece) == 1 and isinstance(piece[0], Joined) else [piece]
    if len(parts) > PARTS_MAX:
        return UNKNOWN
    return parts[0] if len(parts) == 1 else (Joined(tuple(parts)),)


class Flow:
    """:param sources: the site's code by path; a file is parsed when it is first needed."""

    def __init__(self, sources: Mapping[str, str]) -> None:
        self._sources = sources
        self._modules = {_EXTENSION.sub("", f"/{path}", count=1): path for path in sources}
        self._scripts: dict[str, Script] = {}
        self._names: dict[tuple[Script, str], Values] = {}
        self._characters, self._steps, self._depth = CHARACTERS_MAX, STEPS_MAX, 0

    def scripts(self, pattern: re.Pattern[str]) -> Iterator[Script]:
        """Yield the files whose text matches."""
        return (self._script(path) for path, text in self._sources.items() if pattern.search(text))

    def _script(self, path: str) -> Script:
        if path not in self._scripts:
            text = self._sources[path]
            text = text if len(text) <= min(self._characters, FILE_CHARACTERS_MAX) else ""
            self._characters -= len(text)
            self._scripts[path] = Script(path, text)
        return self._scripts[path]

    def values(self, script: Script, expression: Tokens) -> Values:
        """Return the values that an expression may have."""
        self._steps -= len(expression)
        if not expression or self._steps < 0 or self._depth >= DEPTH_MAX:
            return UNKNOWN
        self._depth += 1
        try:
            return self._evaluate(script, expression)
        finally:
            self._depth -= 1

    def member(self, owners: Values, *keys: str) -> Values:
        """Return the values at a path of keys; empty if no object has it."""
        for key in keys:
            owners = _merged(self._member(owner, key, set()) for owner in owners)
        return owners

    def _any(self, script: Script, expressions: Iterable[Tokens]) -> Values:
        return _merged(self.values(script, expression) for expression in expressions)

    def _evaluate(self, script: Script, tokens: Tokens) -> Values:
        words = [token.text for token in tokens]
        if "=>" in words or "function" in words:
            body = tokens[words.index("=>") + 1 :] if "=>" in words else tokens[-1:]
            is_block = text_at(body, 0) == "{"
            return self._any(script, returned(body[0]) if is_block else [body]) or UNKNOWN
        if alternatives := _alternatives(tokens):
            return self._any(script, alternatives)
        if words[0] == "+":
            return _converted(self.values(script, tokens[1:]))
        if "+" in words:
            return _joined(self.values(script, part) for part in split(tokens, {"+"}))
        if "*" in words:
            return UNKNOWN
        if words[0] in {"new", "await", "..."}:
            return self.values(script, tokens[1:])
        return self._chain(script, tokens)

    def _chain(self, script: Script, tokens: Tokens) -> Values:
        """Evaluate a value with the members and calls that follow it."""
        found, path = self._first(script, tokens[0]), tokens[0].text
        before, is_type = UNKNOWN, False
        for index, token in enumerate(tokens[1:], 1):
            if is_type or token.text == "<":
                is_type = token.text != ">" or text_at(tokens, index + 1) != "("
            elif token.text == "(":
                found = self._called(script, path, before, found, split(token.inner, {","}))
            elif token.text == "[":
                found = self._indexed(found, self.values(script, token.inner))
            elif tokens[index - 1].text in {".", "?."}:
                before, path = found, f"{path}.{token.text}"
                found = self._dotted(script, path, found)
            elif token.text not in {".", "?.", "!"}:
                break
        return found

    def _first(self, script: Script, token: Token) -> Values:
        if token.text == "{":
            return self._declared(script, dict(entries(token))) or (Record(script, token),)
        if token.text in {"(", "["}:
            return self._any(script, split(token.inner, {","}))
        if token.text.startswith("`") and "${" in token.text:
            return _joined(
                self.values(script, tokenize(part, token.line))
                if index % 2
                else (Text(part, script.path, token.line),)
                for index, part in enumerate(INTERPOLATION.split(token.word))
                if part
            )
        if token.is_string and _NODE_CONFIG[0] in script.path:
            return (Variable(token.word),)
        if token.is_string or token.text.isdecimal():
            return (Text(token.word, script.path, token.line),)
        return self._named(script, token.text) or UNKNOWN

    def _declared(self, script: Script, options: Mapping[str, Tokens]) -> Values:
        """Evaluate an object that stands for a variable in convict or config; empty for others."""
        name = options.get("env", ()) if "default" in options else options.get("__name", ())
        if len(name) != 1 or not name[0].is_string:
            return ()
        return (Variable(name[0].word), *_texts(self.values(script, options.get("default", ()))))

    def _dotted(self, script: Script, path: str, owners: Values) -> Values:
        owner, _, key = path.rpartition(".")
        if key == "env" and owner in {"process", "import.meta", "Bun", "Deno"}:
            return (Other.ENVIRONMENT,)
        assigned = self._named(script, path) or (
            self._named(script, key) if owner == "this" else ()
        )
        found = _merged((assigned, self.member(owners, key)))
        is_traced = any(isinstance(value, Variable | Text | Joined) for value in found)
        if not is_traced and owner.lower().endswith("env") and _UPPER_CASE.fullmatch(key):
            return (Variable(key),)  # a library has checked it against a schema
        return found or UNKNOWN

    def _indexed(self, owners: Values, keys: Values) -> Values:
        """Evaluate ``owner[key]``; a computed key usually selects the settings for production."""
        if len(keys) == 1 and isinstance(keys[0], Text):
            return self.member(owners, keys[0].text) or UNKNOWN
        records = tuple(owner for owner in owners if isinstance(owner, Record))
        return self.member(records, "production") or UNKNOWN

    def _named(self, script: Script, name: str) -> Values:
        if name not in script.bindings and name not in script.parameters:
            return ()
        if (script, name) not in self._names:
            self._names[script, name] = ()  # ends cycles
            bound = _merged(
                self.member(self.values(script, binding.expression), *binding.keys) or UNKNOWN
                for binding in script.bindings.get(name, ())
            )
            self._names[script, name] = bound or _merged(self._passed(script, name))
        return self._names[script, name]

    def _passed(self, script: Script, parameter: str) -> Iterator[Values]:
        """Yield the arguments that the site's functions get for a parameter."""
        for function, position in script.parameters.get(parameter, ()):
            self._steps -= SEARCH_STEPS
            call = re.compile(re.escape(f"{function}("))
            for caller in self.scripts(call) if self._steps > 0 else ():
                self._steps -= len(caller.calls)
                for callee, arguments in caller.calls:
                    if len(callee) == 1 and callee[0].text == function:
                        yield self._any(caller, arguments[position : position + 1])

    def _member(self, owner: Value, key: str, seen: set[Record]) -> Values:
        if owner is Other.ENVIRONMENT:
            return (Variable(key),)
        if key == "default":
            return (owner,)
        if key == "env" and owner == Imported("process"):
            return (Other.ENVIRONMENT,)
        if isinstance(owner, Imported):
            return (Imported(owner.package, key),)
        if not isinstance(owner, Record):
            return UNKNOWN if owner is Other.UNKNOWN else ()
        self._steps -= 1 if owner.literal is None else len(owner.literal.inner)
        if owner in seen or len(seen) > DEPTH_MAX or self._steps < 0:
            return ()
        seen.add(owner)
        script = owner.script
        if owner.literal is None:
            own = self._named(script, f"exports.{key}")
            own = own or (self._named(script, key) if key in script.bindings else ())
            others = self._named(script, EVERYTHING)
        else:
            listed = list(entries(owner.literal))
            own = self._any(script, (value for name, value in listed if name == key))
            others = self._any(script, (value for name, value in listed if name == "..."))
        known = (other for other in others if isinstance(other, Record))
        return own or _merged(self._member(other, key, seen) for other in known)

    def _called(
        self, script: Script, path: str, receiver: Values, callee: Values, arguments: list[Tokens]
    ) -> Values:
        name = path.rpartition(".")[2]
        first = () if name in _SAME_TEXT else self._any(script, arguments[:1])
        if known := self._method(name, receiver, first):
            return known
        if name == "promisify" or _CONVICT in callee:
            return first
        if len(first) == 1 and isinstance(first[0], Text):
            if path in {"require", "import"}:
                return self._imported(script, first[0].text)
            key, is_of_app = first[0].text, path.split(".")[-2:] == ["app", "get"]
            stored = _merged(self._set_on_app(key)) if is_of_app and not arguments[1:] else ()
            if setting := stored or self._setting(path, key):
                return (*setting, *_texts(self._any(script, arguments[1:2])))
        packages = tuple(value for value in callee if isinstance(value, Imported))
        if Other.ENVIRONMENT in first:
            return (Other.ENVIRONMENT, *packages)
        if packages and name != "createSecretKey":
            settings = self._any(script, arguments[-1:]) if name in _WRAPPERS else ()
            return settings or packages
        if callee == UNKNOWN and "." in path and name not in _CONVERTS:  # such as slice(1)
            first = tuple(Other.UNKNOWN if isinstance(one, Text) else one for one in first)
        if callee == UNKNOWN or any(isinstance(value, Variable) for value in first):
            return _converted(first) or UNKNOWN
        return callee

    def _set_on_app(self, key: str) -> Iterator[Values]:
        """Yield the values that Express's ``app.set`` gets for a key."""
        self._steps -= SEARCH_STEPS
        for script in self.scripts(_SETS) if self._steps > 0 else ():
            self._steps -= len(script.calls)
            for callee, arguments in script.calls:
                if callee[-1].text == "set" and arguments[1:] and arguments[0][0].word == key:
                    yield self.values(script, arguments[1])

    def _method(self, method: str, receiver: Values, argument: Values) -> Values:
        """Evaluate a method of texts, env-var, convict or config; empty for others."""
        if method in _SAME_TEXT:
            return receiver
        if any(isinstance(value, Variable) for value in receiver):
            if not (match := _OF_VARIABLES.fullmatch(method)):
                return ()
            defaults = _texts(argument) if method == "default" else ()
            return _converted(receiver) if match["number"] else (*receiver, *defaults)
        objects = tuple(value for value in receiver if isinstance(value, Record))
        match method, argument:
            case "get", (Text(key),):
                return self.member(objects, *key.split("."))
            case ("getProperties", ()) | ("validate", () | (Record(),)):
                return objects
        return ()

    def _setting(self, function: str, key: str) -> Values:
        """Evaluate a call such as ``env('KEY')`` or ``config.get('db.host')``; empty for others."""
        if _UPPER_CASE.fullmatch(key):
            return (Variable(key),)
        if not any(map(_GETTER.search, function.split("."))):
            return ()
        if "env" in function.lower():
            return (Variable(key),)
        if "config" not in function.lower():
            return ()
        found: list[Variable] = []
        self._steps -= SEARCH_STEPS
        for path in (path for path in self._sources if "config" in path.lower()):
            exports, keys = self._named(self._script(path), DEFAULT), key.split(".")
            is_namespace = "registerAs" in self._sources[path] and keys[0] in path
            values = self.member(exports, *keys[is_namespace:])
            found += (value for value in values if isinstance(value, Variable))
        return tuple(found) or UNKNOWN

    def _imported(self, script: Script, specifier: str) -> Values:
        if _ENVIRONMENT_MODULES.fullmatch(specifier):
            return (Other.ENVIRONMENT,)
        stem = _EXTENSION.sub("", specifier, count=1)
        if specifier.startswith("."):
            joined = posixpath.normpath(posixpath.join("/", posixpath.dirname(script.path), stem))
            path = self._modules.get(joined.rstrip("/"))
        elif alias := _ALIAS.match(stem):
            path = self._ending_with(stem[alias.end() :])
        elif specifier == "config":
            paths = (self._ending_with(f"config/{name}") for name in _NODE_CONFIG)
            return _merged(map(self._exports, filter(None, paths))) or (Imported(specifier),)
        elif f"/{stem}" in self._modules and ("/" in specifier or stem != specifier):
            path = self._modules[f"/{stem}"]  # from the root, by NODE_PATH or baseUrl
        else:
            return (Imported(specifier.removeprefix("node:")),)
        return UNKNOWN if path is None else self._exports(path)

    def _ending_with(self, stem: str) -> str | None:
        self._steps -= len(self._modules)
        return next((path for at, path in self._modules.items() if at.endswith(f"/{stem}")), None)

    def _exports(self, path: str) -> Values:
        script = self._script(path)
        return (*self._named(script, DEFAULT), Record(script))


def _texts(values: Values) -> Values:
    return tuple(value for value in values if isinstance(value, Text))


def _converted(values: Values) -> Values:
    return tuple(
        replace(value, is_converted=True) if isinstance(value, Variable) else value
        for value in values
    )

"""Reads JavaScript, TypeScript and JSON far enough to list a file's names, calls and objects.

It accepts any text, ignores scopes, and skips the syntax that it doesn't know.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

EXPRESSION_TOKENS_MAX = 80
"""Length of an expression, in which a pair of brackets counts as one token."""
ANNOTATION_TOKENS_MAX = 12
"""Length of a type annotation."""
NESTING_MAX = 40
"""Depth of brackets to examine; only generated code goes deeper."""
DEFAULT, EVERYTHING = "module.exports", "*"
"""Names for a file's default export, and for the files whose exports it passes on."""

_TOKEN = re.compile(
    r"(?P<blank>\s+|//[^\n]*|/\*.*?(?:\*/|\Z))"
    r"""|'(?:[^'\\\n]|\\.){0,999}'|"(?:[^"\\\n]|\\.){0,999}"|`(?:[^`\\]|\\.)*`?"""
    r"|(?:(?<=[(,=:])|(?<=[(,=:] ))/(?:[^/\\\n]|\\.){1,200}/"
    r"|[\w$]+|=>|\.\.\.|\?\.|\?\?=?|\|\|=?|&&|[=!]==?|.",
    re.DOTALL,
)
_CLOSING = {"(": ")", "[": "]", "{": "}"}
_DOTS = frozenset({".", "?."})
_OPERATORS = _DOTS | {"||", "??", "&&", "?", ":", "+", "=", "=>", "===", "!==", "==", "!="}
_ASSIGNING = frozenset({"=", "||=", "??="})
_DECLARING = frozenset({"const", "let", "var", "readonly", "private", "static"})
_KEYWORDS = frozenset({"if", "for", "while", "switch", "catch", "return", "new", "await", "async"})


@dataclass(eq=False, slots=True)
class Token:
    """:ivar text: for a pair of brackets, the opening one.
    :ivar inner: the tokens between the brackets.
    """

    text: str
    line: int
    inner: list[Token] = field(default_factory=list)

    @property
    def is_name(self) -> bool:
        return self.text.replace("$", "_").isidentifier()

    @property
    def is_string(self) -> bool:
        return len(self.text) > 1 and self.text[0] in "'\"`"

    @property
    def word(self) -> str:
        """The text without quotes."""
        return self.text[1:-1] if self.is_string else self.text


Tokens = Sequence[Token]


class Binding(NamedTuple):
    """A value of a name: that of ``expression``, or of a member of it along ``keys``."""

    expression: Tokens
    keys: tuple[str, ...] = ()


class Call(NamedTuple):
    callee: Tokens
    arguments: list[Tokens]


class ObjectLiteral(NamedTuple):
    """:ivar above: the keys and names under which it is nested."""

    token: Token
    above: tuple[str, ...]


def tokenize(text: str, line: int = 1) -> list[Token]:
    """Return the tokens of ``text``, nested by their brackets."""
    stack = [Token("", line)]
    for match in _TOKEN.finditer(text):
        word = match[0]
        if word == _CLOSING.get(stack[-1].text):
            stack.pop()
        elif match.lastgroup is None:
            token = Token(word, line)
            stack[-1].inner.append(token)
            if word in _CLOSING:
                stack.append(token)
        line += word.count("\n")
    return stack[0].inner


def split(tokens: Tokens, separators: Container[str]) -> list[Tokens]:
    parts: list[list[Token]] = [[]]
    for token in tokens:
        if token.text in separators:
            parts.append([])
        else:
            parts[-1].append(token)
    return [part for part in parts if part]


def text_at(tokens: Tokens, index: int) -> str:
    return tokens[index].text if 0 <= index < len(tokens) else ""


def entries(literal: Token) -> Iterator[tuple[str, Tokens]]:
    """Yield the keys and values of an object; the key of a spread is ``...``."""
    for entry in split(literal.inner, {","}):
        if entry[0].text == "...":
            yield "...", entry[1:]
        elif text_at(entry, 1) == ":":
            yield entry[0].word, entry[2:]
        elif text_at(entry, 1) in {"", "="}:
            yield entry[0].word, entry


def returned(body: Token, depth: int = NESTING_MAX) -> Iterator[Tokens]:
    """Yield the expressions that a function's body returns."""
    for index, token in enumerate(body.inner):
        if token.text == "return":
            yield expression_at(body.inner, index + 1)
        elif token.text == "{" and depth:
            yield from returned(token, depth - 1)


def expression_at(tokens: Tokens, begin: int) -> Tokens:
    """Return the expression at ``begin``, which a line break may end."""
    found: list[Token] = []
    for token in tokens[begin : begin + EXPRESSION_TOKENS_MAX]:
        is_next_line = bool(found) and token.line > found[-1].line and token.is_name
        if token.text in {",", ";"} or (is_next_line and found[-1].text not in _OPERATORS):
            break
        found.append(token)
    return found


def chain_before(tokens: Tokens, end: int) -> Tokens:
    """Return the names, members and calls that end at ``end``, such as ``a.b(c).d``."""
    begin, limit = end, max(0, end - EXPRESSION_TOKENS_MAX)
    while begin > limit:
        token = tokens[begin - 1]
        if token.text in _KEYWORDS or not (token.is_name or token.text in {"(", "[", *_DOTS}):
            break
        begin -= 1
        if token.is_name and text_at(tokens, begin - 1) not in _DOTS:
            break
    return tokens[begin:end]


def _required(specifier: Token) -> Tokens:
    return [Token("require", specifier.line), Token("(", specifier.line, [specifier])]


class Script:
    """A parsed file.

    :ivar bindings: values by name; assignments to members have dotted names.
    :ivar parameters: the functions that have a parameter, and its position, by its name.
    """

    def __init__(self, path: str, text: str) -> None:
        self.path = path
        self.bindings: dict[str, list[Binding]] = defaultdict(list)
        self.parameters: dict[str, list[tuple[str, int]]] = defaultdict(list)
        self.calls: list[Call] = []
        self.objects: list[ObjectLiteral] = []
        tokens = tokenize(text)
        if path.endswith(".json"):
            self.bindings[DEFAULT].append(Binding(tokens))
        self._read(tokens, ())

    def _read(self, tokens: Tokens, above: tuple[str, ...]) -> None:
        for index, token in enumerate(tokens):
            if token.text in _ASSIGNING:
                self._read_assignment(tokens, index)
            elif token.text in {"import", "export"}:
                self._read_module_statement(tokens[index + 1 : index + EXPRESSION_TOKENS_MAX])
            elif token.text == "function" and text_at(tokens, index + 2) == "(":
                self._bind(tokens[index + 1].text, expression_at(tokens, index))
            elif token.text == "class":
                self._read_class(tokens[index + 1 : index + EXPRESSION_TOKENS_MAX])
            elif token.text == "(" and (callee := callee_before(tokens, index)):
                self.calls.append(Call(callee, split(token.inner, {","})))
            if token.inner and len(above) < NESTING_MAX:
                is_named = text_at(tokens, index - 1) in {":", "="} and index > 1
                path = (*above, tokens[index - 2].word if is_named else "")
                if token.text == "{":
                    self.objects.append(ObjectLiteral(token, path))
                self._read(token.inner, path)

    def _read_assignment(self, tokens: Tokens, index: int) -> None:
        value, end = expression_at(tokens, index + 1), index
        for before in range(index - 3, max(-1, index - ANNOTATION_TOKENS_MAX), -1):
            if tokens[before].text in {";", "="}:
                break
            if tokens[before].text in _DECLARING and tokens[before + 2].text == ":":
                end = before + 2
                break
        if text_at(tokens, end - 1) == "{":
            self._destructure(tokens[end - 1], Binding(value))
        elif target := chain_before(tokens, end):
            name = "".join(token.text for token in target)
            self._bind(name.replace(f"{DEFAULT}.", "exports."), value)

    def _bind(self, name: str, value: Tokens) -> None:
        self.bindings[name].append(Binding(value))
        words = [token.text for token in value]
        if "=>" in words or "function" in words:
            first = next(token for token in value if token.text != "async")
            listed = next((token.inner for token in value[:3] if token.text == "("), [first])
            for position, parameter in enumerate(split(listed, {","})):
                self.parameters[parameter[0].text].append((name, position))

    def _read_class(self, rest: Tokens) -> None:
        """Read the parameters of a constructor from what follows ``class``."""
        body = next((token.inner for token in rest if token.text == "{"), ())
        for name, listed in pairwise(body):
            if (name.text, listed.text) == ("constructor", "("):
                for position, parameter in enumerate(split(listed.inner, {","})):
                    self.parameters[parameter[0].text].append((rest[0].text, position))

    def _destructure(self, pattern: Token, whole: Binding) -> None:
        for key, target in entries(pattern) if len(whole.keys) < NESTING_MAX else ():
            member = Binding(whole.expression, (*whole.keys, key))
            if text_at(target, 0) == "{":
                self._destructure(target[0], member)
            elif target:
                self.bindings[target[0].text].append(member)

    def _read_module_statement(self, rest: Tokens) -> None:
        """Read what follows ``import`` or ``export``."""
        if text_at(rest, 0) == "default":
            self.bindings[DEFAULT].append(Binding(expression_at(rest, 1)))
            return
        words = [token.text for token in rest[:6]]
        end = words.index("from") if "from" in words else len(rest)
        if end + 1 >= len(rest) or not rest[end + 1].is_string:
            return
        module = _required(rest[end + 1])
        for clause in split(rest[:end], {","}):
            if clause[-1].text != "{":
                self.bindings[clause[-1].text].append(Binding(module))
            for names in split(clause[-1].inner, {","}):
                self.bindings[names[-1].text].append(Binding(module, (names[0].text,)))


def callee_before(tokens: Tokens, index: int) -> Tokens:
    """Return what the parentheses at ``index`` call, without type arguments."""
    if text_at(tokens, index - 1) == ">":
        earlier = range(index - 2, max(0, index - ANNOTATION_TOKENS_MAX), -1)
        index = next((before for before in earlier if tokens[before].text == "<"), index)
    return () if text_at(tokens, index - 2) == "function" else chain_before(tokens, index)

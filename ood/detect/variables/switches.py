"""Follows a variable through a site's code, to tell data from a switch.

A value is data while the code only stores it, converts it, computes with it, compares it with
other data or passes it on. Any other use makes it a switch. So does a word that the code spells
out itself, since a value can't be followed everywhere.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import PurePosixPath

from ood.detect.source.flow import INTERPOLATION
from ood.detect.source.javascript import (
    EXPRESSION_TOKENS_MAX,
    NESTING_MAX,
    Token,
    Tokens,
    callee_before,
    chain_before,
    expression_at,
    split,
    text_at,
    tokenize,
)

USES_MAX = 2_000
"""Uses of one variable to follow. Beyond that, it isn't known to be data."""

QUANTITY = re.compile(
    r"\d[\d.]* ?(?:[smhdwy]|ms|[kmg]i?b?|(?:sec|second|min|minute|hr|hour|day|week|month|year)s?)?",
    re.IGNORECASE,
)
_BOOLEAN = re.compile(r"[01tfyn]|true|false|on|off|yes|no|(?:en|dis)abled?|always|never", re.I)
_NAMES_SWITCH = re.compile(
    r"^(?:ENABLE|DISABLE|SKIP|BYPASS|FORCE|DROP|NO|IGNORE)_|_(?:ENABLED?|DISABLED?)$"
)
"""Switches even if only a package tests them."""
_NAMES_AMOUNT = re.compile(
    r"(?:^|_)(?:MAX|MIN|SIZE|COUNT|VERSION|CONCURRENCY|TIMEOUT|TTL|MS|SECONDS|MINUTES|HOURS|DAYS)"
    r"(?:_|$)"
)
"""Variables for which 0 and 1 aren't booleans."""
_NAMES_LIMIT = re.compile(r"(?:^|_)(?:MAX|MIN|LIMIT|ATTEMPTS|ROUNDS)(?:_|$)")
"""A limit is often tested, but it is its absence that turns a protection off."""
_NAMES_DISPLAY = re.compile(r"(?:^|_)(?:TITLE|CURRENCY|LOCALES?|LANG|LANGUAGES?|TIMEZONE)$")
_NAMES_KEY = re.compile(
    r"(?:^|_)(?:NAME|HEADER|COOKIE|PREFIX|ROLE|GROUP|DIR|FOLDER|PATH|BUCKET|REGION|ALGORITHM)$"
)
"""Names of things, which code may spell out or look up, as in ``cookies[COOKIE_NAME]``."""
_NAMES_STAGE = re.compile(r"(?:^|_)(?:ENV|STAGE)$")
"""These may choose a section of the settings, as in ``knexfile[STAGE]``."""
_LOOKUPS = frozenset({"has", "includes", "indexOf", "startsWith"})
_TO_NUMBER = re.compile(r"[nN]umber|Int(?![a-z])|[iI]nteger|Float|\b(?:int|num)\b")
_TO_TEXT = re.compile(r"String|parse|freeze|registerAs|required?|must\w*|ensure\w*")
_TESTS = re.compile(
    r"if|while|switch|includes|indexOf|has|test|match|(?:starts|ends)With|is(?!NaN|Finite|Int)[A-Z]\w*"
    r"|\w*(?:[bB]ool|[eE]qual)\w*"
)
_DECLARES_SWITCH = re.compile(r"(?i)bool|[=!]=|! !")
_REPORTS_ABSENCE = re.compile(r"(?i)\bexit\b|\bthrow\b.*(?:missing|env|config|defined|\bset\b)")
_SETTINGS = re.compile(r"(?i)conf|cfg|setting|env|opt|flag|feature|locals")
_REQUEST = frozenset({"query", "body", "params"})
_CONSTANT = re.compile(r"""["'`/\d].*|true|false|null|undefined""", re.DOTALL)
_COMPARISONS = frozenset({"==", "===", "!=", "!==", "<", ">"})
_ARITHMETIC = frozenset("+-*/%")
_FALLBACKS = frozenset({"||", "??"})
_DOTS = frozenset({".", "?."})
_DECLARING = frozenset({"const", "let", "var"})
_BEFORE_DATA = frozenset({"", ",", ";", "{", "(", "=", ":", "?", "=>", "...", "||=", "??="})
_AFTER_DATA = frozenset({"", ",", ";", ":", "=", "=>", "{", "@"})


class _Use(Enum):
    COMPARED = auto()
    """With other data, such as a visitor's role, which an unset variable might equal."""
    SWITCH = auto()


@dataclass(frozen=True)
class _Span:
    """Some of the tokens between a pair of brackets.

    :ivar outer: those brackets; None at the top of a file.
    """

    path: str
    block: Token
    begin: int
    end: int
    outer: _Span | None

    @property
    def tokens(self) -> Tokens:
        return self.block.inner[self.begin : self.end]

    @property
    def rest(self) -> Tokens:
        return expression_at(self.block.inner, self.end)

    def before(self, distance: int = 1) -> str:
        return text_at(self.block.inner, self.begin - distance)

    def after(self, distance: int = 1) -> str:
        return text_at(self.block.inner, self.end + distance - 1)

    def widened(self, left: int = 0, right: int = 0) -> _Span:
        return _Span(self.path, self.block, self.begin - left, self.end + right, self.outer)

    def with_owners(self) -> _Span:
        """Extend ``c`` to ``a.b.c``, and arguments to their call."""
        tokens = self.block.inner
        owners = callee_before(tokens, self.begin) if self.tokens[0].text == "(" else ()
        owners = owners or chain_before(tokens, self.begin + 1)
        earliest = max(0, self.begin - 2 * EXPRESSION_TOKENS_MAX)
        return self.widened(self.begin - tokens.index(owners[0], earliest)) if owners else self

    def ancestry(self) -> Iterator[_Span]:
        yield self
        if self.outer is not None:
            yield from self.outer.ancestry()


_Findings = Iterator[_Span | _Use]
"""Uses of a value, and further expressions that have it."""


def _text(tokens: Tokens, depth: int = NESTING_MAX) -> str:
    return " ".join(
        f"{token.text} {_text(token.inner, depth - 1)}" if token.inner and depth else token.text
        for token in tokens
    )


def _spans(path: str, block: Token, outer: _Span | None, depth: int) -> Iterator[_Span]:
    for index, token in enumerate(block.inner):
        span = _Span(path, block, index, index + 1, outer)
        if token.text.startswith("`"):
            token.inner = tokenize(";".join(INTERPOLATION.findall(token.text)))
        if token.inner and depth:
            yield from _spans(path, token, span, depth - 1)
        elif token.is_name or token.is_string:
            yield span


class Switches:
    """:param sources: the site's code by path; a file is parsed when it is first needed."""

    def __init__(self, sources: Mapping[str, str]) -> None:
        self._index = _Index(sources)

    def is_switch(self, name: str, value: str) -> bool:
        """A word such as ``yes`` always is one, and so is a ``1`` that isn't an amount."""
        is_quantity = QUANTITY.fullmatch(value) is not None
        is_amount = is_quantity and _NAMES_AMOUNT.search(name)
        if _NAMES_SWITCH.search(name) or (_BOOLEAN.fullmatch(value) and not is_amount):
            return True
        if _NAMES_DISPLAY.search(name) or (is_quantity and _NAMES_LIMIT.search(name)):
            return False
        uses = _Trace(self._index, name, value).uses()
        if uses or is_quantity or _NAMES_KEY.search(name):
            return _Use.SWITCH in uses
        return any(self._index.spells_out(word.strip()) for word in value.split(","))


class _Index:
    def __init__(self, sources: Mapping[str, str]) -> None:
        self._sources = sources
        self._files: dict[str, dict[str, list[_Span]]] = {}
        self._words: dict[str, list[_Span]] = {}

    def find(self, word: str) -> list[_Span]:
        """Return the occurrences of a name, also in strings such as ``"auth.name"``."""
        if word not in self._words:
            paths = (path for path, text in self._sources.items() if word in text)
            self._words[word] = [span for path in paths for span in self.find_in(path, word)]
        return self._words[word]

    def find_in(self, path: str, word: str) -> list[_Span]:
        if path not in self._files:
            words = self._files[path] = defaultdict(list)
            for span in _spans(
                path, Token("", 1, tokenize(self._sources[path])), None, NESTING_MAX
            ):
                words[span.tokens[0].word.rpartition(".")[2]].append(span)
        return self._files[path][word]

    def spells_out(self, word: str) -> bool:
        """Whether ``word`` is a string in the code, or the name of a module."""
        strings = [f"{quote}{word}{quote}" for quote in "'\"`"]
        return word[:1].isalpha() and any(
            PurePosixPath(path).stem == word or any(string in text for string in strings)
            for path, text in self._sources.items()
        )

    def is_imported(self, path: str, word: str) -> bool:
        first = self.find_in(path, word)[:1]
        spans = (outer for span in first for outer in span.ancestry())
        return any(span.after() == "from" or span.after(2) == "require" for span in spans)


class _Trace:
    def __init__(self, index: _Index, name: str, value: str) -> None:
        self._index, self._name = index, name
        self._is_quantity = QUANTITY.fullmatch(value) is not None
        self._is_key = _NAMES_KEY.search(name) is not None
        self._called: set[Token] = set()

    def uses(self) -> set[_Use]:
        waiting = [found for span in self._index.find(self._name) for found in self._named(span)]
        seen: set[_Span | _Use] = set()
        while waiting and _Use.SWITCH not in seen:
            found = waiting.pop() if len(seen) < USES_MAX else _Use.SWITCH
            if found not in seen and isinstance(found, _Span):
                waiting += self._follow(found)
            seen.add(found)
        return {use for use in _Use if use in seen}

    def _named(self, span: _Span) -> _Findings:
        """Interpret an occurrence of the name of a variable or a property."""
        outer = span.outer
        if outer is None or span.before() not in {"", ","}:
            yield span.with_owners()
        elif _is_pattern(outer):
            name = span.after(2) if span.after() in {":", "as"} else span.tokens[0].text
            yield from self._local(span.path, name, _scope(outer))
        elif span.after() == ":":
            yield from [_Use.SWITCH] if _DECLARES_SWITCH.search(_text(span.rest)) else ()
        elif not span.tokens[0].is_string:
            yield span
        elif (getter := outer.with_owners()) != outer:
            yield from self._converted(getter, outer.before())

    def _converted(self, call: _Span, function: str) -> _Findings:
        yield _Use.SWITCH if _TESTS.fullmatch(function) else call

    def _follow(self, span: _Span) -> _Findings:
        """Take one step from an expression that has the value."""
        before, after = span.before(), span.after()
        if after in _DOTS:
            yield from self._method(span)
        elif after in {"!", "(", "[", "as"}:
            yield span.widened(right=2 if after == "as" else 1)
        elif before == "+" and span.before(2) in {*_BEFORE_DATA, "!", "&&", "||", "return"} - {"("}:
            yield span.widened(1)
        elif {before, after} & _ARITHMETIC:
            return
        elif (other := _compared_with(span)) is not None:
            is_named_constant = other[:1].isupper() and not self._is_quantity
            if not _CONSTANT.fullmatch(other) and not is_named_constant:
                yield _Use.COMPARED
            elif not self._is_validation(span, other):
                yield _Use.SWITCH
        elif before == "!" and self._is_validation(span, "undefined"):
            return
        elif _has_default(span):
            yield span.widened(right=len(span.rest) if after == "?" else 2)
        elif before in _FALLBACKS and not _is_condition(span):
            if not self._is_quantity:  # what follows tests the amount that it is a default for
                yield span.widened(1 + len(chain_before(span.block.inner, span.begin - 1)))
        else:
            yield from self._destination(span)

    def _method(self, span: _Span) -> _Findings:
        call = span.widened(right=3 if span.after(3) == "(" else 2)
        argument = text_at(call.tokens[-1].inner, 0)
        searches_list = _TESTS.fullmatch(span.after(2)) and argument[:1].islower()
        if not searches_list:
            yield from self._converted(call, span.after(2))
        elif text_at(call.tokens[-1].inner, 1) in _DOTS:
            yield _Use.COMPARED

    def _is_validation(self, span: _Span, other: str) -> bool:
        """Whether a condition only reports a value that is missing or out of range."""
        is_bound = self._is_quantity and {span.after()} & {"<", ">"}
        is_absence = other in {"undefined", "null", "''", '""'} or span.before() == "typeof"
        if span.outer is None or not _is_condition(span) or not (is_bound or is_absence):
            return False
        rest = span.outer.rest
        body = _text(rest[:1] if span.outer.after() == "{" else rest)
        return bool(_REPORTS_ABSENCE.search(body)) or ("throw" in body and self._name in body)

    def _destination(self, span: _Span) -> _Findings:
        """Follow a value to where it is stored, returned or passed."""
        before, after, outer = span.before(), span.after(), span.outer
        if not _stands_alone(span):
            yield _Use.SWITCH
        elif after in {"=", "=>"} or (after == ":" and before != "?"):
            return  # a declaration
        elif before in {"=", "||=", "??="}:
            yield from self._assigned(span)
        elif before == ":" and span.before(3) in {"", ","}:
            yield from self._property(span, span.before(2).strip("\"'"))
        elif before in {"?", ":", "=>"}:
            yield _whole(span)
        elif before == "return":
            yield from self._returned(span)
        elif outer is not None:
            yield from self._enclosed(span, outer)

    def _enclosed(self, span: _Span, outer: _Span) -> _Findings:
        bracket, function, call = span.block.text, outer.before(), outer.with_owners()
        if bracket == "{":
            yield from self._property(span, span.tokens[-1].text)
        elif bracket.startswith("`"):
            yield from [outer] if INTERPOLATION.fullmatch(span.block.word) else ()
        elif _TESTS.fullmatch(function) or (bracket == "[" and call != outer):
            is_lookup = self._is_key and (bracket == "[" or function in _LOOKUPS)
            is_section = bracket == "[" and _NAMES_STAGE.search(self._name)
            yield from () if is_lookup or is_section else [_Use.SWITCH]
        elif call == outer or _TO_NUMBER.search(function) or _TO_TEXT.fullmatch(function):
            yield from self._converted(call, function) if bracket == "(" else ()
        elif not self._is_quantity and not self._is_key:
            yield from [_Use.SWITCH] if _is_condition(call) else ()
            position = len(split(span.block.inner[: span.end], {","})) - 1
            yield from self._parameter(function, position)

    def _assigned(self, span: _Span) -> _Findings:
        distance = 4 if span.before(3) == ":" else 2  # with a type
        name, lead = span.before(distance), span.before(distance + 1)
        if lead not in _DOTS:
            yield from self._local(span.path, name, span.block if lead in _DECLARING else None)
        if lead not in _DECLARING or span.before(distance + 2) == "export":
            yield from self._property(span, name)

    def _returned(self, span: _Span) -> _Findings:
        body = span.outer
        if body is None or body.before() == "=>":
            yield from [body] if body and span.block not in self._called else ()
        elif span.block not in self._called:  # other callers pass other values
            name = body.before(4 if body.before(2) == ":" else 2)
            if not _TESTS.fullmatch(name):
                yield from self._local(span.path, name, body.block)
                yield from self._property(span, name)

    def _local(self, path: str, name: str, scope: Token | None) -> _Findings:
        for span in self._index.find_in(path, name):
            is_inside = scope is None or any(outer.block is scope for outer in span.ancestry())
            if is_inside and span.tokens[0].is_name and span.before() not in _DOTS:
                yield from () if span.outer and _is_pattern(span.outer) else [span]

    def _property(self, stored: _Span, key: str) -> _Findings:
        """Yield the reads of a property, except from objects that are unrelated to ``stored``."""
        holders = {span.before(2) for span in stored.ancestry() if span.before() in {"=", ":"}}
        holders = holders - {key} | {stored.before(4) if stored.before(3) == "." else "require"}
        holders |= {span.before() for span in stored.ancestry() if span.tokens[0].text == "("}
        for span in self._index.find(key):
            owners = [token.text for token in _owners(span) if token.is_name]
            if owners and _REQUEST.isdisjoint(owners):
                is_related = holders.intersection(owners) or any(map(_SETTINGS.search, owners))
                is_related = is_related or owners == ["from"] or not key.islower()
                if is_related or self._index.is_imported(span.path, owners[0]):
                    yield from self._named(span)

    def _parameter(self, function: str, position: int) -> _Findings:
        """Yield the uses of a parameter of one of the site's own functions."""
        for span in self._index.find(function):
            rest = [token for token in span.rest if token.text not in {"=", "async", "function"}]
            words = [token.text for token in rest[:4]]
            if "=>" not in words and not (words[:1] == ["("] and "{" in words):
                continue
            body = next((token for token in rest if token.text == "{"), None)
            self._called.update(filter(None, [body]))
            inside = {body} if body else {*rest[1:]}
            for parameter in split(rest[0].inner or rest[:1], {","})[position : position + 1]:
                for use in self._index.find_in(span.path, parameter[0].text):
                    if any(outer.tokens[0] in inside for outer in use.ancestry()):
                        yield from () if use.before() in _DOTS else [use]


def _is_pattern(brackets: _Span) -> bool:
    """Whether braces destructure an object, a module or a parameter."""
    outer = brackets.outer
    if brackets.tokens[0].text != "{":
        return False
    if outer is not None and outer.tokens[0].text == "(" and outer.after() in {"=>", "{"}:
        return brackets.before() in {"", ","}
    is_nested = brackets.before() == ":" and outer is not None and _is_pattern(outer)
    return is_nested or brackets.after() in {"=", "from"}


def _scope(pattern: _Span) -> Token:
    """Return the block in which the names of a destructuring are valid."""
    spans = (span for span in pattern.ancestry() if not (span.outer and _is_pattern(span.outer)))
    return next(span.block for span in spans if span.block.text != "(")


def _owners(span: _Span) -> Tokens:
    """Return the expression whose property a name reads; empty if it reads none."""
    if span.before() in _DOTS:
        return span.with_owners().tokens[:-1]
    if span.outer is not None and _is_pattern(span.outer):
        outermost = [*filter(_is_pattern, span.outer.ancestry())][-1]
        return outermost.rest or (outermost.outer or span).with_owners().tokens
    return span.outer.with_owners().tokens if span.outer and span.tokens[0].is_string else ()


def _whole(span: _Span) -> _Span:
    """Extend a branch to its conditional expression, or a result to its arrow function."""
    for left in range(1, EXPRESSION_TOKENS_MAX):
        lead = span.before(left + 1)
        is_key = lead == ":" and span.before(left + 3) in {"", ","}
        if is_key or lead in {"", ",", ";", "=", "return"}:
            return span.widened(left, len(span.rest) if span.after() == ":" else 0)
    return span


def _compared_with(span: _Span) -> str | None:
    """Return the nearest token of the other operand of a comparison."""
    if span.after() in _COMPARISONS:
        return span.after(3 if span.after(2) == "=" else 2)
    distance = 2 if span.before() == "=" and span.before(2) in {"<", ">"} else 1
    return span.before(distance + 1) if span.before(distance) in _COMPARISONS else None


def _has_default(span: _Span) -> bool:
    """Recognize ``size || 10`` and ``size ? Number(size) : 10``."""
    if span.after() == "?":
        return _text(span.tokens) in _text(span.rest) and span.rest[-1].word.isdecimal()
    is_constant = _CONSTANT.fullmatch(span.after(2)) or span.after(2).isupper()
    return span.after() == "??" or (span.after() == "||" and bool(is_constant))


def _is_condition(span: _Span) -> bool:
    return span.outer is not None and span.outer.before() == "if"


def _stands_alone(span: _Span) -> bool:
    """Whether no operator applies to an expression. A word beside it may be another statement's."""
    before, after = span.before(), span.after()
    is_optional_field = (after, span.after(2)) == ("?", ":")
    return (before in _BEFORE_DATA or _is_word(before)) and (
        after in _AFTER_DATA or _is_word(after) or is_optional_field
    )


def _is_word(text: str) -> bool:
    return text not in {"case", "in"} and (text[0].isalnum() or text[0] in "_$'\"`[")

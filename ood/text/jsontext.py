"""A lenient parser for hand-written JSON.

Comments and a comma after the last item are accepted: editors insert them, and they aren't
ambiguous. Every other error is reported with its position and what was expected, including
duplicate keys, of which other readers silently drop one.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from json.decoder import scanstring  # type: ignore[attr-defined]
from typing import Any, NoReturn

from ood.text.encoding import Position, TextError, decode, position

EXPLAINED_CHARACTERS_MAX = 1 << 17
"""Longest text for which errors are explained in detail: that takes a few microseconds per item,
and blocks the service.
"""
DEPTH_MAX = 100
"""Maximum depth of nested objects and lists: ood's never exceed ten."""

_STRING = r'("(?:[^"\\]|\\.)*")'
_COMMENT = re.compile(rf"{_STRING}|//[^\n\r]*|/\*(?:.*?\*/|.*)", re.DOTALL)
_LAST_COMMA = re.compile(rf"{_STRING}|,(?=\s*[}}\]])", re.DOTALL)
_SPACE = re.compile(r"(?:\s+|//[^\n\r]*|/\*.*?\*/)*", re.DOTALL)
_NUMBER = re.compile(r"-?(?:0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?(?![\w.])")
_WORD = re.compile(r'"[^"\r\n]*"?|[^\s,:{}\[\]"]+')
_SURROGATE = re.compile(r"\\u[dD][89abAB]..\\u[dD][c-fC-F]..|(\\u[dD][89a-fA-F]..)")
"""Matches a surrogate pair, or a lone surrogate in group 1."""
_WORDS: Mapping[str, Any] = {"true": True, "false": False, "null": None}
_TYPOGRAPHIC = "\u201c\u201d\u201e\u201f\u2018\u2019\u201a\u201b\u2032\u2033«»"
_IN_STRING = (
    ("Unterminated", 'a string begins here and has no closing "'),
    ("control", 'a line break or tab in a string; is a " missing? Otherwise write \\n or \\t'),
)
"""Explains json's messages about errors in strings."""
_ESCAPE = "\\ is not a valid escape here; write a backslash as \\\\"
_CLOSED_BY = {"{": "}", "[": "]"}


class DuplicateKeyError(TextError):
    """A JSON object has a key twice."""


class _DuplicateError(Exception):
    """A duplicate key whose position isn't known yet."""


def parse_json(source: bytes | str) -> Any:
    """Parse JSON, allowing comments and trailing commas.

    :raises DuplicateKeyError: an object has a key twice.
    :raises TextError: the text is invalid; with position and reason.
    """
    text = _text_of(source)
    value = _parse(text)
    if _SURROGATE.search(text):
        _check_surrogates(text, value)
    return value


def parse_as_node(source: bytes | str) -> Any:
    """Parse a file such as package.json as Node does: the last of duplicate keys wins.

    :raises ValueError: Node would refuse it, too.
    """
    text = _text_of(source)
    try:
        return json.loads(text)  # noqa: TID251 - the one way in
    except RecursionError:
        raise ValueError("objects and lists are nested too deeply") from None


def _text_of(source: bytes | str) -> str:
    return source.removeprefix("\ufeff") if isinstance(source, str) else decode(source)


def _parse(text: str) -> Any:
    try:
        return _load(text)
    except (ValueError, RecursionError, _DuplicateError):
        plain = _without_extras(text)
    try:
        return _load(plain)
    except (ValueError, RecursionError, _DuplicateError) as error:
        if len(text) <= EXPLAINED_CHARACTERS_MAX:
            return _Reader(text).whole()
        raise _terse_error(plain, error) from None


def positions(source: bytes | str) -> Mapping[str, Position]:
    """Return the positions of a document's keys, by paths such as ``apps.example.com.port``.

    The result is empty for a text longer than :data:`EXPLAINED_CHARACTERS_MAX`.

    :raises TextError: as :func:`parse_json`.
    """
    text = _text_of(source)
    if len(text) > EXPLAINED_CHARACTERS_MAX:
        return {}
    reader = _Reader(text)
    reader.whole()
    return {path: position(text, index) for path, index in reader.keys.items()}


def _check_surrogates(text: str, value: Any) -> None:
    """Check that no string contains half of a surrogate pair, which can't be encoded."""
    try:
        json.dumps(value, ensure_ascii=False).encode()
    except UnicodeEncodeError:
        halves = (match.start() for match in _SURROGATE.finditer(text) if match[1])
        problem = "this is half of a surrogate pair; the other half is missing"
        raise TextError(problem, position(text, next(halves, 0))) from None


def _load(text: str) -> Any:
    return json.loads(text, object_pairs_hook=_unique_keys, parse_constant=_no_constant)  # noqa: TID251 - the one way in


def _without_extras(text: str) -> str:
    """Replace comments and trailing commas by blanks."""
    bare = _COMMENT.sub(lambda match: match[1] or " " * len(match[0]), text)
    return _LAST_COMMA.sub(lambda match: match[1] or " ", bare)


def _terse_error(text: str, error: Exception) -> TextError:
    """Return the library's own error for a text that is too long to explain in detail."""
    if isinstance(error, json.JSONDecodeError):
        return TextError(error.msg, position(text, error.pos))
    if isinstance(error, RecursionError):
        return TextError("objects and lists are nested too deeply", Position(1, 1))
    key = str(error)
    last = max(text.rfind(json.dumps(key, ensure_ascii=False)), 0)
    return DuplicateKeyError(f'"{key}" appears twice; remove one of them', position(text, last))


def _unique_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) < len(pairs):
        names = [name for name, _ in pairs]
        raise _DuplicateError(next(name for name in found if names.count(name) > 1))
    return found


def _no_constant(name: str) -> NoReturn:
    raise ValueError(name)


class _Reader:
    """Parses text that isn't plain JSON.

    :ivar keys: the beginning of each key, by its path.
    """

    def __init__(self, text: str) -> None:
        self._text = text
        self._at = 0
        self._path: list[str] = []
        self.keys: dict[str, int] = {}

    def whole(self) -> Any:
        """Return the text's only value."""
        if not self._next():
            raise self._error("it is empty; an object {...} was expected")
        value = self._value()
        if self._next():
            raise self._error(f"{self._word()} comes after the end; is a bracket closed too early?")
        return value

    def _error(self, problem: str, at: int | None = None) -> TextError:
        return TextError(problem, position(self._text, self._at if at is None else at))

    def _next(self) -> str:
        """Skip whitespace and comments; return the next character, empty at the end of input."""
        match = _SPACE.match(self._text, self._at)
        self._at = match.end() if match else self._at
        if self._text.startswith("/*", self._at):
            raise self._error("a comment begins here and never ends")
        return self._text[self._at : self._at + 1]

    def _word(self) -> str:
        match = _WORD.match(self._text, self._at)
        word = match[0] if match else self._text[self._at : self._at + 1]
        return word if len(word) <= 30 else word[:27] + "..."

    def _value(self) -> Any:
        first = self._next()
        if first in ("{", "["):
            if len(self._path) >= DEPTH_MAX:
                raise self._error(f"objects and lists are nested more than {DEPTH_MAX} deep")
            return self._object() if first == "{" else self._list()
        if first == '"':
            return self._string()
        return self._plain()

    def _plain(self) -> Any:
        number = _NUMBER.match(self._text, self._at)
        if number is not None:
            self._at = number.end()
            return float(number[0]) if number[1] or number[2] else int(number[0])
        word = self._word()
        if word in _WORDS:
            self._at += len(word)
            return _WORDS[word]
        self._check_quote()
        if word.lower() in _WORDS:
            raise self._error(f"{word} is written {word.lower()}")
        if word in ("", ",", "}", "]", ":"):
            raise self._error(f"a value is missing before {word or 'the end'}")
        raise self._error(f'{word} is not a value; strings need quotes, as in "{word}"')

    def _check_quote(self) -> None:
        quote = self._text[self._at : self._at + 1]
        if quote and quote in _TYPOGRAPHIC:
            raise self._error(f'{quote} is a typographic quote; write "')
        if quote in ("'", "`"):
            raise self._error(f'{quote} is the wrong quote; write "')

    def _string(self) -> str:
        begin = self._at
        try:
            text, self._at = scanstring(self._text, begin + 1, True)
        except json.JSONDecodeError as error:
            begun = error.msg.startswith("Unterminated")
            explanation = next(
                (problem for word, problem in _IN_STRING if word in error.msg), _ESCAPE
            )
            raise self._error(explanation, begin if begun else error.pos) from None
        return str(text)

    def _object(self) -> dict[str, Any]:
        found: dict[str, Any] = {}
        begin = self._at
        self._at += 1
        while self._next() != "}":
            at = self._at
            key = self._key(begin)
            path = ".".join((*self._path, key))
            if key in found:
                first = position(self._text, self.keys[path])
                problem = f'"{key}" appears twice, first in {first}; remove one of them'
                raise DuplicateKeyError(problem, position(self._text, at))
            self.keys[path] = at
            self._path.append(key)
            found[key] = self._value()
            self._path.pop()
            self._separator("{", begin)
        self._at += 1
        return found

    def _key(self, begin: int) -> str:
        first = self._next()
        if first != '"':
            self._check_quote()
            if not first:
                raise self._error("{ begins here and has no closing }", begin)
            if first == ",":
                raise self._error("there is an extra comma")
            raise self._error(
                f'{self._word()} is not a key; keys need quotes, as in "{self._word()}"'
            )
        key, end = self._string(), self._at
        if self._next() != ":":
            raise self._error(f'a colon is missing after "{key}"', end)
        self._at += 1
        return key

    def _list(self) -> list[Any]:
        found: list[Any] = []
        begin = self._at
        self._at += 1
        while (first := self._next()) != "]":
            if not first:
                raise self._error("[ begins here and has no closing ]", begin)
            self._path.append(str(len(found)))
            self.keys[".".join(self._path)] = self._at
            found.append(self._value())
            self._path.pop()
            self._separator("[", begin)
        self._at += 1
        return found

    def _separator(self, bracket: str, begin: int) -> None:
        """Skip the comma after an item; leave a closing bracket."""
        end = self._at
        first = self._next()
        if first == ",":
            self._at += 1
            return
        if first == _CLOSED_BY[bracket]:
            return
        if not first:
            raise self._error(
                f"{bracket} begins here and has no closing {_CLOSED_BY[bracket]}", begin
            )
        if first in "}]":
            where = position(self._text, begin)
            wanted = _CLOSED_BY[bracket]
            raise self._error(f"found {first} instead of {wanted}, for the {bracket} in {where}")
        raise self._error(f"a comma is missing here, before {self._word()}", end)

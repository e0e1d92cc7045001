"""Finds the code that a server runs each time it starts. Functions are matched by name."""

from __future__ import annotations

import posixpath
from collections import defaultdict
from collections.abc import Iterator, Mapping

from ood.detect.source.javascript import NESTING_MAX, Token, Tokens, text_at, tokenize

CHARACTERS_MAX = 300_000
"""Amount of code to parse, which takes a few tenths of a second."""
HEAD_TOKENS_MAX = 14
"""Length of a function's name, parameters and return type."""
_HOOKS = ("onModuleInit", "onApplicationBootstrap")
"""Methods that NestJS calls."""
_CALLS_BACK = frozenset(
    {"then", "once", "listen", "connect", "serialize", "transaction", "$transaction", "forEach"}
)
"""Functions that call their argument soon; others keep it for requests, events or timers."""
_COMMON = frozenset({"get", "post", "put", "patch", "delete", "all", "use", "set", "clear"})
"""Names that packages' methods share with the site's own."""
_CONDITIONS = frozenset({"if", "else", "catch", "switch"})
_BLOCKS = frozenset({"try", "finally", "do"})

Place = tuple[str, int]


def tokens_at_start(code: Mapping[str, str]) -> Mapping[Place, set[str]]:
    """Return the tokens that always run when these files are loaded, by path and line."""
    functions: dict[str, list[tuple[str, Tokens]]] = defaultdict(list)
    waiting: list[tuple[str, Tokens]] = []
    left = CHARACTERS_MAX
    for path, text in code.items():
        if (left := left - len(text)) >= 0:
            waiting.append((path, tokenize(text)))
            for name, body in _functions(waiting[-1][1], NESTING_MAX):
                is_default = name in {"exports", "default"}
                stem = posixpath.basename(path).partition(".")[0]
                functions[stem if is_default else name].append((path, body.inner))
    waiting += (function for hook in _HOOKS for function in functions.pop(hook, ()))
    found: dict[Place, set[str]] = defaultdict(set)
    for path, tokens in waiting:  # it grows meanwhile
        for token, is_called in _reached(tokens, NESTING_MAX, runs_functions=False):
            for line, text in enumerate(token.text.split("\n"), token.line):
                found[path, line].add(text)
            if is_called and token.text not in _COMMON:
                waiting += functions.pop(token.text, ())
    return found


def _functions(tokens: Tokens, depth: int) -> Iterator[tuple[str, Token]]:
    for index, token in enumerate(tokens):
        if token.text == "{" and (begin := _parameters(tokens, index)) is not None:
            before = (text_at(tokens, at) for at in range(begin - 1, begin - 5, -1))
            yield next((w for w in before if w not in {"=", ":", "async", "function"}), ""), token
        if depth:
            yield from _functions(token.inner, depth - 1)


def _parameters(tokens: Tokens, body: int) -> int | None:
    """Return where the parameters of a function are, if the braces at ``body`` are its body."""
    for index in range(body - 1, max(body - HEAD_TOKENS_MAX, -1), -1):
        if tokens[index].text in {";", "{", "="}:
            break
        if tokens[index].text == "(" and tokens[index + 1].text in {"{", ":", "=>"}:
            return None if text_at(tokens, index - 1) in {"for", "while", "await"} else index
    return body - 2 if text_at(tokens, body - 1) == "=>" else None


def _reached(tokens: Tokens, depth: int, *, runs_functions: bool) -> Iterator[tuple[Token, bool]]:
    """Yield the tokens that always run, each with whether it names a function that is called."""
    for statement in _statements(tokens) if depth else ():
        words = [token.text for token in statement]
        is_loop = words[0] in {*_BLOCKS, "for", "while"}
        if words[0] == "if" and any(
            token.text == "return" for token in (*statement, *statement[-1].inner)
        ):
            return
        is_definition = bool({"=>", "function", "class"} & {*words})
        is_conditional = words[0] in _CONDITIONS or "&&" in words or "?" in words
        if is_conditional or (is_definition and not runs_functions):
            continue
        for index, token in enumerate(statement):
            is_called = text_at(statement, index + 1) == "("
            yield token, is_called or (runs_functions and len(statement) == 1)
            if token.text != "{" or is_loop or is_definition:
                calls = is_called or text_at(statement, index - 1) in _CALLS_BACK
                yield from _reached(
                    token.inner, depth - 1, runs_functions=calls and token.text == "("
                )


def _statements(tokens: Tokens) -> Iterator[list[Token]]:
    """Split tokens at semicolons, commas, and the line breaks that end a statement."""
    found: list[Token] = []
    for token in tokens:
        last = found[-1] if found else token
        is_complete = last.is_name or last.is_string or last.text in {"(", "["}
        awaits_body = last.text == "else" or text_at(found, len(found) - 2) == "if"
        is_next = last.text == "{" or (token.line > last.line and is_complete and not awaits_body)
        if found and (token.text in {";", ","} or (token.is_name and is_next)):
            yield found
            found = []
        if token.text not in {";", ","}:
            found.append(token)
    if found:
        yield found

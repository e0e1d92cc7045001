"""Finds the files that Apache's rewrite rules may hide, by trying the rules on each of them."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from ood.detect.hosting.published import page_of, spellings

_VARIANT = re.compile(r"(?:\.(?:gz|br|zst|webp|avif))+\Z")
_FILE_TESTS = {"-f": True, "-s": True, "-F": True, "-d": False, "-l": False}
_REFUSING = re.compile(r"f|forbidden|g|gone|r(?:edirect)?=[45]\d\d")
_LAST = frozenset({"l", "last", "end"})
_NEGOTIATION = re.compile(r"%\{HTTP(?::Accept|_ACCEPT)", re.IGNORECASE)
_PATH_VARIABLES = re.compile(r"%\{(?:REQUEST_URI|REQUEST_FILENAME|SCRIPT_FILENAME)\}")


class _Line(NamedTuple):
    """A RewriteCond's string and pattern, or a RewriteRule's pattern and target."""

    first: str
    second: str
    flags: frozenset[str]


class _Rule(NamedTuple):
    line: _Line
    conditions: Sequence[_Line]


def hidden_by_rewrites(
    directives: Iterable[tuple[str, Sequence[str]]], directory: str, files: Sequence[str]
) -> set[str]:
    """Return the files for which some visitor may get a refusal or another page.

    :raises ValueError: a directive lacks an argument.
    :raises re.error: Python can't read a pattern.
    """
    rules = [*_rules(directives)]
    return {
        path
        for path in (files if rules else ())
        # A directory's address leads to its index page too.
        for url in (path, *(spellings(path)[2:] if "/index." in path else ()))
        if _is_hidden(rules, directory, url, path)
    }


def is_same_page(target: str, match: re.Match[str], path: str, directory: str = "/") -> bool:
    """Whether a rule's target is the file at ``path``, in any encoding and on any host."""
    groups = (match[0], *match.groups(""))
    url = re.sub(r"\$(\d)", lambda ref: "".join(groups[int(ref[1]) :][:1]), target)
    if not re.match(r"\w*:?/", url):
        url = posixpath.join(directory, url)
    own, other = (_VARIANT.sub("", page_of(each.replace("\\.", "."))) for each in (path, url))
    return bool(target) and other in {own, posixpath.splitext(own)[0]}


def _rules(directives: Iterable[tuple[str, Sequence[str]]]) -> Iterator[_Rule]:
    conditions: list[_Line] = []
    for name, arguments in directives:
        if name in {"rewritecond", "rewriterule"}:
            first, second, *rest = arguments
            line = _Line(first, second, frozenset("".join(rest).strip("[]").lower().split(",")))
            if name == "rewritecond":
                conditions.append(line)
            else:
                yield _Rule(line, conditions)
                conditions = []


def _is_hidden(rules: Sequence[_Rule], directory: str, url: str, path: str) -> bool:
    relative = url.removeprefix(directory.rstrip("/")).removeprefix("/")
    for (pattern, target, flags), conditions in rules:
        match = _search(pattern, relative, flags)
        applies, groups = _evaluate(conditions, url) if match else (False, ())
        if match is None or applies is False:
            continue
        if any(map(_REFUSING.fullmatch, flags)):
            return True
        is_negotiated = any(_NEGOTIATION.search(each.first) for each in conditions)
        stays = target == "-" or is_same_page(
            _expanded(target, url, groups), match, path, directory
        )
        if not (stays or is_negotiated):
            return True
        if applies and flags & _LAST:
            break
    return False


def _search(pattern: str, text: str, flags: frozenset[str]) -> re.Match[str] | None:
    case = re.IGNORECASE if flags & {"nc", "nocase"} else 0
    match = re.search(pattern.removeprefix("!"), text, case)
    if pattern.startswith("!"):
        return None if match else re.match("", "")
    return match


def _expanded(target: str, url: str, groups: Sequence[str]) -> str:
    """Fill in the request's path and the last condition's groups, and drop other variables."""
    target = re.sub(r"%(\d)", lambda ref: "".join(groups[int(ref[1]) :][:1]), target)
    return re.sub(r"%\{[^}]*\}", "", _PATH_VARIABLES.sub(lambda _: url, target))


def _evaluate(conditions: Sequence[_Line], url: str) -> tuple[bool | None, Sequence[str]]:
    """Return whether conditions hold, None if that depends on the visitor, and their groups."""
    results: list[bool | None] = []
    alternatives: list[bool | None] = []
    groups: Sequence[str] = ()
    for each in conditions:
        holds, match = _test(each, url)
        groups = (match[0], *match.groups("")) if match else groups
        alternatives.append(holds)
        if not each.flags & {"or", "ornext"} or each is conditions[-1]:
            results.append(True in alternatives or (None if None in alternatives else False))
            alternatives = []
    return False not in results and (None if None in results else True), groups


def _test(condition: _Line, url: str) -> tuple[bool | None, re.Match[str] | None]:
    text, pattern, flags = condition
    text = text.replace("%{DOCUMENT_ROOT}", "").replace("%{THE_REQUEST}", f"GET {url} HTTP/1.1")
    text = _PATH_VARIABLES.sub(lambda _: url, text.replace("%{REQUEST_METHOD}", "GET"))
    test, is_negated = pattern.removeprefix("!"), pattern.startswith("!")
    if test in _FILE_TESTS and text == url:
        holds = _FILE_TESTS[test] or (test == "-d" and url.endswith("/"))
        return holds != is_negated, None
    if test in _FILE_TESTS and text == f"{url}.html":
        return is_negated, None
    if re.search(r"[%$][{\d]", text) or test.startswith(("-", "=", "<", ">")):
        return None, None
    match = _search(pattern, text, flags)
    return match is not None, match

"""Parses files with redirects.

Supports tables (CSV with commas, semicolons or tabs, as exported by spreadsheets and shops),
Netlify's ``_redirects``, the lines of an nginx ``map``, and Apache's ``Redirect``. A line is either
honoured in full or reported: ignoring its condition would redirect everybody.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Iterator, Mapping

import msgspec

from ood.model.http.rule_parsers import parse_redirect, parse_redirect_target
from ood.model.http.rules import GONE, REDIRECT_STATUSES, REDIRECTS_FILE_LINES_MAX, Redirect
from ood.model.http.urlpath import parse_path
from ood.model.values.hostnames import parse_host, parse_url

STATUS_DEFAULT = 301
"""Such files are written when a website has moved permanently, and most programs have this default.
"""
ERRORS_MAX = 5
"""Maximum number of reported errors; more than that usually share one cause."""

_TABLE = re.compile(
    r"([,;\t])[ \t]*\"?(?:/|https?:)|^\"?(?:/|https?:)[^,;\t ]*([,;\t])(?!$)", re.IGNORECASE
)
"""Matches a table's separator next to a URL or path; the other formats use spaces there."""
_DIRECTIVE = re.compile(r"\s*\"?(?:/|https?:)[^\s,;\"]*\"? +\"?(?:/|https?:)", re.IGNORECASE)
"""Matches a Netlify or nginx line, where a space precedes the target."""
_WORD = re.compile(r"\"([^\"]*)\"|(\S+)")
_ADDRESS = re.compile(r"https?://([^/?#:]+)(?::\d+)?", re.IGNORECASE)
_STATUS = re.compile(r"(\d{3})(?:!|[.,]0+| .*)?")
"""Netlify writes 301!, a spreadsheet 301.0, and others 301 Moved Permanently."""
_NAMED_STATUSES = {"permanent": 301, "temporary": 302, "temp": 302, "gone": GONE}
_APACHE = {"redirect": "", "redirectpermanent": "301", "redirecttemp": "302"}
_APACHE_LINE = re.compile(r"redirect\w*\s", re.IGNORECASE)
_OF_A_MAP = re.compile(r"map\s.*\{|\}|default\s.*;|hostnames;|volatile;")
_END_OF_A_MAP_ENTRY = re.compile(r";\s*(?:#.*)?$")
_PLACEHOLDER = re.compile(r"/(:(?!splat\b)[A-Za-z]\w*)")
_TITLES = {
    "source": r"old|from|source|origin|request\w*|alte?|quelle|von|ancien\w*",
    "target": r"new|to|target|destination|neue?|ziel|nach|nouv\w*",
    "status": r"\w*code|type?|http|redirect type|statut|response",
    "enabled": r"status|enabled|active",
    "kind": r"regex|format|match\w*",
}
"""Titles of a table's columns by purpose; the first match counts."""
_WORD_BREAK = re.compile(r"_|(?<=[a-z])(?=[A-Z])")
_OFF = frozenset({"disabled", "off", "no", "false", "inactive"})
_EXPRESSION = frozenset({"1", "yes", "true", "regex"})


class RedirectRow(msgspec.Struct, frozen=True):
    """One unvalidated line of a redirects file.

    :ivar rest: the remaining cells, which may hold a status or conditions.
    """

    source: str
    target: str
    rest: tuple[str, ...] = ()


def read_redirects(text: str) -> tuple[dict[str, Redirect], list[str]]:
    """Parse a redirects file; return its redirects and its errors.

    Redirects are keyed by path, some with a query, and prefixed with the host if the file
    distinguishes hosts. Among duplicates the first wins.
    """
    found: dict[tuple[str, str], Redirect] = {}
    errors: list[str] = []
    lines = text.splitlines()
    for number, row in _rows(lines[:REDIRECTS_FILE_LINES_MAX]):
        try:
            if isinstance(row, ValueError):
                raise row
            host, source, redirect = _redirect(row)
        except ValueError as error:
            errors.append(f"line {number}: {error}")
        else:
            found.setdefault((host, source), redirect)
    if len(errors) > ERRORS_MAX:
        errors[ERRORS_MAX:] = [f"and {len(errors) - ERRORS_MAX} more lines"]
    if len(lines) > REDIRECTS_FILE_LINES_MAX:
        errors.append(f"only the first {REDIRECTS_FILE_LINES_MAX} lines are used")
    if not found and not errors:
        errors.append("there is no redirect in it")
    return _addressed(found), errors


def _addressed(found: Mapping[tuple[str, str], Redirect]) -> dict[str, Redirect]:
    """Key redirects by path; include the host if there are several, or a whole host has moved."""
    several = len({host for host, _ in found if host}) > 1
    whole_host = any(host and source == "/*" for host, source in found)
    kept: dict[str, Redirect] = {}
    for (host, source), redirect in found.items():
        kept.setdefault(host + source if several or whole_host else source, redirect)
    return kept


# -- lines


def _rows(lines: list[str]) -> Iterator[tuple[int, RedirectRow | ValueError]]:
    """Yield the rows that define a redirect, with their line numbers."""
    delimiter = next((found[1] or found[2] for found in map(_TABLE.search, lines) if found), "")
    columns: Mapping[str, int] = {}
    first = True
    for number, line in enumerate(map(str.strip, lines), 1):
        if line[:1] in ("", "#") or _OF_A_MAP.fullmatch(line):
            continue
        is_heading, first = first and "/" not in line, False
        is_table = delimiter and not _DIRECTIVE.match(line) and not _APACHE_LINE.match(line)
        try:
            if is_table:
                (cells,) = csv.reader([line], delimiter=delimiter, skipinitialspace=True)
                cells = [cell.strip() for cell in cells]
                columns = (is_heading and _columns(cells)) or columns
                row = None if is_heading else _cells(cells, columns)
            else:
                row = None if is_heading else _words(line)
        except ValueError as error:
            yield number, error
        else:
            if row is not None:
                yield number, row


def _cells(cells: list[str], columns: Mapping[str, int]) -> RedirectRow | None:
    """Parse a row of a table; return None if it is empty, or turned off.

    :raises ValueError: it can't be used.
    """
    if not columns:
        source, target, *others = *_status_last(cells), ""
        return RedirectRow(source, target, tuple(others)) if any(cells) else None
    values = {name: cells[at] for name, at in columns.items() if at < len(cells)}
    if not any(cells) or values.get("enabled", "").lower() in _OFF:
        return None
    if values.get("kind", "").lower() in _EXPRESSION:
        raise ValueError("regular expressions can't be used")
    # A column "status" may say whether a row is enabled, or hold its HTTP status.
    titled = tuple(values[name] for name in ("status", "enabled") if name in values)
    rest = titled if "status" in values else (*titled, *cells[2:])
    return RedirectRow(values.get("source", ""), values.get("target", ""), rest)


def _status_last(cells: list[str]) -> list[str]:
    """Put a leading status behind source and target."""
    first, *others = cells
    if not others or not (_STATUS.fullmatch(first) or first.lower() in _NAMED_STATUSES):
        return cells
    source, target, *rest = *others, ""
    return [source, target, first, *rest]


def _columns(titles: list[str]) -> dict[str, int]:
    """Return the columns by their purpose."""
    found: dict[str, int] = {}
    titles = [_WORD_BREAK.sub(" ", title).lower() for title in titles]
    for name, words in _TITLES.items():
        for at, title in enumerate(titles):
            if at not in found.values() and re.search(rf"\b(?:{words})\b", title):
                found[name] = at
                break
    return found if {"source", "target"} <= found.keys() else {}


def _words(line: str) -> RedirectRow:
    """Parse a line of Netlify, nginx or Apache.

    :raises ValueError: it has a condition, or is incomplete.
    """
    entry = _END_OF_A_MAP_ENTRY.sub("", line)
    words = [quoted or plain for quoted, plain in _WORD.findall(entry)]
    status = _APACHE.get(words[0].lower())
    if status is not None:
        return _of_apache(words[1:], status)
    source, target, *rest = *_status_last(words), ""
    if entry != line:
        target = target.removesuffix("$is_args$args")
        if "$" in target:
            raise ValueError(f"variables can't be used: {target}")
    placeholder = _PLACEHOLDER.search(f"{source} {target}")
    if placeholder:
        raise ValueError(f"placeholders can't be used, except :splat: {placeholder[1]}")
    for word in (target, *rest):
        if "=" in word and not word.startswith(("/", "http")):
            raise ValueError(f"conditions can't be used: {word}")
    return RedirectRow(source, target, tuple(rest))


def _of_apache(words: list[str], status: str) -> RedirectRow:
    """Return the row of a ``Redirect``, which also applies below its path."""
    if words and not words[0].startswith("/"):
        status = words.pop(0)
    source, target, *_ = *words, "", ""
    if target and "?" not in target and "#" not in target:
        source, target = (f"{path.rstrip('/')}/*" for path in (source, target))
    return RedirectRow(source, target, (status or "302",))


# -- redirects


def _redirect(row: RedirectRow) -> tuple[str, str, Redirect]:
    """Return host, path and redirect; an empty host matches any."""
    status = _status(row.rest)
    if not row.target and status != GONE:
        raise ValueError("it has no target")
    source = parse_url(row.source)
    address = _ADDRESS.match(source)
    host = parse_host(address[1]).removeprefix("www.") if address else ""
    source = (source[address.end() :] or "/") if address else source
    if not source.startswith("/"):
        raise ValueError(f"{source} is not a path that begins with /")
    path, mark, query = source.partition("?")
    if status == GONE:
        return host, parse_path(path) + mark + query, Redirect("", GONE)
    target = _target(parse_url(row.target), source)
    if not query:
        return host, *parse_redirect(path, {"to": target, "status": status})
    source = parse_path(path) + mark + query
    if source == target:
        raise ValueError(f"{source} redirects to itself")
    return host, source, Redirect(parse_redirect_target(target), status)


def _target(target: str, source: str) -> str:
    if source.endswith("/*"):
        target = target.replace(":splat", "*")
    if not target.startswith("/") and not _ADDRESS.match(target):
        raise ValueError(f"{target} is neither a path nor an address; add / or https://")
    return target


def _status(cells: tuple[str, ...]) -> int:
    """Return the first status among some cells."""
    for cell in cells:
        words = cell.lower().split()
        match = _STATUS.fullmatch(cell)
        named = next((_NAMED_STATUSES[word] for word in words if word in _NAMED_STATUSES), None)
        status = int(match[1]) if match else named
        if status is not None:
            if status not in (*REDIRECT_STATUSES, GONE):
                raise ValueError(f"{status} is not a redirect status")
            return status
    return STATUS_DEFAULT

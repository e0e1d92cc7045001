"""Reads netlify.toml, _redirects and _headers, and finds Netlify's forms and functions."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any

import msgspec

from ood.detect.core.project import Project, string_entries
from ood.detect.hosting.facts import Unsupported
from ood.detect.hosting.rules import HostHeader, HostRedirect, HostRule, tables_in
from ood.detect.source.index import index_of

FILE, REDIRECTS, HEADERS = "netlify.toml", "_redirects", "_headers"
STATUS_DEFAULT = 301
PAGES_MAX = 500
"""Files to search for forms; those nearest to the top come first."""

_FUNCTIONS = "/.netlify/"
_STATUS = re.compile(r"([0-9]{3})(!?)")
_FORM = re.compile(
    r"""<form\b(?:=>|[^<>]){0,1000}?\s(?:data-)?netlify(?=[\s>=])(?!=["'{]?false)""", re.IGNORECASE
)
_COMMENT = re.compile(r"<!--.*?(?:-->|\Z)", re.DOTALL)
_PAGE = r"\.(?:html?|[jt]sx|vue|svelte|astro|njk|liquid)\Z"
_FUNCTION = re.compile(r"\w[\w-]*\.(?:[cm]?[jt]s|go)")
_WRAPS_SERVER = re.compile(r"serverless-(?:http|express)|aws-lambda|hono/netlify")


def find_rules(project: Project, published: Project, *, is_static: bool) -> Iterator[HostRule]:
    """Yield Netlify's rules in their order, then the forms and functions that need Netlify."""
    file, settings = _configuration(project)
    if settings is None:
        yield Unsupported("file", file, file)
        settings = {}
    yield from _redirects_file(published)
    for table in tables_in(settings.get("redirects")):
        yield from _redirect(table, file)
    headers = [*_headers_file(published)]
    for table in tables_in(settings.get("headers")):
        values = string_entries(table.get("values")).items()
        headers += (HostHeader(str(table.get("for")), name, text, file) for name, text in values)
    for header in headers:
        if header.name.lower() == "basic-auth":  # its value is passwords
            yield Unsupported("login", header.source, header.file)
        elif is_static:  # Netlify adds none to a server's responses
            yield header
    yield from _forms(project)
    yield from _functions(project, settings, is_static=is_static)


def _configuration(project: Project) -> tuple[str, Mapping[str, Any] | None]:
    """Return the app's netlify.toml, and its content unless that is invalid."""
    file = project.path(FILE) if project.has(FILE) else FILE
    try:
        settings = msgspec.toml.decode(project.files.text(file) or "")
    except (msgspec.DecodeError, ValueError, RecursionError):
        return file, None
    build = string_entries(settings.get("build"))
    site = posixpath.normpath(f"./{build.get('base', '')}/{build.get('publish', '')}")
    is_own = project.has(FILE) or f"{site}/".startswith(f"{project.directory}/")
    return file, settings if is_own else {}


def _lines(text: str) -> Iterator[str]:
    return (line for line in map(str.strip, text.splitlines()) if line and line[0] != "#")


def _redirects_file(published: Project) -> Iterator[HostRule]:
    for line in _lines(published.text(REDIRECTS)):
        source, *words = re.split(r"\s#", line)[0].split()
        table: dict[str, Any] = {"from": source, "conditions": {}}
        for word in words:
            if status := _STATUS.fullmatch(word):
                table |= {"status": int(status[1]), "force": bool(status[2])}
            elif "to" in table or re.match(r"[^/]*=", word):
                table["conditions"][word.partition("=")[0]] = word
            else:
                table["to"] = word
        yield from _redirect(table, published.path(REDIRECTS))


def _redirect(table: Mapping[str, Any], file: str) -> Iterator[HostRule]:
    source, target = (string_entries(table).get(key, "") for key in ("from", "to"))
    conditions, status = table.get("conditions"), table.get("status", STATUS_DEFAULT)
    if isinstance(conditions, dict) and "role" in map(str.lower, conditions):
        yield Unsupported("login", source, file)
    elif not (source and target and isinstance(status, int)):
        yield Unsupported("rule", source, file)
    elif not target.startswith(_FUNCTIONS):
        yield HostRedirect(
            _absolute(source),
            re.sub(r"/:splat$", "/*", _absolute(target)),
            status,
            file,
            is_forced=table.get("force") is True,
            has_conditions=bool(conditions or table.get("query")),
        )


def _absolute(path: str) -> str:
    return path if path.startswith(("/", "http://", "https://")) else f"/{path}"


def _headers_file(published: Project) -> Iterator[HostHeader]:
    found: dict[tuple[str, str], list[str]] = {}
    source = ""
    for line in _lines(published.text(HEADERS)):
        name, colon, value = line.partition(":")
        if line.startswith(("/", "*", "http://", "https://")):
            source = line
        elif colon:
            found.setdefault((source, name.strip().title()), []).append(value.strip())
    for (source, name), values in found.items():
        yield HostHeader(source, name, ", ".join(dict.fromkeys(values)), published.path(HEADERS))


def _forms(project: Project) -> Iterator[Unsupported]:
    pages = dict.fromkeys((*project.matching("public/*.html"), *index_of(project).named(_PAGE)))
    for page in islice(pages, PAGES_MAX):
        text = project.text(page)
        if "netlify" in text and _FORM.search(_COMMENT.sub("", text)):
            yield Unsupported("form", project.path(page), project.path(page))


def _functions(
    project: Project, settings: Mapping[str, Any], *, is_static: bool
) -> Iterator[Unsupported]:
    build, own = string_entries(settings.get("build")), string_entries(settings.get("functions"))
    for directory in (
        own.get("directory") or build.get("functions") or "netlify/functions",
        build.get("edge_functions") or "netlify/edge-functions",
    ):
        functions = Project(project.files, project.path(directory.strip("/")))
        for name in functions.names():
            inner = (each for each in functions.names(name) if each.startswith(("index.", name)))
            for file in (name, *(f"{name}/{each}" for each in inner)):
                if _FUNCTION.fullmatch(posixpath.basename(file)) and (
                    is_static or not _WRAPS_SERVER.search(functions.text(file))
                ):
                    yield Unsupported("function", name.partition(".")[0], functions.directory)

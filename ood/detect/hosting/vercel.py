"""Reads the cron jobs and request rules of vercel.json, and finds Vercel's functions."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from shlex import join
from typing import Any

from ood.detect.building.facts import DeclaredProcess
from ood.detect.core.project import Project, string_entries
from ood.detect.hosting.facts import Unsupported
from ood.detect.hosting.rules import (
    EVERYTHING,
    REWRITE,
    HostHeader,
    HostRedirect,
    HostRule,
    tables_in,
)
from ood.detect.source.index import index_of

FILE = "vercel.json"
REQUEST = (
    'const e=process.env,[,path,schedule]=process.argv;http.get("http://127.0.0.1:"+e.PORT+path,'
    '{headers:{"user-agent":"vercel-cron/1.0","x-vercel-cron-schedule":schedule,'
    '...e.CRON_SECRET&&{authorization:"Bearer "+e.CRON_SECRET}}},'
    "r=>{console.log(r.statusCode);process.exitCode=+(r.resume().statusCode>299)})"
)
"""Makes Vercel's request. With curl's -H, the secret would show in the process list."""
_REST = re.compile(r"(?::\w+)?\(\.\*\)|:\w+\*|(?<=/)\.\*")
_ALL_PAGES = re.compile(r"/(?::\w+)?\(\(\?!.*\)\.\*\)|/\[\^\.\]\+")
"""Matches sources for every path except an API's or assets', as single-page applications have."""
_FUNCTION_PATH = re.compile(r"/?api(?:[/?]|$)")
_HANDLER = re.compile(r"(?:export default|module\.exports =)[\w ]{0,60}\(_?req")
_EXPORT = re.compile(r"export default|module\.exports|export [a-z ]{1,20}(?:GET|POST)\b")


def cron_jobs(project: Project) -> Iterator[DeclaredProcess]:
    """Yield the cron jobs in vercel.json, as commands that send the app a request."""
    for job in map(string_entries, tables_in(project.settings(FILE).get("crons"))):
        if (path := job.get("path", "")).startswith("/") and (schedule := job.get("schedule")):
            yield DeclaredProcess(
                name=path.partition("?")[0],
                command=join(("node", "-e", REQUEST, path, schedule)),
                schedule=schedule,
                path=path,
                timezone="UTC",
                evidence=project.path(FILE),
            )


def find_rules(project: Project, *, is_static: bool) -> Iterator[HostRule]:
    """Yield the rules of vercel.json in their order, then the functions that need Vercel."""
    settings, file = project.settings(FILE), project.path(FILE)
    for table in tables_in(settings.get("redirects")):
        status = table.get("statusCode", 307 if table.get("permanent") is False else 308)
        yield _redirect(table, status, file)._replace(is_forced=True)
    for table in tables_in(settings.get("rewrites")):
        rule = _redirect(table, REWRITE, file)
        if not _FUNCTION_PATH.match(rule.target):
            yield rule
    for table in tables_in(settings.get("headers")):
        source = _source(str(table.get("source")))
        for header in map(string_entries, tables_in(table.get("headers"))):
            if _has_conditions(table):
                yield Unsupported("rule", source, file)
            else:
                yield HostHeader(source, header.get("key", ""), header.get("value", ""), file)
    if is_static:
        yield from _routes(settings, file)
        yield from _functions(project)
        if project.syntax_error(FILE):
            yield Unsupported("file", file, file)


def _routes(settings: Mapping[str, Any], file: str) -> Iterator[HostRule]:
    """Yield the rewrites in the older list ``routes``, and report its other rules."""
    for table in tables_in(settings.get("routes")):
        source, target = (string_entries(table).get(key, "") for key in ("src", "dest"))
        if source and table.keys() != {"src", "dest"}:
            yield Unsupported("rule", source, file)
        elif source and not (_FUNCTION_PATH.match(target) or _keeps_path(source, target)):
            yield _redirect({"source": source, "destination": target}, REWRITE, file)


def _keeps_path(source: str, target: str) -> bool:
    """Whether a route only exempts files from a later one; ood serves existing files first."""
    before, group, rest = source.partition("(")
    return target == (f"{before}$1{rest.rpartition(')')[2]}" if group else source)


def _redirect(table: Mapping[str, Any], status: object, file: str) -> HostRedirect:
    source, target = (string_entries(table).get(key, "") for key in ("source", "destination"))
    if status == REWRITE and target in {"/", "/index.html"} and _ALL_PAGES.fullmatch(source):
        source = EVERYTHING
    return HostRedirect(
        _source(source),
        re.sub(r"/(?::\w+\*?|\$1)$", "/*", target if "/" in target else f"/{target}"),
        status if isinstance(status, int) and target else 0,
        file,
        has_conditions=_has_conditions(table),
    )


def _source(pattern: str) -> str:
    return _REST.sub("*", pattern).replace("\\.", ".")


def _has_conditions(table: Mapping[str, Any]) -> bool:
    return bool(table.get("has") or table.get("missing"))


def _functions(project: Project) -> Iterator[Unsupported]:
    is_for_vercel = project.has(FILE) or project.uses("vercel", "@vercel/node")
    for path in index_of(project).named(r"^api/(?:[^_./][^/]*/)*[^_./][^/]*\.[cm]?[jt]s\Z"):
        text = project.text(path)
        if _HANDLER.search(text) or (is_for_vercel and _EXPORT.search(text)):
            yield Unsupported("function", path.rpartition(".")[0], project.path("api"))

"""Finds the code that Vercel and Cloudflare run before they serve a path."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator

from ood.detect.core.project import Project
from ood.detect.hosting.facts import Restriction
from ood.detect.hosting.published import fixed_part, unreadable
from ood.detect.source.index import index_of

_ENDINGS = ("js", "ts", "mjs", "mts", "cjs")
_EXPORT = re.compile(
    r"export\s+(?:default|\*|\{|(?:async\s+)?(?:function|const)\s+(?:middleware|proxy)\b)"
    r"|module\.exports"
)
_FOR_VERCEL = re.compile(r"@vercel/|next/server|new Response\(|\bResponse\.\w+\(|\bmatcher\b")
_IMPORT = re.compile(
    r"""(?:from|import|require|src=)\s*\(?\s*["'][./@~]*middleware(?:\.\w+)?["'?]"""
)
_IMPORTER = r"\.(?:html?|[cm]?[jt]sx?|vue|svelte|astro)\Z"
_STRING = r"""(?:"[^"\n]*"|'[^'\n]*')"""
_CLOUDFLARE_ROUTE = re.compile(r"(?:_middleware|\[\[\w+\]\])\.[jt]s")
_WORKER_FIRST = re.compile(r"""run_worker_first["']?\s*[:=]\s*(?!\s|false)""")
_WRANGLER_FILES = ("wrangler.toml", "wrangler.json", "wrangler.jsonc")


def find_restrictions(
    project: Project, published: Project, *, is_static: bool
) -> Iterator[Restriction]:
    """Yield the paths of the middleware that doesn't run under ood."""
    yield from _vercel(project, is_static=is_static)
    yield from _cloudflare(project)
    if not is_static:
        return
    if published.has("_worker.js") or published.has_directory("_worker.js"):
        yield Restriction("/", published.path("_worker.js"))
    for name in _WRANGLER_FILES:
        if _WORKER_FIRST.search(project.text(name)):
            yield Restriction("/", project.path(name))


def declared_paths(text: str, key: str) -> list[str]:
    """Return the paths that cover a key of a script's ``config``; empty unless it is literal."""
    config = re.split(r"export\s+const\s+config\b", text)[1:]
    literal = rf"\b{key}\s*:\s*({_STRING}|\[\s*(?:{_STRING}\s*,?\s*)+\])\s*[,}}]"
    found = re.search(literal, re.sub(r"(?m)^\s*//.*", "", config[-1])) if config else None
    return [fixed_part(each[1:-1]) for each in re.findall(_STRING, found[1])] if found else []


def _vercel(project: Project, *, is_static: bool) -> Iterator[Restriction]:
    stems: tuple[str, ...] = ("middleware",)
    if project.uses("next"):
        stems = ("middleware", "src/middleware", "proxy", "src/proxy") if is_static else ()
    for name in (f"{stem}.{ending}" for stem in stems for ending in _ENDINGS):
        yield from unreadable(project, name)
        text = project.text(name)
        is_candidate = _EXPORT.search(text) and (is_static or _FOR_VERCEL.search(text))
        if is_candidate and not _is_imported(project, name):
            paths = declared_paths(text, "matcher") or ["/"]
            yield from (Restriction(path, project.path(name)) for path in paths)


def _is_imported(project: Project, name: str) -> bool:
    """Whether the app's own code or pages use a file, so that it isn't meant for the host."""
    files = {*project.matching("*.html"), *index_of(project).named(_IMPORTER)} - {name}
    others = (file for file in files if not re.search(r"test|spec", file))
    return any(_IMPORT.search(project.text(file)) for file in others)


def _cloudflare(project: Project) -> Iterator[Restriction]:
    for path in project.files.walk(project.path("functions")):
        directory, name = posixpath.split(path)
        file = f"functions/{path}"
        is_route = _CLOUDFLARE_ROUTE.fullmatch(name)
        if is_route and (name.startswith("_") or "next(" in project.text(file)):
            yield Restriction(fixed_part(directory), project.path(file))

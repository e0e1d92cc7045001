"""Tells the scripts for a server from those for browsers, in a project that is served as it is."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator

from ood.detect.hosting.published import PublishedFiles

_SCRIPT = re.compile(r"\.[cm]?[jt]s\Z")
_MODULES = (
    r"node:[\w/]+|fs(?:/promises)?|https?|net|child_process|dotenv(?:/config)?|express|fastify|koa"
    r"|hono|ws|socket\.io|pg|mysql2?(?:/promise)?|mongodb|mongoose|(?:better-)?sqlite3|(?:io)?redis"
    r"|nodemailer|stripe|firebase-(?:admin|functions)|@(?:vercel|netlify|prisma)/[\w/-]+"
)
_FOR_SERVER = re.compile(
    rf"""^(?:(?:const|let|var) [^=\n]{{1,200}}= ?)?require\(["'](?:{_MODULES})["']"""
    rf"""|^(?:import |\}} )(?:[^"'\n]{{0,200}}from )?["'](?:{_MODULES})["']"""
    r"|^(?:module\.)?exports\.handler\b|^export [a-z ]{1,20}(?:handler|onRequest\w*|GET|POST)\b"
    r"|^(?:export default|module\.exports =)[\w ]{0,60}\(_?req",
    re.MULTILINE,
)
_HOSTS_CODE = re.compile(
    r"/(?:middleware\.\w+|netlify/(?:edge-)?functions/.*|functions/(?:.*/)?_middleware\.\w+)"
)
_REFERENCE = re.compile(r"""["'`=]([\w@~./-]{1,200})(?=["'`?#\s>])""")
_IMPORT = re.compile(r"""(?:from|import|require)\s*\(?\s*["'](\.[^"'\n]{1,200})["']""")
_ENDINGS = ("", ".js", ".ts", ".mjs", ".cjs", ".json", "/index.js", "/index.ts")


def find_server_scripts(site: PublishedFiles) -> set[str]:
    """Return the scripts for a server and the files that they import, unless a page uses them."""
    found = [
        path
        for path in site.served
        if _SCRIPT.search(path)
        if _HOSTS_CODE.fullmatch(path) or _FOR_SERVER.search(site.project.text(path[1:]))
    ]
    if not found:
        return set()
    return _reachable(site, found, _IMPORT) - _reachable(site, site.pages, _REFERENCE)


def _reachable(site: PublishedFiles, start: Iterable[str], mention: re.Pattern[str]) -> set[str]:
    files, found = {*site.served}, {*start}
    unread = [*found]
    while unread:
        path = unread.pop()
        text = site.project.text(path[1:])
        new = files.intersection(_candidates(path, mention.findall(text))) - found
        found |= new
        unread += filter(_SCRIPT.search, new)
    return found


def _candidates(path: str, names: Iterable[str]) -> Iterator[str]:
    """Yield the files that names in a file may stand for. ``/api/mail`` is a request, though."""
    for name in {*names}:
        endings = _ENDINGS if name.startswith(".") and _SCRIPT.search(path) else ("",)
        for base in (posixpath.dirname(path), "/"):
            yield from (posixpath.normpath(posixpath.join(base, name + end)) for end in endings)

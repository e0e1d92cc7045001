"""Combines a server-rendered front end and the API beside it into one site."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from shlex import join

from ood.detect.building import frontends
from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.interfaces import IDetector
from ood.detect.orms.tools import Sources
from ood.detect.variables.names import examples_in
from ood.errors import SiteWithApi

API = "/api"
"""The usual prefix of an API's paths."""
_KNOWS_API = re.compile(r"[\"'`]/?api(?:/|[\"'`])")
_MOUNTED = re.compile(
    r"\b(?:app|server|fastify)\.(?:use|get|post|put|patch|delete|all|route|register)\("
    r"\s*[\"'`]/([\w.-]+)"
)
"""The first segment of a path that a server handles; its routers' paths are nested deeper."""
_STRIPS = re.compile(r"""\^\\?/api(?:\\?/)?[/"']\s*[,:]\s*["'`]/?["'`]""")
_PAGES = (
    *("src/routes{}/+page.*", "app{}/page.*", "src/app{}/page.*", "app/routes{}.*"),
    *("pages{}.*", "pages{}/index.*", "src/pages{}.*", "src/pages{}/index.*"),
)
"""Where frameworks have the page for a path."""
_PORT = re.compile(
    r"PORT[\"'\]\s)]*(?:\|\||\?\?|,)\s*[\"']?(\d{4,5})|\blisten\(\s*(\d{4,5})|\bport:\s*(\d{4,5})"
)
_PORT_VARIABLE = re.compile(r"^PORT\s*=\s*[\"']?(\d{4,5})", re.M)


def beside(
    root: Project, directories: Sequence[str], detectors: Sequence[IDetector]
) -> SiteWithApi | None:
    """Return the site formed by two packages; None unless they are a front end and its API."""
    projects = [Project(root.files, one) for one in directories]
    apis = [one for one in projects if frontends.is_api(one, detectors)]
    pages = [one for one in projects if one not in apis and _renders(one)]
    if len(projects) != 2 or len(apis) != 1 or len(pages) != 1:
        return None
    code = "\n".join(frontends.sources(apis[0]))
    knows_api = _KNOWS_API.search(code) is not None
    mounted = {API, *(f"/{one}" for one in _MOUNTED.findall(code))}
    if apis[0].uses("socket.io"):
        mounted.add("/socket.io")
    return SiteWithApi(
        frontend=pages[0].directory,
        api=apis[0].directory,
        paths=tuple(sorted(mounted)) if knows_api else (API,),
        strip=not knows_api,
        port=_port(apis[0], code),
    )


def strips_prefix(pages: Project, server: Project) -> bool:
    """Whether a front end's development proxy removes :data:`API`, unknown to its server."""
    settings = "\n".join(map(pages.configuration, frontends.BUNDLERS))
    if not _STRIPS.search(settings) or re.search(rf"\d{API}", settings):  # its target adds it again
        return False
    texts = (*frontends.sources(server), *Sources(server, with_nested=False).code.values())
    return not any(map(_KNOWS_API.search, texts))


def route_warnings(
    site: SiteWithApi, pages: Project, name: str, routes: Mapping[str, str]
) -> Iterator[str]:
    """Warn of the API's paths that visitors can't reach, and of those that hide a page.

    :param routes: the site's; apps by path.
    """
    for path in (path for path in site.paths if path != API and API in routes):
        if any(any(pages.matching(place.format(path))) for place in _PAGES):
            yield (
                f"warning: {path} is both a page and a path of its API, and only one of them can "
                f"be reached; in its sources, move the API's below {API}"
            )
        elif path not in routes:
            command = join(("ood", "config", "-a", name, "-s", f"routes.{path}", routes[API]))
            yield f"warning: visitors can't reach {path} of its API; to let them: {command}"


def _renders(project: Project) -> bool:
    try:
        named = frontends.NAMES.fullmatch(project.directory) is not None
        return named and project.uses(*frontends.RENDERING)
    except BrokenPackageError:
        return False


def _port(project: Project, code: str) -> int:
    """Return the port on which an API listens on its developer's machine; 0: unknown."""
    texts = (project.text(".env"), *examples_in(project))
    named = next(filter(None, map(_PORT_VARIABLE.search, texts)), None)
    found = named or _PORT.search(code)
    return int(next(filter(None, found.groups()))) if found else 0

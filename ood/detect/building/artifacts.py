"""Recognizes the output of a build that has run elsewhere, without its project around it."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from ood.detect.building import serving
from ood.detect.building.facts import DIRECTORY
from ood.detect.building.serving import exists
from ood.detect.core.plan import Result, Server, Site
from ood.detect.core.project import PACKAGE, Project
from ood.detect.frameworks.fullstack import nextjs
from ood.detect.request import AnalysisRequest

DEPTH_MAX = 3
"""Directory levels at which a monorepo's standalone output may have its app, as in apps/web."""
NEXT_SERVER, NITRO_SERVER = "server.js", "server/index.mjs"
INDEX = "index.html"
_MOUNT_POINT = re.compile(r"<(?:div id=|\w{1,40}-root)[^<>]*>\s*</|<script type=.?module")
"""An empty element for a script to fill, or the entry point of a bundle."""


def artifact_result(project: Project) -> Result | None:
    """Return how to serve an output whose package.json is missing, or describes its sources."""
    if serving.main_process(project):
        return None
    if settings := _standalone_settings(project):
        return Result("Next.js, standalone", Server(NEXT_SERVER), evidence=project.path(settings))
    if project.has("nitro.json") and project.has(NITRO_SERVER):
        return Result("Nitro", Server(NITRO_SERVER), evidence=project.path("nitro.json"))
    if project.has(PACKAGE):
        return None
    script = serving.usual_start_file(project)
    if script and re.search(rf"""src=["']?\.?/?{re.escape(script)}""", project.text("index.html")):
        return Result("files", Site())  # webpack calls a page's bundle main.js
    return next(nextjs.results(project), None)


def with_fallback(project: Project, result: Result) -> Result:
    """Serve a site whose only page is drawn by a script as a single-page app."""
    site = result.serving
    if not isinstance(site, Site) or site.fallback:
        return result
    files = Project(project.files, project.path(site.directory))
    pages = {*files.matching("*.html"), *files.matching("*/index.html")}
    if (
        pages != {INDEX}
        or not _MOUNT_POINT.search(page := files.text(INDEX))
        or "<script" not in page
    ):
        return result
    return replace(result, serving=replace(site, fallback=INDEX))


def artifact_directory(root: Project, request: AnalysisRequest) -> str:
    """Return the app's directory in an artifact, which may lack the one in its repository."""
    chosen = root.path(request.answers.get(DIRECTORY) or request.current_directory or "")
    if chosen and root.has_directory(chosen):
        return chosen
    starts = serving.is_server(root) or exists(root, serving.started_file(root))
    if starts or artifact_result(root):
        return ""
    nested = [*_standalone_directories(root, DEPTH_MAX)]
    if len(nested) == 1:
        return nested[0]
    return chosen if request.current_directory is None else ""


def _standalone_settings(project: Project) -> str:
    """Return the settings file beside a server that Next.js has generated; empty without one."""
    if not project.has(NEXT_SERVER):
        return ""
    if project.configuration("next.config") and "STANDALONE_CONFIG" not in project.text(
        NEXT_SERVER
    ):
        return ""  # a project with a custom server
    return next(project.matching("*/required-server-files.json"), "")


def _standalone_directories(project: Project, depth: int) -> Iterator[str]:
    if _standalone_settings(project):
        yield project.directory
        return
    for name in project.names() if depth else ():
        if name[0] != "." and name != "node_modules" and project.has_directory(name):
            yield from _standalone_directories(
                Project(project.files, project.path(name)), depth - 1
            )

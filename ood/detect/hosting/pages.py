"""Finds where a Dockerfile puts a built front end, relative to the server's files."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator

from ood.detect.building.dockerfile import DockerStage, parse_dockerfile, rebased
from ood.detect.core.plan import Copy, Server
from ood.detect.core.project import PACKAGE, Project


def moved_pages(project: Project, server: Server) -> tuple[Copy | None, str]:
    """Return the copy that puts built pages where the image has them, and the Dockerfile."""
    anchor = project.path(server.script if project.has(server.script) else PACKAGE)
    root = Project(project.files)
    for file in dict.fromkeys((project.path("Dockerfile"), "Dockerfile")):
        for copy in _copies(root, parse_dockerfile(root.text(file)), anchor):
            return copy, file
    return None, ""


def _copies(root: Project, image: DockerStage, anchor: str) -> Iterator[Copy]:
    """Yield the moves of pages, as seen from ``anchor``, which is a file of the server."""
    places = (rebased(anchor, each.source, each.target) for each in reversed(image.placements))
    place = next(filter(None, places), "")
    for source, in_image, is_built in image.placements if place else ():
        if is_built and root.has(f"{source}/index.html") and not root.has(f"{source}/{PACKAGE}"):
            target = root.path(f"{anchor}/{posixpath.relpath(in_image, place)}")
            is_outside = target.startswith("..") or root.has(f"./{target}/{PACKAGE}")
            if not (is_outside or rebased(target, source, "/")):
                yield Copy(source, target)

"""Finds the version of a dependency before it is installed."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator

from ood.detect.core.project import Project, string_entries
from ood.detect.source.resolution import manifest
from ood.text.yamltext import yaml_scalars

_ONE_MAJOR = re.compile(r"[~^=v ]*(\d{1,9})(?:\.(\d{1,9}))?[^| ]*")


def range_of(project: Project, name: str) -> str:
    """Return a dependency's version range in this package or one above it; empty if none."""
    tables = (
        string_entries(manifest(package).get(key))
        for package in _upwards(project)
        for key in ("dependencies", "devDependencies", "optionalDependencies")
    )
    return next((table[name] or "*" for table in tables if name in table), "")


def version_of(project: Project, name: str) -> tuple[int, int] | None:
    """Return a dependency's major and minor version, by its range or lock file, or None."""
    if not (wanted := range_of(project, name)):
        return None
    found = _ONE_MAJOR.fullmatch(wanted) or _ONE_MAJOR.match(next(_locked(project, name), ""))
    return (int(found[1]), int(found[2] or 0)) if found else None


def _locked(project: Project, name: str) -> Iterator[str]:
    for root in _upwards(project):
        importer = posixpath.relpath(f"/{project.directory}", f"/{root.directory}")
        for scalar in yaml_scalars(root.text("pnpm-lock.yaml")):
            if scalar.path[:2] + scalar.path[3:] == ("importers", importer, name, "version"):
                yield scalar.value
        # The text may be cut off, which a JSON parser would refuse.
        for scalar in yaml_scalars(root.text("package-lock.json")):
            if scalar.path == ("packages", f"node_modules/{name}", "version"):
                yield scalar.value
        entry = rf'(?m)^"?{re.escape(name)}@.*\n +version:? "?([\d.]+)'
        yield from re.findall(entry, root.text("yarn.lock"))


def _upwards(project: Project) -> Iterator[Project]:
    yield project
    while project.directory.strip("/"):
        project = Project(project.files, posixpath.dirname(project.directory))
        yield project

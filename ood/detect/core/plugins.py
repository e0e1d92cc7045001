"""Apps that install plugins for themselves, whose programs they run from where they can write."""

from __future__ import annotations

from collections.abc import Mapping

from ood.detect.core.project import Project
from ood.model.values.placeholders import DATA

PLUGIN_DIRECTORIES: Mapping[str, str] = {
    "node-red": f"{DATA}/.node-red",
    "n8n": f"{DATA}/.n8n/nodes",
}
"""By the app's package."""


def plugin_directories(project: Project) -> tuple[str, ...]:
    packages = {*project.dependencies, str(project.package.get("name"))}
    return tuple(path for name, path in PLUGIN_DIRECTORIES.items() if name in packages)

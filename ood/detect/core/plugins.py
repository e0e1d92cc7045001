"""Apps that install plugins for themselves, whose programs they run from where they can write."""

from __future__ import annotations

from collections.abc import Mapping

from ood.detect.core.project import Project
from ood.model.values.placeholders import DATA

PLUGIN_DIRECTORIES: Mapping[str, str] = {
    "node-red": f"{DATA}/.node-red",
    "n8n": f"{DATA}/.n8n/nodes",
}
"""Plugin directories by the app's package name."""


def plugin_directories(project: Project) -> tuple[str, ...]:
    """Return the directories where apps like Node-RED install executable plugins."""
    packages = {*project.dependencies, str(project.package.get("name"))}
    return tuple(path for name, path in PLUGIN_DIRECTORIES.items() if name in packages)

"""Finds the import aliases that ``tsconfig.json`` gives to a project's own files.

TypeScript's compiler leaves them as they are, so Node takes them for packages.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping

from ood.detect.building.serving import DEVELOPMENT
from ood.detect.building.workspaces import STARTS
from ood.detect.core.project import Project
from ood.detect.source.resolution import compiler_options

_RESOLVES = re.compile(r"\btsx\b|tsconfig-paths/register")


def alias_prefixes(project: Project) -> tuple[str, ...]:
    """Return the prefixes of the import aliases in tsconfig.json, such as ``@/``."""
    options = compiler_options(project)
    paths, base = options.get("paths"), options.get("baseUrl")
    found = [pattern.partition("*")[0] for pattern in paths] if isinstance(paths, Mapping) else []
    if isinstance(base, str):
        directory = posixpath.normpath(f"/{base}").lstrip("/")
        names = project.names(directory)
        found += (
            f"{name}/" for name in names if project.has_directory(posixpath.join(directory, name))
        )
    return tuple(filter(None, found))


def alias_aware_script(scripts: Mapping[str, object]) -> str:
    """Return the name of a start script that resolves tsconfig.json's aliases, or ""."""
    names = (*STARTS, *DEVELOPMENT)
    return next((name for name in names if _RESOLVES.search(str(scripts.get(name, "")))), "")

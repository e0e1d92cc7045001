"""A tree of files in memory."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any


class Tree:
    """Files by name. Content that isn't a string is stored as JSON."""

    def __init__(self, files: dict[str, Any]) -> None:
        self.files: dict[str, str] = {}
        self.add(files)

    def add(self, files: dict[str, Any]) -> None:
        for name, content in files.items():
            self.files[name] = content if isinstance(content, str) else json.dumps(content)

    def text(self, name: str) -> str | None:
        """Return the content of a file; None if there is none."""
        return self.files.get(name)

    def has(self, name: str) -> bool:
        """Tell whether ``name`` is a file."""
        return name in self.files

    def has_directory(self, name: str) -> bool:
        """Tell whether ``name`` is a directory."""
        return name == "." or bool(self.names(name))

    def names(self, directory: str) -> Sequence[str]:
        """Return the names in a directory, sorted."""
        above = f"{directory}/" if directory else ""
        below = (name[len(above) :] for name in self.files if name.startswith(above))
        return sorted({name.split("/")[0] for name in below})

    def walk(self, directory: str) -> Sequence[str]:
        """Return all files below a directory, relative to it."""
        above = f"{directory}/" if directory else ""
        return [name.removeprefix(above) for name in self.files if name.startswith(above)]


def package(*dependencies: str, dev: Sequence[str] = (), **values: Any) -> dict[str, Any]:
    """Return a package.json with these dependencies and the extra keys in ``values``."""
    return {
        "dependencies": dict.fromkeys(dependencies, "*"),
        "devDependencies": dict.fromkeys(dev, "*"),
        **values,
    }


def program(name: str, file: str) -> dict[str, Any]:
    """Return the files of an installed package with a bin of the same name."""
    own = name.rpartition("/")[2]
    return {
        f"node_modules/{name}/package.json": {"bin": {own: f"./{file}"}},
        f"node_modules/{name}/{file}": "#!/usr/bin/env node",
    }

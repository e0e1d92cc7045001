"""Reads the paths of data files that are written in the code."""

from __future__ import annotations

import posixpath
import re

from ood.detect.source.index import SourceIndex
from ood.detect.source.scopes import definition_of
from ood.detect.source.syntax import CALLS, Node

_INSIDE = re.compile(r"\w[\w./-]{0,200}")
_SQLITE_FILE = r"\.(?:db|sqlite3?)\b"


def _written_path(expression: Node) -> str:
    """Return a path relative to the app's directory; empty if it is computed or leads outside."""
    node = definition_of(expression)
    places = dict.fromkeys(
        ("__dirname", "import.meta.dirname"), posixpath.dirname(node.path) or "."
    )
    places["process.cwd()"] = "."
    segments = (
        "".join(
            part if isinstance(part, str) else places.get(part.text, "?") for part in each.parts
        )
        for each in (node.arguments if joins_paths(node) else [node])
    )
    path = "/".join(segments)
    normal = posixpath.normpath(path)
    return normal if "?" not in path and _INSIDE.fullmatch(normal) else ""


def joins_paths(node: Node) -> bool:
    return node.type in CALLS and node.name in {"join", "resolve"}


def sqlite_directories(index: SourceIndex) -> tuple[str, ...]:
    """Return the directories of the SQLite files whose paths appear in an app's code."""
    found = []
    for string in index.strings(_SQLITE_FILE):
        outer = string.passed_to or string.parent
        whole = outer if outer and (joins_paths(outer) or outer.operator == "+") else string
        found.append(posixpath.dirname(_written_path(whole)))
    return tuple(dict.fromkeys(filter(None, found)))

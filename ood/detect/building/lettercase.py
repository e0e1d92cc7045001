"""Corrects imports that find their file only where case doesn't matter, as on Windows and macOS."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterator, Sequence
from functools import cache, partial

from ood.detect.core.project import Project
from ood.detect.orms.tools import CHARACTERS_MAX, Sources

FILE_CHARACTERS_MAX = 200_000
"""Longer files are bundles or data."""
_RELATIVE = re.compile(
    r"""(\b(?:require|import|from)[ (]{0,3}["'])(\.\.?/[\w./-]{1,200})(?=["'])"""
)
_ENDING = re.compile(r"\.(?:[cm]?[jt]sx?|json|vue)\Z")

Names = Callable[[str], Sequence[str]]


def corrected_imports(project: Project) -> Iterator[tuple[str, str]]:
    """Yield the path and the corrected text of each file that has such imports."""
    names, left = cache(project.names), CHARACTERS_MAX
    for path in Sources(project).named(r"\.(?:[cm]?[jt]sx?|vue|svelte)\Z"):
        text = project.text(path)
        if (left := left - len(text)) < 0:
            return
        if len(text) <= FILE_CHARACTERS_MAX and not text.startswith(
            "#!"
        ):  # it must stay executable
            new = _RELATIVE.sub(partial(_corrected, names, posixpath.dirname(path)), text)
            if new != text:
                yield path, new


def _corrected(names: Names, directory: str, written: re.Match[str]) -> str:
    parts = written[2].split("/")
    for index, part in enumerate(parts):
        if part not in {"", ".", ".."}:
            present = [*names("" if directory == "." else directory)]
            if index == len(parts) - 1:  # the ending may be left out, or be that of the build
                stems = [_ENDING.sub("", name) for name in present if _ENDING.search(name)]
                present += (*stems, *(f"{stem}.js" for stem in stems))
            similar = {name for name in present if name.lower() == part.lower()}
            if part not in similar and len(similar) != 1:
                return written[0]
            parts[index] = part if part in similar else similar.pop()
        directory = posixpath.normpath(posixpath.join(directory, parts[index]))
    return written[1] + "/".join(parts)

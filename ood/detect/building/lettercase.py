"""Corrects imports that find their file only where case doesn't matter, as on Windows and macOS."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterator, Sequence
from functools import cache, partial

from ood.detect.building.browsercode import browser_files, script_of
from ood.detect.core.project import Project

CHARACTERS_MAX = 1_000_000
"""Total length of the corrected files, which are part of the facts."""
_QUOTED_PATH = re.compile(r"""(?<=["'])\.\.?/[\w./-]{1,200}(?=["'])""")
"""Only selects the files to parse."""
_ENDING = re.compile(r"\.(?:[cm]?[jt]sx?|json|vue)\Z")

Names = Callable[[str], Sequence[str]]


def corrected_imports(project: Project) -> Iterator[tuple[str, str]]:
    """Yield the path and corrected text of each file whose imports have the wrong case.

    Scripts with a ``#!`` line are skipped, as are files beyond :data:`CHARACTERS_MAX` in total.
    """
    names, left = cache(project.names), CHARACTERS_MAX
    for file in browser_files(project, nested=True):
        correct, text = partial(_corrected, names, posixpath.dirname(file.path)), file.text
        is_program = text.startswith("#!")  # it must stay executable
        if is_program or all(correct(path) == path for path in _QUOTED_PATH.findall(text)):
            continue
        for specifier, node in script_of(file).imports:
            if specifier.startswith("."):
                text = text.replace(node.text, node.text.replace(specifier, correct(specifier)))
        if text != file.text and (left := left - len(text)) >= 0:
            yield file.place, text


def _corrected(names: Names, directory: str, specifier: str) -> str:
    parts = specifier.split("/")
    for index, part in enumerate(parts):
        if part not in {"", ".", ".."}:
            present = [*names("" if directory == "." else directory)]
            if index == len(parts) - 1:  # the ending may be left out, or be that of the build
                stems = [_ENDING.sub("", name) for name in present if _ENDING.search(name)]
                present += (*stems, *(f"{stem}.js" for stem in stems))
            similar = {name for name in present if name.lower() == part.lower()}
            if part not in similar and len(similar) != 1:
                return specifier
            parts[index] = part if part in similar else similar.pop()
        directory = posixpath.normpath(posixpath.join(directory, parts[index]))
    return "/".join(parts)

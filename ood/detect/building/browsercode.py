"""Reads code that may be embedded in pages and components."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ood.detect.core.project import Project
from ood.detect.source.file import SourceFile
from ood.detect.source.index import index_of

MARKUP = (".vue", ".svelte", ".html")
_NAME = re.compile(r"\.(?:[cm]?[jt]sx?|vue|svelte|html)\Z")
_SCRIPT_TAG = re.compile(r"</?script\b[^>]{0,500}>")


def browser_files(project: Project, *, nested: bool) -> Iterator[SourceFile]:
    """Yield a project's scripts and its HTML, Vue and Svelte files, including static ones.

    :param nested: whether to include subdirectories that have their own package.json.
    """
    index = index_of(project, nested=nested)
    places = (f"{top}/{rest}" for top in ("public", "static", "assets") for rest in ("*", "*/*"))
    static = (path for place in places for path in project.matching(place))
    return map(index.file, filter(_NAME.search, (*index.paths, *static)))


def script_of(file: SourceFile) -> SourceFile:
    """Return the ``<script>`` code of an HTML, Vue or Svelte file; other files unchanged."""
    if not file.path.endswith(MARKUP):
        return file
    return SourceFile(f"{file.path}.ts", "\n".join(_SCRIPT_TAG.split(file.text)[1::2]), file.place)

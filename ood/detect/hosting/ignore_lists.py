"""Finds the files of a site that Vercel or Firebase never published."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator
from contextlib import suppress

from ood.detect.core.project import Project, string_entries
from ood.detect.hosting.published import PublishedFiles
from ood.detect.hosting.rules import tables_in
from ood.model.values.globs import Globs

VERCEL, FIREBASE = ".vercelignore", "firebase.json"


def unpublished_files(project: Project, site: PublishedFiles) -> set[str]:
    """Return the paths of the files that a host left out, or hid behind a redirect."""
    root = posixpath.relpath(site.project.directory or ".", project.directory or ".")
    found: set[str] = set()
    if site.is_project:  # otherwise the list is about a build's input, and may name its output
        lines = map(str.strip, project.text(VERCEL).splitlines())
        found |= _matching(site, (line for line in lines if line and not line.startswith("#")))
    # Firebase's usual "**/.*" would also hide /.well-known, which the site may need now.
    found |= _matching(site, _firebase_globs(project, root))
    return {path for path in found if not path.startswith("/.well-known/")}


def _firebase_globs(project: Project, root: str) -> Iterator[str]:
    hosting = project.settings(FIREBASE).get("hosting")
    for table in tables_in(hosting if isinstance(hosting, list) else [hosting]):
        if posixpath.normpath(string_entries(table).get("public", "")) != root:
            continue
        ignored = table.get("ignore")
        yield from map(str, ignored if isinstance(ignored, list) else ())
        for redirect in map(string_entries, tables_in(table.get("redirects"))):
            source = redirect.get("source", "").lstrip("/")
            # There, a redirect wins over a file. A plain name of a directory hides none.
            if "*" in source or project.has(posixpath.join(root, source)):
                yield f"/{source}"


def _matching(site: PublishedFiles, globs: Iterable[str]) -> set[str]:
    """Apply patterns in turn, as git does: one that begins with ``!`` takes files back."""
    found: set[str] = set()
    for glob in globs:
        with suppress(ValueError):  # it matches nothing for the host either
            pattern = Globs([glob.removeprefix("!")])
            paths = {path for path in site.served if pattern.cover(path[1:])}
            found = found - paths if glob.startswith("!") else found | paths
    return found

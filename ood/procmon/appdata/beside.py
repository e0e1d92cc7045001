"""Tracks files that an app writes inside its release but outside its own directory.

A package in a monorepo may do this. The ``shared`` setting only covers paths within the app's
directory, so these files are recorded separately.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path

from ood.common.atomic import replace_file
from ood.model.written import Written
from ood.procmon.appdata.tree import Tree
from ood.procmon.core.written import Files, written

UP = "../"
"""Prefix in a manifest of files outside the app's own directory.

The prefix alone is an entry, too, if the manifest covers such files: there may be none, and older
versions of ood did not record them.
"""
DIRECTORY = ".beside"
"""Directory in the app's data directory that holds these files."""


def files_beside(release: Tree, directory: str) -> Files:
    """Return the files of a whole release except those in the app's directory."""
    if not directory:
        return {}
    found = release.files()
    return {
        path: version for path, version in found.items() if not path.startswith(f"{directory}/")
    }


def written_beside(manifest: Files | None, release: Tree, directory: str) -> Written:
    """Return files written outside ``directory`` since the manifest, if it covers such files."""
    before = {
        path.removeprefix(UP): version for path, version in (manifest or {}).items() if UP in path
    }
    return written(before, files_beside(release, directory)) if before else Written()


class KeptPaths:
    """The paths that an app has written to, relative to the root of its releases.

    :param file: where they are recorded.
    """

    def __init__(self, file: Path) -> None:
        self._file = file

    def with_new(self, paths: Iterable[str]) -> tuple[str, ...]:
        """Record additional paths; return all recorded paths."""
        recorded = self._read()
        kept = tuple(dict.fromkeys((*recorded, *paths)))
        if kept != recorded:
            replace_file(self._file, json.dumps(kept).encode())
        return kept

    def _read(self) -> tuple[str, ...]:
        try:
            return tuple(json.loads(self._file.read_bytes()))  # noqa: TID251 - ood's own record
        except (OSError, ValueError):
            return ()

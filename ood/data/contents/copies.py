"""Copies of sites on this machine, created before an update or a replacement changes their data."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from threading import Event

from ood.common.clock import name_after, wall_time
from ood.common.removal import remove_tree
from ood.data.contents.saved import SavedDirectory
from ood.errors import NotFoundError, OodError
from ood.model.release import KeptCopy

COPIES_KEPT = 5
"""Copies of a site to keep: as many as releases. Unchanged files take no additional space."""
COPIES_KEPT_FULL = 1
"""Copies to keep if another one needs the space."""


class Copies:
    """:ivar directory: contains the copies by site and time.
    :param interrupt: set to interrupt removals, which :meth:`prune` continues later.
    """

    def __init__(self, directory: Path, interrupt: Event) -> None:
        self.directory = directory
        self._interrupt = interrupt

    def listed(self, app: str) -> list[KeptCopy]:
        """Return the complete copies of a site, newest first."""
        return list(self._listed(app))

    def _listed(self, app: str) -> Iterator[KeptCopy]:
        for path in self._paths(app):
            with suppress(OodError):
                site = SavedDirectory(path).site()
                yield KeptCopy(
                    name=path.name,
                    time=site.time,
                    release=site.release,
                    size=site.size,
                    outside=site.outside,
                )

    def find(self, app: str, name: str) -> Path:
        """Return the path of a copy.

        :raises NotFoundError: there is none with that name.
        """
        if name not in {copy.name for copy in self._listed(app)}:
            raise NotFoundError(f"{app} has no copy {name}", "see: ood rollback --help")
        return self.directory / app / name

    def _paths(self, app: str) -> list[Path]:
        return sorted((self.directory / app).glob("[!.]*"), reverse=True)

    def new(self, app: str) -> Path:
        """Create the directory for another copy."""
        names = (path.name for path in self._paths(app))
        path = self.directory / app / name_after(names, wall_time(), "%Y%m%d-%H%M%S-%f")
        self.directory.mkdir(exist_ok=True, mode=0o700)
        path.parent.mkdir(exist_ok=True, mode=0o700)
        path.mkdir(mode=0o700)
        return path

    def prune(self, app: str, kept: int = COPIES_KEPT) -> None:
        """Remove incomplete copies, and all but the newest ones; blocks on the disk."""
        newest = {copy.name for copy in self.listed(app)[:kept]}
        for path in self._paths(app):
            if path.name not in newest:
                self.remove(path)

    def remove(self, path: Path) -> None:
        """Remove a copy, starting with the file that marks it as complete."""
        (path / "site.json").unlink(missing_ok=True)
        remove_tree(path, self._interrupt)

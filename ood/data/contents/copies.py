"""Copies of sites on this machine, from before a command changed their data.

==============================  ===============================================
``copies/APP/NAME/``            a saved site, with its label in ``copy.json``
``copies/APP/.draft/``          files copied ahead, while the site still runs
``copies/APP/.former.json``     the last settings of a deleted or moved site
``copies/APP/.uncopied``        a migration has failed without a copy
==============================  ===============================================
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from shlex import quote
from threading import Event

import msgspec

from ood.common.atomic import replace_file
from ood.common.clock import name_after, wall_time
from ood.common.userfiles import remove_tree
from ood.data.contents.saved import SavedDirectory
from ood.data.core.copies import retained
from ood.errors import NotFoundError, OodError
from ood.model.copies import UPDATE, KeptCopy, Occasion
from ood.model.document import App, to_plain
from ood.model.schema.checks import parse_document
from ood.text.jsontext import parse_json

LABEL, DRAFT, FORMER, UNCOPIED = "copy.json", ".draft", ".former.json", ".uncopied"


class _Label(msgspec.Struct, frozen=True):
    """See :class:`KeptCopy`. The first release with copies wrote no labels."""

    order: str
    reason: str = ""
    kind: str = UPDATE


class Copies:
    """:ivar directory: contains the copies by site and name.
    :param interrupt: set to interrupt removals, which :meth:`prune` continues later.
    """

    def __init__(self, directory: Path, interrupt: Event) -> None:
        self.directory = directory
        self._interrupt = interrupt
        self._last_name = ""

    def next_name(self) -> str:
        """Return a name that sorts after those of all copies of all sites."""
        names = (self._last_name, *(path.name for path in self.directory.glob("[!.]*/[!.]*")))
        self._last_name = name_after(names, wall_time(), "%Y%m%d-%H%M%S-%f")
        return self._last_name

    def listed(self, app: str) -> list[KeptCopy]:
        """Return the complete copies of a site, newest first."""
        found = []
        for path in self._paths(app):
            with suppress(OodError):
                found.append(self.described(path))
        return sorted(found, key=lambda copy: copy.order, reverse=True)

    @staticmethod
    def described(path: Path) -> KeptCopy:
        """:raises OodError: the copy is incomplete."""
        site, label = SavedDirectory(path).site(), _label(path)
        return KeptCopy(
            name=path.name,
            time=site.time,
            release=site.release,
            size=site.size,
            outside=site.outside,
            reason=label.reason,
            kind=label.kind,
            order=label.order,
            apps=(path.parent.name,),
            partial=site.partial,
            gaps=site.gaps,
            doubtful=(path / UNCOPIED).exists(),
        )

    def find(self, app: str, name: str) -> Path:
        """Return the path of a copy.

        :raises NotFoundError: there is none with that name.
        """
        if name not in {copy.name for copy in self.listed(app)}:
            hint = f"to list its copies: ood copies {quote(app)}"
            raise NotFoundError(f"{app} has no copy {name}", hint)
        return self.directory / app / name

    def _paths(self, app: str) -> list[Path]:
        return list((self.directory / app).glob("[!.]*"))

    def _of(self, app: str) -> Path:
        self.directory.mkdir(exist_ok=True, mode=0o700)
        (self.directory / app).mkdir(exist_ok=True, mode=0o700)
        return self.directory / app

    def new(self, app: str, occasion: Occasion) -> SavedDirectory:
        """Create the directory for another copy."""
        path = self._of(app) / occasion.name
        if path.exists():  # a move makes two
            path = path.with_name(self.next_name())
        path.mkdir(mode=0o700)
        return SavedDirectory(path)

    def label(self, path: Path, occasion: Occasion) -> None:
        """Record why a copy was made, or how that command has ended."""
        is_new = not (path / LABEL).exists()
        order = self.next_name() if is_new else _label(path).order
        label = _Label(order, occasion.reason, occasion.kind)
        replace_file(path / LABEL, msgspec.json.encode(label))
        if is_new and (path.parent / UNCOPIED).exists():
            (path.parent / UNCOPIED).rename(path / UNCOPIED)

    def doubt_next(self, app: str) -> None:
        """Mark a site's next copy as doubtful, with an empty file, since the disk may be full."""
        (self._of(app) / UNCOPIED).touch()

    def draft(self, app: str) -> SavedDirectory:
        """Return the empty place for files that are copied ahead; blocks on the disk."""
        self.remove(self._of(app) / DRAFT)
        return SavedDirectory(self.directory / app / DRAFT)

    def newest_files(self, app: str) -> SavedDirectory | None:
        """Return the newest copy whose unchanged files another one can share."""
        whole = (copy.name for copy in self.listed(app) if not copy.partial)
        name = next(whole, None)
        return None if name is None else SavedDirectory(self.directory / app / name)

    def prune(self, app: str, *, disk_is_full: bool = False) -> None:
        """Remove incomplete and expired copies; blocks on the disk."""
        copies = self.listed(app)
        kept = retained(copies, disk_is_full=disk_is_full)
        expired = {copy.name for copy in copies} - kept
        for path in self._paths(app):
            # One that can't be read now may be of a newer ood, or readable again later.
            if path.name in expired or not os.path.lexists(path / "site.json"):
                self.remove(path)
        self.remove(self.directory / app / DRAFT)

    def purge(self, app: str) -> None:
        """Remove all that is kept of a site; blocks on the disk."""
        for path in self._paths(app):
            self.remove(path)
        self.remove(self.directory / app)

    def remove(self, path: Path) -> None:
        """Remove a copy, starting with the file that marks it as complete."""
        (path / "site.json").unlink(missing_ok=True)
        if path.exists():
            remove_tree(path, self._interrupt)

    def remember(self, name: str, app: App) -> None:
        """Record the settings of a site that goes while its data stays."""
        replace_file(self._of(name) / FORMER, msgspec.json.encode(to_plain(app)))

    def former(self, name: str) -> App | None:
        """Return the last known settings of a site that was deleted or has moved away."""
        with suppress(OSError, ValueError, OodError):
            plain = parse_json((self.directory / name / FORMER).read_bytes())
            return parse_document({"apps": {name: plain}}).app(name)
        newest = self.newest_files(name)
        with suppress(OSError, OodError):
            return None if newest is None else newest.app(name)
        return None


def _label(path: Path) -> _Label:
    try:
        return msgspec.json.decode((path / LABEL).read_bytes(), type=_Label)  # noqa: TID251 - ood's own record
    except (OSError, msgspec.DecodeError):
        return _Label(path.name)

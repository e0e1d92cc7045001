"""Completes the snapshot that undoes a replacement, once the app runs again.

The switch has only set the previous files and databases aside. They are removed when the snapshot
is complete, or has been deleted, and never before. Until then it is *pending*: on disk it is
partial, with a gap, and keeps the journal of its replacement. Every step can be repeated.
"""

from __future__ import annotations

import os
import shutil
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from ood.common.progress import metered
from ood.data.contents import treejobs
from ood.data.contents.directories import ReplaceableDirectory, discard_staging
from ood.data.contents.interruption import Interruption
from ood.data.contents.journal import Journals, Replacement
from ood.data.contents.loads import Loads, undumped_note
from ood.data.contents.saved import SavedDirectory, SavedSite
from ood.data.contents.saving import Saver
from ood.data.contents.snapshot_store import Copies
from ood.data.inventory import RELEASE, Inventory
from ood.errors import OodError
from ood.interfaces.data import IRetainingEngine
from ood.model.copies import Gap, KeptCopy
from ood.model.data.dumps import DumpOptions
from ood.model.logins import Login

PENDING = "the replaced data, which is set aside until this snapshot is complete"
"""The gap of a pending snapshot. This text is stored and compared, so it must not change."""
DUMPING = DumpOptions(compressed=True)
DUMP_ATTEMPTS = 2
"""A dump that fails once may have lost its connection; twice, and the database is damaged."""


def undumped_gap(name: str, login: Login, error: OodError) -> Gap:
    return Gap(app=name, text=f"the database {login.database} couldn't be dumped: {error.message}")


def as_listed(copy: KeptCopy, work: Replacement | None) -> KeptCopy:
    """Describe a pending snapshot by what it will have, because a rollback completes it first."""
    gaps = tuple(gap for gap in copy.gaps if gap.text != PENDING)
    if work is None or Path(work.copy).name != copy.name or gaps == copy.gaps:
        return copy
    return replace(copy, in_progress=True, partial=not work.trees, gaps=gaps)


@dataclass(frozen=True)
class UndoSnapshots:
    """:ivar pending: the journals of the replacements whose previous data is still set aside."""

    saver: Saver
    copies: Copies
    pending: Journals
    interrupt: Interruption

    async def complete(self, name: str, work: Replacement) -> list[str]:
        """Complete a snapshot, and remove what was set aside; return what the user has to know."""
        copy, notes = SavedDirectory(Path(work.copy)), []
        site = None if _is_deleted(copy) else copy.site()
        if site is not None and site != _settled(site):
            with self.copies.using(copy.path), metered("saving the old data"):
                site = await self.copies.with_room(lambda: self._fill(name, work, copy))
        with metered("removing the old data"):
            for login in self._logins(name, work):
                notes += await self._drop(login, work.retained[login.engine], site)
            if await self.saver.in_thread(discard_staging, work.directories, self.interrupt):
                self.pending.remove(name)
        return notes

    async def cancel(self, name: str, work: Replacement) -> None:
        """Reduce the snapshot of a failed replacement to the databases that it has overwritten."""
        if not work.copy or work.trees is None:
            return
        copy = SavedDirectory(Path(work.copy))
        if not work.overwritten or _is_deleted(copy):
            await self.saver.in_thread(self.copies.remove, copy.path)
            return
        for tree in filter(Path.exists, map(copy.tree, work.trees)):
            await self.saver.in_thread(treejobs.remove, tree, self.interrupt)
        copy.write(_settled(copy.site()), copy.app(name))

    def releases(self, name: str) -> list[str]:
        """Return the release that an app's pending snapshot still needs, if any."""
        work = self.pending.read(name)
        path = None if work is None else (work.trees or {}).get(RELEASE)
        return [os.path.basename(path)] if path else []

    def _logins(self, name: str, work: Replacement) -> list[Login]:
        logins = map(Loads(self.saver.databases, name).login, work.retained)
        return [login for login in logins if login is not None and not login.external]

    def _engine(self, login: Login) -> IRetainingEngine:
        return IRetainingEngine(self.saver.databases.engine_of(login))

    async def _fill(self, name: str, work: Replacement, copy: SavedDirectory) -> SavedSite:
        site, logins = _settled(copy.site()), self._logins(name, work)
        await self.saver.in_thread(_remove_unrecorded_dumps, copy, len(work.retained))
        site = await self._with_trees(site, work, copy)
        for login in logins:
            site = await self._with_dump(site, login, work.retained[login.engine], copy)
        for engine in work.retained.keys() - {login.engine for login in logins}:
            site = site.with_failure(Gap(app=name, text=f"its {engine} database was removed"))
        await self.saver.complete(copy, site, copy.app(name))
        return site

    async def _with_trees(
        self, site: SavedSite, work: Replacement, copy: SavedDirectory
    ) -> SavedSite:
        name, app, trees = site.name, copy.app(site.name), dict(work.trees or {})
        if not trees:
            return site
        whole = Inventory(trees={**trees}, databases=())
        if RELEASE in trees and not os.path.lexists(trees[RELEASE]):
            del trees[RELEASE]  # the files that were copied ahead remain
            text = f"the last changes in its release {site.release}, which was removed"
            site = site.with_failure(Gap(app=name, text=text))
        with ExitStack() as stack:
            aside = {
                tree: stack.enter_context(stack.enter_context(ReplaceableDirectory(path)).aside())
                for tree, path in trees.items()
                if path in work.directories
            }
            await self.saver.write_trees(
                name,
                app,
                Inventory(trees=trees, databases=()),
                copy,
                earlier=self.copies.newest_files(name),
                interrupt=self.interrupt,
                aside=aside,
            )
        described = await self.saver.described(name, app, whole, copy, site.gaps)
        return replace(
            described,
            time=site.time,
            databases=site.databases,
            borrowed=site.borrowed,
            lenders=site.lenders,
            gaps=tuple(dict.fromkeys(described.gaps)),
            failures=site.failures,
            excluded=site.excluded,
            exclusions=site.exclusions,
            format=site.format,
        )

    async def _with_dump(
        self, site: SavedSite, login: Login, kept: str, copy: SavedDirectory
    ) -> SavedSite:
        """Add the dump of a retained database under the live one's name, or a gap."""
        old, dumped = await self._engine(login).retained(login, kept), site
        for _ in range(DUMP_ATTEMPTS):
            dumped = await self.saver.with_dump(
                site,
                old,
                copy,
                interrupt=self.interrupt,
                undumped=lambda _, error: undumped_gap(site.name, login, error),
                options=DUMPING,
            )
            if dumped.failures == site.failures:
                return _renamed(dumped, kept, login.database)
            await self._engine(login).retained(login, kept)  # a server that is down is no damage
        return dumped

    async def _drop(self, login: Login, kept: str, site: SavedSite | None) -> list[str]:
        """Drop a retained database unless the snapshot lacks it; return notes."""
        engine = self._engine(login)
        dumps = [dump for dump in (site.databases if site else ()) if dump.engine == login.engine]
        if site is not None and not dumps:
            return [undumped_note(login, kept)]
        notes = [note for dump in dumps for note in dump.remarks()]
        try:
            await engine.drop_retained(login, kept)
        except OodError as error:
            await engine.retained(login, kept)  # if the server is down, try again later
            notes.append(f"the unused database {kept} can't be dropped: {error.message}")
        return notes


def _is_deleted(copy: SavedDirectory) -> bool:
    try:
        (copy.path / "site.json").lstat()
    except FileNotFoundError:  # any other error must not cost the data
        return True
    return False


def _settled(site: SavedSite) -> SavedSite:
    return replace(site, gaps=tuple(gap for gap in site.gaps if gap.text != PENDING))


def _remove_unrecorded_dumps(copy: SavedDirectory, count: int) -> None:
    first = len(copy.site().databases)
    for number in range(first, first + count):
        with suppress(FileNotFoundError):
            shutil.rmtree(copy.dump(number))


def _renamed(site: SavedSite, old: str, new: str) -> SavedSite:
    """Give the last database of a saved app another name, also in messages."""
    *others, last = site.databases
    last = replace(last, name=new, omitted=tuple(text.replace(old, new) for text in last.omitted))
    gaps = tuple(replace(gap, text=gap.text.replace(old, new)) for gap in site.gaps)
    return replace(site, databases=(*others, last), gaps=gaps)

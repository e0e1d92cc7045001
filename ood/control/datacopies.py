"""The copies of a site with its parts: made before updates, listed, and restored."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from shlex import quote

from msgspec.structs import replace

from ood.control.interruptions import Note
from ood.data.core.copies import before_failures, before_last_update, fuller_retry
from ood.errors import NotFoundError, OodError
from ood.interfaces import IStore
from ood.interfaces.data import ISiteCopies
from ood.model.copies import (
    FAILED,
    UNSTARTED,
    UPDATE,
    KeptCopy,
    Occasion,
    Replaced,
    rollback_command,
)
from ood.model.document import App
from ood.model.tables import has_own_tables, listed


class DataCopies:
    """:param copies: None disables copies."""

    def __init__(self, store: IStore, copies: ISiteCopies | None) -> None:
        self._store = store
        self.copies = copies

    def _by_name(self, site: str) -> dict[str, dict[str, KeptCopy]]:
        """Return the copies of a site and its parts by name, and then by app."""
        found: dict[str, dict[str, KeptCopy]] = {}
        if self.copies is None:
            return found
        own = self.copies.copies(site)
        for app in (site, *self._store.document.parts(site)):
            for copy in own if app == site else self.copies.copies(app):
                found.setdefault(_shared_name(copy, own), {}).setdefault(app, copy)
        return found

    def listed(self, site: str) -> list[KeptCopy]:
        """Return a site's copies with its parts', newest first, marking the default one."""
        document, by_name = self._store.document, self._by_name(site)
        release = document.app(site).release or ""
        merged = [_merged(site, release, name, by_app) for name, by_app in by_name.items()]
        merged.sort(key=lambda copy: copy.order, reverse=True)

        def is_past(copy: KeptCopy) -> bool:
            by_app = by_name[copy.name].items()
            return all(kept.release <= (document.apps[app].release or "") for app, kept in by_app)

        default = before_last_update(merged, is_past)
        retries = (fuller_retry(merged, copy) for copy in merged)
        return [
            replace(copy, previous=copy is default, fuller=retry.name if retry else "")
            for copy, retry in zip(merged, retries, strict=True)
        ]

    def contents(self, site: str, name: str) -> list[tuple[str, str]]:
        """Return the apps that a site's copy contains, each with the name of its own copy.

        :raises NotFoundError: there is no such copy.
        """
        by_app = self._by_name(site).get(name)
        if by_app is None:
            hint = f"to list its copies: ood copies {quote(site)}"
            raise NotFoundError(f"{site} has no copy {name}", hint)
        return [(app, copy.name) for app, copy in by_app.items()]

    async def take_back(self, site: str, name: str, *, overwrite: bool) -> Replaced:
        """Restore a copy.

        :raises OodError: there is no such copy, or the attempt failed.
        """
        contents = self.contents(site, name)
        assert self.copies is not None, "it has copies"
        return await self.copies.take_back(site, contents, overwrite=overwrite)

    async def before(self, reason: str, name: str, note: Callable[[str], None]) -> Occasion | None:
        """Copy an app's data; :meth:`conclude` must follow.

        :raises OodError: no copy can be made.
        """
        if self.copies is None:
            return None
        occasion = self.copies.occasion(reason, apps=(name,))
        for gap in (await self.copies.keep(name, occasion, whole=False)).gaps:
            note(f"not in the copy of its data: {gap.text}")
        return occasion

    async def conclude(self, name: str, copy: Occasion, *, is_needed: bool) -> None:
        assert self.copies is not None, "it has made the copy"
        await (
            self.copies.conclude(name, copy) if is_needed else self.copies.forget(name, copy.name)
        )

    async def fallen(self, name: str, copy: Occasion) -> list[str]:
        """Describe the tables in SQLite that have fewer rows than in a copy."""
        assert self.copies is not None, "it has made the copy"
        with suppress(OodError):
            return [
                f"{table} (from {before} to {after})"
                for table, (before, after) in (await self.copies.fallen(name, copy.name)).items()
                if has_own_tables([table]) and not table.startswith("sqlite_")
            ]
        return []

    async def resumed(self, name: str) -> None:
        """Wait until no replacement of its data keeps an app paused."""
        if self.copies is not None:
            await self.copies.resumed(name)

    def remember(self, name: str, app: App) -> None:
        if self.copies is not None:
            self.copies.remember(name, app)

    async def purge(self, name: str) -> None:
        """Remove all copies of a site that was deleted."""
        if self.copies is not None:
            await self.copies.purge(name)


def _shared_name(copy: KeptCopy, of_site: Sequence[KeptCopy]) -> str:
    """Return the name of the site's copy that a part's belongs to.

    Copies without a reason are from when each had a name of its own; a part's was made first.
    """
    later = [other.name for other in of_site if not other.reason and other.name >= copy.name]
    return copy.name if copy.reason or not later else later[-1]


def _merged(site: str, release: str, name: str, by_app: dict[str, KeptCopy]) -> KeptCopy:
    """:param release: the site's current release, which stays if only parts were copied."""
    copies = list(by_app.values())
    return replace(
        copies[0],
        name=name,
        release=by_app[site].release if site in by_app else release,
        size=sum(copy.size for copy in copies),
        outside=tuple(path for copy in copies for path in copy.outside),
        apps=tuple(by_app),
        partial=all(copy.partial for copy in copies),
        gaps=tuple(gap for copy in copies for gap in copy.gaps),
        doubtful=any(copy.doubtful for copy in copies),
    )


class UpdateCopy:
    """The copy that one update keeps of a site and its parts, all at the same time.

    :param apps: the site, then its parts; empty if no copy is wanted.
    :param note: called with messages for the user.
    :ivar record: records the update's progress, in case it is interrupted.
    """

    def __init__(
        self, copies: DataCopies, apps: Sequence[str], note: Callable[[str], None], record: Note
    ) -> None:
        self.record = record
        self._listed, self._fallen = copies.listed, copies.fallen
        self._copies = copies.copies if apps else None
        self._apps = apps
        self._note = note
        # Until its end is known, as after a power failure, the update counts as failed.
        self._occasion = (
            None
            if self._copies is None
            else self._copies.occasion("the unfinished update", apps=apps, kind=FAILED)
        )
        self._kept: list[str] | None = None
        self._migrated = False

    async def keep(self) -> None:
        """Create the copy, once. Failures are only reported: a full disk must not block updates."""
        if self._copies is None or self._occasion is None or self._kept is not None:
            return
        self._kept = []
        for app in self._apps:
            whose = "its data" if app == self._apps[0] else f"the data of {app}"
            try:
                copy = await self._copies.keep(app, self._occasion, whole=False)
            except OodError as error:
                self._note(f"no copy of {whose} from before the update is kept: {error.message}")
                continue
            self._kept.append(app)
            self.record(copied=True)
            for gap in copy.gaps:
                hint = f" ({gap.hint})" if gap.hint else ""
                self._note(f"not in the copy of {whose}: {gap.text}{hint}")

    async def before_migration(self) -> None:
        """Create the copy before the data changes."""
        await self.keep()
        self._migrated = True
        self.record(migrated=True)

    def way_back(self, app: str) -> str:
        """Say how to get back what a migration has removed, even after further updates."""
        if self._occasion is None or app not in (self._kept or ()):
            return "no copy has the earlier data; a backup may have it: ood backup list"
        command = rollback_command(self._apps[0], self._occasion.name)
        return f"if that wasn't intended, get the earlier data back: {command}"

    async def succeeded(self) -> None:
        await self._warn_of_fallen()
        await self._conclude(UPDATE, "the update")

    async def _warn_of_fallen(self) -> None:
        """Name the tables in SQLite that have lost rows, by a release command or a start."""
        if self._copies is None or self._occasion is None:
            return
        for app in self._kept or ():
            if tables := await self._fallen(app, self._occasion):
                loss = "during the update, the number of rows has fallen in"
                self._note(f"warning: {loss} {listed(tables)}")
                self._note(self.way_back(app))

    async def failed(self) -> None:
        """Say how to get the data back, which the new code may have changed."""
        await self._warn_of_fallen()
        kind = FAILED if self._migrated else UNSTARTED
        await self._conclude(kind, "the failed update")
        if self._copies is None or self._kept is None or self._occasion is None:
            return
        if self._migrated:
            for app in (app for app in self._apps if app not in self._kept):
                self._copies.doubt_next(app)
                self._note(
                    f"the update may have changed the data of {app}, and no copy has the "
                    "previous data; a backup may have it: ood backup list"
                )
        site, name = self._apps[0], self._occasion.name
        copies = self._listed(site)
        own = next((copy for copy in copies if copy.name == name), None)
        if own is None:
            return
        first = before_failures(copies, own)
        actor = "the update" if self._migrated else "the new release"
        what = "the data from before the first failed update"
        if first.doubtful:
            what = "the data as an earlier failed update without a copy has left it"
        elif first is own:
            what = "the previous data"
        command = rollback_command(site, first.name)
        self._note(f"{actor} may have changed its data; to restore {what}: {command}")
        if first.fuller:
            command = rollback_command(site, first.fuller)
            self._note(f"that copy is incomplete; for the first one that has more: {command}")
        for part in self._apps[1:]:
            earlier = self._listed(part)
            same = next((copy for copy in earlier if copy.name == name), None)
            if same is not None and (oldest := before_failures(earlier, same)).name < first.name:
                command = rollback_command(part, oldest.name)
                self._note(f"an update of {part} had failed before; to undo that next: {command}")

    async def _conclude(self, kind: str, reason: str) -> None:
        if self._copies is not None and self._occasion is not None:
            for app in self._kept or ():
                with suppress(OodError):  # it stays labelled as unfinished
                    await self._copies.conclude(
                        app, replace(self._occasion, kind=kind, reason=reason)
                    )

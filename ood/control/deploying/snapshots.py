"""Takes, lists and restores the snapshots of an app and its components."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from shlex import quote

from msgspec.structs import replace

from ood.common.reporting import reported
from ood.data.core.snapshot_retention import before_last_update, fuller_retry
from ood.errors import NotFoundError
from ood.interfaces import IStore
from ood.interfaces.data import ISiteCopies
from ood.model.copies import KeptCopy, Occasion, Replaced
from ood.model.document import App

NO_SNAPSHOT = "no snapshot has the previous data; a backup may have it: ood backup list"


class DataCopies:
    """:param copies: None disables snapshots."""

    def __init__(self, store: IStore, copies: ISiteCopies | None) -> None:
        self._store = store
        self.copies = copies

    def is_switching(self, name: str) -> bool:
        """Whether this server is switching an app to a restored release and data."""
        return self.copies is not None and self.copies.is_switching(name)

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
            hint = f"to list its snapshots: ood snapshots {quote(site)}"
            raise NotFoundError(f"{site} has no snapshot {name}", hint)
        return [(app, copy.name) for app, copy in by_app.items()]

    async def take_back(self, site: str, name: str, *, overwrite: bool) -> Replaced:
        """Restore a copy.

        :raises OodError: there is no such copy, or the attempt failed.
        """
        contents = self.contents(site, name)
        assert self.copies is not None, "it has copies"
        return await self.copies.take_back(site, contents, overwrite=overwrite)

    async def keep(
        self, name: str, occasion: Occasion, note: Callable[[str], None], *, wait: bool = True
    ) -> KeptCopy:
        """Take a snapshot, and say what it lacks; :meth:`conclude` must follow.

        :raises OodError: there is no snapshot.
        """
        assert self.copies is not None, "it has made the occasion"
        copy = await self.copies.keep(name, occasion, whole=False, wait=wait)
        for gap in copy.gaps:
            hint = f" ({gap.hint})" if gap.hint else ""
            note(f"not in the snapshot of {name}: {gap.text}{hint}")
        return copy

    async def conclude(
        self, name: str, occasion: Occasion, note: Callable[[str], None], *, is_needed: bool = True
    ) -> None:
        assert self.copies is not None, "it has taken the snapshot"
        with reported(f"can't clean up the snapshots of {name}", note):
            if is_needed:
                await self.copies.conclude(name, occasion)
            else:
                await self.copies.forget(name, occasion.name)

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
        failures=tuple(gap for copy in copies for gap in copy.failures),
        excluded=tuple(dict.fromkeys(path for copy in copies for path in copy.excluded)),
        in_progress=any(copy.in_progress for copy in copies),
        has_losses=any(copy.has_losses for copy in copies),
        doubtful=any(copy.doubtful for copy in copies),
    )


def caveat(copy: KeptCopy) -> str:
    """Say why a snapshot may not bring all data back; empty if it is complete."""
    if copy.in_progress:
        return "that snapshot isn't complete yet: its database is still being dumped"
    if copy.failures:
        return f"that snapshot is incomplete: {copy.failures[0].text}"
    return f"that snapshot leaves out {', '.join(copy.excluded)}" if copy.excluded else ""

"""Deployments and rollbacks of sites that consist of several apps from one source."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from ood.common.background import to_the_end
from ood.control.datacopies import DataCopies
from ood.control.deployments import Deployments, Told, of_part
from ood.errors import OodError
from ood.interfaces import IStore
from ood.model.release import Order


class SiteParts:
    def __init__(self, store: IStore, deployments: Deployments, copies: DataCopies) -> None:
        self._store = store
        self._deployments = deployments
        self._copies = copies

    def _of_same_source(self, name: str) -> list[str]:
        document = self._store.document
        source = document.app(name).source
        parts = document.parts(name) if source is not None else ()
        return [one for one in parts if document.apps[one].source == source]

    async def deploy(self, name: str, order: Order, told: Told) -> None:
        """Deploy a site after its parts; if that fails, these go back to their releases."""
        before: dict[str, str | None] = {}
        part_order = Order(source=order.source, ref=order.ref, if_new=order.if_new)
        try:
            for part in self._of_same_source(name):
                before[part] = self._store.document.app(part).release
                await self._deployments.deploy(part, part_order, of_part(part, told))
            await self._deployments.deploy(name, order, told)
        except BaseException:
            await to_the_end(self._return_to(before))
            raise

    async def _return_to(self, releases: Mapping[str, str | None]) -> None:
        for part, release in releases.items():
            if self._store.document.app(part).release != release:
                with suppress(OodError):  # the first failure is the one to tell
                    await self._deployments.undo(part, release)

    async def rollback(self, name: str, release: str | None, copy: str | None) -> None:
        """Return to an earlier release, with the parts as they were then."""
        await self._deployments.rollback(name, release, copy)
        now = next((one.time for one in self._deployments.listed(name) if one.current), "")
        for part in self._of_same_source(name):
            if copy is not None:
                copies = (one.name for one in self._copies.listed(part) if one.name <= copy)
                if (earlier := next(copies, None)) is not None:
                    await self._deployments.rollback(part, None, earlier)
                continue
            # Each update deploys the parts first.
            releases = (one.name for one in self._deployments.listed(part) if one.time <= now)
            wanted = next(releases, None)
            if wanted not in {None, self._store.document.app(part).release}:
                await self._deployments.rollback(part, wanted, None)

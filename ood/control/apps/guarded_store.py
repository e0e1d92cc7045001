"""Refuses every change that would expose an app to strangers, whichever command makes it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from zope.interface import implementer

from ood.common.background import deferred
from ood.control.apps.exposure import (
    Opening,
    check_opening,
    check_sole_protector,
    new_sole_protectors,
    openings,
)
from ood.control.dependencies import Dependencies
from ood.control.verification.auth_probe import AuthProbe
from ood.interfaces import IStore
from ood.model.document import Document
from ood.recipes.exposure import check_stays_protected


@dataclass(frozen=True)
class Forced:
    """A change for ``ood publish --force``: the app needn't be known to be safe."""

    change: Callable[[Document], Document]

    def __call__(self, document: Document) -> Document:
        return self.change(document)


class _UncheckedError(Exception):
    """Abandons a commit, so that the store isn't locked while an app or a server is asked."""

    def __init__(self, opening: Opening | AuthProbe) -> None:
        self.opening = opening


@implementer(IStore)
class GuardedStore:
    """Wraps the store, and checks each change before it is committed.

    :param deps: returns the commands' dependencies, which are created after the store.
    :ivar checks: further checks, each called with the present and the wanted document.
    """

    def __init__(self, store: IStore, deps: Callable[[], Dependencies]) -> None:
        self._store, self._deps = store, deps
        self.checks: list[Callable[[Document, Document], None]] = []

    @property
    def document(self) -> Document:
        return self._store.document

    @property
    def unsaved(self) -> bool:
        return self._store.unsaved

    def subscribe(self, callback: Callable[[Document], None]) -> Callable[[], None]:
        return self._store.subscribe(callback)

    @deferred
    async def update(
        self, change: Callable[[Document], Document], *, must_last: bool = True
    ) -> Document:
        force, checked = isinstance(change, Forced), list[Opening | AuthProbe]()

        def guarded(before: Document) -> Document:
            after = change(before)
            for check in self.checks:
                check(before, after)
            if not force:
                check_stays_protected(before, after)
            for opening in openings(before, after):
                if opening not in checked and (opening.published or not force):
                    raise _UncheckedError(opening)
            for probe in new_sole_protectors(before, after):
                if probe not in checked and not force:
                    raise _UncheckedError(probe)
            return after

        while True:
            try:
                return await self._store.update(guarded, must_last=must_last)
            except _UncheckedError as unchecked:
                opening = unchecked.opening
            if isinstance(opening, Opening):
                await check_opening(self._deps(), opening, force=force)
            else:
                await check_sole_protector(self._deps(), opening)
            checked.append(opening)

"""Gives an app the access rules of every release that may answer for it.

During a switch these are the old and the new one, and those of the app's components.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress

from ood.common.reporting import append_error_to
from ood.control.dependencies import Dependencies
from ood.control.deploying.release_records import release_record
from ood.control.machines import Machines
from ood.control.settings.provenance import (
    as_before_switch,
    configure_for_release,
    with_access_rules_of,
)
from ood.errors import (
    InvalidError,
    NotFoundError,
)
from ood.model.access.changes import opened_access_warnings
from ood.model.access.closed_paths import with_closed_paths_of
from ood.model.deployment.release import (
    Release,
)
from ood.model.document import App, Document


class ReleaseAccessRules:
    """Applies to an app the access rules of every release that may serve its requests."""

    def __init__(self, deps: Dependencies, machines: Machines) -> None:
        self._store, self._releases = deps.store, deps.releases
        self._machines = machines
        self._coming: dict[str, Release] = {}

    def with_release_settings(self, document: Document, name: str, app: App) -> App:
        """Return ``app`` with its release's settings, except those that a user has set."""
        record = None if app.release is None else release_record(self._releases, name, app.release)
        app, _ = configure_for_release(name, app, record)
        return self._with_other_rules(document, name, app)

    def with_switched(self, document: Document, name: str, app: App) -> Document:
        """Record that ``app`` runs another release, and update its parent's access rules."""
        document = document.with_app(name, self._with_other_rules(document, name, app))
        return self._refreshed(document, *_parent_of(document, name))

    def as_before(self, document: Document, name: str, before: App) -> Document:
        """Give an app the kept rules that it had ``before`` a deployment that was undone."""
        record = (
            None if before.release is None else release_record(self._releases, name, before.release)
        )
        app = as_before_switch(name, document.app(name), before, record)
        return self.with_switched(document, name, app)

    @asynccontextmanager
    async def applied_early(self, name: str, coming: Release | None) -> AsyncIterator[None]:
        """Apply a release's access rules before it serves; undo that if the block fails."""
        app = self._store.document.app(name)
        if coming is None or not (app.running and app.has_workers):
            yield
            return

        def with_rules(document: Document) -> Document:
            for covered in (name, *_parent_of(document, name)):
                app = self._with_other_rules(document, covered, document.app(covered))
                if app is not document.app(covered):
                    document = document.with_app(covered, app)
            return document

        def undone(document: Document) -> Document:
            return self._refreshed(document, name, *_parent_of(document, name))

        self._coming[name] = coming
        adds_rules = False
        try:
            adds_rules = with_rules(self._store.document) is not self._store.document
            if adds_rules:
                await self._store.update(with_rules)
                await self._machines.wait_for_peers(name)
            yield
        except BaseException as error:
            del self._coming[name]
            if adds_rules:
                with append_error_to(error, f"can't restore the previous access rules of {name}"):
                    await self._store.update(undone)
            raise
        del self._coming[name]

    def _with_other_rules(self, document: Document, name: str, app: App) -> App:
        """Add the access rules of the other releases that may answer for an app.

        These are its coming one, and those of its components, which switch before or after it.
        """
        others = [coming := self._coming.get(name)]
        if coming is not None:
            app = with_closed_paths_of(app, coming.found)
        for component in same_source_components(document, name):
            listed = self._releases.listed(component, document.app(component).release)
            others += [
                self._coming.get(component),
                *(record for record in listed if record.current),
            ]
        for release in filter(None, others):
            with suppress(InvalidError):
                app = with_access_rules_of(name, app, release)
        return app

    def _refreshed(self, document: Document, *names: str) -> Document:
        """Give apps exactly the access rules of the releases that may serve them now."""
        for name in names:
            with suppress(InvalidError, NotFoundError):
                app = self.with_release_settings(document, name, document.app(name))
                if app != document.app(name):
                    document = document.with_app(name, app)
        return document


def opened_rules(before: Document, now: Document, names: Iterable[str]) -> list[str]:
    """Describe the access rules that the switch of some apps has loosened, as its caller asked."""
    after = before  # without what other commands have changed meanwhile
    for name in names:
        after = after.with_app(name, now.app(name))
    return opened_access_warnings(before, after)


def same_source_components(document: Document, name: str) -> list[str]:
    """Return the components that share an app's source, and so are deployed with the app."""
    source = document.app(name).source
    components = document.components(name) if source is not None else ()
    return [component for component in components if document.apps[component].source == source]


def _parent_of(document: Document, name: str) -> list[str]:
    """Return the app with which the app ``name`` is deployed, if there is one."""
    parent = document.app(name).part_of or ""
    return (
        [parent]
        if parent in document.apps and name in same_source_components(document, parent)
        else []
    )

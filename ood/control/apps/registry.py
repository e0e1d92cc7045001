"""Finds the apps that this machine runs, whatever their type."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol

import msgspec
from zope.interface import implementer

from ood.errors import NotFoundError
from ood.interfaces import IApp, IApps
from ood.model.document import App, Document
from ood.model.values.names import unknown_app


class AppSource(Protocol):
    """A subsystem that runs the apps of certain types, such as the process monitor.

    :ivar apps: its apps by name, possibly including removed ones that are still stopping.
    """

    @property
    def apps(self) -> Mapping[str, IApp]: ...

    def converge(self, document: Document) -> None:
        """Apply ``document`` to its apps."""


LocalAdapter = Callable[[str, App], App]
"""``here(name, app)`` returns a configured app, adapted to what this machine can run now."""


@implementer(IApps)
class AppRegistry:
    """Looks up this machine's apps, and passes configuration changes to their subsystems.

    :param sources: the subsystem that runs each type of app.
    """

    def __init__(self, sources: Mapping[str, AppSource]) -> None:
        self._sources = sources
        self._having: dict[str, AppSource] = {}
        self._document = Document()
        self._here: LocalAdapter | None = None

    def adapt(self, here: LocalAdapter) -> None:
        """Use ``here`` to adapt each configured app before running it."""
        self._here = here
        self.converge(self._document)

    def reconverge(self) -> None:
        """Check again which apps this machine can run."""
        self.converge(self._document)

    def converge(self, document: Document) -> None:
        self._document = document
        if self._here is not None:
            apps = {name: self._here(name, app) for name, app in document.apps.items()}
            document = msgspec.structs.replace(document, apps=apps)
        for source in dict.fromkeys(self._sources.values()):
            source.converge(document)
        self._having = {name: self._sources[app.type] for name, app in document.apps.items()}

    def find(self, name: str) -> IApp:
        """Return the app with this name.

        :raises NotFoundError: there is no such app.
        """
        source = self._having.get(name)
        if source is None:
            raise unknown_app(name, self._having)
        return source.apps[name]

    def usage(self, name: str) -> tuple[float, int]:
        """Return CPU usage and memory of an app's workers."""
        try:
            workers = self.find(name).status().all_workers
        except NotFoundError:
            return 0.0, 0
        return sum(one.cpu_percent for one in workers), sum(one.memory_bytes for one in workers)

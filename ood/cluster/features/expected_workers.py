"""Keeps the requests that were held waiting until this member knows the app's workers."""

from __future__ import annotations

from twisted.internet.task import deferLater

from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.common.background import BackgroundService
from ood.model.document import Document

ANNOUNCE_SECONDS = 30.0
"""Time after a restore or move for a busy member to announce the app's workers to the others."""


class ExpectedWorkers(BackgroundService):
    """Has requests wait for a running app's workers while they are held, and shortly afterwards.

    The end of a restore or move reaches the members before the announcement of the workers does.
    Stopping the app ends the wait, so no earlier request reaches a copy that may be discarded.
    """

    def __init__(self, deps: FeatureDependencies) -> None:
        super().__init__()
        self._deps = deps
        self._held: set[str] = set()
        self._admitted: list[str] = []

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(self._deps.store.subscribe(self._update))
        self._update(self._deps.store.document)

    def _update(self, document: Document) -> None:
        apps, before = document.apps, self._held
        self._held = {
            name for name, app in apps.items() if app.maintenance and app.maintenance.hold
        }
        for name in before - self._held:
            self._admitted.append(name)
            self._background.run(f"expecting the workers of {name}", self._forget_later(name))
        names = apps.keys() & {*self._held, *self._admitted}
        self._deps.proxies.expect_workers({name for name in names if apps[name].running}, "held")

    async def _forget_later(self, name: str) -> None:
        await deferLater(self._deps.clock, ANNOUNCE_SECONDS)
        self._admitted.remove(name)
        self._update(self._deps.store.document)


def connect(_cluster: ClusterContext, deps: FeatureDependencies) -> None:
    ExpectedWorkers(deps).setServiceParent(deps.service)  # type: ignore[no-untyped-call]

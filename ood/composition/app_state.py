"""Creates the parts that track each app: status, statistics, builds, intrusions and snapshots."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial

from twisted.internet.threads import deferToThread

from ood.common.paths import (
    BUILDS_DIRECTORY,
    COPIES_DIRECTORY,
    FORMER_VALUES_FILE,
    HISTORY_FILE,
    SIGNS_DIRECTORY,
)
from ood.composition.foundation import Foundation
from ood.composition.intrusions import describe
from ood.composition.network import Network
from ood.composition.notify import Masking
from ood.composition.records import Records
from ood.composition.runtime import Runtime
from ood.control.apps.registry import Apps, AppSource
from ood.control.controller import Controller
from ood.control.records.builds import Builds
from ood.control.settings.provenance import on_release
from ood.data.contents.sitedata import SiteData
from ood.edgesupervisor.apps import StaticApps
from ood.errors import NotFoundError
from ood.interfaces import IStore
from ood.intrusions.service import Intrusions
from ood.model.apps.types import PROGRAMS, PROXY, STATIC
from ood.traffic.history import HistoryKeeper


class AppState:
    def __init__(
        self,
        base: Foundation,
        store: IStore,
        *,
        records: Records,
        runtime: Runtime,
        network: Network,
        controller: Callable[[], Controller],
    ) -> None:
        home = base.home.path
        sources: dict[str, AppSource] = dict.fromkeys(PROGRAMS, runtime.monitor)
        self.apps = Apps(
            {**sources, PROXY: network.edges.servers, STATIC: StaticApps(records.traffic)}
        )
        self.history = HistoryKeeper(
            home / HISTORY_FILE,
            base.clock,
            records.traffic,
            self.apps.usage,
            in_thread=deferToThread,
        )
        self.builds = Builds(
            home / BUILDS_DIRECTORY,
            lambda name: name in store.document.apps,
        )
        self.intrusions = Intrusions(
            home / SIGNS_DIRECTORY,
            base.clock,
            deferToThread,
            base.events,
            describe=partial(describe, base.home.apps, base.home.run),
            workers=self._pids,
            remark=records.logs.notice,
        )
        self.sites = SiteData(
            home / COPIES_DIRECTORY,
            base.home.apps,
            store,
            self.apps,
            data=runtime.data,
            releases=runtime.releases,
            nodes=runtime.nodes,
            databases=runtime.databases,
            certificates=network.certificates,
            secrets=network.secrets,
            facts=runtime.analyzer.of,
            alert=lambda name, text: base.events.publish("backup", text, name, outcome="failed"),
            merged=lambda name, app, release: on_release(name, app, release)[0],
            adopted=lambda *site: controller().machines.adopted(*site),  # noqa: PLW0108 - created later
            workers=self._pids,
            commands=runtime.commands,
            clock=base.clock,
            in_thread=deferToThread,
        )
        self.masking = Masking(
            home / FORMER_VALUES_FILE, store, runtime.databases, runtime.monitor.apps
        )
        base.events.subscribe(self.masking.follow)

    def _pids(self, app: str) -> tuple[int, ...]:
        """Return the ids of an app's processes; none if it was deleted."""
        with suppress(NotFoundError):
            workers = self.apps.find(app).status().all_workers
            return tuple(worker.pid for worker in workers if worker.pid is not None)
        return ()

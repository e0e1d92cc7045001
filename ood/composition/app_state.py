"""Creates the services that track apps' status, statistics, builds, intrusions and snapshots."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from twisted.internet.threads import deferToThread

from ood.common.paths import (
    ALERTS_DIRECTORY,
    BUILDS_DIRECTORY,
    FORMER_VALUES_FILE,
    HISTORY_FILE,
    SNAPSHOTS_DIRECTORY,
)
from ood.composition.foundation import SharedResources
from ood.composition.intrusions import describe_watched_app
from ood.composition.network import NetworkSubsystem
from ood.composition.records import RecordsSubsystem
from ood.composition.runtime import RuntimeSubsystem
from ood.control.apps.registry import AppRegistry, AppSource
from ood.control.controller import Controller
from ood.control.records.builds import BuildRecorder
from ood.control.records.secret_masker import SecretMasker
from ood.control.settings.provenance import configure_for_release
from ood.interfaces import IStore
from ood.intrusions.service import IntrusionMonitor
from ood.model.apps.types import PROGRAMS, PROXY, STATIC
from ood.proxysupervisor.apps import StaticApps
from ood.snapshots.service.app_transfers import AppTransfers
from ood.traffic.history import TrafficHistory


class AppStateSubsystem:
    """The services that track apps' status, statistics, builds, intrusions and snapshots."""

    def __init__(
        self,
        base: SharedResources,
        store: IStore,
        *,
        records: RecordsSubsystem,
        runtime: RuntimeSubsystem,
        network: NetworkSubsystem,
        controller: Callable[[], Controller],
    ) -> None:
        home = base.home.path
        sources: dict[str, AppSource] = dict.fromkeys(PROGRAMS, runtime.monitor)
        self.apps = AppRegistry(
            {**sources, PROXY: network.proxies.servers, STATIC: StaticApps(records.traffic)}
        )
        self.history = TrafficHistory(
            home / HISTORY_FILE,
            base.clock,
            records.traffic,
            self.apps.usage,
            routes=records.routes,
            in_thread=deferToThread,
        )
        self.builds = BuildRecorder(
            home / BUILDS_DIRECTORY,
            lambda name: name in store.document.apps,
            base.clock,
        )
        self.intrusions = IntrusionMonitor(
            home / ALERTS_DIRECTORY,
            base.clock,
            deferToThread,
            base.events,
            describe=partial(describe_watched_app, base.home.apps, base.home.run),
            workers=runtime.monitor.pids,
            remark=records.logs.notice,
        )
        self.archives = AppTransfers(
            home / SNAPSHOTS_DIRECTORY,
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
            merged=lambda name, app, release: configure_for_release(name, app, release)[0],
            restored=lambda name: records.columns.record_missing(name, None),
            adopted=lambda *args: controller().machines.adopted(*args),  # noqa: PLW0108 - created later
            workers=runtime.monitor.pids,
            commands=runtime.commands,
            clock=base.clock,
            in_thread=deferToThread,
        )
        self.masker = SecretMasker(
            home / FORMER_VALUES_FILE, store, runtime.databases, runtime.monitor.apps
        )
        base.events.subscribe(self.masker.follow)

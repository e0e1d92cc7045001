"""All subsystems as one Twisted service."""

from __future__ import annotations

import os
import signal
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec.structs import replace
from twisted.application.service import IService, MultiService
from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

import ood
from ood.api.publiclistener import PublicListener
from ood.common.background import RetryService
from ood.common.home import StateDirectory
from ood.common.paths import FORMER_CLUSTER_FILE, PUBLIC_API_SOCKET
from ood.common.reporting import log_on_error
from ood.composition.api import api_services, make_api
from ood.composition.assembly import Subsystems
from ood.composition.diagnostics import DiagnosticsSubsystem
from ood.composition.monitoring import MonitoringSubsystem
from ood.composition.problems import add_problem_sources
from ood.composition.upgrade import InPlaceUpgrade
from ood.control.records.changes import ConfigChangePublisher
from ood.errors import OodError, StoreError
from ood.interfaces import IStore
from ood.model.cluster.standbys import STANDBYS_DIRECTORY
from ood.model.document import Document, Settings
from ood.net.systemd import SystemdNotifier
from ood.persistent_files import checkout_link
from ood.store.config_file import LastGoodDocument
from ood.store.takeovers import taken_names
from ood.system.process import RootProcess, kill_remaining, watch_child
from ood.system.restart_rules import rule_file, update_rule

if TYPE_CHECKING:
    from ood.cluster.features.lifecycle.detached import DetachedMember
    from ood.cluster.features.subsystem import ClusterSubsystem


class OodService(MultiService):
    """The top-level Twisted service, which starts and stops all of ood's subsystems.

    :param home: the state directory, which is released when the last subsystem has stopped.
    :param settings: the effective settings, with the API's port to announce.
    :param systemd: notified of the start, and of the end.
    :param retries: announces the port later if the disk is full.
    :param stop_seconds: returns how long stopping may take.
    :param when_running: calls a function once the reactor runs; until then a signal can't stop all
        subsystems.
    :param first: called before the subsystems are stopped, while all of them still work.
    :param last: called in order once the other subsystems have stopped, because their last messages
        are still wanted.
    """

    log = Logger(namespace="ood")

    def __init__(
        self,
        home: StateDirectory,
        settings: Settings,
        systemd: SystemdNotifier,
        *,
        retries: RetryService | None = None,
        stop_seconds: Callable[[], float] = lambda: 0.0,
        when_running: Callable[[Callable[[], None]], object] = lambda ready: ready(),
        first: Sequence[Callable[[], Awaitable[None]]] = (),
        last: Sequence[Callable[[], Awaitable[None]]] = (),
    ) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._home = home
        self._settings = settings
        self._systemd = systemd
        self._retries = retries
        self._stop_seconds = stop_seconds
        self._when_running = when_running
        self._first = first
        self._last = last

    def startService(self) -> None:
        """Start every subsystem, then tell the ``ood`` command where to find the API.

        :raises SystemExit: a subsystem can't be started; the message is one line, not a traceback.
        """
        try:
            super().startService()  # type: ignore[no-untyped-call]
        except OodError as error:
            raise SystemExit(f"ood: {error}") from None
        self._when_running(self._ready)

    def _ready(self) -> None:
        if not self._announce() and self._retries is not None:
            self._retries.add("announcing the API", lambda: succeed(self._announce()))
        self._systemd.ready()
        http, https = self._settings.ports(root=os.geteuid() == 0)
        self.log.info(
            "ood {version} is ready: HTTP on port {http}, HTTPS on port {https}, home {home}",
            version=ood.__version__,
            http=http or "none",
            https=https or "none",
            home=self._home.path,
        )

    def _announce(self) -> bool:
        return self._home.write_api_port(self._settings.api_port)

    def stopService(self) -> Deferred[None]:
        """Stop every subsystem; fire when all processes and connections have ended."""
        self._systemd.stopping(self._stop_seconds())
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, _stopping_already)
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        for prepare in self._first:
            await prepare()
        await super().stopService()  # type: ignore[no-untyped-call]
        for stop in self._last:
            await stop()
        self._home.close()


def _stopping_already(_number: int, _frame: object) -> None:
    """Ignore further signals to stop, which the reactor would log as an error."""


def make_service(subsystems: Subsystems) -> OodService:
    """Return all subsystems as one service, with the document applied."""
    base, store = subsystems.base, subsystems.store
    subsystems.runtime.monitor.set_proxy(subsystems.network.proxies)
    first: list[Callable[[], Awaitable[None]]] = [
        subsystems.fdstore.stopping,
        subsystems.network.proxies.settle,
    ]
    retired = [watch_child(subsystems.reactor, pid) for pid in subsystems.inheritance.children]
    last = _last(subsystems, retired)
    service = OodService(
        base.home,
        base.settings,
        base.systemd,
        retries=base.retries,
        stop_seconds=subsystems.runtime.monitor.stop_seconds,
        when_running=subsystems.reactor.callWhenRunning,
        first=first,
        last=last,
    )
    diagnostics = DiagnosticsSubsystem(subsystems)
    monitoring = MonitoringSubsystem(subsystems, diagnostics)
    subsystems.records.problems.add("the first visits", monitoring.first_visits)
    add_problem_sources(
        subsystems, diagnostics.first_sources | monitoring.sources | diagnostics.sources
    )
    subsystems.api = make_api(subsystems, monitoring.usage, diagnostics)
    subsystems.public = PublicListener(
        subsystems.api, base.home.path / PUBLIC_API_SOCKET, base.reactor, base.clock
    )
    for subsystem in (
        *_services(subsystems),
        diagnostics.service,
        *api_services(base, subsystems.api),
        subsystems.public,
    ):
        subsystem.setServiceParent(service)  # type: ignore[no-untyped-call]
    _hold_replicated_apps(subsystems)
    _recover_checkouts(subsystems)
    _follow_checkout_links(subsystems)
    _follow_restart_rules(subsystems)
    if subsystems.cluster is not None:
        _connect(subsystems, subsystems.cluster, service, first, diagnostics)
    else:
        _offer_recovery(subsystems)
    subsystems.in_place = InPlaceUpgrade(
        subsystems.clock,
        base.home,
        base.systemd,
        subsystems.runtime.monitor,
        subsystems.network.proxies,
        store=subsystems.fdstore,
        others=[
            subsystem
            for subsystem in service
            if subsystem not in {subsystems.runtime.monitor, subsystems.network.proxies}
        ],
        last=[*last[:2], partial(subsystems.usage.close, "upgrade")],
        retired=retired,
    )

    async def replace_helper() -> bool:
        """Start a new helper, which must be a child of the current process image."""
        with suppress(OodError):
            await subsystems.upgrade()
            return True
        return False

    subsystems.fdstore.watch(
        subsystems.reactor, lambda: base.retries.add("replacing the helper", replace_helper)
    )

    store.subscribe(ConfigChangePublisher(subsystems.events, store.document))
    store.subscribe(partial(_converge, subsystems))
    _keep_saved(base.home.path, store, base.retries)
    _converge(subsystems, store.document)
    subsystems.network.certificates.subscribe(partial(_follow_urls, subsystems), lambda: None)
    subsystems.reactor.callWhenRunning(
        subsystems.notifier.startService
    )  # it stops after the other subsystems
    return service


def _hold_replicated_apps(subsystems: Subsystems) -> None:
    """Keep apps with a standby stopped, unless a working cluster takes over that decision."""
    databases = subsystems.runtime.databases
    if held := {*filter(databases.has_standby, databases.names())}:
        subsystems.state.apps.adapt(
            lambda name, app: replace(app, running=False) if name in held else app
        )


def _recover_checkouts(subsystems: Subsystems) -> None:
    """Settle interrupted updates, before a worker can start on the files of two versions."""
    for name, app in subsystems.store.document.apps.items():
        if app.stays_in_checkout:
            from ood.checkouts.journal import recover  # noqa: PLC0415 - few servers need it

            with log_on_error(f"can't undo the update of {app.checkout}", OodError, OSError):
                recover(subsystems.base.home.apps / name, app.installed)


def _follow_checkout_links(subsystems: Subsystems) -> None:
    """Lead each adopted checkout's path to the current release, in the moment of a switch."""
    apps, linked = subsystems.base.home.apps, dict[str, str | None]()

    def follow(document: Document) -> None:
        for name, app in document.apps.items():
            if app.is_adopted and linked.get(name) != app.release:
                with log_on_error(f"can't link {app.checkout} to the release of {name}", OSError):
                    checkout_link.follow_release(apps / name, app)
            linked[name] = app.release

    for name, app in subsystems.store.document.apps.items():
        if app.checkout:  # an adoption or its undo may have been interrupted
            with log_on_error(f"can't settle the adoption of {name}", OSError):
                checkout_link.settle(apps / name, app)
    follow(subsystems.store.document)
    subsystems.store.subscribe(follow)


def _follow_restart_rules(subsystems: Subsystems) -> None:
    """Change an app's sudo rule with its name. That blocks, so that no new app can come first."""

    def follow(document: Document) -> None:
        for original in taken_names(subsystems.base.home.path):
            name = document.former_names().get(original, original)
            with log_on_error(f"can't change {rule_file(original)}", OodError, OSError):
                update_rule(original, name if name in document.apps else None)

    follow(subsystems.store.document)
    subsystems.store.subscribe(follow)


def _offer_recovery(subsystems: Subsystems) -> None:
    """On a standalone server that has lost its cluster, explain why apps are held."""
    home = subsystems.base.home
    if any((home.path / name).exists() for name in (FORMER_CLUSTER_FILE, STANDBYS_DIRECTORY)):
        from ood.cluster.features.lifecycle.recovery import Survivor  # noqa: PLC0415 - few servers need it

        survivor = Survivor(home, subsystems.store)
        subsystems.api.cluster_handlers.recovery = survivor.plan
        subsystems.controller.machines.check_startable = survivor.check_startable
        subsystems.records.problems.add("standbys", survivor.troubles)


def _converge(subsystems: Subsystems, document: Document) -> None:
    effective = subsystems.runtime.effective.of(document)
    subsystems.renames.files.converge(document)
    subsystems.runtime.sandboxer.hide(document)
    subsystems.records.traffic.converge(effective)
    subsystems.usage.converge(document.apps)
    subsystems.records.routes.converge(document)
    subsystems.public.converge(effective)
    subsystems.network.certificates.converge(
        subsystems.public.with_web_interface(effective.only_http_apps())
    )
    subsystems.runtime.effective.forget_old_urls()  # certificates may only just have been read
    effective = subsystems.runtime.effective.of(document)
    subsystems.runtime.context.listeners.converge(effective)
    subsystems.network.proxies.converge(
        subsystems.public.with_web_interface(effective.only_http_apps())
    )
    subsystems.state.intrusions.converge(effective)
    for subsystem in (
        subsystems.state.apps,
        subsystems.runtime.nodes,
        subsystems.network.balancer,
        subsystems.notifier,
        subsystems.backups,
    ):
        subsystem.converge(effective)
    subsystems.control.audits.converge(document)


def _follow_urls(subsystems: Subsystems) -> None:
    """Give apps the ``{url}`` that a certificate has changed: they may refuse any other origin."""
    if moved := subsystems.runtime.effective.forget_old_urls():
        due = [name for name in moved if _may_restart(subsystems, name)]
        subsystems.state.apps.converge(subsystems.runtime.effective.of(subsystems.store.document))
        for name in due:
            restart = partial(_restart_if_pending, subsystems, name)
            subsystems.base.retries.add(f"restarting {name} for its new URL", restart)


def _may_restart(subsystems: Subsystems, name: str) -> bool:
    """Whether an app is private, or a restart would bring no other code or settings into use."""
    with suppress(OodError):
        app, status = subsystems.store.document.app(name), subsystems.state.apps.find(name).status()
        return bool(app.private) or (app.release is not None and not status.pending_restart)
    return False


async def _restart_if_pending(subsystems: Subsystems, name: str) -> bool:
    """Restart an app whose workers have older settings; return False while it is starting."""
    with suppress(OodError):  # it was deleted, or the failed restart is in its status
        app = subsystems.state.apps.find(name)
        if app.status().pending_restart:
            if app.status().state != "online":
                return False
            await app.restart()
    return True


def _keep_saved(home: Path, store: IStore, retries: RetryService) -> None:
    """Keep a known-good copy of each new document, and retry saving it if that failed."""
    working, started_with = LastGoodDocument(home), store.document.settings

    async def save() -> bool:
        with suppress(StoreError):
            await store.update(lambda document: document)
        return not store.unsaved

    def changed(document: Document) -> None:
        working.keep(document, started_with)
        if store.unsaved:
            retries.add("saving the configuration", save)

    store.subscribe(changed)


def _services(subsystems: Subsystems) -> Iterable[IService]:
    """Return the subsystems that are services, in start order."""
    return (
        subsystems.base.retries,
        subsystems.records.actions,
        subsystems.records.logs,
        subsystems.runtime.data,  # before any worker reads its files
        subsystems.runtime.monitor,
        subsystems.runtime.commands,
        subsystems.runtime.releases,
        subsystems.runtime.nodes,
        subsystems.runtime.databases,
        subsystems.state.archives,
        subsystems.state.intrusions,
        subsystems.network.pushes,
        subsystems.state.history,
        subsystems.network.certificates,
        subsystems.network.proxies,
        subsystems.network.balancer,
        subsystems.backups,
        subsystems.moves,
        subsystems.cloning.clones,
        subsystems.cloning.database_mover,
        subsystems.renames,
        subsystems.storage,
        subsystems.usage,
        subsystems.cloning.preview_queue,
        subsystems.control.audits,
        subsystems.control.updater,
        subsystems.controller.make_directory_watch(subsystems.reactor),
        subsystems.records.problems,
    )


def _last(
    subsystems: Subsystems, retired: Sequence[RootProcess]
) -> list[Callable[[], Awaitable[None]]]:
    """Return functions to call in order once the subsystems have stopped."""
    return [
        subsystems.notifier.stopService,
        subsystems.records.access.close,
        partial(subsystems.usage.close, "stop"),
        subsystems.network.proxies.close,
        subsystems.runtime.databases.end,
        *([subsystems.cluster.close] if subsystems.cluster is not None else []),
        subsystems.fdstore.close,
        partial(kill_remaining, subsystems.clock, retired),
    ]


def _connect(
    subsystems: Subsystems,
    cluster: ClusterSubsystem | DetachedMember,
    service: OodService,
    first: list[Callable[[], Awaitable[None]]],
    diagnostics: DiagnosticsSubsystem,
) -> None:
    """Connect the subsystems to their counterparts on other machines."""
    from ood.cluster.features import dependencies as cluster_dependencies  # noqa: PLC0415 - only members load it

    def withdraw(is_out: bool) -> None:
        if is_out != subsystems.runtime.effective.is_out:
            subsystems.runtime.effective.withdraw(is_out=is_out)
            _converge(subsystems, subsystems.store.document)

    deps = cluster_dependencies.FeatureDependencies(
        reactor=subsystems.reactor,
        clock=subsystems.clock,
        home=subsystems.base.home,
        service=service,
        before_shutdown=first,
        store=subsystems.store,
        apps=subsystems.state.apps,
        controller=subsystems.controller,
        releases=subsystems.runtime.releases,
        nodes=subsystems.runtime.nodes,
        data=subsystems.runtime.data,
        databases=subsystems.runtime.databases,
        certificates=subsystems.network.certificates,
        proxies=subsystems.network.proxies,
        http_port=subsystems.base.ports[0],
        balancer=subsystems.network.balancer,
        events=subsystems.events,
        logs=subsystems.records.logs,
        api=subsystems.api,
        history=subsystems.state.history,
        problems=subsystems.records.problems,
        permit=subsystems.runtime.monitor.set_permits,
        withdraw=withdraw,
        interruptions=subsystems.control.interruptions,
        facts=subsystems.runtime.analyzer.of,
        written_files=subsystems.runtime.monitor.written_files,
        database_mover=subsystems.cloning.database_mover,
        release_traffic=diagnostics.release_traffic,
        pushes=subsystems.network.pushes,
        previews=subsystems.cloning.previews,
        preview_queue=subsystems.cloning.preview_queue,
        secrets=subsystems.network.secrets,
        archives=subsystems.state.archives,
        backups=subsystems.backups,
        settings_records=subsystems.base.settings_records,
    )
    cluster.connect(deps)

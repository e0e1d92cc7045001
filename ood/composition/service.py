"""All parts as one Twisted service."""

from __future__ import annotations

import os
import signal
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from twisted.application.service import IService, MultiService
from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

import ood
from ood.api.publiclistener import PublicListener
from ood.common.background import Retries
from ood.common.home import Home
from ood.common.paths import PUBLIC_API_SOCKET
from ood.composition.api import api_services, make_api
from ood.composition.assembly import Parts
from ood.composition.problems import add_sources
from ood.composition.watching import Watching
from ood.control.records.changes import ConfigChangePublisher
from ood.errors import OodError, StoreError
from ood.interfaces import IStore
from ood.model.document import Document, Settings
from ood.net.systemd import SystemdNotifier
from ood.store.file import WorkingDocument
from ood.system.process import RootProcess, kill_rest, wait_for
from ood.upgrade.inplace import InPlaceUpgrade

if TYPE_CHECKING:
    from ood.cluster.features.clusterpart import ClusterPart
    from ood.cluster.features.lifecycle.damaged import DamagedCluster


class OodService(MultiService):
    """:param home: the state directory, which is released when the last part has stopped.
    :param settings: the effective settings, with the API's port to announce.
    :param systemd: notified of the start, and of the end.
    :param retries: announces the port later if the disk is full.
    :param stop_seconds: returns how long stopping may take.
    :param when_running: calls a function once the reactor runs; until then a signal can't stop all
        parts.
    :param first: called before the parts are stopped, while all of them still work.
    :param last: called in order once the other parts have stopped, because their last messages are
        still wanted.
    """

    log = Logger(namespace="ood")

    def __init__(
        self,
        home: Home,
        settings: Settings,
        systemd: SystemdNotifier,
        *,
        retries: Retries | None = None,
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
        """Start every part, then tell the ``ood`` command where to find the API.

        :raises SystemExit: a part can't be started; the message is one line, not a traceback.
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
        return self._home.announce(self._settings.api_port)

    def stopService(self) -> Deferred[None]:
        """Stop every part; fire when all processes and connections have ended."""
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


def make_service(parts: Parts) -> OodService:
    """Return all parts as one service, with the document applied."""
    base, store = parts.base, parts.store
    parts.runtime.monitor.set_edge(parts.network.edges)
    first: list[Callable[[], Awaitable[None]]] = [
        parts.fdstore.stopping,
        parts.network.edges.settle,
    ]
    retired = [wait_for(parts.reactor, pid) for pid in parts.left.children]
    last = _last(parts, retired)
    service = OodService(
        base.home,
        base.settings,
        base.systemd,
        retries=base.retries,
        stop_seconds=parts.runtime.monitor.stop_seconds,
        when_running=parts.reactor.callWhenRunning,
        first=first,
        last=last,
    )
    watching = Watching(parts)
    add_sources(parts, watching)
    parts.api = make_api(parts, watching.usage)
    parts.public = PublicListener(
        parts.api, base.home.path / PUBLIC_API_SOCKET, base.reactor, base.clock
    )
    for part in (*_services(parts), *api_services(base, parts.api), parts.public):
        part.setServiceParent(service)  # type: ignore[no-untyped-call]
    if parts.cluster is not None:
        _connect(parts, parts.cluster, service, first)
    parts.in_place = InPlaceUpgrade(
        parts.clock,
        base.home,
        base.systemd,
        parts.runtime.monitor,
        parts.network.edges,
        store=parts.fdstore,
        others=[
            part for part in service if part not in {parts.runtime.monitor, parts.network.edges}
        ],
        last=last[:2],
        retired=retired,
    )

    async def replace_helper() -> bool:
        """Start a new helper, which must be a child of the current process image."""
        with suppress(OodError):
            await parts.upgrade()
            return True
        return False

    parts.fdstore.watch(
        parts.reactor, lambda: base.retries.add("replacing the helper", replace_helper)
    )

    store.subscribe(ConfigChangePublisher(parts.events, store.document))
    store.subscribe(partial(_converge, parts))
    _keep_saved(base.home.path, store, base.retries)
    _converge(parts, store.document)
    parts.network.certificates.subscribe(partial(_follow_urls, parts), lambda: None)
    parts.reactor.callWhenRunning(parts.notifier.startService)  # it stops after the other parts
    return service


def _converge(parts: Parts, document: Document) -> None:
    effective = parts.runtime.effective.of(document)
    parts.renames.files.converge(document)
    parts.runtime.confiner.hide(document)
    parts.records.traffic.converge(effective)
    parts.public.converge(effective)
    parts.network.certificates.converge(parts.public.with_site(effective.sites()))
    parts.runtime.effective.forget_old_urls()  # certificates may only just have been read
    effective = parts.runtime.effective.of(document)
    parts.network.edges.converge(parts.public.with_site(effective.sites()))
    parts.state.intrusions.converge(effective)
    for part in (
        parts.state.apps,
        parts.runtime.nodes,
        parts.network.balancer,
        parts.notifier,
        parts.backups,
    ):
        part.converge(effective)
    parts.control.audits.converge(document)


def _follow_urls(parts: Parts) -> None:
    """Give new workers the ``{url}`` that a certificate has changed. Running ones stay."""
    if parts.runtime.effective.forget_old_urls():
        parts.state.apps.converge(parts.runtime.effective.of(parts.store.document))


def _keep_saved(home: Path, store: IStore, retries: Retries) -> None:
    """Keep a known-good copy of each new document, and retry saving it if that failed."""
    working, started_with = WorkingDocument(home), store.document.settings

    async def save() -> bool:
        with suppress(StoreError):
            await store.update(lambda document: document)
        return not store.unsaved

    def changed(document: Document) -> None:
        working.keep(document, started_with)
        if store.unsaved:
            retries.add("saving the configuration", save)

    store.subscribe(changed)


def _services(parts: Parts) -> Iterable[IService]:
    """Return the parts that are services, in start order."""
    return (
        parts.base.retries,
        parts.records.actions,
        parts.records.logs,
        parts.runtime.monitor,
        parts.runtime.commands,
        parts.runtime.releases,
        parts.runtime.nodes,
        parts.runtime.data,
        parts.runtime.databases,
        parts.state.sites,
        parts.state.intrusions,
        parts.network.pushes,
        parts.state.history,
        parts.network.certificates,
        parts.network.edges,
        parts.network.balancer,
        parts.backups,
        parts.moves,
        parts.cloning.clones,
        parts.cloning.relocation,
        parts.renames,
        parts.storage,
        parts.cloning.preview_queue,
        parts.control.audits,
        parts.records.problems,
    )


def _last(parts: Parts, retired: Sequence[RootProcess]) -> list[Callable[[], Awaitable[None]]]:
    """Return functions to call in order once the parts have stopped."""
    return [
        parts.notifier.stopService,
        parts.records.access.close,
        parts.network.edges.close,
        parts.runtime.databases.end,
        *([parts.cluster.close] if parts.cluster is not None else []),
        parts.fdstore.close,
        partial(kill_rest, parts.clock, retired),
    ]


def _connect(
    parts: Parts,
    cluster: ClusterPart | DamagedCluster,
    service: OodService,
    first: list[Callable[[], Awaitable[None]]],
) -> None:
    """Connect the parts to their counterparts on other machines."""
    from ood.cluster.features import parts as cluster_parts  # noqa: PLC0415 - only members load it

    def withdraw(is_out: bool) -> None:
        if is_out != parts.runtime.effective.is_out:
            parts.runtime.effective.withdraw(is_out=is_out)
            _converge(parts, parts.store.document)

    shared = cluster_parts.Parts(
        reactor=parts.reactor,
        clock=parts.clock,
        home=parts.base.home,
        service=service,
        first=first,
        store=parts.store,
        apps=parts.state.apps,
        controller=parts.controller,
        releases=parts.runtime.releases,
        nodes=parts.runtime.nodes,
        data=parts.runtime.data,
        databases=parts.runtime.databases,
        certificates=parts.network.certificates,
        edges=parts.network.edges,
        http_port=parts.base.ports[0],
        balancer=parts.network.balancer,
        events=parts.events,
        logs=parts.records.logs,
        api=parts.api,
        history=parts.state.history,
        problems=parts.records.problems,
        permit=parts.runtime.monitor.set_permits,
        withdraw=withdraw,
        pushes=parts.network.pushes,
        previews=parts.cloning.previews,
        preview_queue=parts.cloning.preview_queue,
        secrets=parts.network.secrets,
    )
    cluster.connect(shared)

"""The API, the web page and ``/metrics``."""

from __future__ import annotations

from functools import partial

from twisted.internet.interfaces import IReactorTime
from twisted.internet.threads import deferToThread

from ood.api.browser import who_asks
from ood.api.guard import Mount
from ood.api.metrics import MetricsResource
from ood.api.operations.cluster import ClusterAccess
from ood.api.service import ApiService
from ood.api.site import Api, ApiSite, PageFiles
from ood.balancer.part import BalancerPart
from ood.certs.part import CertificatesPart
from ood.common.background import in_slices
from ood.common.paths import UPLOADED_CERTS_DIRECTORY, UPLOADS_DIRECTORY, USERS_FILE
from ood.composition.foundation import Foundation
from ood.control.controller import Controller
from ood.control.logsearch import LogSearch
from ood.control.metrics import (
    app_metrics,
    backup_metrics,
    proxy_metrics,
    tls_metrics,
    traffic_metrics,
)
from ood.edge.edges import Edges
from ood.interfaces import Histogram, IBuilds, IHistory, IStore, Metric
from ood.interfaces.backups import IBackups, IMoves
from ood.interfaces.data import IDatabaseAdmin
from ood.traffic.traffic import Traffic


def make_api(
    base: Foundation,
    store: IStore,
    controller: Controller,
    edges: Edges,
    traffic: Traffic,
    *,
    certificates: CertificatesPart,
    balancer: BalancerPart,
    history: IHistory,
    builds: IBuilds,
    backups: IBackups,
    moves: IMoves,
    databases: IDatabaseAdmin,
    cluster: ClusterAccess,
) -> ApiSite:
    services = balancer.resource(
        base.token,
        lambda: base.listeners(store.document),
        lambda request: not who_asks(request).read_only,
    )
    measured = partial(
        measure,
        controller,
        edges,
        traffic,
        certificates=certificates,
        balancer=balancer,
        backups=backups,
        clock=base.clock,
    )
    metrics = MetricsResource(measured, base.clock)
    tls = base.listening.api_tls
    api = Api(
        controller,
        base.token,
        mounts={
            "services": Mount(services, "X-AUTH-TOKEN", checks_token=True),
            "metrics": Mount(
                metrics, is_open=lambda: store.document.settings.metrics_access == "loopback"
            ),
        },
        certificates=certificates,
        history=history,
        builds=builds,
        backups=backups,
        moves=moves,
        databases=databases,
        search=LogSearch(controller, base.home.path, base.reactor).here,
        page=PageFiles(
            users=base.home.path / USERS_FILE,
            uploads=base.home.path / UPLOADS_DIRECTORY,
            certificates=base.home.path / UPLOADED_CERTS_DIRECTORY,
            in_thread=deferToThread,
        ),
        events=base.events,
        clock=base.clock,
        tls_hosts=tls[1].hosts() if tls else frozenset(),
        cluster=cluster,
    )
    return ApiSite(api, base.clock)


def api_services(base: Foundation, site: ApiSite) -> list[ApiService]:
    """Return the services for the API's ports: on loopback, and for other machines if
    configured.
    """
    tls = base.listening.api_tls
    apis = [ApiService(site, base.listening.api, base.reactor, base.clock)]
    if tls:
        tls_site = ApiSite(site.api, base.clock)
        apis.append(ApiService(tls_site, tls[0], base.reactor, base.clock, tls=tls[1]))
    return apis


async def measure(
    controller: Controller,
    edges: Edges,
    traffic: Traffic,
    *,
    certificates: CertificatesPart,
    balancer: BalancerPart,
    backups: IBackups,
    clock: IReactorTime,
) -> list[Metric | Histogram]:
    return [
        *app_metrics(await in_slices(clock, controller.statuses())),
        *proxy_metrics(edges.totals()),
        *tls_metrics(edges.totals()),
        *traffic_metrics(traffic),
        *certificates.metrics(),
        *backup_metrics(backups.status()),
        *await balancer.metrics(),
    ]

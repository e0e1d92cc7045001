"""The API, the web page and ``/metrics``."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import chain

from twisted.internet.threads import deferToThread

from ood.api.actions import RecordedResource
from ood.api.browser import requester
from ood.api.guard import Mount
from ood.api.metrics import MetricsResource
from ood.api.operations.cluster import ClusterAccess
from ood.api.publiclistener import SITE
from ood.api.service import ApiService
from ood.api.site import Api, ApiSite, PageFiles
from ood.common.background import in_slices
from ood.common.paths import TOKENS_FILE, UPLOADED_CERTS_DIRECTORY, UPLOADS_DIRECTORY, USERS_FILE
from ood.composition.assembly import Parts
from ood.composition.foundation import Foundation
from ood.control.databases.provisioning import DatabaseAdmin
from ood.control.incidents.commands import BreakIns
from ood.control.incidents.secret_rotation import SecretRenewal
from ood.control.logs.search import LogSearch
from ood.control.metrics import (
    app_metrics,
    backup_metrics,
    problem_metrics,
    proxy_metrics,
    tls_metrics,
    traffic_metrics,
)
from ood.data.clients import Clients
from ood.data.unpacking import DumpUnpacker
from ood.interfaces import Histogram, IClusterFounder, Metric
from ood.model.monitoring.resources import MachineUsage


def make_api(parts: Parts, usage: Callable[[], MachineUsage]) -> Api:
    base, store, controller = parts.base, parts.store, parts.controller
    services = parts.network.balancer.resource(
        base.token,
        lambda: base.listeners(store.document),
        lambda request: requester(request).is_admin,
    )
    balancer = RecordedResource(
        parts.records.actions, "balancer", "Change the load balancer", services
    )
    metrics = MetricsResource(partial(_measure, parts), base.clock)
    tls = base.listening.api_tls
    return Api(
        controller,
        base.token,
        mounts={
            "services": Mount(balancer, "X-AUTH-TOKEN", checks_token=True),
            "metrics": Mount(
                metrics, is_open=lambda: store.document.settings.metrics_access == "loopback"
            ),
        },
        store=store,
        certificates=parts.network.certificates,
        history=parts.state.history,
        actions=parts.records.actions,
        builds=parts.state.builds,
        backups=parts.backups,
        snapshots=controller.snapshots,
        storage=parts.storage,
        moves=parts.moves,
        clones=parts.cloning.clones,
        renames=parts.renames,
        problems=parts.records.problems,
        usage=usage,
        databases=DatabaseAdmin(
            store,
            controller.machines,
            parts.runtime.databases,
            facts=parts.runtime.analyzer.of,
            configure=controller.configure,
            locked=controller.locked,
            copies=parts.state.sites,
            clients=Clients(base.reactor),
            unpacker=DumpUnpacker(Clients(base.reactor), base.home.path),
        ),
        break_ins=BreakIns(
            controller.machines,
            parts.state.intrusions,
            SecretRenewal(
                store,
                controller,
                parts.runtime.databases,
                parts.network.secrets,
                parts.state.sites.variables,
                push_renewed=parts.network.pushes.renewed,
            ),
        ),
        search=LogSearch(controller, base.home.path, base.reactor).here,
        page=PageFiles(
            users=base.home.path / USERS_FILE,
            tokens=base.home.path / TOKENS_FILE,
            uploads=base.home.path / UPLOADS_DIRECTORY,
            certificates=base.home.path / UPLOADED_CERTS_DIRECTORY,
            in_thread=deferToThread,
        ),
        events=base.events,
        clock=base.clock,
        tls_hosts=tls[1].hosts() if tls else frozenset(),
        web_url=partial(_web_url, parts),
        cluster=ClusterAccess(
            parts.cluster.admin if parts.cluster else None,
            partial(_make_founder, parts),
        ),
    )


def api_services(base: Foundation, api: Api) -> list[ApiService]:
    """Return the API's services: on loopback, and for other machines if configured."""
    tls = base.listening.api_tls
    apis = [ApiService(ApiSite(api, base.clock), base.listening.api, base.reactor, base.clock)]
    if tls:
        tls_site = ApiSite(api, base.clock)
        apis.append(ApiService(tls_site, tls[0], base.reactor, base.clock, tls=tls[1]))
    return apis


def _web_url(parts: Parts) -> str:
    domain = parts.store.document.settings.web_domain
    return parts.public_url(domain, SITE) if domain else ""


def _make_founder(parts: Parts) -> IClusterFounder:
    """Return the service that creates or joins a cluster."""
    from ood.cluster.features.lifecycle.founding import Founder  # noqa: PLC0415 - only members load it

    base = parts.base
    return Founder(
        base.reactor,
        base.clock,
        base.home,
        base.file,
        facts=parts.runtime.analyzer.of,
        data=parts.runtime.data,
        renew=parts.upgrade,
    )


async def _measure(parts: Parts) -> list[Metric | Histogram]:
    of_apps = (app_metrics([status]) for status in parts.controller.statuses())
    return [
        *chain.from_iterable(await in_slices(parts.clock, of_apps)),
        *proxy_metrics(parts.network.edges.totals()),
        *tls_metrics(parts.network.edges.totals()),
        *traffic_metrics(parts.records.traffic),
        *parts.network.certificates.metrics(),
        *problem_metrics(parts.records.problems.lasting()),
        *backup_metrics(parts.backups.status()),
        *await parts.network.balancer.metrics(),
    ]

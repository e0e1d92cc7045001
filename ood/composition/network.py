"""Creates the services that accept connections: proxy, certificates, webhooks and load balancer."""

from __future__ import annotations

import os
from collections.abc import Callable

from ood.balancer.subsystem import BalancerSubsystem
from ood.certs.service import CertificateService
from ood.common.paths import ASSETS_DIRECTORY, BALANCER_FILE, CERTS_DIRECTORY
from ood.composition.foundation import SharedResources
from ood.composition.records import RecordsSubsystem
from ood.control.controller import Controller
from ood.control.previews.queue import PreviewQueue
from ood.control.pushes import PushHooks
from ood.control.records.failures import DEPLOY
from ood.deploy.releases.deploykeys import KEYS_DIRECTORY
from ood.deploy.releases.files import ReleaseFiles
from ood.interfaces import IStore
from ood.model.http.upstreams import UpstreamTlsOptions
from ood.problems.sources.local_proxies import LocalProxySource
from ood.problems.sources.redirect_loops import RedirectLoopSource
from ood.procmon.monitor import ProcessMonitor
from ood.procmon.upgrade import UpgradeState
from ood.proxy.ipc.messages import Begin
from ood.proxy.tls.upstream import UpstreamTlsContexts
from ood.proxysupervisor.counts import TrafficAggregator
from ood.proxysupervisor.helper import ForkServer
from ood.proxysupervisor.retired_usage import RetiredUsage
from ood.proxysupervisor.supervisor import ProxySupervisor
from ood.proxysupervisor.supervisor import SupervisorDependencies as ProxyDependencies
from ood.snapshots.app_secrets import AppSecrets


class NetworkSubsystem:
    """The network-facing services: proxy, certificates, webhooks and load balancer."""

    def __init__(
        self,
        base: SharedResources,
        store: IStore,
        records: RecordsSubsystem,
        monitor: ProcessMonitor,
        *,
        launch: ForkServer,
        open_files: int,
        inheritance: UpgradeState,
        controller: Callable[[], Controller],
        preview_queue: Callable[[], PreviewQueue],
    ) -> None:
        home = base.home.path
        self.certificates = CertificateService(
            home / CERTS_DIRECTORY,
            base.reactor,
            base.clock,
            root=os.geteuid() == 0,
            run=base.run_hook,
            publish=base.events.publish,
        )
        self.secrets = AppSecrets(
            home / KEYS_DIRECTORY, base.secret("push"), records.rename_journal.identity
        )
        self.pushes = PushHooks(
            store,
            base.clock,
            lambda *order: controller().deploy(*order),
            self.secrets.webhook_secret,
            records.logs.notice,
            actions=records.actions,
            preview=lambda *event: preview_queue().add(*event),
            dropped=lambda app, error: records.failures.add(app, DEPLOY, error),
        )
        self.loops = RedirectLoopSource(store, records.traffic, records.problems)
        self.local_proxies = LocalProxySource(
            store, monitor, records.problems, self.certificates.has_certificate
        )
        deps = ProxyDependencies(
            endpoints=monitor.endpoints,
            certificates=self.certificates,
            counts=TrafficAggregator(records.traffic, records.access),
            remark=records.logs.notice,
            publish=base.events.publish,
            pushes=self.pushes.targets,
            push=self.pushes.take,
            reserved_changed=monitor.reserved_changed,
            wake=monitor.wake,
            releases=ReleaseFiles(base.home.apps),
            surveys=home / ASSETS_DIRECTORY,
            looped=self.loops.add,
            local_proxy_seen=self.local_proxies.add,
        )
        self.proxies = ProxySupervisor(
            base.reactor,
            base.clock,
            launch,
            deps,
            http=base.listening.http,
            https=base.listening.https,
            begin=Begin(0, base.secret("worker"), base.ports, open_files),
            kept=inheritance.kept,
        )
        self.proxies.app_ports.inherit(inheritance.app_ports)
        self.proxies.retired_usage = RetiredUsage(inheritance.retired_usage)
        base.events.subscribe(self.proxies.caches.follow)
        base.events.subscribe(self.proxies.assets.follow)
        tls = UpstreamTlsContexts(base.clock)
        self.balancer = BalancerSubsystem(
            store,
            base.settings.balancer_engine,
            base.reactor,
            base.clock,
            home / BALANCER_FILE,
            events=base.events,
            handshakes=lambda name: tls.upstream_tls(
                UpstreamTlsOptions(server_name=name, verify=False)
            ).handshake(),
            run=base.run_hook,
        )

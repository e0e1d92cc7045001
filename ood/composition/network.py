"""Creates the parts that accept connections: proxy, certificates, webhooks and load balancer."""

from __future__ import annotations

import os
from collections.abc import Callable

from ood.balancer.part import BalancerPart
from ood.certs.part import CertificatesPart
from ood.common.paths import ASSETS_DIRECTORY, BALANCER_FILE, CERTS_DIRECTORY
from ood.composition.foundation import Foundation
from ood.composition.records import Records
from ood.control.controller import Controller
from ood.control.previews.queue import PreviewQueue
from ood.control.pushes import PushHooks
from ood.data.secrets import SiteSecrets
from ood.deploy.releases.deploykeys import KEYS_DIRECTORY
from ood.deploy.releases.files import ReleaseFiles
from ood.edgesupervisor.counts import EdgeCounts
from ood.edgesupervisor.edges import Edges
from ood.edgesupervisor.edges import Parts as EdgeParts
from ood.edgesupervisor.helper import ForkServer
from ood.interfaces import IStore
from ood.model.http.upstreams import Tls
from ood.problems.sources.loops import RedirectLoops
from ood.procmon.monitor import ProcessMonitor
from ood.procmon.upgrade import Inheritance
from ood.proxy.ipc.messages import Begin
from ood.proxy.tls.upstream import UpstreamTlsContexts


class Network:
    def __init__(
        self,
        base: Foundation,
        store: IStore,
        records: Records,
        monitor: ProcessMonitor,
        *,
        launch: ForkServer,
        open_files: int,
        left: Inheritance,
        controller: Callable[[], Controller],
        preview_queue: Callable[[], PreviewQueue],
    ) -> None:
        home = base.home.path
        self.certificates = CertificatesPart(
            home / CERTS_DIRECTORY,
            base.reactor,
            base.clock,
            root=os.geteuid() == 0,
            run=base.run_hook,
            publish=base.events.publish,
        )
        self.secrets = SiteSecrets(
            home / KEYS_DIRECTORY, base.secret("push"), records.rename_journal.identity
        )
        self.pushes = PushHooks(
            store,
            base.clock,
            lambda *order: controller().deploy(*order),
            self.secrets.push,
            records.logs.notice,
            actions=records.actions,
            preview=lambda *event: preview_queue().add(*event),
        )
        self.loops = RedirectLoops(store, records.traffic, records.problems)
        parts = EdgeParts(
            endpoints=monitor.endpoints,
            certificates=self.certificates,
            counts=EdgeCounts(records.traffic, records.access),
            remark=records.logs.notice,
            publish=base.events.publish,
            pushes=self.pushes.targets,
            push=self.pushes.take,
            reserved_changed=monitor.reserved_changed,
            wake=monitor.wake,
            releases=ReleaseFiles(base.home.apps),
            surveys=home / ASSETS_DIRECTORY,
            looped=self.loops.add,
        )
        self.edges = Edges(
            base.reactor,
            base.clock,
            launch,
            parts,
            http=base.listening.http,
            https=base.listening.https,
            begin=Begin(0, base.secret("worker"), base.ports, open_files),
            kept=left.kept,
        )
        base.events.subscribe(self.edges.caches.follow)
        base.events.subscribe(self.edges.assets.follow)
        tls = UpstreamTlsContexts(base.clock)
        self.balancer = BalancerPart(
            store,
            base.settings.balancer_engine,
            base.reactor,
            base.clock,
            home / BALANCER_FILE,
            events=base.events,
            handshakes=lambda name: tls.upstream_tls(
                Tls(server_name=name, verify=False)
            ).handshake(),
            run=base.run_hook,
        )

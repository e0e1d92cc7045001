"""Creates the controller, the vulnerability scanner and the record of running deployments."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread

from ood.audit.service import Audits
from ood.common.paths import AUDITS_DIRECTORY, DEPLOYMENTS_FILE
from ood.composition.app_state import AppState
from ood.composition.foundation import Foundation
from ood.composition.network import Network
from ood.composition.records import Records
from ood.composition.runtime import Runtime
from ood.control.controller import Controller
from ood.control.dependencies import Parts as ControlParts
from ood.control.incidents.secret_rotation import interrupted_renewal
from ood.control.records.interruptions import Interruptions
from ood.control.verification.first_start import FirstStart
from ood.data.contents.guard.watch import DataGuard
from ood.interfaces import IStore
from ood.net.listen import port_is_free
from ood.notify.service import Notifier
from ood.procmon.inforce import in_force
from ood.procmon.verification.visiting import Visitor
from ood.system.runner import Runner


class Control:
    controller: Controller

    def __init__(
        self,
        base: Foundation,
        store: IStore,
        *,
        records: Records,
        runtime: Runtime,
        network: Network,
        state: AppState,
        notifier: Notifier,
        upgrade: Callable[[], Deferred[None]],
    ) -> None:
        home = base.home.path
        self.audits = Audits(
            Runner(base.reactor, base.clock),
            base.clock,
            home / AUDITS_DIRECTORY,
            base.home.apps,
            runtime=runtime.node,
            events=base.events,
            facts=runtime.analyzer.of,
            runs_here=lambda app: self.controller.machines.runs_here(app),  # noqa: PLW0108 - created later
            leads=lambda app: self.controller.machines.updates_here(app),  # noqa: PLW0108 - created later
            checked=lambda name: self.controller.release_commands.security.follow_check(name),  # noqa: PLW0108 - created later
        )
        self.interruptions = Interruptions(
            home / DEPLOYMENTS_FILE, store, state.sites.copies, records.problems.look
        )
        self.controller = Controller(
            ControlParts(
                store=store,
                apps=state.apps,
                logs=records.logs,
                access=records.access,
                releases=runtime.releases,
                nodes=runtime.nodes,
                data=runtime.data,
                clock=base.clock,
                in_thread=deferToThread,
                overrides=base.overrides,
                port_is_free=port_is_free,
                trouble=network.edges.trouble,
                obstacle=network.edges.obstacle,
                caches=network.edges.caches,
                events=base.events,
                notifier=notifier,
                first_start=FirstStart(
                    base.clock,
                    base.events,
                    records.logs,
                    partial(Visitor, base.reactor, base.clock),
                    records.home_pages,
                    logins=runtime.databases.placeholders,
                    latest_facts=runtime.analyzer.latest,
                ),
                builds=state.builds,
                databases=runtime.databases,
                certificate=network.certificates.app_certificate,
                isolation_fault=runtime.confiner.isolation_fault,
                push_secret=network.secrets.push,
                renew=upgrade,
                confinement=lambda: in_force(
                    runtime.confiner,
                    runtime.monitor.apps.values(),
                    self.controller.machines.runs_here,
                ),
                sites=state.sites,
                audits=self.audits,
                run_job=runtime.monitor.run_job,
                store_evidence=runtime.monitor.store_evidence,
                overlap_objection=runtime.monitor.overlap_objection,
                commands=runtime.commands,
                findings=(
                    self.audits.findings,
                    state.intrusions.findings,
                    partial(interrupted_renewal, network.secrets),
                ),
                problems=records.problems.of_app,
                building=state.intrusions.building,
                watch=DataGuard(base.home.apps, runtime.databases, base.clock, deferToThread).watch,
                interruptions=self.interruptions,
                facts=runtime.analyzer.of,
            )
        )

"""Creates the controller, the vulnerability scanner and the record of running deployments."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread

from ood.audit.service import VulnerabilityScanner
from ood.backups.moves.service import Moves
from ood.common.paths import AUDITS_DIRECTORY, DEPLOYMENTS_FILE, PAGE_FILES_FILE, UPDATES_DIRECTORY
from ood.common.speed import monitoring_clock
from ood.composition.app_state import AppStateSubsystem
from ood.composition.foundation import SharedResources
from ood.composition.network import NetworkSubsystem
from ood.composition.records import RecordsSubsystem
from ood.composition.runtime import RuntimeSubsystem
from ood.control.apps.variables import AppVariables
from ood.control.controller import Controller
from ood.control.dependencies import Dependencies as ControlDependencies
from ood.control.deploying.rebuilds import PendingRebuilds
from ood.control.incidents.secret_rotation import interrupted_rotation_findings
from ood.control.records.interruptions import InterruptedDeployments
from ood.control.updates.service import Updater, UpdaterDependencies
from ood.control.updates.versions import KnownVersions
from ood.control.verification.first_start import FirstStartCheck
from ood.deploy.releases.files import ReleaseFiles
from ood.interfaces import IStore
from ood.model.monitoring.actions import OOD, Actor
from ood.net.listen import port_is_free
from ood.notify.service import Notifier
from ood.procmon.sandbox_status import collect_sandbox_status
from ood.procmon.verification.page_files import PageFileCheck
from ood.procmon.verification.visitor import PageVisitor
from ood.proxysupervisor.preview import LocalProxyPreview
from ood.snapshots.loss_detection.detector import LossDetector
from ood.system.runner import Runner


class ControlSubsystem:
    """Creates the controller, the vulnerability scanner and the record of deployments."""

    controller: Controller

    def __init__(
        self,
        base: SharedResources,
        store: IStore,
        *,
        records: RecordsSubsystem,
        runtime: RuntimeSubsystem,
        network: NetworkSubsystem,
        state: AppStateSubsystem,
        notifier: Notifier,
        upgrade: Callable[[], Deferred[None]],
        moves: Callable[[], Moves],
    ) -> None:
        home = base.home.path
        self.audits = VulnerabilityScanner(
            Runner(base.reactor, base.clock),
            base.clock,
            home / AUDITS_DIRECTORY,
            base.home.apps,
            runtime=runtime.node,
            events=base.events,
            facts=runtime.analyzer.of,
            runs_here=lambda app: self.controller.machines.runs_here(app),  # noqa: PLW0108 - created later
            leads=lambda app: self.controller.machines.updates_here(app),  # noqa: PLW0108 - created later
            checked=lambda name: self.controller.release_commands.security.patch_after_scan(name),  # noqa: PLW0108 - created later
        )
        self.interruptions = InterruptedDeployments(
            home / DEPLOYMENTS_FILE, store, state.archives.list_snapshots, records.problems.refresh
        )
        versions = KnownVersions(store, home / UPDATES_DIRECTORY, runtime.releases.revision)
        runtime.releases.on_resolved = versions.answered
        preview = LocalProxyPreview(store, network.proxies.assets, base.ports)
        runtime.context.page_files = page_files = PageFileCheck(preview, home / PAGE_FILES_FILE)
        store.subscribe(page_files.converge)
        self.variables = AppVariables(store, runtime.analyzer, runtime.context.background)
        self.controller = Controller(
            ControlDependencies(
                store=store,
                apps=state.apps,
                logs=records.logs,
                access_logs=records.access,
                releases=runtime.releases,
                nodes=runtime.nodes,
                data=runtime.data,
                clock=base.clock,
                in_thread=deferToThread,
                overrides=base.overrides,
                port_is_free=port_is_free,
                trouble=network.proxies.trouble,
                check_not_moving=lambda name: moves().check_not_paused(name),
                claim_moved=lambda name, is_rollback: moves().claim(name, is_rollback),
                obstacle=network.proxies.obstacle,
                ask_auth_server=network.proxies.ask_auth_server,
                caches=network.proxies.caches,
                events=base.events,
                notifier=notifier,
                first_start=FirstStartCheck(
                    base.clock,
                    base.events,
                    records.logs,
                    partial(PageVisitor, base.reactor, base.clock),
                    records.home_pages,
                    logins=runtime.databases.placeholders,
                    latest_facts=runtime.analyzer.latest,
                    page_files=page_files,
                ),
                builds=state.builds,
                databases=runtime.databases,
                certificate=network.certificates.app_certificate,
                check_dns_provider=network.certificates.check_dns_provider,
                isolation_fault=runtime.sandboxer.isolation_fault,
                push_secret=network.secrets.webhook_secret,
                upgrade=upgrade,
                sandbox_status=lambda: collect_sandbox_status(
                    runtime.sandboxer,
                    runtime.monitor.apps.values(),
                    self.controller.machines.runs_here,
                ),
                snapshots=state.archives,
                audits=self.audits,
                update_status=versions.status,
                key_advice=self.variables.advice,
                pending_rebuild=PendingRebuilds(
                    store, ReleaseFiles(base.home.apps), runtime.public_url
                ).of,
                deploying=versions.deploying,
                run_job=runtime.monitor.run_job,
                store_evidence=runtime.monitor.store_evidence,
                amend_remedies=runtime.monitor.amend_remedies,
                advise=lambda name, *failure: records.rollback_advice(
                    name, runtime.monitor.advise(name, *failure)
                ),
                inspect_storage=runtime.monitor.inspect_storage,
                overlap_objection=runtime.monitor.overlap_objection,
                rollback_objection=runtime.monitor.rollback_objection,
                doubting=runtime.monitor.doubting,
                checking=runtime.monitor.checking,
                commands=runtime.commands,
                findings=(
                    self.audits.findings,
                    state.intrusions.findings,
                    partial(interrupted_rotation_findings, network.secrets),
                ),
                secrets=state.masker.secrets,
                problems=records.problems.listed_for,
                condition=records.problems.condition,
                building=state.intrusions.during_build,
                watch_tables=LossDetector(
                    base.home.apps, runtime.databases, base.clock, deferToThread
                ).watch,
                failures=records.failures,
                columns=records.columns,
                interruptions=self.interruptions,
                facts=runtime.analyzer.of,
            )
        )
        self.updater = Updater(
            UpdaterDependencies(
                store=store,
                clock=monitoring_clock(base.clock),
                events=base.events,
                versions=versions,
                failures=records.failures,
                leads=self.controller.machines.updates_here,
                lock=self.controller.locks.cache_lock,
                resolve_ref=runtime.releases.resolve,
                deploy=partial(network.pushes.deploy_if_new, by=Actor(OOD)),
            )
        )

"""The controller: the only way to change apps and settings.

A command commits a new document to the store; the store notifies the process monitor and the proxy,
which apply it. Then the command waits until it has taken effect.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorFDSet
from zope.interface import implementer

from ood.common.background import InThread
from ood.common.home import StateDirectory
from ood.control.apps.configuration import ConfigCommands
from ood.control.apps.creation import AppCreator
from ood.control.apps.deletion import AppDeleter
from ood.control.apps.lifecycle import AppLifecycle
from ood.control.apps.privacy import PrivacyCommands
from ood.control.apps.proxy_commands import ProxyCommands
from ood.control.apps.releases import ReleaseCommands
from ood.control.apps.statuses import AppStatuses
from ood.control.apps.workers import WorkerCommands
from ood.control.clones.cloner import Cloner
from ood.control.databases.readiness import ReadinessChecker
from ood.control.dependencies import Dependencies
from ood.control.deploying.auto_rollback import AutoRollback
from ood.control.deploying.deployments import Deployments
from ood.control.deploying.directory_reader import DirectoryReader
from ood.control.deploying.directory_watch import DirectoryWatch
from ood.control.housekeeping.disk_cleanup import DiskCleanup
from ood.control.housekeeping.nodejs_versions import NodejsCommands
from ood.control.housekeeping.service_upgrade import upgrade_if_idle
from ood.control.housekeeping.snapshots import SnapshotCommands
from ood.control.housekeeping.storage import StorageReports
from ood.control.locks import AppLocks
from ood.control.logs.reading import LogReader
from ood.control.machines import Machines
from ood.control.notifications import NotificationChannels
from ood.databases.service import Databases
from ood.events.action_log import ActionLog
from ood.interfaces import IController, INotifier
from ood.interfaces.data import IAppArchives, IDatabases
from ood.interfaces.server_file import IServerFile
from ood.model.data.backups import BackupStatus
from ood.model.deployment.public_url import PublicUrl
from ood.model.document import Settings
from ood.procmon.sandbox_status import collect_sandbox_status
from ood.store.settings_records import SettingsRecords
from ood.system.runner import Runner


@implementer(IController)
class Controller:
    """The entry point for all commands that read or change apps and settings.

    It creates the objects that execute the commands, and exposes their methods as
    :class:`IController`. The API uses only that interface. The rest of the service also uses the
    objects themselves.

    :param upgrade: replaces the service by the installed version of ood.
    """

    def __init__(
        self, deps: Dependencies, notifier: INotifier, upgrade: Callable[[], Deferred[None]]
    ) -> None:
        self.deps = deps
        self.machines = machines = Machines(deps)
        self.is_switching = deps.snapshots.is_switching
        self.locks = locks = AppLocks(deps, machines)
        self.deployments = deployments = Deployments(deps, machines, locks)
        self.snapshots = SnapshotCommands(deps, machines, locks)
        self.nodes = nodes = NodejsCommands(deps, machines, locks)
        self.readiness = readiness = ReadinessChecker(deps, machines)
        self.settings = ConfigCommands(deps, machines, deployments)
        self._statuses = statuses = AppStatuses(deps, machines, readiness)
        self.lifecycle = AppLifecycle(
            deps, machines, nodes=nodes, readiness=readiness, statuses=statuses
        )
        self.workers = WorkerCommands(deps, machines, nodes=nodes, statuses=statuses)
        self.deletion = AppDeleter(deps, machines, locks, nodes=nodes, lifecycle=self.lifecycle)
        self.release_commands = ReleaseCommands(
            deps,
            machines,
            deployments,
            nodes=nodes,
            readiness=readiness,
            statuses=statuses,
            creation=AppCreator(deps, machines, locks, self.settings),
        )
        self._bind_app_commands()
        self._bind_release_commands()
        self._bind_queries()
        self._bind_service_commands(notifier, upgrade)

    def _bind_app_commands(self) -> None:
        commands = ProxyCommands(self.deps, self.machines, self._statuses)
        self.init = self.settings.add
        self.configure = self.settings.change
        self.delete = self.deletion.delete
        self.start = self.lifecycle.start
        self.stop = self.lifecycle.stop
        self.restart = self.lifecycle.restart
        self.scale = self.workers.scale
        self.send_signal = self.workers.send_signal
        self.run_job = self.workers.run_job
        self.maintenance = commands.set_maintenance
        self.clear_cache = commands.clear_cache

    def _bind_release_commands(self) -> None:
        commands = self.release_commands
        self.init_from = commands.init_from
        self.deploy = commands.deploy
        self.plan = commands.plan
        self.preview = commands.dry_run_plans
        self.rollback = commands.rollback
        self.push_hook = commands.push_hook
        self.audit = commands.security.audit

    def _bind_queries(self) -> None:
        logs = LogReader(self.deps)
        self.configuration = self.settings.show
        self.releases = self.release_commands.listed
        self.copies = self.snapshots.listed
        self.status = self._statuses.listed
        self.statuses = self._statuses.all
        self.deaths = self._statuses.deaths
        self.diagnose = self._statuses.diagnose
        self.tail = logs.tail
        self.follow = logs.follow

    def _bind_service_commands(
        self, notifier: INotifier, upgrade: Callable[[], Deferred[None]]
    ) -> None:
        channels = NotificationChannels(self.deps.store, notifier)
        self.reload = self.settings.reload
        self.renew = lambda: upgrade_if_idle(self.deps, self.locks, upgrade)
        self.obstacle = self.deps.proxy.obstacle
        self.confinement = lambda: collect_sandbox_status(
            self.deps.security.sandboxer, self.deps.monitor.apps.values(), self.machines.runs_here
        )
        self.node_versions = self.nodes.listed
        self.update_node = self.nodes.update
        self.notify_targets = channels.listed
        self.add_notify_target = channels.add
        self.remove_notify_target = channels.remove
        self.test_notifications = channels.test

    def make_disk_cleanup(
        self, home: StateDirectory, runner: Runner, in_thread: InThread
    ) -> DiskCleanup:
        return DiskCleanup(
            home, self.deps, self.locks, self.nodes, runner=runner, in_thread=in_thread
        )

    def make_storage_reports(
        self, home: StateDirectory, runner: Runner, backups: Callable[[], BackupStatus]
    ) -> StorageReports:
        return StorageReports(
            home, self.deps, runner, is_locked=self.locks.is_locked, backups=backups
        )

    def make_auto_rollback(self, actions: ActionLog) -> AutoRollback:
        return AutoRollback(self.deps, self.deployments, self.readiness, actions)

    def make_directory_watch(self, reactor: IReactorFDSet) -> DirectoryWatch:
        reader = DirectoryReader(self.deps, self.machines, self.readiness.steps)
        return DirectoryWatch(self.deps, reader, reactor)

    def make_privacy(self, url_of: PublicUrl) -> PrivacyCommands:
        return PrivacyCommands(self.deps, self.settings, self._statuses, url_of)

    def make_server_file(
        self,
        databases: Databases,
        at_start: Settings,
        records: SettingsRecords,
        home: StateDirectory,
        machine: str,
    ) -> IServerFile:
        from ood.control.server_file.commands import ServerFileCommands  # noqa: PLC0415 - few servers use it

        return ServerFileCommands(
            self.deps, self.machines, databases, at_start, records, home.apps, machine
        )

    def make_cloner(
        self, home: StateDirectory, archives: IAppArchives, databases: IDatabases
    ) -> Cloner:
        return Cloner(
            apps=home.apps,
            deps=self.deps,
            archives=archives,
            databases=databases,
            machines=self.machines,
            deployments=self.deployments,
            configuration=self.settings,
        )

"""Creates the services for clones, rehearsals and previews."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from ood.composition.foundation import SharedResources
from ood.composition.records import RecordsSubsystem
from ood.control.clones.database_mover import DatabaseMover
from ood.control.clones.lifecycle import CloneLifecycle
from ood.control.clones.service import CloneService
from ood.control.controller import Controller
from ood.control.housekeeping.storage import StorageReports
from ood.control.previews.lifecycle import PreviewLifecycle
from ood.control.previews.queue import PreviewQueue
from ood.control.previews.reports import PreviewReporter
from ood.databases.service import Databases
from ood.interfaces import IStore
from ood.model.document import App
from ood.notify.senders import NotificationSender
from ood.procmon.verification.visitor import PageVisitor
from ood.snapshots.service.app_archives import AppArchives


class CloneSubsystem:
    """The services for clones, rehearsals and branch previews, wired together."""

    def __init__(
        self,
        base: SharedResources,
        store: IStore,
        controller: Controller,
        *,
        records: RecordsSubsystem,
        archives: AppArchives,
        databases: Databases,
        storage: StorageReports,
        sender: NotificationSender,
        public_url: Callable[[str, App], str],
    ) -> None:
        cloner = controller.make_cloner(base.home, archives, databases)
        unfinished = records.unfinished_clones
        self.database_mover = DatabaseMover(
            cloner, databases, archives, unfinished, records.logs.notice
        )
        lifecycle = CloneLifecycle(
            controller.deletion, cloner, unfinished, self.database_mover, base.retries
        )
        self.clones = CloneService(
            controller, cloner, lifecycle, partial(PageVisitor, base.reactor, base.clock)
        )
        cloner.deployments.rehearse = self.clones.rehearse_before_migration
        self.previews = PreviewLifecycle(
            deps=cloner.deps,
            controller=controller,
            deployments=cloner.deployments,
            clones=self.clones,
            storage=storage,
            reports=PreviewReporter(
                store, base.clock, records.actions, sender, records.logs.notice, records.failures
            ),
            url_of=public_url,
        )
        self.preview_queue = PreviewQueue(store, base.clock, self.previews)

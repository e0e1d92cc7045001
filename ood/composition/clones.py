"""Creates the services for clones, rehearsals and previews."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from ood.composition.foundation import Foundation
from ood.composition.records import Records
from ood.control.clones.lifecycle import Lifecycle
from ood.control.clones.relocation import Relocation
from ood.control.clones.service import Clones
from ood.control.controller import Controller
from ood.control.housekeeping.storage import StorageReports
from ood.control.previews.lifecycle import Previews
from ood.control.previews.queue import PreviewQueue
from ood.control.previews.reports import Reports
from ood.data.contents.sitedata import SiteData
from ood.data.databases import Databases
from ood.interfaces import IStore
from ood.model.document import App
from ood.notify.senders import Sender
from ood.procmon.verification.visiting import Visitor


class Cloning:
    def __init__(
        self,
        base: Foundation,
        store: IStore,
        controller: Controller,
        *,
        records: Records,
        sites: SiteData,
        databases: Databases,
        storage: StorageReports,
        sender: Sender,
        public_url: Callable[[str, App], str],
    ) -> None:
        copier = controller.copier(base.home, sites, databases)
        unfinished = records.unfinished_clones
        self.relocation = Relocation(copier, databases, sites, unfinished, records.logs.notice)
        lifecycle = Lifecycle(
            controller.deletion, copier, unfinished, self.relocation, base.retries
        )
        self.clones = Clones(
            controller, copier, lifecycle, partial(Visitor, base.reactor, base.clock)
        )
        copier.deployments.rehearse = self.clones.before_migration
        self.previews = Previews(
            parts=copier.parts,
            controller=controller,
            deployments=copier.deployments,
            clones=self.clones,
            storage=storage,
            reports=Reports(store, base.clock, records.actions, sender, records.logs.notice),
            url_of=public_url,
        )
        self.preview_queue = PreviewQueue(store, base.clock, self.previews)

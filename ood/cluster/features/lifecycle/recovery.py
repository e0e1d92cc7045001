"""Tells a server that has lost its cluster which apps it can bring up, and how."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from ood.cluster.features.lifecycle.former_cluster import FormerCluster, read_former_cluster
from ood.cluster.features.standby_files import current_at, read_records
from ood.cluster.features.stranded_apps import stranded_troubles
from ood.common.clock import wall_time
from ood.common.home import StateDirectory
from ood.errors import ConflictError, LossyRemedy
from ood.interfaces import IStore
from ood.model.apps.types import PROXY
from ood.model.cluster.recovery import JOIN, RECOVER, LocalCopy, RecoveryPlan, describe_age
from ood.model.document import Document
from ood.model.monitoring.conditions import DOWN
from ood.model.monitoring.problems import Trouble, TroubleRelation


def plan_recovery(
    home: StateDirectory, document: Document, former: FormerCluster, led: Collection[str] = ()
) -> RecoveryPlan:
    """Return what this server can run without the other members.

    :param document: its configuration after leaving ``former``.
    :param led: the apps whose standbys still have a leader.
    """
    copies = {
        app: LocalCopy(
            app=app,
            current_at=current_at(home.path, record.standby),
            running=app not in former.stopped,
        )
        for record in read_records(home.path)
        if (app := record.standby.app) in document.apps and app not in led
    }
    absent = former.elsewhere - former.stopped - copies.keys()
    return RecoveryPlan(
        machine=former.machine,
        address=former.address,
        floating=tuple(str(stored.floating) for stored in former.floating),
        copies=tuple(copies.values()),
        lost={
            name: min(app.machines)
            for name, app in document.apps.items()
            if name in absent and app.machines and not app.running and app.type != PROXY
        },
    )


class Survivor:
    """A standalone server that has left a cluster without a quorum."""

    def __init__(self, home: StateDirectory, store: IStore) -> None:
        self._home, self._store = home, store

    def plan(self) -> RecoveryPlan:
        return plan_recovery(self._home, self._store.document, read_former_cluster(self._home))

    def troubles(self) -> Iterator[Trouble]:
        plan = self.plan()
        yield from (_unchosen(copy) for copy in plan.copies if copy.running)
        yield from stranded_troubles(plan.lost)

    def check_startable(self, app: str) -> None:
        for trouble in (_unchosen(copy) for copy in self.plan().copies if copy.app == app):
            raise ConflictError(trouble.cause.removesuffix("."), trouble.remedies)


def _unchosen(copy: LocalCopy) -> Trouble:
    return Trouble(
        kind="standby_choice",
        subject=copy.app,
        apps=(copy.app,),
        cause=f"{copy.app} is down: this server has left the cluster, so ood can't tell whether "
        f"the other copy is newer. The copy here {describe_age(copy.current_at, wall_time())}.",
        remedies=(
            RECOVER,
            LossyRemedy("if another server has recovered, use its copy instead", JOIN),
        ),
        relation=TroubleRelation.CAUSE,
        condition=DOWN,
    )

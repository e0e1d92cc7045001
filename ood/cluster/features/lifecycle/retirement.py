"""Makes a member passive once it has the proof that its cluster is superseded."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.cluster.features.dependencies import FeatureDependencies
from ood.cluster.features.lifecycle.superseded import (
    PassiveRecord,
    SupersededCluster,
    write_passive,
)
from ood.cluster.membership.identity import MemberIdentity
from ood.cluster.membership.recovery_proof import Recovery, RecoveryProof
from ood.cluster.membership.roster import Roster
from ood.cluster.membership.standing import MemberStanding
from ood.cluster.store.document import ClusterStore
from ood.common.background import BackgroundService
from ood.common.signing import key_pem
from ood.errors import OodError
from ood.model.cluster.recovery import readmit_remedy
from ood.model.document import Document
from ood.model.monitoring.problems import Trouble, TroubleRelation

RETRY_SECONDS = 30.0
"""Pause after a failed restart, as on a full disk; the apps are stopped meanwhile."""


def passive_trouble(me: str, recovery: Recovery, document: Document) -> Trouble:
    return Trouble(
        kind="passive_member",
        subject=me,
        apps=tuple(name for name, app in document.apps.items() if app.running),
        cause=f"{me} is passive: {recovery.machine} recovered the cluster without it at "
        f"{recovery.time:%Y-%m-%d %H:%M} UTC. {me} runs no apps, jobs or backups and takes no "
        "floating IP, but keeps its data.",
        remedies=(readmit_remedy(me, recovery.machine),),
        relation=TroubleRelation.CAUSE,
    )


class Retirement(BackgroundService):
    """Stores the proof, and restarts ood as a :class:`~.passive.PassiveMember`.

    Until then, the member's standing keeps its apps, floating IPs and Patroni stopped.
    """

    log = Logger()

    def __init__(
        self,
        deps: FeatureDependencies,
        standing: MemberStanding,
        roster: Roster,
        identity: MemberIdentity,
        restart_service: Callable[[], Deferred[None]],
        *,
        store: ClusterStore,
    ) -> None:
        super().__init__()
        self._deps, self._standing, self._roster = deps, standing, roster
        self._identity, self._restart_service = identity, restart_service
        self._store = store
        standing.subscribe(self._changed)

    def __call__(self) -> Iterator[Trouble]:
        if proof := self._standing.proof:
            yield passive_trouble(self._roster.me.name, proof.recovery, self._deps.store.document)

    def _changed(self) -> None:
        if proof := self._standing.proof:
            self._background.run("becoming passive", self._retire(proof))

    async def _retire(self, proof: RecoveryProof) -> None:
        cluster = SupersededCluster(proof, key_pem(self._identity.key), {**self._roster.entries})
        while True:
            try:
                record = PassiveRecord(self._roster.me, cluster, self._store.revision)
                write_passive(self._deps.home, record)
                await self._restart_service()
                return
            except (OSError, OodError) as error:
                self.log.error("can't restart as a passive member: {error}", error=str(error))
            await deferLater(self._deps.clock, RETRY_SECONDS)

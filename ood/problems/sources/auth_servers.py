"""Finds authentication servers that admit everyone."""

from __future__ import annotations

from functools import partial
from itertools import count

from twisted.internet.interfaces import IReactorTime

from ood.control.verification.auth_probe import (
    OPEN_FORWARD_AUTH,
    AskAuthServer,
    AuthProbe,
    auth_probes,
)
from ood.interfaces import IStore
from ood.model.monitoring.problems import Trouble, TroubleRelation
from ood.problems.probe import PeriodicProbe
from ood.problems.service import ProblemService
from ood.problems.sources.checks import ConcurrentChecks, previous_troubles
from ood.problems.sources.exposed_apps import LOOK_SECONDS, LOOKS_PER_ROUND, exposure_trouble
from ood.problems.sources.requester import AppRequester


class AuthServerProbe(PeriodicProbe):
    """Asks running apps' servers about a stranger. Without an answer, the last verdict stands."""

    def __init__(
        self,
        clock: IReactorTime,
        store: IStore,
        requester: AppRequester,
        problems: ProblemService,
        ask: AskAuthServer,
    ) -> None:
        super().__init__(clock, LOOK_SECONDS, self._survey)
        self._store, self._requester, self._ask = store, requester, ask
        self._checks = ConcurrentChecks[AuthProbe, bool | None](clock, self._background)
        self._earlier = previous_troubles(
            problems.unresolved(), OPEN_FORWARD_AUTH, TroubleRelation.NONE
        )
        self._verdicts: dict[AuthProbe, bool] = {}
        self._asked: dict[AuthProbe, object] = {}
        self._looks = count()

    def __call__(self) -> tuple[Trouble, ...]:
        super().__call__()
        probes = self._probes()
        undecided = {probe.app for probe in probes if probe not in self._verdicts}
        self._earlier = {name: self._earlier[name] for name in undecided & self._earlier.keys()}
        troubles = dict(self._earlier)
        for probe in filter(self._verdicts.get, reversed(probes)):
            is_private = bool(self._store.document.private_over(probe.app))
            troubles[probe.app] = exposure_trouble(probe.app, probe.finding(is_private=is_private))
        return tuple(troubles.values())

    def _probes(self) -> list[AuthProbe]:
        document = self._store.document
        names = (name for name, app in document.apps.items() if app.forward_auth and app.running)
        return [probe for name in names for probe in auth_probes(document, name)]

    async def _survey(self) -> list[Trouble]:
        probes, checks = self._probes(), {}
        self._verdicts = {probe: self._verdicts[probe] for probe in self._verdicts.keys() & probes}
        self._asked = {probe: self._asked[probe] for probe in self._asked.keys() & probes}
        is_round = next(self._looks) % LOOKS_PER_ROUND == 0
        names = {probe.server.app for probe in probes}
        workers = {name: self._requester.workers(name, failing=True)[:1] for name in names}
        for probe in probes:
            server, worker = (
                self._store.document.apps.get(probe.server.app),
                workers[probe.server.app],
            )
            # A server that may sleep is asked once for each start, or it would never be idle.
            if server is None or not server.running or (server.may_sleep and not worker):
                continue
            if self._asked.get(probe) != (server, worker) or (is_round and not server.may_sleep):
                self._asked[probe] = server, worker
                checks[probe] = partial(probe.succeeds, self._ask)
        for probe, admits in (await self._checks.run(checks)).items():
            if admits is not None:
                self._verdicts[probe] = admits
        return []

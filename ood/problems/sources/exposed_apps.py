"""Finds public apps that anyone can administer."""

from __future__ import annotations

from functools import partial
from itertools import count

from twisted.internet.interfaces import IReactorTime

from ood.control.verification.admin_probe import AdminProbe, public_probe
from ood.interfaces import IStore
from ood.model.document import Document
from ood.model.monitoring.findings import Finding
from ood.model.monitoring.problems import Trouble, TroubleRelation
from ood.model.remarks import NO_PASSWORD
from ood.problems.probe import PeriodicProbe
from ood.problems.service import ProblemService
from ood.problems.sources.checks import ConcurrentChecks, previous_troubles
from ood.problems.sources.requester import AppRequester
from ood.procmon.verification.visitor import NewVisitor
from ood.procmon.workers.worker import Worker

LOOK_SECONDS = 5.0
"""A new worker is asked soon, because it may have other settings or data."""
LOOKS_PER_ROUND = 12
"""Other workers are asked once a minute, which few apps' logs and rate limits mind."""


class ExposedAppProbe(PeriodicProbe):
    """Sends public apps their ``adminProbe``. Without an answer, the last verdict stands."""

    def __init__(
        self,
        clock: IReactorTime,
        store: IStore,
        requester: AppRequester,
        problems: ProblemService,
        visitor: NewVisitor,
    ) -> None:
        super().__init__(clock, LOOK_SECONDS, self._survey)
        self._store, self._requester, self._visitor = store, requester, visitor
        self._checks: ConcurrentChecks[str, bool | None] = ConcurrentChecks(clock, self._background)
        self._exposed = {
            *previous_troubles(problems.unresolved(), NO_PASSWORD, TroubleRelation.NONE)
        }
        self._document: Document | None = None
        self._probes: dict[str, AdminProbe] = {}
        self._asked: dict[str, tuple[Worker, AdminProbe]] = {}
        self._looks = count()

    def __call__(self) -> tuple[Trouble, ...]:
        super().__call__()
        self._follow_settings()
        return tuple(
            exposure_trouble(name, self._probes[name].finding(name))
            for name in sorted(self._exposed)
        )

    def _follow_settings(self) -> None:
        if (document := self._store.document) is not self._document:
            self._document = document
            self._probes = {
                name: probe
                for name, app in document.apps.items()
                if app.running and (probe := public_probe(document, name))
            }
            self._asked = {name: self._asked[name] for name in self._asked.keys() & self._probes}
        self._exposed &= self._probes.keys()

    async def _survey(self) -> list[Trouble]:
        self._follow_settings()
        is_round, checks = next(self._looks) % LOOKS_PER_ROUND == 0, {}
        for name, probe in self._probes.items():
            for worker in self._requester.workers(name, failing=name not in self._asked)[:1]:
                if is_round or self._asked.get(name) != (worker, probe):
                    self._asked[name] = worker, probe
                    visitor = self._visitor(name, worker.app.settings, worker.endpoints.connect)
                    checks[name] = partial(probe.succeeds, visitor)
        for name, succeeds in (await self._checks.run(checks)).items():
            if succeeds:
                self._exposed.add(name)
            elif succeeds is not None:
                self._exposed.discard(name)
        return []


def exposure_trouble(name: str, found: Finding) -> Trouble:
    cause = f"{name}: {found.cause}."
    return Trouble(
        kind=found.kind, subject=name, apps=(name,), cause=cause, remedies=found.remedies
    )

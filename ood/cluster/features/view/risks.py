"""Collects where each app's data is, to tell what the loss of a member would cost."""

from __future__ import annotations

from contextlib import suppress

import msgspec
from twisted.internet.defer import Deferred, DeferredLock, gatherResults

from ood.api.responses import WebRequest
from ood.api.router import Route, Router
from ood.cluster.features.databases import is_on_loopback
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.errors import OodError
from ood.model.apps.types import PROXY
from ood.model.cluster.risks import LossRisk, LossRiskList, MemberData, assess_app, with_standby
from ood.model.data.engines import TITLES

TOPIC = "risks"
ANSWER_SECONDS = 5.0
"""Timeout for a member's report; commands that wait for it have a limit of their own."""

Report = dict[str, MemberData]


class RiskAssessor:
    """Asks the members for the files and backups of their apps."""

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        self._cluster, self._members, self._deps = cluster, cluster.members, deps
        assert deps.controller.machines.cluster is not None
        self._relocation = deps.controller.machines.cluster.relocation
        self._searching = DeferredLock()

    async def assess(self) -> LossRiskList:
        answering = sorted({self._members.me, *self._members.answering})
        asked = [Deferred.fromCoroutine(self._report_of(machine)) for machine in answering]
        reports = dict(zip(answering, await gatherResults(asked, consumeErrors=True), strict=True))
        keeps_quorum = len(answering) - 1 > len(self._members.machines) // 2
        risks: list[LossRisk] = []
        for name, app in sorted(self._deps.store.document.apps.items()):
            if app.type == PROXY:
                risks.append(LossRisk(app=name))
                continue
            runners = {
                machine: reports.get(machine, {}).get(name)
                for machine in self._relocation.machines_of(app)
            }
            standbys = self._cluster.standbys
            standby = None if standbys is None else standbys.status(name)
            risks += (
                with_standby(risk, standby, keeps_quorum=keeps_quorum)
                for risk in assess_app(name, runners, self._databases(name), answering)
            )
        return LossRiskList(risks=tuple(risks))

    def _databases(self, name: str) -> dict[str, list[str]]:
        databases = self._deps.databases
        hosts = [(self._members.me, login) for login in databases.of(name)]
        hosts += ((remote.machine, remote.login) for remote in databases.remote(name))
        found: dict[str, list[str]] = {}
        for machine, login in hosts:
            if not login.external or is_on_loopback(login):
                found.setdefault(machine, []).append(TITLES.get(login.engine, login.engine))
        return found

    async def _report_of(self, machine: str) -> Report:
        if machine == self._members.me:
            return await self.report()
        with suppress(OodError):  # it has just failed
            path = f"/cluster/{TOPIC}"
            answer = await self._members.ask(machine, "GET", path, seconds=ANSWER_SECONDS)
            return msgspec.convert(answer, Report)
        return {}

    async def report(self, _request: WebRequest | None = None) -> Report:
        deps, report = self._deps, {}
        backups = deps.backups.status().apps
        async with self._searching:
            for name, app in deps.store.document.apps.items():
                if app.type == PROXY or not deps.controller.machines.runs_here(app):
                    continue
                paths, is_current = await self._relocation.written_on(self._members.me, name, app)
                if is_current:
                    report[name] = MemberData(
                        files=tuple(paths or ()) if app.release else (app.cwd,),
                        off_site=backups[name].off_site if name in backups else None,
                    )
        return report


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    assessor = RiskAssessor(cluster, deps)
    cluster.routes.mount(TOPIC, Router([(Route("GET", "/"), assessor.report)]))
    deps.api.cluster_handlers.risks = assessor.assess

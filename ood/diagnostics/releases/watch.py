"""The watch of one deployment, from its switch to its verdict."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from msgspec.structs import replace
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from ood.common.background import run_shielded
from ood.common.clock import to_rfc3339, wall_time
from ood.control.deploying.auto_rollback import AutoRollback, RollbackResult
from ood.control.deploying.deployments import Deployments
from ood.control.deploying.verdicts import Switch
from ood.control.records.builds import BuildRecorder
from ood.diagnostics.releases.core.comparison import Regression, ReleaseComparison
from ood.diagnostics.releases.core.findings import (
    QUOTE_LENGTH_MAX,
    Finding,
    closing_verdict,
    evidence_objection,
    severity,
)
from ood.diagnostics.releases.traffic import Measurement, ReleaseTraffic, TrafficQuery
from ood.interfaces import IStore
from ood.model.deployment.release import OWN_DIRECTORY, Release
from ood.model.deployment.verdict import ReleaseVerdict, VerdictState
from ood.model.monitoring.problems import Problem
from ood.model.settings.release_watch import WATCH_MS_MAX
from ood.text.durations import rough_duration

LOOK_SECONDS = 5.0
"""Interval between comparisons; visitors get errors meanwhile."""
FAILURES = frozenset({"crash", "errors", "route", "spin"})
"""Kinds of problems with which no release passes: a dead worker's requests aren't counted."""


@dataclass(frozen=True, kw_only=True)
class WatchDependencies:
    """What all watches share.

    :ivar clock: the monitoring clock.
    :ivar problems: returns those of an app.
    :ivar unanswered: describes each route of an app whose requests wait without an end.
    """

    clock: IReactorTime
    store: IStore
    builds: BuildRecorder
    deployments: Deployments
    traffic: ReleaseTraffic
    rollback: AutoRollback
    problems: Callable[[str], Sequence[Problem]]
    unanswered: Callable[[str], Sequence[str]]


class ReleaseWatch:
    """Compares a deployment's releases with the previous ones, and acts on a regression.

    :param build: the build that gets the verdict.
    :param report: called with a regression, and again whenever that changes.
    """

    def __init__(
        self, deps: WatchDependencies, switch: Switch, build: str, report: Callable[[Finding], None]
    ) -> None:
        self._deps, self._switch, self._build, self._report = deps, switch, build, report
        self._comparisons = {app: ReleaseComparison() for app in switch.changed}
        self._measured: dict[str, Measurement] = {}
        self._finding: Finding | None = None
        self._since = to_rfc3339(wall_time())
        self._veto = ""
        self._is_over = False

    async def run(self) -> None:
        clock, switch = self._deps.clock, self._switch
        seconds = switch.after[switch.name].release_watch / 1000
        end = clock.seconds() + seconds
        summary = f"ood compares it with the previous release for {rough_duration(seconds)}."
        self._record(ReleaseVerdict(state="watching", summary=summary))
        try:
            while not self._is_over:
                await deferLater(clock, LOOK_SECONDS)
                await self._look(is_last=clock.seconds() >= end)
        finally:
            self._deps.builds.end_watch(switch.name, self._build)

    def _record(self, verdict: ReleaseVerdict) -> None:
        self._deps.builds.set_verdict(self._switch.name, self._build, verdict)

    def _end(self, state: VerdictState, summary: str) -> None:
        """End the watch. A regression that it has found remains its verdict."""
        self._is_over = True
        if self._finding is None:
            self._record(ReleaseVerdict(state=state, summary=summary))

    async def _look(self, *, is_last: bool) -> None:
        found = await self._compare(is_last=is_last)
        is_suspect = any(comparison.has_suspects for comparison in self._comparisons.values())
        # From the first suspicion on: a database may be back by the time that it is confirmed.
        outage = await self._deps.rollback.outage(self._switch) if is_suspect else ""
        if reason := self._interruption():
            self._end("interrupted", f"The watch ended early, because {reason}.")
        elif outage:
            self._end("interrupted", f"Requests got worse, but {outage}, so ood didn't roll back.")
        else:
            if found:
                await self._act(*max(found, key=self._rank))
            if is_last:
                self._conclude()

    @staticmethod
    def _rank(item: tuple[str, Regression]) -> tuple[bool, bool, int]:
        _, regression = item
        return *severity(regression), regression.after.errors

    def _interruption(self) -> str:
        document = self._deps.store.document
        if not self._switch.is_current(document):
            return "the release was replaced"
        app = document.app(self._switch.name)
        if not app.running:
            return "the app was stopped"
        return "" if app.diagnostics and app.release_watch else "it was turned off"

    async def _compare(self, *, is_last: bool) -> list[tuple[str, Regression]]:
        deps, switch, found = self._deps, self._switch, []
        for app, comparison in self._comparisons.items():
            releases = switch.before[app].release or "", switch.after[app].release or ""
            query = TrafficQuery(app, *releases, WATCH_MS_MAX / 1000)
            self._measured[app] = measured = await deps.traffic.measure(query, self._since)
            regressions = comparison.update(
                deps.clock.seconds(),
                measured.before,
                measured.after,
                is_server_busy=deps.deployments.busy,
                flood_limit=measured.flood_limit,
            )
            if is_last and self._finding is None:
                regressions += comparison.unconfirmed()
            found += [(app, regression) for regression in regressions]
        return found

    def _conclude(self) -> None:
        verdict = closing_verdict(self._comparisons.values())
        problems = (problem for app in self._comparisons for problem in self._deps.problems(app))
        failures = [problem for problem in problems if problem.kind in FAILURES]
        new = [problem.cause for problem in failures if problem.since >= self._since]
        new += (text for app in self._comparisons for text in self._deps.unanswered(app))
        if new:
            self._end("failing", new[0])
        elif failures:
            self._end("inconclusive", f"The app already had a problem: {failures[0].cause}")
        elif missing := self._missing():
            self._end("inconclusive", f"{verdict.summary} However, {missing}.")
        else:
            self._end(verdict.state, verdict.summary)

    def _missing(self) -> str:
        machines = sorted({name for app in self._measured.values() for name in app.missing})
        return f"the statistics of {', '.join(machines)} are missing" if machines else ""

    async def _act(self, app: str, regression: Regression) -> None:
        switch, known = self._switch, self._finding
        if known is not None and severity(regression) < severity(known.regression):
            return
        release = self._deps.deployments.release_record(app, switch.after[app].release or "")
        errors = self._measured[app].errors if regression.symptom == "errors" else {}
        finding = Finding(
            app=app,
            regression=regression,
            error=errors.get(regression.after.route),
            title=_title(release),
            previous=switch.before[switch.changed[0]].release or OWN_DIRECTORY,
            releases={},
            time=wall_time(),
        )
        reason = self._veto or self._deps.rollback.objection(switch)
        if reason := reason or evidence_objection(regression) or self._missing():
            self._publish(finding, RollbackResult("withheld", reason))
        else:
            await run_shielded(self._roll_back(finding))

    async def _roll_back(self, finding: Finding) -> None:
        result = await self._deps.rollback.run(
            self._switch,
            f"{finding.regression.after.route} failed with {finding.title}",
            lambda: self._publish(finding, RollbackResult("running", "")),
        )
        self._veto = result.reason if result.is_final else ""
        self._is_over = result.state != "withheld"
        self._publish(finding, result)

    def _publish(self, finding: Finding, result: RollbackResult) -> None:
        switch = self._switch
        apps = switch.after if result.state == "withheld" else self._deps.store.document.apps
        self._finding = replace(
            finding,
            rollback=result.state,
            reason=result.reason,
            releases={name: apps[name].release for name in switch.changed},
        )
        self._record(self._finding.verdict())
        self._report(self._finding)


def _title(release: Release) -> str:
    if release.commit is None:
        return f"release {release.name}"
    return f'"{release.commit.message[:QUOTE_LENGTH_MAX]}" ({release.commit.name[:7]})'

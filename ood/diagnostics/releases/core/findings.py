"""What a watch has found, and how verdicts, alerts and ``ood why`` put it."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from datetime import datetime
from shlex import join

import msgspec

from ood.diagnostics.releases.core.comparison import (
    BROKEN_SHARE,
    CLIENTS_MIN,
    REQUESTS_MIN,
    Regression,
    ReleaseComparison,
    error_share,
    unserved_requests,
)
from ood.errors import Remedy
from ood.model.deployment.verdict import ReleaseVerdict, RollbackState
from ood.model.monitoring.diagnostics import Diagnosis, DiagnosisEvidence, ErrorGroup
from ood.model.monitoring.problems import with_full_stop
from ood.text.personal_data import error_signature

WORKED_SHARE_MAX = 0.05
"""A route with a larger share of errors in the previous release has failed there, too."""
QUOTE_LENGTH_MAX = 200
"""Characters of a commit's message, so that an alert has room for the outcome."""


class Finding(msgspec.Struct, frozen=True, kw_only=True):
    """A deployment's worst regression, and what was done about it.

    :ivar app: the deployed app, or its component that has the route.
    :ivar title: names the release's commit.
    :ivar previous: the release to which the deployed app can go back.
    :ivar releases: by app; the finding is over when one of them runs another release.
    :ivar reason: why the rollback was withheld or has failed, or its warnings.
    """

    app: str
    regression: Regression
    error: ErrorGroup | None
    title: str
    previous: str
    releases: Mapping[str, str | None]
    time: datetime
    rollback: RollbackState = "none"
    reason: str = ""

    def _measured(self) -> str:
        before, after = self.regression.before, self.regression.after
        if self.regression.symptom == "slow":
            return (
                f"{after.route} takes {after.p50_ms or 0:,.0f} ms since {self.title} was deployed "
                f"(before: {before.p50_ms or 0:,.0f} ms)."
            )
        verb, when = ("failed", "after") if self.rollback == "done" else ("fails", "since")
        return (
            f"{after.route} {verb}: {after.errors} of {after.requests} requests {when} "
            f"{self.title} was deployed (before: {before.errors} of {before.requests})."
        )

    def _outcome(self) -> str:
        match self.rollback:
            case "done":
                text = f"ood rolled back to release {self.previous}"
                return with_full_stop("; ".join(filter(None, (text, self.reason))))
            case "running":
                return f"ood began a rollback to release {self.previous}."
            case "failed":
                return with_full_stop(f"The automatic rollback failed: {self.reason}")
        return with_full_stop(f"ood didn't roll back, because {self.reason}")

    def verdict(self) -> ReleaseVerdict:
        sentences = [self._measured(), self._outcome()]
        if error := self.error:
            place = f" at {error.location.file}:{error.location.line}" if error.location else ""
            sentences.insert(1, with_full_stop(error_signature(error.message, error.code) + place))
        summary = "".join(char if char.isprintable() else " " for char in " ".join(sentences))
        return ReleaseVerdict(state="regressed", summary=summary, rollback=self.rollback)

    def diagnosis(self, deployed: str, time: str) -> Diagnosis:
        evidence = [DiagnosisEvidence(kind="note", text=self._outcome())]
        if error := self.error:
            evidence.insert(
                0,
                DiagnosisEvidence(
                    kind="error", text=error.message, logged=error.logged, location=error.location
                ),
            )
        is_live = self.rollback in {"withheld", "failed"}
        rollback = Remedy("To go back", join(("ood", "rollback", deployed, self.previous)))
        diagnosis = Diagnosis(
            kind="regression",
            route="" if self.rollback == "done" else self.regression.after.route,
            summary=self._measured(),
            evidence=tuple(evidence),
            time=time,
        )
        return diagnosis.with_remedies(rollback) if is_live else diagnosis


def evidence_objection(regression: Regression) -> str:
    """Return why the numbers don't justify a rollback; empty if they do."""
    if regression.symptom == "slow":
        return "it does that only for errors"
    if error_share(regression.before) > WORKED_SHARE_MAX:
        return "the route had errors in the previous release, too"
    if regression.clients < CLIENTS_MIN:
        return f"fewer than {CLIENTS_MIN} clients are known to be affected"
    if regression.is_flooded and error_share(regression.after) < BROKEN_SHARE:
        return "the app is overloaded, which may explain the errors"
    if not regression.is_confirmed:
        return "too few later requests came to confirm the errors"
    return ""


def severity(regression: Regression) -> tuple[bool, bool]:
    """Return a sort key: first whether it justifies a rollback, then errors over slowness."""
    return not evidence_objection(regression), regression.symptom == "errors"


def closing_verdict(comparisons: Collection[ReleaseComparison]) -> ReleaseVerdict:
    """Return the verdict of a watch that has found no regression."""
    doubtful = [stats for comparison in comparisons for stats in comparison.doubtful()]
    requests = sum(comparison.compared_requests for comparison in comparisons)
    if doubtful:
        worst = max(doubtful, key=lambda stats: stats.requests)
        summary = (
            f"{worst.route} didn't serve {unserved_requests(worst)} of "
            f"{worst.requests} requests, but ood can't tell whether the release is the cause."
        )
    elif slowed := [stats for comparison in comparisons for stats in comparison.slowed_by_flood()]:
        summary = (
            f"{slowed[0].route} took {slowed[0].p50_ms or 0:,.0f} ms, but a flood of requests may "
            "explain that."
        )
    elif waiting := [stats for comparison in comparisons for stats in comparison.waiting()]:
        summary = (
            f"{waiting[0].route} now takes {waiting[0].p50_ms or 0:,.0f} ms, which is only normal "
            "for a long poll."
        )
    elif requests < REQUESTS_MIN:
        summary = (
            f"Too little traffic: {requests} of the {REQUESTS_MIN} requests needed, on routes "
            "that were also measured in the previous release."
        )
    else:
        summary = f"No route became clearly worse in {requests:,} requests."
        return ReleaseVerdict(state="passed", summary=summary)
    return ReleaseVerdict(state="inconclusive", summary=summary)

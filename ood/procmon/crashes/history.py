"""The last deaths of an app's workers, which survive restarts of the service."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

from msgspec import structs

from ood import actions
from ood.common.clock import to_rfc3339
from ood.common.recordfile import RecordList
from ood.errors import Remedy, WorkerError
from ood.model.death import KILL_TIMEOUT, OOM_KILL, DeathList, DeathReport
from ood.model.remedies import (
    RemedyChange,
    advice_text,
    see_why,
    setting_remedy,
    with_retry,
)
from ood.procmon.core.causes import CrashCause, ExitFacts, explain_exit
from ood.procmon.core.crashreport import describe_common_request
from ood.procmon.core.ending import Ending
from ood.procmon.crashes.record import WorkerDeath, signal_name
from ood.system.process import NOT_STARTED
from ood.system.sandbox.messages import DENIAL_MARKERS

STARTUP_SECONDS = 5.0
"""A worker may listen first, and then connect to its database within this time."""
DEATHS_KEPT = 20
"""Deaths to keep for ``ood why``."""
_POSITION = re.compile(r" at /\S*/([^/:]+)(?::\d+)+$")


def explain_death(app: str, death: WorkerDeath, current: str = "") -> CrashCause:
    """Diagnose a worker's death from its own evidence.

    :param current: the app's release; a worker of a later one belonged to a refused switch.
    """
    if death.evidence.release <= current:
        return _cause(app, death, death.evidence.cwd)
    cause, retry = _cause(app, death, ""), actions.deploy(app)
    return replace(cause, hint=with_retry(cause.remedies, app, retry, ("restart",)))


def _cause(app: str, death: WorkerDeath, cwd: str) -> CrashCause:
    if death.ending is Ending.NOT_SPAWNED:
        return CrashCause("start", hint=[_applied(remedy, app) for remedy in death.spawn_remedies])
    if (why := death.kill_reason) is not None:
        return CrashCause(OOM_KILL if why.is_for_memory else "killed", why.text, why.remedy)
    if death.ending is Ending.KILL_TIMEOUT:
        text = "allow more time than its longest job takes"
        remedy = setting_remedy(text, app, "killTimeout", "TIME", then="")
        return CrashCause(KILL_TIMEOUT, "its current job may be unfinished", remedy)
    evidence = death.evidence
    facts = ExitFacts(
        app=app,
        cwd=cwd,
        ending=death.ending,
        other_ports=death.other_ports,
        code=death.code,
        signal="" if death.signal is None else signal_name(death.signal),
        err=evidence.err,
        log=evidence.log,
        thrown=evidence.thrown,
        oom_killed=evidence.oom_killed,
        hung=evidence.hung,
        had_started=death.was_serving and death.uptime_seconds > STARTUP_SECONDS,
        app_facts=evidence.app_facts,
    )
    cause, refusal = explain_exit(facts), death.refusal
    if refusal is None or not (DENIAL_MARKERS.search(cause.error) or death.code == NOT_STARTED):
        return cause
    return CrashCause(
        "confined", refusal.explanation, refusal.remedies, cause.error, is_certain=True
    )


def _applied(remedy: Remedy, app: str) -> Remedy:
    """Add the restart that a change of settings needs."""
    if not remedy.command.startswith("ood config") or "&&" in remedy.command:
        return remedy
    return remedy.with_steps(actions.sequence(remedy.steps, actions.restart(app)))


def early_death_error(app: str, worker: str, death: DeathReport) -> WorkerError:
    """Return the error of a command whose ``worker`` came online, but didn't last."""
    message = f"{app}: {worker} {death.reason} soon after it started"
    message += f": {death.explanation}" if death.explanation else ""
    return WorkerError(message, (*death.remedies, see_why(app)), death.log)


class CrashHistory:
    """The stored reports of an app's latest worker deaths, for ``ood why``.

    :param path: the file; read when it is first needed.
    """

    def __init__(self, path: Path) -> None:
        self._kept = RecordList(path, DeathReport, DEATHS_KEPT)
        self.forget = self._kept.forget

    def append(self, death: WorkerDeath, cause: CrashCause) -> DeathReport:
        """Store a death; return its report."""
        evidence = death.evidence
        report = DeathReport(
            time=to_rfc3339(death.time),
            instance=death.instance,
            pid=death.pid,
            reason=death.reason,
            cause=cause.kind,
            explanation=cause.text,
            advice=cause.advice,
            remedies=cause.remedies,
            error=cause.error,
            exit_code=death.code,
            signal="" if death.signal is None else signal_name(death.signal),
            uptime_ms=round(death.uptime_seconds * 1000),
            was_serving=death.was_serving,
            release=evidence.release,
            memory_bytes=evidence.memory_bytes,
            memory_growth=evidence.memory_growth,
            requests=evidence.requests,
            stack=evidence.stack,
            log=evidence.log,
        )
        self._kept.append(report)
        return report

    def had_error(self, error: str, release: str, *, before: str | None = None) -> bool:
        """Whether a worker of a release has died of this exception, in a file of the same name."""
        deaths = (one for one in self._kept.newest_first() if before is None or one.time < before)
        errors = (death.error for death in deaths if death.release == release)
        known = {_POSITION.sub(r" \1", each) for each in errors if each}
        return _POSITION.sub(r" \1", error) in known

    def amend_remedies(self, since: str, current: str, change: RemedyChange) -> None:
        """Change the remedies for recent deaths in releases other than the ``current`` one."""

        def amended(report: DeathReport) -> DeathReport:
            if report.time < since or report.release == current or not report.remedies:
                return report
            remedies = change(report.remedies)
            return structs.replace(report, remedies=remedies, advice=advice_text(remedies))

        self._kept.amend(amended)

    def blame_overlap(self, death: WorkerDeath) -> None:
        """Correct the report of a worker whose successor has started without the old worker."""
        text = "it can't run beside the old worker"
        advice = "nothing; ood now stops the old worker first (overlap false)"
        self._amend(death, cause="overlap", explanation=text, advice=advice, remedies=())

    def revise(self, death: WorkerDeath, cause: CrashCause) -> None:
        """Give a death's report the cause that was found later."""
        advice, remedies = cause.advice, cause.remedies
        self._amend(
            death, cause=cause.kind, explanation=cause.text, advice=advice, remedies=remedies
        )

    def _amend(self, death: WorkerDeath, **changes: object) -> None:
        own = (death.pid, to_rfc3339(death.time))
        self._kept.amend(
            lambda report: (
                structs.replace(report, **changes) if (report.pid, report.time) == own else report
            )
        )

    def listed(self) -> DeathList:
        """Return the deaths, newest first, and what they have in common."""
        newest = self._kept.newest_first()
        return DeathList(deaths=newest, pattern=describe_common_request(newest))

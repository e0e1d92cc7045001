"""The last deaths of an app's workers, which survive restarts of the service."""

from __future__ import annotations

from pathlib import Path
from shlex import quote

from msgspec import structs

from ood.common.clock import to_rfc3339
from ood.common.recordfile import RecordList
from ood.model.death import KILL_TIMEOUT, OOM_KILL, DeathList, DeathReport
from ood.procmon.core.advice import REPEAT, RESTART
from ood.procmon.core.causes import CrashCause, ExitFacts, explain_exit
from ood.procmon.core.crashreport import describe_common_request
from ood.procmon.core.ending import Ending
from ood.procmon.crashes.record import WorkerDeath, signal_name
from ood.system.process import NOT_STARTED
from ood.system.sandbox.messages import DENIAL_MARKERS

DEATHS_KEPT = 20
"""Deaths to keep for ``ood why``."""


def explain_death(app: str, death: WorkerDeath, current: str = "") -> CrashCause:
    """Diagnose a worker's death, taking memory limits and sandbox denials into account.

    :param current: the app's release; a worker of a newer one belonged to a deployment.
    """
    if death.out_of_memory is not None:
        return CrashCause(OOM_KILL, death.out_of_memory.text, death.out_of_memory.advice)
    if death.ending is Ending.KILL_TIMEOUT:
        command = f"ood config -a {quote(app)} -s killTimeout TIME"
        advice = f"allow more time than its longest job takes: {command}"
        return CrashCause(KILL_TIMEOUT, "its current job may be unfinished", advice)
    evidence = death.evidence
    facts = ExitFacts(
        app=app,
        cwd=evidence.cwd,
        ending=death.ending,
        other_ports=death.other_ports,
        code=death.code,
        signal="" if death.signal is None else signal_name(death.signal),
        err=evidence.err,
        log=evidence.log,
        thrown=evidence.thrown,
        oom_killed=evidence.oom_killed,
        hung=evidence.hung,
        app_facts=evidence.app_facts,
        refused=evidence.release > current,
    )
    cause, refusal = explain_exit(facts), death.refusal
    if refusal is None or not (DENIAL_MARKERS.search(cause.error) or death.code == NOT_STARTED):
        return cause
    advice = (
        refusal.advice.replace(RESTART.format(app=quote(app)), REPEAT)
        if facts.refused
        else refusal.advice
    )
    return CrashCause("confined", refusal.explanation, advice, cause.error)


class CrashHistory:
    """The stored reports of an app's latest worker deaths, for ``ood why``.

    :param path: the file; read when it is first needed.
    """

    def __init__(self, app: str, path: Path) -> None:
        self._app = app
        self._kept = RecordList(path, DeathReport, DEATHS_KEPT)
        self.forget = self._kept.forget

    def append(self, death: WorkerDeath, current: str = "") -> DeathReport:
        """Store a death; return its report.

        :param current: the app's release.
        """
        evidence = death.evidence
        cause = explain_death(self._app, death, current)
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
            release=evidence.release,
            memory_bytes=evidence.memory_bytes,
            memory_growth=evidence.memory_growth,
            requests=evidence.requests,
            stack=evidence.stack,
            log=evidence.log,
        )
        self._kept.append(report)
        return report

    def blame_overlap(self, death: WorkerDeath) -> None:
        """Correct the report of a worker whose successor has started without the old worker."""
        text = "it can't run beside the old worker"
        advice = "nothing; ood now stops the old worker first (overlap false)"
        self._kept.amend(
            lambda report: (
                structs.replace(
                    report, cause="overlap", explanation=text, advice=advice, remedies=()
                )
                if (report.pid, report.time) == (death.pid, to_rfc3339(death.time))
                else report
            )
        )

    def listed(self) -> DeathList:
        """Return the deaths, newest first, and what they have in common."""
        newest = self._kept.newest_first()
        return DeathList(deaths=newest, pattern=describe_common_request(newest))

"""Apps of type job: programs that run on a schedule and exit by themselves."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from signal import Signals

import msgspec
from twisted.internet.defer import Deferred, succeed
from zope.interface import implementer

from ood.common.background import deferred
from ood.common.clock import to_rfc3339, wall_time
from ood.common.locks import ClusterLock
from ood.common.recordfile import RecordFile
from ood.common.waiting import UnavailableReason
from ood.errors import OodError
from ood.interfaces import IApp
from ood.model.death import DeathList
from ood.model.deployment.verification import Verification
from ood.model.document import App
from ood.model.monitoring.findings import app_fault
from ood.model.status import RECENT_RUNS_MAX, AppStatus, JobRun, JobStatus
from ood.procmon.baseapp import BaseApp
from ood.procmon.context import MonitorContext
from ood.procmon.core.ending import Ending
from ood.procmon.core.join import RoutingConfig
from ood.procmon.crashes.record import CrashFacts, WorkerDeath, describe_seconds
from ood.procmon.jobs.timetable import JobRecord, Timetable
from ood.procmon.permits import StartPermits
from ood.procmon.status import basic_status, worker_status
from ood.procmon.workers.launcher import Launcher
from ood.procmon.workers.worker import Worker, WorkerOwner

WATCHED_SECONDS = 5.0
"""How long a command that starts a job waits for its end, to report the result of a short one."""
STOP_SLACK_SECONDS = 10.0
"""Time allowed beyond killTimeout for SIGKILL and reaping."""
CUT_OFF = "was stopped because this server lost the cluster's quorum"
INTERRUPTED = "was interrupted because the ood service stopped or restarted"
UNSEEN_END = "was running when ood or the server went down, and may not have finished"


@implementer(IApp)
class JobApp(BaseApp, WorkerOwner):
    """Runs a program on a schedule or on demand, at most one run at a time.

    :param parent: for a cron job, the launcher of its app.
    :param is_held: whether runs have to wait; call :meth:`changed` when that ends.
    """

    def __init__(
        self,
        context: MonitorContext,
        name: str,
        settings: App,
        hosts: RoutingConfig,
        when_gone: Callable[[], None] = lambda: None,
        *,
        wall: Callable[[], datetime] = wall_time,
        task: str = "",
        parent: Launcher | None = None,
        is_held: Callable[[], bool] = bool,
    ) -> None:
        super().__init__(context, name, settings, hosts, when_gone, task=task)
        self._launcher = Launcher(self, parent)
        self._is_held = is_held
        self._run: Worker | None = None
        self._queued = False
        self._lock: ClusterLock | None = None
        self._claiming = self._ordered = False
        self._skipped = ""
        self._record = RecordFile(self._file("jobs"), JobRecord)
        self._timetable = Timetable(context.clock, self._record, self._due, wall)
        self._wall = wall

    @property
    def workers(self) -> Sequence[Worker]:
        """The current run, and remaining processes of others."""
        return self._launcher.workers

    @property
    def all_workers(self) -> Sequence[Worker]:
        return self.workers

    @property
    def gone(self) -> bool:
        return not self.settings.running and not self._launcher.workers

    @property
    def is_online(self) -> bool:
        """Always true: apps that depend on a job don't wait for it."""
        return True

    # -- the wanted state

    def end(self) -> None:
        """Stop the job, because it is no longer configured or ood is stopping."""
        self._timetable.stop()
        if self.context.is_stopping:
            self._interrupt(INTERRUPTED)
        settings = msgspec.structs.replace(self.settings, running=False)
        self._apply(settings, self.hosts)
        self._stop()

    def forget(self) -> None:
        """Remove the stored state of a deleted app."""
        self.crashes.forget()
        self.refusals.forget()
        self._record.forget()

    def _reconfigure(self, settings: App, hosts: RoutingConfig) -> None:
        """Apply new settings; the current run continues unless the job is stopped."""
        self._apply(settings, hosts)
        permits = self.context.permits
        if self._run is None:
            self._run = self._launcher.adopt_inherited(0, self)
            if self._run is not None and permits is not None:
                self._lock = permits.resume_run(self.key)
                self._tie_to_lock()
        if self._run is None and self._record.record.started is not None:
            self._failed(self._interruption(UNSEEN_END, 0))
        self._launcher.end_inherited(self.context.inherited_workers.take_rest(self.key))
        self._timetable.converge(settings)
        if not settings.running:
            self._stop()
        elif self._record.record.owed:
            self._begin(scheduled=True)

    def _stop(self) -> None:
        run, self._run, self._queued, self._ordered = self._run, None, False, False
        if run is not None:
            seconds = self.context.clock.seconds() - run.started
            text = f"the run was stopped after {describe_seconds(seconds)}, before it finished"
            self._record_run("stopped", seconds, text)
            run.stop(drain=False)
        self.changed()

    @deferred
    async def settled(self) -> None:
        """Wait until the run ends or takes too long, or the job stops; fail if the run fails."""
        changes, now = self.changes, self.context.clock.seconds()
        if self.settings.running:
            await changes.until(
                lambda: self._run is None and not self._queued and not self._claiming,
                now + WATCHED_SECONDS,
            )
            if self.failure is not None:
                raise self.failure
        else:
            slack = self.settings.kill_timeout / 1000 + STOP_SLACK_SECONDS
            await changes.until(lambda: self.gone or self._run is not None, now + slack)

    def retry(self) -> None:
        """Keep an earlier run from failing a command; the job runs on its schedule."""
        self.failure = None

    async def send_signal(self, signal: Signals) -> None:
        self._launcher.send_signal(signal)

    def restart(
        self, candidate: App | None = None, _: Verification = Verification.SKIP
    ) -> Deferred[None]:
        """Use ``candidate`` for future runs; the current one continues."""
        if candidate is not None:
            self._reconfigure(candidate, self.hosts)
        return succeed(None)

    # -- runs

    def _due(self) -> None:
        if self._run is None:
            self._begin(scheduled=True)
            return
        self._skipped = "a run was skipped: the previous one has not finished yet"
        self.log(self._skipped)

    def run_now(self) -> None:
        """Start a run, unless one is in progress; one that is being stopped has to end first."""
        self._begin(scheduled=False)

    def _begin(self, *, scheduled: bool) -> None:
        if self._run is not None or not self.settings.running:
            return
        self._skipped, self.failure = "", None
        permits = self.context.permits
        if permits is None:
            self._record.change(owed=False)  # it may have left a cluster
            self._launch()
            return
        if scheduled:
            self._record.change(owed=True)
        else:
            self._ordered = True
        if not self._claiming:
            self._claiming = True
            self.context.background.run(f"starting {self.name}", self._claim(permits))

    async def _claim(self, permits: StartPermits) -> None:
        """Start a run once this machine has the job's lock, unless another machine has run it."""
        asked = self._wall()

        def is_wanted(last: datetime | None) -> bool:
            # A cron job skips the times that pass while it runs on another machine.
            until = asked if self.task else self._wall()
            is_due = self._record.record.owed and (
                not last or self._timetable.was_due_between(last, until)
            )
            return self.settings.running and (self._ordered or is_due)

        try:
            lock = await permits.claim_run(self.key, is_wanted)
        finally:
            self._claiming = False
        self._ordered = False
        if self.settings.running:  # else ood may be stopping, and the next one owes the run
            self._record.change(owed=False)
        if lock is not None:
            self._release_lock()
            self._lock = lock
            if self.settings.running:
                self._launch()
        elif self.task and self.settings.running:
            self._record.change(last=None)  # another machine reports a later run
        self.changed()

    def _tie_to_lock(self) -> None:
        if self._lock is not None and self._run is not None:
            self._lock.tie_process(self._run.pid, lambda: self._interrupt(CUT_OFF))

    def _interrupt(self, reason: str) -> None:
        """Stop the current run, which counts as failed because nobody asked for that."""
        run, self._run = self._run, None
        if run is not None:
            self._failed(self._interruption(reason, self.context.clock.seconds() - run.started))
            run.stop(drain=False)

    def _interruption(self, reason: str, seconds: float) -> WorkerDeath:
        facts = CrashFacts(release=self.settings.release or "", cwd=self.settings.cwd)
        return WorkerDeath(
            self._wall(), 0, None, reason, seconds, evidence=facts, ending=Ending.TERMINATED
        )

    def _release_lock(self) -> None:
        lock, self._lock = self._lock, None
        if lock is not None:
            lock.release()

    def _launch(self) -> None:
        self._queued = bool(self._launcher.workers) or self._is_held()
        if self._queued:
            return
        self._record.change(started=self._wall())
        try:
            self._run = self._launcher.launch(0, self.settings, self)
        except OodError as error:
            self._failed(self.start_failure(0, error))
        self._tie_to_lock()

    def failed(self, worker: Worker, death: WorkerDeath) -> None:  # noqa: ARG002 - there is just one
        """Handle the end of a run, which succeeded if its exit status is 0."""
        self._run = None
        seconds = death.uptime_seconds
        if death.code is None and death.signal is None:
            text = f"the run {death.reason}: ood was killed and restarted in the meantime"
            self._record_run("ended", seconds, text)
        elif death.code == 0:
            text = f"the run succeeded after {describe_seconds(seconds)}"
            self._record_run("succeeded", seconds, text)
        else:
            self._failed(death)

    def _failed(self, death: WorkerDeath) -> None:
        self.record_death(death)
        self.failure = error = self.error_for(death, was_online=True)
        is_interrupted = death.ending is Ending.TERMINATED
        text = f"the run {death.reason}" if is_interrupted else error.message
        self._record_run("failed", death.uptime_seconds, text, death.reason)

    def _record_run(self, outcome: str, seconds: float, text: str, reason: str = "") -> None:
        """Record the result of a run, and end its log with ``text``."""
        self.log(text)
        began = self._record.record.started or self._wall() - timedelta(seconds=seconds)
        run = JobRun(
            started=to_rfc3339(began),
            duration_ms=round(seconds * 1000),
            outcome=outcome,
            reason=reason,
            log_until=to_rfc3339(self._wall() + timedelta(milliseconds=1)),
        )
        recent = (run, *self._record.record.recent)[:RECENT_RUNS_MAX]
        self._record.change(last=run, recent=recent, started=None)

    def changed(self) -> None:
        if not self._launcher.workers:
            self._launcher.close()
            if self._queued:
                self._launch()
        if not self._launcher.workers and not self._queued:
            self._release_lock()
        if self.gone:
            self._stop_tracing()
            self._when_gone()
        self.changes.notify()

    def _obstacle(self) -> UnavailableReason:
        return UnavailableReason(f"{self.name} is a job and doesn't receive requests")

    # -- status

    def status(self) -> AppStatus:
        next_run = self._timetable.next_run
        awaited = self.awaited if self._claiming and self.settings.running else ""
        return msgspec.structs.replace(
            basic_status(self, self._state(), 0),
            workers=tuple(map(worker_status, self.workers)),
            job=JobStatus(
                schedule=self.settings.schedule or "",
                next_run=None if next_run is None else next_run.isoformat(timespec="seconds"),
                last_run=self._record.record.last,
                recent_runs=self._record.record.recent,
            ),
        ).with_findings(
            *([app_fault(self._skipped, code="run_skipped")] if self._skipped else ()),
            *(
                [app_fault(f"a run is waiting for {awaited}", code="run_waiting")]
                if awaited
                else ()
            ),
        )

    def _state(self) -> str:
        settings, last = self.settings, self._record.record.last
        if not settings.running:
            return "stopping" if self._launcher.workers else "stopped"
        if self._run is not None:
            return "online"
        if last is not None and last.outcome == "failed":
            return "errored"
        return "idle" if settings.schedule is None else "scheduled"

    def deaths(self) -> DeathList:
        return msgspec.structs.replace(self.crashes.listed(), refusals=self.refusals.listed())

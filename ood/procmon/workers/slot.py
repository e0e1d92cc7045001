"""Slots for an app's workers, which persist when their workers are replaced, and the spare."""

from __future__ import annotations

from typing import Protocol

from twisted.internet.interfaces import IDelayedCall

from ood.common.waiting import AVAILABLE_SECONDS
from ood.errors import OodError, WorkerError
from ood.model.document import App
from ood.procmon.baseapp import needs_new_workers, with_runtime_settings
from ood.procmon.core import restart
from ood.procmon.crashes.record import WorkerDeath, describe_seconds
from ood.procmon.workers.launcher import Launcher
from ood.procmon.workers.worker import Worker, WorkerOwner

DEPENDENCIES_SECONDS = 30.0
"""Maximum time that a start waits for other apps: otherwise one broken app would block all."""
DEPENDENCY_POLL_SECONDS = 0.1
"""Interval between checks on those apps."""

FAILED_STARTS = 3
"""Consecutive failed starts after which requests don't wait for the next one."""
SPARE_RETRY_SECONDS = 15.0
"""Pause after a spare has died, before the next one is started."""
SPARE_REFILL_SECONDS = 0.25
"""Pause before a used spare is replaced: the start would slow down the first responses."""


class SpareWorker(WorkerOwner):
    """An app's standby worker.

    :ivar worker: None before its start.
    """

    def __init__(self, launcher: Launcher) -> None:
        self._app = launcher.app
        self._launcher = launcher
        self._timer: IDelayedCall | None = None
        self.worker: Worker | None = None

    def keep(self, settings: App, slots: int) -> None:
        """Keep a spare with ``settings``; start it when no other workers are being replaced.

        :param slots: number of workers that serve.
        """
        if self.worker is not None and needs_new_workers(self.worker.settings, settings):
            self.drop()
        others = len(self._launcher.workers) > slots
        if self.worker is None and not others and self._timer is None:
            self._start(settings, slots)

    def _start(self, settings: App, number: int) -> None:
        taken = {worker.number for worker in self._launcher.workers}
        while number in taken:
            number += 1
        try:
            self.worker = self._launcher.launch(number, settings, self, held=True)
        except OodError as error:
            self._retry_later(str(error))

    def _retry_later(self, why: str) -> None:
        self._app.log(f"could not start a spare worker: {why}")
        self._timer = self._app.context.clock.callLater(SPARE_RETRY_SECONDS, self._retry)

    def _retry(self) -> None:
        self._timer = None
        self._app.changed()

    def take(self) -> Worker | None:
        """Remove and return the spare, if it is online."""
        worker = self.worker
        if worker is None or worker.state != "online":
            return None
        app = self._app  # the dead worker may have written data that the spare lacks
        if not app.overlaps(worker.settings) or app.data_files.has_new_clues(app.settings):
            self.drop()
            return None
        self.worker = None
        self._timer = self._app.context.clock.callLater(SPARE_REFILL_SECONDS, self._retry)
        return worker

    def release_number(self, number: int) -> None:
        """Stop the spare if it has this number, which a new slot needs."""
        if self.worker is not None and self.worker.instance == number:
            self.drop()

    def drop(self) -> None:
        """Stop the spare, because it is outdated or no longer wanted."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        worker, self.worker = self.worker, None
        if worker is not None:
            worker.stop(drain=True)

    # -- the worker's events

    def retry_in_other_mode(self) -> None:
        """Start another spare at the next call to :meth:`keep`."""
        self.worker = None

    def failed(self, worker: Worker, death: WorkerDeath) -> None:  # noqa: ARG002
        """Start another spare after a delay."""
        self.worker = None
        self._app.record_death(death)
        self._retry_later(death.reason)


class StartObserver(Protocol):
    """Judges an app's settings by the workers that its slots start."""

    @property
    def overrules_proven(self) -> bool:
        """Whether a successor gets the app's settings instead of its predecessor's."""

    def went_online(self, worker: Worker) -> None: ...

    def died(self, death: WorkerDeath, error: OodError, *, is_early: bool) -> None: ...


class Slot(WorkerOwner):
    """A position for one of an app's workers, which is refilled when the worker dies.

    :param spare: replaces a dead worker at once, if it is online.
    :ivar worker: the current worker.
    :ivar history: relevant deaths in this slot.
    :ivar state: the state while it is empty.
    :ivar restart_delay: seconds from the last failure to the next start; None if none is planned.
    :ivar failed_starts: consecutive workers that ended before they were online.
    :ivar restarts: number of replacements after deaths.
    :ivar reason: why the last worker ended.
    :ivar failure: the error for commands that would wait in vain, because no start is due soon.
    :ivar proven: settings that have run well here, if any; the next worker gets them.
    """

    def __init__(
        self, instance: int, launcher: Launcher, spare: SpareWorker, observer: StartObserver
    ) -> None:
        self.instance = instance
        self.worker: Worker | None = None
        self.history = restart.RestartHistory()
        self.state = "launching"
        self.restart_delay: float | None = None
        self.failed_starts = 0
        self.restarts = 0
        self.reason = ""
        self.failure: WorkerError | None = None
        self.proven: App | None = None
        self._app = launcher.app
        self._launcher = launcher
        self._spare = spare
        self._observer = observer
        self._timer: IDelayedCall | None = None
        self._dependency_deadline: float | None = None
        self._awaits_predecessor = False
        self._closed = False
        self._rivals: list[Worker] = []

    @property
    def is_online(self) -> bool:
        return self.worker is not None and self.worker.state == "online"

    @property
    def is_unavailable(self) -> bool:
        """Whether a request would probably wait in vain for a worker in this slot."""
        if self.worker is not None or self.state == "launching":
            return False
        late = self.restart_delay is None or self.restart_delay >= AVAILABLE_SECONDS
        return late or self.state == "errored" or self.failed_starts >= FAILED_STARTS

    def settings(self) -> App:
        """Return the settings for the next worker.

        The successor of a worker that ran well gets the same: changed settings take effect with a
        restart. After repeated deaths the new ones are used, which can only improve it.
        """
        newest = self._app.settings
        if self.proven is None or self.history.early_deaths or self._observer.overrules_proven:
            return newest
        return with_runtime_settings(self.proven, newest)

    def fill(self) -> None:
        """Start a worker, now or later, if there is none."""
        self._cancel()
        if self._closed:
            return
        existing = self._launcher.adopt_inherited(self.instance, self) or self._spare.take()
        if existing is not None:
            self.put(existing)
            self._observer.went_online(existing)
        elif awaited := self._app.awaited:
            self._wait_for(awaited)
        elif self._waits_for_dependencies():
            return
        elif self._is_blocked():
            self.state, self._awaits_predecessor = "launching", True
        else:
            self._launch()

    def fill_if_unblocked(self) -> None:
        """Start the worker that had to wait for its predecessor, if that has ended."""
        if self._awaits_predecessor and not self._is_blocked():
            self.fill()

    def _is_blocked(self) -> bool:
        """Whether an earlier worker is left, beside which the next can't run."""
        leaving = self._launcher.leaving
        self._rivals = [worker for worker in self._rivals if worker in leaving]
        is_early = self.has_predecessor and not self._app.overlaps(self.settings())
        return bool(self._rivals) or is_early

    @property
    def has_predecessor(self) -> bool:
        """Whether a worker is left whose visitors this slot takes over."""
        is_only = self._app.wanted == 1
        return any(is_only or worker.instance == self.instance for worker in self._launcher.leaving)

    def retry_after_surplus(self) -> None:
        """If workers fail here, start the next once surplus ones have released their locks."""
        if self.failed_starts and not self.is_online:
            if (worker := self.vacate()) is not None:
                worker.stop(drain=False)
            self._rivals = self._launcher.leaving
            self.fill()

    def put(self, worker: Worker) -> None:
        """Put a worker that is online into this slot."""
        self._cancel()
        self.worker, self.proven = worker, worker.settings
        self.history, self.reason = restart.RestartHistory(), ""
        self._app.last_good.went_online(worker.settings)
        worker.serve(self, self.instance)

    def vacate(self) -> Worker | None:
        """Remove and return the worker; the slot stays empty until it is given another."""
        self._cancel()
        worker, self.worker = self.worker, None
        self.state = "launching"
        return worker

    def _launch(self) -> None:
        self.state = "launching"
        self._spare.release_number(self.instance)
        try:
            self.worker = self._launcher.launch(self.instance, self.settings(), self)
        except OodError as error:
            death = self._app.start_failure(self.instance, error)
            self._handle_death(death, self._app.context.clock.seconds(), was_online=False)
        self._app.changed()

    def _waits_for_dependencies(self) -> bool:
        """Whether the first worker has to wait for apps that this one depends on."""
        missing = (
            self._app.pending_dependencies() if self.proven is None and not self.restarts else []
        )
        clock = self._app.context.clock
        now = clock.seconds()
        if self._dependency_deadline is None and missing:
            self._dependency_deadline = now + DEPENDENCIES_SECONDS
            self._app.log(f"worker {self.instance} is waiting for {', '.join(missing)}")
        if not missing or self._dependency_deadline is None or now >= self._dependency_deadline:
            return False
        self._wait_for(", ".join(missing))
        return True

    def _wait_for(self, what: str) -> None:
        self.state, self.reason = "launching", f"is waiting for {what}"
        self._timer = self._app.context.clock.callLater(DEPENDENCY_POLL_SECONDS, self.fill)

    def retire(self) -> None:
        """Drain the worker, and leave the slot empty."""
        self._closed = True
        self._cancel()
        if self.worker is not None:
            self.worker.stop(drain=True)

    def _cancel(self) -> None:
        """Cancel a planned start."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = self.failure = None
        self._awaits_predecessor = False

    # -- the worker's events

    def online(self, worker: Worker) -> None:
        self.reason, self.proven = "", worker.settings
        self._app.last_good.went_online(worker.settings)
        self._observer.went_online(worker)

    def retry_in_other_mode(self) -> None:
        self.worker = None
        self.fill()

    def failed(self, worker: Worker, death: WorkerDeath) -> None:
        """Replace the worker, now or later."""
        self.worker = None
        self._handle_death(death, worker.started, was_online=worker.was_online)

    def _handle_death(self, death: WorkerDeath, started: float, *, was_online: bool) -> None:
        app, clock = self._app, self._app.context.clock
        exit_, jitter = restart.WorkerExit(started, was_online), app.context.rng.random()
        limits = _limits(app.settings)
        decision = restart.decide_restart(self.history, exit_, clock.seconds(), limits, jitter)
        error = app.error_for(death, was_online=was_online)
        is_killed = app.record_death(death).cause == "killed"
        self._report(death, decision, error)
        self.history, self.state, self.reason = decision.history, decision.state, death.reason
        self.failed_starts = 0 if was_online else self.failed_starts + 1
        self.restart_delay = decision.delay
        gives_up = decision.delay is None or decision.delay > restart.DELAY_MAX_SECONDS
        self.failure = error if gives_up else None
        if decision.delay is not None:
            self.restarts += 1
        is_young = not is_killed and death.uptime_seconds < restart.LOOP_SECONDS
        self._observer.died(death, error, is_early=is_young or not was_online)
        if decision.delay == 0:
            self.fill()
        elif decision.delay is not None:
            self._timer = clock.callLater(decision.delay, self.fill)
        if not was_online or gives_up:
            app.fail(error)  # last, because callbacks may change everything

    def _report(
        self, death: WorkerDeath, decision: restart.RestartDecision, error: WorkerError
    ) -> None:
        app = self._app
        suffix = ""
        if decision.delay:
            suffix = f"; restarting in {describe_seconds(decision.delay)}"
        if decision.state == "errored" and self.state != "errored":
            early_deaths = decision.history.early_deaths
            crash_loop = f"exited soon after starting {early_deaths} times in a row"
            suffix += f" (errored: it {crash_loop})"
            if not app.errored:
                app.errored = True
                text = f"{app.name} is errored: its workers {crash_loop}"
                app.publish("errored", text, reason=death.reason, deaths=early_deaths)
        app.log(error.message + suffix)
        if decision.state != "launching":
            delay_ms = round((decision.delay or 0) * 1000)
            app.publish_worker(self.instance, None, decision.state, delayMs=delay_ms)


def _limits(app: App) -> restart.RestartLimits:
    return restart.RestartLimits(
        min_uptime=app.min_uptime / 1000,
        max_restarts=app.max_restarts,
        first_delay=app.exp_backoff_restart_delay / 1000,
        autorestart=app.autorestart,
        min_delay=app.restart_delay / 1000,
    )

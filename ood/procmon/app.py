"""Apps of types node and worker: programs that ood keeps running."""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from signal import Signals

import msgspec
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure
from zope.interface import implementer

from ood import actions
from ood.common.background import deferred
from ood.common.waiting import UnavailableReason
from ood.errors import OodError, Remedy, WorkerError
from ood.interfaces import IApp
from ood.model.death import DeathList
from ood.model.deployment.verification import Verification
from ood.model.document import App, Document, app_urls
from ood.model.monitoring.findings import app_fault
from ood.model.monitoring.notify import RESTART_AFTER_OUTAGE
from ood.model.status import AppStatus
from ood.procmon.baseapp import RUNTIME_KEYS, BaseApp
from ood.procmon.context import MonitorContext
from ood.procmon.core.join import RoutingConfig
from ood.procmon.extra_ports import ExtraPorts
from ood.procmon.fallback import SettingsFallback
from ood.procmon.jobs.app import JobApp
from ood.procmon.jobs.tasks import AppTasks, Task
from ood.procmon.leftovers import OLD_PROCESSES
from ood.procmon.rolling.proven_settings import ProvenSettings
from ood.procmon.rolling.restart import RollingRestart, start_timeout_seconds
from ood.procmon.status import app_status
from ood.procmon.watch import AppFileWatcher, watch_key
from ood.procmon.workers.launcher import Launcher
from ood.procmon.workers.slot import Slot, SpareWorker
from ood.procmon.workers.worker import Worker


def _release(app: App) -> tuple[object, ...]:
    """Return the settings that all workers share, except while a candidate is tried."""
    return app.release, app.node_version()


def _with_changes(candidate: App, before: App, now: App) -> App:
    """Return ``candidate`` with the settings that were changed since ``before``.

    If both have changed a setting that needs new workers, the candidate's value stays.
    """

    def differences(app: App) -> set[str]:
        return {key for key in app.__struct_fields__ if getattr(app, key) != getattr(before, key)}

    keys = differences(now) - (differences(candidate) - set(RUNTIME_KEYS))
    changes = {key: getattr(now, key) for key in ("running", *keys)}
    return msgspec.structs.replace(candidate, **changes)


@dataclass(frozen=True)
class _RestartRequest:
    """A queued request for a rolling restart.

    :ivar candidate: settings to try; None means the app's wanted settings.
    :ivar wanted: the app's wanted settings at the time of the request.
    :ivar coalesce: whether a restart in progress satisfies the request.
    :ivar cause: the setting that asks for it; empty if a command does.
    """

    candidate: App | None
    wanted: App
    coalesce: bool
    cause: str
    verification: Verification


@implementer(IApp)
class NodeApp(BaseApp):
    """An app that keeps the desired number of workers running, and replaces dead ones.

    :param dependencies: returns the apps that this one depends on and that don't answer yet.
    :param parent: for a background worker, the launcher of its app.
    :ivar slots: the wanted workers by number.
    :ivar spare: the standby worker, which takes over when another one dies.
    :ivar extra_ports: the hard-coded ports that the workers listen on.
    :ivar work: background work that keeps the app awake.
    :ivar restarting: whether workers are being replaced.
    :ivar rolling: the current or most recent restart.
    """

    def __init__(
        self,
        context: MonitorContext,
        name: str,
        settings: App,
        hosts: RoutingConfig,
        when_gone: Callable[[], None] = lambda: None,
        *,
        dependencies: Callable[[], list[str]] = list,
        task: str = "",
        parent: Launcher | None = None,
    ) -> None:
        super().__init__(context, name, settings, hosts, when_gone, task=task)
        self.launcher = Launcher(self, parent)
        self.tasks = AppTasks(self, self._create_task)
        self.slots: dict[int, Slot] = {}
        self.spare = SpareWorker(self.launcher)
        self.extra_ports = ExtraPorts(
            self.launcher, self.spare, lambda: self.all_workers, self.wake
        )
        self.work: tuple[str, ...] = ()
        self.restarting = False
        self.rolling: RollingRestart | None = None
        self._requests: dict[Deferred[None], _RestartRequest] = {}
        self._replacements: dict[Worker, str] = {}
        self._trust = ProvenSettings(self, self.slots)
        self.fallback = SettingsFallback(self, self._use, self.rolling_restart)
        self._dependencies = dependencies
        self._watch: AppFileWatcher | None = None
        self._urls: Callable[[], tuple[str, ...]] = tuple
        self._keeping_spare = False

    def _create_task(self, task: str, settings: App, when_gone: Callable[[], None]) -> Task:
        common = self.context, self.name, settings, self.hosts, when_gone
        parent, missing = self.launcher, self._dependencies
        if settings.has_workers:
            return NodeApp(*common, task=task, parent=parent, dependencies=missing)
        return JobApp(*common, task=task, parent=parent, is_held=lambda: OLD_PROCESSES in missing())

    def pending_dependencies(self) -> list[str]:
        if self.launcher.leaving and not self.overlaps(self.settings):
            return ["the old worker to exit"]
        return self._dependencies()

    @property
    def workers(self) -> Sequence[Worker]:
        return self.launcher.workers

    @property
    def all_workers(self) -> Sequence[Worker]:
        """The app's own workers, and those of its tasks."""
        return [*self.workers, *self.tasks.workers]

    @property
    def gone(self) -> bool:
        return not self.slots and not self.all_workers

    @property
    def is_online(self) -> bool:
        """Whether every wanted worker responds."""
        return self.settings.running and all(
            number in self.slots and self.slots[number].is_online for number in range(self.wanted)
        )

    @property
    def _is_settled(self) -> bool:
        return self.is_online if self.settings.running else self.gone

    # -- the wanted state

    def converge(self, document: Document, hosts: RoutingConfig) -> None:
        self._urls = partial(app_urls, self.name, document, os.getuid() == 0)
        first = not self._converged
        self._use(self.fallback.follow(document.apps[self.name]), hosts)
        if first:
            self._replace_candidates()
        elif self.settings.open_ports and self.settings.part_of:
            for program in (self, *self.tasks.by_label.values()):
                program.changed()  # its parent may have become private

    def _use(self, settings: App, hosts: RoutingConfig | None = None) -> None:
        self.tasks.converge(settings)
        self.follow(settings, hosts or self.hosts)

    def end(self) -> None:
        """Stop the app, which is no longer configured."""
        self.tasks.end()
        self._reconfigure(msgspec.structs.replace(self.settings, running=False), self.hosts)

    def forget(self) -> None:
        """Remove the stored state of a deleted app."""
        self.crashes.forget()
        self.refusals.forget()
        self.size.forget()
        self.data_files.forget()
        self.starts.forget()
        self.tasks.forget()

    def resize(self, count: int, reason: str) -> None:
        """Set the number of workers; with 0, the app sleeps."""
        size = self.size
        before, size.count = size.count, count
        self._reconcile(self.settings, self.hosts)  # a visitor may be waiting
        size.record(before, reason)
        change = f"scaled from {before} to {count} workers" if count else "asleep"
        self.log(f"{change}: {reason}")

    def wake(self, reason: str) -> None:
        """Start a worker if the app is asleep."""
        if self.asleep:
            self.resize(1, reason)

    def _reconfigure(self, settings: App, hosts: RoutingConfig) -> None:
        self._reconcile(settings, hosts)
        if not settings.running and self.rolling is not None:
            self.rolling.stop("the app was stopped")
        if self._watch is not None and self._watch.key != watch_key(settings):
            self._watch.stop()
            self._watch = None
        if self._watch is None and watch_key(settings) is not None:
            self._watch = AppFileWatcher(
                self, lambda: self.rolling_restart(coalesce=False, cause="watch")
            )

    def _reconcile(self, settings: App, hosts: RoutingConfig) -> None:
        """Start or stop workers to reach the desired number.

        The highest numbers go first, because apps often give number 0 the tasks that only one
        worker may do.
        """
        inherited_workers = self.context.inherited_workers
        self._apply(settings, hosts)
        self.launcher.end_inherited(inherited_workers.take_leaving(self.key))
        if not settings.running:
            self.errored = False
            self.spare.drop()
        surplus = [number for number in sorted(self.slots, reverse=True) if number >= self.wanted]
        if surplus and self.wanted and (evidence := self.store_evidence()):
            self.log(f"continuing with one worker: {evidence}")
            self._outdate_all_but_the_writer()
        for number in surplus:
            self.slots.pop(number).retire()
        for slot in list(self.slots.values()) if surplus else ():
            slot.retry_after_surplus()
        for number in range(self.wanted):
            if number not in self.slots:
                slot = self.slots[number] = Slot(number, self.launcher, self.spare, self.fallback)
                slot.fill()
        self.launcher.end_inherited(inherited_workers.take_rest(self.key))
        self.changed()

    def _outdate_all_but_the_writer(self) -> None:
        """Leave the app's data to the worker that has changed it, if one has."""
        reports = [worker.files for worker in self.workers]
        served = (report for report in reports if report.has_served and not report.is_outdated)
        if writer := next((report for report in served if report.use.rewritten), None):
            for report in reports:
                report.is_outdated = report is not writer

    def _replace_candidates(self) -> None:
        """Replace workers that an interrupted deployment has left with another release."""
        wanted = self.settings
        for slot in self.slots.values():
            worker = slot.worker
            if worker is not None and _release(worker.settings) != _release(wanted):
                slot.proven = wanted
                why = f"replacing worker {slot.instance}: its deployment was interrupted"
                self.replace(worker, why)

    # -- commands

    async def send_signal(self, signal: Signals) -> None:
        """Send a signal to the program of each worker."""
        self.launcher.send_signal(signal)

    def retry(self) -> None:
        """Immediately start workers that are waiting for a restart or were left stopped.

        A worker that is starting with outdated settings is replaced by one with the current
        settings.
        """
        self.failure = None
        self.wake("it was started")
        for slot in list(self.slots.values()):
            worker = slot.worker
            if (
                worker is not None
                and worker.state == "launching"
                and worker.settings != slot.settings()
            ):
                slot.vacate()
                worker.stop(drain=False)
                slot.fill()
            elif worker is None and slot.state != "launching":
                slot.fill()

    def run_now(self) -> None:
        """Insist on the configured settings, unless the app is up: a user has started it."""
        if not self.is_online:
            was_active = self.fallback.is_active
            self.fallback.start_explicitly()
            if was_active:
                self.retry()

    def settled(self) -> Deferred[None]:
        """Fire when the app reaches the desired state; fail if a new worker can't start."""
        waiter = self.settling.wait()
        failures = (self.failure, *(slot.failure for slot in self.slots.values()))
        if self._is_settled:
            self.settling.release()
        elif (failure := next(filter(None, failures), None)) is not None:
            self.settling.fail(failure)
        return waiter

    def status(self) -> AppStatus:
        slots = [self.slots[number] for number in sorted(self.slots)]
        status = self.tasks.added_to_status(app_status(self.launcher, slots, self.work))
        if self.fallback.is_active and any(slot.worker for slot in slots):
            status = msgspec.structs.replace(status, pending_restart=True)
        unwatched = () if self._watch is None else self._watch.problems
        problems = (app_fault(text, code="watch_fails") for text in unwatched)
        if self.settings.running and not self.task:
            status = status.with_findings(*self.context.serving.findings(self.name))
        return msgspec.structs.replace(status, urls=self._urls()).with_findings(*problems)

    def deaths(self) -> DeathList:
        deaths = msgspec.structs.replace(
            self.crashes.listed(), resizings=self.size.changes(), refusals=self.refusals.listed()
        )
        return self.tasks.added_to_deaths(deaths)

    # -- restarts, one at a time

    @deferred
    async def restart(
        self, candidate: App | None = None, verification: Verification = Verification.SKIP
    ) -> None:
        if not self.settings.running:
            hint = Remedy("start it", actions.start(self.name))
            raise WorkerError(f"{self.name} is stopped", hint)
        with self.fallback.suspended():
            if not self.asleep:
                await self.rolling_restart(candidate, verification=verification)
            elif candidate is not None or self.fallback.has_failures:
                await self._wake_with(candidate, verification)
            else:
                self.tasks.restart(self.settings)

    def _wake_with(self, candidate: App | None, verification: Verification) -> Deferred[None]:
        """Wake the app with ``candidate``; fall back to the previous settings if that fails."""
        self.size.change(1, "it was deployed" if candidate else "it was restarted")
        slot = self.slots[0] = Slot(0, self.launcher, self.spare, self.fallback)

        def failed(failure: Failure) -> Failure:
            if slot.worker is None and self.slots.get(0) is slot:
                slot.fill()
            return failure

        return self.rolling_restart(candidate, verification=verification).addErrback(failed)

    def rolling_restart(
        self,
        candidate: App | None = None,
        *,
        coalesce: bool = True,
        cause: str = "",
        verification: Verification = Verification.COMPARE,
    ) -> Deferred[None]:
        """Replace all running workers, using the ``candidate`` settings if given.

        :param coalesce: whether a restart in progress is sufficient, unless it has another
            candidate or the settings have changed. Pass False if files have changed since it began.
        """
        waiter: Deferred[None] = Deferred(self._cancel_request)
        self._requests[waiter] = _RestartRequest(
            candidate, self.settings, coalesce, cause, verification
        )
        self._start_restart_queue()
        return waiter

    def _cancel_request(self, waiter: Deferred[None]) -> None:
        self._requests.pop(waiter, None)

    def replace(self, worker: Worker, why: str) -> None:
        """Replace a worker once no restart is in progress, provided that it is still serving."""
        self._replacements.setdefault(worker, why)
        self._start_restart_queue()

    def _start_restart_queue(self) -> None:
        if not self.restarting:
            self.context.background.run(f"restarting {self.name}", self._run_restart_queue())

    async def _run_restart_queue(self) -> None:
        self.restarting = True
        try:
            while self._requests or self._replacements:
                began_with = _release(self.settings)
                request = next(iter(self._requests.values()), None)
                if request is not None:
                    await self._restart(request)
                else:
                    worker = next(iter(self._replacements))
                    await self._replace(worker, self._replacements.pop(worker))
                is_trial = request is not None and request.candidate is not None
                if not is_trial and _release(self.settings) != began_with:
                    self._replace_candidates()  # a late commit has overtaken its own undoing
        finally:
            self.restarting = False

    async def _restart(self, oldest: _RestartRequest) -> None:
        """Restart; fire the Deferreds of all requests that this satisfies."""
        wanted, candidate = self.settings, oldest.candidate
        target = wanted if candidate is None else _with_changes(candidate, oldest.wanted, wanted)
        first = {
            waiter for waiter, request in self._requests.items() if request.candidate == candidate
        }
        error: OodError | None = None
        try:
            self._check_running()
            trusted = self._trust.covers(target)
            self.rolling = RollingRestart(
                self.launcher, self.slots, target, trusted=trusted, verification=oldest.verification
            )
            self.rolling.blames_target = not oldest.cause  # automations report their own failures
            is_same_code = _release(target) == _release(wanted)
            with self.fallback.judging(self.rolling, is_same_code=is_same_code):
                self._trust.remember(await self.rolling.run())
            self.spare.drop()  # it may run outdated files
            if candidate is not None:
                self._reconfigure(_with_changes(target, wanted, self.settings), self.hosts)
            self.tasks.restart(self.settings)
            if 0 in self.slots and (worker := self.slots[0].worker):
                self.fallback.went_online(worker)
        except OodError as reason:
            error = reason
        except BaseException:
            error = WorkerError(f"{self.name}: the restart was interrupted")
            raise
        finally:
            self._publish_result(error, oldest.cause)
            same = (candidate,) if error else (candidate, None)
            satisfied = [
                waiter
                for waiter, request in self._requests.items()
                if waiter in first
                or (request.coalesce and request.candidate in same and request.wanted == wanted)
            ]
            for waiter in satisfied:
                del self._requests[waiter]
            for waiter in satisfied:
                if error is None:
                    waiter.callback(None)
                else:
                    waiter.errback(error)

    def _check_running(self) -> None:
        if not self.settings.running:
            raise WorkerError(f"{self.name}: the app was stopped")

    def _publish_result(self, error: OodError | None, cause: str) -> None:
        count, reason = len(self.slots), error.message if error else ""
        by = f" by the {cause} setting" if cause else ""
        if cause == RESTART_AFTER_OUTAGE:
            by += ", after it kept failing although its database was back"
        text = f"could not be restarted{by}: {reason}" if error else f"was restarted{by}"
        data = {"done": 0 if error else count, "workers": count, "reason": reason, "doing": ""}
        data |= {"cause": cause} if cause else {}
        data |= error.advice_fields() if error else {}
        self.publish("restart", f"{self.name} {text}", phase="failed" if error else "ended", **data)

    async def _replace(self, worker: Worker, why: str) -> None:
        slot = self.slots.get(worker.instance)
        if slot is None or slot.worker is not worker or not slot.is_online:
            return  # it has been replaced already
        self.log(why)
        self.rolling = RollingRestart(self.launcher, self.slots, slot.settings(), trusted=True)
        try:
            await self.rolling.run_one(slot)
        except OodError as error:
            self.log(f"worker {worker.instance} could not be replaced: {error.message}")

    # -- after a change

    def changed(self) -> None:
        for slot in list(self.slots.values()):
            slot.fill_if_unblocked()
        self.extra_ports.update()
        if not self.slots and not self.workers:
            self._close()
        if self._is_settled:
            self.failure = None
            if self.errored and self.settings.running:
                self.errored = False
                self.publish("recovered", f"{self.name} is responding again")
        self.pool.asleep = self.asleep
        if self.asleep:
            self.pool.waking_seconds = start_timeout_seconds(self.settings)
        elif self.is_online:
            self.pool.waking_seconds = 0
        self.pool.changed()
        if self._is_settled:
            self.settling.release()
        self.changes.notify()
        self.check_data_files()

    def check_data_files(self) -> None:
        """Go down to one worker if several would lose data, and end those with outdated data."""
        if self.worker_range() != self.size.range and self._converged:
            self._reconcile(self.settings, self.hosts)
        for slot in list(self.slots.values()):
            if slot.worker is not None and slot.is_online and slot.worker.files.is_outdated:
                why = "replacing a worker, because another has saved data after it had loaded it"
                self.replace(slot.worker, why)
        for worker in list(self.workers):
            self._set_gate(worker)
        self._keep_spare()

    def _has_outdated_worker(self) -> bool:
        """Whether a proxy process may still give a request to a worker with outdated data."""
        return any(
            endpoint.backend.accepting or endpoint.backend.givers
            for worker in self.workers
            if worker.files.is_outdated
            for endpoint in worker.endpoints.all
        )

    def _set_gate(self, worker: Worker) -> None:
        """Hold a worker's first rewrite while it has siblings; kill it if that undoes theirs."""
        report, is_ending = worker.files, worker.state in {"stopping", "stopped"}
        has_siblings = self.wanted > 1 and not (self.settings.overlap or self.task or is_ending)
        is_undecided = has_siblings and not report.use.has_reached_gate
        # Once the chosen worker has answered, its client's next request must reach no outdated one.
        is_early = report.use.has_reached_gate and not is_ending and self._has_outdated_worker()
        report.set_gate(closed=is_undecided or is_early or report.is_outdated)
        if report.is_outdated and report.use.has_reached_gate and not is_ending:
            killing = worker.tree.end(Signals.SIGKILL, self.context.clock.seconds(), lambda: True)
            self.context.background.run(f"killing a worker of {self.name}", killing)

    def _keep_spare(self) -> None:
        if self._keeping_spare:
            return  # starting or stopping a spare calls this again
        self._keeping_spare = True
        settings = self.settings
        try:
            if not settings.spare or not self.has_others:
                self.spare.drop()
            elif 0 in self.slots and self.is_online:
                self.spare.keep(self.slots[0].settings(), len(self.slots))
        finally:
            self._keeping_spare = False

    def _close(self) -> None:
        """Release all resources, because no worker is left."""
        self._stop_tracing()
        self.servers.close()
        if self.gone:
            self.launcher.close()
            self._when_gone()

    def _obstacle(self) -> UnavailableReason | None:
        slots = self.slots.values()
        if not self.settings.running:
            return UnavailableReason(f"{self.name} is stopped")
        if not slots or not all(slot.is_unavailable for slot in slots):
            return None
        delays = [slot.restart_delay for slot in slots if slot.restart_delay is not None]
        reason = f"{self.name} isn't running: its worker {next(iter(slots)).reason}"
        return UnavailableReason(reason, math.ceil(min(delays)) if delays else 0)

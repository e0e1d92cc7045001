"""An app's tasks: its cron jobs and background workers.

Each runs like an app of type job or worker whose settings are derived from its app's. It has its
app's name, and with that its sandbox, databases and log.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Protocol

from msgspec.structs import replace

from ood.model.apps.types import CRON, JOB, WORKER
from ood.model.death import DeathList
from ood.model.document import App
from ood.model.status import AppStatus, TaskStatus
from ood.procmon.baseapp import BaseApp, state_file_path
from ood.procmon.core.join import RoutingConfig
from ood.procmon.upgrade import program_key
from ood.procmon.workers.launcher import command_job_settings
from ood.procmon.workers.worker import Worker

SHELL = "/bin/sh"


class Task(Protocol):
    """The interface through which an app controls one of its cron jobs or background workers."""

    settings: App

    @property
    def workers(self) -> Sequence[Worker]: ...
    @property
    def gone(self) -> bool: ...

    def follow(self, settings: App, hosts: RoutingConfig) -> None: ...
    def changed(self) -> None: ...
    def end(self) -> None: ...
    def forget(self) -> None: ...
    def status(self) -> AppStatus: ...
    def deaths(self) -> DeathList: ...


STATE_DIRECTORIES = ("deaths", "refusals", "resizings", "datafiles", "rewrites", "starts", "jobs")


def state_files(run: Path, name: str, app: App) -> Iterator[Path]:
    """Yield the files with the stored state of an app and its tasks."""
    for task in ("", *dict(_task_settings(app))):
        for directory in STATE_DIRECTORIES:
            yield state_file_path(run, directory, program_key(name, task))


def _task_settings(app: App) -> Iterator[tuple[str, App]]:
    def running(command: str) -> App:
        return replace(
            command_job_settings(app, (SHELL, "-c", command)),
            running=app.running and app.run_tasks,
            cron_jobs={},
            background_workers={},
            # These describe the app's own workers.
            instances=1,
            spare=0,
            overlap=False,
            wait_ready=False,
            watch=False,
            autorestart=True,
        )

    for name, job in app.cron_jobs.items():
        zone = job.timezone or app.timezone
        yield f"{CRON}.{name}", replace(running(job.command), schedule=job.schedule, timezone=zone)
    for name, command in app.background_workers.items():
        yield f"{WORKER}.{name}", replace(running(command), type=WORKER)


def _code(settings: App) -> tuple[object, ...]:
    """Return the settings that a background worker follows without a restart of its app."""
    return settings.release, settings.args


class AppTasks:
    """Manages the cron jobs and background workers of one app.

    :param create: ``create(label, settings, when_gone)`` returns a task that isn't started yet.
    :ivar by_label: by ``KIND.NAME``, including removed tasks that are being stopped.
    """

    def __init__(
        self, app: BaseApp, create: Callable[[str, App, Callable[[], None]], Task]
    ) -> None:
        self._app = app
        self._create = create
        self._wanted: dict[str, App] = {}
        self._is_changing = False
        self.by_label: dict[str, Task] = {}

    @property
    def workers(self) -> list[Worker]:
        return [worker for task in self.by_label.values() for worker in task.workers]

    def converge(self, app: App, *, restart: bool = False) -> None:
        """Start, update and stop tasks to match the app's settings.

        :param restart: whether to restart background workers whose code is unchanged.
        """
        self._wanted = dict(_task_settings(app))
        known = {label: task.settings for label, task in self.by_label.items()}
        for saved in self._app.context.inherited_workers.workers():
            if saved.task and saved.name == self._app.name:
                known.setdefault(saved.task, saved.app)
        removed = known.keys() - self._wanted.keys()
        stopped = {label: replace(known[label], running=False) for label in removed}
        self._is_changing = True
        try:
            for label, settings in (stopped | self._wanted).items():
                if label not in self.by_label:
                    self.by_label[label] = self._create(label, settings, self._task_gone)
                self._follow(self.by_label[label], settings, restart=restart)
        finally:
            self._is_changing = False
        self._forget_removed()

    def _follow(self, task: Task, settings: App, *, restart: bool) -> None:
        before, hosts = task.settings, self._app.hosts
        task.follow(settings, hosts)
        if settings.type == JOB:
            task.changed()  # a run may have been held
        elif before.running and settings.running:
            in_use = (before, *(worker.settings for worker in task.workers if worker.owner))
            if restart or any(_code(used) != _code(settings) for used in in_use):
                # Unlike a rolling restart, this never returns to a release that the app has left.
                task.end()
                task.follow(settings, hosts)

    def restart(self, app: App) -> None:
        """Restart the background workers, unless ``app`` is a release that isn't committed yet."""
        if any(wanted.release == app.release for wanted in self._wanted.values()):
            self.converge(app, restart=True)

    def end(self) -> None:
        """Stop all tasks, because the app is deleted or ood is stopping."""
        for task in [*self.by_label.values()]:
            task.end()

    def forget(self) -> None:
        self._wanted = {}
        self._forget_removed()

    def _task_gone(self) -> None:
        if not self._is_changing:
            self._forget_removed()
            self._app.changed()

    def _forget_removed(self) -> None:
        for label in self.by_label.keys() - self._wanted.keys():
            if self.by_label[label].gone:
                self.by_label.pop(label).forget()

    def added_to_status(self, own: AppStatus) -> AppStatus:
        found = {label: self.by_label[label].status() for label in sorted(self.by_label)}
        return replace(
            own,
            state="stopping" if self.workers and not own.running else own.state,
            pending_restart=any(status.pending_restart for status in (own, *found.values())),
            tasks=tuple(_status(label, status) for label, status in found.items()),
        )

    def added_to_deaths(self, own: DeathList) -> DeathList:
        if not self.by_label:
            return own
        deaths, refusals = [*own.deaths], [*own.refusals]
        for label, task in self.by_label.items():
            listed = task.deaths()
            deaths += (replace(death, task=label) for death in listed.deaths)
            refusals += listed.refusals
        deaths.sort(key=lambda death: death.time, reverse=True)
        refusals.sort(key=lambda refusal: refusal.time, reverse=True)
        return replace(own, deaths=tuple(deaths), refusals=tuple(refusals))


def _status(label: str, status: AppStatus) -> TaskStatus:
    kind, _, name = label.partition(".")
    return TaskStatus(
        name=name,
        kind=kind,
        state=status.state,
        running=status.running,
        workers=status.workers,
        job=status.job,
        trouble=status.trouble,
    )

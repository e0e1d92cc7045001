"""The process monitor: the service that runs the apps of the document."""

from __future__ import annotations

import hashlib
import os
import shutil
import stat
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import timedelta
from functools import partial
from importlib import resources
from pathlib import Path

import msgspec
from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from ood import actions
from ood.common.atomic import replace_file, write_error_remedy
from ood.common.clock import Condition, PeriodicCall, to_rfc3339, wall_time
from ood.errors import ConflictError, OodError, Remedy, StartupError
from ood.interfaces import IProxy, ReservedRequests
from ood.model.apps.types import CRON, JOB, WORKER
from ood.model.document import App, Document
from ood.model.remedies import RemedyChange, need_new_code
from ood.procmon.app import NodeApp
from ood.procmon.context import MonitorContext
from ood.procmon.core.causes import CrashCause
from ood.procmon.core.remedy_order import Failure, order_remedies
from ood.procmon.endpoints.hosts import HostsByApp
from ood.procmon.endpoints.pool import EndpointPool
from ood.procmon.idle_scaler import IdleScaler
from ood.procmon.jobs.app import JobApp
from ood.procmon.leftovers import OLD_PROCESSES, LeftoverReaper
from ood.procmon.permits import StartPermits
from ood.procmon.rebalancer import Rebalancer
from ood.procmon.scaler import Autoscaler
from ood.procmon.tmp_cleaner import TmpCleaner
from ood.procmon.upgrade import SavedWorker
from ood.procmon.watchdog import Watchdog
from ood.procmon.workers.worker import Worker
from ood.system.sandbox.watch import RulesetWatch

Program = NodeApp | JobApp
STOP_SLACK_SECONDS = 10.0
"""Time allowed beyond the drain and the stop signal, for SIGKILL and reaping."""
PRELOAD_ENTRY = "guard.cjs"
"""The preload module's entry file; it requires the others."""


class ProcessMonitor(Service):
    """The service that starts, supervises and stops the processes of all configured apps.

    :param provision: creates what an app lacks on this machine, as after a backup was restored.
    :ivar apps: by name, including those that are being stopped.
    """

    def __init__(
        self, context: MonitorContext, provision: Callable[[str, App], Awaitable[None]]
    ) -> None:
        self.context = context
        self._provision = provision
        self._document = Document()
        self._hosts = HostsByApp(self._document)
        self._unstarted: dict[str, None] = {}
        self._stopping = False
        self.apps: dict[str, Program] = {}
        clock = context.clock
        self._changes = Condition(clock)
        self._leftovers = LeftoverReaper(context, lambda: self.converge(self._document))
        self._watchers: tuple[Watchdog | PeriodicCall | RulesetWatch, ...] = (
            Watchdog(context, self.long_running),
            Rebalancer(clock, self.long_running),
            IdleScaler(clock, self.long_running),
            Autoscaler(clock, self.long_running, context.machine),
            RulesetWatch(context.reactor, clock, context.sandboxer.ports.repair),
            context.memory,
            TmpCleaner(context, lambda: self._document.apps),
        )

    def set_proxy(self, proxy: IProxy) -> None:
        """Set the proxy, which takes connections back from workers."""
        self.context.proxy = proxy

    def set_permits(self, permits: StartPermits) -> None:
        self.context.permits = permits

    def _reserved(self, app: str) -> ReservedRequests:
        proxy = self.context.proxy
        return ReservedRequests() if proxy is None else proxy.reserved(app)

    def reserved_changed(self) -> None:
        """Send workers the changed list of requests that are for the proxy."""
        self.converge(self._document)

    # -- service

    def startService(self) -> None:
        """Prepare the directory, and start the apps.

        :raises StartupError: the directory can't be used.
        """
        run = self.context.run
        try:
            run.mkdir(parents=True, exist_ok=True)
            run.chmod(0o711)  # apps' users reach their own directory in it
        except OSError as error:
            reason = f"can't use {run}: {error.strerror}"
            raise StartupError(reason, "make the state directory writable") from None
        inherited = self.context.inherited_workers.workers()
        self.context.preload_path = install_preload(run, in_use=bool(inherited))
        sandboxer = self.context.sandboxer
        sandboxer.modules = os.path.dirname(self.context.preload_path)
        sandboxer.ports.start(
            {
                worker.token: sandboxer.firewall_subject(worker.name, worker.app, worker.own_port)
                for worker in inherited
            }
        )
        super().startService()  # type: ignore[no-untyped-call]
        self._leftovers.begin(self._document.apps, inherited)
        for watcher in self._watchers:
            watcher.start()
        self._unstarted = dict.fromkeys(self._document.apps)
        for name, saved in {worker.name: worker for worker in inherited}.items():
            self._unstarted.pop(
                name, None
            )  # proxy processes need to know these workers from the start
            if name in self.apps:
                self._converge_one(name)
            else:
                self._end_deleted(saved)
        self.context.inherited_workers.close()
        for name, app in self._document.apps.items():
            if app.is_program and self.apps[name].size.begins_asleep(app):
                self._converge_one(
                    name
                )  # proxy processes only wake an app that they know to be asleep
        self.context.store.become_current(run)
        self.context.background.run("starting the apps", self._start_each())

    async def _start_each(self) -> None:
        """Start the apps one at a time, letting the earlier ones serve in between."""
        while self._unstarted and self.running:
            name = next(iter(self._unstarted))
            try:
                if name in self._document.apps:
                    await self._provision(name, self._document.apps[name])
            except OodError as error:
                self.context.logs.notice(name, str(error))
            if name in self._unstarted:  # else it was changed and started meanwhile
                del self._unstarted[name]
                self._converge_one(name)
            await deferLater(self.context.clock, 0)

    def _end_deleted(self, saved: SavedWorker) -> None:
        """End the workers of an app that was deleted from config.json by hand."""
        kind = WORKER if saved.task else saved.app.type  # a job has no tasks
        settings = msgspec.structs.replace(saved.app, type=kind, running=False)
        document = Document(settings=self._document.settings, apps={saved.name: settings})
        hosts = HostsByApp(document, self._reserved)
        app = self.apps[saved.name] = self._create(saved.name, document, hosts)
        app.converge(document, hosts.of(saved.name))

    def saved(self) -> tuple[SavedWorker, ...]:
        """Return what the next version of ood needs to take over or end each worker."""
        return tuple(worker.saved() for app in self.apps.values() for worker in app.all_workers)

    def recorded_cpu_seconds(self) -> dict[int, float]:
        return self.context.cpu.recorded()

    def stopService(self) -> Deferred[None]:
        _ = super().stopService()  # type: ignore[no-untyped-call]
        for watcher in self._watchers:
            watcher.stop()
        return Deferred.fromCoroutine(self._stop())

    def stop_seconds(self) -> float:
        """Return how long it may take until every worker has drained and stopped."""
        apps = [app.settings for app in self.apps.values()]
        return 2 * max((app.kill_timeout for app in apps), default=0) / 1000 + STOP_SLACK_SECONDS

    async def _stop(self) -> None:
        deadline = self.context.clock.seconds() + self.stop_seconds()
        self.context.is_stopping = True
        self.converge(Document(settings=self._document.settings))
        self._stopping = True
        await self._changes.until(lambda: not self.apps, deadline)
        await self.context.background.stop()
        self._stopping = self.context.is_stopping = False
        if not self.apps:
            self._leftovers.close()
            self.context.sandboxer.ports.stop()

    # -- the apps

    def wake(self, name: str) -> None:
        """Start the workers of a sleeping app, because a request waits for them."""
        app = self.apps.get(name)
        if isinstance(app, NodeApp):
            app.wake("a request arrived")

    def refresh_fallback(self, name: str) -> None:
        """Follow a change in what is known about an app's settings, perhaps on another server."""
        if isinstance(app := self.apps.get(name), NodeApp):
            app.fallback.refresh()

    async def run_job(self, name: str, job: str) -> None:
        """Run a cron job now, and wait for the end of a short run.

        :raises OodError: it can't run now, or has failed.
        """
        app = self.apps.get(name)
        task = app.tasks.by_label.get(f"{CRON}.{job}") if isinstance(app, NodeApp) else None
        hint = Remedy("see", actions.show("status", name))
        if not isinstance(task, JobApp) or not task.settings.running:
            raise ConflictError(f"{name} has not started on this server yet", hint)
        if task.status().state == "online":
            raise ConflictError(f"the cron job {job} of {name} is already running", hint)
        task.run_now()
        await task.settled()

    def _workers_of(self, name: str) -> Sequence[Worker]:
        return self.apps[name].all_workers if name in self.apps else ()

    def pids(self, name: str) -> tuple[int, ...]:
        """Return the process ids of an app's workers, and those of its tasks."""
        return tuple(worker.pid for worker in self._workers_of(name))

    def busy_releases(self, name: str) -> list[str]:
        """Return the releases in which an app's jobs run, or its background workers shut down."""
        return [
            worker.settings.release
            for worker in self._workers_of(name)
            if worker.settings.release
            if worker.settings.type == JOB or (worker.app.task and worker.owner is None)
        ]

    def store_evidence(self, name: str) -> str:
        """Return why several workers of an app would lose data; empty if nothing shows that."""
        return self.apps[name].store_evidence() if name in self.apps else ""

    def written_files(self, name: str) -> frozenset[str]:
        """Return the files that an app's workers have written, except for logs and caches."""
        return self.apps[name].data_files.written() if name in self.apps else frozenset()

    async def rollback_objection(self, name: str) -> str:
        """Return why an earlier release may not understand an app's files; empty if it will."""
        await self.inspect_storage(name)
        app = self.apps.get(name)
        return "" if app is None else app.data_files.rollback_objection(app.settings)

    @contextmanager
    def doubting(self, name: str) -> Iterator[None]:
        """Make a switch in the block fail if a :meth:`rollback_objection` arises before it ends."""
        app = self.apps.get(name)
        if app is not None:
            app.doubted = app.settings.release
        try:
            yield
        finally:
            if app is not None:
                app.doubted = None

    @contextmanager
    def checking(self, name: str, check: Callable[[App], Awaitable[None]]) -> Iterator[None]:
        """Call ``check`` before each new worker in the block gets visitors; it may refuse that."""
        self.context.final_checks[name] = check
        try:
            yield
        finally:
            self.context.final_checks.pop(name, None)

    def advise(
        self, name: str, remedies: tuple[Remedy, ...], began: str, *, has_worked: bool = False
    ) -> tuple[Remedy, ...]:
        """Return all remedies for a running app that has failed a check since ``began``.

        :param has_worked: whether its workers have passed that check before.
        """
        app = self.apps.get(name)
        if app is None:
            return remedies
        failure = Failure(
            name,
            CrashCause("check", hint=remedies, is_certain=not need_new_code(remedies)),
            outage=self.context.outages(name),
            change=None if has_worked else app.last_good.change_before(began),
            has_worked=has_worked,
            was_restarted=self.was_restarted(name, began),
            env=app.settings.env,
        )
        return order_remedies(failure)

    def was_restarted(self, name: str, since: str) -> bool:
        """Whether an app has online workers, all of which started after an RFC 3339 time."""
        app = self.apps.get(name)
        workers = app.workers if isinstance(app, NodeApp) else ()
        starts = [worker.started for worker in workers if worker.state == "online"]
        if not starts:
            return False
        age = timedelta(seconds=self.context.clock.seconds() - min(starts))
        return to_rfc3339(wall_time() - age) > since

    def amend_remedies(self, name: str, since: str, change: RemedyChange) -> None:
        """Change the remedies for the deaths in a switch of releases that has failed."""
        if (app := self.apps.get(name)) is not None:
            app.crashes.amend_remedies(since, app.settings.release or "", change)

    async def inspect_storage(self, name: str) -> None:
        """Bring :meth:`overlap_objection` up to date with an app's files."""
        if (app := self.apps.get(name)) is not None:
            await app.data_files.inspect(app.settings)

    def overlap_objection(self, name: str, settings: App) -> str:
        """Return why an app's use of files keeps its workers from overlapping, if it does."""
        return self.apps[name].overlap_objection(settings) if name in self.apps else ""

    def endpoints(self, app: str) -> EndpointPool | None:
        """Return an app's endpoints; None if it has no program."""
        found = self.apps.get(app)
        return None if found is None else found.pool

    def converge(self, document: Document) -> None:
        """Start converging on ``document`` if the service is running, without waiting."""
        if self._stopping:
            return  # a command may still save its change, but all apps have to end
        before, self._document = self._document, document
        self.context.public_ports = frozenset(document.settings.ports(root=os.getuid() == 0))
        self.context.private_apps = frozenset(
            name
            for name, app in document.apps.items()
            if (app.private or app.part_of) and document.private_over(name)
        )
        self.context.sandboxer.converge(document)
        self.context.memory.setting = document.settings.memory_reserve
        self._hosts = hosts = HostsByApp(document, self._reserved)
        for name in [*self.apps]:  # an app that changes its type calls this method again
            if name in self.apps and not self._is_wanted(name):
                self.apps[name].end()
                self._forget_if_gone(name)
        for name, app in document.apps.items():
            if app.is_program and name not in self.apps:
                self.apps[name] = self._create(name, document, hosts)
        for name in [*self.apps] if self.running else ():
            if name not in self._unstarted or before.apps.get(name) != document.apps.get(name):
                self._unstarted.pop(name, None)
                self._converge_one(name)

    def _converge_one(self, name: str) -> None:
        app = self.apps.get(name)
        held = isinstance(app, JobApp) and name in self._leftovers
        if app is not None and self._is_wanted(name) and not held:
            app.converge(self._document, self._hosts.of(name))

    def _is_wanted(self, name: str) -> bool:
        """Whether the document has an app with this name and type."""
        app = self._document.apps.get(name)
        if app is None or not app.is_program:
            return False
        return isinstance(self.apps[name], JobApp) == (app.type == JOB)

    def _create(self, name: str, document: Document, hosts: HostsByApp) -> Program:
        settings, gone = document.apps[name], partial(self._forget_if_gone, name)
        if settings.type == JOB:
            return JobApp(self.context, name, settings, hosts.of(name), gone)
        missing = partial(self._pending_dependencies, name)
        return NodeApp(self.context, name, settings, hosts.of(name), gone, dependencies=missing)

    def long_running(self) -> list[NodeApp]:
        return [app for app in self.apps.values() if isinstance(app, NodeApp)]

    def _pending_dependencies(self, name: str) -> list[str]:
        """Return the reasons why the first workers of ``name`` have to wait."""
        if name in self._leftovers:
            return [OLD_PROCESSES]
        apps = self._document.apps
        needed = apps[name].depends_on if name in apps else ()
        ours = [
            dependency
            for dependency in needed
            if dependency in self.apps and dependency in apps and apps[dependency].running
        ]
        return [dependency for dependency in ours if not self.apps[dependency].is_online]

    def _forget_if_gone(self, name: str) -> None:
        if name in self.apps and not self._is_wanted(name) and self.apps[name].gone:
            ended, configured = self.apps.pop(name), self._document.apps.get(name)
            if configured is None and self.running:  # it was deleted, and ood isn't just stopping
                ended.forget()
            elif configured is not None and configured.is_program:  # it has another type now
                self.converge(self._document)
        self._changes.notify()


def install_preload(run: Path, *, in_use: bool = False) -> str:
    """Copy the preload module below ``run``; return the path of its entry.

    ood may be installed in a directory that other users can't read. Existing files are kept, so
    that the service can start on a full disk.

    :param in_use: whether workers of an earlier ood run: then files of other versions are kept,
        because these workers and their children may still load them.
    :raises StartupError: it can't be copied.
    """
    source = resources.files("ood.procmon.preload")
    files = {
        file.name: file.read_bytes() for file in source.iterdir() if file.name.endswith(".cjs")
    }
    digest = hashlib.sha256(b"".join(name.encode() + files[name] for name in sorted(files)))
    target = run / f"guard-{digest.hexdigest()[:12]}"
    try:
        for old in run.glob("guard-*"):
            if old != target and not in_use:
                shutil.rmtree(old, ignore_errors=True)
        target.mkdir(exist_ok=True)
        target.chmod(0o755)
        for name, content in files.items():
            if not _has_content(target / name, content):
                replace_file(target / name, content, mode=0o644, durable=False)
    except OSError as error:
        reason = f"can't write {target}: {error.strerror}"
        hint = write_error_remedy(error, "make the state directory writable")
        raise StartupError(reason, hint) from None
    return str(target / PRELOAD_ENTRY)


def _has_content(path: Path, content: bytes) -> bool:
    """Whether ``path`` is a world-readable file with this content."""
    try:
        mode = path.lstat().st_mode
        return mode == stat.S_IFREG | 0o644 and path.read_bytes() == content
    except OSError:
        return False  # missing, or unreadable; writing it reports the error

"""Apps of types node and worker: programs that ood keeps running."""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Sequence
from shlex import quote
from signal import Signals

import msgspec
from twisted.internet.defer import Deferred, fail, succeed
from twisted.python.failure import Failure
from zope.interface import implementer

from ood.common.waiting import Obstacle
from ood.errors import WorkerError
from ood.interfaces import IApp
from ood.model.death import DeathList
from ood.model.document import App, Document, urls
from ood.model.status import AppStatus
from ood.procmon.appcontext import AppContext
from ood.procmon.context import MonitorContext
from ood.procmon.core.join import Hosts
from ood.procmon.endpoints.extras import ExtraPorts
from ood.procmon.report import app_status
from ood.procmon.rolling.replacer import start_seconds
from ood.procmon.rolling.restarts import RollingRestarts
from ood.procmon.watch import FileWatch
from ood.procmon.workers.launcher import Launcher
from ood.procmon.workers.resources import Resources, Versions
from ood.procmon.workers.slot import Slot, Spare
from ood.procmon.workers.worker import Worker


def _release(app: App) -> tuple[object, ...]:
    """Return the settings that all workers share, except while a candidate is tried."""
    return app.release, app.node_version()


@implementer(IApp)
class NodeApp:
    """One program, with as many workers as are wanted, replaced when they die.

    :param missing: returns the apps that this one depends on and that don't answer yet.
    :param when_gone: called when nothing of it is left.
    :ivar app: what its workers share, including its settings.
    :ivar backends: the workers as the proxy sees them.
    :ivar launcher: starts workers, and knows all of them.
    :ivar slots: the wanted workers by number.
    :ivar spare: the worker that waits for another one's death.
    :ivar extras: the further ports on which its workers listen.
    """

    def __init__(
        self,
        context: MonitorContext,
        name: str,
        document: Document,
        hosts: Hosts,
        *,
        resources: Resources,
        versions: Versions,
        missing: Callable[[], list[str]] = list,
        when_gone: Callable[[], None] = lambda: None,
    ) -> None:
        self.name = name
        self.app = app = AppContext(
            context,
            name,
            document.apps[name],
            hosts,
            missing=lambda: self._old() or missing(),
            obstacle=self._obstacle,
            changed=self._changed,
        )
        self.connect = app.pool.connect
        self.launcher = Launcher(app)
        self.slots: dict[int, Slot] = {}
        self.spare = Spare(app, self.launcher)
        self.extras = ExtraPorts(context.fds, context.clock, app.pool.on_port, app.remark)
        self.restarts = RollingRestarts(
            app,
            self.launcher,
            self.slots,
            spare=self.spare,
            resources=resources,
            adopt=lambda settings: self._follow(settings, app.hosts),
        )
        self._watch = FileWatch(app, self.restarts)
        self._resources = resources
        self._versions = versions
        self._when_gone = when_gone
        self._urls: tuple[str, ...] = ()
        self._begun = False
        self._keeping_spare = False

    def _old(self) -> list[str]:
        """Return what the first new workers wait for: the old ones, if workers can't run side by
        side.
        """
        alone = not self.app.overlaps(self.app.settings)
        return ["the end of the old one"] if alone and self.launcher.leaving else []

    @property
    def workers(self) -> Sequence[Worker]:
        return self.launcher.workers

    @property
    def gone(self) -> bool:
        return not self.slots and not self.workers

    @property
    def answers(self) -> bool:
        """Whether every wanted worker responds."""
        return self.app.settings.running and all(
            number in self.slots and self.slots[number].is_online
            for number in range(self.app.wanted)
        )

    @property
    def _is_settled(self) -> bool:
        return self.answers if self.app.settings.running else self.gone

    # -- the wanted state

    def converge(self, document: Document, hosts: Hosts) -> None:
        """Apply ``document`` to this app; do nothing if nothing has changed."""
        self._urls = urls(self.name, document, os.getuid() == 0)
        wanted = document.apps[self.name], hosts
        if not self._begun or wanted != (self.app.settings, self.app.hosts):
            first, self._begun = not self._begun, True
            self._become(*wanted)
            if first:
                self._replace_tried()

    def end(self) -> None:
        """Stop the app: it is no longer wanted."""
        self._become(msgspec.structs.replace(self.app.settings, running=False), self.app.hosts)

    def forget(self) -> None:
        """Remove what is stored about a deleted app."""
        self.app.deaths.forget()
        self.app.size.forget()

    def resize(self, count: int, reason: str) -> None:
        """Set the number of workers; with 0, the app sleeps."""
        size = self.app.size
        before, size.count = size.count, count
        self._follow(self.app.settings, self.app.hosts)  # a visitor may be waiting
        size.note(before, reason)
        what = f"{count} instead of {before} workers" if count else "asleep"
        self.app.remark(f"{what}: {reason}")

    def wake(self, reason: str) -> None:
        """Start a worker if the app sleeps."""
        if self.app.asleep:
            self.resize(1, reason)

    def _become(self, settings: App, hosts: Hosts) -> None:
        self._follow(settings, hosts)
        if not settings.running:
            self.restarts.stop()
        self._watch.converge()

    def _follow(self, settings: App, hosts: Hosts) -> None:
        """Start and stop workers until there are as many as wanted.

        The highest numbers go first, because apps often give number 0 the tasks that only one
        worker may do.
        """
        app, heritage = self.app, self.app.context.heritage
        app.converge(settings, hosts)
        self.launcher.end_inherited(heritage.take_leaving(app.name))
        if not settings.running:
            app.events.stopped()
            self.spare.drop()
        for number in sorted(self.slots, reverse=True):
            if number >= app.wanted:
                self.slots.pop(number).retire()
        for number in range(app.wanted):
            if number not in self.slots:
                slot = self.slots[number] = Slot(number, app, self.launcher, self.spare)
                slot.fill()
        self.launcher.end_inherited(heritage.take_rest(app.name))
        self._changed()

    def _replace_tried(self) -> None:
        """Replace workers that run a candidate: ood was killed while it tried one."""
        wanted = self.app.settings
        for slot in self.slots.values():
            worker = slot.worker
            if worker is not None and _release(worker.settings) != _release(wanted):
                slot.put_back(wanted)
                why = f"replacing worker {slot.instance}: ood was killed during its deployment"
                self.restarts.replace(worker, why)

    # -- commands

    async def notify(self, signal: Signals) -> None:
        """Send a signal to the program of each worker."""
        self.launcher.notify(signal)

    def restart(self, candidate: App | None = None) -> Deferred[None]:
        if not self.app.settings.running:
            hint = f"start it: ood start {quote(self.name)}"
            return fail(WorkerError(f"{self.name} is stopped", hint))
        if not self.app.asleep:
            return self.restarts.request(candidate)
        return succeed(None) if candidate is None else self._wake_with(candidate)

    def _wake_with(self, candidate: App) -> Deferred[None]:
        """Try ``candidate`` for an app that sleeps; if it fails, start what it ran before."""
        self.app.size.change(1, "it was deployed")
        slot = self.slots[0] = Slot(0, self.app, self.launcher, self.spare)

        def failed(failure: Failure) -> Failure:
            if slot.worker is None and self.slots.get(0) is slot:
                slot.fill()
            return failure

        return self.restarts.request(candidate).addErrback(failed)

    def retry(self) -> None:
        """Start workers now that wait for a restart, or that were left stopped.

        A worker that is starting with outdated settings is replaced by one with the current
        settings.
        """
        self.app.failure = None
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
        """Do nothing: the app runs all the time."""

    def settled(self) -> Deferred[None]:
        """Fire when the app is in the wanted state; fail if a new worker can't start."""
        waiter = self.app.settling.wait()
        if self._is_settled:
            self.app.settling.release()
        elif self.app.failure is not None:
            self.app.fail(self.app.failure)
        return waiter

    def status(self) -> AppStatus:
        slots = [self.slots[number] for number in sorted(self.slots)]
        status = app_status(self.app, self.launcher, slots, self._resources, self._versions)
        return msgspec.structs.replace(status, urls=self._urls, trouble=self._watch.troubles)

    def deaths(self) -> DeathList:
        found = self.app.deaths.listed()
        return msgspec.structs.replace(found, resizings=self.app.size.changes())

    # -- after a change

    def _changed(self) -> None:
        """Update everything that depends on the workers' states."""
        app = self.app
        if self.gone:
            self._close()
        else:
            self._listen()
        if self._is_settled:
            app.failure = None
            if app.events.is_errored and app.settings.running:
                app.events.recovered()
        app.pool.asleep = app.asleep
        if app.asleep:
            app.pool.waking_seconds = start_seconds(app.settings)
        elif self.answers:
            app.pool.waking_seconds = 0
        app.pool.changed()
        if self._is_settled:
            app.settling.release()
        app.changes.notify()
        self._keep_spare()

    def _listen(self) -> None:
        """Listen on the workers' additional ports, and on those that must be open."""
        opened, ports = set(self.app.settings.open_ports), set[int]()
        for endpoint in self.app.pool.reachable():
            servers = endpoint.servers
            ports |= {one.port for one in servers.further()} | (servers.ports() & opened)
        self.extras.update(sorted(ports), privileged=self.app.privileged(), public=opened)

    def _keep_spare(self) -> None:
        if self._keeping_spare:
            return  # starting or stopping a spare calls this again
        self._keeping_spare = True
        settings = self.app.settings
        try:
            if not settings.spare or not self.app.has_others:
                self.spare.drop()
            elif 0 in self.slots and self.answers:
                self.spare.keep(self.slots[0].settings(), len(self.slots))
        finally:
            self._keeping_spare = False

    def _close(self) -> None:
        """Release all resources, because no worker is left."""
        self.app.tracing.stop()
        self.app.servers.close()
        self.extras.close()
        self.launcher.close()
        self._when_gone()

    def _obstacle(self) -> Obstacle | None:
        """Return why a request should not wait for a worker."""
        slots = self.slots.values()
        if not self.app.settings.running:
            return Obstacle(f"{self.name} is stopped")
        if not slots or not all(slot.hopeless for slot in slots):
            return None
        pauses = [slot.pause for slot in slots if slot.pause is not None]
        reason = f"{self.name} isn't running: its worker {next(iter(slots)).reason}"
        return Obstacle(reason, math.ceil(min(pauses)) if pauses else 0)

"""A worker: a process that ood has started, with all its descendants.

:attr:`Worker.TRANSITIONS` is the table of its states.
"""

from __future__ import annotations

import signal
import socket
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, ClassVar

import msgspec
from twisted.internet.interfaces import IDelayedCall

from ood.common.cgroups import WorkerCgroup
from ood.common.clock import wall_time
from ood.detect.facts import Facts
from ood.interfaces import Backend
from ood.model.apps.types import JOB, WORKER
from ood.net.fdchannel import FdChannel
from ood.net.handoff import PendingHandoff
from ood.procmon.baseapp import BaseApp, needs_new_workers
from ood.procmon.core import node_ipc
from ood.procmon.core.ending import Ending, WorkerFailure
from ood.procmon.core.restart import is_clean_stop
from ood.procmon.crashes.evidence import CrashEvidence
from ood.procmon.crashes.record import WorkerDeath, describe_exit
from ood.procmon.datafiles import FileUseReport, file_report_path
from ood.procmon.endpoints.base import HandoffEndpoint
from ood.procmon.endpoints.joined import JoinedEndpoint
from ood.procmon.endpoints.node_ipc import IpcChannel
from ood.procmon.endpoints.port import PortEndpoint
from ood.procmon.site_port import SiteChoice
from ood.procmon.upgrade import SavedEndpoint, SavedWorker
from ood.procmon.workers.endpoints import YES, WorkerEndpoints
from ood.procmon.workers.output import WorkerOutput
from ood.procmon.workers.shutdown import OUTPUT_FLUSH_SECONDS, drain_worker, terminate_worker
from ood.procmon.workers.startup import ReadinessCheck
from ood.system.oomkiller import MemoryConsumer
from ood.system.process import RootProcess
from ood.system.processtree import ProcessTree

PROCESSES_MAX = 256
"""Maximum number of processes of one worker that can join: an app's own cluster has one for each
processor.
"""
USUAL_START_SECONDS = 10.0
"""How long the start of a worker is taken to have lasted, if an earlier ood has watched it."""


class WorkerOwner(ABC):
    """Receives a worker's lifecycle events; implemented by slots, spares, restarts and jobs."""

    def online(self, worker: Worker) -> None:  # noqa: B027 - most owners check its state instead
        """Handle a worker that has become ready to serve."""

    @abstractmethod
    def failed(self, worker: Worker, death: WorkerDeath) -> None:
        """Handle a dead or unusable worker, which is being stopped and no longer has an owner."""

    def retry_in_other_mode(self) -> None:  # noqa: B027 - jobs have no preload module
        """Start another worker, which connections reach differently; this one loses its owner."""


class Worker:
    """One process of an app and its descendants, supervised from launch to exit.

    :param record: describes the process, which is already running.
    :param group: its control group, if any.
    :param reports: directory in which its processes leave crash reports.
    :param gone: called when all its processes have exited.
    :ivar tree: all its processes.
    :ivar token: identifies its processes.
    :ivar started: time of its start, on the monotonic clock.
    :ivar answered: time of its first answer, on the same clock.
    :ivar settings: its actual settings; ``app.settings`` are the desired ones.
    :ivar mode: how connections reach it, see :func:`~ood.procmon.workers.launcher.connection_mode`.
    :ivar owner: its owner; None once it is being stopped.
    :ivar instance: number of its slot.
    :ivar number: its NODE_APP_INSTANCE; a spare keeps its own when it moves into a slot.
    :ivar serial: counts the app's workers; a later one has a higher number.
    :ivar held: whether requests are withheld even if it is online.
    :ivar state: ``launching``, ``online``, ``draining``, ``stopping`` or ``stopped``.
    :ivar was_online: whether it ever was online.
    :ivar evidence: collects data that may explain its death.
    """

    def __init__(
        self,
        app: BaseApp,
        record: SavedWorker,
        root: RootProcess,
        group: WorkerCgroup | None,
        reports: Path,
        *,
        owner: WorkerOwner | None,
        gone: Callable[[Worker], None],
    ) -> None:
        context, clock = app.context, app.context.clock
        self.app, self.root, self.owner = app, root, owner
        self.settings, self.mode, self.held = record.app, record.mode, record.held
        self.instance, self.number, self.serial = record.instance, record.number, record.serial
        self.pid, self.token, self.started = record.pid, record.token, record.started
        self.answered = self.started + USUAL_START_SECONDS
        self.state = "launching"
        self.was_online = False
        self.tree = ProcessTree(clock, self.pid, record.began, token=self.token, group=group)
        declared = (record.own_port or record.app.env_port, record.app.env_port, record.app.port)
        words = {*record.app.args, *record.app.env.values()}
        site = SiteChoice(app.port_history, declared, words, is_first=not record.number)
        self.endpoints = WorkerEndpoints(app, self, site)
        self._output = WorkerOutput(
            clock, context.logs, app.name, self.instance, self._watch_output, prefix=app.log_prefix
        )
        self.evidence = CrashEvidence(
            clock, context.oom, reports, self._output.tail, context.runtime
        )
        self.files = FileUseReport(file_report_path(reports, self.token), self.settings, self.tree)
        app.data_files.add(self.files)
        self._startup = ReadinessCheck(app, self.settings, self.mode, self.endpoints, self.tree)
        self._record = record
        self._tries_own_port = app.script_ports.needs_own_port(self.settings)
        self._gone = gone
        self._flush_timer: IDelayedCall | None = None
        self._persisted: SavedWorker | None = None
        self._reported = self._has_died = False
        self._ipc: IpcChannel | None = None
        if record.ipc is not None:
            self._ipc = IpcChannel(
                context.reactor,
                clock,
                record.ipc,
                message=self._ipc_message,
                lost=self.endpoints.channel_lost,
            )
        context.resources.roots.add(self.pid)
        self._consumer = MemoryConsumer(
            app.name, self.tree, self.settings.memory_limit, is_one_off=self.settings.type == JOB
        )
        context.memory.consumers.add(self._consumer)
        if record.own_port is not None:
            context.taken_ports.add(record.own_port)
        root.output, root.changed = self._output.write, self._process_changed
        if root.exited:  # Twisted reaps a child at once if it can
            clock.callLater(0, self._process_changed)

    @property
    def stale(self) -> bool:
        """Whether the worker's settings are outdated."""
        return needs_new_workers(self.settings, self.app.settings)

    def begin(self) -> None:
        """Watch the start of a new process."""
        self._persist()
        if self.mode == "cluster" and self._ipc is not None:
            endpoint = self.endpoints.add_cluster(self.settings.env_port, self._ipc.send)
            self._ipc.blocked_changed = endpoint.handoffs.blocked_changed
        self.app.publish_worker(self.instance, self.pid, self.state)
        own_port = self._record.own_port
        port = None if own_port is None else self.endpoints.add_port(own_port)
        self._run("starting", self._await_start(port))

    async def _await_start(self, port: PortEndpoint | None) -> None:
        fault = await self._startup.watch(port)
        if fault:
            self._fail(fault)
        elif self._has_needless_port():
            self._relaunch()
        else:
            self.answered = self.app.context.clock.seconds()
            self._on("started")

    def _has_needless_port(self) -> bool:
        """Whether an npm script was given a port of its own, but its server is Node after all."""
        return self._tries_own_port and not self.app.script_ports.may_bind(self.settings)

    def _run(self, activity: str, work: Coroutine[Any, Any, None]) -> None:
        self.app.context.background.run(
            f"{activity} worker {self.instance} of {self.app.name}", work
        )

    # -- between services

    def resume(self) -> None:
        """Take over a process that an earlier ood started, or prepare to stop it."""
        saved = self._record
        self._output.catch_up(saved.unread, saved.omitted)
        if saved.own_port is not None:
            self.endpoints.add_port(saved.own_port, listening=True)
        for endpoint in saved.endpoints:
            self.tree.track(endpoint.pid)
            self.endpoints.resume(endpoint)
        self.endpoints.site.resume(saved.site_port, self.endpoints.servers())
        self.endpoints.choose_site()
        if saved.state == "stopping":
            self.tree.mark_signalled()
        elif self.owner is not None:
            self._on("started")
        elif saved.state != "launching":
            self.state = "online"

    def saved(self) -> SavedWorker:
        """Return the record with which another version of ood takes this worker over, or ends it.

        A process with messages in flight is asked for its connection count, as after a crash.
        """
        saved = self._current_record(one.saved() or one.saved_for_crash() for one in self.joined())
        return msgspec.structs.replace(saved, state="stopping") if self.evidence.hung else saved

    def _persist(self) -> None:
        """Save the worker in the descriptor store, so that it survives if ood is killed."""
        if self.state != "stopped":
            saved = self._current_record(endpoint.saved_for_crash() for endpoint in self.joined())
            if saved != self._persisted:
                self._persisted = saved
                self.app.context.store.keep(saved)

    def _current_record(self, endpoints: Iterable[SavedEndpoint]) -> SavedWorker:
        return msgspec.structs.replace(
            self._record,
            instance=self.instance,
            outputs={stream: pipe.fileno() for stream, pipe in self.root.transport.pipes.items()},
            ipc=self._ipc.fileno() if self._ipc is not None and self._ipc.open else None,
            endpoints=tuple(endpoints),
            began=self.tree.began,
            state="stopping" if self.root.exited else self.state,
            held=self.held,
            site_port=self.endpoints.site.port,
            unread={},
            omitted={},
        )

    # -- joining

    def admit(self, channel: FdChannel, pid: int) -> str:
        """Admit a joining process; return the reason for refusing it, or an empty string."""
        if self.state not in ("launching", "online"):
            return "its worker is being stopped"
        if len(self.endpoints.all) >= PROCESSES_MAX:
            return "too many processes of this worker have joined"
        self.tree.track(pid)
        self.endpoints.add_joined(channel, pid)
        return ""

    def answer_probe(self, port: int, channel: FdChannel) -> None:
        """Tell a process whether a port would be closed if its worker were alone on the machine.

        Many apps connect to their port before they listen, and avoid it if that succeeds.
        """
        if self.state == "launching" and port not in self.endpoints.ports():
            claimants = self.app.context.listeners.claimants(port)
            is_own = port == self.settings.port or any(
                one.name == self.app.name for one in claimants
            )
            if is_own or (claimants and not any(one.offers(port) for one in claimants)):
                channel.send(YES)
        channel.close()

    def joined(self) -> list[JoinedEndpoint]:
        return self.endpoints.joined()

    # -- the endpoints' events

    def endpoint_changed(self) -> None:
        self.endpoints.choose_site()
        if self.state == "launching" and any(
            process.listening or server.http
            for process in self.joined()
            for server in process.servers
        ):
            self.app.script_ports.node_listens(self.settings)
            self.app.context.sandboxer.ports.end_trial(self.token)
        self._startup.recheck()
        self._update_accepting()
        self._persist()
        self.app.changed()

    def _update_accepting(self) -> None:
        serves = self.state == "online" and not self.held
        if serves and not self.files.has_served:
            self.files.begin_serving({self.pid, *(process.pid for process in self.joined())})
            if self.app.key == self.app.name and self.settings.has_workers:  # not a task or job
                self.app.starts.add(self.started, self.answered, self.app.context.clock.seconds())
        self.endpoints.accept(serves and not self.evidence.hung)

    def serve(self, owner: WorkerOwner, instance: int) -> None:
        """Start to serve requests, in the slot ``instance``."""
        self.owner, self.instance, self.held = owner, instance, False
        self._persist()
        self._update_accepting()
        self.app.changed()

    def endpoint_lost(self, endpoint: HandoffEndpoint) -> None:
        """Remove an endpoint whose process has exited."""
        self.endpoints.remove(endpoint)
        if isinstance(endpoint, JoinedEndpoint):
            self.evidence.gone(endpoint)
        self.endpoint_changed()

    def refused(self, endpoint: HandoffEndpoint, entry: PendingHandoff) -> None:
        self.app.pool.refused(endpoint, entry)

    def connection_returned(self, sock: socket.socket, recipient: Backend | None) -> None:
        self.app.connection_returned(sock, recipient)

    def ready(self) -> None:
        self._startup.ready()

    def log(self, text: str) -> None:
        self.app.log(text)

    def _ipc_message(self, message: node_ipc.Message) -> None:
        if isinstance(message, node_ipc.AppMessage):
            if message.value == "ready":
                self.ready()
        elif isinstance(message, node_ipc.PreloadUnsupported):
            self.preload_failed(message.why)
        else:
            self.endpoints.received(message)

    # -- failures

    def preload_failed(self, why: str) -> None:
        """Retry the start without the preload module, which doesn't work in this Node."""
        if self._can_change_mode() and self.app.preload_failed(self.settings, why):
            self._relaunch()

    def _can_change_mode(self) -> bool:
        return self.state == "launching" and self.mode == "guard" and self.owner is not None

    def _fail(self, failure: WorkerFailure) -> None:
        """Report a failure, unless an npm script's program may only have lacked a free port."""
        ports = self.app.script_ports
        if self._can_change_mode() and ports.may_bind(self.settings):
            self.log("the start script opened no Node.js server; retrying with a free port in PORT")
            ports.use_own_ports()
            self._relaunch()
        else:
            self._on("failed", failure)

    def _relaunch(self) -> None:
        """Have the owner replace this worker, without counting that as a crash."""
        if (owner := self.owner) is not None:
            self._reported = True
            self.stop(drain=False)
            owner.retry_in_other_mode()
            self.app.changed()

    def misbehaved(self, why: str) -> None:
        """Replace this worker, because one of its processes broke the protocol."""
        self._on("failed", WorkerFailure(Ending.TERMINATED, f"broke the join protocol: {why}"))

    def hangs(self, why: str) -> None:
        """Replace a worker whose event loop is blocked, after reading its stack."""
        if not self.evidence.hung:
            self.evidence.hung = True
            self._update_accepting()
            self._run("inspecting", self._diagnose_hang(why))

    async def _diagnose_hang(self, why: str) -> None:
        await self.evidence.capture_stack(self.joined(), self.app.context.stacks)
        for call in self.evidence.stack:
            self.log(f"it hangs in {call}")
        self._on("failed", WorkerFailure(Ending.TERMINATED, why))

    def _process_changed(self) -> None:
        """Handle the exit of the root process, or the end of its output."""
        self.app.changes.notify()
        root = self.root
        if self.state not in ("launching", "online"):
            if root.ended:
                self._report_exit()
        elif root.ended:
            self._died()
        elif self._flush_timer is None:
            self.endpoints.accept(False)
            self._startup.stop()
            self._flush_timer = self.app.context.clock.callLater(OUTPUT_FLUSH_SECONDS, self._died)

    def _died(self) -> None:
        node = self.settings.interpreter == "node"
        if node and node_ipc.needs_cluster_worker(self._output.tail.err):
            self.preload_failed("the app reads cluster.worker")
        reason = describe_exit(self.root.code, self.root.signal)
        self._fail(WorkerFailure(Ending.EXITED, reason))

    # -- life cycle

    def stop(self, *, drain: bool) -> None:
        """End the worker, which has no owner from now on.

        :param drain: whether to finish its clients' requests first.
        """
        self.owner = None
        self._on("drain" if drain else "stop")

    def _on(self, event: str, *arguments: WorkerFailure) -> None:
        """Apply the transition for ``event``; ignore events that the table doesn't list."""
        if (self.state, event) not in self.TRANSITIONS:
            return
        self.state, action = self.TRANSITIONS[self.state, event]
        self._startup.stop()
        if self._flush_timer is not None and self._flush_timer.active():
            self._flush_timer.cancel()
        self._persist()
        self.app.publish_worker(self.instance, self.pid, self.state)
        self._update_accepting()
        action(self, *arguments)

    def _serve(self) -> None:
        self.was_online = True
        if self.owner is not None:
            self.owner.online(self)
        self.app.changed()

    def _report_death(self, failure: WorkerFailure) -> None:
        """Report the death to the owner, and end remaining processes."""
        self._output.end()
        owner, self.owner = self.owner, None
        if owner is not None:
            self._reported = self._has_died = True
            facts = self.app.context.facts(self.app.name, self.settings)
            owner.failed(self, self._death(failure, facts))
        self.app.changed()
        self._end()

    def _end(self) -> None:
        self._run("stopping", self._end_all())

    async def _end_all(self) -> None:
        try:
            if self.state == "draining":
                finishes = self.mode == "cluster"
                await drain_worker(self.app, self.root, self.endpoints.all, finishes=finishes)
                self._on("drained")
            self.app.data_files.refresh()
            hung, kill = self.evidence.hung, self.files.is_outdated
            self._reported |= kill
            self.app.context.cpu.read(self.pid)
            await terminate_worker(self.app, self.root, self.tree, hung=hung, kill=kill)
            if self.tree.timed_out and not self._has_died and not kill:
                self._report_kill()
        finally:
            self._report_exit()
            self._on("gone")

    def _release(self) -> None:
        context = self.app.context
        context.store.forget(self.token)
        self._output.end()
        joined = self.joined()
        self.endpoints.close()
        for endpoint in joined:
            self.evidence.gone(endpoint)
        if self._ipc is not None:
            self._ipc.close()
        if not self.root.ended:
            self.root.transport.loseConnection()
        context.taken_ports.discard(self._record.own_port or 0)
        context.resources.roots.discard(self.pid)
        context.memory.remove(self._consumer)
        was_stopped = not self._has_died and self.root.signal != signal.SIGKILL
        self.app.data_files.ended(self.files, was_stopped=was_stopped)
        self._gone(self)

    # -- exit

    def _report_kill(self) -> None:
        """Report that the program outlasted killTimeout; a shell above it exits much earlier."""
        settings = self.app.settings
        reason = (
            f"did not exit within killTimeout ({settings.kill_timeout / 1000:g} s) "
            f"after {settings.stop_signal} and was killed"
        )
        self._output.end()
        self.log(f"worker {self.instance} (process {self.pid}) {reason}")
        if settings.type == WORKER:  # a web worker has finished its requests by now
            death = self._death(WorkerFailure(Ending.KILL_TIMEOUT, reason), Facts())
            self.app.record_death(replace(death, code=None, signal=signal.SIGKILL))

    def _report_exit(self) -> None:
        """Report, once, an abnormal exit that happened while the worker was being stopped."""
        root = self.root
        if not root.exited or self._reported:
            return
        self._reported = True
        self._output.end()
        sent = self.tree.sent
        name = f"worker {self.instance} (process {self.pid})"
        if root.signal == signal.SIGKILL and root.signal in sent:
            return  # see _report_kill
        reason = f"{describe_exit(root.code, root.signal)} while it was being stopped"
        death = self._death(WorkerFailure(Ending.EXITED, reason), Facts())
        if not is_clean_stop(
            root.code, root.signal, sent, thrown=death.evidence.thrown is not None
        ):
            self.app.record_death(death)
            self.log(f"{name} {death.reason}")

    def _death(self, failure: WorkerFailure, facts: Facts) -> WorkerDeath:
        root = self.root
        context, name = self.app.context, self.app.name
        evidence = self.evidence.collect(
            self.settings, self.joined(), context.logins(name), facts, running=not root.exited
        )
        self.files.refresh()
        use = self.files.use
        evidence = replace(evidence, loaded=use.loaded, read_in_requests=use.read_in_requests)
        at_limit = self._consumer.killed_by_kernel() if evidence.oom_killed else None
        return WorkerDeath(
            time=wall_time(),
            instance=self.instance,
            pid=self.pid,
            reason=failure.reason,
            ending=failure.ending,
            other_ports=failure.other_ports,
            uptime_seconds=self.app.context.clock.seconds() - self.started,
            was_serving=self.was_online and self.settings.serves_http,
            code=root.code,
            signal=root.signal,
            evidence=evidence,
            kill_reason=self._consumer.killed or at_limit,
            refusal=self.app.refusals.last_in(self.settings, evidence.log),
        )

    def _watch_output(self, lines: list[str]) -> None:
        self.app.refusals.watch(self.settings, lines)
        if (watch := self.app.context.watch_output) is not None:
            watch(self.app.name, self.settings, lines)

    TRANSITIONS: ClassVar[Mapping[tuple[str, str], tuple[str, Callable[..., None]]]] = {
        # state, event: next state, action
        ("launching", "started"): ("online", _serve),
        ("launching", "failed"): ("stopping", _report_death),
        ("launching", "drain"): ("stopping", _end),
        ("launching", "stop"): ("stopping", _end),
        ("online", "failed"): ("stopping", _report_death),
        ("online", "drain"): ("draining", _end),
        ("online", "stop"): ("stopping", _end),
        ("draining", "drained"): ("stopping", lambda worker: worker.app.changed()),
        ("draining", "gone"): ("stopped", _release),
        ("stopping", "gone"): ("stopped", _release),
    }

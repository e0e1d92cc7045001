"""The program of a worker: its command, processes, output and IPC channel."""

from __future__ import annotations

import os
import secrets
import signal
import socket
from collections.abc import Mapping
from contextlib import nullcontext
from functools import cached_property
from typing import Any, Protocol

from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.common.cgroups import WorkerGroup, worker_group
from ood.common.lines import Lines
from ood.model.apptypes import JOB
from ood.model.document import App
from ood.model.placeholders import INSTANCE, with_databases
from ood.net.closing import close_held
from ood.net.fdchannel import FdChannel
from ood.net.messagecost import MessageCost, metered
from ood.procmon.context import MonitorContext
from ood.procmon.core import environment, node_ipc
from ood.procmon.endpoints.joinlistener import JoinListener
from ood.procmon.endpoints.port import free_port
from ood.procmon.system.heritage import SavedWorker
from ood.procmon.system.preflight import OWN_PROGRAMS, ResolvedCommand, command, package
from ood.procmon.system.process import AdoptedProcess, RootProcess, silent_input, spawn
from ood.procmon.system.processes import Process
from ood.procmon.system.processtree import ProcessTree
from ood.procmon.workers.output import WorkerOutput


def mode(app: App, unfit: bool) -> str:
    """Return how connections get into the workers: ``guard``, ``cluster``, ``port`` or ``none``.

    :param unfit: whether the guard doesn't work in this app's Node.
    """
    if not app.is_site:
        return "none"
    if app.interpreter not in ("node", "npm") or app.handoff == "never":
        return "port"
    if app.handoff == "guard":
        return "guard"
    if app.handoff == "cluster" or unfit or _permission(app):
        # npm doesn't pass Node's IPC channel on.
        return "cluster" if app.interpreter == "node" else "port"
    return "guard"


def _permission(app: App) -> bool:
    """Whether Node's permission model is enabled, which denies the guard the rights it needs."""
    script = ""
    if app.interpreter == "npm":  # there the guard can't report in time that it is unfit
        scripts = package(app.cwd).get("scripts")
        script = str(scripts.get(app.script or "start")) if isinstance(scripts, dict) else ""
    options = [*app.node_args, *app.env.get("NODE_OPTIONS", "").split(), *script.split()]
    return any(one in ("--permission", "--experimental-permission") for one in options)


class ProgramOwner(Protocol):
    """The worker."""

    def process_changed(self) -> None:
        """The root process has exited, or all its output has arrived."""

    def ipc_message(self, message: node_ipc.Message) -> None: ...

    def ipc_lost(self) -> None: ...

    def misbehaved(self, why: str) -> None:
        """Processing its messages takes too long."""


class Program:
    """Starts a program, or takes over one that an earlier ood has started.

    :param settings: its settings.
    :ivar pid: id of the root process; None before the start.
    :ivar token: identifies processes of this worker.
    :ivar started: time of the start, on the monotonic clock.
    :ivar port: the port that was assigned to it; None if the app has its own.
    :ivar root: state of the root process.
    :ivar tree: all processes; set by the start.
    :ivar ipc: Node's channel; None for other programs.
    """

    tree: ProcessTree

    def __init__(
        self,
        context: MonitorContext,
        name: str,
        instance: int,
        settings: App,
        owner: ProgramOwner,
    ) -> None:
        self._context = context
        self._name = name
        self._instance = instance
        self._settings = settings
        self._owner = owner
        self.pid: int | None = None
        self.token = secrets.token_urlsafe(16)
        self.started = context.clock.seconds()
        self.port: int | None = None
        self.root = RootProcess(self._wrote, self._changed, context.clock)
        self._beginning = True
        self.ipc: IpcChannel | None = None

    @cached_property
    def output(self) -> WorkerOutput:
        context = self._context
        return WorkerOutput(context.clock, context.logs, self._name, self._instance)

    def _wrote(self, stream: str, data: bytes) -> None:
        self.output.write(stream, data)

    def _changed(self) -> None:
        """Notify the owner; later if the process has exited during its start or adoption."""
        if self._beginning:
            self._context.clock.callLater(0, self._owner.process_changed)
        else:
            self._owner.process_changed()

    def start(self, mode: str, joining: JoinListener, serial: int) -> None:
        """Start the program.

        :param mode: as :func:`mode` returns it.
        :param joining: listener that its processes join.
        :raises OodError: the program is missing, or can't be run.
        :raises OSError: the system refuses it.
        """
        context, app = self._context, self._settings
        what = command(app, context.runtime, context.inherited.get("PATH"))
        if mode == "port":
            self._take_port(free_port(frozenset(context.taken_ports), context.chance))
        with_channel = app.interpreter == "node" and app.has_workers
        channel = socket.socketpair() if with_channel else ()
        try:
            group = self._make_group()
            env = self._environment(what, mode, joining, serial, channel=with_channel)
            # A job reads the end of its input immediately, as under cron.
            with nullcontext() if app.type == JOB else silent_input(what.account) as stdin:
                ipc = channel[1].fileno() if channel else None
                self.pid = spawn(context.processes, self.root, what, env, ipc, stdin=stdin)
        except BaseException:
            self.close()
            for sock in channel:
                sock.close()
            raise
        self._beginning = False
        if group is not None:
            group.take(self.pid)
        self.tree = ProcessTree(context.clock, self.pid, token=self.token, group=group)
        if channel:
            channel[1].close()
            self._open_channel(channel[0])

    def _make_group(self) -> WorkerGroup | None:
        """Return the worker's control group, with its limits, if ood can use control groups."""
        app, group = self._settings, worker_group(self._name, self.token)
        try:
            if group is not None:
                group.make(app.memory_limit, app.cpu_limit)
                return group
            why = "ood needs cgroup v2 and the service that ood install sets up"
        except OSError as error:
            why = str(error)
        if app.memory_limit is not None or app.cpu_limit is not None:
            self._context.logs.remark(self._name, f"memoryLimit and cpuLimit have no effect: {why}")
        return group

    def _environment(
        self,
        what: ResolvedCommand,
        mode: str,
        joining: JoinListener,
        serial: int,
        *,
        channel: bool,
    ) -> dict[str, str]:
        context, app = self._context, self._settings
        guard = None
        if mode == "guard" or (mode == "port" and app.handoff != "never"):
            guard = environment.Join(
                context.guard,
                str(joining.join_path),
                str(joining.back_path),
                debugged=bool(app.inspectors),
            )
        known = {**context.logins(self._name), INSTANCE: str(self._instance)}
        own = with_databases(app.env, known)
        if self.port is not None and own.pop("PORT", None) is not None:
            told = f"env.PORT is ignored: each worker has a port of its own, now {self.port}"
            context.logs.remark(self._name, told)
        about = package(what.cwd)
        return environment.build(
            environment.Wish(
                app=self._name,
                instance=self._instance,
                port=self.port or app.port,
                account=environment.EnvironmentUser(what.account.name, what.account.home),
                inherited=context.inherited,
                own=own,
                node_args=() if app.interpreter == "node" else app.node_args,
                join=guard,
                channel=channel,
                token=self.token,
                unique_id=serial if mode == "cluster" else None,
                wait_ready=app.wait_ready,
                program_directory=what.program_directory,
                own_programs=os.path.join(what.cwd, OWN_PROGRAMS) if about else "",
                package=_npm_variables(what.cwd, about),
                run=str(context.run),
            )
        )

    def adopt(self, saved: SavedWorker) -> None:
        """Take over a program that an earlier ood has started."""
        context = self._context
        self.pid, self.token, self.started = saved.pid, saved.token, saved.started
        group = self._make_group()
        self.tree = ProcessTree(
            context.clock, saved.pid, saved.began, token=saved.token, group=group
        )
        if group is not None and not group.members():  # an older ood has started it
            for process in self.tree.alive():
                group.take(process.pid)
        self.output.catch_up(saved.unread, saved.omitted)
        AdoptedProcess(context.processes, self.root, saved.pid, saved.outputs, saved.began)
        self._beginning = False
        if saved.ipc is not None:
            self._open_channel(socket.socket(fileno=saved.ipc))
        if saved.own_port is not None:
            self._take_port(saved.own_port)

    def _open_channel(self, ours: socket.socket) -> None:
        context = self._context
        self.ipc = IpcChannel(context.fds, context.clock, ours, self._owner)

    def _take_port(self, port: int) -> None:
        self.port = port
        self._context.taken_ports.add(port)

    async def end(self, number: signal.Signals, deadline: float) -> list[Process]:
        """End all processes; return those that survived."""
        return await self.tree.end(number, deadline, lambda: self.root.exited)

    def close(self) -> None:
        if self.ipc is not None:
            self.ipc.close()
        if self.pid is not None and not self.root.ended:
            self.root.transport.loseConnection()
        self._context.taken_ports.discard(self.port or 0)


def _npm_variables(directory: str, about: Mapping[str, Any]) -> dict[str, str]:
    """Return the variables that ``npm start`` sets for a package; none without a package."""
    if not about:
        return {}
    known = {"json": os.path.join(directory, "package.json"), **about}
    return {f"npm_package_{key}": str(known.get(key, "")) for key in ("json", "name", "version")}


class IpcChannel(FdChannel):
    """ood's end of Node's IPC channel; received data is never trusted."""

    def __init__(
        self, reactor: IReactorFDSet, clock: IReactorTime, sock: socket.socket, owner: ProgramOwner
    ) -> None:
        taken = metered(self._take, MessageCost(), clock, owner.misbehaved)
        super().__init__(reactor, clock, sock, taken, owner.ipc_lost)
        self._owner = owner
        self._lines = Lines(node_ipc.MESSAGE_BYTES_MAX)
        self.start()

    def _take(self, data: bytes, descriptors: list[int]) -> None:
        close_held(descriptors)  # none are expected
        for line in self._lines.feed_pieces(data):
            if not self.open:
                return
            try:
                message = node_ipc.decode(line)
            except ValueError:
                continue  # apps may send anything; ood only looks for a few messages
            if isinstance(message, node_ipc.Handle):
                self.send(node_ipc.HANDLE_ACK)
            elif message is not None:
                self._owner.ipc_message(message)

"""Starts an app's workers or takes them over, and lets their processes join."""

from __future__ import annotations

import dataclasses
import os
import secrets
import socket
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from itertools import chain, count
from pathlib import Path
from signal import Signals

from msgspec.structs import replace

from ood import actions
from ood.common.cgroups import APP_WEIGHT, WorkerCgroup, worker_cgroup
from ood.errors import ConflictError, OodError, Remedy, WorkerError
from ood.model.app_mail import mail_placeholders
from ood.model.apps.run_protocol import RunRequest
from ood.model.apps.types import JOB
from ood.model.data.engines import REDIS_LOGIN
from ood.model.document import App
from ood.model.values.placeholders import INSTANCE, escape, with_logins
from ood.net.connect import LOOPBACK
from ood.net.fdchannel import FdChannel
from ood.procmon.baseapp import BaseApp
from ood.procmon.core import join
from ood.procmon.core.advice import HEAP_SHARE_MAX
from ood.procmon.datafiles import file_report_path, remove_file_reports
from ood.procmon.endpoints.joinlistener import JoinListener, socket_directory_name
from ood.procmon.endpoints.port import free_port
from ood.procmon.upgrade import SavedWorker
from ood.procmon.workers.worker import Worker, WorkerOwner
from ood.system import environment, processes
from ood.system.accounts import SystemUser, blocking_path, find_account
from ood.system.command import (
    OWN_PROGRAMS,
    ResolvedCommand,
    depends_on,
    read_manifest,
    resolve_command,
)
from ood.system.process import AdoptedProcess, RootProcess, StandardStreams, silent_input, spawn
from ood.system.processtree import ProcessTree

LOOPBACK_PRELOAD = "loopback.cjs"
"""The additional preload module for workers with a port of their own."""
NEXTJS_PRELOAD = "nextjs.cjs"
"""The module that shares the invalidations of Next.js between workers."""
NODE_HEAP_MB_MIN = 256
"""Node sizes its heap by the limit of its control group, but never below this."""
ENV = "/usr/bin/env"
"""Looks an administrator's command up in the app's PATH, with the app's permissions."""
BLOCKED_PRELOAD, BLOCKED_FILE = "blocked.cjs", "blocked"
"""The module that lists a sandboxed app's blocked programs, and the list beside its sockets."""
FILES_PRELOAD = "files.cjs"
"""The module that reports which files a worker loads and writes."""
REALPATHS_PRELOAD = "realpaths.cjs"
"""The module that keeps the real paths of persistent files inside the release."""
REDIS_PRELOAD = "redis.cjs"
"""The module that logs in to Redis for clients that send no password."""
TRIAL_PRELOAD, TRIAL_VARIABLE = "trial.cjs", "OOD_TRIAL"
"""The module that finds what keeps a worker from starting, and the variable that asks for it."""


def connection_mode(app: App, preload_unsupported: bool) -> str:
    """Return how connections get into the workers: ``guard``, ``cluster``, ``port`` or ``none``.

    :param preload_unsupported: whether the preload module doesn't work in this app's Node.
    """
    if not app.serves_http:
        return "none"
    if app.interpreter not in ("node", "npm") or app.handoff == "never":
        return "port"
    if app.handoff == "guard":
        return "guard"
    if app.handoff == "cluster" or preload_unsupported or _uses_permission_model(app):
        # npm doesn't pass Node's IPC channel on.
        return "cluster" if app.interpreter == "node" else "port"
    return "guard"


def _uses_permission_model(app: App) -> bool:
    """Whether Node's permission model is enabled, under which the preload module can't work."""
    script = ""
    if app.interpreter == "npm":  # there the preload module can't report a failure in time
        scripts = read_manifest(app.cwd).get("scripts")
        script = str(scripts.get(app.script or "start")) if isinstance(scripts, dict) else ""
    options = [*app.node_args, *app.env.get("NODE_OPTIONS", "").split(), *script.split()]
    return any(option in ("--permission", "--experimental-permission") for option in options)


def _takes_preload(app: App) -> bool:
    """Whether the program is Node, and may load the module that keeps its port to this machine."""
    return app.interpreter in ("node", "npm") and not _uses_permission_model(app)


def _preloads(record: SavedWorker, cwd: str) -> Iterator[str]:
    """Yield the additional preload modules that a worker's Node loads first."""
    if _uses_permission_model(record.app):
        return
    if record.app.has_workers and not record.task:
        yield FILES_PRELOAD
    if record.app.release is not None:
        yield REALPATHS_PRELOAD
    if record.app.confine:
        yield BLOCKED_PRELOAD
    if record.own_port is not None:
        yield LOOPBACK_PRELOAD
    if record.app.serves_http and depends_on(cwd, "next"):
        yield NEXTJS_PRELOAD
    if REDIS_LOGIN in record.app.env:
        yield REDIS_PRELOAD
    if TRIAL_VARIABLE in record.app.env:
        yield TRIAL_PRELOAD


def _has_home(account: SystemUser) -> bool:
    """Whether a user can write to its home, unlike www-data or nobody."""
    try:
        return blocking_path(account, Path(account.home), os.W_OK) is None
    except OSError:
        return False


def _has_ipc(app: App) -> bool:
    """Whether a worker gets Node's IPC channel."""
    return app.interpreter == "node" and app.has_workers


def _npm_variables(cwd: str) -> dict[str, str]:
    """Return the variables that ``npm start`` would set; none without a package.json."""
    manifest = read_manifest(cwd)
    if not manifest:
        return {}
    values = {"json": os.path.join(cwd, "package.json"), **manifest}
    return {f"npm_package_{key}": str(values.get(key, "")) for key in ("json", "name", "version")}


def command_job_settings(app: App, argv: Sequence[str]) -> App:
    """Return the settings of a job that runs a command as ``app``."""
    return replace(app, type=JOB, interpreter="none", script=ENV, args=("--", *argv), node_args=())


def _with_heap_within(env: Mapping[str, str], limit_bytes: int) -> Mapping[str, str]:
    """Make Node collect garbage before it reaches a small limit; the app's own option wins."""
    heap_mb = int(limit_bytes * HEAP_SHARE_MAX) >> 20
    if heap_mb >= NODE_HEAP_MB_MIN:
        return env
    options = f"--max-old-space-size={heap_mb} {env.get('NODE_OPTIONS', '')}"
    return {**env, "NODE_OPTIONS": options.rstrip()}


class Launcher:
    """Starts or adopts an app's workers, and admits their processes when they connect to ood.

    :param parent: for a task, the launcher of its app.
    :ivar workers: all workers in any state, oldest first.
    :ivar serial: number of the last started worker.
    """

    def __init__(self, app: BaseApp, parent: Launcher | None = None) -> None:
        self.app = app
        self._parent = parent
        self.limits_fault = ""
        self.workers: list[Worker] = []
        self.serial = 0
        self._join_listeners: dict[int, JoinListener] = {}

    @property
    def leaving(self) -> list[Worker]:
        """Workers that are being stopped."""
        return [worker for worker in self.workers if worker.owner is None]

    # -- new workers

    def launch(
        self,
        instance: int,
        settings: App,
        owner: WorkerOwner,
        *,
        held: bool = False,
        observed: bool = False,
    ) -> Worker:
        """Start a worker with ``settings``.

        :param held: whether it gets no requests yet, even if it is online.
        :param observed: whether it keeps track of its work, so that its probation can end early.
        :raises OodError: it can't be started; no process is left.
        """
        if held and (awaited := self.app.awaited):  # slots and jobs wait by themselves
            raise WorkerError(
                f"it is waiting for {awaited}", Remedy("see", actions.show_server("cluster"))
            )
        self.serial += 1
        record = self._record(instance, settings, held=held)
        try:
            worker = self._spawn(record, owner, observed=observed)
        except OSError as error:
            raise WorkerError(
                f"can't create a process: {error}", Remedy("see", "ulimit -a")
            ) from None
        except OodError as error:
            error.name_app(self.app.name)
            raise
        worker.begin()
        return worker

    def start_command(
        self, order: RunRequest, root: RootProcess, streams: StandardStreams
    ) -> ProcessTree:
        """Start a command like a run of a job, but without supervision; return its processes.

        :raises OodError: it can't be started.
        """
        context, own = self.app.context, self.app.settings
        defaults, overrides = (
            {name: escape(value) for name, value in given.items()}
            for given in (order.env, order.overrides)
        )
        env = {**self._command_defaults(own), **defaults, **own.env, **overrides}
        record = self._record(0, replace(command_job_settings(own, order.arguments), env=env))
        resolved = self._resolve(record.app, self._node_directory())
        env = self._environment(record, resolved, None)
        pid, group = self._start(record, root, resolved, env, streams=streams)
        return ProcessTree(context.clock, pid, token=record.token, group=group)

    def _command_defaults(self, settings: App) -> dict[str, str]:
        """Return the variables that commands and tasks get: npm needs a cache that it can write."""
        account = find_account(settings.user, settings.group)
        if _has_home(account) and not settings.confine:
            return {}
        temporary = self.app.context.sandboxer.make_temporary(self.app.name, account)
        return {"npm_config_cache": f"{temporary}/npm"}

    def _node_directory(self) -> str:
        """Return the directory of the Node that commands and tasks get; empty without one."""
        if (self._parent or self).app.settings.interpreter not in ("node", "npm"):
            return ""
        return os.path.dirname(self.app.context.runtime.for_app(self.app.settings).node())

    def reports_directory(self, settings: App) -> Path:
        """Return the directory in which a worker's processes can leave files for ood."""
        return self._join_listener(settings).join_path.parent

    def _record(self, instance: int, settings: App, *, held: bool = False) -> SavedWorker:
        mode = connection_mode(settings, self.app.preload_unsupported(settings))
        return SavedWorker(
            name=self.app.name,
            app=settings,
            mode="port" if self.app.script_ports.needs_own_port(settings) else mode,
            instance=instance,
            number=self._number_for(instance),
            serial=self.serial,
            token=secrets.token_urlsafe(16),
            pid=0,
            started=self.app.context.clock.seconds(),
            outputs={},
            ipc=None,
            own_port=None,
            endpoints=(),
            held=held,
            task=self.app.task,
        )

    def _number_for(self, instance: int) -> int:
        """Return a slot's own number, or one that no slot needs if a former spare has that."""
        others = (one for one in self.workers if one.owner is not None and one.instance != instance)
        taken = {worker.number for worker in others}
        numbers = chain([instance], count(self.app.wanted))
        return next(number for number in numbers if number not in taken)

    def _spawn(self, record: SavedWorker, owner: WorkerOwner, *, observed: bool) -> Worker:
        context, settings = self.app.context, record.app
        listener = self._join_listener(settings)
        resolved = self._resolve(settings, self._node_directory() if record.task else "")
        ports = context.sandboxer.ports
        if record.mode == "port":
            port = free_port(frozenset(context.taken_ports | ports.published_ports()), context.rng)
            record = replace(record, own_port=port)
        env = self._environment(record, resolved, listener)
        if record.task:
            env = self._command_defaults(settings) | env
        if observed and record.mode == "guard":
            env["OOD_PROBATION"] = "1"
        root = RootProcess(context.clock)
        subject = context.sandboxer.firewall_subject(record.name, settings, record.own_port)
        if record.mode == "guard":
            trial_port = self.app.script_ports.trial_port(settings)
            subject = dataclasses.replace(subject, trial_port=trial_port)
        with ExitStack() as stack, ExitStack() as on_failure:
            ports.add(record.token, subject)
            on_failure.callback(ports.remove, record.token)
            ours = theirs = stdin = None
            if _has_ipc(settings):
                ours, theirs = map(stack.enter_context, socket.socketpair())
            if settings.type != JOB:  # a job reads the end of its input at once, as under cron
                stdin = stack.enter_context(silent_input(resolved.account))
            ipc = theirs.fileno() if theirs else None
            pid, group = self._start(record, root, resolved, env, ipc=ipc, stdin=stdin)
            on_failure.pop_all()
            record = replace(record, pid=pid, ipc=ours.detach() if ours else None)
        return self._add(record, root, group, listener.join_path.parent, owner)

    def _resolve(self, settings: App, node_directory: str = "") -> ResolvedCommand:
        """Resolve an app's settings to the command, directory and user of its process.

        :param node_directory: the Node for a program that isn't Node itself.
        """
        context = self.app.context
        resolved = resolve_command(settings, context.runtime, context.inherited.get("PATH"))
        directory = resolved.program_directory or node_directory
        return dataclasses.replace(resolved, program_directory=directory)

    def _start(
        self,
        record: SavedWorker,
        root: RootProcess,
        resolved: ResolvedCommand,
        env: Mapping[str, str],
        *,
        ipc: int | None = None,
        stdin: int | None = None,
        streams: StandardStreams | None = None,
    ) -> tuple[int, WorkerCgroup | None]:
        """Start the process of a worker or a command in a new control group; return both."""
        reactor, resolved = self.app.context.reactor, self._sandboxed(record.app, resolved)
        group = self._make_group(record)
        if group is not None and record.app.memory_limit:
            env = _with_heap_within(env, record.app.memory_limit)
        if resolved.sandbox is not None or record.app.memory_limit:
            # It joins the group before its first instruction.
            resolved = dataclasses.replace(resolved, group=group)
        with ExitStack() as on_failure:
            if group is not None:
                on_failure.callback(group.remove)
            pid = spawn(reactor, root, resolved, env, ipc, stdin=stdin, streams=streams)
            on_failure.pop_all()
        self.app.context.cpu.watch(self.app.name, pid)
        if group is not None and resolved.group is None:
            group.add_process(pid)
        return pid, group

    def _sandboxed(self, settings: App, resolved: ResolvedCommand) -> ResolvedCommand:
        """Add the app's sandbox to a command, if it has one."""
        if not settings.confine:
            return resolved
        sandbox = self.app.context.sandboxer.for_program(
            self.app.name, settings, resolved.account, resolved.program_directory
        )
        reports = self.app.context.run / socket_directory_name(self.app.name, resolved.account.uid)
        sandbox = dataclasses.replace(sandbox, write=(*sandbox.write, str(reports)))
        if _uses_permission_model(settings):
            sandbox = dataclasses.replace(sandbox, preloads=())
        return dataclasses.replace(resolved, sandbox=sandbox)

    def _make_group(self, record: SavedWorker) -> WorkerCgroup | None:
        """Return a worker's control group, with its limits, if ood can use control groups."""
        settings, group = record.app, worker_cgroup(record.name, record.token)
        self.limits_fault = ""
        try:
            if group is not None:
                group.make(settings.memory_limit, settings.cpu_limit)
                if settings.confine:
                    group.set_cpu_weight(APP_WEIGHT // max(self.app.wanted, 1))
                return group
            why = "ood needs cgroup v2 and the service that ood install sets up"
        except OSError as error:
            why = str(error)
        if settings.memory_limit is not None or settings.cpu_limit is not None:
            self.limits_fault = f"memoryLimit and cpuLimit have no effect: {why}"
            self.log(self.limits_fault)
        return group

    def _environment(
        self, record: SavedWorker, resolved: ResolvedCommand, listener: JoinListener | None
    ) -> dict[str, str]:
        context, settings, port = self.app.context, record.app, record.own_port
        logins = {**context.logins(record.name), **mail_placeholders(settings)}
        app_env = with_logins(settings.env, {**logins, INSTANCE: str(record.number)})
        if port is not None and app_env.pop("PORT", None) is not None:
            self.log(f"env.PORT is ignored: each worker has a port of its own, now {port}")
        user, home = resolved.account.name, resolved.account.home
        env = environment.default_variables(
            context.inherited, user, home, instance=record.number, port=port or settings.port
        )
        npm_variables = _npm_variables(resolved.cwd)
        env |= npm_variables | app_env
        if not env["NODE_ENV"]:
            del env["NODE_ENV"]
        env.update(OOD_APP=record.name, OOD_RUN=str(context.run), OOD_TOKEN=record.token)
        has_programs = npm_variables or settings.release
        package_programs = os.path.join(resolved.cwd, OWN_PROGRAMS) if has_programs else ""
        for directory in (package_programs, resolved.program_directory):
            env["PATH"] = environment.prepend_path(env["PATH"], directory)
        if settings.wait_ready:
            env["OOD_WAIT_READY"] = "1"
        options = env.get("NODE_OPTIONS", "")
        if settings.node_args and settings.interpreter != "node":
            env["NODE_OPTIONS"] = options = environment.with_arguments(options, settings.node_args)
        is_node = _takes_preload(settings) and not self.app.script_ports.needs_own_port(settings)
        if port is not None and "HOST" not in app_env and not is_node:
            env["HOST"] = LOOPBACK  # only here: some apps take it for their public name
        for preload in _preloads(record, resolved.cwd):
            required = ("--require", str(Path(context.preload_path).with_name(preload)))
            env["NODE_OPTIONS"] = options = environment.with_arguments(options, required)
            if preload == FILES_PRELOAD and listener is not None:
                env["OOD_FILES"] = str(file_report_path(listener.join_path.parent, record.token))
        if settings.confine and listener is not None:
            env["OOD_BLOCKED"] = str(listener.join_path.with_name(BLOCKED_FILE))
        uses_preload = record.mode == "guard" or (
            record.mode == "port" and settings.handoff != "never"
        )
        if uses_preload and listener is not None:
            debugged = bool(settings.inspectors)
            env["NODE_OPTIONS"] = environment.with_preload(
                options, context.preload_path, debugged=debugged
            )
            env.update(OOD_JOIN=str(listener.join_path), OOD_BACK=str(listener.back_path))
        if _has_ipc(settings):
            env["NODE_CHANNEL_FD"] = str(environment.IPC_FD)
            env["NODE_CHANNEL_SERIALIZATION_MODE"] = "json"
        if record.mode == "cluster":
            env["NODE_UNIQUE_ID"] = str(record.serial)
        return env

    def _add(
        self,
        record: SavedWorker,
        root: RootProcess,
        group: WorkerCgroup | None,
        reports: Path,
        owner: WorkerOwner | None,
    ) -> Worker:
        worker = Worker(self.app, record, root, group, reports, owner=owner, gone=self._worker_gone)
        self.workers.append(worker)
        return worker

    def _worker_gone(self, worker: Worker) -> None:
        self.workers.remove(worker)
        self.app.context.sandboxer.ports.remove(worker.token)
        self.app.changed()

    # -- workers of an earlier ood

    def adopt_inherited(self, instance: int, owner: WorkerOwner) -> Worker | None:
        """Take over the worker that an earlier ood had in a slot; None if there is none.

        A worker whose processes can't join, for example because its user is gone, is stopped.
        """
        saved = self.app.context.inherited_workers.take(self.app.key, instance)
        if saved is None:
            return None
        try:
            reports = self._join_listener(saved.app).join_path.parent
        except OodError as error:
            self.log(f"can't take over process {saved.pid}: {error.message}")
            self.end_inherited([saved])
            return None
        return self._adopt(saved, reports, owner)

    def end_inherited(self, workers: Iterable[SavedWorker]) -> None:
        """Stop workers of an earlier ood that can't be taken over, or aren't wanted."""
        for saved in workers:
            try:
                reports = self._join_listener(saved.app).join_path.parent
            except OodError:
                reports = self.app.context.run  # has no crash reports
            self._adopt(saved, reports, None).stop(drain=True)

    def _adopt(self, saved: SavedWorker, reports: Path, owner: WorkerOwner | None) -> Worker:
        context = self.app.context
        self.serial = max(self.serial, saved.serial)
        group = self._make_group(saved)
        root = RootProcess(context.clock)
        AdoptedProcess(context.reactor, root, saved.pid, saved.outputs, saved.began)
        context.cpu.watch(self.app.name, saved.pid, adopted=True)
        worker = self._add(saved, root, group, reports, owner)
        if group is not None and not group.members():  # an older ood has started it
            for process in worker.tree.alive():
                group.add_process(process.pid)
        worker.resume()
        return worker

    # -- running workers

    def send_signal(self, signum: Signals) -> None:
        """Send a signal to the app's own process in each worker.

        :raises ConflictError: there is no worker, or the signal would end one.
        """
        name = self.app.name
        online = [worker for worker in self.workers if worker.state == "online"]
        if not online:
            raise ConflictError(
                f"{name} is not running", Remedy("to start it", actions.start(name))
            )
        handled = [worker.tree.send_signal(signum) for worker in online]
        if not all(handled):
            reason = f"{name} has no handler for {signum.name}, which would terminate it"
            raise ConflictError(reason, Remedy("to restart it", actions.restart(name)))

    def close(self) -> None:
        """Stop listening for processes that join."""
        for listener in self._join_listeners.values():
            remove_file_reports(listener.join_path.parent)
            listener.close()
            self.app.context.store.forget_joining(str(listener.join_path.parent))
        self._join_listeners.clear()

    # -- joining

    def _join_listener(self, settings: App) -> JoinListener:
        """Return the listener for the user in ``settings``, who is the app's from now on."""
        account = find_account(settings.user, settings.group)
        self.app.uid = account.uid
        return (self._parent or self).listener_for(account)

    def listener_for(self, account: SystemUser) -> JoinListener:
        """Return the app's listener for a user. Its tasks leave their reports beside it, too."""
        listener = self._join_listeners.get(account.uid)
        if listener is None:
            context = self.app.context
            directory = context.run / socket_directory_name(self.app.name, account.uid)
            listener = JoinListener(
                context.reactor,
                context.clock,
                directory=directory,
                account=account,
                handler=self,
                inherited=context.inherited_workers.take_joining(str(directory)),
            )
            listener.open()
            context.store.keep_joining(str(directory), listener.sockets)
            self._join_listeners[account.uid] = listener
        return listener

    def admit(self, channel: FdChannel, hello: join.Hello, pid: int) -> str:
        """Admit a joining process; return the reason for refusing it, or an empty string."""
        if hello.v != join.VERSION:
            return f"it speaks version {hello.v} of the protocol"
        for worker in self.workers:
            if worker.token == hello.token:
                if not processes.belongs_to_tree(pid, worker.pid):
                    return f"it isn't a process of worker {worker.instance}"
                if hello.way is not None:
                    return worker.endpoints.channel_opened(hello.way, channel)
                if hello.reserve is not None:
                    worker.endpoints.reserve(hello.reserve, channel)
                    return ""
                if hello.probe is not None:
                    worker.answer_probe(hello.probe, channel)
                    return ""
                refusal = worker.admit(channel, pid)
                if not refusal and self.app.tracing is not None:
                    worker.joined()[-1].trace_requests(on=True)
                return refusal
        return "there is no such worker"

    def misrouted_requests(self, sock: socket.socket, pid: int) -> bool:
        """Accept a stream of misrouted requests; return False if the sender isn't the app's."""
        proxy = self.app.context.proxy
        if proxy is None or not any(
            processes.belongs_to_tree(pid, worker.pid) for worker in self.workers
        ):
            return False
        proxy.misrouted_requests(self.app.name, sock)
        return True

    def log(self, text: str) -> None:
        self.app.log(text)

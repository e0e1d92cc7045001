"""Starts a worker's root process in its own session, as the app's user."""

from __future__ import annotations

import os
import shutil
import signal
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any

from twisted.internet._baseprocess import BaseProcess
from twisted.internet.error import ProcessTerminated
from twisted.internet.interfaces import IReactorProcess, IReactorTime
from twisted.internet.process import Process, ProcessReader, registerReapProcessHandler
from twisted.internet.protocol import ProcessProtocol
from twisted.python.failure import Failure

from ood.common.clock import Condition
from ood.common.daemons import RunningProcess
from ood.common.system import SYSTEM_PATH
from ood.common.userfiles import acting_as
from ood.errors import Remedy, WorkerError
from ood.system import processes
from ood.system.accounts import FREE_USERS, SystemUser
from ood.system.command import ResolvedCommand
from ood.system.environment import IPC_FD
from ood.system.processtree import KILLED_SECONDS, POLL_SECONDS
from ood.system.sandbox import enforcement

Output = Callable[[str, bytes], None]
"""``output(stream, data)`` with stream ``out`` or ``err``."""


READ_SECONDS = 0.05
"""Period for the limit of :data:`READ_BYTES_MAX`."""
READ_BYTES_MAX = 1 << 20
"""Maximum output to read from one process per period, so that a flood can't delay others."""
NOT_STARTED = 126
"""Exit status of a child that couldn't start its program, as in a shell."""


class RootProcess(ProcessProtocol):
    """The protocol that receives the output and exit status of a worker's first process.

    :param clock: if given, a flood of output is read at a limited rate.
    :ivar output: called with the stream, ``out`` or ``err``, and each chunk of data.
    :ivar changed: called when ``exited`` or ``ended`` becomes true.
    :ivar exited: whether the process has exited.
    :ivar ended: whether all its output has arrived, too.
    :ivar code: its exit status; None if a signal killed it, or if it is unknown.
    :ivar signal: the signal that killed it, if one did.
    """

    transport: Any

    def __init__(self, clock: IReactorTime | None = None) -> None:
        self._clock = clock
        self._read_since = 0.0
        self._read = 0
        self.output: Output = lambda _stream, _data: None
        self.changed: Callable[[], None] = lambda: None
        self.pid: int | None = None
        self.exited = False
        self.ended = False
        self.code: int | None = None
        self.signal: int | None = None

    def connectionMade(self) -> None:
        """Store the process id, which the transport forgets when the process exits."""
        self.pid = self.transport.pid

    def outReceived(self, data: bytes) -> None:
        self.output("out", data)
        self._pace(len(data))

    def errReceived(self, data: bytes) -> None:
        self.output("err", data)
        self._pace(len(data))

    def _pace(self, size: int) -> None:
        """Pause reading if there is too much output."""
        if self._clock is None:
            return
        now = self._clock.seconds()
        if now - self._read_since >= READ_SECONDS:
            self._read_since, self._read = now, 0
        self._read += size
        if self._read >= READ_BYTES_MAX:
            self._read = 0
            self.transport.pauseProducing()
            rest = self._read_since + READ_SECONDS - now
            self._clock.callLater(rest, self.transport.resumeProducing)

    def processExited(self, reason: Failure) -> None:
        self.exited = True
        if isinstance(reason.value, ProcessTerminated):
            self.code, self.signal = reason.value.exitCode, reason.value.signal
        else:
            self.code = 0
        self.changed()

    def processEnded(self, reason: Failure) -> None:  # noqa: ARG002 - Twisted's signature
        self.ended = True
        self.changed()


@contextmanager
def silent_input(account: SystemUser) -> Iterator[int]:
    """Yield a descriptor for a child's stdin that never delivers data or end of file.

    Servers with a console, and development servers, exit at the end of their input, as with
    /dev/null. The descriptor is both ends of a pipe, which therefore stays open as long as it is
    read.
    """
    reader, writer = os.pipe()
    try:
        both = os.open(f"/proc/self/fd/{reader}", os.O_RDWR | os.O_CLOEXEC)
    finally:
        os.close(reader)
        os.close(writer)
    try:
        if account.other:
            os.fchown(both, account.uid, account.gid)  # programs open /dev/stdin, too
        yield both
    finally:
        os.close(both)


class AdoptedProcess(Process):
    """A process transport for a running process that a previous ood service started.

    After an upgrade of ood, the process is still our child. If the earlier ood was killed, it has
    another parent now: its exit can be detected, but not its exit status.

    :param outputs: maps the process's stdout and stderr numbers to our ends of their pipes.
    :param began: the process's start in ticks since boot, to detect a reused ID; 0 if unknown.
    """

    def __init__(
        self,
        reactor: Any,
        protocol: RootProcess,
        pid: int,
        outputs: Mapping[int, int],
        began: int = 0,
    ) -> None:
        BaseProcess.__init__(self, protocol)
        self._reactor = reactor
        self.pid = pid
        self._is_child = _is_child(pid)
        self.pipes = {
            stream: ProcessReader(reactor, self, stream, pipe)  # type: ignore[no-untyped-call]
            for stream, pipe in outputs.items()
        }
        protocol.makeConnection(self)  # type: ignore[no-untyped-call]
        if self._is_child:
            registerReapProcessHandler(pid, self)  # type: ignore[no-untyped-call]
        else:
            _watch_exit(reactor, pid, began, lambda: self.processEnded(0))

    def _getReason(self, status: int) -> BaseException:
        """Return the reason for its end; called by Twisted."""
        if self._is_child:
            reason: BaseException = super()._getReason(status)
            return reason
        return ProcessTerminated()  # type: ignore[no-untyped-call]


class _RestrictedProcess(Process):
    """A process that enters its control group and its sandbox before its program starts."""

    def __init__(self, reactor: Any, command: ResolvedCommand, *arguments: Any) -> None:
        self._command = command
        super().__init__(reactor, *arguments)  # type: ignore[no-untyped-call]

    def _trySpawnInsteadOfFork(self, *_: Any) -> bool:
        return False

    def _execChild(
        self, path: str, uid: int | None, gid: int | None, executable: str, *rest: Any
    ) -> None:
        """Replace the forked child with the program; called by Twisted."""
        command = self._command
        try:
            os.chdir(path)
            if os.getuid() == 0:
                os.setuid(0)  # it has had the user's file permissions so far
                os.setgid(0)
                if command.sandbox is not None:
                    enforcement.mount(command.sandbox, command.account)
            if command.group is not None:
                command.group.add_process(os.getpid())
            if gid is not None:
                os.setgid(gid)
                if uid and uid != os.getuid():
                    os.setgroups(sorted(command.account.groups))
                    os.setuid(uid)
            if command.sandbox is not None:
                enforcement.enter(command.sandbox, own_links=not command.account.other)
            os.execve(executable, *rest)  # noqa: S606 - setsid, by its full path
        except OSError as error:
            os.write(2, f"ood can't start the program: {error}\n".encode())
            os._exit(NOT_STARTED)


def _is_child(pid: int) -> bool:
    try:
        os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True


def _watch_exit(reactor: Any, pid: int, began: int, ended: Callable[[], None]) -> None:
    """Call ``ended`` when a process that isn't a child has exited, but not immediately.

    :param began: the process's start time; a different one means that the id was reused.
    """
    with suppress(ProcessLookupError):
        watched = RunningProcess(reactor, pid)  # open first: a pidfd is immune to id reuse
        process = processes.read(pid)
        if process is not None and not process.zombie and began in (0, process.started):
            _ = watched.ended().addCallback(lambda _: ended())
            return
        watched.close()
    reactor.callLater(0, ended)


def watch_child(reactor: Any, pid: int) -> RootProcess:
    """Reap an existing child when it exits; return the protocol that gets its status."""
    child = RootProcess()
    AdoptedProcess(reactor, child, pid, {})
    return child


async def kill_remaining(clock: IReactorTime, children: Iterable[RootProcess]) -> None:
    """Kill any ``children`` that are still running, and all their descendants."""
    roots = [child.pid for child in children if child.pid is not None and not child.exited]
    remaining = processes.family(processes.read_table(), roots)
    processes.send_signal(remaining, signal.SIGKILL)
    await Condition(clock).until(
        lambda: not any(map(processes.is_alive, remaining)),
        clock.seconds() + KILLED_SECONDS,
        POLL_SECONDS,
    )


@dataclass(frozen=True)
class StandardStreams:
    """Descriptors for all standard streams of a process.

    :ivar descriptors: become its 0, 1 and 2; a fourth one becomes 3.
    :ivar terminal: whether the first becomes the process's controlling terminal.
    """

    descriptors: Sequence[int]
    terminal: bool = False


def spawn(
    reactor: IReactorProcess,
    protocol: RootProcess,
    command: ResolvedCommand,
    env: Mapping[str, str],
    ipc: int | None,
    *,
    stdin: int | None = None,
    stdout: int | None = None,
    streams: StandardStreams | None = None,
    pass_fds: Iterable[int] = (),
) -> int:
    """Start ``command`` in a new session, with its user, sandbox and cgroup; return the PID.

    :param ipc: descriptor for the child's end of Node's IPC channel, if it has one.
    :param stdin: descriptor for its input; None means no input.
    :param stdout: descriptor for its output; None passes the output to ``protocol``.
    :param streams: replaces all three standard streams; the command's user becomes their owner.
    :param pass_fds: further descriptors, which keep their numbers.
    :raises WorkerError: it can't be started.
    """
    setsid = shutil.which("setsid", path=f"{SYSTEM_PATH}:{os.environ.get('PATH', '')}")
    if setsid is None:
        raise WorkerError(
            "there is no program setsid", Remedy("install it", "apt install util-linux")
        )
    account = command.account
    with open(os.devnull, "rb") as nothing:
        descriptors: dict[int, int | str] = {
            0: nothing.fileno() if stdin is None else stdin,
            1: "r" if stdout is None else stdout,
            2: "r",
            **{descriptor: descriptor for descriptor in pass_fds},
        }
        if ipc is not None:
            descriptors[IPC_FD] = ipc
        if streams is not None:
            descriptors.update(enumerate(streams.descriptors))
        options = ["--ctty"] if streams is not None and streams.terminal else []
        try:
            if streams is not None and account.other:  # some programs open /dev/stdout
                for stream in streams.descriptors:
                    os.fchown(stream, account.uid, -1)
            # The child enters its directory before it changes its user, so that must be safe from
            # links.
            with acting_as(account.identity):
                argv = [setsid, *options, *command.argv]
                _start(reactor, protocol, command, argv, env=env, descriptors=descriptors)
        except (OSError, ValueError) as error:
            raise WorkerError(
                f"can't create a process: {error}", "check the system's resource limits"
            ) from None
    if protocol.pid is None:
        raise WorkerError("can't create a process", "check the system's resource limits")
    if account.other:
        for pipe in protocol.transport.pipes.values():  # some programs open /dev/stdout
            os.fchown(pipe.fileno(), account.uid, account.gid)
    return protocol.pid


def _start(
    reactor: IReactorProcess,
    protocol: RootProcess,
    command: ResolvedCommand,
    argv: list[str],
    *,
    env: Mapping[str, str],
    descriptors: Mapping[int, int | str],
) -> None:
    account, sandbox = command.account, command.sandbox
    uid = account.uid if account.other and account.uid != os.getuid() else None
    gid = account.gid if account.other else None
    env = dict(env) if sandbox is None else sandbox.environment(env)
    has_account = account.uid not in FREE_USERS  # Twisted looks it up
    if has_account and sandbox is None and command.group is None:
        reactor.spawnProcess(
            protocol,
            argv[0],
            argv,
            env=env,
            path=command.cwd,
            uid=uid,
            gid=gid,
            childFDs=descriptors,
        )
    else:
        arguments = (argv[0], argv, env, command.cwd, protocol, uid, gid, descriptors)
        _RestrictedProcess(reactor, command, *arguments)

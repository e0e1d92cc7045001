"""Runs a command as any user, with a time limit, and ends all its processes."""

from __future__ import annotations

import os
import signal
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress

from twisted.internet.interfaces import IReactorProcess, IReactorTime

from ood.common.background import run_shielded
from ood.common.clock import Condition
from ood.common.descriptors import create_memfd
from ood.common.lines import LineSplitter
from ood.common.locks import check_locks_held, tie_to_locks
from ood.common.system import SYSTEM_ENVIRONMENT, SYSTEM_PATH
from ood.errors import OodError
from ood.system import accounts
from ood.system.command import ResolvedCommand
from ood.system.command_result import CommandResult
from ood.system.environment import INHERITED
from ood.system.process import RootProcess, spawn
from ood.system.processtree import ProcessTree
from ood.system.programs.calling import open_call
from ood.system.programs.protocol import HelperProgram, RequestT, ResultT

LINES_KEPT = 20
"""Last lines to include in an error: enough for npm's explanation of a failure."""
LINE_BYTES_MAX = 2000
"""Maximum length of a line; longer ones are truncated."""
PIECE_BYTES_MAX = 16_384
"""Maximum bytes to process from each chunk of output; only the end is kept.

A flood of output must not block the service.
"""
STOP_SECONDS = 3.0
"""Time for a command to stop on SIGTERM: npm and git have little to clean up."""
LAST_WORDS_SECONDS = 2.0
"""Time for remaining output to arrive after all processes have exited."""

NICENESS = 10
"""Commands get less CPU time than running apps."""
OUT_OF_MEMORY_SCORE = 500
"""If memory runs out, the kernel ends a command before it ends an app."""

OnLine = Callable[[str], None]


class _LineSplitter:
    """Splits a command's output into lines."""

    def __init__(self, on_line: OnLine) -> None:
        self._on_line = on_line
        self._lines = {stream: LineSplitter(LINE_BYTES_MAX) for stream in ("out", "err")}
        self.last: deque[str] = deque(maxlen=LINES_KEPT)

    def take(self, stream: str, data: bytes) -> None:
        for line in self._lines[stream].feed_pieces(data[-PIECE_BYTES_MAX:]):
            self._note(line)

    def end(self) -> None:
        for lines in self._lines.values():
            if lines.partial:
                self._note(lines.rest())

    def _note(self, line: bytes) -> None:
        text = line.decode("utf-8", "replace").rstrip().rpartition("\r")[2]
        if text:
            self.last.append(text)
            self._on_line(text)


class Runner:
    """Runs external commands with a timeout, each in its own session.

    Commands run at a low priority, and any processes that they leave behind are ended.
    """

    def __init__(self, reactor: IReactorProcess, clock: IReactorTime) -> None:
        self._reactor = reactor
        self.clock = clock

    async def run(
        self,
        command: ResolvedCommand,
        env: Mapping[str, str],
        *,
        seconds: float,
        on_line: OnLine = lambda _: None,
        stdin: int | bytes | None = None,
        stdout: int | None = None,
        pass_fds: tuple[int, ...] = (),
        on_start: Callable[[int], None] = lambda _: None,
    ) -> CommandResult:
        """Run ``command`` and wait for its end; if cancelled, end it first.

        :param seconds: its timeout.
        :param stdin: its input, or a descriptor for it.
        :param stdout: descriptor for its output, which isn't passed to ``on_line`` then.
        :param on_start: called with its process id.
        :raises WorkerError: it can't be started.
        :raises LockLostError: it was ended, because the caller has lost a cluster lock.
        """
        changes, written = Condition(self.clock), _LineSplitter(on_line)
        process = RootProcess()
        process.output, process.changed = written.take, changes.notify
        with ExitStack() as stack:
            if isinstance(stdin, bytes):
                stdin = create_memfd(stdin)
                stack.callback(os.close, stdin)
            pid = spawn(
                self._reactor,
                process,
                command,
                env,
                None,
                stdin=stdin,
                stdout=stdout,
                pass_fds=pass_fds,
            )
        _stand_back(pid)
        family = ProcessTree(self.clock, pid)

        def over() -> bool:
            return process.exited or any(lock.lost for lock in locks)

        with tie_to_locks(pid, changes.notify) as locks:
            try:
                on_start(pid)
                deadline = self.clock.seconds() + seconds
                in_time = await changes.until(over, deadline)
            finally:
                await run_shielded(self._end(family, process, changes))
        written.end()
        check_locks_held(locks)
        return CommandResult(
            status=process.code if in_time else None,
            signal=process.signal if in_time else None,
            timed_out=not in_time,
            timeout_seconds=seconds,
            lines=tuple(written.last),
        )

    async def call(
        self,
        program: HelperProgram[RequestT, ResultT],
        request: RequestT | None,
        account: accounts.SystemUser,
        *,
        seconds: float,
        env: Mapping[str, str] = SYSTEM_ENVIRONMENT,
        stdin: int | None = None,
    ) -> ResultT:
        """Run a helper program as ``account``, like :meth:`run`, and return its result.

        :param request: None makes the program wait for it on ``stdin``.
        :raises HelperProgramError: it failed.
        """
        starter = accounts.find_account(None, None) if os.getuid() == 0 else account
        with open_call(program, request, account) as call:
            command = ResolvedCommand(call.argv, "/", starter)
            ended = await self.run(
                command, env, seconds=seconds, stdin=stdin, pass_fds=call.pass_fds
            )
            return call.result(ended)

    async def run_as_service(
        self, argv: tuple[str, ...], env: Mapping[str, str], stdin: bytes, seconds: float
    ) -> CommandResult:
        """Run a command as the service's user, with the system's environment variables."""
        account = accounts.find_account(None, None)
        own = {"HOME": account.home, "USER": account.name, "LOGNAME": account.name}
        system = {name: text for name, text in os.environ.items() if INHERITED.fullmatch(name)}
        env = {"PATH": SYSTEM_PATH, **system, **own, **env}
        command = ResolvedCommand(argv, "/", account)
        return await self.run(command, env, seconds=seconds, stdin=stdin)

    async def run_hook(
        self, argv: tuple[str, ...], env: Mapping[str, str], stdin: bytes, seconds: float
    ) -> str:
        """Run an administrator's command as the service's user; see :class:`~.RunCommand`."""
        try:
            done = await self.run_as_service(argv, env, stdin, seconds)
        except OodError as error:
            return error.message
        return done.describe_failure(argv[0])

    async def _end(self, family: ProcessTree, process: RootProcess, changes: Condition) -> None:
        """End remaining processes, including detached children."""
        deadline = self.clock.seconds() + STOP_SECONDS
        await family.end(signal.SIGTERM, deadline, lambda: process.exited)
        deadline = self.clock.seconds() + LAST_WORDS_SECONDS
        await changes.until(lambda: process.ended, deadline)


def _stand_back(pid: int) -> None:
    """Lower the priority of a process and its future children."""
    with suppress(OSError):  # it has exited already
        os.setpriority(os.PRIO_PROCESS, pid, NICENESS)
        with open(f"/proc/{pid}/oom_score_adj", "w", encoding="ascii") as file:
            file.write(str(OUT_OF_MEMORY_SCORE))

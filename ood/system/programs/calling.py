"""The caller's side of a helper program: its command line, its request and its reply.

:func:`call_blocking`, ``Runner.call`` and ``ClientRunner.call`` differ only in how they wait.
"""

from __future__ import annotations

import fcntl
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Generic

import msgspec

import ood
from ood.common.programs import run_program
from ood.system.accounts import SystemUser
from ood.system.command_result import CommandResult
from ood.system.programs.protocol import HelperProgram, HelperProgramError, Reply, RequestT, ResultT

ENTRY_POINT = "ood.system.programs.main"
STDIN_FD, SECRET_FD = 0, 3
"""Descriptors of a child's input, and of a database client's secret."""

_START = (
    "import sys, importlib; sys.path.insert(0, sys.argv.pop(1)); "
    "sys.exit(importlib.import_module(sys.argv.pop(1)).main(*sys.argv[1:]))"
)


class ProgramCrashError(HelperProgramError):
    """A helper program has died, timed out, or given no valid reply.

    :ivar summary: the message without any of the program's output.
    :ivar ended: the program's exit status and last output.
    """

    def __init__(self, summary: str, ended: CommandResult) -> None:
        super().__init__(": ".join((summary, *ended.lines[-1:])))
        self.summary, self.ended, self.lines = summary, ended, ended.lines


def module_argv(module: str) -> tuple[str, ...]:
    """Return the command line that calls a module's ``main`` with any further arguments."""
    package = str(Path(ood.__file__).parents[1])
    return sys.executable, "-I", "-X", "utf8", "-c", _START, package, module


def program_argv(
    program: HelperProgram[Any, Any], account: SystemUser, *fds: int
) -> tuple[str, ...]:
    """Return the command line that runs a helper program as ``account``.

    The program starts as root and then switches user, because ``account`` may have no access to
    Python.

    :param fds: the descriptors of the request and, optionally, of the reply.
    """
    user = ""
    if account.other and os.getuid() == 0:
        user = f"{account.uid}:{account.gid}:{','.join(map(str, account.groups))}"
    return *module_argv(ENTRY_POINT), program.module, program.function, user, *map(str, fds)


@dataclass(frozen=True)
class ProgramCall(Generic[ResultT]):
    """A prepared run of a helper program: its command line and its descriptors.

    Start ``argv`` with ``pass_fds``, then call :meth:`result`.
    """

    program: HelperProgram[Any, ResultT]
    argv: tuple[str, ...]
    pass_fds: tuple[int, ...]
    reply_fd: int

    def result(self, ended: CommandResult) -> ResultT:
        """Decode the reply, which is untrusted.

        :raises HelperProgramError: the program has failed.
        """
        size, fault = os.fstat(self.reply_fd).st_size, "returned too large a result"
        if size <= self.program.reply_bytes_max:
            try:
                reply = msgspec.json.decode(os.pread(self.reply_fd, size, 0), type=Reply)  # noqa: TID251 - bounded
                if reply.error:
                    reported = HelperProgramError(*reply.error)
                    reported.lines = ended.lines
                    raise reported
                if not ended.fault:
                    return msgspec.json.decode(reply.result, type=self.program.result)  # noqa: TID251 - bounded
            except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
                fault = f"returned an invalid result: {error}"
        raise ProgramCrashError(f"{self.program.title} {ended.fault or fault}", ended)


@contextmanager
def open_call(
    program: HelperProgram[RequestT, ResultT], request: RequestT | None, account: SystemUser
) -> Iterator[ProgramCall[ResultT]]:
    """Prepare the command line and the request and reply files of a helper program.

    :param request: the program's argument; if None, the program reads it from standard input.
    """
    with memory_file(msgspec.json.encode(request)) as request_fd, memory_file() as reply_fd:
        argv = program_argv(program, account, STDIN_FD if request is None else request_fd, reply_fd)
        yield ProgramCall(program, argv, (request_fd, reply_fd), reply_fd)


def call_blocking(
    program: HelperProgram[RequestT, ResultT],
    request: RequestT,
    account: SystemUser,
    *,
    seconds: float,
) -> ResultT:
    """Run a helper program as ``account`` and return its result, for threads and the CLI.

    :param seconds: the timeout.
    :raises HelperProgramError: it failed.
    :raises OSError: it can't be started.
    """
    with open_call(program, request, account) as call:
        try:
            done = run_program(call.argv, timeout=seconds, pass_fds=call.pass_fds)
        except subprocess.TimeoutExpired:
            return call.result(CommandResult(timed_out=True, timeout_seconds=seconds))
        lines = tuple(done.stderr.strip().splitlines())
        if done.returncode < 0:
            return call.result(CommandResult(signal=-done.returncode, lines=lines))
        return call.result(CommandResult(status=done.returncode, lines=lines))


@contextmanager
def memory_file(content: bytes = b"") -> Iterator[int]:
    """Yield a descriptor of an in-memory file with ``content``, to pass to a child.

    Its number is above those that have a fixed meaning in the child.
    """
    with open(os.memfd_create("ood"), "wb") as file:
        file.write(content)
        file.seek(0)
        descriptor = fcntl.fcntl(file, fcntl.F_DUPFD_CLOEXEC, SECRET_FD + 1)
    try:
        yield descriptor
    finally:
        os.close(descriptor)

"""A fork server that runs ``twistd`` and ``ood`` without repeating their imports.

Imports take most of the time of a command or a service start. So one process per test run imports
everything once and forks for each command. The child gets its own arguments, environment, directory
and streams, and runs the real entry point, optionally in other namespaces. In tests, its source
analyses are forked too, by ``helper_server.py``.
"""

from __future__ import annotations

import ctypes
import gc
import json
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import IO, Any

from setproctitle import getproctitle

PYTHON = os.environ.get("OOD_TEST_PYTHON") or sys.executable
"""Interpreter with the ood under test: the packaged one, if ``scripts/test`` has built it."""
PROGRAMS: Mapping[str, tuple[str, str]] = {
    "ood": ("ood.cli.main", "main"),
    "twistd": ("twisted.scripts.twistd", "run"),
}
"""Entry point of each program."""
IMPORTED = (
    "ood.cli.connection.client",
    "ood.cli.settings.config",
    "ood.cli.init",
    "ood.cli.data.database",
    "ood.cli.deploying.first_deployment",
    "ood.cli.apps.lifecycle",
    "ood.cli.status.command",
    "ood.cli.status.logs",
    "ood.deploy.draft",
    "ood.composition",
    "ood.service",
    "twisted.scripts._twistd_unix",
    "twisted.web.client",
)
"""Modules that the programs import at run time. Never the reactor, which can't survive a fork."""
AT_START = (
    *("LANG", "LC_ALL", "LC_CTYPE", "TZ"),
    *("PYTHONPATH", "PYTHONHASHSEED", "PYTHONTZPATH", "PYTHONUTF8"),
)
"""Environment variables that Python reads at startup."""
ANALYSIS = "ood.detect.analyzer.program"
SQLITE_COPY = "ood.snapshots.copying.sqlite_program"
FORK_ANALYSES = "OOD_TEST_FORK_ANALYSES"
"""Variable that the test runner sets. Benchmarks do without it, and measure the imports too."""
JOB_BYTES_MAX = 1 << 20
LOOK_SECONDS = 1
"""Interval between checks that the test process is still alive."""
NUMBER = struct.Struct("i")
KINDS = ("net", "uts", "pid", "mnt")
"""Kinds of namespace that a command can enter."""
_LIBC = ctypes.CDLL(None, use_errno=True)


class Process:
    """A running command, with a subset of the :class:`subprocess.Popen` interface."""

    def __init__(self, arguments: Sequence[str], pid: int, ended: int) -> None:
        self.args = arguments
        self.pid = pid
        self.returncode: int | None = None
        self._ended = ended

    def wait(self, timeout: float | None = None) -> int:
        """Wait for the process to exit and return its status.

        :raises subprocess.TimeoutExpired: the process is still running after ``timeout``.
        """
        if self.returncode is None:
            poller = select.poll()  # select() can't handle descriptors above 1023
            poller.register(self._ended, select.POLLIN)
            if not poller.poll(None if timeout is None else timeout * 1000):
                raise subprocess.TimeoutExpired(self.args, timeout or 0)
            status = os.read(self._ended, NUMBER.size)
            os.close(self._ended)
            self.returncode = NUMBER.unpack(status)[0] if status else -signal.SIGKILL
        return self.returncode

    def poll(self) -> int | None:
        """Return the exit status, or None if the process is still running."""
        try:
            return self.wait(0)
        except subprocess.TimeoutExpired:
            return None

    def send_signal(self, number: int) -> None:
        """Send a signal, unless the process has exited."""
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def fits(environment: Mapping[str, str]) -> bool:
    """Return whether ``environment`` matches this process's in all ``AT_START`` variables."""
    return all(environment.get(name) == os.environ.get(name) for name in AT_START)


def set_namespace(namespace: IO[str]) -> None:
    """Move this thread into a namespace; a PID namespace applies only to its children."""
    if _LIBC.setns(namespace.fileno(), 0):
        raise OSError(ctypes.get_errno(), "setns")


@contextmanager
def in_network(path: str) -> Iterator[None]:
    """Put this thread in the network namespace at ``path`` for the block."""
    with open("/proc/thread-self/ns/net") as own, open(path) as other:
        set_namespace(other)
        try:
            yield
        finally:
            set_namespace(own)


class _HelperServer:
    """A running ``helper_server.py``, which exits when this process does."""

    def __init__(self, python: str) -> None:
        self.address = f"{tempfile.mkdtemp(prefix='ood-helpers-')}/socket"
        script = Path(__file__).with_name("helper_server.py")
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
            listener.bind(self.address)
            listener.listen()
            self._process = subprocess.Popen(
                [python, "-I", "-X", "utf8", script, str(listener.fileno())],
                cwd="/",
                stdin=subprocess.PIPE,
                pass_fds=[listener.fileno()],
                start_new_session=True,
            )


_helper_server = cache(_HelperServer)


def _redirect(modules: set[str], address: str, patch: Callable[..., object] = setattr) -> None:
    """Have the server at ``address`` run the helper programs of these modules."""
    calling = import_module("ood.system.programs.calling")  # benchmarks run oods that lack it
    plain, client = calling.program_argv, str(Path(__file__).with_name("helper_client.py"))

    def program_argv(*arguments: Any) -> tuple[str, ...]:
        argv = plain(*arguments)
        return (argv[0], "-I", "-S", client, address, *argv) if modules & {*argv} else argv

    patch(calling, "program_argv", program_argv)


def fork_helpers(case: Any) -> None:
    """Fork the source analyses and SQLite copies that a test starts from its own process.

    A service's copies aren't forked, because they must end when it is killed.
    """
    _redirect({ANALYSIS, SQLITE_COPY}, _helper_server(sys.executable).address, case.patch)


class _Forks:
    """Client of the fork server, which exits when this process does."""

    def __init__(self, python: str) -> None:
        self._lock = threading.Lock()
        self._socket, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        analyses = _helper_server(python).address if FORK_ANALYSES in os.environ else ""
        with theirs:
            subprocess.Popen(
                [python, "-I", __file__, str(theirs.fileno()), analyses],
                stdin=subprocess.DEVNULL,
                pass_fds=[theirs.fileno()],
                start_new_session=True,
            )

    def start(self, job: dict[str, Any], out: int, err: int) -> Process:
        ended, tell = os.pipe()
        with self._lock:
            socket.send_fds(self._socket, [json.dumps(job).encode()], [out, err, tell])
            os.close(tell)
            pid = NUMBER.unpack(self._socket.recv(NUMBER.size))[0]
        return Process(job["arguments"], pid, ended)


@cache
def _forks(python: str) -> _Forks:
    return _Forks(python)


_first = threading.Lock()
"""Guards the creation of the fork server, for which several threads may race."""


def start(
    arguments: Sequence[str],
    environment: Mapping[str, str],
    directory: Path,
    out: int,
    err: int,
    *,
    beside: int = 0,
) -> Process:
    """Start ``ood`` or ``twistd`` in a new session, with output to ``out`` and ``err``.

    :param arguments: the program's name and its arguments.
    :param beside: pid of a process whose namespaces to enter; 0 stays in those of the tests.
    """
    job = {
        "arguments": list(arguments),
        "environment": dict(environment),
        "directory": str(directory),
        "beside": beside,
    }
    with _first:
        forks = _forks(environment.get("OOD_TEST_PYTHON") or sys.executable)
    return forks.start(job, out, err)


def run(
    arguments: Sequence[str],
    environment: Mapping[str, str],
    seconds: float,
    directory: Path | None = None,
    *,
    beside: int = 0,
) -> subprocess.CompletedProcess[str]:
    """Run a command to completion, like :func:`subprocess.run`.

    :param beside: see :func:`start`.
    :raises subprocess.TimeoutExpired: the command timed out and was killed.
    """
    where = directory or Path.cwd()
    with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err:
        process = start(arguments, environment, where, out.fileno(), err.fileno(), beside=beside)
        try:
            status = process.wait(seconds)
        except subprocess.TimeoutExpired:
            process.kill()
            raise
        texts = [os.pread(one.fileno(), os.fstat(one.fileno()).st_size, 0) for one in (out, err)]
    return subprocess.CompletedProcess(arguments, status, *(text.decode() for text in texts))


def _serve(jobs: socket.socket) -> dict[str, Any] | None:
    """Fork for each job. Return the job in the child; return None in the server at EOF."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # reap the intermediate processes automatically
    while True:
        data, descriptors, _, _ = socket.recv_fds(jobs, JOB_BYTES_MAX, 3)
        if not data:
            return None
        if os.fork() == 0:
            out, err, tell = descriptors
            job: dict[str, Any] = json.loads(data)
            if _fork(jobs, tell, job["beside"]):
                os.dup2(out, 1)
                os.dup2(err, 2)
                for one in descriptors:
                    os.close(one)
                return job
        for one in descriptors:
            os.close(one)


def _enter(pid: int) -> None:
    """Make this process's future children run in the namespaces of ``pid``."""
    with ExitStack() as files:
        for one in [files.enter_context(open(f"/proc/{pid}/ns/{kind}")) for kind in KINDS]:
            set_namespace(one)


def _fork(jobs: socket.socket, tell: int, beside: int) -> bool:
    """Fork again. Only the child returns; the parent reports the child's exit status."""
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGCHLD})
    try:
        if beside:
            _enter(beside)
        pid = os.fork()
    except OSError:  # the namespaces have just ended; the command counts as killed with them
        jobs.send(NUMBER.pack(os.getpid()))
        os._exit(1)
    if pid == 0:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGCHLD})
        jobs.close()
        os.setsid()
        return True
    jobs.send(NUMBER.pack(pid))
    jobs.close()
    reader = select.poll()
    reader.register(tell, 0)
    while os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None:
        signal.sigtimedwait({signal.SIGCHLD}, LOOK_SECONDS)
        if reader.poll(0):  # the test process has exited
            os.kill(pid, signal.SIGTERM)
    _, status = os.waitpid(pid, 0)
    with suppress(OSError):
        os.write(tell, NUMBER.pack(os.waitstatus_to_exitcode(status)))
    os._exit(0)


def main() -> None:
    """Import everything, then serve jobs; each forked child runs its job's program."""
    for name in (*IMPORTED, *(module for module, _ in PROGRAMS.values())):
        import_module(name)
    assert "twisted.internet.reactor" not in sys.modules
    if sys.argv[2]:
        _redirect({ANALYSIS}, sys.argv[2])
    getproctitle()  # it can only locate argv next to the original environment
    gc.collect()
    gc.freeze()
    with socket.socket(fileno=int(sys.argv[1])) as jobs:
        job = _serve(jobs)
    if job is None:
        return
    os.environ.clear()
    os.environ.update(job["environment"])
    os.chdir(job["directory"])
    sys.argv = job["arguments"]
    program = Path(sys.executable).parent / sys.argv[0]
    sys.orig_argv = [sys.executable, str(program), *sys.argv[1:]]  # used for re-exec
    module, function = PROGRAMS[sys.argv[0]]
    try:
        getattr(import_module(module), function)()
    except SystemExit as end:
        if module == PROGRAMS["ood"][0] and isinstance(end.code, int):
            sys.stderr.flush()
            os._exit(end.code)  # tearing down the server's modules takes longer than most commands
        raise


if __name__ == "__main__":
    main()

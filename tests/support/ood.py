"""The real service as a subprocess, and the ``ood`` command against it."""

from __future__ import annotations

import ctypes
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from glob import glob
from pathlib import Path
from typing import Any

import psutil

from ood.common.ports import PORT_BLOCK
from tests.support import forks
from tests.support.ipv6 import public_ports
from tests.support.ports import free_ports, port_block

PATIENCE_SECONDS = 60
"""Default timeout, long enough for a slow and busy machine."""
READY_SECONDS = 90
"""The service starts in about 2 s on two busy cores."""
COMMAND_SECONDS = 600
"""For hangs only: a deployment can take minutes on a slow and busy machine."""
STOP_SECONDS = 90
"""Longer than the default ``killTimeout``, by which every process must have exited."""
PAUSE_SECONDS, PAUSE_SECONDS_MAX = 0.02, 0.4
PROGRAMS = Path(forks.PYTHON).parent
OOD = (forks.PYTHON, str(PROGRAMS / "ood"))
"""Prefix of an ``ood`` command line."""
LISTS_CHILDREN = os.path.exists("/proc/thread-self/children")
PR_SET_PDEATHSIG = 1
_LIBC = ctypes.CDLL(None)


def _end_with_parent() -> None:
    """Have the kernel end this process when the test run dies, so that nothing outlives it."""
    _LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGTERM)


def is_alive(process: psutil.Process) -> bool:
    try:
        return process.status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def wait_until(condition: Callable[[], Any], what: str, seconds: float = PATIENCE_SECONDS) -> None:
    """Wait until ``condition`` is true; fail the test on timeout."""
    pause, end = threading.Event(), time.monotonic() + seconds
    while True:
        began = time.monotonic()
        if condition():
            return
        now = time.monotonic()
        if now > end:
            raise AssertionError(f"not within {seconds} s: {what}")
        # An expensive check, such as a command, must leave the processor to what it waits for.
        pause.wait(min(max(3 * (now - began), PAUSE_SECONDS), PAUSE_SECONDS_MAX))


def as_root(arguments: tuple[str, ...], reach: Callable[[Path], Path] = Path) -> tuple[str, ...]:
    """Run apps in root's directories as root: per-app users would outlive the test.

    :param reach: returns where the test finds a path of the service's machine.
    """
    if os.geteuid() != 0 or "init" not in arguments[:2]:
        return arguments
    options = arguments[arguments.index("init") + 2 :]
    has_source = bool(options) and not options[0].startswith("-")
    directory = reach(Path(options[options.index("--cwd") + 1])) if "--cwd" in options else Path()
    is_decided = has_source or {"--user", "user", "--static", "--upstream"} & {*options}
    if is_decided or (directory.exists() and directory.stat().st_uid != 0):
        return (*arguments, "--yes")
    return (*arguments, "--user", "root", "--yes")


def _title(process: psutil.Process) -> str:
    """Return a process's name, or "" if it has just exited."""
    try:
        return process.name()
    except psutil.NoSuchProcess:
        return ""


def _descendants(pid: int) -> Iterator[psutil.Process]:
    """Yield a process's descendants without reading every process of the machine."""
    for listing in glob(f"/proc/{pid}/task/*/children"):
        with suppress(FileNotFoundError, ProcessLookupError):
            for child in map(int, Path(listing).read_bytes().split()):
                with suppress(psutil.NoSuchProcess):
                    yield psutil.Process(child)
                yield from _descendants(child)


class RunningOod:
    """``twistd -n ood`` with its own home and ports.

    Use it as a context manager, or call :meth:`start` and :meth:`stop`.

    :param node: the ``node`` to run apps on; its directory is put first in PATH.
    :param environment: extra variables for the service.
    :ivar descriptors: descriptors that the service inherits besides its standard streams.
    :cvar uses_fork_server: whether the service and commands may skip their imports.
    """

    uses_fork_server = True

    def __init__(
        self, node: str | None = None, environment: Mapping[str, str] | None = None
    ) -> None:
        # Keep the path short: those of unix sockets below it are limited to 107 bytes.
        self.directory = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.directory.chmod(0o755)
        self.home = self.directory / "home"
        self.http_port, self.https_port, self.api_port = free_ports(3)
        public_ports.update((self.http_port, self.https_port))
        path = f"{PROGRAMS}:{os.environ['PATH']}"
        if node is not None:
            path = f"{Path(node).parent}:{path}"
        places = {"PATH": path, "OOD_HOME": str(self.home), PORT_BLOCK: str(port_block())}
        self.environment = {**os.environ, **(environment or {}), **places}
        self.descriptors: list[int] = []
        self._process: subprocess.Popen[bytes] | forks.Process | None = None
        self._seen: set[psutil.Process] = set()

    def __enter__(self) -> RunningOod:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def pid(self) -> int:
        """The service's process id."""
        assert self._process is not None
        return self._process.pid

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def command(self) -> list[str]:
        """Return the command line of the service."""
        ports = {"http": self.http_port, "https": self.https_port, "api": self.api_port}
        options = [f"--{name}-port={port}" for name, port in ports.items()]
        return [
            forks.PYTHON,
            str(PROGRAMS / "twistd"),
            "-n",
            "--pidfile=",
            "ood",
            f"--home={self.home}",
            *options,
        ]

    def start(self) -> None:
        """Start the service and wait until its API answers."""
        with (self.directory / "service.log").open("ab") as log:
            self._process = self._started(log.fileno())
        try:
            wait_until(self._announced_or_ended, "the service is ready", READY_SECONDS)
            assert self._process.poll() is None, "the service ended"
        except AssertionError as error:
            log_text = self.log()
            self.close()
            raise AssertionError(f"{error}:\n{log_text}") from None

    def _may_fork(self) -> bool:
        return self.uses_fork_server and forks.fits(self.environment)

    def _started(self, log: int) -> subprocess.Popen[bytes] | forks.Process:
        command = self.command()
        plain = type(self).command is RunningOod.command and not self.descriptors
        if plain and self._may_fork():
            return self._forked(log)
        return subprocess.Popen(
            command,
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            pass_fds=self.descriptors,
            preexec_fn=_end_with_parent,  # noqa: PLW1509 - it only makes a system call
        )

    def _forked(self, log: int, beside: int = 0) -> forks.Process:
        """Start it in ``/``, as its unit does: from there, most programs start without a fork."""
        arguments = ["twistd", *RunningOod.command(self)[2:]]
        return forks.start(arguments, self.environment, Path("/"), log, log, beside=beside)

    def _announced_or_ended(self) -> bool:
        assert self._process is not None
        announced = os.path.lexists(self.home / "run" / "api.json")  # a symlink on a full disk
        return announced or self._process.poll() is not None

    def log(self) -> str:
        """Return the service's output."""
        return (self.directory / "service.log").read_text(errors="replace")

    def run(
        self, *arguments: str, seconds: float = COMMAND_SECONDS
    ) -> subprocess.CompletedProcess[str]:
        """Run ``ood`` without checking its exit status."""
        arguments = as_root(arguments)
        if self._may_fork():
            done = forks.run(["ood", *arguments], self.environment, seconds)
        else:
            done = subprocess.run(
                [*OOD, *arguments],
                check=False,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=seconds,
            )
        self._seen.update(_descendants(self.pid) if LISTS_CHILDREN else self.processes())
        return done

    def ood(self, *arguments: str) -> str:
        """Run ``ood`` with ``arguments``; return its output; fail the test if it fails."""
        return self._output(arguments, {0})

    def _output(self, arguments: tuple[str, ...], allowed: set[int]) -> str:
        done = self.run(*arguments)
        if done.returncode not in allowed:
            raise AssertionError(
                f"ood {' '.join(arguments)}: status {done.returncode}\n"
                f"{done.stdout}{done.stderr}\n--- service ---\n{self.log()[-4000:]}"
            )
        return done.stdout

    def json(self, *arguments: str) -> Any:
        """Run ``ood --json`` with ``arguments``; return the value it printed.

        Exit status 3 is not a failure: it means that something is not in its desired state.
        """
        return json.loads(self._output(("--json", *arguments), {0, 3}))

    def add(self, name: str, directory: Path, *options: str) -> int:
        """Add and start the app in ``directory``; return its own port."""
        (port,) = free_ports(1)
        self.ood("init", name, "--cwd", str(directory), "--port", str(port), *options)
        self.ood("start", name)
        return port

    def add_script(self, name: str, script: str, *options: str) -> int:
        """Write an app that is one script, and add it as :meth:`add` does; return its port."""
        directory = self.directory / name
        directory.mkdir()
        (directory / "server.js").write_text(script)
        return self.add(name, directory, *options)

    def processes(self) -> set[psutil.Process]:
        """Return all running descendants of the service."""
        try:
            return set(psutil.Process(self.pid).children(recursive=True))
        except psutil.NoSuchProcess:
            return set()

    def edges(self) -> set[psutil.Process]:
        """Return the edge processes."""
        return {one for one in self.processes() if re.match(r"ood edge \d", _title(one))}

    def _look_around(self) -> None:
        self._seen |= self.processes()

    def stop(self) -> None:
        """Stop the service; fail the test if that times out or leaves processes behind."""
        if self._process is None:
            return
        self._look_around()
        process, self._process = self._process, None
        process.send_signal(signal.SIGTERM)
        try:
            process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
            self._end_leftovers()
            raise AssertionError(
                f"no stop within {STOP_SECONDS} s:\n{self.log()[-4000:]}"
            ) from None
        left = self._end_leftovers()
        assert not left, f"left behind: {left}\n{self.log()[-4000:]}"

    def kill(self) -> None:
        """SIGKILL the service, leaving its children running."""
        assert self._process is not None
        self._look_around()
        process, self._process = self._process, None
        process.kill()
        process.wait()

    def _end_leftovers(self) -> list[str]:
        """Kill any processes that the service left behind; return their descriptions."""
        running = [one for one in self._seen if one.is_running() and one.status() != "zombie"]
        names = [f"{one.pid} {' '.join(one.cmdline())[:100]}" for one in running]
        for one in running:
            one.kill()
        psutil.wait_procs(running, timeout=5)
        self._seen.clear()
        return names

    def close(self) -> None:
        """Stop the service if it runs, and remove its directory."""
        try:
            self.stop()
        finally:
            self._end_leftovers()
            shutil.rmtree(self.directory, ignore_errors=True)


class FreshOod(RunningOod):
    """For benchmarks: the service and each command start their own interpreter, as for users."""

    uses_fork_server = False


class UnprivilegedOod(RunningOod):
    def command(self) -> list[str]:
        as_nobody = ("unshare", "--map-user=nobody", "--map-group=nogroup")
        return [*(as_nobody if os.geteuid() == 0 else ()), *super().command()]

"""Runs a command in user-mode Linux and returns its output.

Needs Debian's ``user-mode-linux``, plus ``iproute2`` and ``ipvsadm`` for the tests that run inside.
If these are missing, or the machine does not allow the guest to run, :func:`obstacle` returns the
reason and tests skip with it.
"""

from __future__ import annotations

import ctypes
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from ood.model.services import SCHEDULERS

KERNEL = "linux.uml"
MEMORY = "512M"
PROJECT = Path(__file__).resolve().parents[2]
GUEST = Path(__file__).with_name("guest.py")

IPVS_MODULES = (
    "ip_vs",
    *(f"ip_vs_{name}" for name in SCHEDULERS),
)

ROOM_BYTES = 1 << 30
"""Free space needed in the directory that holds the guest's memory file."""

POWER_OFF_SECONDS = 5
PR_SET_PDEATHSIG = 1


class GuestFailed(Exception):
    """The guest did not finish its command."""


class NoGuestHere(GuestFailed):
    """The kernel did not boot, or did not reach our init."""


@dataclass(frozen=True)
class Result:
    """Exit status and output of a command run in the guest."""

    status: int
    output: str
    errors: str


@cache
def obstacle() -> str | None:
    """Return why user-mode Linux can't run here, or None if it can.

    :raises GuestFailed: the kernel boots, but our init or Python fails.
    """
    for program in (KERNEL, "ip", "ipvsadm"):
        path = os.environ.get("PATH", "") + ":/usr/sbin:/sbin"
        if shutil.which(program, path=path) is None:
            return f"user-mode Linux: {program} is not installed"
    try:
        result = run([sys.executable, "-c", "print(1)"], seconds=60, modules=("ip_vs",))
    except (OSError, NoGuestHere) as error:
        return f"user-mode Linux does not run here: {error}"
    if result.status != 0:
        raise GuestFailed(f"Python fails in user-mode Linux: {result.errors[-300:]}")
    return None


def run(command: Sequence[str], *, seconds: float, modules: Sequence[str] = IPVS_MODULES) -> Result:
    """Run ``command`` in a fresh guest, in the project directory."""
    with tempfile.TemporaryDirectory(prefix="ood-uml-", dir=_roomy_directory()) as name:
        job = Path(name)
        _prepare(job, command, modules)
        with _boot(job) as guest:
            try:
                guest.wait(seconds)
            except subprocess.TimeoutExpired:
                said = [_read(job / name)[-2000:] for name in ("stdout", "stderr")]
                kind = GuestFailed if any(said) else NoGuestHere
                raise kind("\n".join([f"not done after {seconds} s; it said:", *said])) from None
            finally:
                _end(guest)
        return _result(job)


def _prepare(job: Path, command: Sequence[str], modules: Sequence[str]) -> None:
    environment = {**os.environ, "PATH": os.environ.get("PATH", "") + ":/usr/sbin:/sbin"}
    description = {
        "command": list(command),
        "cwd": str(PROJECT),
        "environment": environment,
        "modules": list(modules),
    }
    (job / "job.json").write_text(json.dumps(description))
    for name in ("stdout", "stderr"):
        (job / name).touch()


def _boot(job: Path) -> subprocess.Popen[bytes]:
    libc = ctypes.CDLL(None)
    kernel = shutil.which(KERNEL) or KERNEL
    arguments = [
        *(kernel, f"mem={MEMORY}", "root=98:0", "rootfstype=hostfs", "rootflags=/", "ro"),
        *(f"uml_dir={job}/", "umid=guest", "con=null", "con0=null,fd:1", "ssl=null"),
        *("console=tty0", "panic=-1", "random.trust_bootloader=on", "quiet", "loglevel=4"),
        *(f"init={os.path.realpath(sys.executable)}", "--", "-I", "-S", str(GUEST), str(job)),
    ]
    with (job / "console").open("wb") as console:
        return subprocess.Popen(
            arguments,
            stdin=subprocess.DEVNULL,
            stdout=console,
            stderr=subprocess.STDOUT,
            cwd="/",
            env={**os.environ, "TMPDIR": str(job.parent)},
            start_new_session=True,
            # Kill the guest when this process dies. preexec_fn is safe: there are no threads.
            preexec_fn=lambda: libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0),  # noqa: PLW1509
        )


def _end(guest: subprocess.Popen[bytes]) -> None:
    """Kill the guest and its helper processes, which share its process group."""
    with suppress(ProcessLookupError):
        os.killpg(guest.pid, signal.SIGKILL)
    guest.wait(POWER_OFF_SECONDS)


def _result(job: Path) -> Result:
    if (job / "error").exists():
        raise GuestFailed(_read(job / "error"))
    if not (job / "status").exists():
        raise NoGuestHere("no status; its console said:\n" + _read(job / "console")[-2000:])
    status = int(_read(job / "status"))
    return Result(status, _read(job / "stdout"), _read(job / "stderr"))


def _read(path: Path) -> str:
    return path.read_text(errors="replace") if path.exists() else ""


def _roomy_directory() -> str:
    """Return a directory for the guest's memory file: not noexec, and with enough space."""
    for directory in ("/dev/shm", tempfile.gettempdir(), "/var/tmp"):
        if not os.access(directory, os.W_OK):
            continue
        system = os.statvfs(directory)
        if not system.f_flag & os.ST_NOEXEC and system.f_bavail * system.f_frsize >= ROOM_BYTES:
            return directory
    return tempfile.gettempdir()

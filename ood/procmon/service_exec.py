"""Replaces ood's program within the same process, so that its children remain its children.

The new version gets the state of workers and their descriptors in memory. It is tested first, since
there is no way back.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import MutableMapping
from contextlib import suppress
from pathlib import Path

import msgspec
from twisted.logger import Logger

from ood.common.descriptors import create_memfd
from ood.errors import Remedy, UnavailableError
from ood.procmon.fdstore.store import FdStore
from ood.procmon.upgrade import UpgradeState
from ood.system.stalls import StallTimer

VARIABLE = "OOD_INHERITANCE"
"""Environment variable with the descriptor of the inherited state."""
POLL_SECONDS = 1.0
"""Interval between checks that the new version's trial progresses."""


_log = Logger(namespace="ood")


class NewVersionError(UnavailableError):
    """The newly installed version of ood doesn't start."""

    code = "new_version"


def read_inheritance(environ: MutableMapping[str, str]) -> UpgradeState | None:
    """Return the state that the previous ood passed on in an in-place upgrade, if any."""
    number = environ.pop(VARIABLE, "")
    if not number:
        return None
    with open(int(number), "rb") as file:
        inheritance = msgspec.msgpack.decode(file.read(), type=UpgradeState)
    for descriptor in inheritance.descriptors():
        os.set_inheritable(descriptor, False)
    return inheritance


def take_over_state(fdstore: FdStore, inheritance: UpgradeState | None, run: Path) -> UpgradeState:
    """Take over the workers and sockets of the previous service, after an upgrade or a crash.

    :param fdstore: replaces the previous store.
    :param inheritance: the state that an earlier version left to this process, if any.
    :param run: the run directory, which leads to the state of a killed service.
    """
    if inheritance is None:
        inheritance = fdstore.recover_after_crash(run)
        if inheritance.workers:
            _log.info(
                "the previous ood was killed; {count} workers are still running",
                count=len(inheritance.workers),
            )
    if inheritance.store is not None:
        fdstore.supersede(inheritance.store)
    return inheritance


def exec_new_version(inheritance: UpgradeState, environ: dict[str, str]) -> None:
    """Replace this process with the installed version of ood, passing on workers and sockets.

    It never returns unless it raises.

    :param environ: the environment with which this process was started.
    :raises OSError: it can't be executed.
    """
    memory = create_memfd(msgspec.msgpack.encode(inheritance))
    for descriptor in (memory, *inheritance.descriptors()):
        os.set_inheritable(descriptor, True)
    arguments = [sys.executable, *sys.orig_argv[1:]]
    os.execve(sys.executable, arguments, {**environ, VARIABLE: str(memory)})  # noqa: S606


def check_foreground() -> None:
    """Check that ood runs in the foreground, which an in-place upgrade requires.

    :raises UnavailableError: ood runs as a twistd daemon, without ``--nodaemon``.
    """
    if not {"-n", "--nodaemon"} & {*sys.orig_argv}:
        reason = "ood runs as a twistd daemon, and can't be upgraded in place"
        raise UnavailableError(reason, "restart it").with_details(
            "only a systemd service is upgraded in place"
        )


def check_new_version(home: str) -> None:
    """Check in a child process that the installed version of ood can start; blocks.

    :raises NewVersionError: it doesn't load, or can't read the configuration in ``home``.
    """
    try:
        trial = subprocess.Popen(  # noqa: S603 - no shell
            [sys.executable, "-m", "ood.service", home],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            encoding="utf-8",
            errors="replace",
        )
    except OSError as error:
        raise NewVersionError(f"the new version of ood can't be run: {error}") from None
    with trial:
        lines = _wait_for(trial).strip().splitlines()
    if trial.returncode:
        reason = lines[-1] if lines else f"status {trial.returncode}"
        raise NewVersionError(f"the new version of ood doesn't start: {reason}")


def _wait_for(trial: subprocess.Popen[str]) -> str:
    """Wait for as long as the trial progresses, and return its error output."""
    timer = StallTimer(trial.pid, time.monotonic)
    while not timer.has_expired():
        with suppress(subprocess.TimeoutExpired):
            return trial.communicate(timeout=POLL_SECONDS)[1]
    trial.kill()
    raise NewVersionError(
        "the new version of ood hangs while loading, so the old one keeps running",
        Remedy("check the server's memory and disks", "ood doctor"),
    )

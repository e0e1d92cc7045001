"""Records of workers' deaths."""

from __future__ import annotations

import signal
from dataclasses import dataclass
from datetime import datetime

from ood.errors import Remedy
from ood.model.death import KillReason, RequestInFlight, SandboxDenial
from ood.model.document import App
from ood.procmon.core.advice import NO_APP_FACTS, AppFacts
from ood.procmon.core.crashreport import UncaughtException
from ood.procmon.core.ending import Ending


@dataclass(frozen=True)
class CrashFacts:
    """The evidence collected about a dead worker: memory, requests, exception and last output.

    :ivar release: its release.
    :ivar cwd: its working directory.
    :ivar memory_bytes: its last measured memory.
    :ivar memory_growth: memory growth in bytes per minute.
    :ivar requests: its requests in flight.
    :ivar thrown: the exception, if the preload module has seen it.
    :ivar oom_killed: whether the kernel killed a process for lack of memory at that time.
    :ivar hung: whether its event loop was blocked.
    :ivar stack: its stack when it hung.
    :ivar err: its last lines on stderr.
    :ivar log: its last lines.
    :ivar app_facts: the app that it ran.
    :ivar settings: those that it was started with.
    :ivar loaded: the files that it has read during startup, relative to its release if they can be.
    :ivar read_in_requests: the JSON files that it has read later.
    """

    release: str = ""
    cwd: str = ""
    memory_bytes: int = 0
    memory_growth: float | None = None
    requests: tuple[RequestInFlight, ...] = ()
    thrown: UncaughtException | None = None
    oom_killed: bool = False
    hung: bool = False
    stack: tuple[str, ...] = ()
    err: tuple[str, ...] = ()
    log: tuple[str, ...] = ()
    app_facts: AppFacts = NO_APP_FACTS
    settings: App | None = None
    loaded: tuple[str, ...] = ()
    read_in_requests: tuple[str, ...] = ()


NO_EVIDENCE = CrashFacts()


@dataclass(frozen=True)
class WorkerDeath:
    """The record of a worker's unexpected exit or failed start.

    :ivar reason: human-readable exit status or signal, or why ood ended the worker.
    :ivar ending: the machine-readable kind of failure.
    :ivar other_ports: the ports on which it listened instead of its own.
    :ivar uptime_seconds: how long it ran.
    :ivar was_serving: whether it had begun to accept requests.
    :ivar code: its exit status, if it exited by itself.
    :ivar signal: the signal that killed it, if one did.
    :ivar refusal: its sandbox's last denial, if its last lines show one.
    :ivar kill_reason: set if it was killed for its use of memory or disk.
    :ivar spawn_remedies: what to do if no process could be started.
    """

    time: datetime
    instance: int
    pid: int | None
    reason: str
    uptime_seconds: float
    code: int | None = None
    signal: int | None = None
    evidence: CrashFacts = NO_EVIDENCE
    refusal: SandboxDenial | None = None
    kill_reason: KillReason | None = None
    spawn_remedies: tuple[Remedy, ...] = ()
    ending: Ending = Ending.EXITED
    other_ports: tuple[int, ...] = ()
    was_serving: bool = False


def signal_name(number: int) -> str:
    try:
        return signal.Signals(number).name
    except ValueError:
        return f"signal {number}"


def describe_exit(code: int | None, number: int | None) -> str:
    """Describe how a process ended, given its exit status or the number of the fatal signal."""
    if number is not None:
        return f"was killed by {signal_name(number)}"
    if code is None:  # ood was killed and restarted, and only the parent process gets the status
        return "ended with an unknown exit status"
    return f"exited with status {code}"


def describe_seconds(seconds: float) -> str:
    """Format a duration in human-readable form."""
    if seconds < 60:
        return f"{seconds:.1f} s"
    if seconds < 3600:
        return f"{seconds / 60:.0f} min"
    return f"{seconds / 3600:.1f} h"

"""Reports which sandbox protections are in force, from the kernel and the running workers."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Protocol

from ood.common import cgroups, landlock
from ood.errors import WorkerError
from ood.model.document import App, to_plain
from ood.model.security.sandbox import (
    NOT_ROOT,
    OFF,
    ON,
    PENDING,
    SHARED_TEMPORARY,
    AppSandboxStatus,
    SandboxStatus,
)
from ood.procmon.workers.worker import Worker
from ood.system import processes
from ood.system.sandbox import overlayroot, privatetmp
from ood.system.sandbox.sandboxer import Sandboxer

FIXED_AT_START = ("allowRead", "allowWrite", "allowRun")
"""A worker keeps these permissions when the setting changes."""
EXCEPTIONS = (*FIXED_AT_START, "allowConnect", "installEnv")
_PROC_MOUNT = re.compile(rb"^\S+ /proc proc (\S+)", re.MULTILINE)


class MonitoredApp(Protocol):
    """The attributes of a supervised app that the sandbox status report needs."""

    name: str
    settings: App

    @property
    def all_workers(self) -> Sequence[Worker]: ...


def collect_sandbox_status(
    sandboxer: Sandboxer, apps: Iterable[MonitoredApp], runs_here: Callable[[App], bool]
) -> SandboxStatus:
    """Report which sandbox protections are in force on this machine and for each app.

    Sandboxed apps of other machines are left out, because their users and files aren't here.
    """
    apps = [app for app in apps if runs_here(app.settings) or not app.settings.confine]
    has_clones = any(app.settings.clone_of and app.settings.confine for app in apps)
    sandboxer.ports.repair()
    return SandboxStatus(
        landlock=landlock.version(),
        ports_fault=sandboxer.ports.fault if os.geteuid() == 0 else NOT_ROOT,
        temporary_fault=privatetmp.unavailable_reason(),
        clones_fault=sandboxer.isolation_fault() if has_clones else "",
        shares_processors=cgroups.has_cpu_controller(),
        hides_processes=_hides_processes(),
        apps=tuple(_of_app(sandboxer, app) for app in apps),
    )


def _of_app(sandboxer: Sandboxer, app: MonitoredApp) -> AppSandboxStatus:
    settings = app.settings
    running = [worker for worker in app.all_workers if not worker.root.exited]
    state = ON if all(map(_is_sandboxed, running)) else PENDING
    in_use = (settings, *(worker.settings for worker in running))
    return AppSandboxStatus(
        name=app.name,
        state=state if settings.confine else OFF,
        own_user=sandboxer.firewall_subject(app.name, settings).user is not None,
        released=settings.release is not None,
        sealed=all(sandboxer.programs(app.name, used) is not None for used in in_use),
        exceptions=tuple(_exceptions(in_use)),
        host_temporary=_host_temporary(sandboxer, app) if settings.confine else SHARED_TEMPORARY,
    )


def _host_temporary(sandboxer: Sandboxer, app: MonitoredApp) -> tuple[str, ...]:
    try:
        private = sandboxer.examiner(app.name, app.settings).sandbox.private
    except WorkerError:  # its user is gone
        return ()
    return tuple(shared for shared in SHARED_TEMPORARY if shared not in private)


def _exceptions(in_use: Sequence[App]) -> Iterator[str]:
    """Yield the settings that loosen an app's sandbox, each with its values in effect.

    :param in_use: an app's settings, followed by those that its workers started with.
    """
    plain = [to_plain(settings) for settings in in_use]
    for key in EXCEPTIONS:
        in_effect = plain if key in FIXED_AT_START else plain[:1]
        if values := dict.fromkeys(value for used in in_effect for value in used.get(key, ())):
            yield f"{key} {','.join(values)}"


def _is_sandboxed(worker: Worker) -> bool:
    """Whether a worker was started sandboxed; the kernel shows only no_new_privs and mounts."""
    if (
        worker.settings.clone_of
        and not overlayroot.unavailable_reason()
        and overlayroot.is_missing(worker.pid)
    ):
        return False
    return worker.settings.confine and processes.status_field(worker.pid, "NoNewPrivs") != "0"


def _hides_processes() -> bool:
    with suppress(OSError, IndexError), open("/proc/self/mounts", "rb") as mounts:
        options = _PROC_MOUNT.findall(mounts.read())[-1].split(b",")
        return any(option.startswith(b"hidepid=") for option in options)
    return False

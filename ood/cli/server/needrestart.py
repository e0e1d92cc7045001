"""The needrestart hook that reloads ood and its apps after a system library update.

The reload causes no downtime.
"""

from __future__ import annotations

import re
import sys
from pathlib import Path

from ood.cli.connection import routes
from ood.cli.connection.access import service_pid
from ood.cli.console.output import Output
from ood.cli.server.install import Machine
from ood.cli.server.switchover import ServiceSwitcher
from ood.cli.session import Invocation, run_coroutine
from ood.cli.systemd import UNIT_NAME
from ood.errors import OodError
from ood.system import processes

_REPLACED_CODE = re.compile(rb"(?m)^\S+ ..x. \S+ \S+ \S+ +/usr/.* \(deleted\)$")


def _read(pid: int, name: str) -> bytes:
    try:
        return Path(f"/proc/{pid}/{name}").read_bytes()
    except OSError:
        return b""


def _is_outdated(pid: int) -> bool:
    """Whether a process runs a system program or library that has been replaced since."""
    return _REPLACED_CODE.search(_read(pid, "maps")) is not None


def _outdated_programs() -> list[str]:
    """Return the names of the unit's outdated processes, except for proxy processes that are
    draining.
    """
    names = {
        process.name
        for pid, process in processes.read_table().items()
        if f"/{UNIT_NAME}".encode() in _read(pid, "cgroup") and _is_outdated(pid)
    }
    return sorted(name for name in names if not name.startswith("ood"))


async def _refresh(invocation: Invocation) -> None:
    from twisted.internet import reactor

    service, output = ServiceSwitcher(reactor, invocation), invocation.output
    pid = service_pid(invocation.home_path)
    if pid is None or _is_outdated(pid):
        await service.switch(lambda: Machine().systemctl("restart", UNIT_NAME), in_place=True)
    for app in (await service.ask(routes.list_apps()))["apps"]:
        pids = [worker["pid"] for worker in app["workers"] if worker["pid"]]
        family = processes.family(processes.read_table(), pids)
        if not app["job"] and any(_is_outdated(process.pid) for process in family):
            try:
                await service.ask(routes.restart_app(app["name"]))
            except OodError as error:
                output.remark(f"ood: can't restart {app['name']}: {error}")
    if names := ", ".join(_outdated_programs()):
        output.remark(f"ood: still using old libraries: {names}")
        output.remark("To restart everything, with a short pause", "sudo systemctl restart ood")


def main(home: str) -> None:
    """Reload the service in ``home`` and its apps if they still use replaced system libraries."""
    try:
        run_coroutine(lambda: _refresh(Invocation(Output(sys.stdout, sys.stderr), home)))
    except OodError as error:
        sys.exit(f"ood: {error}")


if __name__ == "__main__":
    main(sys.argv[1])

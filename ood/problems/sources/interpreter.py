"""Notices that a system upgrade has removed or superseded the Python that ood runs on."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path

from ood_launcher import reinstall_command
from twisted.internet.interfaces import IReactorTime

from ood.errors import Remedy
from ood.model.monitoring.problems import Trouble
from ood.problems.probe import PeriodicProbe

LOOK_SECONDS = 30.0
SYSTEM_PYTHON = Path("/usr/bin/python3")


def interpreter_probe(clock: IReactorTime) -> PeriodicProbe:
    """Return the periodic check that ood's Python hasn't been removed or superseded."""

    async def look() -> list[Trouble]:
        return interpreter_troubles(Path(sys.executable), sys.version_info.minor, SYSTEM_PYTHON)

    return PeriodicProbe(clock, LOOK_SECONDS, look)


def interpreter_troubles(executable: Path, running: int, system: Path) -> list[Trouble]:
    """Report a problem if the Python that ood runs on was removed or superseded.

    :param executable: the path by which ood starts Python.
    :param running: the minor version of the running Python.
    :param system: the link to the system's default Python.
    """
    target = Path(os.path.realpath(executable))
    current = _minor(Path(os.path.realpath(system))) or running
    if not target.exists() or _minor(target) not in (None, running):
        fault = "which has been removed or replaced, so ood can't start again"
    elif target.parent == system.parent and current > running:
        fault = f"which the system has superseded with 3.{current} and no longer updates"
    else:
        return []
    return [
        Trouble(
            kind="python",
            subject="ood's Python",
            cause=f"ood runs on Python 3.{running}, {fault}.",
            remedies=(
                Remedy(
                    "reinstall ood from its git clone", reinstall_command(executable.parents[1])
                ),
                Remedy("or upgrade it from your apt repository"),
            ),
        )
    ]


def _minor(program: Path) -> int | None:
    found = re.fullmatch(r"python3\.(\d+)", program.name)
    return int(found[1]) if found else None

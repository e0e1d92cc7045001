"""Judges whether a new worker may have died because the old one was still running."""

from __future__ import annotations

import re
from collections.abc import Collection
from pathlib import Path

import msgspec

from ood.common.clock import wall_time
from ood.procmon.core.causes import NO_PORT, explain_error_page
from ood.procmon.crashes.evidence import take_worker_file
from ood.procmon.crashes.history import explain_death
from ood.procmon.crashes.record import WorkerDeath
from ood.procmon.rolling.replacement import ReplacementWorker
from ood.procmon.workers.launcher import TRIAL_VARIABLE, Launcher
from ood.procmon.workers.worker import Worker

CONFLICTS = frozenset({"address-in-use", "locked"})
"""Causes that name an exclusive resource."""
UNEXPLAINED = frozenset(
    {"exception", "rejection", "exit", "ended", "abort", "unsettled", "unready", NO_PORT}
)
"""Causes that say how a worker ended, but not why. With any other, such as a database that is down,
the old worker must stay: it couldn't be started again.
"""
_VARYING = re.compile(r"\S*[/\d]\S*")
"""Words that differ between workers and releases: paths, process ids, times."""
MARKING_SECONDS = 0.5
"""Time after its first answer in which a worker may still write its lock file."""
HOLD_SECONDS = 3.0
"""How long requests wait for the exit of a worker that may have a store. Most exit at once, and a
long download must not stall an app that has none.
"""
LOCKS = Path("/proc/locks")
_WHOLE_FILE_LOCK = re.compile(r"^\d+: \w+ +\w+ +WRITE (\d+) \S+ 0 EOF$", re.MULTILINE)
OBSTACLE_LENGTH_MAX = 200
"""Characters of a path to show."""


class OverlapTrial(ReplacementWorker):
    """Starts a second worker of the running version, to test whether two can run side by side.

    Its death isn't recorded as a crash, and proves little: it also dies if something that the app
    needs is gone. So ``preload/trial.cjs`` records the last obstacle that it meets.
    """

    def __init__(self, launcher: Launcher, old: Worker) -> None:
        self._file = launcher.reports_directory(old.settings) / f"trial-{launcher.serial}"
        self._pids = {old.pid, *(process.pid for process in old.tree.alive())}
        epoch = wall_time().timestamp() - launcher.app.context.clock.seconds()
        rival = {
            "file": str(self._file),
            "pids": sorted(self._pids),
            "from": 1000 * (epoch + old.started),
            "until": 1000 * (epoch + old.answered + MARKING_SECONDS),
        }
        env = {**old.settings.env, TRIAL_VARIABLE: msgspec.json.encode(rival).decode()}
        super().__init__(launcher, old.instance, msgspec.structs.replace(old.settings, env=env))

    def failed(self, worker: Worker, death: WorkerDeath) -> None:  # noqa: ARG002
        self.worker, self.death = None, death

    def take_obstacle(self) -> str:
        """Return the old worker's resource that blocked the trial; empty if none is known."""
        kind, _, obstacle = take_worker_file(self._file).decode(errors="replace").partition(" ")
        if kind == "rival":
            return "".join(filter(str.isprintable, obstacle[:OBSTACLE_LENGTH_MAX]))
        return "a locked file" if kind != "network" and _locks_a_file(self._pids) else ""


def _locks_a_file(pids: Collection[int]) -> bool:
    """Whether a process has a whole file to itself, as native code such as LevelDB's does."""
    try:
        return any(
            int(pid) in pids for pid in _WHOLE_FILE_LOCK.findall(LOCKS.read_text(encoding="ascii"))
        )
    except OSError:
        return False


def died_of_conflict(app: str, death: WorkerDeath) -> bool:
    """Whether a worker died because its port was in use or its files were locked."""
    return explain_death(app, death).kind in CONFLICTS


def is_unexplained_death(app: str, death: WorkerDeath) -> bool:
    """Whether a worker's death has no specific cause, so the old worker may be to blame."""
    lacks_service = explain_error_page(app, death.evidence.log) is not None
    return (
        death.pid is not None
        and explain_death(app, death).kind in UNEXPLAINED
        and not lacks_service
    )


def died_alike(app: str, first: WorkerDeath, second: WorkerDeath) -> bool:
    """Whether two workers ended in the same way."""

    def manner(death: WorkerDeath) -> tuple[object, ...]:
        cause = explain_death(app, death)
        return cause.kind, death.code, death.signal, _VARYING.sub("", cause.detail).split()

    return manner(first) == manner(second)

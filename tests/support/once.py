"""Fixtures built once per test run and shared by all of its processes."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

MARKER = "_trial_marker"
"""Trial's marker file in a run's directory; each ``trial -j`` worker has a subdirectory there."""


def directory(name: str) -> Path:
    """Return a directory for a shared fixture, inside the run's directory."""
    here = Path.cwd()
    run = here if (here / MARKER).exists() else here.parent
    made = run / name
    made.mkdir(exist_ok=True)
    return made


@contextmanager
def alone(place: Path, *, wait: bool = True) -> Iterator[None]:
    """Lock a directory against the run's other processes.

    :raises BlockingIOError: another process holds the lock and ``wait`` is false.
    """
    with (place / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
        yield


def text(name: str, make: Callable[[], str]) -> str:
    """Return the result of ``make``, which is called only once per run."""
    place = directory(name)
    with alone(place):
        made = place / "text"
        if not made.exists():
            found = make()
            (place / "new").write_text(found)
            os.replace(place / "new", made)
        return made.read_text()

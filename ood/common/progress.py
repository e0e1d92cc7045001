"""Lets long work report its progress to the command that waits for it, however deep it is.

The work only keeps a :class:`ProgressMeter` up to date, which the command reads at its own pace. If
no command waits, nothing here has an effect.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass


@dataclass(eq=False)
class ProgressMeter:
    """The progress of a task in bytes and files; any thread may update it at any rate.

    :ivar task: what is being done, such as ``copying files``.
    :ivar total_bytes: may be an estimate; 0 if unknown. The same goes for ``total_files``.
    :ivar poll: returns ``bytes`` for work that can't count, such as the size of a growing file.
        It runs in the reactor's thread, and an OSError is ignored.
    """

    task: str
    total_bytes: int = 0
    total_files: int = 0
    poll: Callable[[], int] | None = None
    bytes: int = 0
    files: int = 0


Observer = Callable[[ProgressMeter], AbstractContextManager[object]]
"""Returns a context that lasts as long as the meter's task."""

_observer: ContextVar[Observer] = ContextVar("progress", default=nullcontext)


@contextmanager
def track_progress(
    task: str, *, total_bytes: int = 0, total_files: int = 0, poll: Callable[[], int] | None = None
) -> Iterator[ProgressMeter]:
    """Yield a meter through which a block reports its progress to the waiting command.

    Enter it in the reactor's thread; tasks may overlap.
    """
    meter = ProgressMeter(task, total_bytes, total_files, poll)
    with _observer.get()(meter):
        yield meter


@contextmanager
def observe_progress(observer: Observer) -> Iterator[None]:
    """Pass ``observer`` the progress meters of a block, and of the coroutines that it starts."""
    before = _observer.get()
    _observer.set(observer)
    try:
        yield
    finally:
        _observer.set(before)

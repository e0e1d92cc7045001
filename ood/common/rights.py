"""Associates running work, at any call depth, with the cluster locks ("rights") it holds.

In a cluster, work that must not happen on two machines at once holds a right that can be lost. Its
commands end with the right, and :func:`check_rights` stops it before each step that counts. A
standalone machine holds no rights, so nothing here has an effect.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from typing import Protocol

from ood.errors import UnavailableError


class RightLostError(UnavailableError):
    """Another machine may be about to do the same work."""


class Right(Protocol):
    """An exclusive right of this machine."""

    @property
    def lost(self) -> bool:
        """Whether the right was lost before its release; if so, it never returns."""

    def guard(self, pid: int, lost: Callable[[], None]) -> Callable[[], None]:
        """Tie the session of ``pid`` to the right; return a function to call when it has ended.

        :param lost: called when the right is lost, to end the processes. Any that remain are killed
            before another machine can have the right, even if ood is dead or hangs.
        """

    def release(self) -> None:
        """Give the right up."""


_held: ContextVar[tuple[Right, ...]] = ContextVar("rights", default=())


@contextmanager
def holding(right: Right) -> Iterator[None]:
    """Run a block, and the coroutines that it starts, under ``right``; release it afterwards."""
    before = _held.get()
    _held.set((*before, right))
    try:
        yield
    finally:
        _held.set(before)
        right.release()


def check_rights(rights: Sequence[Right] | None = None) -> None:
    """:param rights: by default, those of the calling work.
    :raises RightLostError: one of them is lost.
    """
    if any(right.lost for right in (_held.get() if rights is None else rights)):
        raise RightLostError(
            "this server lost quorum and aborted the operation so that it can't run twice",
            "repeat the command when quorum returns; see: ood cluster",
        )


@contextmanager
def guarded(pid: int, lost: Callable[[], None]) -> Iterator[Sequence[Right]]:
    """Tie a command to the rights of the calling work, and yield them; see :meth:`Right.guard`.

    A command that starts after a loss isn't tied: it cleans up.
    """
    rights = [right for right in _held.get() if not right.lost]
    with ExitStack() as stack:
        for right in rights:
            stack.callback(right.guard(pid, lost))
        yield rights

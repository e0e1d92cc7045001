"""Check for readability with poll(), since select() can't handle descriptors above 1023."""

from __future__ import annotations

import select
from collections.abc import Iterable
from typing import Protocol, TypeVar


class _HasDescriptor(Protocol):
    def fileno(self) -> int: ...


T = TypeVar("T", bound=_HasDescriptor)


def readable(those: Iterable[T]) -> list[T]:
    """Return the objects that are readable now, including those at EOF."""
    poller, known = select.poll(), {one.fileno(): one for one in those}
    for descriptor in known:
        poller.register(descriptor, select.POLLIN)
    return [known[descriptor] for descriptor, _ in poller.poll(0)]

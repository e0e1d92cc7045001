"""What the preload module reports about its process's memory."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

Area = Literal["heap", "buffers", "native"]
AREAS: tuple[Area, ...] = ("heap", "buffers", "native")

Amount = Annotated[float, msgspec.Meta(ge=0, le=2**53)]


class Sizes(msgspec.Struct, frozen=True):
    """Bytes in the JavaScript heap, in Buffers and the like, and in the rest of the RSS."""

    heap: Amount = 0
    buffers: Amount = 0
    native: Amount = 0

    def __getitem__(self, area: Area) -> float:
        return float(getattr(self, area))


class Reading(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A process's memory at one moment.

    :ivar used: including garbage.
    :ivar live: after the last major garbage collection.
    :ivar collections: the number of those that were observed.
    :ivar pause_ms: the expected pause for reading an allocation profile.
    :ivar sampling: whether allocations are being sampled.
    """

    used: Sizes = Sizes()
    live: Sizes = Sizes()
    collections: Amount = 0
    heap_limit: Amount = 0
    pause_ms: Amount = 0
    sampling: bool = False

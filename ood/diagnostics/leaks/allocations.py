"""Credits the memory in an allocation profile to the app's own code."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Annotated

import msgspec

from ood.diagnostics.leaks.core.readings import Amount
from ood.diagnostics.locations import ResolvedFrame
from ood.model.monitoring.diagnostics import CodeLocation, DiagnosisEvidence

STACKS_MAX, FRAMES_MAX = 50, 24
"""Limits of a profile; must match ``preload/heap.cjs``."""
BYTES_MIN = 1 << 20
"""A function with less has too few samples to be named."""
SHARE_MIN = 0.2
"""A function with less of the surviving memory isn't a main cause."""


class AllocationStack(msgspec.Struct, frozen=True):
    """The surviving bytes that one call stack has allocated; the innermost frame comes first."""

    bytes: Amount
    frames: Annotated[list[CodeLocation], msgspec.Meta(max_length=FRAMES_MAX)]


class AllocationProfile(msgspec.Struct, frozen=True):
    """All bytes that were allocated while sampling and have survived, and the largest stacks."""

    bytes: Amount
    stacks: Annotated[list[AllocationStack], msgspec.Meta(max_length=STACKS_MAX)]


def main_allocators(
    profile: AllocationProfile, resolved: Sequence[Sequence[ResolvedFrame]]
) -> list[DiagnosisEvidence]:
    """Return the functions that have allocated most of a profile's memory, largest first."""
    sizes = defaultdict[ResolvedFrame, float](float)
    for stack, frames in zip(profile.stacks, resolved, strict=True):
        if frames:
            sizes[_credited(frames)] += stack.bytes
    total = max(profile.bytes, sum(sizes.values()))
    return [
        DiagnosisEvidence(
            kind="allocation",
            text=f"{size / total:.0%} of the heap's growth is allocated in {_name(frame)}",
            location=frame.location,
        )
        for frame, size in sorted(sizes.items(), key=lambda item: -item[1])
        if size >= max(BYTES_MIN, SHARE_MIN * total)
    ]


def _credited(frames: Sequence[ResolvedFrame]) -> ResolvedFrame:
    """Return the innermost own frame, or else a package's.

    An anonymous callback counts for its direct caller, if that is named and can contain it.
    """
    own = next((index for index, frame in enumerate(frames) if frame.is_own), None)
    if own is None:
        return next((frame for frame in frames if frame.package), frames[0])
    inner = frames[own].location
    for frame in frames[own:]:
        if frame.location.file != inner.file or frame.location.line > inner.line:
            break
        if frame.location.function:
            return frame
    return frames[own]


def _name(frame: ResolvedFrame) -> str:
    name = frame.location.function or "an anonymous function"
    return f"{name} of the package {frame.package}" if frame.package else name

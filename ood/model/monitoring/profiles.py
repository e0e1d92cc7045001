"""CPU profiles of an app's workers."""

from __future__ import annotations

import msgspec

from ood.model.monitoring.diagnostics import CodeLocation

PROFILE_SECONDS = 10
"""Default length of a requested profile: 2,000 samples."""
PROFILE_SECONDS_MAX = 60
"""A longer profile would stall the worker while it is serialized."""


class CallNode(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A function in a call tree.

    :ivar parent: the index of its caller, which comes earlier; -1 for the root.
    :ivar own: whether it is the app's own code.
    :ivar total_ms: including the functions that it calls.
    """

    parent: int
    location: CodeLocation
    own: bool
    total_ms: float


class HotFunction(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A function's CPU time, including the packages and built-ins that it calls.

    :ivar callee: the package or built-in function that takes most of this time, if any.
    """

    location: CodeLocation
    callee: str = ""
    ms: float


class CpuProfile(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Where one process has spent its CPU time, in terms of the source code.

    :ivar time: when it ended, RFC 3339 in UTC.
    :ivar busy_ms: the time in which the process wasn't idle.
    :ivar pause_ms: how long starting the profiler blocked the process.
    :ivar functions: those with the most time, in that order.
    :ivar nodes: the call tree, without idle time and its smallest branches.
    """

    time: str
    release: str
    pid: int
    seconds: float
    busy_ms: float
    pause_ms: float
    functions: tuple[HotFunction, ...]
    nodes: tuple[CallNode, ...]


class LatestProfile(msgspec.Struct, frozen=True, kw_only=True):
    """An app's latest CPU profile, whether automatic or requested; null if there is none."""

    profile: CpuProfile | None


class RecordedProfile(msgspec.Struct, frozen=True, kw_only=True):
    """A CPU profile that was requested.

    :ivar cpuprofile: the content of a ``.cpuprofile`` file.
    """

    profile: CpuProfile
    cpuprofile: str

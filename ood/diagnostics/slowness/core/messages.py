"""The requests and replies of ``preload/profiler.cjs``. Replies are untrusted."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from ood.model.monitoring.diagnostics import CodeLocation

REPORTED_MAX = 1000
"""Requests or stalls in a recording, which ends when it has that many."""
WAITS_MAX = SPANS_MAX = 16
"""Peers of one request, and periods on each: enough to find the main one."""
SAMPLES_MAX = 100_000
"""Samples or nodes in a profile; the longest has about 12,000 samples."""

Milliseconds = Annotated[float, Meta(gt=-1, lt=1 << 53)]
Number = Annotated[int, Meta(gt=-(1 << 53), lt=1 << 53)]
Name = Annotated[str, Meta(max_length=200)]
WaitKind = Literal["http", "socket", "pool", "files", "dns", "process", "thread", "addon"]


class Record(msgspec.Struct, frozen=True, tag="profiler.record", rename="camel"):
    """Asks a process for a :class:`Recording`.

    :ivar pause_ms_max: omit the CPU profile if starting it would take longer; None for no limit.
    :ivar routes: trace requests, and find the call sites of these routes; None for no tracing.
    """

    seconds: float
    pause_ms_max: float | None = None
    routes: tuple[str, ...] | None = None


class Stop(msgspec.Struct, frozen=True, tag="profiler.stop"):
    """Ends a recording early."""


class Wait(msgspec.Struct, frozen=True):
    """The time for which one request has waited for one peer or kind of work.

    :ivar shared: whether other code sent the message whose reply woke the request, as pools do.
    :ivar count: calls, round trips or jobs.
    :ivar failed: HTTP calls that ended without a response, with 429, or with 500 or more.
    :ivar spans: the local port, start and end of its uses of connections.
    """

    kind: WaitKind
    peer: Name
    ms: Milliseconds
    port: Number = 0
    shared: bool = False
    count: Number = 1
    failed: Number = 0
    site: CodeLocation | None = None
    spans: Annotated[
        tuple[tuple[Number, Milliseconds, Milliseconds], ...], Meta(max_length=SPANS_MAX)
    ] = ()


class RequestTrace(msgspec.Struct, frozen=True, rename="camel"):
    """The parts of one request's time.

    :ivar cpu_ms: its code occupied the event loop.
    :ivar delay_ms: other code did.
    :ivar idle_ms: it waited for its client, a timer or an event.
    """

    id: Number
    method: Name
    path: Name
    cpu_ms: Milliseconds = 0
    delay_ms: Milliseconds = 0
    idle_ms: Milliseconds = 0
    waits: Annotated[tuple[Wait, ...], Meta(max_length=WAITS_MAX)] = ()

    @property
    def ms(self) -> float:
        return self.cpu_ms + self.delay_ms + self.idle_ms + sum(wait.ms for wait in self.waits)


class Stall(msgspec.Struct, frozen=True):
    """A callback outside any traced request that has blocked the event loop."""

    id: Number
    ms: Milliseconds


class CallFrame(msgspec.Struct, frozen=True, rename="camel", gc=False):
    """A function in V8's profile; lines and columns count from 0."""

    function_name: str
    script_id: str = "0"
    url: str = ""
    line_number: Number = -1
    column_number: Number = -1

    @property
    def location(self) -> CodeLocation:
        line, column = max(self.line_number + 1, 0), max(self.column_number + 1, 0)
        return CodeLocation(function=self.function_name, file=self.url, line=line, column=column)


class ProfileNode(msgspec.Struct, frozen=True, rename="camel", gc=False):
    """A node of V8's call tree."""

    id: Number
    call_frame: CallFrame
    hit_count: Number = 0
    children: tuple[Number, ...] = ()


class V8Profile(msgspec.Struct, frozen=True, rename="camel"):
    """The content of a ``.cpuprofile`` file. Times are in microseconds; callers come first."""

    nodes: Annotated[tuple[ProfileNode, ...], Meta(min_length=1, max_length=SAMPLES_MAX)]
    start_time: Number
    end_time: Number
    samples: Annotated[tuple[Number, ...], Meta(max_length=SAMPLES_MAX)] = ()
    time_deltas: Annotated[tuple[Number, ...], Meta(max_length=SAMPLES_MAX)] = ()

    def without_patterns(self) -> V8Profile:
        """Remove the text of regular expressions, which may be made from a visitor's input."""
        nodes = (
            replace(node, call_frame=CallFrame("a regular expression"))
            if node.call_frame.function_name.startswith("RegExp: ")
            else node
            for node in self.nodes
        )
        return replace(self, nodes=tuple(nodes))


class Recording(msgspec.Struct, frozen=True, rename="camel"):
    """What one process did for some seconds.

    :ivar time_origin: the Unix time from which spans count, in milliseconds.
    :ivar requests: those that took 100 ms or more, except for streams; some haven't ended.
    :ivar owners: for each sample of the profile, the id of the request or stall that was running.
    """

    ms: Annotated[float, Meta(gt=0, lt=1 << 53)]
    busy_ms: Milliseconds = 0
    pause_ms: Milliseconds = 0
    time_origin: Milliseconds = 0
    requests: Annotated[tuple[RequestTrace, ...], Meta(max_length=REPORTED_MAX)] = ()
    stalls: Annotated[tuple[Stall, ...], Meta(max_length=REPORTED_MAX)] = ()
    profile: V8Profile | None = None
    owners: Annotated[tuple[Number, ...], Meta(max_length=SAMPLES_MAX)] = ()

"""A leader's record of one follower, and flow control towards it."""

from __future__ import annotations

import enum
from collections import deque

from ood.raft.core.types import Options, ProgressStatus, Snapshot


class Flow(enum.Enum):
    """How entries are sent to a follower."""

    PROBE = "probe"  # find where the logs agree, one message at a time
    REPLICATE = "replicate"  # a pipeline of messages
    SNAPSHOT = "snapshot"  # chunks of a snapshot, no entries


class Progress:
    """A Raft leader's record of how far its log is replicated to one follower.

    :ivar match: the last entry known to be on its disk.
    :ivar next: the next entry to send.
    :ivar round: the last round it confirmed.
    :ivar active: heard from since the last check of the quorum.
    :ivar sent_commit: the commit index last sent to it.
    """

    def __init__(self, next_index: int) -> None:
        self.match = 0
        self.next = next_index
        self.flow = Flow.PROBE
        self.paused = False  # a probe or a chunk is unanswered
        self.round = 0
        self.active = False
        self.sent_commit = 0
        self.snapshot: Snapshot | None = None
        self.offset = 0
        self._in_flight: deque[tuple[int, int]] = deque()  # last index, bytes
        self._bytes = 0

    def room(self, options: Options) -> bool:
        """Whether another message with entries may be sent now."""
        if self.flow is not Flow.REPLICATE:
            return not self.paused
        return (
            len(self._in_flight) < options.in_flight_messages
            and self._bytes < options.in_flight_bytes
        )

    @property
    def in_flight(self) -> int:
        """Number of unanswered messages with entries."""
        return len(self._in_flight)

    def sent(self, last_index: int, size: int) -> None:
        """Record a message with entries; the pipeline continues, a probe waits for its answer."""
        if self.flow is Flow.REPLICATE:
            self.next = last_index + 1
            self._in_flight.append((last_index, size))
            self._bytes += size
        else:
            self.paused = True

    def accepted(self, index: int) -> bool:
        """Record that the follower has everything up to ``index``; return whether that is new."""
        while self._in_flight and self._in_flight[0][0] <= index:
            self._bytes -= self._in_flight.popleft()[1]
        self.next = max(self.next, index + 1)
        if self.flow is Flow.PROBE:
            self.replicate(max(index, self.match))
        if index <= self.match:
            return False
        self.match = index
        return True

    def rejected(self, index: int, hint: int) -> bool:
        """Go back to where the logs may match; return whether the rejection was current."""
        if self.flow is Flow.REPLICATE:
            if index <= self.match:
                return False
            self.probe(self.match + 1)
            return True
        if self.flow is Flow.SNAPSHOT or index != self.next - 1:
            return False
        self.next = max(min(index, hint + 1), self.match + 1)
        self.paused = False
        return True

    def probe(self, next_index: int) -> None:
        """Send one message at a time until the follower accepts."""
        self._enter(Flow.PROBE)
        self.next = max(next_index, self.match + 1)

    def replicate(self, match: int) -> None:
        """Pipeline entries after ``match``."""
        self._enter(Flow.REPLICATE)
        self.next = match + 1

    def send_snapshot(self, snapshot: Snapshot) -> None:
        self._enter(Flow.SNAPSHOT)
        self.snapshot, self.offset = snapshot, 0

    def _enter(self, flow: Flow) -> None:
        self.flow, self.paused, self.snapshot = flow, False, None
        self._in_flight.clear()
        self._bytes = 0

    def alive(self) -> None:
        """Record an answer to a heartbeat: messages in flight may be lost."""
        self.paused = False
        if self._in_flight:
            self._bytes -= self._in_flight.popleft()[1]

    def status(self) -> ProgressStatus:
        return ProgressStatus(self.match, self.next, self.flow.value, self.active, self.in_flight)

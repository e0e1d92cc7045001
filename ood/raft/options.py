"""Settings of a node."""

from __future__ import annotations

from dataclasses import dataclass, field

from ood.raft.core.types import Options

# Default timeout of commands and reads.
COMMAND_SECONDS = 10.0

# Default timeout of membership changes; a new member may need the whole state first.
JOIN_SECONDS = 120.0


@dataclass(frozen=True)
class Policy:
    """Intervals of the driver.

    :ivar tick_seconds: length of a tick, which is the interval of heartbeats.
    :ivar snapshot_entries: applied entries after which a snapshot is taken.
    :ivar snapshot_bytes: bytes of commands after which a snapshot is taken.
    :ivar keep_entries: entries before a snapshot that stay in memory for slow followers.
    """

    tick_seconds: float = 0.05
    snapshot_entries: int = 100_000
    snapshot_bytes: int = 64 * 1024 * 1024
    keep_entries: int = 5_000


@dataclass(frozen=True)
class Settings:
    """Times and limits of a node; the defaults suit a local network.

    :ivar core: ticks and limits of the algorithm.
    :ivar policy: length of a tick, snapshot intervals.
    :ivar command_seconds: timeout of a command or read.
    :ivar join_seconds: timeout of a membership change.
    :ivar command_bytes: the largest command; it has to fit into a frame.
    """

    core: Options = field(default_factory=Options)
    policy: Policy = field(default_factory=Policy)
    command_seconds: float = COMMAND_SECONDS
    join_seconds: float = JOIN_SECONDS
    command_bytes: int = 8 * 1024 * 1024

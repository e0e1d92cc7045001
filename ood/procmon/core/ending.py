"""The ways in which a worker ends unexpectedly."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple


class Ending(Enum):
    """The way in which a worker failed: it exited, didn't start, or was ended by ood."""

    EXITED = auto()
    """Its process exited, or a signal killed it."""
    NOT_SPAWNED = auto()
    """No process could be created."""
    NOT_LISTENING = auto()
    """It didn't open its port within ``listenTimeout``."""
    SITE_NOT_LISTENING = auto()
    """It opened other ports within that time, but not the one for visitors."""
    NOT_READY = auto()
    """It didn't send the message that ``waitReady`` waits for."""
    NO_HEALTH_PAGE = auto()
    """It answered its health check with 404."""
    KILL_TIMEOUT = auto()
    """It was told to stop, and didn't exit within ``killTimeout``."""
    TERMINATED = auto()
    """ood ended it for another reason, such as a failed health check."""


class WorkerFailure(NamedTuple):
    """The reason why a worker can't serve requests.

    :ivar reason: a human-readable description, as a clause whose subject is the worker.
    :ivar other_ports: the ports on which it listens instead of its own.
    """

    ending: Ending
    reason: str
    other_ports: tuple[int, ...] = ()

"""Errors of a replicated log.

The distinction that matters to clients is between *refused* (nothing happened, try elsewhere) and
*unknown* (the command may still be committed).
"""

from __future__ import annotations

from ood.errors import UnavailableError
from ood.raft.core.errors import (
    BusyError,
    ChangeError,
    ChangeInProgressError,
    CommandError,
    CorruptLogError,
    NotLeaderError,
    RaftError,
    SafetyError,
    WrongLogError,
    reason_of,
)

__all__ = [
    "BusyError",
    "ChangeError",
    "ChangeInProgressError",
    "CommandError",
    "ConnectionClosedError",
    "CorruptLogError",
    "DamagedLogError",
    "FrameError",
    "HandshakeError",
    "NotLeaderError",
    "OutcomeUnknownError",
    "RaftError",
    "ReadTimeoutError",
    "RedirectError",
    "RemoteError",
    "SafetyError",
    "StoppedError",
    "StorageError",
    "WrongLogError",
    "reason_of",
]


class RedirectError(NotLeaderError):
    """This node doesn't lead, and forwarding was disabled or impossible.

    :ivar address: how to connect to the leader (the transport's options), if known.
    """

    def __init__(self, node: str, leader: str | None, address: object = None) -> None:
        super().__init__(node, leader)
        self.address = address


class OutcomeUnknownError(RaftError):
    """The command may or may not be committed, now or later.

    Sending it again is safe only with the same session and sequence.

    :ivar session: the session with which :class:`~ood.raft.client.RaftClient` has sent it.
    :ivar sequence: its number there.
    """

    code = "outcome_unknown"
    http_status = 504

    def __init__(self, reason: str) -> None:
        super().__init__(
            f"the outcome is unknown: {reason}",
            "repeat it with the same session and sequence, or read the state to see the outcome",
        )
        self.session: str | None = None
        self.sequence = 0


class ReadTimeoutError(RaftError, UnavailableError):
    """No leader confirmed a read in time; reading again does no harm."""

    code = "read_timeout"

    def __init__(self) -> None:
        super().__init__("no leader confirmed the read in time", "read again")


class StoppedError(RaftError):
    """The node is stopped; a command that was in progress may still be committed."""

    code = "stopped"
    http_status = 503

    def __init__(self, reason: str = "") -> None:
        super().__init__("the node is stopped" + (f": {reason}" if reason else ""))


class ConnectionClosedError(RaftError):
    """The connection to the peer is lost; a pending call's outcome is unknown."""

    code = "connection_closed"
    http_status = 502


class RemoteError(RaftError):
    """The peer answered a call with an error.

    :ivar remote_code: the error's ``code`` at the peer.
    """

    code = "remote"
    http_status = 502

    def __init__(self, message: str, remote_code: str = "") -> None:
        super().__init__(message)
        self.remote_code = remote_code


class HandshakeError(RaftError):
    """The peer has the wrong identity, cluster or version."""

    code = "handshake"
    http_status = 403


class FrameError(RaftError):
    """The data isn't a valid frame; the connection is closed."""

    code = "frame"
    http_status = 400


class StorageError(RaftError):
    """The disk failed; the node stops, because unwritten data may be lost."""

    code = "storage"


class DamagedLogError(StorageError):
    """Acknowledged data can no longer be read.

    The files are left unchanged and marked, so that the node doesn't start with a gap in its log
    and vote against its earlier promises.
    """

    code = "damaged_log"

    def __init__(self, where: str, what: str) -> None:
        super().__init__(
            f"{where}: {what}",
            "remove this member through the leader, move its directory away "
            "and join it again under a new id; the other members hold the data",
        )

"""Errors that the core raises."""

from __future__ import annotations

from ood.errors import OodError, UnavailableError


class RaftError(OodError):
    """Base class of the errors of ``ood.raft``."""

    code = "raft"


def reason_of(error: BaseException | None) -> str:
    """Return an error's text, with the type for non-ood errors, which often need it."""
    if isinstance(error, OodError):
        return str(error)
    return f"{type(error).__name__}: {error}".removesuffix(": ")


class NotLeaderError(RaftError, UnavailableError):
    """Only the leader can do this.

    :ivar leader: id of the leader, if known.
    """

    code = "not_leader"

    def __init__(self, node: str, leader: str | None) -> None:
        super().__init__(
            f"node {node} is not the leader",
            f"ask {leader}" if leader else "no leader is known at the moment; retry",
        )
        self.leader = leader


class BusyError(RaftError, UnavailableError):
    """The leader can't accept the proposal now; nothing was proposed."""

    code = "busy"


class ChangeError(RaftError):
    """The requested configuration change is invalid."""

    code = "bad_change"
    http_status = 409


class ChangeInProgressError(ChangeError):
    """Another configuration change has to finish first; this one may be tried again."""

    code = "change_in_progress"


class CommandError(RaftError):
    """The state machine rejected the command with an exception, identically on every member."""

    code = "command"
    http_status = 422


REPLACE_HINT = "remove this node from the cluster and let it join again with an empty disk"


class CorruptLogError(RaftError):
    """The stored log contradicts itself; the node must not start."""

    code = "corrupt_log"


class WrongLogError(RaftError):
    """The stored log belongs to a different cluster than the one this node is configured for."""

    code = "wrong_log"
    http_status = 409


class SafetyError(RaftError):
    """An invariant of Raft is violated: the node must stop."""

    code = "unsafe"

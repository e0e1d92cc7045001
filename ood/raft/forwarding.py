"""Forwards commands and other operations to the leader."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any
from uuid import uuid4

import msgspec
from twisted.internet.defer import CancelledError, Deferred, fail
from twisted.python.failure import Failure

from ood.raft.core.machine import SessionError
from ood.raft.errors import (
    BusyError,
    ChangeError,
    ChangeInProgressError,
    CommandError,
    ConnectionClosedError,
    NotLeaderError,
    OutcomeUnknownError,
    RaftError,
    RedirectError,
    RemoteError,
    StoppedError,
)
from ood.raft.events import Event, LeaderChanged
from ood.raft.links import NotConnectedError
from ood.raft.machine import user_command
from ood.raft.member import Member
from ood.raft.network.wire import COMMAND, Command, decode, encode

_REFUSALS = {
    one.code: one
    for one in (BusyError, ChangeError, ChangeInProgressError, CommandError, SessionError)
}
"""Errors from the leader that are re-raised unchanged."""


@dataclass(frozen=True)
class LeaderCall:
    """An operation that only the leader can do.

    :ivar here: performs the operation if this node is the leader.
    :ivar type: the type of the call that performs it on a remote leader.
    :ivar arguments: returns the call's arguments, anew for each attempt.
    :ivar forward: if false, fail when another node leads.
    :ivar pause: seconds before the next attempt, while no leader accepts it.
    :ivar repeatable: whether it is idempotent, and so may be retried after an unknown outcome.
    """

    here: Callable[[], Awaitable[Any]]
    type: str
    arguments: Callable[[], bytes]
    deadline: float
    forward: bool
    pause: float
    repeatable: bool = False


async def on_leader(
    node: Member, call: LeaderCall, unknown: OutcomeUnknownError | None = None
) -> Any:
    """Retry until a leader accepts the call or the deadline passes; refusals have no effect.

    :param unknown: the error of an earlier attempt that may have taken effect.
    :raises RedirectError: no leader accepted it; it names the leader.
    """
    refusal: RaftError
    while True:
        try:
            return await _try(node, call)
        except OutcomeUnknownError as error:
            if not call.repeatable:
                raise
            refusal, unknown = error, error
        except (NotLeaderError, BusyError, NotConnectedError) as error:
            refusal = error
        if not call.forward or node.clock.seconds() + call.pause >= call.deadline:
            if unknown is not None:
                raise unknown
            if isinstance(refusal, BusyError):
                raise refusal
            raise RedirectError(node.id, node.leader, node.address_of(node.leader)) from refusal
        await node.sleep(call.pause)


async def _try(node: Member, call: LeaderCall) -> Any:
    driver = node.driver
    if driver.leading:
        return await call.here()
    leader = driver.leader
    if not call.forward or leader is None:
        raise NotLeaderError(node.id, leader)
    asked = Deferred.fromCoroutine(ask(node, leader, call.type, call.arguments(), call.deadline))
    if call.repeatable:
        return decode(await _while_leading(node, leader, asked))
    return decode(await asked)


async def _while_leading(node: Member, leader: str, asked: Deferred[bytes]) -> bytes:
    """Wait for a leader's response, giving up when another leader is elected.

    :raises OutcomeUnknownError: there is another leader; this one may be paused.
    """
    replaced: list[Event] = []

    def watch(event: Event) -> None:
        if isinstance(event, LeaderChanged) and event.leader not in (None, leader):
            replaced.append(event)
            asked.cancel()

    unsubscribe = node.events.subscribe(watch)
    try:
        return await asked
    except CancelledError:
        if replaced:
            raise OutcomeUnknownError(f"{leader} didn't answer before it was replaced") from None
        raise
    finally:
        unsubscribe()


async def ask(node: Member, member: str, type: str, arguments: bytes, deadline: float) -> bytes:
    """Call a member.

    :raises NotLeaderError: it doesn't lead, or no longer; nothing was done.
    :raises OutcomeUnknownError: the connection broke, or it took too long.
    """
    asked: Deferred[bytes] = Deferred.fromCoroutine(node.links.invoke(member, type, arguments))
    left = max(deadline - node.clock.seconds(), 0.0)
    _ = asked.addTimeout(left, node.clock, onTimeoutCancel=_took_too_long)
    try:
        return await asked
    except NotConnectedError:
        raise
    except ConnectionClosedError as error:
        raise OutcomeUnknownError(error.message) from error
    except RemoteError as error:
        raise _translated(error, member) from error


def _took_too_long(_: object, seconds: float) -> Any:
    raise OutcomeUnknownError(f"no answer in {seconds:.1f} s")


def _translated(error: RemoteError, member: str) -> RaftError:
    """Translate a leader's error to the exception that this node would raise."""
    if error.remote_code == NotLeaderError.code:
        return NotLeaderError(member, None)
    if error.remote_code in (OutcomeUnknownError.code, StoppedError.code):
        return OutcomeUnknownError(error.message)
    refusal = _REFUSALS.get(error.remote_code)
    return error if refusal is None else refusal(error.message)


# Retry interval while there is no leader.
RETRY_SECONDS = 0.02


class Requests:
    """Commands and reads of a node's users."""

    def __init__(self, node: Member) -> None:
        self._node = node

    def read(self, timeout: float | None = None) -> Deferred[int]:
        """Wait until this node may be read; see :meth:`ood.raft.Node.read`."""
        return Deferred.fromCoroutine(self._read(self._deadline(timeout)))

    async def _read(self, deadline: float) -> int:
        return await self._node.driver.read(deadline)

    def _deadline(self, timeout: float | None) -> float:
        seconds = self._node.settings.command_seconds if timeout is None else timeout
        return self._node.clock.seconds() + seconds

    def command(self, command: Command, timeout: float | None, *, forward: bool) -> Deferred[Any]:
        """Apply a command; see :meth:`ood.raft.Node.command`."""
        if command.sequence and command.session is None:
            raise ValueError("a sequence needs a session")
        if command.data and command.session is not None and not command.sequence:
            raise ValueError("number a session's commands from 1; 0 opens it, with b'' as command")
        node = self._node
        limit = node.settings.command_bytes
        if len(command.data) > limit:
            return fail(
                RaftError(
                    f"a command of {len(command.data)} bytes; {limit} are allowed",
                    "make it smaller, or raise Settings.command_bytes",
                )
            )
        deadline = self._deadline(timeout)
        try:  # no coroutine, because this is the fast path on the leader
            done = self._propose(command, deadline)
        except (NotLeaderError, BusyError, StoppedError):
            return self._find_leader(command, deadline, forward=forward)
        if forward:
            _ = done.addErrback(self._lost, command, deadline)
        return done

    def _propose(self, command: Command, deadline: float) -> Deferred[Any]:
        data = user_command(command.data)
        return self._node.driver.propose(data, command.session, command.sequence, deadline)

    def _lost(self, failure: Failure, command: Command, deadline: float) -> Any:
        """Retry the command, unless that could apply it twice."""
        error = failure.value
        if isinstance(error, NotLeaderError):
            return self._find_leader(command, deadline, forward=True)
        is_late = self._node.clock.seconds() >= deadline
        if isinstance(error, OutcomeUnknownError) and command.session is not None and not is_late:
            return self._find_leader(command, deadline, forward=True, unknown=error)
        return failure

    def _find_leader(
        self,
        command: Command,
        deadline: float,
        *,
        forward: bool,
        unknown: OutcomeUnknownError | None = None,
    ) -> Deferred[Any]:
        def arguments() -> bytes:
            return encode(msgspec.structs.replace(command, delivery=uuid4().hex))

        call = LeaderCall(
            here=lambda: self._propose(command, deadline),
            type=COMMAND,
            arguments=arguments,
            deadline=deadline,
            forward=forward,
            pause=RETRY_SECONDS,
            repeatable=command.session is not None,
        )
        return Deferred.fromCoroutine(on_leader(self._node, call, unknown))

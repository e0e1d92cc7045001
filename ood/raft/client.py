"""A cluster client that finds the leader and safely retries lost commands.

Members submit commands directly (:meth:`ood.raft.Node.command`); this client is for other
processes. Its session ensures that each command is applied at most once, so a command can be resent
after a timeout or a lost connection.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, TypeVar
from uuid import uuid4

from twisted.internet.defer import Deferred, FailureGroup, race
from twisted.internet.error import ConnectError
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from ood.common.clock import reactor_clock
from ood.raft.adapters import connect, stop_transport
from ood.raft.core.machine import SessionError
from ood.raft.errors import (
    BusyError,
    CommandError,
    ConnectionClosedError,
    HandshakeError,
    NotLeaderError,
    OutcomeUnknownError,
    RemoteError,
    StoppedError,
    reason_of,
)
from ood.raft.interfaces import IConnection, ITransport
from ood.raft.network.handshake import greet
from ood.raft.network.wire import (
    COMMAND,
    LEADER,
    PROTOCOL_VERSION,
    QUERY,
    Command,
    Hello,
    decode,
    encode,
)

T = TypeVar("T")

# Pause before the next try; an election takes longer than a few of these.
RETRY_SECONDS = 0.05

# Time without an answer after which to look for another leader: if this one is paused or cut off,
# the others have elected one by then. It doubles with each failure, up to the second value.
SILENCE_SECONDS = 1.0
SILENCE_SECONDS_MAX = 8.0

# Delay before the next member is asked for the leader, while the previous one is silent.
STAGGER_SECONDS = 0.1

# Refusals after which a call may be resent; those in _ELSEWHERE require another leader.
_ELSEWHERE = {error.code for error in (NotLeaderError, OutcomeUnknownError, StoppedError)}
_RETRYABLE = _ELSEWHERE | {BusyError.code}

# Errors after which to look for the leader through another member.
_LOST = (ConnectionClosedError, OutcomeUnknownError, HandshakeError, ConnectError)


class RaftClient:
    """Sends commands and queries to the leader.

    :param transport: makes the connections.
    :param addresses: addresses of some members, which are asked for the leader's.
    :param cluster: the cluster's name.
    :param clock: the reactor by default.
    :param id: this client's name; with TLS its certificate has to include it.
    """

    def __init__(
        self,
        transport: ITransport,
        addresses: Sequence[Any],
        cluster: str,
        clock: IReactorTime | None = None,
        id: str | None = None,
    ) -> None:
        self._transport = transport
        self._addresses = list(addresses)
        self._clock = clock if clock is not None else reactor_clock()
        self._hello = Hello(PROTOCOL_VERSION, cluster, id or f"client-{uuid4().hex}")
        self._connection: IConnection | None = None
        self._search: Deferred[IConnection] | None = None
        self._waiting: list[Deferred[IConnection]] = []
        self._session: str | None = None
        self._sequence = 0
        self._turn = 0
        self._silence = SILENCE_SECONDS
        self._is_closed = False

    async def command(
        self,
        data: bytes,
        timeout: float = 30.0,
        *,
        session: str | None = None,
        sequence: int = 0,
    ) -> Any:
        """Apply a command exactly once; return its result.

        :param session: with ``sequence``, the values from an earlier attempt's error, or your own
            session; see :meth:`ood.raft.Node.command`.
        :raises OutcomeUnknownError: after ``timeout``; it may still be applied.
        """
        deadline = self._clock.seconds() + timeout
        if session is None:
            if self._session is None:
                await self._open_session(deadline)
            self._sequence += 1
            session, sequence = self._session, self._sequence
        try:
            return await self._call(COMMAND, encode(Command(data, session, sequence)), deadline)
        except OutcomeUnknownError as error:
            error.session, error.sequence = session, sequence
            raise
        except RemoteError as error:
            if error.remote_code == CommandError.code:
                raise CommandError(error.message) from error
            if error.remote_code == SessionError.code and session == self._session:
                self._session = None  # it expired: the next command opens another one
            raise

    async def _open_session(self, deadline: float) -> None:
        session = uuid4().hex
        await self._call(COMMAND, encode(Command(b"", session, 0)), deadline)
        self._session = self._session or session

    async def query(self, query: bytes, timeout: float = 30.0) -> Any:
        """Run the state machine's ``query`` as a linearizable read; return its result."""
        return await self._call(QUERY, query, self._clock.seconds() + timeout)

    async def _call(self, type: str, arguments: bytes, deadline: float) -> Any:
        while not self._is_closed:
            try:
                return decode(await self._try(type, arguments, deadline))
            except _LOST as error:
                why = reason_of(error)
            except RemoteError as error:
                why = reason_of(error)
                if error.remote_code not in _RETRYABLE:
                    raise
            if self._clock.seconds() >= deadline:
                raise OutcomeUnknownError(f"no member answered in time; the last one: {why}")
            await deferLater(self._clock, RETRY_SECONDS)
        raise OutcomeUnknownError("the client was closed")

    async def _try(self, type: str, arguments: bytes, deadline: float) -> bytes:
        connection = self._connection or await self._connect(self._left(deadline))
        asked: Deferred[bytes] = connection.invoke(type, arguments)
        try:
            answer = await self._in_time(asked, min(self._silence, self._left(deadline)))
        except (*_LOST, RemoteError) as error:
            if not isinstance(error, RemoteError) or error.remote_code in _ELSEWHERE:
                self._drop(connection)
            raise
        self._silence = SILENCE_SECONDS
        return answer

    def _left(self, deadline: float) -> float:
        return max(deadline - self._clock.seconds(), 0.0)

    def _in_time(self, asked: Deferred[T], seconds: float) -> Deferred[T]:
        """Apply a timeout to a member's response; if it expires, lengthen the next timeout."""

        def too_late(_: object, __: float) -> Any:
            self._silence = min(max(self._silence, 2 * seconds), SILENCE_SECONDS_MAX)
            raise ConnectionClosedError(f"no answer in {seconds:.1f} s")

        return asked.addTimeout(seconds, self._clock, onTimeoutCancel=too_late)

    def _connect(self, seconds: float) -> Deferred[IConnection]:
        """Fire with a connection to the leader; concurrent callers share the search."""
        waiter: Deferred[IConnection] = Deferred()
        self._waiting.append(waiter)
        if self._search is None:
            self._search = Deferred.fromCoroutine(self._find_leader())
            _ = self._search.addBoth(self._searched)
        return waiter.addTimeout(seconds, self._clock, onTimeoutCancel=_no_leader)

    def _searched(self, result: Any) -> None:
        self._search = None
        if self._is_closed:
            result = Failure(ConnectionClosedError("the client was closed"))  # type: ignore[no-untyped-call]
        elif not isinstance(result, Failure):
            self._connection = result
        waiting, self._waiting = self._waiting, []
        for waiter in waiting:
            waiter.callback(result)

    async def _find_leader(self) -> IConnection:
        """Ask all members for the leader, with staggered starts."""
        first = self._turn % len(self._addresses)
        self._turn += 1
        addresses = self._addresses[first:] + self._addresses[:first]
        asked = [
            Deferred.fromCoroutine(self._leader_through(address, number * STAGGER_SECONDS))
            for number, address in enumerate(addresses)
        ]
        try:
            return (await race(asked))[1]
        except FailureGroup as group:
            refusals = [one for one in group.failures if isinstance(one.value, RemoteError)]
            # A refusal is more informative than another member being down.
            (refusals or group.failures)[0].raiseException()

    async def _leader_through(self, address: Any, delay: float) -> IConnection:
        """Return a connection to the leader that the member at ``address`` names."""
        await deferLater(self._clock, delay)
        member = await self._greet(address)
        leader = None
        try:
            leader = await self._leader_by(member)
        finally:
            if leader is not member:
                _ = member.close()
        return leader

    async def _leader_by(self, member: IConnection) -> IConnection:
        """Ask a member for the leader until one responds; it may name a paused one at first."""
        end = self._clock.seconds() + 2 * self._silence
        while True:
            asked: Deferred[bytes] = member.invoke(LEADER, b"")
            is_leader, address = decode(await self._in_time(asked, self._silence))
            if is_leader:
                return member
            why = "no leader is known"
            if address is not None:
                try:
                    return await self._greet(address)
                except _LOST as error:
                    why = f"the leader at {address}: {reason_of(error)}"
            if self._clock.seconds() >= end:
                raise ConnectionClosedError(why)
            await deferLater(self._clock, RETRY_SECONDS)

    def _greet(self, address: Any) -> Deferred[IConnection]:
        return self._in_time(Deferred.fromCoroutine(self._greeted(address)), self._silence)

    async def _greeted(self, address: Any) -> IConnection:
        connection = await connect(self._transport, address)
        await greet(connection, self._hello, self._clock)
        connection.on_close(lambda: self._lost(connection))
        return connection

    def _lost(self, connection: IConnection) -> None:
        if self._connection is connection:
            self._connection = None

    def _drop(self, connection: IConnection | None) -> None:
        if connection is not None:
            self._lost(connection)
            _ = connection.close()

    async def close(self) -> None:
        """Close all connections; the outcome of pending commands is unknown."""
        self._is_closed = True
        if self._search is not None:
            self._search.cancel()
        self._drop(self._connection)
        await stop_transport(self._transport)


def _no_leader(_: object, seconds: float) -> Any:
    raise ConnectionClosedError(f"no leader was found in {seconds:.1f} s")

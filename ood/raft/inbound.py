"""Handles calls from peers and clients, on connections that they opened."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger
from twisted.python.failure import Failure

from ood.raft.adapters import adapt_connection
from ood.raft.core.types import Identity
from ood.raft.errors import FrameError, HandshakeError, RaftError
from ood.raft.events import Event, MembershipChanged
from ood.raft.forwarding import Requests
from ood.raft.interfaces import IConnection, Reply
from ood.raft.member import Member
from ood.raft.membership import Members
from ood.raft.network.handshake import HELLO_SECONDS, check_hello, check_origin, identity_of
from ood.raft.network.wire import (
    COMMAND,
    HELLO,
    JOIN,
    JOIN_LEARNER,
    LEADER,
    LEAVE,
    MESSAGES,
    QUERY,
    STATUS,
    TRANSFER,
    Hello,
    decode,
    decode_command,
    decode_hello,
    decode_messages,
    encode,
)
from ood.raft.stats import collect

DELIVERIES_MAX = 4096
"""Calls remembered for deduplication: a duplicate arrives soon after its original, or never."""

REFUSALS_MAX = 64
"""Reasons remembered, so as not to log them again; more than a cluster has members."""


class Deliveries:
    """Executes each call once, and gives duplicates the same response."""

    def __init__(self) -> None:
        self._waiting: dict[str, list[Deferred[Any]]] = {}
        self._results: dict[str, Any] = {}

    def once(self, name: str, begin: Callable[[], Deferred[Any]]) -> Deferred[Any]:
        """Return the result of ``begin()``, calling it only the first time for each name."""
        answer: Deferred[Any] = Deferred()
        if name in self._results:
            answer.callback(self._results[name])
            return answer
        if name in self._waiting:
            self._waiting[name].append(answer)
            return answer
        self._waiting[name] = [answer]
        _ = begin().addBoth(self._ended, name)
        return answer

    def _ended(self, result: Any, name: str) -> None:
        self._results[name] = result
        if len(self._results) > DELIVERIES_MAX:
            del self._results[next(iter(self._results))]
        for answer in self._waiting.pop(name):
            answer.callback(result)


class Inbound:
    log = Logger()

    def __init__(self, node: Member, requests: Requests, members: Members) -> None:
        self.node = node
        self._requests = requests
        self.handlers: dict[str, Callable[[bytes], Deferred[Any]]] = {
            COMMAND: self._command,
            QUERY: self._query,
            LEADER: self._leader,
            # Not forwarded again: two members could each take the other one for the leader.
            JOIN: lambda body: members.join(decode(body), forward=False),
            JOIN_LEARNER: lambda body: members.join(decode(body), voter=False, forward=False),
            LEAVE: lambda body: members.leave(decode(body), forward=False),
            TRANSFER: lambda body: members.transfer(decode(body), forward=False),
            STATUS: self._status,
        }
        self._deliveries = Deliveries()
        self._refusals: deque[str] = deque(maxlen=REFUSALS_MAX)
        self._sessions: dict[str, set[InboundSession]] = {}

    def accept(self, connection: IConnection) -> None:
        """Handle a new connection from a peer or client."""
        InboundSession(self, adapt_connection(connection))

    def greeted(self, member: str, session: InboundSession) -> None:
        """Record a member's session until it ends."""
        self._sessions.setdefault(member, set()).add(session)

    def ended(self, member: str, session: InboundSession) -> None:
        """Forget a session."""
        sessions = self._sessions.get(member, set())
        sessions.discard(session)
        if not sessions:
            self._sessions.pop(member, None)

    def refused(self, reason: str) -> None:
        """Log why a connection is refused, once per reason, because peers keep retrying."""
        if reason not in self._refusals:
            self.log.error("refusing a connection: {reason}", reason=reason)
            self._refusals.append(reason)

    def on_event(self, event: Event) -> None:
        """Disconnect removed members; they are told the reason when they connect again."""
        if isinstance(event, MembershipChanged):
            for member in self._sessions.keys() - event.configuration.members:
                for session in tuple(self._sessions[member]):
                    session.close()

    def _command(self, body: bytes) -> Deferred[Any]:
        command = decode_command(body)

        def begin() -> Deferred[Any]:
            return self._requests.command(command, None, forward=False)

        return self._deliveries.once(command.delivery, begin) if command.delivery else begin()

    def _query(self, body: bytes) -> Deferred[Any]:
        query = getattr(self.node.machine, "query", None)
        if query is None:
            raise RaftError("this machine answers no queries", "give it query(bytes)")
        return self._requests.read().addCallback(lambda _: query(body))

    def _leader(self, _: bytes) -> Deferred[Any]:
        """Return whether this node leads, otherwise the leader's address."""
        node = self.node
        return succeed((node.leader == node.id, node.address_of(node.leader)))

    def _status(self, _: bytes) -> Deferred[Any]:
        return succeed(collect(self.node))


class InboundSession:
    """One connection, from its handshake on."""

    def __init__(self, inbound: Inbound, connection: IConnection) -> None:
        self._inbound = inbound
        self._connection = connection
        self._identity: Identity | None = None
        self._member = False
        timer = inbound.node.clock.callLater(HELLO_SECONDS, self._too_late)
        connection.on_close(lambda: timer.cancel() if timer.active() else None)
        connection.listen(self._called)

    def _too_late(self) -> None:
        if self._identity is None:
            _ = self._connection.close()

    def _called(self, type: str, body: bytes, reply: Reply) -> None:
        try:
            self._dispatch(type, body, reply)
        except (FrameError, HandshakeError) as error:
            self._inbound.refused(str(error))
            reply(error, b"")
            _ = self._connection.close()
        except Exception as error:
            reply(error, b"")

    def _dispatch(self, type: str, body: bytes, reply: Reply) -> None:
        if type == HELLO:
            self._greeted(decode_hello(body), reply)
        elif self._identity is None:
            raise HandshakeError(f"{type!r} before the handshake")
        elif type == MESSAGES:
            self._messages(body)
            reply(None, b"")
        else:
            self._call(type, body, reply)

    def _greeted(self, hello: Hello, reply: Reply) -> None:
        node = self._inbound.node
        local = node.hello(hello)
        check_hello(hello, node.cluster, getattr(self._connection, "names", None))
        check_origin(hello, local)
        self._identity = identity_of(hello)
        self._member = bool(hello.incarnation)
        reply(None, encode(local))
        if self._member:
            self._inbound.greeted(hello.id, self)
            self._connection.on_close(lambda: self._inbound.ended(hello.id, self))
            node.heard_from(hello)

    def close(self) -> None:
        _ = self._connection.close()

    def _messages(self, body: bytes) -> None:
        identity = self._identity
        if identity is None or not self._member:
            raise HandshakeError("a client can't send messages that are reserved for members")
        messages = decode_messages(body)
        if any(message.source != identity.id for message in messages):
            raise HandshakeError(f"{identity.id} speaks in another member's name")
        self._inbound.node.driver.step(messages, identity)

    def _call(self, type: str, body: bytes, reply: Reply) -> None:
        handler = self._inbound.handlers.get(type)
        if handler is None:
            raise RaftError(f"no such call: {type!r}", "run the same version on all members")

        def answered(result: Any) -> None:
            if isinstance(result, Failure):
                reply(_as_exception(result.value), b"")
                return
            try:
                answer = encode(result)
            except (TypeError, ValueError, OverflowError) as error:
                reply(
                    RaftError(f"it was applied, but msgpack can't carry its result: {error}"), b""
                )
            else:
                reply(None, answer)

        _ = handler(body).addBoth(answered)


def _as_exception(error: BaseException | None) -> Exception:
    return error if isinstance(error, Exception) else RaftError(str(error))

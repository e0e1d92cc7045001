"""Membership changes: joining, leaving, transfer of leadership."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

import msgspec
from twisted.internet.defer import Deferred

from ood.raft.adapters import connect
from ood.raft.core.types import Configuration
from ood.raft.errors import (
    BusyError,
    ChangeError,
    ChangeInProgressError,
    OutcomeUnknownError,
    RaftError,
)
from ood.raft.events import Event, LeaderChanged, MembershipChanged
from ood.raft.forwarding import LeaderCall, on_leader
from ood.raft.member import Member
from ood.raft.network.handshake import greet
from ood.raft.network.wire import JOIN, JOIN_LEARNER, LEAVE, TRANSFER, Hello, encode

# Retry interval while another change is in progress.
RETRY_SECONDS = 0.1

Condition = Callable[[], bool]


class Members:
    """Membership changes requested on one node."""

    def __init__(self, node: Member) -> None:
        self._node = node
        self._waiting: list[tuple[Condition, Deferred[None]]] = []

    def on_event(self, event: Event) -> None:
        """Re-check the conditions that pending calls are waiting for."""
        if not isinstance(event, MembershipChanged | LeaderChanged):
            return
        for waiting in list(self._waiting):
            condition, done = waiting
            if condition():
                self._waiting.remove(waiting)
                done.callback(None)

    async def _until(self, condition: Condition, deadline: float, what: str) -> None:
        if condition():
            return
        done: Deferred[None] = Deferred()
        waiting = (condition, done)
        self._waiting.append(waiting)
        left = max(deadline - self._node.clock.seconds(), 0.0)

        def too_late(_: object, __: float) -> Any:
            if waiting in self._waiting:
                self._waiting.remove(waiting)
            raise OutcomeUnknownError(f"{what} takes too long")

        await done.addTimeout(left, self._node.clock, onTimeoutCancel=too_late)

    def join(self, peer: Any, *, voter: bool = True, forward: bool = True) -> Deferred[str]:
        """Make ``peer`` a member; see :meth:`ood.raft.Node.join`.

        :param forward: if false, fail unless this node leads.
        """
        deadline = self._deadline()

        async def here() -> str:
            return await self._join(peer, deadline, voter=voter)

        kind = JOIN if voter else JOIN_LEARNER
        return self._on_leader(here, kind, peer, deadline, forward=forward)

    def leave(self, member: str, *, forward: bool = True) -> Deferred[None]:
        """Remove a member; see :meth:`ood.raft.Node.leave`."""
        deadline = self._deadline()

        async def here() -> None:
            await self._leave(member, deadline)

        return self._on_leader(here, LEAVE, member, deadline, forward=forward)

    def transfer(self, member: str | None, *, forward: bool = True) -> Deferred[str]:
        """Transfer leadership; see :meth:`ood.raft.Node.transfer_leadership`."""
        deadline = self._node.clock.seconds() + self._node.settings.command_seconds

        async def here() -> str:
            return await self._transfer(member, deadline)

        return self._on_leader(here, TRANSFER, member, deadline, forward=forward)

    def _deadline(self) -> float:
        return self._node.clock.seconds() + self._node.settings.join_seconds

    def _on_leader(
        self,
        here: Callable[[], Awaitable[Any]],
        type: str,
        argument: Any,
        deadline: float,
        *,
        forward: bool,
    ) -> Deferred[Any]:
        """Run ``here`` if this node leads, otherwise ask the leader to."""
        call = LeaderCall(here, type, lambda: encode(argument), deadline, forward, RETRY_SECONDS)
        return Deferred.fromCoroutine(on_leader(self._node, call))

    async def _join(self, peer: Any, deadline: float, *, voter: bool) -> str:
        node = self._node
        hello = await self._identify(peer)
        member = hello.id
        if member == node.id:
            raise ChangeError("a node can't join itself")
        if member in self._configuration().members:
            self._check_incarnation(hello)
            if voter and member in self._configuration().learners:
                await self._propose(lambda: node.driver.raw.promote_member(member), deadline)
        else:
            if not hello.empty:
                raise ChangeError(
                    f"{member} holds a log of its own",
                    "start it with bootstrap=False and an empty directory",
                )
            await node.announce({**node.own_addresses(), member: peer}, deadline)
            await self._propose(
                lambda: node.driver.raw.add_member(member, hello.incarnation, voter=voter), deadline
            )
        node.connect_members()

        def joined() -> bool:
            configuration = self._node.driver.committed_configuration
            wanted = configuration.voters if voter else configuration.members
            return member in wanted and not configuration.joint

        what = f"joining {member}, which has to reach {node.id} at {node.address},"
        await self._until(joined, deadline, what)
        return member

    def _check_incarnation(self, hello: Hello) -> None:
        """Raise if a member returned with a different disk, and so has forgotten its votes."""
        known = self._configuration().incarnations.get(hello.id)
        if known is not None and known != hello.incarnation:
            raise ChangeError(
                f"{hello.id} is a member, but lost its disk", "remove it first: leave(its id)"
            )

    async def _identify(self, peer: Any) -> Hello:
        node = self._node
        connection = await connect(node.links.transport, peer)
        # Without an origin, a node with another log isn't refused here but in _join, with advice.
        local = msgspec.structs.replace(node.hello(), origin="")
        hello = await greet(connection, local, node.clock)
        await connection.close()
        return hello

    async def _leave(self, member: str, deadline: float) -> None:
        if member not in self._configuration().members:
            raise ChangeError(f"{member} is no member", "see Node.peers")
        if self._configuration().voters == {member}:
            raise ChangeError(f"{member} is the last member", "stop it instead")
        self._check_quorum_without(member)
        await self._propose(lambda: self._node.driver.raw.remove_member(member), deadline)

        def gone() -> bool:
            return member not in self._node.driver.committed_configuration.members

        await self._until(gone, deadline, f"removing {member}")

    def _check_quorum_without(self, gone: str) -> None:
        """Check that a quorum of voters is reachable without the member ``gone``.

        :raises ChangeError: the voters that stay could no longer elect a leader.
        """
        voters = self._configuration().voters
        rest = voters - {gone}
        connected = self._node.links.connected()
        answering = {one for one in rest if one == self._node.id or connected.get(one)}
        if rest != voters and len(answering) <= len(rest) // 2:
            away = " and ".join(sorted(rest - answering))
            raise ChangeError(
                f"without {gone}, there would be no majority: no connection to {away}",
                f"start {away} again, or remove that first",
            )

    async def _propose(self, propose: Callable[[], object], deadline: float) -> None:
        """Propose a change as soon as no other one is in progress."""
        node = self._node
        while True:
            try:
                propose()
            except (BusyError, ChangeError) as error:
                if node.clock.seconds() + RETRY_SECONDS >= deadline or _is_final(error):
                    raise
            else:
                node.driver.wake()
                return
            await node.sleep(RETRY_SECONDS)

    async def _transfer(self, member: str | None, deadline: float) -> str:
        node = self._node
        target = member or self._most_advanced()
        node.driver.raw.transfer_leadership(target)
        node.driver.wake()
        await self._until(
            lambda: node.leader not in (None, node.id), deadline, f"handing over to {target}"
        )
        return str(node.leader)

    def _most_advanced(self) -> str:
        status = self._node.driver.raw.status()
        others = status.configuration.voters - {self._node.id}
        if not others:
            raise ChangeError("there is no other voter to hand leadership to")
        return max(sorted(others), key=lambda member: status.progress[member].match)

    def _configuration(self) -> Configuration:
        return self._node.driver.raw.configuration


def _is_final(error: RaftError) -> bool:
    """Whether retrying is pointless: only a change in progress resolves by itself."""
    return isinstance(error, ChangeError) and not isinstance(error, ChangeInProgressError)

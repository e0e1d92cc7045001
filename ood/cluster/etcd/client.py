"""A client of etcd with failover to other members."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Any, TypeVar

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.web.iweb import IPolicyForHTTPS

from ood.cluster.etcd import messages as m
from ood.cluster.etcd.gateway import (
    NOT_DONE,
    TRANSIENT,
    EtcdLogin,
    EtcdRefusedError,
    GatewayClient,
    NoAnswerError,
)
from ood.errors import UnavailableError

ANSWER_SECONDS = 2.0
"""Timeout before the next endpoint is tried; responses usually take milliseconds."""
CHANGE_MEMBERS_SECONDS = 8.0
"""Maximum time that etcd takes to agree on a membership change."""
MAINTENANCE_SECONDS = 120.0
"""Time to compact or rewrite a database of 2 GB, which is etcd's quota."""
AVOIDED_SECONDS = 10.0
"""Time for which a failed endpoint is tried last."""

T = TypeVar("T")


class EtcdClient:
    """Sends requests to etcd.

    A failed read is retried on the next endpoint; a write only if it was certainly not applied.
    :class:`~ood.cluster.etcd.writer.ExactlyOnceWriter` resolves the uncertain cases.

    :param endpoints: URLs such as ``https://127.0.0.1:2018``, this machine's own first.
    :ivar endpoints: may be replaced at any time, as when machines join.
    """

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        endpoints: Sequence[str],
        credentials: IPolicyForHTTPS,
        login: EtcdLogin | None = None,
    ) -> None:
        self.endpoints = tuple(endpoints)
        self._clock = clock
        self._gateway = GatewayClient(reactor, clock, credentials, login)
        self._avoided: dict[str, float] = {}

    def close(self) -> Deferred[None]:
        """Abort all connections; return a Deferred that fires when they are closed."""
        return self._gateway.close()

    # -- values

    async def range(self, key: bytes, end: bytes = b"", **options: Any) -> m.RangeReply:
        """Read the keys from ``key`` up to ``end``, or only ``key``, with quorum consistency.

        :raises UnavailableError: no member with a quorum answers.
        """
        return await self._ask(
            "/v3/kv/range", {"key": key, "range_end": end, **options}, m.RangeReply
        )

    async def newest(self, prefix: bytes, endpoint: str | None = None) -> m.RangeReply:
        """Return the most recently set key that begins with ``prefix``, without its value.

        :param endpoint: the endpoint to ask; None for any.
        :raises UnavailableError: no member with a quorum responds.
        """
        wanted = {"key": prefix, "range_end": m.prefix_end(prefix), "keys_only": True}
        order = {"limit": 1, "sort_order": "DESCEND", "sort_target": "MOD"}
        only = None if endpoint is None else [endpoint]
        return await self._ask("/v3/kv/range", {**wanted, **order}, m.RangeReply, endpoints=only)

    async def txn(
        self,
        compare: Collection[dict[str, Any]],
        success: Collection[dict[str, Any]],
        failure: Collection[dict[str, Any]] = (),
    ) -> m.TxnReply:
        """Do ``success`` if all conditions hold, otherwise ``failure``; see :mod:`.messages`.

        :raises UnavailableError: the transaction was not applied.
        :raises EtcdRefusedError: etcd refuses it.
        :raises NoAnswerError: the outcome is unknown, and may still change.
        """
        message = {"compare": compare, "success": success, "failure": failure}
        return await self._ask("/v3/kv/txn", message, m.TxnReply, idempotent=False)

    async def watch(
        self,
        endpoint: str,
        prefix: bytes,
        revision: int,
        received: Callable[[m.WatchReply], None],
    ) -> None:
        """Call ``received`` with changes below ``prefix``, starting with ``revision``.

        The watch runs until it fails or is cancelled. It fails soon after the endpoint loses
        quorum.
        """
        wanted = {"key": prefix, "range_end": m.prefix_end(prefix), "start_revision": revision}
        await self._gateway.stream(
            endpoint,
            "/v3/watch",
            {"create_request": wanted},
            lambda message: received(m.decode_reply(message, m.WatchReply)),
        )

    async def forward(self, path: str, message: object, *, idempotent: bool) -> dict[str, Any]:
        """Send another program's request; return the response as it is."""
        return await self._ask(path, message, dict[str, Any], idempotent=idempotent)

    # -- leases

    async def grant(self, seconds: int) -> int:
        """Return a new lease that expires after ``seconds`` unless it is kept alive."""
        reply = await self._ask("/v3/lease/grant", {"TTL": seconds}, m.LeaseReply, idempotent=False)
        return reply.ID

    async def keep_alive(self, lease: int) -> bool:
        """Renew a lease; return False if it has expired."""
        reply = await self._ask("/v3/lease/keepalive", {"ID": lease}, m.KeepAliveReply)
        return reply.result.TTL > 0

    async def revoke(self, lease: int) -> None:
        """Revoke a lease, which deletes its keys."""
        await self._ask("/v3/lease/revoke", {"ID": lease}, m.LeaseReply, idempotent=False)

    # -- members

    async def members(self) -> tuple[m.Member, ...]:
        """Return the members of the cluster, as an endpoint knows them, even without a quorum."""
        return (await self._ask("/v3/cluster/member/list", {}, m.MembersReply)).members

    async def add_learner(self, peer_url: str) -> m.Member:
        """Add a member, before its etcd starts for the first time.

        A learner has no vote, so it can't cost the others their quorum.

        :raises EtcdRefusedError: a member with this URL, or another learner, already exists.
        """
        message = {"peerURLs": [peer_url], "isLearner": True}
        reply = await self._change_members("/v3/cluster/member/add", message)
        assert reply.member is not None
        return reply.member

    async def promote(self, number: int) -> None:
        """Promote a learner to a voting member.

        :raises EtcdRefusedError: it hasn't caught up yet.
        """
        await self._change_members("/v3/cluster/member/promote", {"ID": number})

    async def remove_member(self, number: int) -> None:
        """Remove a member; its etcd exits by itself."""
        await self._change_members("/v3/cluster/member/remove", {"ID": number})

    async def _change_members(self, path: str, message: Any) -> m.MembersReply:
        return await self._ask(
            path, message, m.MembersReply, seconds=CHANGE_MEMBERS_SECONDS, idempotent=False
        )

    # -- maintenance

    async def status(self) -> m.StatusReply:
        """Return a member's state; unlike :meth:`alarms`, this writes nothing to its log."""
        return await self._ask("/v3/maintenance/status", {}, m.StatusReply)

    async def alarms(self, action: str = "GET", **alarm: Any) -> tuple[m.Alarm, ...]:
        """List the alarms, or ``ACTIVATE`` or ``DEACTIVATE`` one."""
        message = {"action": action, **alarm}
        return (await self._ask("/v3/maintenance/alarm", message, m.AlarmsReply)).alarms

    async def compact(self, revision: int) -> None:
        """Drop the history before ``revision``.

        :raises EtcdRefusedError: it has been dropped already.
        """
        message = {"revision": revision, "physical": True}
        await self._ask("/v3/kv/compaction", message, m.RangeReply, seconds=MAINTENANCE_SECONDS)

    async def defragment(self, endpoint: str) -> None:
        """Shrink a member's database; the member doesn't answer meanwhile."""
        path, seconds = "/v3/maintenance/defragment", MAINTENANCE_SECONDS
        await self._ask(path, {}, m.RangeReply, seconds=seconds, endpoints=[endpoint])

    # -- endpoints

    def preferred_endpoint(self) -> str:
        """Return the endpoint to ask first."""
        return self._in_order()[0]

    def avoid(self, endpoint: str) -> None:
        """Try ``endpoint`` last for a while."""
        self._avoided[endpoint] = self._clock.seconds() + AVOIDED_SECONDS

    def _in_order(self) -> list[str]:
        now = self._clock.seconds()
        return sorted(self.endpoints, key=lambda one: self._avoided.get(one, 0.0) > now)

    async def _ask(
        self,
        path: str,
        message: Any,
        kind: type[T],
        *,
        seconds: float = ANSWER_SECONDS,
        endpoints: Sequence[str] | None = None,
        idempotent: bool = True,
    ) -> T:
        """Try the endpoints in turn. Resend a possibly applied request only if it is idempotent."""
        reason = "no etcd endpoint is known"
        for endpoint in endpoints or self._in_order():
            try:
                return m.decode_reply(
                    await self._gateway.ask(endpoint, path, message, seconds), kind
                )
            except NoAnswerError as error:
                self.avoid(endpoint)
                if error.sent and not idempotent:
                    raise
                reason = error.message
            except EtcdRefusedError as error:
                if error.grpc_code not in TRANSIENT:
                    raise
                self.avoid(endpoint)
                reason = f"{endpoint}: {error.reason}"
                if error.reason not in NOT_DONE and not idempotent:
                    raise NoAnswerError(reason) from None
        raise UnavailableError(reason)

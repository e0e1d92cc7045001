"""Runs an app's Redis on its standby as a replica of the leader's.

A replica discards its keys for those of any server that it connects to. So it connects only
through ood, which first saves the keys if the leader's may be worse.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, cast

import msgspec
from msgspec.structs import replace
from twisted.internet.endpoints import TCP4ClientEndpoint
from twisted.internet.error import ConnectError
from twisted.internet.protocol import Factory
from twisted.internet.task import deferLater

from ood.api.requests import json_body
from ood.api.responses import WebRequest
from ood.api.router import Route
from ood.cluster.features.databases import DatabaseTunnelPort
from ood.cluster.features.standby.replica import ReplicaContext
from ood.cluster.features.standby.replicas.link import LAG_SECONDS_MAX, SYNC_SECONDS, ReplicaLink
from ood.cluster.features.unsynced.keeping import unsynced_directory
from ood.common.atomic import replace_file
from ood.databases.redis.engine import RedisEngine
from ood.errors import UnavailableError
from ood.model.logins import Login
from ood.net.listen import port_is_free
from ood.net.relay import PausedRelayEnd, RelayEnd

PORTS = range(700, 850)
"""Loopback ports for tunnels. Only root can bind them, so no app can pose as the leader."""
POLL_SECONDS = 0.2
"""Interval between looks at a replica that is catching up."""
FRESH_SECONDS = 2 * LAG_SECONDS_MAX
"""Age of a replica's last sync up to which it missed nothing but the failover itself."""


class _Position(msgspec.Struct, frozen=True):
    """A place in a Redis server's stream of changes."""

    stream: str
    offset: int


class _Source(msgspec.Struct, frozen=True):
    """The leader's Redis, as a replica has to know it before it connects.

    :ivar is_suspect: whether it has restarted and is empty, or was out of date when it took over.
    """

    run_id: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]+$")]
    is_suspect: bool


def _position(info: Mapping[str, str]) -> _Position | None:
    """Return how far a server has got; None for a replica without a link."""
    if info.get("master_link_status") == "down":
        return None
    return _Position(info["master_replid"], int(info["master_repl_offset"]))


def managed_login(context: ReplicaContext) -> Login | None:
    """Return the login of the Redis that ood runs for an app on either member, if there is one."""
    databases = context.deps.databases
    remote = (database.login for database in databases.remote(context.app))
    logins = (*remote, *databases.stored(context.app))
    return next(
        (one for one in logins if one.engine == RedisEngine.name and not one.external), None
    )


class RedisReplica:
    """The :class:`~ood.cluster.features.standby.replica.Replica` of an app's Redis."""

    def __init__(self, context: ReplicaContext, login: Login) -> None:
        self._context, self._deps, self._login = context, context.deps, login
        self._engine = cast("RedisEngine", context.deps.databases.engine(RedisEngine.name))
        self._stale = context.directory / "redis-stale"  # exists while the peer may have more
        self._trusted = context.directory / "redis-run"  # the last process with all the keys
        self._fresh_until = 0.0
        self._tunnel: DatabaseTunnelPort | None = None
        self._served: set[RelayEnd] = set()
        self._link = ReplicaLink(
            context,
            "Redis",
            send=self._send,
            receive=self._receive,
            routes=[
                (Route("GET", "/stream"), self._stream),
                (Route("POST", "/source"), self._source),
            ],
        )

    async def lead(self) -> None:
        await self._stop()
        await self._promote()
        self._link.lead()

    async def follow(self) -> None:
        if self._link.is_following:
            return
        await self._stop()
        replace_file(self._stale, b"")
        await self._provide()
        port = next(filter(port_is_free, PORTS), None)
        if port is None:
            raise UnavailableError(f"no port from {PORTS[0]} to {PORTS[-1]} is free for Redis")
        self._tunnel = DatabaseTunnelPort(
            self._deps.reactor, port, users=self._engine.user_ids, reach=self._connect
        )
        await self._engine.replicate(self._login, port)
        self._link.is_following = True

    async def flush(self) -> None:
        await self._link.flush()

    def lag(self) -> str:
        return self._link.lag()

    async def close(self) -> None:
        await self._link.close()
        await self._stop()

    async def keep_unsynced(self) -> None:
        """Do nothing: the whole database is set aside."""

    async def dissolve(self, *, keep: bool) -> None:
        if keep and managed_login(self._context):
            await self._promote()

    async def _stop(self) -> None:
        await self._link.stop()
        for connection in tuple(self._served):
            connection.abort()
        tunnel, self._tunnel = self._tunnel, None
        if tunnel is not None:
            await tunnel.close()

    async def _provide(self) -> None:
        """Find this member's server, or create it with the leader's password."""
        databases, app = self._deps.databases, self._context.app
        login = next((one for one in databases.stored(app) if one.engine == RedisEngine.name), None)
        if login is None:
            replace_file(self._stale, b"")
            login = replace(self._login.stored(), port=(await self._engine.login(app)).port)
            await self._engine.create(login)
            databases.keep_copy(app, login)
        self._login = login

    async def _promote(self) -> None:
        await self._provide()
        is_fresh = self._deps.clock.seconds() < self._fresh_until
        await self._engine.replicate(self._login, None)
        if is_fresh:
            self._trust(await self._engine.info(self._login))

    def _trust(self, info: Mapping[str, str]) -> None:
        if not self._is_trusted(info):
            replace_file(self._trusted, info["run_id"].encode())
        self._stale.unlink(missing_ok=True)

    def _is_trusted(self, info: Mapping[str, str]) -> bool:
        return self._trusted.exists() and self._trusted.read_text("utf-8") == info["run_id"]

    # -- on the leader

    async def _send(self) -> None:
        info = await self._engine.info(self._login)
        await self._link.ask("sync", _position(info))
        self._trust(info)

    async def _source(self, _request: WebRequest) -> object:
        is_empty = not await self._engine.counts(self._login)
        info = await self._engine.info(self._login)
        is_suspect = self._stale.exists() or (is_empty and not self._is_trusted(info))
        return _Source(info["run_id"], is_suspect)

    async def _stream(self, request: WebRequest) -> None:
        server = PausedRelayEnd(self._served)
        endpoint = TCP4ClientEndpoint(self._deps.reactor, self._login.host, self._login.port)
        try:
            await endpoint.connect(Factory.forProtocol(lambda: server))
        except ConnectError:
            raise UnavailableError("Redis isn't running") from None
        self._link.serve(request, server)

    # -- on the standby

    async def _connect(self) -> RelayEnd:
        self._link.check_following()
        source = msgspec.convert(await self._link.ask("source", {}), _Source)
        if source.is_suspect and await self._engine.counts(self._login):
            directory = unsynced_directory(self._deps.home.apps / self._context.app)
            dump = directory / f"redis-{source.run_id}.rdb"
            if not dump.exists():
                await self._engine.save_as(self._login, dump)
        return await self._link.connect()

    async def _receive(self, request: WebRequest) -> None:
        """Wait until the replica has reached the leader's position."""
        wanted, clock = msgspec.convert(json_body(request), _Position), self._deps.clock
        deadline = clock.seconds() + SYNC_SECONDS
        while clock.seconds() < deadline:
            reached = _position(await self._engine.info(self._login))
            if reached is None or reached.stream != wanted.stream:
                break
            if reached.offset >= wanted.offset:
                self._fresh_until = clock.seconds() + FRESH_SECONDS
                return
            await deferLater(clock, POLL_SECONDS)
        raise UnavailableError("the replica is catching up")

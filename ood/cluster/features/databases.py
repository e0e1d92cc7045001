"""Lets apps reach their databases on other machines.

``databases/APP/ENGINE`` holds a database's machine and login. On every other machine the app
connects to a loopback port, which ood tunnels to the database through the member port.
``databases.json`` caches this state so that ood can start without a quorum.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import ip_address
from itertools import chain
from shlex import quote
from typing import Any
from zlib import crc32

import msgspec
from twisted.internet.defer import Deferred, DeferredList
from twisted.internet.endpoints import HostnameEndpoint
from twisted.internet.error import CannotListenError, ConnectError
from twisted.internet.interfaces import IAddress
from twisted.internet.protocol import Factory
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.api.responses import WebRequest, json_response
from ood.api.router import Handler, Route, Router
from ood.cluster.features.dependencies import ClusterContext, Consequence, FeatureDependencies
from ood.cluster.membership.client import accept_upgrade
from ood.cluster.membership.standing import MemberState
from ood.common.atomic import replace_file
from ood.common.background import Background, BackgroundService
from ood.common.paths import CLUSTER_DIRECTORY
from ood.databases.service import RemoteDatabase
from ood.errors import ConflictError, NotFoundError, OodError, Remedy, UnavailableError
from ood.model.cluster.advice import move_command, restore_databases_command
from ood.model.cluster.members import runs_on
from ood.model.logins import Login
from ood.model.monitoring.findings import Finding
from ood.net.connect import LOOPBACK
from ood.net.listen import port_is_free
from ood.net.relay import PausedRelayEnd, RelayEnd
from ood.net.socketowners import connected_user
from ood.system.accounts import find_account

KEYS = "databases/"
MOVES = "moves/"
"""Prefix of the records of moving apps, whose databases may still return to their machines."""
TOPIC = "databases"
SETTLED_PATH = f"/cluster/{TOPIC}/settled"
FILE = "databases.json"
PORTS = range(20200, 30000)
"""Loopback ports for apps; below Linux's ephemeral port range."""
FORWARDED_MAX = 1000
"""Maximum number of connections of other machines to this machine's databases; each takes two
descriptors.
"""
CONNECT_SECONDS = 5.0
"""Timeout of a connection to a database's server."""
RETRY_SECONDS = 5.0
"""Retry interval for a database that was not reached, and for a restart."""
RESTART_ATTEMPTS = 5
"""Attempts to give an app's workers a login that they lack; then its errors are a problem."""

Key = tuple[str, str]
"""App and engine."""
CONNECTIONS_MAX = 200
"""Maximum number of connections from an app's workers on this machine to one database. By default,
PostgreSQL and MariaDB accept about 100 in total.
"""
BACKLOG = 128
"""Length of the kernel's accept queue."""


class SharedDatabase(msgspec.Struct, frozen=True):
    """The cluster's record of an app's database: its machine and credentials.

    :ivar machine: the machine that hosts the database, or registered it if it is external.
    """

    machine: str
    login: Login


class _Record(msgspec.Struct, frozen=True):
    """The content of ``databases.json``.

    :ivar databases: databases by ``APP/ENGINE``.
    :ivar ports: ports of this machine through which its apps reach them.
    """

    databases: Mapping[str, SharedDatabase] = {}
    ports: Mapping[str, int] = {}


def is_on_loopback(login: Login) -> bool:
    """Whether a database is only reachable from its own machine."""
    with suppress(ValueError):
        return ip_address(login.host).is_loopback
    return login.host == "localhost"


class AppConnection(PausedRelayEnd):
    """An app's connection to the local end of a tunnel to its database on another machine."""

    def __init__(self, port: DatabaseTunnelPort) -> None:
        super().__init__(port.open)
        self._port = port

    def connectionMade(self) -> None:
        super().connectionMade()
        self._port.accept(self)


class DatabaseTunnelPort(Factory):
    """A port on loopback through which an app reaches its database on another machine.

    :param users: returns the IDs of the users who may connect, besides root and ood's own.
    :param reach: connects to the database.
    :ivar open: the open connections.
    :raises CannotListenError: another program has the port.
    """

    log = Logger()
    noisy = False

    def __init__(
        self,
        reactor: Any,
        port: int,
        *,
        users: Callable[[], Collection[int]],
        reach: Callable[[], Awaitable[RelayEnd]],
    ) -> None:
        self._users = users
        self._connect_remote = reach
        self.open: set[RelayEnd] = set()
        self._background = Background()
        self.port = port
        self._listening = reactor.listenTCP(port, self, BACKLOG, LOOPBACK)

    def buildProtocol(self, addr: IAddress | None) -> AppConnection | None:  # noqa: ARG002
        """Return the protocol for a new connection, or None to close it."""
        if len(self.open) >= CONNECTIONS_MAX:
            self.log.warn(
                "port {port}: an app has reached the limit of {count} database connections",
                port=self.port,
                count=CONNECTIONS_MAX,
            )
            return None
        return AppConnection(self)

    def accept(self, client: AppConnection) -> None:
        """Connect a client to the database, if its user is allowed."""
        transport: Any = client.transport
        peer, local = transport.getPeer(), transport.getHost()
        user = connected_user((peer.host, peer.port), (local.host, local.port))
        if user in {None, 0, os.geteuid(), *self._users()}:
            self._background.run("reaching a database", self._connect(client))
        else:
            self.log.warn(
                "port {port} is for an app's database, not for user {user}",
                port=self.port,
                user=user,
            )
            transport.abortConnection()

    async def _connect(self, client: AppConnection) -> None:
        try:
            client.join(await self._connect_remote())
        except OodError:  # problems are reported elsewhere
            client.abort()

    def abort_all(self) -> None:
        """Abort all connections, because the database has moved to another machine."""
        for client in tuple(self.open):
            client.abort()

    async def close(self) -> None:
        """Stop listening, and end all connections."""
        await self._listening.stopListening()
        await self._background.stop()
        self.abort_all()


class SharedDatabases(BackgroundService):
    """Announces this machine's databases to the cluster, and tunnels to remote ones.

    See :class:`~ood.databases.service.RemoteDatabases`.
    """

    name = "shared databases"
    log = Logger()

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        super().__init__()
        self._members = cluster.members
        self._shared = cluster.shared
        self._standing = cluster.standing
        self._store = deps.store
        self._databases = deps.databases
        self._deps = deps
        self._reactor = deps.reactor
        self._clock = deps.clock
        self._path = deps.home.path / CLUSTER_DIRECTORY / FILE
        self._record = _Record()
        with suppress(OSError, msgspec.MsgspecError):
            self._record = msgspec.json.decode(self._path.read_bytes(), type=_Record)  # noqa: TID251 - ood's own
        self._known = {_key(name): one for name, one in self._record.databases.items()}
        self._complete = False
        self._moving: set[str] = set()
        self._brought = self._stored()
        self._ports: dict[Key, DatabaseTunnelPort] = {}
        self._errors: dict[Key, str] = {}
        self._forwarded: set[RelayEnd] = set()
        self._sharing = Background()

    def startService(self) -> None:
        """Open the ports for apps, and follow changes of other machines."""
        super().startService()  # type: ignore[no-untyped-call]
        self._open_ports()
        self.on_stop(
            self._shared.watch(MOVES, self._moves_changed),
            self._shared.watch(KEYS, self._shared_changed),
            self._shared.subscribe(self._share_soon),
            self._standing.subscribe(self._share_soon),
        )

    def stopService(self) -> Deferred[None]:
        """Return a Deferred that fires when all connections have ended."""
        for side in tuple(self._forwarded):
            side.end()
        closing = [Deferred.fromCoroutine(port.close()) for port in self._ports.values()]
        ending = [*closing, self._sharing.stop(), super().stopService()]
        return DeferredList(ending).addCallback(lambda _: None)

    # -- the cluster's state

    def _moves_changed(self, values: Mapping[str, bytes | None]) -> None:
        for key, value in values.items():
            (self._moving.discard if value is None else self._moving.add)(key.removeprefix(MOVES))

    def _shared_changed(self, values: Mapping[str, bytes | None]) -> None:
        before, is_first = self._known, not self._complete
        self._known = {} if is_first else {**before}
        self._complete = True
        for name, value in values.items():
            key = _key(name.removeprefix(KEYS))
            if value is None:
                self._known.pop(key, None)
            else:
                self._known[key] = msgspec.json.decode(value, type=SharedDatabase)  # noqa: TID251 - ood's own
        for key, port in self._ports.items():
            if self._known.get(key) != before.get(key):
                port.abort_all()
        self._open_ports()
        self._share_soon()
        if is_first:
            for app in {app for app, _ in self._known.keys() - before.keys()} & {*self.names()}:
                self._background.run(f"restarting {app}", self._restart(app))

    async def _restart(self, app: str) -> None:
        """Replace workers that lack a database's login, as those from before a join do."""
        for _ in range(RESTART_ATTEMPTS):
            await self._standing.until_member()  # no worker may start before that
            try:
                if self._deps.apps.find(app).status().all_workers:
                    await self._deps.controller.machines.restart_here(app, None)
            except NotFoundError:
                return
            except OodError as error:
                self.log.warn("{app} still lacks its database: {error}", app=app, error=str(error))
                await deferLater(self._clock, RETRY_SECONDS)
            else:
                return

    def _share_soon(self) -> None:
        """Announce databases that predate the cluster."""
        is_member = self._standing.state is MemberState.MEMBER and self._shared.quorum
        if self._complete and is_member and not len(self._sharing):
            self._sharing.run("sharing databases", self._share())

    async def _share(self) -> None:
        self._set_aside_replaced()
        with suppress(UnavailableError):  # no quorum
            for key in self._stored().keys() | self._known.keys():
                found = self._known.get(key)
                if found is None or self._is_mine(key, found):
                    await self.announce(*key)

    def _stored(self) -> dict[Key, Login]:
        databases = self._databases
        return {
            (app, one.engine): one for app in databases.names() for one in databases.stored(app)
        }

    def _is_mine(self, key: Key, found: SharedDatabase) -> bool:
        """Whether this machine has announced a database, under its present or a former name."""
        if found.machine in self._members.machines or found.login.external:
            return found.machine == self._members.me
        return found.login == self._stored().get(key)

    def _set_aside_replaced(self) -> None:
        """Set aside local databases that the cluster replaced while this machine was out of it.

        This covers only databases from before this start: a newer one may be about to be announced.
        """
        for key, login in self._brought.items():
            if self._databases.has_standby(key[0]):
                continue
            found = None if key[0] in self._moving else self._known.get(key)
            if found and not self._is_mine(key, found) and self._stored().get(key) == login:
                self.log.warn(
                    "the database of {app} is on {machine}; the local database is kept under the "
                    "name {name}",
                    app=key[0],
                    machine=found.machine,
                    name=self._databases.set_aside(*key),
                )
        self._brought = {}

    async def is_settled(self, _request: WebRequest) -> object:
        """Whether this machine has set aside all databases that were replaced while it was out."""
        is_superseded = (
            key in self._known and self._known[key].login.instance != login.instance
            for key, login in self._stored().items()
            if self._databases.registry.is_replicated(login.instance)
        )
        return not self._brought and not any(is_superseded)

    # -- RemoteDatabases

    def of(self, app: str) -> Sequence[RemoteDatabase]:
        """Return an app's databases on other machines."""
        return [
            RemoteDatabase(one.machine, one.login, self._local_login(key, one.login))
            for key, one in sorted(self._known.items())
            if key[0] == app and one.machine != self._members.me
        ]

    def _local_login(self, key: Key, login: Login) -> Login:
        """Return the login for apps on this machine."""
        if not is_on_loopback(login):
            return login
        return msgspec.structs.replace(login, host=LOOPBACK, port=self._port(key))

    def names(self) -> Iterable[str]:
        return {app for (app, _), one in self._known.items() if one.machine != self._members.me}

    def check_free(self, app: str, engine: str) -> None:
        """Check that no other member hosts an app's database for ``engine``.

        :raises OodError: another machine has, or may have, this database.
        """
        found = self._known.get((app, engine))
        others = self._members.machines.keys() - {self._members.me}
        if found is not None and found.machine in others:
            reason = f"the database of {app} is on {found.machine}"
            gone = Remedy(
                "if that server is gone for good", f"ood cluster remove {quote(found.machine)}"
            )
            raise ConflictError(reason, ("repeat the command there", gone))

    async def announce(self, app: str, engine: str) -> None:
        me, found = self._members.me, self._known.get((app, engine))
        login = next((one for one in self._databases.stored(app) if one.engine == engine), None)
        local = None if login is None else SharedDatabase(me, login)
        if found != local and (local or (found and found.machine == me)):
            value = None if local is None else msgspec.json.encode(local)
            await self._shared.put({f"{KEYS}{app}/{engine}": value})

    # -- this machine's apps

    def _port(self, key: Key) -> int:
        """Return the stable port through which apps reach a database.

        It follows from the name, because workers keep it when their machine joins a new cluster.
        """
        name = "/".join(key)
        if name not in self._record.ports:
            taken = {*self._record.ports.values()}
            first = crc32(name.encode()) % len(PORTS)
            ports = chain(PORTS[first:], PORTS[:first])
            port = next(one for one in ports if one not in taken and port_is_free(one))
            self._save({**self._record.ports, name: port})
        return self._record.ports[name]

    def _save(self, ports: Mapping[str, int]) -> None:
        databases = {"/".join(key): one for key, one in self._known.items()}
        kept = _Record(databases, ports)
        if kept == self._record:
            return
        self._record = kept
        try:
            replace_file(self._path, msgspec.json.encode(kept))
        except OSError as error:
            self.log.warn("{path} can't be written: {error}", path=self._path, error=error)

    def _open_ports(self) -> None:
        """Listen for the apps whose databases are elsewhere."""
        wanted = {
            key
            for key, one in self._known.items()
            if one.machine != self._members.me and is_on_loopback(one.login)
        }
        for key in self._ports.keys() - wanted:
            self._background.run("closing a port", self._ports.pop(key).close())
        for key in wanted - self._ports.keys():
            self._ports[key] = self._listen(key)
        names = {"/".join(key) for key in wanted}
        self._save({name: port for name, port in self._record.ports.items() if name in names})

    def _listen(self, key: Key) -> DatabaseTunnelPort:
        port = self._port(key)
        try:
            return self._listen_on(port, key)
        except CannotListenError:  # another program has taken it while ood was stopped
            name = "/".join(key)
            self._save({one: kept for one, kept in self._record.ports.items() if one != name})
            self.log.warn(
                "port {port} is taken, so the database of {app} now uses another port: ood "
                "restart {typed}",
                port=port,
                app=key[0],
                typed=quote(key[0]),
            )
            return self._listen_on(self._port(key), key)

    def _listen_on(self, port: int, key: Key) -> DatabaseTunnelPort:
        return DatabaseTunnelPort(
            self._reactor,
            port,
            users=lambda: self._users(key[0]),
            reach=lambda: self._connect_remote(key),
        )

    def _users(self, app: str) -> Collection[int]:
        settings = self._store.document.apps.get(app)
        with suppress(OodError):
            return () if settings is None else (find_account(settings.user, settings.group).uid,)
        return ()

    async def _connect_remote(self, key: Key) -> RelayEnd:
        """Connect to a database on another machine."""
        machine, path = self._known[key].machine, f"/cluster/{TOPIC}/{'/'.join(key)}"
        try:
            side: RelayEnd = await self._members.upgrade(machine, path)
        except OodError as error:
            if key not in self._errors:
                self._errors[key] = error.message
                self._background.run("trying a database", self._diagnose(key, machine, path))
            raise
        self._errors.pop(key, None)
        return side

    async def _diagnose(self, key: Key, machine: str, path: str) -> None:
        """Keep diagnosing an unreachable database until it is reachable again."""
        while key in self._errors:
            try:
                await self._members.ask(machine, "GET", path)
            except OodError as error:
                self._errors[key] = error.message
                await deferLater(self._clock, RETRY_SECONDS)
            else:
                self._errors.pop(key, None)

    def problems(self) -> Iterator[Finding | Consequence]:
        """Yield the apps' database problems, including databases missing from backups."""
        for key, one in sorted(self._known.items()):
            app, machine = self._store.document.apps.get(key[0]), one.machine
            if app is None or key[0] in self._moving:
                continue
            title, here = (
                self._databases.engine(key[1]).title,
                self._runs_on(app, self._members.me),
            )
            if machine == self._members.me:
                if not (here or self._databases.has_standby(key[0])):
                    home = min(app.machines, default=machine)
                    yield Finding(
                        kind="cluster",
                        code="database_not_backed_up",
                        subject="/".join(key),
                        cause=f"backups don't include the {title} database of {key[0]}, which "
                        "doesn't run here",
                        remedies=(Remedy("to bring them together", move_command(key[0], home)),),
                    )
            elif here and (why := self._error(key, machine)):
                restore = Remedy("to restore it", restore_databases_command(key[0], machine))
                fault = Finding(
                    kind="cluster",
                    code="database_unreachable",
                    subject="/".join(key),
                    cause=f"{key[0]} can't reach its {title} database on {machine}: {why}",
                    remedies=() if machine in self._members.machines else (restore,),
                )
                yield fault if self._alerts_here(app, machine) else Consequence(fault, key[:1])

    def _alerts_here(self, app: Any, machine: str) -> bool:
        """Whether an app's unreachable database on ``machine`` needs an alert from this member."""
        members = self._members
        if not self._shared.quorum:
            return False
        if machine in members.machines:
            return machine in members.answering
        running = (name for name in members.answering if self._runs_on(app, name))
        return min(running, default=members.me) == members.me

    def _runs_on(self, app: Any, machine: str) -> bool:
        found = self._members.machines.get(machine)
        return found is not None and runs_on(app, found)

    def _error(self, key: Key, machine: str) -> str:
        if machine not in self._members.machines:
            return f"{machine} has left the cluster"
        if self._shared.quorum and machine not in self._members.answering:
            return f"{machine} doesn't respond"
        return self._errors.get(key, "")

    # -- for the other machines

    async def forward(self, request: WebRequest, app: str, engine: str) -> bytes | None:
        """Connect another machine with a database; without an upgrade, only test the connection."""
        login = next((one for one in self._databases.of(app) if one.engine == engine), None)
        if login is None:
            raise NotFoundError(f"{app} has no database in {engine} on {self._members.me}")
        if self._standing.state in {MemberState.WAITING, MemberState.REMOVED}:
            raise UnavailableError(f"{self._members.me} has had no quorum since it started")
        if len(self._forwarded) >= FORWARDED_MAX:
            raise UnavailableError(f"{self._members.me} already has {FORWARDED_MAX} connections")
        endpoint = HostnameEndpoint(self._reactor, login.host, login.port, timeout=CONNECT_SECONDS)
        title = self._databases.engine(engine).title
        database = PausedRelayEnd(self._forwarded)
        try:
            await endpoint.connect(Factory.forProtocol(lambda: database))
        except ConnectError:
            raise UnavailableError(f"{title} doesn't run there") from None
        if request.channel is None:  # the other machine has disconnected
            database.abort()
        elif request.getHeader("upgrade") is None:
            database.abort()
            return json_response(request, 200, {})
        else:
            side = RelayEnd()
            accept_upgrade(request.channel.transport, side)
            side.join(database)
        return None


def _key(name: str) -> Key:
    app, _, engine = name.rpartition("/")
    return app, engine


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    """Make apps' databases reachable from all machines of the cluster."""
    databases = SharedDatabases(cluster, deps)
    deps.databases.others = databases
    cluster.problem_sources.append(databases.problems)
    routes: list[tuple[Route, Handler]] = [
        (Route("GET", "/settled"), databases.is_settled),
        (Route("GET", "/{app}/{engine}"), databases.forward),
    ]
    cluster.routes.mount(TOPIC, Router(routes))
    databases.setServiceParent(deps.service)  # type: ignore[no-untyped-call]

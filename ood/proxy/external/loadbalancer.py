"""An app with external servers: which ones work, and which gets the next request."""

from __future__ import annotations

import socket
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from shlex import quote
from typing import TYPE_CHECKING, Any

import msgspec
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from zope.interface import implementer

from ood.common.background import Background
from ood.common.waiting import Waiters, WaitingRequests
from ood.errors import UnavailableError, WorkerError
from ood.interfaces import Backend, BackendConnection, IBackends, Refused
from ood.model.document import App
from ood.model.status import AppStatus
from ood.model.upstreamtls import Tls
from ood.proxy.core import balance
from ood.proxy.core.health import BackendHealth
from ood.proxy.external.backend import ExternalBackend
from ood.proxy.external.checks import CheckError, check
from ood.proxy.opener import Opener
from ood.proxy.resolver import look_up

if TYPE_CHECKING:
    from ood.proxy.tls.upstream import UpstreamTls

LOOK_UP_SECONDS = 30.0
"""Interval of name resolution, as recommended by most cloud providers."""
UNKNOWN_SECONDS = 5.0
"""How long a request waits for the first look-up of a name."""


@dataclass
class SharedHealth:
    """Health of servers, shared by this machine's edges.

    :ivar checks: whether this edge checks them; one does it for all.
    :ivar tell: ``tell(app, address, health)`` notifies the other edges.
    """

    checks: bool = True
    tell: Callable[[str, str, BackendHealth], None] = lambda _app, _address, _health: None


@implementer(IBackends)
class LoadBalancer:
    """The servers of one app of type proxy.

    :ivar app: its settings.
    :ivar clock: for durations.
    :ivar opener: connects to unix sockets that this process may not open.
    :param reactor: for checks and look-ups.
    :param remark: writes to the app's log that a server goes or comes back.
    :param lost: writes single requests to that log.
    :param chance: returns a random number from 0 to 1.
    :param secret: makes the marks that identify returning requests.
    :param upstream_tls: returns how to speak TLS to a server.
    :param shared: health of the same servers, as the other edges know it.
    """

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        name: str,
        app: App,
        *,
        remark: Callable[[str], None],
        lost: Callable[[str], None],
        chance: Callable[[], float],
        secret: bytes,
        upstream_tls: Callable[[Tls], UpstreamTls],
        opener: Opener | None = None,
        shared: SharedHealth | None = None,
    ) -> None:
        self._shared = shared or SharedHealth()
        self.opener = opener
        self.clock = clock
        self.name = name
        self.secret = secret
        self.app = app
        self._reactor = reactor
        self._remark = remark
        self._tell_lost = lost
        self._chance = chance
        self._upstream_tls = upstream_tls
        self._background = Background()
        self._servers: dict[str, ExternalBackend] = {}
        self._timers: dict[ExternalBackend, IDelayedCall] = {}
        self._settling = Waiters()
        self._waiting = WaitingRequests(clock, UNKNOWN_SECONDS, self._unavailable)
        self._begun = False

    def converge(self, app: App) -> None:
        if self._begun and app == self.app:
            return
        self._begun = True
        before, self.app = self.app, app
        wanted = {one.address: one for one in app.upstreams} if app.running else {}
        for address in [one for one in self._servers if one not in wanted]:
            self._forget(self._servers.pop(address))
        for instance, (address, server) in enumerate(wanted.items()):
            present = self._servers.get(address)
            if present is not None and present.server.tls() != server.tls():
                self._forget(present)  # with its connections, which relied on other certificates
                present = None
            if present is None:
                tls = server.tls()
                upstream_tls = None if tls is None else self._upstream_tls(tls)
                present = self._servers[address] = ExternalBackend(
                    self, instance, server, upstream_tls
                )
                self._begin(present)
            elif before.health_interval != app.health_interval:
                self._check_soon(present, unchecked=not before.health_interval)
            present.configured(instance, server)
            present.look()
        self._servers = {address: self._servers[address] for address in wanted}
        self._tell()

    def stop(self) -> Deferred[None]:
        """Forget all servers; fire when no check is under way."""
        self.app = msgspec.structs.replace(self.app, running=False)
        for server in self._servers.values():
            self._forget(server)
        self._servers.clear()
        self._tell()
        return self._background.stop()

    def _forget(self, server: ExternalBackend) -> None:
        server.stop()
        timer = self._timers.pop(server, None)
        if timer is not None and timer.active():
            timer.cancel()

    # Checks and look-ups.

    def _begin(self, server: ExternalBackend) -> None:
        if not server.addresses:
            self._background.run("looking a name up", self._look_up(server))
        elif self.app.health_interval:
            self._background.run("checking an upstream", self._check(server))
        else:
            server.health = replace(server.health, checked=None)
            server.checked(None)

    def _here(self, server: ExternalBackend) -> bool:
        return self._servers.get(server.server.address) is server

    async def _look_up(self, server: ExternalBackend) -> None:
        first = not server.addresses
        server.resolved(await look_up(self._reactor, server.where))
        if not self._here(server):
            return
        if server.addresses and first:
            self._begin(server)
        self._background.run("waiting", self._look_up_later(server))

    async def _look_up_later(self, server: ExternalBackend) -> None:
        waiting: Deferred[None] = Deferred()
        timer = self.clock.callLater(LOOK_UP_SECONDS, waiting.callback, None)
        try:
            await waiting
        finally:
            if timer.active():
                timer.cancel()
        if self._here(server):
            await self._look_up(server)

    async def _check(self, server: ExternalBackend) -> None:
        if not self._shared.checks:
            self._check_later(server, 1.0)  # in case the edge that does it has exited by then
            return
        app = self.app
        host = server.server.host or app.hosts(self.name)[0].replace("*.", "")
        ask = host, app.health_path
        asked = (ask[0], ask[1]) if ask[1] is not None and not server.http2 else None
        seconds = app.health_timeout / 1000
        first, failure = server.health.checked is None, None
        try:
            await check(self._reactor, self.clock, server, asked, seconds)
        except CheckError as error:
            failure = str(error)
        if self._here(server):
            server.checked(failure)
            self._check_later(server, self._chance() if first else 1.0)

    def _check_later(self, server: ExternalBackend, share: float) -> None:
        """Check again after a share of the interval, so that not all servers are checked at
        once.
        """
        if self.app.health_interval:
            seconds = self.app.health_interval / 1000 * share
            self._timers[server] = self.clock.callLater(seconds, self._check_now, server)

    def _check_soon(self, server: ExternalBackend, *, unchecked: bool) -> None:
        """Start over with a new interval."""
        timer = self._timers.pop(server, None)
        if timer is not None:
            timer.cancel()
        if timer is not None or (unchecked and server.addresses):
            self._begin(server)

    def _check_now(self, server: ExternalBackend) -> None:
        self._timers.pop(server, None)
        self._background.run("checking an upstream", self._check(server))

    def changed(self, server: ExternalBackend) -> None:
        """The state of a server has changed; log it if its availability has."""
        where, why = server.server.address, server.health.reason
        if server.accepting and server.missed:
            server.missed = False
            self._remark(f"upstream {where} gets requests again")
        elif not server.accepting and why and not server.missed:
            server.missed = True
            self._remark(f"upstream {where} gets no requests: {why}")
        self._tell()

    def found(self, server: ExternalBackend) -> None:
        self._shared.tell(self.name, server.server.address, server.health)

    def learn(self, address: str, health: BackendHealth) -> None:
        """Apply another edge's result of a health check."""
        if address in self._servers:
            self._servers[address].learn(health)

    def lost(self, server: ExternalBackend, why: str) -> None:
        """Log why clients see a 502 although the server works."""
        self._tell_lost(f"upstream {server.server.address} lost a request: {why}")

    # Called by the proxy.

    def hand_off(self, sock: socket.socket, refused: Refused, key: bytes | None = None) -> bool:  # noqa: ARG002
        """Take nothing: a socket can't leave this machine."""
        return False

    def takes_sockets(self) -> bool:
        """Take nothing: a socket can't leave this machine."""
        return False

    def workers(self) -> Sequence[Backend]:
        """Return the servers that can take a request."""
        return self._candidates(())

    def _candidates(self, tried: Collection[Backend]) -> list[ExternalBackend]:
        """Return the servers for the next request: backups only if no others are available.

        If all were taken out because of failed requests, and none by its checks, the requests may
        be the cause: all servers are tried again rather than none.
        """
        there = [one for one in self._servers.values() if one.addresses]
        left = [one for one in there if one not in tried] or there
        ready = [one for one in left if one.accepting]
        if not ready:
            ready = [one for one in left if one.health.checked is not False]
        return [one for one in ready if not one.server.backup] or ready

    def choose(self, tried: Collection[Backend]) -> ExternalBackend | None:
        """Return the server that gets the next request."""
        ready = self._candidates(tried)
        if len(ready) < 2:
            return ready[0] if ready else None
        if self.app.balance == "roundRobin":
            return balance.round_robin(ready)
        if self.app.balance == "random":
            return balance.of_two(ready, self._chance(), self._chance())
        return balance.least_busy(ready)

    def connect(self, worker: Backend | None = None) -> BackendConnection | None:
        server = worker if isinstance(worker, ExternalBackend) else self.choose(())
        return None if server is None else server.connect()

    def when_available(self) -> Deferred[None]:
        if self._candidates(()):
            return succeed(None)
        return self._waiting.wait() if self._unknown() else fail(self._unavailable())

    def _unavailable(self) -> UnavailableError:
        if not self.app.running:
            hint = f"start it: ood start {quote(self.name)}"
            return UnavailableError(f"{self.name} is stopped", hint, 0)
        return UnavailableError(
            f"none of the servers of {self.name} responds", f"see: ood status {quote(self.name)}"
        )

    # Called by the controller.

    def _unknown(self) -> bool:
        return any(one.state == "launching" for one in self._servers.values())

    @property
    def state(self) -> str:
        """Whether it answers, for people."""
        if not self.app.running:
            return "stopped"
        states = {one.state for one in self._servers.values()}
        return next(one for one in ("online", "launching", "errored") if one in states)

    def when_settled(self) -> Deferred[None]:
        """Fire when each server was checked, or it is stopped; fail when no server answers."""
        waiter = self._settling.wait()
        self._tell()
        return waiter

    def _tell(self) -> None:
        """Release or refuse waiting requests, if the outcome is known."""
        if self._candidates(()):
            self._waiting.release()
        elif not self._unknown():
            self._waiting.refuse()
        if not len(self._settling) or self._unknown():
            return
        if self.state == "errored":
            self._settling.fail(self._error())
        else:
            self._settling.release()

    def _error(self) -> WorkerError:
        message = "; ".join(self.troubles()) or "it has no upstreams"
        return WorkerError(f"{self.name}: {message}", f"ood status {quote(self.name)}")

    def troubles(self) -> tuple[str, ...]:
        """Return the problems of servers, for people."""
        found = []
        for server in self._servers.values():
            where = server.server.address
            if server.state == "errored":
                found.append(f"upstream {where} gets no requests: {server.health.reason}")
            elif server.loops:
                found.append(f"upstream {where} leads back to {self.name}")
        return tuple(found)

    def status(self) -> AppStatus:
        return AppStatus(
            name=self.name,
            type=self.app.type,
            state=self.state,
            running=self.app.running,
            wanted=0,
            port=self.app.port,
            user="",
            trouble=self.troubles(),
            upstreams=tuple(one.status() for one in self._servers.values()),
        )

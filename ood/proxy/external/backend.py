"""One server of an app that ood does not run."""

from __future__ import annotations

import math
import socket
from dataclasses import replace
from typing import TYPE_CHECKING

from twisted.internet.interfaces import IDelayedCall

from ood.common.clock import Throttle
from ood.common.handshake import Handshake
from ood.interfaces import Backend, BackendConnection
from ood.model.status import UpstreamStatus
from ood.proxy.core.forward import loop_mark
from ood.proxy.core.health import BackendHealth
from ood.proxy.resolver import Address, begin, known

if TYPE_CHECKING:
    from ood.model import upstreams
    from ood.proxy.external.loadbalancer import LoadBalancer
    from ood.proxy.tls.upstream import UpstreamTls

LOST_SECONDS = 10.0
"""The log reports a server's lost requests no more often: of many, one shows the reason."""
LOOP_SHOWN_SECONDS = 60.0
"""Time for which the status reports that requests returned from a server."""


class ExternalBackend(Backend):
    """An external server, as the proxy sees it.

    :param upstream_tls: how to speak TLS to it; None without TLS.
    :ivar server: as configured.
    :ivar weight: its share of the requests.
    :ivar where: its address, or its name.
    :ivar addresses: where to connect to; none while its name is not resolved.
    :ivar requests: requests that it began to answer.
    :ivar failures: requests that it lost, and failed connections.
    :ivar missed: whether the log contains that it gets no requests.
    """

    def __init__(
        self,
        owner: LoadBalancer,
        instance: int,
        server: upstreams.Upstream,
        upstream_tls: UpstreamTls | None = None,
    ) -> None:
        super().__init__(owner.name, instance, accepting=False)
        self._owner = owner
        self._upstream_tls = upstream_tls
        self._next = 0
        self._timer: IDelayedCall | None = None
        self.where = server.place()
        self.http2 = self.where.http2 or None
        self.configured(instance, server)
        self.addresses: tuple[Address, ...] = known(self.where)
        self.health = BackendHealth()
        self.requests = 0
        self.failures = 0
        self.missed = False
        self.loop_mark = loop_mark(owner.secret, owner.name, server.address)
        self._looped = -math.inf
        self._told = Throttle(owner.clock, LOST_SECONDS)

    @property
    def remote(self) -> bool:
        return True

    @property
    def place(self) -> bytes:
        """Distinguishes it from the app's other servers."""
        return self.server.address.encode()

    @property
    def state(self) -> str:
        """Whether it works, for people."""
        if self.health.checked is None and not self.health.lost:
            return "launching"
        well = self.health.usable(self._owner.clock.seconds())
        return "online" if self.addresses and well else "errored"

    def configured(self, instance: int, server: upstreams.Upstream) -> None:
        self.instance, self.server, self.weight = instance, server, server.weight
        self.host = server.host.encode("ascii")

    # Called by the proxy.

    def answered(self) -> None:
        self.requests += 1
        if self.health.lost:
            self._become(self.health.after_answer())

    def failed(self, why: str) -> None:
        """It could not be reached, or a request to it was lost."""
        self.failures += 1
        app, now = self._owner.app, self._owner.clock.seconds()
        seconds = app.fail_timeout / 1000
        self._become(self.health.after_failure(why, now, app.max_fails, seconds))
        if self.accepting and self._told.allows():  # else the log contains the reason
            self._owner.lost(self, why)

    def lost(self, why: str) -> None:
        """Count and log a lost request; the server stays in use."""
        self.failures += 1
        if self._told.allows():
            self._owner.lost(self, why)

    def looped(self) -> None:
        """A request came back.  A client may pretend that, so the server stays in use."""
        self._looped = self._owner.clock.seconds()
        self.lost(f"it leads back to {self.app}")

    def refuses_chunks(self) -> None:
        if not self.needs_length:
            self._become(replace(self.health, needs_length=True))

    @property
    def loops(self) -> bool:
        """Requests came back recently."""
        return self._owner.clock.seconds() - self._looped < LOOP_SHOWN_SECONDS

    def connect(self) -> BackendConnection | None:
        """Open a connection; return None, and count a failure, if that fails at once."""
        if not self.addresses:
            return None
        try:
            sock = self.begin()
        except OSError as error:
            self.failed(f"it can't be reached: {error.strerror}")
            self._next += 1
            return None
        return BackendConnection(sock=sock, worker=self, pipe=False, handshake=self.handshake())

    def begin(self) -> socket.socket:
        """Return a socket that connects to it, or has connected.

        :raises OSError: the attempt failed at once.
        """
        return begin(self.addresses[self._next % len(self.addresses)], self._owner.opener)

    def handshake(self) -> Handshake | None:
        return None if self._upstream_tls is None else self._upstream_tls.handshake()

    # Called with results of checks and name resolution.

    def checked(self, failure: str | None) -> None:
        if failure is not None:
            self._next += 1  # the next one goes to another address of the name
        self._become(self.health.after_check(failure, self._owner.app.max_fails))

    def learn(self, health: BackendHealth) -> None:
        self.health = health
        self.look()

    def _become(self, health: BackendHealth) -> None:
        """Update the health; notify other edges if the server's availability changes."""
        before, self.health = self.health, health
        if _shared(before) != _shared(health):
            self._owner.found(self)
        self.look()

    def resolved(self, addresses: tuple[Address, ...]) -> None:
        """Take the addresses of its name; if the look-up failed, the last good ones hold."""
        if addresses and not self.addresses:
            self.health = BackendHealth()
        if addresses:
            self.addresses = addresses
        elif not self.addresses:
            self.checked(f"its name {self.where.host} can't be resolved")
        self.look()

    # Derived state.

    def look(self) -> None:
        """Decide whether it gets requests now, and when to check again."""
        now = self._owner.clock.seconds()
        self.accepting = self._usable(now)
        self.needs_length = self.health.needs_length
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self.health.out_until > now:
            seconds = self.health.out_until - now
            self._timer = self._owner.clock.callLater(seconds, self._again)
        self._owner.changed(self)

    def _again(self) -> None:
        self._timer = None
        self.look()

    def _usable(self, now: float) -> bool:
        return bool(self.addresses) and self._owner.app.running and self.health.usable(now)

    def stop(self) -> None:
        self.accepting = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def status(self) -> UpstreamStatus:
        """Return its state, for people."""
        return UpstreamStatus(
            address=self.server.address,
            state=self.state,
            weight=self.weight,
            backup=self.server.backup,
            busy=self.busy,
            requests=self.requests,
            failures=self.failures,
            reason=self.health.reason,
        )


def _shared(health: BackendHealth) -> tuple[bool | None, float, bool]:
    """Return the state for other edges."""
    return health.checked, health.out_until, health.needs_length

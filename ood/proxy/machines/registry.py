"""Selects the machine for a request that can't be served here."""

from __future__ import annotations

import socket
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import NamedTuple

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from ood.common.handshake import Handshake
from ood.interfaces import Backend, BackendConnection, IBackends
from ood.net.connect import connecting_socket
from ood.proxy.core import balance, cookie
from ood.proxy.core.balance import pick_by_hash
from ood.proxy.core.forward import client_key
from ood.proxy.ipc.state import MachineState

VANISHED_SECONDS = 10.0
"""Time for which a machine that doesn't respond is avoided; if it is gone, the cluster knows by
then.
"""
REFUSED_SECONDS = 2.0
"""Time for which a machine that refuses connections is avoided: its ood may just be restarting."""
DECLINED_SECONDS = 0.5
"""Time for which a machine that declined a request is avoided for that app: its workers have
just gone.
"""


class MachineBackend(Backend):
    """Another cluster member, acting as a backend for one app's requests.

    :ivar machine: the same for all apps.
    :ivar until: monotonic time until which it is avoided for this app.
    """

    def __init__(self, machine: RemoteMachine, app: str) -> None:
        super().__init__(app, -1, http2=False, elsewhere=True, remote=True)
        self.machine = machine
        self.until = 0.0

    @property
    def place(self) -> bytes:
        return self.machine.name.encode()

    def connect(self) -> BackendConnection | None:
        """Start a connection; return None if that fails at once."""
        machine, state = self.machine, self.machine.state
        family = socket.AF_INET6 if ":" in state.address else socket.AF_INET
        try:
            sock = connecting_socket(family, (state.address, state.port))
        except OSError:
            self.refused()
            return None
        handshake = machine.registry.handshakes(machine.name)
        return BackendConnection(sock=sock, worker=self, pipe=False, handshake=handshake)

    def vanished(self) -> None:
        """Record that the machine is not responding."""
        self.machine.until = self.machine.clock.seconds() + VANISHED_SECONDS

    def refused(self) -> None:
        self.machine.until = self.machine.clock.seconds() + REFUSED_SECONDS

    def declined(self, why: str) -> None:  # noqa: ARG002 - it is always the same
        """Record that the machine has no worker for the app now."""
        self.until = self.machine.clock.seconds() + DECLINED_SECONDS


class RemoteMachine:
    """Another cluster member, to which the proxy can forward requests.

    :ivar state: its last reported state.
    :ivar until: monotonic time until which it is avoided for all apps.
    """

    def __init__(
        self, name: str, clock: IReactorTime, state: MachineState, registry: RemoteMachines
    ) -> None:
        self.name = name
        self.clock = clock
        self.registry = registry
        self._backends: dict[str, MachineBackend] = {}
        self._slots: dict[str, frozenset[bytes]] = {}
        self.state = state
        self.until = 0.0

    def update(self, state: MachineState) -> None:
        if state != self.state:
            self.state = state
            self.until = 0.0
            self._slots.clear()

    def backend(self, app: str) -> MachineBackend:
        found = self._backends.get(app)
        if found is None:
            found = self._backends[app] = MachineBackend(self, app)
        found.weight = self.state.apps.get(app, 1)
        return found

    def has_slot(self, app: str, wanted: bytes) -> bool:
        """Whether a cookie names one of its workers, or the predecessor of one."""
        slots = self._slots.get(app)
        if slots is None:
            count = self.state.apps.get(app, 0)
            slots = self._slots[app] = cookie.slot_hashes(self.state.secret, app, count)
        return cookie.slot_of(wanted) in slots


class RemoteMachines:
    """Tracks the other cluster members, and chooses the one to forward a request to.

    :ivar handshakes: returns the handshake for a new connection to a machine.
    """

    def __init__(self, clock: IReactorTime, handshakes: Callable[[str], Handshake]) -> None:
        self._clock = clock
        self.handshakes = handshakes
        self._me = b""
        self._here: MachineState | None = None
        self._others: dict[str, RemoteMachine] = {}
        self._waiting: dict[Deferred[None], str] = {}
        self._timer: IDelayedCall | None = None

    def update(self, me: str, machines: Mapping[str, MachineState]) -> None:
        """Update the machines of the cluster; ``me`` is this one."""
        self._me, self._here = me.encode(), machines.get(me)
        for name in self._others.keys() - machines.keys():
            del self._others[name]
        for name, state in machines.items():
            if name in self._others:
                self._others[name].update(state)
            elif name != me:
                self._others[name] = RemoteMachine(name, self._clock, state, self)
        self._resume_waiting()

    # -- choosing a worker

    def _ready(self, app: str, tried: Collection[Backend] = ()) -> Iterator[MachineBackend]:
        now = self._clock.seconds()
        for machine in self._others.values():
            if app in machine.state.apps and machine.until <= now:
                backend = machine.backend(app)
                if backend.until <= now and backend not in tried:
                    yield backend

    def can_serve(self, app: str) -> bool:
        """Whether another machine serves ``app``."""
        return any(True for _ in self._ready(app))

    def choose(self, app: str, tried: Collection[Backend]) -> MachineBackend | None:
        """Return the machine with the fewest requests from here per worker, or None."""
        ready = [*self._ready(app, tried)]
        return balance.least_busy(ready) if ready else None

    def by_cookie(
        self, app: str, wanted: bytes, tried: Collection[Backend]
    ) -> MachineBackend | None:
        """Return the machine that runs the worker named in a cookie."""
        for backend in self._ready(app, tried):
            if backend.machine.has_slot(app, wanted):
                return backend
        return None

    def by_address(
        self, app: str, address: str, tried: Collection[Backend] = ()
    ) -> MachineBackend | None:
        """Return the machine for a client's address; None if it is this one."""
        ready: list[MachineBackend | LocalMachine] = [*self._ready(app, tried)]
        if ready and self._here is not None and app in self._here.apps:
            ready.append(LocalMachine(self._me, self._here.apps[app]))
        found = pick_by_hash(ready, client_key(address)) if ready else None
        return found if isinstance(found, MachineBackend) else None

    # -- waiting requests

    def when_available(self, app: str, here: IBackends) -> Deferred[None]:
        """Fire when a worker is available here or elsewhere; fail as ``here`` does."""
        if self.can_serve(app):
            return succeed(None)
        waiting = here.when_available()
        if not waiting.called:
            self._waiting[waiting] = app
            self._schedule_check()

        def finished(result: object) -> object:
            self._waiting.pop(waiting, None)
            if self._timer is not None and not self._waiting:
                self._timer.cancel()
                self._timer = None
            gone = isinstance(result, Failure) and isinstance(result.value, CancelledError)
            return None if gone else result

        return waiting.addBoth(finished)

    def _schedule_check(self) -> None:
        """Schedule another check, because the end of a pause isn't reported."""
        if self._timer is None and self._waiting:
            self._timer = self._clock.callLater(DECLINED_SECONDS, self._check_again)

    def _check_again(self) -> None:
        self._timer = None
        self._resume_waiting()
        self._schedule_check()

    def _resume_waiting(self) -> None:
        """Resume waiting requests whose app now has a machine."""
        for waiting, app in [*self._waiting.items()]:
            if waiting in self._waiting and self.can_serve(app):
                waiting.cancel()


class LocalMachine(NamedTuple):
    """Stands for this machine when hashing a client's address over the machines."""

    place: bytes
    weight: int

"""An edge's worker pool, synchronized with the process monitor as in the service."""

from __future__ import annotations

import os
import socket
from collections.abc import Callable
from typing import Any

from twisted.internet.interfaces import IReactorTime

from ood.model.document import App
from ood.procmon.endpoints.pool import EndpointPool
from ood.proxy.ipc import messages as m
from ood.proxy.ipc.state import Update
from ood.proxy.ipc.workers import WorkerPools
from ood.proxysupervisor.sync import ProxyStateSync
from ood.proxysupervisor.workers import WorkerSync


class ProxyPool:
    """An edge reduced to its worker pool."""

    number = 1

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        endpoints: Callable[[str], EndpointPool | None],
        *apps: str,
        wake: Callable[[str], None] = lambda _: None,
    ) -> None:
        sync = ProxyStateSync(lambda: [self])
        sync.state.sites = {app: App() for app in apps}
        self._sync = WorkerSync(reactor, clock, endpoints, sync)
        self.wake = wake
        self._pools = WorkerPools(reactor, clock, self._tell, dict)
        self._pools.keep(set(apps))
        self.backends = self._pools.backends
        self.worker = self._pools.worker

    def send(self, message: m.ToProxy, descriptor: int = -1) -> None:
        assert isinstance(message, Update)
        self._pools.update(message)
        for number in message.changed.workers if descriptor >= 0 else ():
            self._pools.open(number, socket.socket(fileno=os.dup(descriptor)))

    def workers_changed(self, app: str) -> None:
        """Update the pool immediately."""
        self._sync.changed(app)
        self._sync.send()

    def _tell(self, message: Any) -> None:
        if isinstance(message, m.Wake):
            self.wake(message.app)
            return
        self._sync.record(self.number, message)

    def close(self) -> None:
        self._sync.stop()
        for worker in list(self._pools._workers.values()):
            worker.leave()

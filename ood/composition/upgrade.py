"""Replaces the running service with the installed version of ood."""

from __future__ import annotations

import os
import signal
from collections.abc import Awaitable, Callable, Iterable

from twisted.application.service import IService
from twisted.internet.defer import DeferredList, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread
from twisted.logger import Logger

from ood.common.background import Background, deferred
from ood.common.home import StateDirectory
from ood.net.systemd import SystemdNotifier
from ood.procmon.fdstore.store import FdStore
from ood.procmon.monitor import ProcessMonitor
from ood.procmon.service_exec import check_foreground, check_new_version, exec_new_version
from ood.procmon.upgrade import UpgradeState
from ood.proxysupervisor.supervisor import ProxySupervisor
from ood.system.process import RootProcess

ANSWER_SECONDS = 0.2
"""Time allowed for responding to the client that requested the replacement."""


class InPlaceUpgrade:
    """Replaces the running service with the installed version while workers keep running.

    :param others: the subsystems that the next version restarts.
    :param last: called when they have stopped.
    :param retired: helpers of earlier versions, which run until their last proxy process has
        exited.
    """

    log = Logger(namespace="ood")

    def __init__(
        self,
        clock: IReactorTime,
        home: StateDirectory,
        systemd: SystemdNotifier,
        workers: ProcessMonitor,
        proxies: ProxySupervisor,
        *,
        store: FdStore,
        others: Iterable[IService],
        last: Iterable[Callable[[], Awaitable[None]]],
        retired: Iterable[RootProcess] = (),
    ) -> None:
        self._clock = clock
        self._home = home
        self._systemd = systemd
        self._workers = workers
        self._proxies = proxies
        self._store = store
        self._others = others
        self._last = last
        self._retired = retired
        self._background = Background()
        self._begun = False

    @deferred
    async def upgrade(self) -> None:
        """Check the installed version and schedule the replacement; return just before it.

        :raises UnavailableError: the new version doesn't start, or this one can't be replaced.
        """
        check_foreground()
        await deferToThread(check_new_version, str(self._home.path))
        if self._begun:
            return  # it was already requested
        self._begun = True
        self._background.run("upgrading ood", self._upgrade())

    async def _upgrade(self) -> None:
        await deferLater(self._clock, ANSWER_SECONDS)
        if self._store.is_stopping:
            return
        try:
            await self._hand_over()
        except Exception:  # stopped subsystems can't be started again
            self.log.failure("the new version can't take over; ood is stopping")
            signal.raise_signal(signal.SIGTERM)  # the service manager starts it again

    async def _hand_over(self) -> None:
        self.log.info("another version of ood is taking over; workers keep running")
        app_ports = self._proxies.app_ports.duplicate()
        self._proxies.retire()
        stops = [maybeDeferred(subsystem.stopService) for subsystem in self._others]
        await DeferredList(stops, consumeErrors=True)
        for stop in self._last:
            await stop()
        if self._store.is_stopping:
            return  # the next version wouldn't know that it has to stop
        store = self._store.fileno()
        retired = [one.pid for one in self._retired if one.pid is not None and not one.exited]
        inheritance = UpgradeState(
            self._workers.saved(),
            (*self._proxies.listening(), *app_ports),
            (*retired, self._store.pid),
            self._proxies.kept,
            store=store if store >= 0 else None,
            app_ports=app_ports,
            retired_usage=self._proxies.retired_usage.descriptors(),
            cpu_seconds=self._workers.recorded_cpu_seconds(),
        )
        exec_new_version(inheritance, {**os.environ, **self._systemd.environment()})

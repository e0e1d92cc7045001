"""Watches etcd's space alarm, which stops all changes until it is disarmed."""

from __future__ import annotations

from contextlib import suppress

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.cluster.etcd.client import EtcdClient
from ood.cluster.etcd.gateway import EtcdRefusedError
from ood.common.background import BackgroundService
from ood.errors import OodError, UnavailableError

NO_SPACE = "NOSPACE"
CHECK_SECONDS = 10.0
"""Interval between checks, each of which is one cheap request."""
REPAIR_SECONDS = 300.0
"""Least time between repairs: they pause each member, and don't help if the values don't fit."""


class SpaceWatcher(BackgroundService):
    """Watches for etcd's out-of-space alarm, and frees space if ood runs this etcd.

    :param repairs: whether ood runs this etcd, and so may drop its history to make room.
    :ivar problem: empty unless the alarm is on.
    """

    log = Logger()

    def __init__(self, client: EtcdClient, clock: IReactorTime, *, repairs: bool) -> None:
        super().__init__()
        self._client = client
        self._clock = clock
        self._repairs = repairs
        self._next_repair = clock.seconds()
        self.problem = ""

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._background.run("watching etcd's space", self._watch())

    async def _watch(self) -> None:
        while self.running:
            await deferLater(self._clock, CHECK_SECONDS)
            with suppress(OodError):  # an etcd that doesn't answer is reported elsewhere
                await self.check()

    async def check(self) -> None:
        """Look for the alarm, and disarm it if possible.

        :raises OodError: etcd doesn't answer.
        """
        status = await self._client.status()
        if not any(NO_SPACE in error for error in status.errors):
            self.problem = ""
            return
        remedy = "ood is freeing space" if self._repairs else "compact it, and disarm its alarm"
        self.problem = f"etcd's database is full, so nothing can be changed; {remedy}"
        if self._repairs and self._clock.seconds() >= self._next_repair:
            self._next_repair = self._clock.seconds() + REPAIR_SECONDS
            await self._repair(status.header.revision)

    async def _repair(self, revision: int) -> None:
        self.log.warn("etcd's database is full; dropping its history")
        with suppress(EtcdRefusedError):  # another machine has done it
            await self._client.compact(revision)
        for endpoint in self._client.endpoints:
            with suppress(UnavailableError):  # if it is full, it raises the alarm again
                await self._client.defragment(endpoint)
        for alarm in await self._client.alarms():
            if alarm.alarm == NO_SPACE:
                await self._client.alarms("DEACTIVATE", memberID=alarm.memberID, alarm=NO_SPACE)

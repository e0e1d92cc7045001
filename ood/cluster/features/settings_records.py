"""Shares the history of settings and the settings that were serving, as ``settings/APP``."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec
from twisted.internet.task import deferLater

from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.common.background import RETRY_SECONDS, BackgroundService
from ood.errors import StoreError, UnavailableError
from ood.model.settings_history import SettingsRecord
from ood.store.settings_records import RecordChange

KEYS = "settings/"


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    SharedSettingsRecords(cluster, deps).setServiceParent(deps.service)  # type: ignore[no-untyped-call]


class SharedSettingsRecords(BackgroundService):
    """Sends this member's changes to the cluster, whose records then replace the local ones."""

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        super().__init__()
        self._shared, self._clock, self._records = cluster.shared, deps.clock, deps.settings_records
        self._values: dict[str, bytes | None] = {}
        self._unsent: dict[str, list[RecordChange]] = {}
        self._records.share = self._share

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(self._shared.watch(KEYS, self._changed))

    def _changed(self, values: Mapping[str, bytes | None]) -> None:
        for key, value in values.items():
            self._values[name := key.removeprefix(KEYS)] = value
            if name not in self._unsent:
                self._records.accept(name, _decode(value))
        for name in self._records.names() - self._values.keys() - self._unsent.keys():
            self._share(name, lambda record: record)  # it is older than this server's membership
        self._send_soon()

    def _share(self, name: str, change: RecordChange) -> None:
        self._unsent.setdefault(name, []).append(change)
        self._send_soon()

    def _send_soon(self) -> None:
        if self._unsent and self.running and not len(self._background):
            self._background.run("sharing earlier settings", self._send_all())

    async def _send_all(self) -> None:
        await deferLater(self._clock, 0)  # the local record changes first
        while self._unsent:
            name = next(iter(self._unsent))
            try:
                await self._send(name)
            except UnavailableError:
                await deferLater(self._clock, RETRY_SECONDS)
            except StoreError:  # it is too large, and must not hold up the others
                del self._unsent[name]
                self._values.setdefault(name, None)
                raise

    async def _send(self, name: str) -> None:
        old = (await self._shared.read(KEYS + name)).get(KEYS + name)
        changes = self._unsent[name]
        count, record = len(changes), _decode(old) if old else self._records.of(name)
        for change in changes if old else ():
            record = change(record)
        new = None if record == SettingsRecord() else msgspec.json.encode(record)
        if await self._shared.swap(KEYS + name, old, new):
            del changes[:count]
        if not changes:
            del self._unsent[name]
            self._records.accept(name, _decode(self._values.get(name, new)))


def _decode(value: bytes | None) -> SettingsRecord:
    return msgspec.json.decode(value or b"{}", type=SettingsRecord)  # noqa: TID251 - a member's

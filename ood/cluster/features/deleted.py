"""Remembers where deleted apps have left their data, for a new app with the same name.

``deleted/APP`` has the app's last ``machines``, if it was a program that named any.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ood.cluster.features.dependencies import ClusterContext
from ood.common.background import BackgroundService

KEYS = "deleted/"


class DeletedApps(BackgroundService):
    """Remembers which machines still have the data of deleted apps."""

    def __init__(self, cluster: ClusterContext) -> None:
        super().__init__()
        self._members, self._shared = cluster.members, cluster.shared
        self._machines: dict[str, list[str]] = {}

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(self._shared.watch(KEYS, self._changed))

    def _changed(self, values: Mapping[str, bytes | None]) -> None:
        for key, value in values.items():
            if value:
                self._machines[key.removeprefix(KEYS)] = value.decode().split(",")
            else:
                self._machines.pop(key.removeprefix(KEYS), None)

    async def record(self, name: str, machines: Sequence[str]) -> None:
        """Record the machines on which a deleted app has left its data.

        :raises UnavailableError: there is no quorum.
        """
        await self._shared.put({KEYS + name: ",".join(machines).encode() or None})

    def machines(self, name: str) -> list[str]:
        """Return the members that may have a deleted app's data."""
        return [one for one in self._machines.get(name, ()) if one in self._members.machines]

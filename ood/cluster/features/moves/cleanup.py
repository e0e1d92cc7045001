"""Removes this machine's copy of an app's data once a move has made it unnecessary."""

from __future__ import annotations

import shutil

import msgspec
from twisted.internet.threads import deferToThread
from twisted.logger import Logger

from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.moves.records import LEFTOVERS, Leftover
from ood.common.paths import MOVES_DIRECTORY
from ood.deploy.releases.files import ReleaseFiles
from ood.errors import UnavailableError
from ood.snapshots.saved_app import release_record_paths
from ood.system.runner import Runner


class LeftoverCleaner:
    """Removes leftovers, but never data that is in use or may be the last copy.

    :ivar prefix: that of the keys of this machine's leftovers.
    """

    log = Logger()

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        self._cluster, self._members, self._deps = cluster, cluster.members, deps
        self.prefix = f"{LEFTOVERS}{cluster.members.me}/"

    def awaited(self, leftover: Leftover) -> list[str]:
        """Return the members with the other copy that don't respond."""
        away = self._members.machines.keys() - self._members.answering
        return sorted(away & {*leftover.keepers})

    async def clean(self, name: str) -> None:
        """Remove what a move of an app has left; the caller has the app's cluster lock.

        :raises OodError: it has to be tried again later.
        """
        key, deps = self.prefix + name, self._deps
        stored = (await self._cluster.shared.read(key)).get(key)
        if stored is None:
            return
        leftover = decode_leftover(stored)
        await self._cluster.catch_up()
        if self.is_void(name, leftover):
            self.log.warn("keeping the copy of {name} from its last move", name=name)
        elif away := self.awaited(leftover):
            raise UnavailableError(
                f"the copy of {name} from its last move is kept until {', '.join(away)} is back"
            )
        else:
            await self._remove(name, leftover)
        await deps.archives.forget_exports(name, keep_last=leftover.has_served)
        await deferToThread(shutil.rmtree, deps.home.path / MOVES_DIRECTORY / name, True)
        await self._cluster.shared.put({key: None})

    def is_void(self, name: str, leftover: Leftover) -> bool:
        """Whether so much has changed since the move that the data has to stay."""
        machines, app = self._members.machines, self._deps.store.document.apps.get(name)
        return (
            app is None
            or not machines.keys() >= {self._members.me, *leftover.keepers}
            or machines[self._members.me].joined != leftover.joined
            or (leftover.has_files and self._deps.controller.machines.runs_here(app))
        )

    async def _remove(self, name: str, leftover: Leftover) -> None:
        deps = self._deps
        if leftover.has_files:
            await deps.apps.find(name).settled()
        async with deps.archives.exclusive_access(name):
            for login in leftover.logins:
                await deps.databases.drop_replaced(name, login)
            if leftover.has_files:
                await deps.archives.empty_data_directory(name)
            if leftover.has_files and leftover.release:
                runner = Runner(deps.reactor, deps.clock)
                await ReleaseFiles(deps.home.apps).remove(runner, name, leftover.release)
                for path in release_record_paths(deps.home.apps, name, leftover.release).values():
                    path.unlink(missing_ok=True)


def decode_leftover(stored: bytes) -> Leftover:
    return msgspec.json.decode(stored, type=Leftover)  # noqa: TID251 - ood's own

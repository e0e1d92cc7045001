"""Passes an app's files from a worker that has exited to its successor.

A worker that keeps its data in memory writes until it has ended, and the next one reads only once.
"""

from __future__ import annotations

from ood.interfaces import IAppData, IStore
from ood.model.document import App


class WorkerFileHandover:
    """Passes the files that an exited worker wrote to the worker that replaces it."""

    def __init__(self, store: IStore, data: IAppData) -> None:
        self._store, self._data = store, data

    async def between_workers(self, name: str, ended: App, following: App, is_alone: bool) -> None:
        """Give the next worker the files as the last one has left them.

        :param is_alone: whether the app has no other workers, which would go on writing.
        :raises OodError: a disk failed.
        """
        current = self._store.document.apps.get(name)
        if self._data.has_other_owner(name, following):
            _ = await self._data.lend(name, following)
        if current is None or not is_alone or following.release in {None, ended.release}:
            return
        if following.release == current.release:
            await self._data.catch_up(name, current)
        else:
            await self._data.share_again(name, following, current)

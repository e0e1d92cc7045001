"""Keeps a member's file of users or tokens in step with the cluster's table.

Logins and commands use only the file, so they need no quorum.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Generic

import msgspec
from msgspec.structs import replace

from ood.cluster.features.accounts.merge import (
    A,
    AccountTable,
    SyncState,
    admit,
    limit_to,
    pull,
    push,
)
from ood.cluster.store.replicated import ISwappingStore
from ood.common.atomic import replace_file
from ood.common.paths import CLUSTER_DIRECTORY
from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.errors import UnavailableError
from ood.model.access.grants import grant_of
from ood.model.document import Document

KEYS = "accounts/"
JOINED_FILE = "joined-grants"
"""Lists the grants of the apps that this server brought; absent if it created the cluster."""
ATTEMPTS_MAX = 20
"""Attempts at a change. Each one that fails means that another member's has succeeded."""


def record_join(directory: Path, brought: Document, shared: Document) -> None:
    """Record the apps to which the accounts of a joining server keep their access.

    :param directory: the directory of the cluster's files.
    """

    def grants(document: Document) -> set[str]:
        return {grant for item in document.apps.items() if (grant := grant_of(*item))}

    replace_file(directory / JOINED_FILE, "\n".join(grants(brought) - grants(shared)).encode())


class AccountReplica(Generic[A]):
    """A member's copy of the cluster's users or tokens.

    :param file: the accounts' file in the state directory.
    :param read: returns this member's accounts.
    :param write: replaces them.
    """

    def __init__(
        self,
        shared: ISwappingStore,
        file: Path,
        kind: type[A],
        read: Callable[[], Mapping[str, A]],
        write: Callable[[Mapping[str, A]], None],
    ) -> None:
        directory = file.parent / CLUSTER_DIRECTORY
        self._shared, self._key = shared, KEYS + file.stem
        self._path = directory / f"synced-{file.name}"
        self._read: Callable[[], Mapping[str, A]] = read
        self._write: Callable[[Mapping[str, A]], None] = write
        self._table: Any = AccountTable[kind]  # type: ignore[valid-type]
        state: Any = SyncState[kind]  # type: ignore[valid-type]
        self.state: SyncState[A] = RecordFile(self._path, state, LIST_BYTES_MAX).record
        if self.state.base and not file.exists():  # a lost file removes nobody from the cluster
            self._save(SyncState(AccountTable({}, self.state.base.removed)))
        self._has_joined = (directory / JOINED_FILE).exists()
        if self._has_joined and self.state.base is None and read():
            write(limit_to(read(), (directory / JOINED_FILE).read_text("utf-8").split()))

    async def sync(self) -> None:
        """Exchange changes with the cluster. Calls must not overlap.

        :raises UnavailableError: there is no quorum.
        :raises OSError: a file can't be written.
        """
        for _ in range(ATTEMPTS_MAX):
            content = (await self._shared.read(self._key)).get(self._key)
            table: AccountTable[A] = msgspec.json.decode(content or b"{}", type=self._table)  # noqa: TID251 - ood's own record
            self._pull(table)
            new = push(self._read(), self.state.clashes, table)
            if new == table:
                return
            sent = {name: it for name, it in new.accounts.items() if it != table.accounts.get(name)}
            self._save(replace(self.state, sent=sent))
            if await self._shared.swap(self._key, content, msgspec.json.encode(new)):
                self._save(replace(self.state, base=new, sent={}))
                return
            self._save(replace(self.state, sent={}))
        raise UnavailableError("other members keep changing the users or tokens", "try again")

    def _pull(self, table: AccountTable[A]) -> None:
        local, state = self._read(), self.state
        if self._has_joined and state.base is None:
            local, state = admit(local, table), SyncState(AccountTable({}, table.removed))
        merged, state = pull(local, state, table)
        if merged != self._read():
            self._write(merged)
        self._save(state)

    def _save(self, state: SyncState[A]) -> None:
        if state != self.state:
            replace_file(self._path, msgspec.json.encode(state))
            self.state = state

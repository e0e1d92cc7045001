"""The cluster's records of moves.

``moves/APP`` describes a move in progress, and ``leftovers/MACHINE/APP`` what a machine has to
remove after one.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from ood.backups.core.move_protocol import Phase
from ood.backups.moves.holding import RunSettings
from ood.cluster.features.databases import KEYS as DATABASES
from ood.cluster.features.databases import MOVES, SharedDatabase
from ood.cluster.store.replicated import ISwappingStore
from ood.errors import ConflictError
from ood.model.logins import Login

TOPIC = "moves"
LEFTOVERS = "leftovers/"


class Move(msgspec.Struct, frozen=True, kw_only=True):
    """A move in progress.

    :ivar id: distinguishes it from other attempts.
    :ivar files_from: the machine whose files are moved; empty if none are.
    :ivar release: the release that contains these files.
    :ivar databases: the databases that are moved, where they were before.
    :ivar before: the settings to resume the app with; None until it is paused.
    :ivar has_files: whether the destination has begun to install the files.
    :ivar copies: the destination's new databases.
    :ivar is_switched: whether the cluster uses these databases.
    """

    id: str
    destination: str
    files_from: str = ""
    release: str | None = None
    databases: tuple[SharedDatabase, ...] = ()
    before: RunSettings | None = None
    has_files: bool = False
    copies: tuple[Login, ...] = ()
    is_switched: bool = False
    source_phase: Phase = Phase.SENDING
    destination_phase: Phase = Phase.RECEIVING

    @property
    def sources(self) -> list[str]:
        return sorted({self.files_from, *(found.machine for found in self.databases)} - {""})


class Leftover(msgspec.Struct, frozen=True, kw_only=True):
    """The data that a machine no longer needs after a move, besides the move's snapshots.

    :ivar joined: when the machine joined; if it has left and joined again, the data is its own.
    :ivar keepers: the machines with the copy that the app uses.
    :ivar has_served: whether the app has run on this data, so that its last snapshot stays.
    """

    joined: str
    keepers: tuple[str, ...] = ()
    has_files: bool = False
    release: str | None = None
    logins: tuple[Login, ...] = ()
    has_served: bool = False


def leftover_on(machine: str, joined: str, move: Move, *, has_moved: bool) -> Leftover:
    """Return what one of the machines of a finished move has to remove."""
    if has_moved == (machine == move.destination):
        return Leftover(joined=joined)
    originals = tuple(found.login for found in move.databases if found.machine == machine)
    return Leftover(
        joined=joined,
        keepers=(move.destination,) if has_moved else tuple(move.sources),
        has_files=machine == move.files_from if has_moved else move.has_files,
        release=move.release,
        logins=originals if has_moved else move.copies,
        has_served=has_moved,
    )


class MoveJournal:
    """Updates the record of a move, unless another member has changed it.

    A member that was frozen while the others undid its move therefore can't continue it.

    :param stored: the record as the cluster has it; None for a new move.
    """

    def __init__(
        self, shared: ISwappingStore, name: str, move: Move, stored: bytes | None = None
    ) -> None:
        self._shared, self._stored = shared, stored
        self.name, self.move = name, move

    @classmethod
    async def read(cls, shared: ISwappingStore, name: str) -> MoveJournal | None:
        stored = (await shared.read(MOVES + name)).get(MOVES + name)
        return None if stored is None else cls(shared, name, decode_move(stored), stored)

    async def change(self, *databases: SharedDatabase, **values: object) -> None:
        """Change the record, and in the same write make the app use ``databases``."""
        move = msgspec.structs.replace(self.move, **values)
        hosts = {f"{DATABASES}{self.name}/{found.login.engine}": found for found in databases}
        await self._write(msgspec.json.encode(move), hosts)
        self.move = move

    async def end(self, leftovers: Mapping[str, Leftover]) -> None:
        """Replace the record with the machines' leftovers."""
        keys = {f"{LEFTOVERS}{machine}/{self.name}": left for machine, left in leftovers.items()}
        await self._write(None, keys)

    async def _write(self, record: bytes | None, more: Mapping[str, msgspec.Struct]) -> None:
        key = MOVES + self.name
        values = {name: msgspec.json.encode(value) for name, value in more.items()}
        if not await self._shared.swap(key, self._stored, record, values):
            raise ConflictError(f"another server has ended the move of {self.name}", "try again")
        self._stored = record


def decode_move(stored: bytes) -> Move:
    return msgspec.json.decode(stored, type=Move)  # noqa: TID251 - ood's own

"""The records of this server's clusters that a recovery has superseded.

They are outside ``cluster/``, which each change of membership replaces.
"""

from __future__ import annotations

from collections.abc import Container

import msgspec

from ood.cluster.membership.identity import load_key
from ood.cluster.membership.recovery_proof import RecoveryProof
from ood.cluster.membership.roster import RosterEntry
from ood.cluster.membership.tls import KeyTls
from ood.common.atomic import replace_file
from ood.common.home import StateDirectory
from ood.common.paths import PASSIVE_FILE, SUPERSEDED_FILE
from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.errors import StartupError
from ood.model.cluster.members import Machine


class SupersededCluster(msgspec.Struct, frozen=True):
    """What this server needs to talk to the members of a superseded cluster.

    :ivar key: its private key in that cluster, as PEM.
    """

    proof: RecoveryProof
    key: bytes
    members: dict[str, RosterEntry]

    @property
    def pins(self) -> set[str]:
        return {entry.pin for entry in self.members.values()}

    def tls(self, pins: Container[str]) -> KeyTls:
        return KeyTls(load_key(self.key), lambda pin: pin in pins)

    def __repr__(self) -> str:
        return f"<superseded cluster of {', '.join(self.members)}>"


class PassiveRecord(msgspec.Struct, frozen=True):
    """The record of a server that is still a member of a superseded cluster.

    :ivar revision: that of its document.
    """

    machine: Machine
    cluster: SupersededCluster
    revision: int = 0


class _History(msgspec.Struct, frozen=True):
    clusters: tuple[SupersededCluster, ...] = ()


def read_superseded(home: StateDirectory) -> tuple[SupersededCluster, ...]:
    """Return the clusters that this server has left for their successors, oldest first."""
    return RecordFile(home.path / SUPERSEDED_FILE, _History, LIST_BYTES_MAX).record.clusters


def add_superseded(home: StateDirectory, cluster: SupersededCluster) -> None:
    others = (known for known in read_superseded(home) if known.key != cluster.key)
    replace_file(home.path / SUPERSEDED_FILE, msgspec.json.encode(_History((*others, cluster))))


def read_passive(home: StateDirectory) -> PassiveRecord | None:
    """Return why this server is passive; None if it isn't.

    :raises StartupError: the record is damaged.
    """
    path = home.path / PASSIVE_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=PassiveRecord)  # noqa: TID251 - ood's own
    except FileNotFoundError:
        return None
    except (OSError, msgspec.MsgspecError) as error:
        hint = "delete it while the recovered server is reachable, and start ood again"
        raise StartupError(f"can't read {path}: {error}", hint) from None


def write_passive(home: StateDirectory, record: PassiveRecord) -> None:
    replace_file(home.path / PASSIVE_FILE, msgspec.json.encode(record))


def end_passive(home: StateDirectory) -> None:
    (home.path / PASSIVE_FILE).unlink(missing_ok=True)

"""The record of a cluster that this machine left without a quorum.

It lets the survivors put their apps together again in a new cluster.
"""

from __future__ import annotations

import msgspec

from ood.cluster.address.floating import StoredAddress
from ood.cluster.membership.roster import RosterEntry
from ood.common.atomic import replace_file
from ood.common.home import StateDirectory
from ood.common.paths import FORMER_CLUSTER_FILE


class FormerCluster(msgspec.Struct, frozen=True):
    """The record of a cluster that this machine left without a quorum, kept to merge apps later.

    :ivar machine: this machine's name in that cluster.
    :ivar apps: the names of all apps of that cluster.
    :ivar elsewhere: those that ran only on other machines, and were stopped here.
    :ivar stopped: those that were stopped already.
    :ivar address: this machine's address in that cluster.
    :ivar key: its private key there, as PEM, with which it can prove a recovery.
    :ivar floating: the floating IPs.
    :ivar revision: that of the last document that this machine got.
    """

    machine: str = ""
    apps: frozenset[str] = frozenset()
    elsewhere: frozenset[str] = frozenset()
    stopped: frozenset[str] = frozenset()
    address: str = ""
    key: bytes = b""
    members: dict[str, RosterEntry] = {}
    floating: tuple[StoredAddress, ...] = ()
    revision: int = 0

    def __repr__(self) -> str:
        return f"<former cluster of {self.machine}>"


NO_FORMER = FormerCluster()


def read_former_cluster(home: StateDirectory) -> FormerCluster:
    """Load the record of the cluster that this machine left without a quorum; empty if none."""
    path = home.path / FORMER_CLUSTER_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=FormerCluster)  # noqa: TID251 - ood's own
    except (OSError, msgspec.MsgspecError):
        return NO_FORMER


def write_former_cluster(home: StateDirectory, former: FormerCluster) -> None:
    """Save the record of a cluster that this machine leaves without a quorum."""
    replace_file(home.path / FORMER_CLUSTER_FILE, msgspec.json.encode(former))


def forget_former_cluster(home: StateDirectory) -> None:
    """Delete the record of the cluster that this machine left without a quorum."""
    (home.path / FORMER_CLUSTER_FILE).unlink(missing_ok=True)

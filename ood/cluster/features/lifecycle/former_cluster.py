"""What a machine remembers of a cluster that it left without a majority.

It lets the survivors put their apps together again in a new cluster.
"""

from __future__ import annotations

import msgspec

from ood.common.atomic import replace_file
from ood.common.home import StateDirectory

FORMER_FILE = "former-cluster.json"


class FormerCluster(msgspec.Struct, frozen=True):
    """:ivar machine: this machine's name in that cluster.
    :ivar apps: the names of all apps of that cluster.
    :ivar elsewhere: those that ran only on other machines, and were stopped here.
    """

    machine: str = ""
    apps: frozenset[str] = frozenset()
    elsewhere: frozenset[str] = frozenset()


NO_FORMER = FormerCluster()


def read_former_cluster(home: StateDirectory) -> FormerCluster:
    try:
        return msgspec.json.decode((home.path / FORMER_FILE).read_bytes(), type=FormerCluster)  # noqa: TID251 - ood's own
    except (OSError, msgspec.MsgspecError):
        return NO_FORMER


def write_former_cluster(home: StateDirectory, former: FormerCluster) -> None:
    replace_file(home.path / FORMER_FILE, msgspec.json.encode(former))


def forget_former_cluster(home: StateDirectory) -> None:
    (home.path / FORMER_FILE).unlink(missing_ok=True)

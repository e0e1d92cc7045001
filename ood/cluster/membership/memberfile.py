"""A machine's data about its cluster: the files in ``cluster/`` of the state directory."""

from __future__ import annotations

from pathlib import Path

import msgspec

from ood.common.atomic import replace_file
from ood.common.paths import MEMBER_FILE
from ood.errors import Remedy, StartupError
from ood.model.cluster.members import Machine

ETCD_DIRECTORY = "etcd"
"""Name of the directory with this machine's etcd data."""


class Membership(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """This machine's settings for taking part in its cluster, stored in ``member.json``.

    :ivar machine: this machine.
    :ivar etcd: URLs of etcd for clients, this machine's own first.
    :ivar runs_etcd: whether ood runs an etcd on this machine; otherwise it is external.
    :ivar prefix: the prefix of this cluster's keys in etcd.
    :ivar secret: 32 bytes that encrypt the values there; only members have them.
    """

    machine: Machine
    etcd: tuple[str, ...]
    runs_etcd: bool = True
    prefix: str = "/ood/"
    secret: bytes


def read_membership(home: Path) -> Membership:
    """Load this machine's cluster membership from ``member.json``.

    :raises StartupError: the file can't be read.
    """
    path = home / MEMBER_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=Membership)  # noqa: TID251 - the service's file
    except OSError as error:
        raise StartupError(f"can't read {path}: {error.strerror}") from None
    except msgspec.DecodeError as error:
        hint = (
            Remedy("run here", "sudo ood cluster leave --force"),
            Remedy("then, before you join again, on another server", "ood cluster remove NAME"),
        )
        raise StartupError(f"{path} is damaged: {error}", hint) from None


def write_membership(directory: Path, membership: Membership) -> None:
    """Save this machine's cluster membership to ``member.json``.

    :raises OSError: the file can't be written.
    """
    content = msgspec.json.format(msgspec.json.encode(membership))
    replace_file(directory / Path(MEMBER_FILE).name, content + b"\n", mode=0o600)

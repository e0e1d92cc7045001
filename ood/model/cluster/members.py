"""Values that describe a cluster's machines."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

if TYPE_CHECKING:
    from ood.model.document import App


MEMBERS_PORT = 2017
"""Default port for traffic between cluster members."""
ETCD_CLIENTS_PORT = 2018
"""etcd's client port."""
ETCD_PEERS_PORT = 2019
"""etcd's peer port."""
VISITORS_PORT = 2020
"""Port for requests that other machines forward."""

NO_ETCD = "no_etcd"
"""Error code for a machine without etcd."""


class Machine(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A machine of a cluster.

    :ivar name: unique in the cluster.
    :ivar address: an IP address at which the others reach it.
    :ivar port: its port for cluster traffic.
    :ivar witness: whether it only votes, running no apps and serving no visitors.
    :ivar version: its version of ood.
    :ivar joined: RFC 3339 in UTC.
    """

    name: str
    address: str
    port: int = MEMBERS_PORT
    witness: bool = False
    version: str = ""
    joined: str = ""


class MachineStatus(Machine, frozen=True, kw_only=True, rename="camel"):
    """A cluster member and its current state.

    :ivar here: whether this machine answered the request.
    :ivar answering: whether it answers, and is connected to the quorum.
    :ivar troubles: the machine's problems, other than those of its apps.
    """

    here: bool = False
    answering: bool = False
    troubles: tuple[str, ...] = ()


class ClusterStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The state of a cluster, as seen by one of its machines.

    :ivar majority: whether the machine that was asked is connected to a quorum: without one,
        nothing can be changed.
    :ivar machines: all members, by name.
    :ivar removed: whether the others have removed the machine that was asked.
    :ivar waiting: whether it has reached no quorum since it booted, so that some apps wait.
    :ivar successor: the member that has recovered without it, so that it is passive; or empty.
    """

    majority: bool
    machines: tuple[MachineStatus, ...]
    removed: bool = False
    waiting: bool = False
    successor: str = ""


class Invitation(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The address and one-time token with which a machine joins a cluster.

    :ivar host: a machine of the cluster: its address, and its port unless it is the default.
    :ivar token: valid once.
    :ivar expires: RFC 3339 in UTC.
    """

    host: str
    token: str
    expires: str


class MachineOptions(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A machine that is about to join or create a cluster.

    :ivar name: its host name by default.
    :ivar address: where the others reach it; detected by default.
    """

    name: str | None = None
    address: str | None = None


class NewCluster(MachineOptions, frozen=True, kw_only=True, rename="camel"):
    """A request to create a cluster.

    :ivar etcd: URLs of an existing etcd; without them ood runs its own.
    :ivar etcd_ca: CA certificates for verifying etcd, as PEM; the system's if absent.
    :ivar etcd_cert: the client certificate for it, with its key, as PEM.
    :ivar etcd_login: user and password for it, as ``NAME:PASSWORD``.
    :ivar recover: whether it supersedes the cluster that this server has left without a quorum:
        it gets the floating IPs, and the other members become passive.
    """

    etcd: tuple[str, ...] = ()
    etcd_ca: str = ""
    etcd_cert: str = ""
    etcd_login: str = ""
    recover: bool = False


class JoiningMachine(MachineOptions, frozen=True, kw_only=True, rename="camel"):
    """The options of a machine that joins a cluster and adopts its configuration.

    :ivar apps: what to do with its own apps: ``keep`` or ``remove``; empty if it has none.
    """

    apps: str = ""


class NewMember(JoiningMachine, frozen=True, kw_only=True, rename="camel"):
    """A request to join an existing cluster.

    :ivar host: a machine of the cluster: its name or address, and its port unless it is the
        default.
    :ivar token: from that machine's invitation.
    :ivar witness: whether it only votes.
    """

    host: str
    token: str
    witness: bool = False


class ClusterBackup(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A backup of a cluster's shared state, including the keys of certificates.

    :ivar version: the version of ood that wrote it.
    :ivar made: RFC 3339 in UTC.
    :ivar document: apps and settings.
    :ivar values: the rest, by key; base64.
    """

    version: str
    made: str
    document: dict[str, Any]
    values: dict[str, bytes]


def runs_on(app: App, machine: Machine) -> bool:
    """Whether an app runs on a machine: one that it names or, by default, any non-witness."""
    return machine.name in app.machines if app.machines else not machine.witness

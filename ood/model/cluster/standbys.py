"""Standbys: second copies of apps' data, on other members of a cluster."""

from __future__ import annotations

import msgspec

from ood.model.logins import STANDBY_INSTANCE, Login, ServerProfile

STANDBYS_DIRECTORY = "standbys"
"""In the state directory; has a subdirectory for each standby with a copy on this server."""
VOTERS_MIN = 3
"""Of two members, the survivor has no quorum."""
ALERT_SECONDS = 20.0
"""Time out of sync before an alert; after a planned switch, catching up takes half of it."""
PORTS = range(2100, 2199, 3)
"""The first of each standby's three ports."""


class Standby(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster's record of an app's two copies. Patroni's leader key says which one is live.

    :ivar id: random, so that the remains of an earlier standby never pass for this one.
    :ivar user: the app's system user, whose processes are killed when its member stops leading.
    :ivar engines: the databases that are copied.
    :ivar addresses: the IP addresses of the two members, by name.
    :ivar port: PostgreSQL's port on both.
    :ivar pem: the secret key and the certificate with which PostgreSQL, Patroni and the etcd
        gateway trust each other.
    :ivar etcd: the ID of the etcd cluster that has Patroni's keys.
    :ivar pinned: the only member that may lead, while the standby is being added or removed.
    :ivar login: the app's database, once it has moved in.
    """

    app: str
    id: str
    user: str
    engines: tuple[str, ...]
    addresses: dict[str, str]
    port: int
    pem: bytes
    etcd: int
    profile: ServerProfile
    pinned: str = ""
    login: Login | None = None

    @property
    def instance(self) -> str:
        """The name of its PostgreSQL instance."""
        return f"{STANDBY_INSTANCE}{self.id}"

    @property
    def api_port(self) -> int:
        return self.port + 1

    @property
    def gateway_port(self) -> int:
        return self.port + 2

    def other(self, member: str) -> str:
        return next(name for name in self.addresses if name != member)

    def __repr__(self) -> str:
        return f"<standby of {self.app}>"


class StandbyStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The state of an app's standby.

    :ivar leader: the member that runs the app, or last did.
    :ivar standby: the member with the second copy.
    :ivar in_sync: whether the standby could take over now, with every committed row.
    :ivar reason: why it isn't in sync.
    :ivar needs_choice: whether the app is down until its leader returns or a copy is chosen.
    :ivar gap: a requirement that is no longer met.
    """

    app: str
    leader: str
    standby: str
    in_sync: bool
    reason: str = ""
    needs_choice: bool = False
    gap: str = ""

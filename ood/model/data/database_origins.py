"""Identifies the database that a dump comes from, so that apps which shared it do so again."""

from __future__ import annotations

import hashlib
from typing import NamedTuple

import msgspec

from ood.model.data.engines import REDIS
from ood.model.logins import Login, canonical_host


class DatabaseOrigin(msgspec.Struct, frozen=True, kw_only=True):
    """A database as it was when it was dumped.

    :ivar address: its engine, host, port and name.
    :ivar credentials: a digest of the user and password that it was dumped with.
    :ivar server: a unique identifier of its server; may be empty.
    """

    address: tuple[str, str, int, str]
    credentials: str
    server: str = ""

    @classmethod
    def of(cls, login: Login, server: str = "") -> DatabaseOrigin:
        # A dump of Redis has all its databases, and its identifier changes with each start.
        name, server = ("", "") if login.engine == REDIS else (login.database, server)
        digest = hashlib.sha256(msgspec.json.encode((login.user, login.password))).hexdigest()
        address = (login.engine, canonical_host(login), login.port, name)
        return cls(address=address, credentials=digest, server=server)

    def is_same(self, other: DatabaseOrigin) -> bool:
        """Whether both are one database: the address alone may have been another server's."""
        if self.address != other.address:
            return False
        if self.server and other.server:
            return self.server == other.server
        return self.credentials == other.credentials


class RestoredDatabase(NamedTuple):
    """A database on this server that has come from a backup, and one of the apps that have it."""

    app: str
    login: Login
    origin: DatabaseOrigin

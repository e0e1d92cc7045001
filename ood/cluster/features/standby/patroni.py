"""One member's Patroni, with its watchdog and its PostgreSQL instance."""

from __future__ import annotations

import os
import pwd
import sys
from contextlib import suppress

import msgspec

from ood.cluster.features.dependencies import FeatureDependencies
from ood.cluster.features.standby import watchdog
from ood.cluster.features.standby.configuration import (
    CERTIFICATE,
    client_options,
    patroni_configuration,
)
from ood.common.atomic import replace_file, sync_directory
from ood.common.daemons import find_daemon
from ood.databases.clients import CONNECT_SECONDS, ClientRunner
from ood.databases.engine_registry import PATRONI_FILE
from ood.databases.postgres.server import ADMINISTRATOR, PACKAGES, QUERY, program_path
from ood.databases.postgres.standby_server import PGDATA
from ood.databases.server_process import (
    DATA,
    LOG,
    ServerProcess,
    create_server_directory,
    package_user,
)
from ood.databases.shared_server import PORT, PROFILE
from ood.errors import OodError
from ood.model.cluster.standbys import Standby
from ood.model.logins import ClientProgram

PROGRAM = "/usr/bin/patroni"
CONTROL_FILE = f"{PGDATA}/global/pg_control"
IS_PRIMARY = "SELECT NOT pg_is_in_recovery()"
HAS_NO_FOLLOWER = f"{IS_PRIMARY} AND NOT EXISTS (SELECT FROM pg_stat_replication)"
WAITS_IN_VAIN = f"{HAS_NO_FOLLOWER} AND current_setting('synchronous_standby_names') <> ''"


class Patroni:
    """Sets up and supervises Patroni, which outlives an upgrade or a crash of ood.

    :param me: this member's name in the standby.
    """

    def __init__(self, deps: FeatureDependencies, standby: Standby, me: str) -> None:
        self._standby, self._me = standby, me
        self._registry, self._clients = deps.databases.registry, ClientRunner(deps.reactor)
        self._directory = directory = self._registry.servers / standby.instance
        self._configuration, self._deadline = directory / PATRONI_FILE, directory / "deadline"
        self.log = directory / LOG
        watched = (str(self._deadline), standby.user, ADMINISTRATOR, PROGRAM)
        command = (
            sys.executable,
            "-I",
            "-m",
            watchdog.__name__,
            *watched,
            str(self._configuration),
        )
        self.process = ServerProcess(
            deps.reactor, deps.clock, directory, lambda: command, title="Patroni"
        )
        if running := find_daemon(deps.reactor, directory):
            running.close()
        else:
            self.deadline = 0  # it may be from another boot

    @property
    def _user(self) -> pwd.struct_passwd:
        return package_user(ADMINISTRATOR, "PostgreSQL", PACKAGES)

    @property
    def deadline(self) -> float:
        """When the watchdog kills this leader, on the monotonic clock; 0 if it doesn't lead."""
        with suppress(OSError):
            return self._deadline.stat().st_mtime
        return 0

    @deadline.setter
    def deadline(self, seconds: float) -> None:
        with suppress(OSError):  # then the previous deadline applies
            os.utime(self._deadline, (seconds, seconds))

    async def set_up(self, namespace: str) -> None:
        """Create the instance unless it exists; only the first leader's gets a database."""
        if self._configuration.exists():
            return
        standby, directory, user = self._standby, self._directory, self._user
        if standby.pinned == self._me:
            engine = self._registry.instance("postgres", standby.instance)
            await engine.set_up(standby.profile)
            await engine.end()
        elif not (directory / PORT).exists():
            create_server_directory(directory, user)
        replace_file(directory / PROFILE, msgspec.json.encode(standby.profile))
        replace_file(directory / PORT, b"%d" % standby.port)
        replace_file(directory / CERTIFICATE, standby.pem)
        os.chown(directory / CERTIFICATE, user.pw_uid, user.pw_gid)
        replace_file(self._deadline, b"")
        self.deadline = 0
        settings = patroni_configuration(standby, self._me, directory, namespace)
        content = msgspec.json.format(msgspec.json.encode(settings))
        replace_file(self._configuration, content, mode=0o644)

    def has_data(self) -> bool:
        """Whether the copy is complete: this file is copied last, and deleted first."""
        return os.path.lexists(self._directory / CONTROL_FILE)

    async def is_primary(self) -> bool:
        return await self._ask(str(self._directory / DATA), IS_PRIMARY)

    async def checkpoint(self) -> None:
        """Write dirty pages now, so that a switch doesn't have to."""
        await self._ask(str(self._directory / DATA), "CHECKPOINT")

    async def is_left_behind(self) -> bool:
        """Whether the peer is a reachable primary, and yet sends nothing to this member."""
        peer = self._standby.addresses[self._standby.other(self._me)]
        return await self._ask(peer, HAS_NO_FOLLOWER)

    async def waits_in_vain(self) -> bool:
        """Whether commits wait for a standby that isn't connected."""
        return await self._ask(str(self._directory / DATA), WAITS_IN_VAIN)

    async def _ask(self, host: str, query: str) -> bool:
        """Whether a query succeeds, and returns true."""
        options = client_options(self._directory) | {
            "host": host,
            "port": str(self._standby.port),
            "connect_timeout": str(CONNECT_SECONDS),
        }
        client = ClientProgram(
            arguments=(program_path("psql"), *QUERY),
            env={f"PG{name.upper()}": value for name, value in options.items()},
        )
        with suppress(OodError):
            return await self._clients.query(client, query, self._user) == ["t"]
        return False

    async def discard_data(self) -> None:
        """Stop Patroni and delete this copy, so that its next start copies the leader's."""
        await self.process.end()
        await self._delete(CONTROL_FILE, PGDATA)

    async def detach(self) -> None:
        """Make the stopped instance an ordinary, writable one."""
        await self._delete(f"{PGDATA}/standby.signal")
        self._configuration.unlink(missing_ok=True)
        sync_directory(self._directory)

    async def _delete(self, *names: str) -> None:
        paths = (str(self._directory / name) for name in names)
        await self._clients.run(
            ClientProgram(arguments=("/bin/rm", "-rf", *paths)), user=self._user
        )

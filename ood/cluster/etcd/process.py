"""The etcd process that ood runs, and its configuration."""

from __future__ import annotations

import os
import platform
import re
import shutil
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import TimeoutError
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.cluster.etcd.files import AUTHORITY, CONFIGURATION, DATA, MACHINE, REVOKED, EtcdFiles
from ood.cluster.etcd.gateway import endpoint_url
from ood.common.background import Background, deferred
from ood.common.daemons import RunningProcess, find_daemon, start_daemon
from ood.common.programs import run_program
from ood.errors import ConflictError, OodError, Remedy, StartupError
from ood.model.cluster.members import ETCD_CLIENTS_PORT, ETCD_PEERS_PORT

LOOPBACK = "127.0.0.1"
HISTORY_KEPT = "1h"
"""Time for which etcd keeps old revisions: a machine that was away longer reads everything
again.
"""
SNAPSHOT_CHANGES = 1_000
"""Changes after which etcd writes a snapshot; until then it keeps them in memory."""
CHANGES_IN_MEMORY = 200
"""Changes to keep in memory beyond that, instead of 5,000: each may contain the whole
configuration. A machine that has missed more gets a copy of the database.
"""
CHANGES_IN_MEMORY_KEYS = (
    "SnapshotCatchUpEntries",
    "experimental-snapshot-catch-up-entries",
    "snapshot-catchup-entries",
)
"""The option's names in etcd 3.4, 3.5, and 3.6 or later; each version ignores the others."""
UNSUPPORTED = {"aarch64": "arm64", "armv7l": "arm", "riscv64": "riscv64", "s390x": "s390x"}
"""Architectures on which etcd 3.4 must be explicitly enabled: Python's names mapped to Go's."""
PROGRAM = "etcd"
FIRST_PAUSE_SECONDS = 0.5
"""Delay before etcd is restarted; doubled after each early exit."""
LONGEST_PAUSE_SECONDS = 30.0
STEADY_SECONDS = 60.0
"""Uptime after which an exit no longer counts as early."""
STARTED_SECONDS = 5.0
"""Uptime after which etcd counts as started."""
MAINTENANCE_SECONDS = 60.0
"""Interval between log rotation checks and certificate updates."""
OLDEST = (3, 4)
"""The first version with learners."""
DATA_PATH = f"/proc/self/cwd/{DATA}"
"""etcd 3.5 resolves a relative path through the parent directories, which its user can't enter."""
VERSION_SECONDS = 20.0
"""Timeout for querying etcd's version, allowing for a busy machine."""
_VERSION = re.compile(r"(\d+)\.(\d+)")


@dataclass(frozen=True)
class EtcdOptions:
    """The settings from which this machine's etcd configuration is generated.

    :ivar name: the machine's name.
    :ivar address: an IP address at which the others reach it.
    :ivar members: the peer URLs of all members by name, including this one. Only used for etcd's
        first start, which creates a cluster if there is no other member.
    """

    name: str
    address: str
    clients_port: int = ETCD_CLIENTS_PORT
    peers_port: int = ETCD_PEERS_PORT
    members: Mapping[str, str] = field(default_factory=dict)

    @property
    def peer_url(self) -> str:
        """URL for the other members."""
        return endpoint_url(self.address, self.peers_port)

    def configuration(self) -> dict[str, Any]:
        """Return the configuration under etcd's option names."""
        clients = dict.fromkeys(
            endpoint_url(one, self.clients_port) for one in (LOOPBACK, self.address)
        )
        security = {
            "trusted-ca-file": AUTHORITY,
            "cert-file": MACHINE,
            "key-file": MACHINE,
            "client-cert-auth": True,
        }
        return {
            "name": self.name,
            "listen-client-urls": ",".join(clients),
            "advertise-client-urls": endpoint_url(self.address, self.clients_port),
            "listen-peer-urls": self.peer_url,
            "enable-grpc-gateway": True,
            "client-transport-security": security,
            "peer-transport-security": security,
            "pre-vote": True,  # a machine that was cut off doesn't cause an election
            # These options have no dedicated keys in the file.
            "ClientTLSInfo": {"CRLFile": REVOKED},
            # A peer's connections may come from another address than the one in its certificate.
            # Comparing them would prove nothing, since each member issues its own certificate.
            "PeerTLSInfo": {"CRLFile": REVOKED, "SkipClientSANVerify": True},
            "auto-compaction-mode": "periodic",
            "auto-compaction-retention": HISTORY_KEPT,
            "snapshot-count": SNAPSHOT_CHANGES,
            **dict.fromkeys(CHANGES_IN_MEMORY_KEYS, CHANGES_IN_MEMORY),
            "logger": "zap",
            "log-level": "warn",
            "log-outputs": ["stderr"],
        }

    def first_configuration(self) -> dict[str, Any]:
        """Return the additional configuration for the first start."""
        return {
            "initial-advertise-peer-urls": self.peer_url,
            "initial-cluster": ",".join(f"{name}={one}" for name, one in self.members.items()),
            "initial-cluster-state": "new" if len(self.members) == 1 else "existing",
        }


def etcd_environment(path: str) -> dict[str, str]:
    """Return etcd's environment. ood's is not inherited: it might set ``ETCD_NAME``."""
    architecture = UNSUPPORTED.get(platform.machine())
    return {"PATH": path} | ({"ETCD_UNSUPPORTED_ARCH": architecture} if architecture else {})


class NoEtcdError(StartupError):
    """etcd is not installed."""

    code = "no_etcd"


def find_etcd() -> str:
    """Return the path of the etcd program.

    :raises NoEtcdError: etcd is not installed.
    """
    program = shutil.which(PROGRAM)
    if program is None:
        raise NoEtcdError(
            f"{PROGRAM} is not installed", Remedy("install it", "apt install etcd-server")
        )
    return program


def check_version(program: str) -> None:
    """Check that an etcd is new enough; blocks.

    :raises ConflictError: it is too old.
    """
    try:
        done = run_program([program, "--version"], timeout=VERSION_SECONDS)
    except subprocess.TimeoutExpired:
        raise ConflictError(f"{program} doesn't report its version", "is it really etcd?") from None
    found = _VERSION.search(done.stdout)
    if found and tuple(map(int, found.groups())) < OLDEST:
        raise ConflictError(
            f"this server's etcd is {found[0]}, and ood needs 3.4 or newer",
            "install a newer one; Debian 12 and Ubuntu 24.04 have it",
        )


class EtcdProcess(Service):
    """Keeps etcd running.

    This service must not be stopped for an upgrade: the next version of ood adopts its etcd. On
    shutdown it is stopped last, after everything that uses etcd.

    :param certificates: the directory with the files of :mod:`ood.cluster.membership.identity`.
    :param directory: etcd's working directory with its data; created if missing.
    :param options: ``options.members`` is required to create or join a cluster: a machine that has
        lost its data must not create another cluster.
    :ivar problem: why etcd isn't running; empty if it is.
    """

    log = Logger()

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        certificates: Path,
        directory: Path,
        options: EtcdOptions,
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._certificates = certificates
        self._directory = directory
        self._options = options
        self._process: RunningProcess | None = None
        self._files: EtcdFiles | None = None
        self._background = Background()
        self._reloading = False
        self.problem = ""

    def startService(self) -> None:
        """Adopt a running etcd, or start one."""
        super().startService()  # type: ignore[no-untyped-call]
        self._background.run("running etcd", self._run())

    def maintain(self) -> None:
        """Update etcd's certificates and revocation list."""
        if self._files is not None:
            self._files.maintain()

    async def reload(self) -> None:
        """Restart etcd if it has to trust other CAs."""
        if (
            self._files is not None
            and self._process is not None
            and self._files.authorities_changed
        ):
            self._reloading = True
            await self._process.end(self._clock)

    @deferred
    async def stopService(self) -> None:
        """Stop etcd and wait for it to exit."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        if self._process is not None:
            await self._process.end(self._clock)
        await self._background.stop()

    async def _run(self) -> None:
        pause = FIRST_PAUSE_SECONDS
        while self.running:
            began = self._clock.seconds()
            try:
                await self._run_once()
            except (OSError, OodError) as error:
                self.problem = str(error)
            if not self.running:
                return
            if self._reloading:
                self._reloading, self.problem = False, ""
                continue
            if self._clock.seconds() - began >= STEADY_SECONDS:
                pause = FIRST_PAUSE_SECONDS
            self.log.error(
                "etcd is not running: {why}; next attempt in {pause} s",
                why=self.problem,
                pause=pause,
            )
            await deferLater(self._clock, pause)
            pause = min(2 * pause, LONGEST_PAUSE_SECONDS)

    async def _run_once(self) -> None:
        """Start etcd, or adopt a running one, and wait for it to exit.

        :raises OodError: it can't be started.
        """
        self._files = files = EtcdFiles(self._certificates, self._directory)
        self._process = await self._adopt(files) or self._spawn(files)
        pause = STARTED_SECONDS
        while self._process.running:
            try:
                await self._process.ended().addTimeout(pause, self._clock)
            except TimeoutError:
                self.problem, pause = "", MAINTENANCE_SECONDS
            files.maintain()
        reason = files.exit_reason()
        self.problem = f"it exited{reason and f' ({reason})'}; see {files.log}"

    async def _adopt(self, files: EtcdFiles) -> RunningProcess | None:
        """Return the etcd that an earlier run of ood left, if its configuration still matches."""
        process = find_daemon(self._reactor, self._directory)
        if process is None:
            return None
        fits = self._options.configuration().items() <= files.configuration().items()
        if fits and not files.authorities_changed:
            return process
        await process.end(self._clock)
        return None

    def _spawn(self, files: EtcdFiles) -> RunningProcess:
        program = find_etcd()
        first = {} if files.has_data else self._first_configuration()
        files.configure({**self._options.configuration(), **first, "data-dir": DATA_PATH})
        files.refresh_authorities()
        log = files.open_log()
        try:
            process = start_daemon(
                self._reactor,
                [program, f"--config-file={CONFIGURATION}"],
                etcd_environment(os.environ.get("PATH", os.defpath)),
                files.path,
                output=log,
                user=files.user,
            )
        finally:
            os.close(log)
        process.write_pid_file(files.path)
        return process

    def _first_configuration(self) -> dict[str, Any]:
        if not self._options.members:
            raise StartupError(
                f"{self._directory} has lost its data",
                "remove this server from the cluster on another member, then join again",
            )
        return self._options.first_configuration()

"""Real etcd members for tests, run by ood's own service on free local ports."""

from __future__ import annotations

import os
import shutil
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from ood.cluster.etcd.client import EtcdClient
from ood.cluster.etcd.gateway import MemberCredentials, endpoint_url
from ood.cluster.etcd.process import EtcdOptions, EtcdProcess
from ood.cluster.membership.identity import CertificateAuthority, MemberIdentity
from ood.cluster.store.values import EncryptedValues, ValueCipher
from ood.common.clock import MonotonicClock
from ood.common.daemons import PID_FILE
from ood.errors import OodError
from tests.support import once
from tests.support.ports import free_port

ADDRESS = "127.0.0.1"
MISSING = next(
    (
        f"there is no program {program} (apt install {package})"
        for program, package in (("etcd", "etcd-server"), ("etcdctl", "etcd-client"))
        if shutil.which(program) is None
    ),
    "",
)
"""Reason to skip tests that need etcd; empty if it is installed."""
SECRET = bytes(32)
TURN_SECONDS_MAX = 180
"""Time for the other test processes to start a member each."""
NEW_LOG_BYTES_MAX = 1 << 20
"""More than a new member has written to its log."""
clock = MonotonicClock(reactor)  # type: ignore[arg-type]


class Etcd:
    """One etcd member; ``directory`` holds its machine's cluster files."""

    def __init__(self, directory: Path, name: str, authority: CertificateAuthority | None) -> None:
        self.directory = directory
        self.name = name
        self.identity = MemberIdentity.establish(directory, name, ADDRESS, authority=authority)
        self.options = EtcdOptions(name, ADDRESS, free_port(), free_port())
        self.url = endpoint_url(ADDRESS, self.options.clients_port)
        self.process = self.new_process()

    def new_process(self, **members: str) -> EtcdProcess:
        """Return a new process for this member, as a restarted service would create."""
        options = EtcdOptions(
            self.name, ADDRESS, self.options.clients_port, self.options.peers_port, members
        )
        return EtcdProcess(reactor, clock, self.directory, self.directory / "etcd", options)

    @property
    def pid(self) -> int:
        """The pid of the current or most recent process."""
        return int((self.directory / "etcd" / PID_FILE).read_text().split()[0])

    def release_preallocated(self) -> None:
        """Make a new member's log files sparse: etcd reserves 128 MB for them."""
        for file in self.directory.glob("etcd/data/member/wal/*"):
            size = file.stat().st_size
            os.truncate(file, min(size, NEW_LOG_BYTES_MAX))
            os.truncate(file, size)

    def credentials(self) -> MemberCredentials:
        return MemberCredentials(self.identity.authority_file, self.identity.machine_file)


class Etcds:
    """Members of one cluster; ``close`` ends them all and removes their files.

    ::

        self.etcds = await Etcds.start(Path(self.mktemp()), "one", "two", "three")
        self.addCleanup(self.etcds.close)
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.members: dict[str, Etcd] = {}
        self._clients: list[EtcdClient] = []
        self._values: dict[str, EncryptedValues] = {}

    @classmethod
    async def start(cls, directory: Path, *names: str) -> Etcds:
        directory.mkdir()
        etcds = cls(directory)
        for name in names:
            await etcds.add(name)
        return etcds

    async def add(self, name: str) -> Etcd:
        first = next(iter(self.members.values()), None)
        authority = first and first.identity.shared_authority()
        new = Etcd(self.directory / name, name, authority)
        members = {one.name: one.options.peer_url for one in (*self.members.values(), new)}
        others = self.client() if first else None
        learner = others and await patiently(lambda: others.add_learner(new.options.peer_url))
        self.members[name] = new
        new.process = new.new_process(**members)
        with ExitStack() as turn:
            await until(lambda: _take_turn(turn), TURN_SECONDS_MAX)
            new.process.startService()
            if learner:
                await patiently(lambda: others.promote(learner.ID))
            asked = self.client(name)
            await patiently(lambda: asked.range(b"x"))
            new.release_preallocated()
        return new

    def client(self, *names: str) -> EtcdClient:
        """Return a client that asks the named members, in this order; all if none is named."""
        asked = [self.members[name] for name in names or self.members]
        client = EtcdClient(reactor, clock, [one.url for one in asked], asked[0].credentials())
        self._clients.append(client)
        return client

    def values(self, machine: str, *names: str) -> EncryptedValues:
        """Start and return the shared values of ``machine``."""
        values = EncryptedValues(self.client(*names), clock, ValueCipher(SECRET), "/ood/", machine)
        values.startService()
        self._values[machine] = values
        return values

    def values_of(self, machine: str) -> EncryptedValues:
        return self._values[machine]

    async def stop_values(self, machine: str) -> None:
        await self._values.pop(machine).stopService()

    async def close(self) -> None:
        for machine in [*self._values]:
            await self.stop_values(machine)
        for client in self._clients:
            await client.close()
        for member in self.members.values():
            if member.process.running:
                await member.process.stopService()
        shutil.rmtree(self.directory)


def _take_turn(turn: ExitStack) -> bool:
    """Try to become the only process that starts a member, so that a small /tmp is enough."""
    try:
        turn.enter_context(once.alone(once.directory("etcd"), wait=False))
    except BlockingIOError:
        return False
    return True


async def patiently(ask: Any, seconds: float = 60.0) -> Any:
    """Retry ``ask()`` until it succeeds; return its result."""
    end = clock.seconds() + seconds
    while True:
        try:
            return await ask()
        except OodError:
            if clock.seconds() > end:
                raise
        await deferLater(clock, 0.1)


async def until(condition: Any, seconds: float = 60.0) -> None:
    """Wait until ``condition()`` is true."""
    end = clock.seconds() + seconds
    while not condition():
        if clock.seconds() > end:
            raise AssertionError("it has not come to that")
        await deferLater(clock, 0.02)


def run(coroutine: Any) -> Deferred[Any]:
    return Deferred.fromCoroutine(coroutine)

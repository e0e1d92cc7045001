"""Cluster machines that share certificates, all in one process."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import msgspec
from twisted.internet.defer import Deferred, fail
from twisted.internet.interfaces import IReactorTime

from ood.certs.replication.manager import ORDERING, PREFIX, ClusterDependencies, IssuingServer
from ood.certs.service import CertificateService
from ood.errors import UnavailableError
from ood.model.status import CertificateStatus
from tests.support.cluster import Members, SharedValues
from tests.support.commands import run_command


class Connection:
    """One machine's view of the shared values, with simulated death.

    :ivar dies_at: the machine dies after writing a key with this prefix.
    """

    def __init__(self, shared: SharedValues) -> None:
        self._shared = shared
        self.dead = False
        self.dies_at = ""
        self.died: Deferred[None] = Deferred()

    @property
    def quorum(self) -> bool:
        return self._shared.quorum and not self.dead

    def watch(
        self, prefix: str, changed: Callable[[Mapping[str, bytes | None]], None]
    ) -> Callable[[], None]:
        return self._shared.watch(prefix, lambda values: None if self.dead else changed(values))

    def put(self, values: Mapping[str, bytes | None]) -> Deferred[None]:
        if self.dead:
            return fail(UnavailableError("this machine is dead"))
        done = self._shared.put(values)
        if self.dies_at and any(key.startswith(self.dies_at) for key in values):
            self.dead = True
            self.died.callback(None)
            return Deferred()  # the caller is dead too
        return done

    def acquire_lease(self, what: str, seconds: int | None = None) -> Deferred[Any]:
        return self._shared.acquire_lease(what, seconds)


class ClusterMachines:
    """A cluster of machines, each with its own directory.

    :ivar parts: each machine's certificates part, by machine name.
    :ivar events: published events: machine, kind, text.
    """

    def __init__(
        self,
        directory: Path,
        reactor: Any,
        clock: IReactorTime,
        *names: str,
        **options: Any,
    ) -> None:
        self.shared = SharedValues()
        self.directory = directory
        self._reactor = reactor
        self._clock = clock
        self._names = names
        self._options = options
        self.events: list[tuple[str, str, str]] = []
        self.connections: dict[str, Connection] = {}
        self.parts: dict[str, CertificateService] = {}

    def make(self, name: str, *, alone: bool = False) -> CertificateService:
        """Return a fresh certificates part for a machine."""

        def publish(kind: str, text: str, *_: Any, **__: Any) -> None:
            self.events.append((name, kind, text))

        part = CertificateService(
            self.home(name) / "certs",
            self._reactor,
            self._clock,
            root=False,
            run=run_command,
            publish=publish,
            **self._options,
        )
        if not alone:
            connection = self.connections[name] = Connection(self.shared)
            members = Members(name, {one: None for one in self._names if one != name})
            agreed = self.home(name) / "cluster" / "certificates.json"
            part.share(ClusterDependencies(connection, members, agreed, self._ask, lambda _: False))
        self.parts[name] = part
        return part

    def home(self, name: str) -> Path:
        return self.directory / name

    def _ask(self, machine: str, action: str, name: str) -> Deferred[CertificateStatus]:
        return getattr(self.parts[machine], f"{action}_certificate")(name)

    def orders(self) -> str:
        """Return the machine that last announced its turn to order."""
        return msgspec.msgpack.decode(
            self.shared.values[PREFIX + ORDERING], type=IssuingServer
        ).machine

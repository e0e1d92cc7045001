"""The protocols through which commands use a cluster, which a higher layer implements."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from ood.common.locks import ClusterLock
from ood.model.deployment.verification import Verification
from ood.model.document import App
from ood.model.monitoring.findings import Finding


@dataclass(frozen=True)
class RemoteRequest:
    """A request to another machine's API.

    :ivar path: without the API's prefix.
    """

    method: str
    path: str
    body: Mapping[str, Any] | None = None


class Placement(Protocol):
    """Decides which machine of a cluster executes a command for an app."""

    def of_app(self, name: str) -> str | None:
        """Return a machine that runs an app; None if this one does.

        :raises UnavailableError: none of them responds.
        """

    def of_data(self, name: str) -> str | None:
        """Return the machine on which an app has to be deployed; None for this one."""

    def check_here(self, name: str) -> None:
        """Check that this machine runs an app.

        :raises OodError: an app doesn't run on this machine; names those that run it.
        """

    def updates_here(self, name: str) -> bool:
        """Whether this is the one machine that updates an app automatically."""


class RelocationChecks(Protocol):
    """Checks that moving an app to other machines of a cluster leaves no data behind."""

    def check_names(self, before: Sequence[str], after: Sequence[str]) -> None:
        """Check the names that are added to an app's ``machines`` setting.

        :raises InvalidError: a new name is not that of a machine.
        """

    async def check(self, name: str, before: App, after: App, *, overwrite: bool) -> list[str]:
        """Return warnings about the data that stays behind.

        :raises DataLossRiskError: the app would start on a machine without its data.
        """

    async def files_elsewhere(self, name: str, app: App) -> Mapping[str, Sequence[str]]:
        """Return some of the files that an app has of its own on other machines, by machine."""

    def machines_of(self, app: App) -> list[str]:
        """Return the machines that are to run an app, even if they have left the cluster."""

    async def written_on(self, machine: str, name: str, app: App) -> tuple[list[str] | None, bool]:
        """Return some of an app's files on a machine, None if unknown; and if that is current."""

    async def own_files(self, name: str, app: App) -> list[str]:
        """Return some of the files that an app has written to its directories on this machine."""

    async def check_restore(self, name: str, app: App, origin: str) -> None:
        """Check that a backup made on ``origin`` has the files that it would replace here.

        :raises DataLossRiskError: this machine has files of its own.
        """

    def is_orphan(self, app: App) -> bool:
        """Whether all machines of an app have left the cluster."""

    def adopted(self, app: App, *, is_new: bool) -> App:
        """Return an app whose data is being restored on this machine, so that it runs here."""


class DeletedApps(Protocol):
    """A record of the cluster machines on which deleted apps have left their data."""

    async def record(self, name: str, machines: Sequence[str]) -> None: ...
    def machines(self, name: str) -> Sequence[str]: ...


class ClusterOperations(Protocol):
    """App operations, such as restart and purge, across a cluster's reachable machines."""

    @property
    def placement(self) -> Placement: ...
    @property
    def relocation(self) -> RelocationChecks: ...
    @property
    def deleted(self) -> DeletedApps: ...

    async def lock(self, name: str) -> ClusterLock:
        """Acquire the cluster-wide lock on an app's releases and data."""

    async def until_member(self) -> None:
        """Wait until this machine is known to be in the cluster."""

    async def restart(self, name: str, candidate: App | None, verification: Verification) -> None:
        """Restart one machine at a time, so that either all or none are restarted."""

    def check_purged(self, name: str) -> None:
        """Check that a name can be reused for a new app.

        :raises ConflictError: a machine still has the data of a purged app with this name.
        """

    def pinned(self, app: App) -> App: ...
    def has_release(self, name: str, release: str) -> bool: ...
    def runs_here(self, app: App) -> bool: ...
    def others(self) -> Sequence[str]: ...
    def has_one_version(self) -> bool: ...
    def leads(self, app: App) -> bool: ...
    def trouble(self, name: str) -> Sequence[Finding]: ...
    def missed(self, name: str) -> Sequence[Finding]: ...
    async def take_over(self, name: str, app: App) -> None: ...
    async def ask(self, machine: str, request: RemoteRequest) -> Any: ...
    async def prepare(self, name: str, app: App, warn: Callable[[str], None]) -> Sequence[str]: ...
    async def settled(self, name: str, *, again: bool, now: bool) -> None: ...
    async def send_signal(self, name: str, signal: str) -> None: ...
    async def clear_cache(self, name: str, path: str) -> None: ...
    async def purge(self, name: str) -> None: ...

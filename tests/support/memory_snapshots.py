"""Snapshots without data, for tests of commands."""

from __future__ import annotations

from collections import defaultdict
from contextlib import nullcontext
from itertools import count

from msgspec.structs import replace
from twisted.internet.defer import Deferred, succeed
from zope.interface import implementer

from ood.errors import (
    UnavailableError,
)
from ood.interfaces import IStore
from ood.interfaces.data import IAppSnapshots
from ood.model.data.snapshots import (
    REPLACED,
    DataGap,
    ReplacementResult,
    Snapshot,
    SnapshotOccasion,
)
from ood.model.document import App
from ood.model.monitoring.findings import Finding


@implementer(IAppSnapshots)
class MemorySnapshots:
    """A fake copy store that records only names.

    :ivar full: whether there is no room for more copies.
    :ivar gaps: what new copies lack.
    :ivar inside: the apps whose directories are among any site's files.
    :ivar kept: each app's copies, newest first.
    :ivar taken_back: the apps and copies that were restored.
    """

    def __init__(self, store: IStore) -> None:
        self._store = store
        self._names = map(str, count(1))
        self.full = False
        self.waits: list[bool] = []
        self.gaps: tuple[DataGap, ...] = ()
        self._doubted: set[str] = set()
        self.inside: list[str] = []
        self.kept: defaultdict[str, list[Snapshot]] = defaultdict(list)
        self.taken_back: list[tuple[str, str]] = []

    def occasion(self, reason, *, apps=(), kind=REPLACED) -> SnapshotOccasion:
        return SnapshotOccasion(name=next(self._names), reason=reason, kind=kind)

    def take(
        self,
        app: str,
        occasion: SnapshotOccasion,
        deleted: App | None = None,
        *,
        whole=True,
        wait=True,
    ) -> Deferred[Snapshot]:
        self.waits.append(wait)
        if self.full:
            raise UnavailableError("there is no room")
        name, release = occasion.name, (deleted or self._store.document.app(app)).release or ""
        copy = Snapshot(name=name, order=name, time="", release=release, size=1, apps=(app,))
        copy = replace(copy, gaps=self.gaps, failures=self.gaps, doubtful=app in self._doubted)
        self._doubted.discard(app)
        self.kept[app].insert(0, copy)
        _ = self.conclude(app, occasion)
        return succeed(copy)

    def conclude(self, app: str, occasion: SnapshotOccasion) -> Deferred[None]:
        self.kept[app][0] = replace(self.kept[app][0], kind=occasion.kind, reason=occasion.reason)
        return succeed(None)

    def copying_ahead(self, app: str):
        return nullcontext()

    def wait_for_dumps(self, app: str) -> Deferred[None]:
        return succeed(None)

    def mark_next_doubtful(self, app: str) -> None:
        self._doubted.add(app)

    def list_snapshots(self, app: str) -> list[Snapshot]:
        return list(self.kept[app])

    def roll_back(self, name, snapshots, *, overwrite=False) -> Deferred[ReplacementResult]:
        self.taken_back += snapshots
        occasion = self.occasion("the rollback")
        for app, _ in snapshots:
            _ = self.take(app, occasion)
        return succeed(ReplacementResult(copy=occasion.name))

    def forget(self, app: str, name: str) -> Deferred[None]:
        self.kept[app] = [snapshot for snapshot in self.kept[app] if snapshot.name != name]
        return succeed(None)

    def pause(self, app: str) -> Deferred[None]:
        return succeed(None)

    def release(self, app: str, after: App | None) -> Deferred[None]:
        return succeed(None)

    def is_switching(self, name: str) -> bool:
        return False

    def resumed(self, app: str) -> Deferred[None]:
        return succeed(None)

    def releases_in_use(self, name: str) -> list[str]:
        return []

    def trouble(self, app: str) -> tuple[Finding, ...]:
        return ()

    def former_web_app(self, name: str) -> App | None:
        return None

    def former_settings(self, name: str) -> App | None:
        return None

    def has_traces(self, app: str) -> bool:
        return False

    def tenants(self, name: str) -> list[str]:
        return self.inside

    def mounts(self, name: str) -> list[str]:
        return []

    def users(self, name: str) -> Deferred[dict[str, str]]:
        return succeed({})

    def record_settings(self, name: str, app: App) -> None:
        """Do nothing: no site is restored here."""

    def purge(self, app: str) -> Deferred[None]:
        self.kept[app].clear()
        return succeed(None)

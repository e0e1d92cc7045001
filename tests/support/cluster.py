"""An in-memory cluster for testing code that uses one; the real cluster is tested with etcd."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from twisted.internet.defer import Deferred, fail, succeed
from zope.interface import implementer

from ood.cluster.store.replicated import ISwappingStore
from ood.errors import UnavailableError
from ood.interfaces import IMembers
from ood.model.cluster.members import Machine

Changed = Callable[[Mapping[str, "bytes | None"]], None]
FAR_SECONDS = 2.0**31
"""A time that no test's clock reaches."""


def _no_majority() -> UnavailableError:
    return UnavailableError("no majority of the machines answers", "")


class _Lease:
    def __init__(self, values: SharedValues, what: str) -> None:
        self._values = values
        self._what = what
        self.held = True

    @property
    def ends(self) -> float:
        return FAR_SECONDS if self.held else 0.0

    def release(self) -> None:
        if self.held:
            self.held = False
            self._values.released(self._what)


@implementer(ISwappingStore)
class SharedValues:
    """Cluster-wide values; pass the same instance to every machine of a test.

    :ivar quorum: set it to False to simulate a lost quorum, in which reads and writes fail.
    """

    def __init__(self) -> None:
        self.values: dict[str, bytes] = {}
        self._majority = True
        self._subscribers: list[Callable[[], None]] = []
        self._watching: list[tuple[str, Changed]] = []
        self._leases: dict[str, _Lease] = {}
        self._waiting: dict[str, list[Deferred[Any]]] = {}

    @property
    def quorum(self) -> bool:
        return self._majority

    @quorum.setter
    def quorum(self, there: bool) -> None:
        self._majority = there
        for changed in [*self._subscribers]:
            changed()

    def subscribe(self, changed: Callable[[], None]) -> Callable[[], None]:
        self._subscribers.append(changed)
        return lambda: self._subscribers.remove(changed)

    def read(self, prefix: str) -> Deferred[Mapping[str, bytes]]:
        if not self.quorum:
            return fail(_no_majority())
        return succeed({key: one for key, one in self.values.items() if key.startswith(prefix)})

    def catch_up(self, prefix: str) -> Deferred[None]:
        return self.read(prefix).addCallback(lambda _: None)

    def watch(self, prefix: str, changed: Changed) -> Callable[[], None]:
        entry = (prefix, changed)
        self._watching.append(entry)
        changed({key: value for key, value in self.values.items() if key.startswith(prefix)})
        return lambda: self._watching.remove(entry)

    def put(self, values: Mapping[str, bytes | None]) -> Deferred[None]:
        if not self.quorum:
            return fail(_no_majority())
        self._set(values)
        return succeed(None)

    def swap(
        self,
        key: str,
        old: bytes | None,
        new: bytes | None,
        more: Mapping[str, bytes] | None = None,
    ) -> Deferred[bool]:
        matches = self.values.get(key) == old
        return self.put({**(more or {}), key: new} if matches else {}).addCallback(
            lambda _: matches
        )

    def announce(self, key: str, value: bytes) -> Callable[[], None]:
        self._set({key: value})
        return lambda: self._set({key: None})

    def _set(self, values: Mapping[str, bytes | None]) -> None:
        for key, value in values.items():
            if value is None:
                self.values.pop(key, None)
            else:
                self.values[key] = value
        for prefix, changed in [*self._watching]:
            concerned = {key: one for key, one in values.items() if key.startswith(prefix)}
            if concerned:
                changed(concerned)

    def acquire_lease(self, what: str, seconds: int | None = None) -> Deferred[Any]:
        waiting: Deferred[Any] = Deferred(
            lambda one: one in self._waiting.get(what, []) and self._waiting[what].remove(one)
        )
        self._waiting.setdefault(what, []).append(waiting)
        if what not in self._leases:
            self._next(what)
        return waiting

    def released(self, what: str) -> None:
        del self._leases[what]
        self._next(what)

    def lose(self, what: str) -> None:
        """End a lease, as when its machine has lost the majority."""
        self._leases[what].release()

    def _next(self, what: str) -> None:
        if self._waiting.get(what):
            self._leases[what] = lease = _Lease(self, what)
            self._waiting[what].pop(0).callback(lease)


@implementer(IMembers)
class Members:
    """One machine's view of the cluster's members.

    :param apis: a handler for each other machine, called as ``answer(method, path, body)``.
    """

    def __init__(self, me: str, apis: Mapping[str, Callable[[str, str, Any], Any]]) -> None:
        self.me = me
        self.machines = {
            name: Machine(name=name, address=f"10.0.0.{number}")
            for number, name in enumerate([me, *apis], 1)
        }
        self.answering = frozenset(self.machines)
        self._apis = apis
        self._subscribers: list[Callable[[], None]] = []

    def subscribe(self, changed: Callable[[], None]) -> Callable[[], None]:
        self._subscribers.append(changed)
        return lambda: self._subscribers.remove(changed)

    def away(self, *names: str) -> None:
        """Make exactly these machines unreachable."""
        self.answering = frozenset(self.machines) - {*names}
        for changed in [*self._subscribers]:
            changed()

    def ask(
        self,
        machine: str,
        method: str,
        path: str,
        body: Any = None,
        *,
        seconds: float = 10.0,
    ) -> Deferred[Any]:
        if machine not in self.answering:
            return fail(UnavailableError(f"{machine} can't be reached", ""))
        try:
            answer = self._apis[machine](method, path, body)
        except Exception:
            return fail()
        return answer if isinstance(answer, Deferred) else succeed(answer)

    def receive(
        self,
        machine: str,
        path: str,
        received: Callable[[bytes], Deferred[None] | None],
        method: str = "GET",
        body: Any = None,
        *,
        headers: Mapping[str, str] | None = None,
    ) -> Deferred[None]:
        found: Deferred[Any] = self.ask(machine, method, path, body)
        return found.addCallback(received)

    def upgrade(self, machine: str, path: str) -> Deferred[Any]:
        return fail(UnavailableError(f"{machine} hands no connections over", path))

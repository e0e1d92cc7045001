"""Requests to all other machines, with short timeouts, and streams that reconnect."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import msgspec
from twisted.internet.defer import CancelledError, Deferred, DeferredList, FirstError
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from ood.api.types import PREFIX
from ood.cluster.features.view.merge import Plain
from ood.cluster.features.view.problems import PROBLEMS
from ood.common.lines import LineSplitter, TooLongError
from ood.errors import OodError, UnavailableError
from ood.interfaces import IMembers, IReplicatedStore, Metric

TOPIC = "seeing"
"""Prefix below ``/cluster/`` for the API's routes about a single machine."""
ANSWER_SECONDS = 3.0
"""Kept short because a user is waiting; responses usually take milliseconds."""
BACKOFF_SECONDS = 5.0
"""Time for which a machine that didn't answer isn't asked again, so that 300 requests wait only
once.
"""
RECONNECT_SECONDS = 2.0
"""Pause before reconnecting."""
MISSES_MAX = 2
"""Failed attempts before a machine counts as gone; enough to outlast a restart of ood."""
LINE_BYTES_MAX = 4 << 20
"""Longer than any line of a log or any event."""


class FanoutClient:
    """Sends an API request to all other machines at once, skipping unresponsive ones.

    :param shared: knows whether there is a quorum.
    :param clock: for timeouts.
    """

    def __init__(self, members: IMembers, shared: IReplicatedStore, clock: IReactorTime) -> None:
        self._members = members
        self._shared = shared
        self._clock = clock
        self._silent: dict[str, float] = {}
        self._problems: dict[str, tuple[str, ...]] = {}
        shared.watch(PROBLEMS, self._shared_changed)

    def _shared_changed(self, values: Mapping[str, bytes | None]) -> None:
        for key, value in values.items():
            name = key.removeprefix(PROBLEMS)
            self._problems[name] = msgspec.json.decode(value or b"[]", type=tuple[str, ...])  # noqa: TID251 - a member's

    @property
    def me(self) -> str:
        return self._members.me

    def names(self) -> list[str]:
        """Return the names of the other machines that run apps."""
        machines = self._members.machines.values()
        return sorted(one.name for one in machines if one.name != self.me and not one.witness)

    def all_names(self) -> list[str]:
        """Return the names of all other machines, including witnesses."""
        return sorted(self._members.machines.keys() - {self.me})

    def is_responding(self, name: str) -> bool:
        """Whether a machine is known to answer."""
        answering = self._members.answering
        if name == self.me:
            return True
        if self.me in answering and name not in answering:
            return False
        return self._silent.get(name, self._clock.seconds()) <= self._clock.seconds()

    def unresponsive(self) -> list[str]:
        """Return the other machines that should run apps but don't respond."""
        return [name for name in self.names() if not self.is_responding(name)]

    def problems(self, name: str) -> tuple[str, ...]:
        """Return a machine's problems, except those of its apps."""
        return self._problems.get(name, ())

    def summary(self) -> Plain:
        """Return the cluster's state for the API's list of apps."""
        machines = [
            {
                "name": one.name,
                "address": one.address,
                "witness": one.witness,
                "version": one.version,
                "answers": self.is_responding(one.name),
                "here": one.name == self.me,
                "troubles": self.problems(one.name),
            }
            for one in sorted(self._members.machines.values(), key=lambda one: one.name)
        ]
        return {"machines": machines, "majority": self._shared.quorum}

    async def metrics(self) -> list[Metric]:
        """Return the cluster's metrics, besides this machine's."""
        machines = self._members.machines
        answering = sum(map(self.is_responding, machines))
        return [
            Metric("ood_cluster_machines", "Servers in the cluster.", len(machines), {}),
            Metric("ood_cluster_machines_answering", "Servers that respond.", answering, {}),
            Metric(
                "ood_cluster_majority",
                "1 if this server has quorum.",
                self._shared.quorum,
                {},
            ),
        ]

    async def ask(
        self, path: str, among: Iterable[str] | None = None, seconds: float = ANSWER_SECONDS
    ) -> dict[str, Any]:
        """Return the machines' responses to an API path, by name.

        Machines that refuse, or don't answer in time, are left out.

        :param among: the machines to ask; by default all that run apps.
        :param seconds: the timeout per machine.
        """
        names = [
            name for name in (self.names() if among is None else among) if self.is_responding(name)
        ]
        asked = [Deferred.fromCoroutine(self._ask(name, path, seconds)) for name in names]
        try:
            results = await DeferredList(asked, fireOnOneErrback=True, consumeErrors=True)
        except FirstError as error:  # such as a cancellation, when ood stops
            error.subFailure.raiseException()
        answers = zip(names, (value for _, value in results), strict=True)
        return {name: value for name, value in answers if value is not None}

    async def _ask(self, name: str, path: str, seconds: float) -> Any:
        try:
            answer = await self._members.ask(name, "GET", _member_path(path), seconds=seconds)
        except UnavailableError:
            self._silent[name] = self._clock.seconds() + BACKOFF_SECONDS
            return None
        except OodError:
            return None  # it doesn't have this app yet, or any more
        self._silent.pop(name, None)
        return answer

    def send(self, name: str, method: str, path: str, body: object) -> Deferred[Any]:
        """Send a command to a machine's API path; fail as it does."""
        return self._members.ask(name, method, _member_path(path), body)

    def receive(self, name: str, path: str, received: Callable[[bytes], None]) -> Deferred[None]:
        """Receive a stream from a machine's API path until it ends, or this is cancelled."""
        return self._members.receive(name, _member_path(path), received)

    def subscribe(self, changed: Callable[[], None]) -> Callable[[], None]:
        """Call ``changed`` when machines join, leave or stop responding. Returns a function that
        unsubscribes.
        """
        return self._members.subscribe(changed)


def _member_path(path: str) -> str:
    return f"/cluster/{TOPIC}{PREFIX}{path}"


class StreamFollower:
    """Follows a streamed API response of another machine line by line, reconnecting as needed.

    :param name: the machine.
    :param path: the path, or a function that returns it for each request.
    :param line: called with each line.
    :param begins: called before each request.
    :param gone: called once each time the machine stops responding.
    """

    def __init__(
        self,
        others: FanoutClient,
        clock: IReactorTime,
        name: str,
        path: str,
        line: Callable[[bytes], None],
        *,
        begins: Callable[[], None] = lambda: None,
        gone: Callable[[], None] = lambda: None,
    ) -> None:
        self._others = others
        self._clock = clock
        self._name = name
        self._path = path
        self._line = line
        self._begins = begins
        self._gone = gone
        self._reading: Deferred[None] | None = None
        self._cut = False
        self._misses = 0

    async def run(self) -> None:
        """Read until this is cancelled, or the machine has left the cluster."""
        unsubscribe = self._others.subscribe(self._changed)
        try:
            while self._name in self._others.names():
                ended = self._others.is_responding(self._name) and await self._read()
                self._misses += not ended
                if not ended and self._misses == MISSES_MAX:
                    self._gone()
                await deferLater(self._clock, RECONNECT_SECONDS)
        finally:
            unsubscribe()

    async def _read(self) -> bool:
        """Read to the end; return whether the stream ended cleanly."""
        lines = LineSplitter(LINE_BYTES_MAX)

        def received(data: bytes) -> None:
            self._misses = 0
            for one in lines.feed(data):
                self._line(one)

        self._begins()
        self._cut = False
        self._reading = self._others.receive(self._name, self._path, received)
        try:
            await self._reading
        except UnavailableError:
            return False
        except (OodError, TooLongError):
            return True
        except CancelledError:
            if not self._cut:
                raise
            return False
        finally:
            self._reading = None
        return True

    def _changed(self) -> None:
        """Abort the connection to a hung machine, which might otherwise stay open forever."""
        if self._reading is not None and not self._others.is_responding(self._name):
            self._cut = True
            self._reading.cancel()

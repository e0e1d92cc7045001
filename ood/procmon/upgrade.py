"""Records of running workers that one ood passes to the next, in an upgrade or after a crash.

Descriptors are recorded as numbers. They stay open when a process executes another program; those
of a killed ood come with other numbers from its descriptor store. Newer versions read records of
older ones, so only fields with a default may be added.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from itertools import chain

import msgspec

from ood.model.document import App
from ood.procmon.core.join import ProcessStats

UNKNOWN = -1
"""Stands for a process's connection count if the ood that kept the count was killed."""


def program_key(app: str, task: str) -> str:
    """Return ``APP/TASK`` for a cron job or background worker, or ``APP`` for the app itself."""
    return f"{app}/{task}" if task else app


class ListeningServer(msgspec.Struct, frozen=True):
    """A server that an app's process has opened, with its port and protocols.

    :ivar name: its id (joined) or key (cluster channel).
    :ivar plain: whether it speaks HTTP without TLS, as far as known.
    :ivar http2: whether it speaks only HTTP/2, without TLS.
    :ivar head_bytes: maximum size of a request head.
    :ivar http: whether it speaks HTTP, perhaps with TLS, as far as known.
    :ivar public: whether the app wants other machines to reach it.
    """

    name: int | str
    port: int
    plain: bool = True
    http2: bool = False
    head_bytes: int = 16_384
    http: bool = True
    public: bool = False


class SavedEndpoint(msgspec.Struct, frozen=True):
    """The state of the channel to a worker's process, saved for the next ood to resume.

    :ivar channel: the socket on which it joined.
    :ivar rest: the beginning of an incomplete message.
    :ivar given: number of connections that it got, or :data:`UNKNOWN`.
    """

    channel: int
    pid: int
    rest: bytes
    given: int
    servers: tuple[ListeningServer, ...]
    stats: ProcessStats


class SavedWorker(msgspec.Struct, frozen=True):
    """The record of a running worker or job, with which the next ood can take it over.

    :ivar app: its settings.
    :ivar outputs: the pipes from its standard streams, by their numbers there.
    :ivar ipc: Node's channel to it, if any.
    :ivar own_port: the port that was assigned to it, if any.
    :ivar started: time of its start, on the monotonic clock.
    :ivar began: start time according to the kernel, which distinguishes the process from a later
        one with the same id.
    :ivar state: its state; only one that is ``online`` can be taken over.
    :ivar held: whether requests are still withheld from it.
    :ivar unread: files with its output while no ood was running, by stream.
    :ivar omitted: number of lines missing in each file.
    :ivar task: the cron job or background worker that it runs, if any.
    :ivar site_port: the port of its server for visitors; 0 if that isn't known.
    """

    name: str
    app: App
    mode: str
    instance: int
    number: int
    serial: int
    token: str
    pid: int
    started: float
    outputs: dict[int, int]
    ipc: int | None
    own_port: int | None
    endpoints: tuple[SavedEndpoint, ...]
    began: int = 0
    state: str = "online"
    held: bool = False
    unread: dict[int, int] = {}
    omitted: dict[int, int] = {}
    task: str = ""
    site_port: int = 0

    @property
    def key(self) -> str:
        return program_key(self.name, self.task)

    @property
    def serves(self) -> bool:
        """Whether the next service can take it over.

        Workers on Node's cluster channel have too much state for that.
        """
        return self.state == "online" and not self.held and self.mode != "cluster"

    def descriptors(self) -> Iterator[int]:
        """Yield the descriptors that must stay open, those of outputs first."""
        yield from self.outputs.values()
        if self.ipc is not None:
            yield self.ipc
        for endpoint in self.endpoints:
            yield endpoint.channel

    def renumbered(self, numbers: Mapping[int, int]) -> SavedWorker:
        """Return a copy with other numbers for its descriptors."""
        endpoints = (
            msgspec.structs.replace(endpoint, channel=numbers[endpoint.channel])
            for endpoint in self.endpoints
        )
        return msgspec.structs.replace(
            self,
            outputs={stream: numbers[pipe] for stream, pipe in self.outputs.items()},
            ipc=None if self.ipc is None else numbers[self.ipc],
            endpoints=tuple(endpoints),
        )


class UpgradeState(msgspec.Struct, frozen=True):
    """The workers and sockets that a service leaves to the next, in an upgrade or a crash.

    :ivar listening: sockets that listen for visitors.
    :ivar children: children that exit by themselves, and have to be reaped.
    :ivar kept: connections without a proxy process; see
        :class:`~ood.proxysupervisor.supervisor.ProxySupervisor`.
    :ivar joining: sockets on which workers' processes join, and send misrouted requests, by
        directory.
    :ivar store: socket to the descriptor store, which the next version replaces by its own.
    :ivar app_ports: those of ``listening`` that are apps' own ports.
    :ivar retired_usage: see :class:`~ood.proxysupervisor.retired_usage.RetiredUsage`.
    :ivar cpu_seconds: the CPU time that has been recorded for each worker, by process ID.
    """

    workers: tuple[SavedWorker, ...] = ()
    listening: tuple[int, ...] = ()
    children: tuple[int, ...] = ()
    kept: dict[int, str] = {}
    joining: dict[str, tuple[int, int]] = {}
    store: int | None = None
    app_ports: tuple[int, ...] = ()
    retired_usage: tuple[int, ...] = ()
    cpu_seconds: dict[int, float] = {}

    def descriptors(self) -> Iterator[int]:
        """Yield all descriptors to keep open."""
        yield from self.listening
        yield from self.kept
        yield from self.retired_usage
        if self.store is not None:
            yield self.store
        for worker in self.workers:
            yield from worker.descriptors()


class InheritedWorkers:
    """Holds the workers and sockets that the previous ood left, until their apps claim them.

    Names are those of :func:`program_key`.
    """

    def __init__(
        self,
        workers: tuple[SavedWorker, ...] = (),
        joining: Mapping[str, tuple[int, int]] | None = None,
    ) -> None:
        self._serving: dict[tuple[str, int], SavedWorker] = {}
        self._leaving: list[SavedWorker] = []
        for worker in sorted(workers, key=lambda worker: worker.serial):
            if worker.serves:
                key = worker.key, worker.instance
                if key in self._serving:
                    self._leaving.append(self._serving[key])
                self._serving[key] = worker
            else:
                self._leaving.append(worker)
        self._joining = dict(joining or {})

    def take(self, name: str, instance: int) -> SavedWorker | None:
        """Remove and return the worker that serves in a slot; None if there is none."""
        return self._serving.pop((name, instance), None)

    def take_leaving(self, name: str) -> list[SavedWorker]:
        """Remove and return an app's workers that can't be taken over."""
        found = [worker for worker in self._leaving if worker.key == name]
        self._leaving = [worker for worker in self._leaving if worker.key != name]
        return found

    def take_rest(self, name: str) -> list[SavedWorker]:
        """Remove and return an app's remaining workers."""
        keys = [key for key in self._serving if key[0] == name]
        return [*self.take_leaving(name), *(self._serving.pop(key) for key in keys)]

    def take_joining(self, directory: str) -> tuple[int, int] | None:
        """Remove and return the sockets in ``directory``; None if there are none."""
        return self._joining.pop(directory, None)

    def workers(self) -> list[SavedWorker]:
        """Return the workers that haven't been taken yet."""
        return [*self._serving.values(), *self._leaving]

    def close(self) -> None:
        """Close the remaining sockets."""
        for descriptor in chain.from_iterable(self._joining.values()):
            os.close(descriptor)
        self._joining.clear()

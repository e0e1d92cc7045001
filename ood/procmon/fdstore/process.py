"""The descriptor store, in the process beside the service.

It holds copies of workers' channels and pipes. If the service is killed, workers don't notice:
their channels stay open, and their output is read here until the next service takes over. If none
does, the workers are ended.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import struct
import sys
import time
import traceback
from collections.abc import Sequence
from typing import Any

import msgspec
from twisted.internet import epollreactor
from twisted.internet.defer import Deferred, DeferredList
from twisted.internet.interfaces import IReactorTime
from twisted.internet.main import installReactor

from ood.common.cgroups import worker_cgroup
from ood.common.clock import MonotonicClock
from ood.common.descriptors import create_memfd, read_memfd
from ood.procmon.core.outputlines import OverflowBuffer
from ood.procmon.fdstore import messages as m
from ood.procmon.upgrade import SavedWorker
from ood.system import processes
from ood.system.processtree import ProcessTree

ORPHAN_SECONDS = 60.0
"""How long workers keep running without a service: systemd needs one or two seconds, people take
longer.
"""
SPOOL_BYTES_MAX = 4 << 20
"""Output to buffer per stream while there is no service; the oldest is dropped."""
READ_BYTES = 65_536
ANSWER_SECONDS = 10.0
"""Timeout for the next service to take over, which is the first thing it does."""
_CREDENTIALS = struct.Struct("iII")


class _Output:
    """The pipe from one of a worker's streams."""

    def __init__(self, pipe: int) -> None:
        self.pipe = pipe
        self._read = OverflowBuffer(SPOOL_BYTES_MAX)

    def read(self) -> bool:
        """Read available data; return False at the end."""
        try:
            data = os.read(self.pipe, READ_BYTES)
        except BlockingIOError:
            return True
        except OSError:
            return False
        self._read.add(data)
        return bool(data)

    def written(self) -> tuple[int, bytes]:
        """Return the number of omitted lines, and the buffered output.

        The output stays buffered, because the service may be killed before logging it.
        """
        return self._read.end()


class _Entry:
    """The descriptors stored under one name.

    :ivar content: their description.
    """

    def __init__(self, descriptors: Sequence[int], outputs: int) -> None:
        self.content, *self.others = descriptors
        self.outputs = [_Output(one) for one in self.others[:outputs]]

    def close(self) -> None:
        for one in (self.content, *self.others):
            os.close(one)


class FdStoreProcess:
    """The helper process's store, which keeps workers' descriptors open if ood is killed.

    It doesn't parse their descriptions, because proxy processes are forked from this process.
    """

    def __init__(self) -> None:
        self._next: socket.socket | None = None
        self._stopping = self._over = False
        self._entries: dict[str, _Entry] = {}

    def receive_all(self, service: socket.socket) -> bool:
        """Process the service's messages until the socket would block.

        Return False if the service has exited or no longer needs a store.
        """
        while True:
            try:
                message, descriptors = m.receive(service)
            except BlockingIOError:
                return True
            except OSError:
                return False
            match message:
                case m.Keep(name=name, outputs=outputs):
                    self._forget(name)
                    self._entries[name] = _Entry(descriptors, outputs)
                case m.Forget(name=name):
                    self._forget(name)
                case m.Lead():
                    self._next = socket.socket(fileno=descriptors[0])
                case m.Stopping():
                    self._stopping = True
                case _:
                    self._over = message is not None
                    return False

    def _forget(self, name: str) -> None:
        entry = self._entries.pop(name, None)
        if entry is not None:
            entry.close()

    # -- without a service

    def outlive_service(self) -> None:
        """Pass everything to the next services, or end the workers; nothing is kept afterwards."""
        while not self._over and (service := self._await_next()) is not None:
            with service:
                self.receive_all(service)
        for name in [*self._entries]:
            self._forget(name)
        if self._next is not None:
            self._next.close()

    def _await_next(self) -> socket.socket | None:
        """Wait for the next service and pass it everything; return the connection, or None."""
        workers = [one.content for one in self._entries.values() if os.fstat(one.content).st_size]
        if self._next is None or not workers:
            return None  # sockets alone would only block the ports
        outputs = {one.pipe: one for entry in self._entries.values() for one in entry.outputs}
        poll = select.poll()
        for one in (self._next.fileno(), *outputs):
            poll.register(one, select.POLLIN)
        grace = 0.0 if self._stopping else ORPHAN_SECONDS
        deadline, ending = time.monotonic() + grace, -1
        while True:
            left = None if ending >= 0 else max(deadline - time.monotonic(), 0) * 1000
            ready = {descriptor for descriptor, _ in poll.poll(left)}
            for pipe in outputs.keys() & ready:
                if not outputs[pipe].read():
                    poll.unregister(pipe)
            if (
                self._next.fileno() in ready
                and (service := self._hand_over(self._next)) is not None
            ):
                return service
            if ending in ready:
                return None
            if ending < 0 and time.monotonic() >= deadline:
                ending = _start_terminator(workers)
                poll.register(ending, select.POLLIN)

    def _hand_over(self, listener: socket.socket) -> socket.socket | None:
        """Pass everything to the connecting service; return the connection, or None if closed."""
        service, _ = listener.accept()
        raw = service.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
        if _CREDENTIALS.unpack(raw)[1] != os.geteuid():
            service.close()
            return None
        service.settimeout(ANSWER_SECONDS)
        try:
            for name, entry in self._entries.items():
                _send_entry(service, name, entry)
            m.send(service, m.AllKept())
        except OSError:
            service.close()
            return None
        service.settimeout(None)
        self._stopping = False
        return service


def _send_entry(service: socket.socket, name: str, entry: _Entry) -> None:
    read = [one.written() for one in entry.outputs]
    files = [create_memfd(data) for _, data in read]
    omitted = tuple(count for count, _ in read)
    try:
        message = m.Kept(name, len(files), omitted)
        m.send(service, message, entry.content, *entry.others, *files)
    finally:
        for one in files:
            os.close(one)


# -- without a next service


def _start_terminator(contents: Sequence[int]) -> int:
    """End workers in a separate process; return a descriptor that signals its exit.

    :param contents: files that describe them.
    """
    workers = [msgspec.msgpack.decode(read_memfd(one), type=SavedWorker) for one in contents]
    ended, ending = os.pipe()
    if os.fork() == 0:
        try:
            _end(workers)
        except Exception:
            traceback.print_exc()
        finally:
            os._exit(0)
    os.close(ending)  # only that process holds it now
    return ended


def _end(workers: Sequence[SavedWorker]) -> None:
    sys.modules.pop("twisted.internet.reactor", None)
    reactor: Any = epollreactor.EPollReactor()  # type: ignore[no-untyped-call]
    installReactor(reactor)  # type: ignore[no-untyped-call]
    clock = MonotonicClock(reactor)

    def begin() -> None:
        ends = [Deferred.fromCoroutine(_end_worker(clock, one)) for one in workers]
        _ = DeferredList(ends, consumeErrors=True).addCallback(lambda _: reactor.stop())

    reactor.callWhenRunning(begin)
    reactor.run(installSignalHandlers=False)


async def _end_worker(clock: IReactorTime, worker: SavedWorker) -> None:
    group = worker_cgroup(worker.name, worker.token)
    tree = ProcessTree(clock, worker.pid, worker.began, token=worker.token, group=group)
    if worker.state == "stopping":
        tree.mark_signalled()

    def exited() -> bool:
        process = processes.read(worker.pid)
        return process is None or process.zombie or process.started != worker.began

    deadline = clock.seconds() + worker.app.kill_timeout / 1000
    await tree.end(signal.Signals[worker.app.stop_signal], deadline, exited)

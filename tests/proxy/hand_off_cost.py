"""Measure the cost of one hand-off: ``python -m tests.proxy.hand_off_cost``.

Uses two in-memory workers and drains their pipes between rounds, so only ood's own cost is
measured. Reports the fastest round, as slower ones were disturbed.
"""

from __future__ import annotations

import os
import socket
import struct
import time
from typing import Any

from twisted.internet.task import Clock

from ood.proxy.ipc.state import ProxyState, Update, WorkerState
from ood.proxy.ipc.workers import WorkerPools
from tests.procmon.machine import Machine

BATCH = 60
ROUNDS = 400


def empty(theirs: socket.socket) -> int:
    """Drain the socket and return the number of connections received."""
    count = 0
    while True:
        try:
            _, descriptors, _, _ = socket.recv_fds(theirs, 2, 1)
        except BlockingIOError:
            return count
        count += 1
        for descriptor in descriptors:
            os.close(descriptor)


def microseconds(began: int) -> float:
    return (time.perf_counter_ns() - began) / BATCH / 1000


def refused(app: str, sock: socket.socket) -> None:
    """Never called: these workers refuse nothing."""


def metric() -> tuple[float, float, float]:
    """Return the microseconds per hand-off, per acknowledgement and per bare system call."""
    machine: Any = Machine()
    pools = WorkerPools(machine, Clock(), lambda _: None, dict)
    pools.keep({"app"})
    states = {number: WorkerState("app", number, accepting=True, server=0) for number in (1, 2)}
    pools.update(Update(ProxyState(workers=states)))
    pool, pipes, counts = pools.backends("app"), [], [0, 0]
    for number in states:
        ours, theirs = socket.socketpair()
        theirs.setblocking(False)
        pools.open(number, ours)
        pipes.append(theirs)
    given, settled = [], []
    for _ in range(ROUNDS):
        sockets = [socket.socket() for _ in range(BATCH)]
        began = time.perf_counter_ns()
        for sock in sockets:
            pool.hand_off(sock, refused)
        given.append(microseconds(began))
        for place, theirs in enumerate(pipes):
            counts[place] += empty(theirs)
        began = time.perf_counter_ns()
        for number, count in zip(states, counts, strict=True):
            worker = pools.worker(number)
            assert worker is not None
            worker.line_received(b'{"ood":"ack","n":%d}' % count)
        settled.append(microseconds(began))
    return min(given), min(settled), bare()


def bare() -> float:
    """Return the microseconds per bare ``sendmsg`` call."""
    left, right = socket.socketpair()
    right.setblocking(False)
    found = []
    for _ in range(ROUNDS):
        began = time.perf_counter_ns()
        for _ in range(BATCH):
            rights = struct.pack("i", right.fileno())
            left.sendmsg((b"CA",), ((socket.SOL_SOCKET, socket.SCM_RIGHTS, rights),))
        found.append(microseconds(began))
        empty(right)
    return min(found)


if __name__ == "__main__":
    hand_off, settle, call = metric()
    print(f"hand_off {hand_off:.2f} us (of it the bare sendmsg {call:.2f} us), ack {settle:.2f} us")

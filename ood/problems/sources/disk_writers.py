"""Counts what the apps' processes write, and pauses or ends them."""

from __future__ import annotations

import os
import signal
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from ood.model.death import KillReason
from ood.problems.sources.core.filling import CAUSE_SHARE, Writer
from ood.system import processes, suspend
from ood.system.oomkiller import MemoryConsumer
from ood.system.open_files import written_files
from ood.system.processes import has_busy_thread

BLOCK_BYTES = 4096
"""Space that the smallest write may take."""
BLOCK_UNIT_BYTES = 512
"""Unit of ``st_blocks``."""
BYTES_PER_CPU_SECOND, FILES_PER_CPU_SECOND = 3 << 30, 500_000
"""Upper bounds on a process's speed, for what the kernel doesn't count."""

Amounts = tuple[float, float, float]
"""Upper bounds on the bytes and the inodes that processes have added, and on all their output."""
SENT = 2
"""Index of the last, which includes what they have sent to a database."""


class OpenFile(NamedTuple):
    consumer: MemoryConsumer
    inode: int
    path: str


def writer_of(consumer: MemoryConsumer) -> Writer:
    return Writer(consumer.app, consumer.is_one_off)


class Census:
    """The apps' processes at one moment, and how much they have written.

    :param device: the disk's number. For a block device, the kernel counts writes to files apart
        from those to sockets and pipes.
    """

    def __init__(self, consumers: Iterable[MemoryConsumer], now: float, device: int) -> None:
        graph = processes.ProcessGraph(processes.read_table())
        self.at, self._device = now, device
        self.members = {consumer: consumer.tree.alive(graph) for consumer in consumers}
        self.users: dict[str, set[int]] = defaultdict(set)
        self._amounts: dict[MemoryConsumer, Amounts] = {}
        for consumer, members in self.members.items():
            size = files = sent = 0.0
            for member in members:
                with suppress(OSError, ValueError):  # it has exited
                    self.users[consumer.app].add(int(processes.status_field(member.pid, "Uid")))
                    counts = processes.io_counters(member.pid)
                    anywhere = counts["wchar"] + counts["syscw"] * BLOCK_BYTES
                    sent += anywhere
                    size += counts["write_bytes"] if os.major(device) else anywhere
                    if not counts:  # some programs hide them, as the SFTP server does
                        size += member.cpu_seconds * BYTES_PER_CPU_SECOND
                    files += counts["syscr"] + counts["syscw"]
                    files += member.cpu_seconds * FILES_PER_CPU_SECOND
            self._amounts[consumer] = size, files, sent

    def since(self, earlier: Census | None, resource: int) -> dict[MemoryConsumer, float]:
        """Return what each consumer has written since an earlier census, or since its start."""
        before = {} if earlier is None else earlier._amounts
        return {
            consumer: max(amounts[resource] - before.get(consumer, (0, 0, 0))[resource], 0)
            for consumer, amounts in self._amounts.items()
        }

    def by_writer(self, earlier: Census | None, resource: int) -> dict[Writer, float]:
        written: dict[Writer, float] = defaultdict(float)
        for consumer, amount in self.since(earlier, resource).items():
            written[writer_of(consumer)] += amount
        return dict(written)

    def busiest(
        self, writer: Writer, earlier: Census | None, resource: int, least: float
    ) -> set[MemoryConsumer]:
        """Return the writer's consumers that have done its writing, unlike an idle shell."""
        written = self.since(earlier, resource)
        own = {one: amount for one, amount in written.items() if writer_of(one) == writer}
        least = max([least, *own.values()]) * CAUSE_SHARE
        return {consumer for consumer, amount in own.items() if amount >= least}

    def open_files(self) -> dict[OpenFile, int]:
        """Return the sizes of the files that processes are writing to at this moment."""
        return {
            OpenFile(consumer, status.st_ino, path): status.st_blocks * BLOCK_UNIT_BYTES
            for consumer, members in self.members.items()
            for path, status in written_files(
                one.pid for one in members if has_busy_thread(one.pid)
            )
            if status.st_dev == self._device
        }

    def is_busy(self, writer: Writer) -> bool:
        """Whether one of a writer's threads runs; despite a pause, it finishes a write."""
        trees = (members for one, members in self.members.items() if writer_of(one) == writer)
        return any(has_busy_thread(member.pid) for members in trees for member in members)

    def pids(self, app: str) -> list[int]:
        trees = (members for one, members in self.members.items() if one.app == app)
        return [member.pid for members in trees for member in members]

    def groups(self, writer: Writer) -> list[int]:
        """Return a writer's process groups, the oldest first. No fork escapes a group's signal."""
        trees = (members for one, members in self.members.items() if writer_of(one) == writer)
        found: dict[int, None] = {}
        for member in sorted((one for tree in trees for one in tree), key=lambda one: one.started):
            with suppress(ProcessLookupError):
                found[os.getpgid(member.pid)] = None
        return [-group for group in found if group != os.getpgrp()]  # ood's own, after a fork


class Pauses:
    """The paused writers, none of which stays paused if ood dies.

    :ivar groups: their process groups, in the order in which they get to run.
    """

    def __init__(self) -> None:
        self.groups: dict[Writer, list[int]] = {}
        self._watcher: suspend.ResumeOnExit | None = None

    def pause(self, writer: Writer, groups: list[int]) -> None:
        """Pause a writer, and put it last in line."""
        self.groups[writer] = [*dict.fromkeys((*self.groups.pop(writer, ()), *groups))]
        self._cover()
        suspend.suspend(self.groups[writer])

    def resume(self, *writers: Writer) -> None:
        for writer in writers:
            suspend.resume(self.groups.pop(writer))
            self._cover()

    def _cover(self) -> None:
        self._watcher = self._watcher or suspend.ResumeOnExit()
        self._watcher.cover(group for groups in self.groups.values() for group in groups[::-1])
        if not self.groups:
            self._watcher.close()
            self._watcher = None


def end(consumers: Iterable[MemoryConsumer], why: KillReason, signum: signal.Signals) -> None:
    """Signal all processes of the consumers, whose owners then report ``why``."""
    for consumer in consumers:
        consumer.killed = why
        processes.send_signal(consumer.tree.alive(), signum)

"""Kills a build or a worker before the server runs out of memory.

The kernel acts too late: it first evicts the code of all programs, again and again, which can stall
the server for minutes. A control group around all apps would stall them in the same way, and its
limit would ignore what the databases use. So ood watches the available memory, as earlyoom does.
"""

from __future__ import annotations

import signal
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.common.clock import PeriodicCall
from ood.errors import Remedy
from ood.model.death import KillReason
from ood.model.remedies import setting_remedy
from ood.system import machine, processes
from ood.system.processtree import ProcessTree

RESERVE_SHARE, RESERVE_BYTES_MAX = 1 / 16, 256 << 20
"""The default reserve, which keeps the code of running programs in memory."""
SETTING_SHARE_MAX = 0.5
"""Largest reserve: a setting that was meant for a larger server must not kill every app."""
CHECK_SECONDS_MIN, CHECK_SECONDS_MAX = 0.1, 2.0
"""Intervals between checks, close to the reserve and far from it."""
LEAK_BYTES_PER_SECOND = 256 << 20
"""The next check comes before a leak of this speed reaches the reserve."""
EXIT_SECONDS = 10.0
"""Longest wait for killed processes to release their memory, before others are killed."""
ADD_MEMORY = Remedy("add memory or swap, see", "ood help memory")


@dataclass(eq=False)
class MemoryConsumer:
    """A worker, job run or command whose processes ood may kill to free memory, or to save a disk.

    :ivar limit_bytes: the app's ``memoryLimit`` setting.
    :ivar is_one_off: whether it is a command, build or job, which nothing starts again.
    :ivar killed: the reason, once ood has killed the processes.
    """

    app: str
    tree: ProcessTree
    limit_bytes: int | None = None
    is_build: bool = False
    is_one_off: bool = False
    killed: KillReason | None = None

    def killed_by_kernel(self) -> KillReason | None:
        """Explain a kill by the kernel, if the consumer's own limit has caused one."""
        group = self.tree.group
        if self.limit_bytes and group is not None and group.had_oom_kill():
            return _over_limit(self.app, self.limit_bytes)
        return None


class OomKiller(PeriodicCall):
    """Kills builds or workers when free memory falls below ``memoryReserve``.

    It also enforces each ``memoryLimit`` on the sum of memory and swap.

    :param available: returns the available memory and swap, in bytes.
    :param total: returns the server's memory, in bytes.
    :ivar consumers: the workers, jobs and builds that may be killed; callers add and remove them.
    :ivar finished: the number of one-off consumers that have been removed, by app.
    :ivar setting: the value of ``memoryReserve``.
    """

    log = Logger()

    def __init__(
        self,
        clock: IReactorTime,
        available: Callable[[], int] = machine.free_bytes_with_swap,
        total: Callable[[], int] = machine.total_bytes,
    ) -> None:
        super().__init__(clock, CHECK_SECONDS_MAX, self._check)
        self.consumers: set[MemoryConsumer] = set()
        self.finished: Counter[str] = Counter()
        self.setting: int | None = None
        self._available, self._total = available, total
        self._dying: list[processes.Process] = []
        self._killed_at = 0.0

    def remove(self, consumer: MemoryConsumer) -> None:
        self.consumers.discard(consumer)
        self.finished[consumer.app] += consumer.is_one_off

    @property
    def reserve_bytes(self) -> int:
        if self.setting is None:
            return self._default_bytes
        return min(self.setting, int(self._total() * SETTING_SHARE_MAX))

    @property
    def _default_bytes(self) -> int:
        return min(int(self._total() * RESERVE_SHARE), RESERVE_BYTES_MAX)

    def _check(self) -> None:
        self._enforce_limits()
        self._seconds = self._keep_reserve()
        self.stop()
        self.start()

    def _enforce_limits(self) -> None:
        """Apply each limit to the sum of memory and swap, which cgroup v2 only limits apart."""
        for consumer in self.consumers:
            limit, group = consumer.limit_bytes, consumer.tree.group
            if limit and group is not None and not consumer.killed:
                # A group's count starts again at 0 when the service restarts after a crash.
                largest = max(map(processes.held_bytes, group.members()), default=0)
                if max(group.held_bytes(), largest) > limit:
                    self._kill(consumer, _over_limit(consumer.app, limit))

    def _keep_reserve(self) -> float:
        """Kill a consumer if necessary; return the time until the next check."""
        if not self.consumers or not self.reserve_bytes:
            return CHECK_SECONDS_MAX
        spare = self._available() - self.reserve_bytes
        if spare < 0 and not self._is_releasing():
            sizes = self._sizes()
            victim = _choose(sizes, self._default_bytes)
            if victim is None:
                return CHECK_SECONDS_MAX
            self._kill(victim, _over_reserve(victim, sizes[victim]))
        return min(max(spare / LEAK_BYTES_PER_SECOND, CHECK_SECONDS_MIN), CHECK_SECONDS_MAX)

    def _sizes(self) -> dict[MemoryConsumer, int]:
        graph = processes.ProcessGraph(processes.read_table())
        return {
            consumer: sum(processes.held_bytes(member.pid) for member in consumer.tree.alive(graph))
            for consumer in self.consumers
        }

    def _is_releasing(self) -> bool:
        """Whether killed processes may still hold memory, as the threads of a zombie do."""
        is_recent = self._clock.seconds() - self._killed_at < EXIT_SECONDS
        return is_recent and any(processes.read(process.pid) for process in self._dying)

    def _kill(self, consumer: MemoryConsumer, why: KillReason) -> None:
        consumer.killed = why
        self._dying, self._killed_at = consumer.tree.alive(), self._clock.seconds()
        processes.send_signal(self._dying, signal.SIGKILL)
        what = "a build" if consumer.is_build else "a process"
        self.log.warn("killed {what} of {app}: {why}", what=what, app=consumer.app, why=why.text)


def _choose(sizes: Mapping[MemoryConsumer, int], least_bytes: int) -> MemoryConsumer | None:
    """Return the largest build, or else the largest consumer of the largest app.

    :param least_bytes: a smaller build or app isn't the cause, and killing it wouldn't help.
    """
    totals = Counter[tuple[str, bool]]()
    for consumer, size in sizes.items():
        totals[consumer.app, consumer.is_build] += size
    ranks = {
        consumer: (consumer.is_build, total, size)
        for consumer, size in sizes.items()
        if (total := totals[consumer.app, consumer.is_build]) >= least_bytes
    }
    return max(ranks, key=ranks.__getitem__, default=None)


def _over_reserve(victim: MemoryConsumer, size: int) -> KillReason:
    text = f"it used {size >> 20} MB when the server ran out of memory (memoryReserve)"
    if victim.is_build:
        return KillReason(text, ADD_MEMORY)
    advice = f"if its memory use keeps growing, the app has a leak; otherwise {ADD_MEMORY.text}"
    return KillReason(text, Remedy(advice, ADD_MEMORY.steps))


def _over_limit(app: str, limit: int) -> KillReason:
    megabytes = limit >> 20
    remedy = setting_remedy("if it needs more", app, "memoryLimit", f"{2 * megabytes}M")
    return KillReason(f"it reached its memoryLimit of {megabytes}M", remedy)

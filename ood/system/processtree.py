"""Ends all processes of a worker."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Collection, Iterable

from twisted.internet.interfaces import IReactorTime

from ood.common.cgroups import WorkerCgroup
from ood.common.clock import Condition
from ood.system import processes
from ood.system.processes import Process

POLL_SECONDS = 0.025
"""Interval between checks for exited processes: a grandchild's exit isn't reported."""
LAUNCHER_SECONDS = 2.0
"""Time for a launcher to exit by itself once its app has exited."""
REST_SHARE = 0.2
"""Share of the time for processes that the app has started, but not ended."""
KILLED_SECONDS = 5.0
"""Timeout after SIGKILL: a process may be blocked by a broken disk."""
SHELLS = frozenset(("sh", "dash", "bash", "ash", "zsh", "ksh"))
"""Shells don't forward signals, and a surviving one may start the app again."""
PACKAGE_MANAGERS = frozenset(("npm", "pnpm", "yarn"))
"""Package managers forward each signal, and end with the app."""

LAUNCHERS = SHELLS | PACKAGE_MANAGERS


class ProcessTree:
    """Tracks, signals and stops all processes of one worker.

    These are the members of its session, the processes that have registered with ood to receive
    connections, and their descendants. A detached process, such as a headless browser, is found by
    the worker's control group or, without one, by the token in its environment.

    :param root: the worker's first process, which leads its session.
    :param began: the root's start in ticks since boot; required if its ID may have been reused.
    :param token: the value of the environment variable ``OOD_TOKEN``, unique to the worker.
    :param group: the worker's control group, if it has one.
    :ivar began: the root's start time; 0 if it exited immediately.
    :ivar sent: signals that were sent; SIGKILL only if the root got it.
    :ivar timed_out: whether the app itself, which may run below launchers, had to be killed.
    """

    def __init__(
        self,
        clock: IReactorTime,
        root: int,
        began: int = 0,
        *,
        token: str = "",
        group: WorkerCgroup | None = None,
    ) -> None:
        self._clock = clock
        self._root = root
        self._token = token
        self.group = group
        self._tracked: dict[int, Process] = {}
        self._signalled: set[int] = set()
        self.sent: set[signal.Signals] = set()
        self.timed_out = False
        self._changes = Condition(clock)
        process = processes.read(root)
        if process is not None and began in (0, process.started):
            self._tracked[root] = process
            began = process.started
        self.began = began

    def track(self, pid: int) -> None:
        """Remember a process that joined, which may have left the session."""
        process = processes.read(pid)
        if process is not None:
            self._tracked[pid] = process

    def mark_signalled(self) -> None:
        self._signalled = {process.pid for process in self.alive()}

    def alive(self, graph: processes.ProcessGraph | None = None) -> list[Process]:
        """Return the living processes, and remember them.

        :param graph: the system's processes, if they have just been read.
        """
        graph = graph or processes.ProcessGraph({} if self._is_gone() else processes.read_table())
        table = graph.table
        roots = {
            pid
            for pid, process in self._tracked.items()
            if pid in table and table[pid].started == process.started
        }
        if self._root not in table:
            roots.add(self._root)  # its id isn't reused while its session has members
        if self.group is not None:
            roots.update(self.group.members())
        found = graph.family(roots)
        self._tracked = {process.pid: process for process in found}
        return found

    def _is_gone(self) -> bool:
        if self.group is not None and self.group.members():
            return False
        return not processes.any_in_use({self._root, *self._tracked})

    def others(self, joined: Collection[int]) -> list[str]:
        """Return the names of processes that haven't joined, and have no child that has."""
        alive = {process.pid: process for process in self.alive()}
        covered = set[int]()
        for joiner in joined:
            pid = joiner
            while pid in alive and pid not in covered:
                covered.add(pid)
                pid = alive[pid].parent
        return [
            member.name
            for member in alive.values()
            if member.pid not in covered and not member.zombie
        ]

    def runs_only(self, pid: int) -> bool:
        """Whether there is no process but ``pid``, and the launchers that wait for it."""
        alive = self.alive()
        program = signal_targets(alive, self._root)[-1:]
        return [process.pid for process in program] == [pid] and not self.others({pid})

    def send_signal(self, signum: signal.Signals) -> bool:
        """Send a signal to the app's own process; return False if that has no handler.

        A process that starts others, such as the primary of Node's cluster, gets it for them.
        """
        alive = self.alive()
        program = signal_targets(alive, self._root)[-1:]
        others = [member for member in alive if member.name.split(" ")[0] not in LAUNCHERS]
        for candidates in (program, others):
            handling = [
                member for member in candidates if processes.catches_signal(member.pid, signum)
            ]
            if handling:
                processes.send_signal(handling, signum)
                return True
        return False

    async def end(
        self, signum: signal.Signals, deadline: float, exited: Callable[[], bool]
    ) -> list[Process]:
        """Signal the app, later the others, and kill them at ``deadline``; return the survivors.

        Each process gets the signal only once, because many apps exit immediately after a second
        one. While the app runs, it is responsible for its child processes.
        """
        if self._token:
            self._find_detached()
        first = signal_targets(self.alive(), self._root)
        self._signal_once(first, signum)
        clock, changes = self._clock, self._changes
        rest_deadline = deadline - (deadline - clock.seconds()) * REST_SHARE
        await changes.until(
            lambda: not any(map(processes.is_alive, first)), rest_deadline, POLL_SECONDS
        )
        launcher_deadline = min(clock.seconds() + LAUNCHER_SECONDS, rest_deadline)
        await changes.until(exited, launcher_deadline, POLL_SECONDS)
        if not await changes.until(lambda: self._end_rest(signum), deadline, POLL_SECONDS):
            self.timed_out = any(
                processes.is_alive(program) or program.name.partition(" ")[0] in LAUNCHERS
                for program in first[-1:]
            )
            killed = clock.seconds() + KILLED_SECONDS
            await changes.until(self._kill, killed, POLL_SECONDS)
        survivors = self.alive()
        if self.group is not None and not survivors:
            self.group.remove()
        return survivors

    def _find_detached(self) -> None:
        """Find processes that are linked to the worker only by their environment.

        After its parent's exit, such a process is a child of one of ood's ancestors, usually init.
        """
        table, reapers, pid = processes.read_table(), {1}, os.getpid()
        while pid in table and pid not in reapers:
            pid = table[pid].parent
            reapers.add(pid)
        orphans = (member for member in table.values() if member.parent in reapers)
        for process in orphans:
            since = process.started >= self.began
            if since and processes.environment(process.pid).get("OOD_TOKEN") == self._token:
                self._tracked[process.pid] = process

    def _signal_once(self, targets: list[Process], signum: signal.Signals) -> None:
        new = [process for process in targets if process.pid not in self._signalled]
        self._signalled.update(process.pid for process in new)
        if new:
            self._send(new, signum)

    def _send(self, targets: list[Process], signum: signal.Signals) -> None:
        if signum != signal.SIGKILL or any(process.pid == self._root for process in targets):
            self.sent.add(signum)
        processes.send_signal(targets, signum)

    def _end_rest(self, signum: signal.Signals) -> bool:
        alive = self.alive()
        self._signal_once(alive, signum)
        return not alive

    def _kill(self) -> bool:
        alive = self.alive()
        self._send(alive, signal.SIGKILL)
        return not alive


def signal_targets(processes: Iterable[Process], root: int) -> list[Process]:
    """Descend through shells and package managers; return the app's process and the shells.

    A package manager gets none: it would forward the signal, and an app that gets two may cut its
    clean-up short. A shell or package manager with several children gets the signal itself.

    :param processes: all processes of one worker.
    :param root: the ID of the worker's first process.
    """
    by_pid = {process.pid: process for process in processes}
    found: list[Process] = []
    process = by_pid.get(root)
    while process is not None:
        name = process.name.partition(" ")[0]
        children = [member for member in by_pid.values() if member.parent == process.pid]
        if len(children) != 1 or name not in LAUNCHERS:
            return [*found, process]
        if name in SHELLS:
            found.append(process)
        process = children[0]
    return found

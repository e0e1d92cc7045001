"""Plays a seed's plan on a server: runs each step with its trouble, and has it judged."""

from __future__ import annotations

import statistics
import subprocess
import time
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from functools import partial

from tests.integration.commands.transcript import Transcript
from tests.integration.promises.access import AccessActions, mail_leaks
from tests.integration.promises.actions import RENAMED, Action, Actions, World
from tests.integration.promises.model import UNCHANGED, BrokenPromiseError, Data, Observation
from tests.integration.promises.plan import FULL_DISK, KILL, KILLS, MACHINE, Move, Plan, Step, plan
from tests.integration.promises.server import RECOVERY_SECONDS, Server
from tests.integration.promises.shapes import Shape
from tests.integration.promises.sites import PSQL, Site
from tests.integration.promises.terminal import Terminal
from tests.support import sshd
from tests.support.machines import Machine, why_not
from tests.support.ood import PATIENCE_SECONDS, wait_until

PROGRAMS = {
    "postgres": (str(PSQL), "pg_lsclusters"),
    "mariadb": ("mariadbd", "mariadb"),
    "mongodb": ("mongod", "mongoimport", "mongoexport"),
    "redis": ("redis-server", "redis-cli"),
    "sqlite": ("/usr/bin/python3",),
}
ROOM_BYTES = (0, 64 << 10, 1 << 20, 8 << 20, 24 << 20)
"""Free space on a full disk: from nothing to enough for a part of the work."""
FULL_SECONDS = 30
"""The disk gets room again after this time, because MariaDB waits for that."""
LOG_CHARACTERS = 3000


@dataclass(frozen=True)
class Finding:
    """A broken promise.

    :ivar report: its reason with the seed, the commands so far and the end of the service's log.
    """

    seed: int
    step: str
    reason: str
    report: str


class Player:
    """Plays one seed.

    :cvar programs: those that every seed needs.
    """

    programs: tuple[str, ...] = ("node", "npm", "restic")

    def __init__(self, transcript: Transcript) -> None:
        self._transcript = transcript
        self._plan = self.plan(transcript.seed)
        self._threads = ThreadPoolExecutor()
        self._server = self._new_server()
        self._sites = {shape.name: self._new_site(shape) for shape in self._plan.shapes}
        self._world = World(self._server, self._sites)
        self._durations: dict[str, float] = {}
        self._step = "setting up"

    @staticmethod
    def plan(seed: int) -> Plan:
        return plan(seed)

    @classmethod
    def cannot_play(cls, seed: int) -> str:
        """Return what this machine lacks for a seed; "" if nothing."""
        stores = {store for shape in cls.plan(seed).shapes for _, store in shape.places()}
        needed = [program for store in sorted(stores) for program in PROGRAMS.get(store, ())]
        needed += ("ssh", sshd.PROGRAM or "sshd") if cls.plan(seed).has_access else ()
        return why_not(*cls.programs, *needed)

    def summary(self) -> str:
        return f"{self._transcript.counts.total()} commands"

    def _new_server(self) -> Server:
        return Server()

    def _new_site(self, shape: Shape) -> Site:
        return Site(self._server, shape, self._first_machine(shape))

    def _first_machine(self, shape: Shape) -> Machine:
        return self._server.machine

    def _set_up(self) -> None:
        self._server.start()
        for site in self._sites.values():
            site.add()

    def play(self, goes_on: Callable[[int], bool]) -> Generator[Finding, None, None]:
        """Yield the broken promises, and remove the server.

        After one, the sites' present data counts as right. A site that stays down ends the seed.

        :param goes_on: tells whether to play the step with this number; the first is 1.
        """
        # The threads outlive the server: a machine ends with the thread that booted it.
        with self._threads, closing(self._server):
            yield from self._findings(goes_on)

    def _findings(self, goes_on: Callable[[int], bool]) -> Iterator[Finding]:
        try:
            self._set_up()
            for number, step in enumerate(self._plan.steps, 1):
                if not goes_on(number):
                    break
                moves = " and ".join(f"{move.action} {move.site}" for move in step.moves)
                self._step = f"step {number}, {moves}" + f" ({step.trouble})" * bool(step.trouble)
                self._transcript.note(self._step)
                if reasons := self._play(step, f"step {number}"):
                    yield self._finding("; ".join(reasons))
                    saved = all(map(self._world.backups_of, self._sites))
                    if step.moves[0].action == "backup" and not saved:
                        return
                    for site in self._sites.values():
                        site.history.lose_track()
                        site.create_tables()
            Terminal(self._server, self._sites, self._transcript, "").assert_matches_its_export()
        except (AssertionError, subprocess.TimeoutExpired) as error:
            yield self._finding(f"can't go on: {error}")

    def _finding(self, reason: str) -> Finding:
        report = self._transcript.failure(f"{self._step}: {reason}")
        logs = "".join(
            f"\nservice of {name}:\n{machine.log()[-LOG_CHARACTERS:]}"
            for name, machine in self._server.machines.items()
            if machine.running
        )
        self._transcript.note(f"  BROKEN: {reason}")
        return Finding(self._transcript.seed, self._step, reason, report + logs)

    def _actions(self, step: Step, move: Move, when: str) -> Actions:
        terminal = Terminal(self._server, self._sites, self._transcript, step.trouble)
        return AccessActions(self._world, terminal, self._sites[move.site], move.pick, when)

    def _play(self, step: Step, when: str) -> list[str]:
        """Run a step; return the promises that it broke."""
        actions: list[Action] = [
            getattr(self._actions(step, move, when), move.action)() for move in step.moves
        ]
        with ExitStack() as stack:
            written = {name: stack.enter_context(s.visited()) for name, s in self._sites.items()}
            commands = self._give(step, actions)
            self._recover(step)
        self._settle(step)
        for site in (move.site for move in step.moves if move.action == "rename"):
            wait_until(partial(self._rename_back, site), f"{site} is back", RECOVERY_SECONDS)
        reasons = [_reason(error) for command in commands if (error := command.exception())]
        patience = RECOVERY_SECONDS if step.trouble else PATIENCE_SECONDS
        seen = {}
        for name, site in self._sites.items():
            before, site.data = site.data, self._read(site, patience, reasons)
            reasons += site.leaks()
            stores = site.shape.all_stores
            seen[name] = Observation(stores, before, frozenset(written[name]), site.data)
        for action in actions:
            try:
                with suppress(StopIteration):
                    action.send(seen)
            except BrokenPromiseError as error:
                reasons.append(str(error))
        if self._plan.has_access:
            reasons += (
                *self._world.keys.leaks(self._sites),
                *mail_leaks(self._server, self._sites),
            )
        if step.trouble == FULL_DISK:
            for site in self._sites.values():
                site.history.disk_was_full()
        return reasons + self._bystanders(step, seen)

    def _give(self, step: Step, actions: Sequence[Action]) -> list[Future[None]]:
        """Give the commands of a step, and cause its trouble meanwhile."""
        name = step.moves[0].action
        usual = self._durations.get(name) or statistics.median(self._durations.values() or [0])
        delay = step.moment * usual
        began = time.monotonic()
        commands = self._world.commands = []
        commands.extend(self._threads.submit(next, action) for action in actions)
        self._disturb(step, commands, delay)
        wait(commands)
        if not step.trouble:
            self._durations[name] = time.monotonic() - began
        return commands

    def _disturb(self, step: Step, commands: Sequence[Future[None]], delay: float) -> None:
        if step.trouble == KILL:
            wait(commands, delay)
            self._server.machine.kill_service()
        elif step.trouble == FULL_DISK:
            wait(commands, delay * step.moment)  # early, to leave work that needs room
            with self._server.full_disk(ROOM_BYTES[int(step.room * len(ROOM_BYTES))]):
                wait(commands, FULL_SECONDS)

    def _recover(self, step: Step) -> None:
        """End a step's trouble, while the clients still write."""
        if step.trouble == KILL:
            self._server.machine.start()

    def _settle(self, step: Step) -> None:
        """Wait for the work that has outlived a step's commands."""
        if step.trouble in {*KILLS, FULL_DISK}:
            wait_until(self._migrations_ended, "migrations have ended", RECOVERY_SECONDS)

    def _rename_back(self, site: str) -> bool:
        self._server.machine.run("rename", RENAMED + site, site)
        return not self._server.machine.run("config", "-a", site).returncode

    def _migrations_ended(self) -> bool:
        machines = [machine for machine in self._server.machines.values() if machine.on]
        return not any("migrate.js" in machine.shell("ps", "axww") for machine in machines)

    def _look(self, site: Site) -> Data:
        return site.read()

    def _read(self, site: Site, seconds: float, reasons: Sequence[str]) -> Data:
        """Return a site's data as soon as it answers.

        :param reasons: the promises that the step has broken so far.
        """
        answers: list[Data | BrokenPromiseError] = []

        def answers_now() -> bool:
            try:
                answers[:] = [self._look(site)]
            except BrokenPromiseError as error:
                answers[:] = [error]
            return isinstance(answers[0], frozenset)

        with suppress(AssertionError):
            wait_until(answers_now, f"{site.name} answers", seconds)
        if isinstance(answers[0], BrokenPromiseError):
            machine = site.machine if site.machine.on else self._server.machine
            self._transcript.note(machine.run("status").stdout if machine.on else "")
            raise BrokenPromiseError("; ".join([*reasons, str(answers[0])]))
        return answers[0]

    def _meant(self, step: Step) -> set[str]:
        """Return the sites that a step's actions judge."""
        if step.moves[0].action == "new_machine":
            return set(self._sites)
        return {move.site for move in step.moves if move.action not in MACHINE}

    def _bystanders(self, step: Step, seen: Mapping[str, Observation]) -> list[str]:
        """Describe the changes of sites that no command was meant to change."""
        others = [name for name in seen if name not in self._meant(step)]
        changes = {name: seen[name].differences(UNCHANGED) for name in others}
        return [
            f"another site, {name}, has changed: {text}" for name, text in changes.items() if text
        ]


def _reason(error: BaseException) -> str:
    """Return the message of a broken promise; raise any other error."""
    if not isinstance(error, BrokenPromiseError):
        raise error
    return str(error)

"""Plays a seed's plan on three machines."""

from __future__ import annotations

import json
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, wait
from contextlib import suppress
from functools import partial
from typing import Any

from tests.integration.commands.transcript import Transcript
from tests.integration.promises.actions import Action, Actions
from tests.integration.promises.cluster.actions import LOCKED, ClusterActions
from tests.integration.promises.cluster.job import Job
from tests.integration.promises.cluster.plan import STATELESS, plan
from tests.integration.promises.cluster.servers import Cluster
from tests.integration.promises.cluster.terminal import ClusterTerminal
from tests.integration.promises.model import BrokenPromiseError, Data, describe
from tests.integration.promises.plan import (
    ABSENT,
    BLACKOUT,
    CUT,
    KILL,
    KILLS,
    POWER,
    Move,
    Plan,
    Step,
)
from tests.integration.promises.playing import Finding, Player
from tests.integration.promises.server import RECOVERY_SECONDS
from tests.integration.promises.shapes import Shape
from tests.integration.promises.sites import Site
from tests.integration.promises.terminal import SUCCESS, text_of
from tests.support.machines import Machine
from tests.support.ood import wait_until

AWAY_SECONDS = 30
"""A machine comes back after this time even if a command still waits for it."""
PAUSE_SECONDS_MAX = 5.0
"""Longest time for which the failure of one machine may leave the address without an answer."""
NO_RELEASE = "19700101-000000-0000"
COPIES = "copies {}"
QUESTIONS: Mapping[str, Callable[[Any, str], Any]] = {
    "config -a {}": lambda answer, _: answer,
    "releases {}": lambda answer, _: [
        release["name"] for release in answer["releases"] if release["current"]
    ],
    COPIES: lambda answer, _: [copy["name"] for copy in answer["copies"]],
    "database": lambda answer, here: sorted(
        (database["app"], database["engine"], database["machine"] or here)
        for database in answer["databases"]
        if not database["deleted"]
    ),
}
"""Commands about a site, with the part of their answer that all machines must agree on."""


class ClusterPlayer(Player):
    programs = (*Player.programs, "etcd", "keepalived")
    _server: Cluster

    def __init__(self, transcript: Transcript) -> None:
        self._chance = random.Random(transcript.seed)
        self._hosts: dict[str, Machine] = {}
        super().__init__(transcript)
        self._job = Job(self._server, self._chance.choice(self._server.members))
        self._pause_seconds = 0.0

    @staticmethod
    def plan(seed: int) -> Plan:
        return plan(seed)

    def summary(self) -> str:
        return (
            f"{super().summary()}, {self._server.stalls} repeated after missed heartbeats; "
            f"the address paused for at most {self._pause_seconds:.1f} s"
        )

    def _new_server(self) -> Cluster:
        return Cluster(self._plan.shapes)

    def _first_machine(self, shape: Shape) -> Machine:
        """Choose a site's machine; sites with nested directories get the same."""
        top = shape.directory.partition("/")[0] or shape.name
        return self._hosts.setdefault(top, self._chance.choice(self._server.members))

    def _set_up(self) -> None:
        super()._set_up()
        self._job.add()
        self._server.address.longest_pause()

    def _findings(self, goes_on: Callable[[int], bool]) -> Iterator[Finding]:
        with self._server.address.watching():
            yield from super()._findings(goes_on)

    def _actions(self, step: Step, move: Move, when: str) -> Actions:
        chance, site = random.Random(move.pick), self._sites[move.site]
        terminal = ClusterTerminal(
            self._server, self._sites, self._transcript, step.trouble, chance=chance
        )
        return ClusterActions(self._world, terminal, site, move.pick, when, ticking=self._job)

    def _meant(self, step: Step) -> set[str]:
        return set(self._sites) if step.moves[0].action == "lose_machine" else super()._meant(step)

    # -- trouble

    def _victim(self, step: Step) -> Machine:
        victim = self._server.members[int(step.room * len(self._server.members))]
        self._transcript.note(f"  {step.trouble}: {victim.name}")
        return victim

    def _give(self, step: Step, actions: Sequence[Action]) -> list[Future[None]]:
        if step.trouble == ABSENT:
            self._server.power_off(self._victim(step))
            self._server.wait_for_agreement()
        return super()._give(step, actions)

    def _disturb(self, step: Step, commands: Sequence[Future[None]], delay: float) -> None:
        if step.trouble not in KILLS:
            return
        cluster = self._server
        wait(commands, delay)
        if step.trouble == BLACKOUT:
            for machine in cluster.members:
                cluster.power_off(machine)
            wait(commands)
        else:
            failures = {KILL: cluster.kill_service, POWER: cluster.power_off, CUT: cluster.cut}
            failures[step.trouble](self._victim(step))
            cluster.wait_for_agreement()
            wait(commands, AWAY_SECONDS)
        cluster.recover()

    def _recover(self, step: Step) -> None:
        self._server.recover()

    def _settle(self, step: Step) -> None:
        super()._settle(step)
        for move in step.moves if step.trouble or self._server.stalls else ():
            for machine in self._server.members:
                unlocked = partial(_is_unlocked, machine, move.site)
                wait_until(unlocked, f"{move.site} is unlocked", RECOVERY_SECONDS)

    # -- judging

    def _look(self, site: Site) -> Data:
        """Return what visitors see through every machine; at the site's own they would wake it."""
        machines = sorted(self._server.members, key=lambda machine: machine is site.machine)
        views = {}
        for machine in machines:
            try:
                views[machine.name] = site.read(machine)
            except BrokenPromiseError as error:
                raise BrokenPromiseError(f"through {machine.name}, {error}") from None
        *_, own = views.values()
        for name, view in views.items():
            if view != own:
                raise BrokenPromiseError(f"through {name}, {describe(view ^ own)} differ")
        return own

    def _play(self, step: Step, when: str) -> list[str]:
        cluster, counts = self._server, self._transcript.counts
        cluster.registry.migrations.clear()
        updates = -(counts["update"] + counts["deploy"])
        reasons = super()._play(step, when)
        updates += counts["update"] + counts["deploy"]
        reasons += [
            f"{app} was migrated {count} times by {updates} updates"
            for app, count in cluster.registry.migrations.items()
            if count > updates
        ]
        reasons += _lasting(self._extra_holders)
        site = step.moves[0].site
        for question in QUESTIONS:
            if (question, site) != (COPIES, STATELESS.name):  # each machine keeps its own
                reasons += _lasting(partial(self._disagreement, question, site))
        reasons += [*cluster.registry.repetitions(), *cluster.address.repetitions()]
        seconds = cluster.address.longest_pause()
        return reasons if step.trouble == BLACKOUT else reasons + self._paused(seconds)

    def _paused(self, seconds: float) -> list[str]:
        self._pause_seconds = max(self._pause_seconds, seconds)
        return []

    def _extra_holders(self) -> str:
        holders = self._server.holders()
        if len(holders) == 1 and self._server.address.answers:
            return ""
        return f"the address is on {' and '.join(holders) or 'no machine'}, not answering on one"

    def _disagreement(self, question: str, site: str) -> str:
        command = question.format(site)
        read, answers = QUESTIONS[question], {}
        for machine in self._server.members:
            done = machine.run("--json", *command.split())
            failed = done.returncode not in SUCCESS
            answers[machine.name] = None if failed else read(json.loads(done.stdout), machine.name)
        first, *others = answers.values()
        same = all(answer == first for answer in others)
        return "" if same else f"ood {command} differs between the machines: {answers}"


class TimedPlayer(ClusterPlayer):
    """Also limits the pauses of the floating address."""

    def _paused(self, seconds: float) -> list[str]:
        super()._paused(seconds)
        return [f"the address paused for {seconds:.1f} s"] if seconds > PAUSE_SECONDS_MAX else []


def _is_unlocked(machine: Machine, site: str) -> bool:
    """Whether a command that was given on a failed machine has ended, and its lock with it."""
    return LOCKED not in text_of(machine.run("rollback", site, NO_RELEASE))


def _lasting(fault: Callable[[], str]) -> list[str]:
    """Return the description of a fault that doesn't pass."""
    found: list[str] = []

    def has_passed() -> bool:
        found[:] = filter(None, [fault()])
        return not found

    with suppress(AssertionError):
        wait_until(has_passed, "the machines agree")
    return found

"""An administrator who gives each command on a random machine."""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from subprocess import CompletedProcess
from typing import Any

from ood.cli.main import DONE, FAILED
from tests.integration.commands.transcript import Transcript
from tests.integration.promises.cluster.servers import Cluster
from tests.integration.promises.model import BrokenPromiseError
from tests.integration.promises.plan import ABSENT, BESIDE, STALL, TWICE
from tests.integration.promises.sites import Site
from tests.integration.promises.terminal import SUCCESS, Outcome, Terminal, text_of
from tests.support.machines import Machine

ON_ITS_MACHINES = {"deploy", "restart", "restore", "rollback", "start", "stop", "update"}
"""Commands that change something on each machine that runs their site."""
SITE_DIRECTORIES = ("apps", "copies")
"""Directories of ood's home with one for each app."""

Execute = Callable[[Machine, Sequence[str]], CompletedProcess[str]]


class ClusterTerminal(Terminal):
    """Runs the commands of one move.

    :param chance: chooses the machines.
    :param machine: gets all commands instead.
    """

    def __init__(
        self,
        cluster: Cluster,
        sites: Mapping[str, Site],
        transcript: Transcript,
        trouble: str,
        *,
        chance: random.Random,
        machine: Machine | None = None,
    ) -> None:
        super().__init__(cluster, sites, transcript, trouble)
        self._cluster, self._chance, self.fixed = cluster, chance, machine
        self._planned = trouble
        self._needs_absent = False

    def at(self, machine: Machine | None, trouble: str = "") -> ClusterTerminal:
        """Return a terminal on one machine, or for a trouble that the action itself causes."""
        return ClusterTerminal(
            self._cluster,
            self._sites,
            self._transcript,
            trouble or self._planned,
            chance=self._chance,
            machine=machine,
        )

    def _machine(self) -> Machine:
        members = self._chance.sample(self._cluster.members, len(self._cluster.members))
        return self.fixed or max(members, key=lambda machine: machine.on)

    def _execute(self, machine: Machine, arguments: Sequence[str]) -> CompletedProcess[str]:
        if not machine.on:
            return CompletedProcess(arguments, FAILED, "", f"{machine.name} is off")
        execute = partial(self._following, super()._execute)
        site = next(
            (site for site in self._sites.values() if site.shape.apps.keys() & arguments), None
        )
        absent = self._cluster.away if self._planned == ABSENT else set()
        self._needs_absent = bool(
            site and site.machine in absent and (site.shape.stores or not site.shape.spread)
        )
        if self._needs_absent or self._planned not in {"", TWICE, BESIDE, ABSENT}:
            done = execute(machine, arguments)
        else:
            stalls = self._cluster.stalls
            done = self._cluster.patiently(lambda: execute(machine, arguments))
            if self._cluster.stalls > stalls:
                self.trouble = STALL
        if site and arguments[0] in ON_ITS_MACHINES:
            for missed in absent:
                _assert_named(missed, site, arguments[0], done)
        if site and "--purge" in arguments and done.returncode == DONE:
            self._assert_purged(site)
        return done

    def _following(
        self, execute: Execute, machine: Machine, arguments: Sequence[str]
    ) -> CompletedProcess[str]:
        """A dump is written where it is ordered, so ood may name a machine to go to."""
        done = execute(machine, arguments)
        for other in self._cluster.members if "dump" in arguments else ():
            if other.on and f"- repeat the command on {other.name} " in f"{text_of(done)} ":
                return execute(other, arguments)
        return done

    def listed_backups(self) -> list[Any]:
        """Return the backups that this terminal's machine has made."""
        assert self.fixed
        listed = super().listed_backups() if self.fixed.on else []
        return [backup for backup in listed if made_by(backup, self.fixed)]

    def _assert_purged(self, site: Site) -> None:
        for machine in self._cluster.members:
            for directory in SITE_DIRECTORIES:
                if (machine.home / directory / site.name).exists():
                    left = f"{directory}/{site.name} on {machine.name}"
                    raise BrokenPromiseError(f"ood delete --purge has left {left}")

    def require(self, outcome: Outcome) -> None:
        """Assert that a command succeeded; an absent machine excuses only those that need it."""
        if self._planned in {"", TWICE, ABSENT} and not (outcome.ok or self._needs_absent):
            raise BrokenPromiseError(f"{outcome.command} failed for no reason")


def made_by(backup: Mapping[str, str], machine: Machine) -> bool:
    return backup["machine"].partition("/")[0] == machine.name


def _assert_named(absent: Machine, site: Site, verb: str, done: CompletedProcess[str]) -> None:
    """Assert that a command doesn't conceal that it has missed a machine of its site."""
    succeeded = done.returncode in SUCCESS
    is_missed = succeeded if site.shape.spread else site.machine is absent
    if is_missed and (done.returncode == DONE or absent.name not in text_of(done)):
        raise BrokenPromiseError(f"ood {verb} {site.name} conceals that it missed {absent.name}")

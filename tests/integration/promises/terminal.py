"""The administrator's terminal: runs commands, and reads what they say."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from subprocess import CompletedProcess, TimeoutExpired
from typing import Any

from ood.cli.main import DONE
from ood.cli.session import DEGRADED
from tests.integration.commands.transcript import Transcript
from tests.integration.promises.model import BrokenPromiseError
from tests.integration.promises.plan import FULL_DISK, KILLS, STALL, TWICE
from tests.integration.promises.server import Server
from tests.integration.promises.sites import Site
from tests.support.machines import Machine

COMMAND_SECONDS = 600
"""Only for hangs: several long runs may share a busy machine."""
SUCCESS = {DONE, DEGRADED}
UNDO = re.compile(r"ood (rollback \S+ (?:--snapshot [\w-]+|(?:[\w-]+ )?--data))")
OLDER_DATA = re.compile(rf"For the data from before it: {UNDO.pattern}")
"""Advice on a copy that is older than the one that a rollback has chosen; not its undo."""
ONLINE = re.compile(r"(\S+) is online")


@dataclass(frozen=True)
class Outcome:
    """The result of a command, or of several that belong together.

    :ivar text: both output streams, without line breaks.
    """

    command: str
    ok: bool
    text: str

    @property
    def undos(self) -> list[list[str]]:
        """The printed commands that bring back the data which the command has replaced."""
        commands = dict.fromkeys(UNDO.findall(OLDER_DATA.sub("", self.text)))
        return [[*command.split(), "--yes"] for command in commands]


def text_of(done: CompletedProcess[str]) -> str:
    return " ".join((done.stdout + done.stderr).split())


class Terminal:
    """Runs the commands of one move.

    :ivar trouble: what else happens during the step.
    """

    def __init__(
        self, server: Server, sites: Mapping[str, Site], transcript: Transcript, trouble: str
    ) -> None:
        self._server, self._sites, self._transcript = server, sites, transcript
        self.trouble = trouble

    @property
    def interrupted(self) -> bool:
        """Whether a command may end anywhere in its work."""
        return self.killed or self.trouble == FULL_DISK

    @property
    def killed(self) -> bool:
        """Whether a command may end without a chance to undo its work."""
        return self.trouble in KILLS

    @property
    def repeated(self) -> bool:
        """Whether a command may have been carried out twice."""
        return self.trouble in {TWICE, STALL}

    def _machine(self) -> Machine:
        """Return the machine on which the next command is given."""
        return self._server.machine

    def run(self, *arguments: str) -> Outcome:
        """Give a command; if the step says so, twice at once, where one success is a success.

        :raises BrokenPromiseError: it said that a site is online which doesn't answer.
        """
        if self.trouble != TWICE:
            return self._run(arguments)
        with ThreadPoolExecutor() as threads:
            first, second = threads.map(self._run, [arguments, arguments])
        return Outcome(first.command, first.ok or second.ok, f"{first.text} {second.text}")

    def _execute(self, machine: Machine, arguments: Sequence[str]) -> CompletedProcess[str]:
        try:
            done = machine.run(*arguments, seconds=COMMAND_SECONDS)
        except TimeoutExpired as error:
            self._transcript.command(arguments, f"hangs after {error.stdout!r} {error.stderr!r}")
            self._transcript.note(machine.shell("ps", "axfww"))
            raise
        result = f"status {done.returncode} on {machine.name}: {text_of(done)}"
        self._transcript.command(arguments, result)
        return done

    def _run(self, arguments: Sequence[str]) -> Outcome:
        command = f"ood {shlex.join(arguments)}"
        done = self._execute(self._machine(), arguments)
        outcome = Outcome(command, done.returncode in SUCCESS, text_of(done))
        if "Traceback (most recent call last)" in outcome.text:
            raise BrokenPromiseError(f"{command} crashed")
        if outcome.ok and not self.trouble:
            for name in self._sites.keys() & ONLINE.findall(outcome.text):
                self.assert_answers(self._sites[name], outcome)
        return outcome

    def assert_answers(self, site: Site, outcome: Outcome) -> None:
        try:
            site.read()
        except BrokenPromiseError as error:
            raise BrokenPromiseError(f"right after {outcome.command} succeeded, {error}") from None

    def assert_matches_its_export(self) -> None:
        exported, file = self._execute(self._machine(), ["export"]), "/run/server.yaml"
        self._machine().shell("sh", "-c", 'printf %s "$1" >"$0"', file, exported.stdout)
        if self._execute(self._machine(), ["apply", "--check", file]).returncode:
            raise BrokenPromiseError("the server differs from its own export")

    def require(self, outcome: Outcome) -> None:
        """Assert that a command succeeded, unless the step's trouble excuses it."""
        if not outcome.ok and self.trouble in {"", TWICE}:
            raise BrokenPromiseError(f"{outcome.command} failed for no reason")

    def backups(self) -> dict[str, set[str]]:
        """Return the sites in each backup, newest first; nothing if ood can't tell now."""
        listed = self.listed_backups()
        return {backup["name"]: {site["name"] for site in backup["sites"]} for backup in listed}

    def listed_backups(self) -> list[Any]:
        return self._listed("backups", "backup", "list")

    def problems(self, app: str) -> list[Any]:
        listed = json.loads(self._machine().run("--json", "problems").stdout)["problems"]
        return [problem for problem in listed if app in problem["apps"]]

    def is_current(self, site: str) -> bool:
        """Whether a site's apps have replaced all their old workers."""
        apps = json.loads(self._machine().run("--json", "status").stdout)["apps"]
        return not any(app["pendingRestart"] for app in apps if app["name"].startswith(site))

    def copies(self, app: str) -> list[str]:
        """Return the names of a site's copies, newest first."""
        return [copy["name"] for copy in self._listed("copies", "copies", app)]

    def _listed(self, key: str, *arguments: str) -> list[Any]:
        done = self._machine().run("--json", *arguments, seconds=COMMAND_SECONDS)
        return [] if done.returncode else json.loads(done.stdout)[key]

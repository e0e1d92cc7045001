"""Repeats the checks of ``ood doctor`` that can go bad later, in a helper program."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from msgspec.structs import replace
from twisted.internet.interfaces import IReactorTime

from ood.common.system import SYSTEM_ENVIRONMENT
from ood.errors import OodError
from ood.model.monitoring.conditions import DOWN
from ood.model.monitoring.findings import PROBLEM, Finding
from ood.model.monitoring.problems import CRASH, Trouble, TroubleRelation, with_full_stop
from ood.model.remarks import CANNOT_START, CHECKUP
from ood.problems.probe import PeriodicProbe
from ood.problems.service import ProblemService
from ood.problems.sources.checks import shared_machine_paths
from ood.system.accounts import find_account
from ood.system.programs.protocol import HelperProgram, HelperProgramError
from ood.system.runner import Runner

PROGRAM = HelperProgram(
    "the checkup", "ood.cli.doctor.checkup", tuple[str, int], tuple[list[Finding], list[str]]
)
LOOK_SECONDS = 60.0
"""Interval between checkups while there is a problem to confirm, or to see repaired."""
ROUND_SECONDS = 600.0
"""The interval otherwise; a checkup takes about a second of CPU time."""
SECONDS_MAX = 50.0
"""Timeout of a checkup, before the probe counts as hanging."""
FAILURES_MAX = 10
"""Failed checkups in a row to tolerate, as when memory is short, which has its own alert."""


class CheckupProbe(PeriodicProbe):
    """Reports what two checkups in a row have found; one may catch an admin in mid-edit."""

    def __init__(
        self, clock: IReactorTime, runner: Runner, home: Path, problems: ProblemService
    ) -> None:
        super().__init__(clock, LOOK_SECONDS, self._survey)
        self._runner, self._home, self._problems = runner, home, problems
        self._confirmed: list[Trouble] = [
            replace(problem.as_trouble(TroubleRelation.NONE), topic=problem.code)
            for problem in problems.unresolved()
            if problem.kind == CHECKUP
        ]
        self._seen = {trouble.identity for trouble in self._confirmed}
        self._due = problems.clock.seconds() + (LOOK_SECONDS if self._seen else ROUND_SECONDS)
        self._failures = 0

    async def _survey(self) -> Iterable[Trouble]:
        now = self._problems.clock.seconds()
        if now >= self._due and (found := await self._check()) is not None:
            self._confirmed = [trouble for trouble in found if trouble.identity in self._seen]
            self._seen = {trouble.identity for trouble in found}
            if found == self._confirmed and all(one.severity != PROBLEM for one in found):
                self._due = now + ROUND_SECONDS
        return self._confirmed

    async def _check(self) -> list[Trouble] | None:
        env = {
            **SYSTEM_ENVIRONMENT,
            "PATH": os.environ.get("PATH", ""),
        }  # to find the same programs
        request, account = (str(self._home), os.getpid()), find_account(None, None)
        try:
            found, unchecked = await self._runner.call(
                PROGRAM, request, account, seconds=SECONDS_MAX, env=env
            )
        except (HelperProgramError, OodError, OSError):
            self._failures += 1
            if self._failures > FAILURES_MAX:
                raise
            return None
        self._failures = 0
        own = (one for one in found if not (one.code == "clock" and shared_machine_paths()))
        kept = (trouble for trouble in self._confirmed if trouble.code in unchecked)
        return [*map(self._trouble, own), *kept]

    def _trouble(self, finding: Finding) -> Trouble:
        apps = (finding.subject,) if finding.code == CANNOT_START else ()
        effect = " Its next start will fail." if apps else ""
        return Trouble(
            kind=CHECKUP,
            code=finding.code,
            severity=finding.severity,
            subject=finding.subject or "this server",
            topic=finding.code,
            apps=apps,
            cause=with_full_stop(finding.cause) + effect,
            remedies=finding.remedies,
            is_reported_elsewhere=any(
                problem.kind == CRASH or problem.condition == DOWN
                for app in apps
                for problem in self._problems.listed_for(app)
            ),
        )

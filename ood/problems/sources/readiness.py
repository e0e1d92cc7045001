"""Finds apps that show their pages, but can't save anything."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from shlex import quote

from twisted.internet.interfaces import IReactorTime

from ood.common.clock import to_rfc3339
from ood.control.controller import Controller
from ood.errors import NotFoundError, Remedy
from ood.interfaces import IStore
from ood.model.monitoring.problems import Trouble, with_full_stop
from ood.model.remarks import UNREADY
from ood.problems.probe import PeriodicProbe
from ood.problems.service import ProblemService
from ood.problems.sources.checks import ConcurrentChecks
from ood.problems.sources.errors import count_responses
from ood.traffic.traffic import Traffic

LOOK_SECONDS = 60.0
"""Interval between checks, each of which queries the app's database."""
LEAD = " is not ready: "


class ReadinessProbe(PeriodicProbe):
    """Reports apps that run but can't use their database, and rechecks them periodically.

    The first verdicts come from commands. An app that was ready is only rechecked after a visitor
    has got an error.

    :param mask_secrets: returns a text without an app's secrets.
    """

    def __init__(
        self,
        clock: IReactorTime,
        store: IStore,
        traffic: Traffic,
        controller: Controller,
        problems: ProblemService,
        *,
        mask_secrets: Callable[[str, str], str],
    ) -> None:
        super().__init__(clock, LOOK_SECONDS, self._survey)
        self._store, self._traffic, self._problems = store, traffic, problems
        self._readiness, self._is_locked = controller.readiness, controller.is_locked
        self._mask_secrets = mask_secrets
        self._checks: ConcurrentChecks[str, None] = ConcurrentChecks(clock, self._background)
        self._failed: dict[str, int] = {}
        for problem in (problem for problem in problems.unresolved() if problem.kind == UNREADY):
            noticed = datetime.fromisoformat(problem.since.replace("Z", "+00:00"))
            logged = to_rfc3339(noticed - timedelta(seconds=2 * LOOK_SECONDS))
            self._readiness.restore_verdict(
                problem.subject, problem.cause.partition(LEAD)[2], logged
            )

    def __call__(self) -> tuple[Trouble, ...]:
        super().__call__()
        apps = self._store.document.apps
        return tuple(
            Trouble(
                kind=UNREADY,
                subject=name,
                apps=tuple(filter(None, (name, apps[name].part_of))),
                cause=with_full_stop(self._mask_secrets(name, name + LEAD + cause)),
                remedies=(Remedy("", f"ood why {quote(name)}"),),
            )
            for name, cause in self._readiness.unready.items()
            if name in apps and apps[name].running and not self._has_problem(name, "crash")
        )

    def _has_problem(self, name: str, kind: str) -> bool:
        return any(problem.kind == kind for problem in self._problems.of_app(name))

    async def _survey(self) -> list[Trouble]:
        apps, before = self._store.document.apps, self._failed
        self._failed = {
            traffic.app: count_responses(traffic, apps[traffic.app]).failed
            for traffic in self._traffic.all_apps()
            if traffic.app in apps
        }
        failing = (name for name, count in self._failed.items() if count > before.get(name, 0))
        await self._checks.run(
            {
                name: partial(self._recheck, name)
                for name in (*self._readiness.unready, *failing)
                if not (self._is_locked(name) or self._has_problem(name, "database"))
            }
        )
        return []

    async def _recheck(self, name: str) -> None:
        with suppress(NotFoundError):  # it was deleted meanwhile
            if name in self._readiness.unready or await self._readiness.logged_errors(name):
                await self._readiness.check(name)

"""Operations on the list of problems."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec

from ood.api.operation import (
    ActionTemplate,
    OperationGroup,
    Role,
    RunsOn,
    Scope,
    operation,
    require_subsystem,
)
from ood.api.requests import RequestBody, json_type
from ood.api.responses import WebRequest
from ood.interfaces.problems import IProblems
from ood.model.monitoring.problems import SILENCE_SECONDS_MAX, ProblemList
from ood.model.monitoring.resources import MachineUsage

_SECONDS = json_type(
    {"type": "integer", "minimum": 1, "maximum": SILENCE_SECONDS_MAX},
    f"a whole number from 1 to {SILENCE_SECONDS_MAX}",
    valid=lambda seconds: 1 <= seconds <= SILENCE_SECONDS_MAX,
)
SILENCE = RequestBody("Silence", {"seconds": _SECONDS}, required=("seconds",))


class ProblemHandlers(OperationGroup):
    """API handlers that list and silence problems, and report the server's resource usage."""

    def __init__(
        self, problems: IProblems | None, usage: Callable[[], MachineUsage] | None = None
    ) -> None:
        super().__init__()
        self._usage = usage
        self._problems = problems

    def stream_extras(self) -> dict[str, Any]:
        """Return the problems for the event stream."""
        if self._problems is None:
            return {}
        return {
            "problems": msgspec.to_builtins(self._problems.listed()),
            "advice": msgspec.to_builtins(self._problems.advice()),
        }

    @operation(
        "GET /problems", "ProblemList", role=Role.VIEWER, scope=Scope.CALLER, place=RunsOn.ALL
    )
    async def list_problems(self, _request: WebRequest) -> object:
        """Open problems, recently ended ones, and advice."""
        return ProblemList() if self._problems is None else self._problems.refresh()

    @operation("GET /machine", "MachineUsage", role=Role.VIEWER, place=RunsOn.THIS)
    async def show_machine(self, _request: WebRequest) -> object:
        """This server's name, and its CPU, memory and disk usage."""
        return require_subsystem(self._usage, "doesn't support monitoring")()

    @operation(
        "PUT /problems/{problem}/silence",
        "Problem",
        body=SILENCE,
        place=RunsOn.ALL,
        propagates=False,
        action=ActionTemplate("Silence the problem {problem}"),
    )
    async def silence_problem(self, request: WebRequest, problem: str) -> object:
        """Silence a problem's notifications for a time, even if it is resolved and recurs."""
        seconds = SILENCE.read(request)["seconds"]
        return require_subsystem(self._problems, "doesn't support monitoring").silence(
            problem, seconds
        )

    @operation(
        "DELETE /problems/{problem}/silence",
        "Problem",
        place=RunsOn.ALL,
        propagates=False,
        action=ActionTemplate("Unsilence the problem {problem}"),
    )
    async def unsilence_problem(self, _request: WebRequest, problem: str) -> object:
        """Unsilence a problem."""
        return require_subsystem(self._problems, "doesn't support monitoring").silence(problem, 0)

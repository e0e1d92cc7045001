"""The API's operations about apps, for all machines together."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.api.follow import Follower
from ood.api.operations.monitoring import MonitoringHandlers, hours_of
from ood.api.problems import WebRequest, answer
from ood.api.types import app_path
from ood.cluster.features.view.logs import ClusterLogs
from ood.cluster.features.view.machines import OtherMachines
from ood.cluster.features.view.merging import Plain, merged_apps, merged_deaths, merged_history
from ood.common.background import in_slices
from ood.interfaces import IController, IHistory

Runs = Callable[[str, str], bool]
"""``runs(app, machine)``: whether the app should run there."""


class AppStates:
    """:param controller: provides this machine's state."""

    def __init__(
        self, controller: IController, others: OtherMachines, runs: Runs, clock: IReactorTime
    ) -> None:
        self._controller = controller
        self._others = others
        self._runs = runs
        self._clock = clock

    async def apps(self) -> list[Plain]:
        answers = await self._others.ask("/apps")
        statuses = (msgspec.to_builtins(one) for one in self._controller.statuses())
        here = await in_slices(self._clock, statuses)
        told = {self._others.me: here}
        told.update((name, answer["apps"]) for name, answer in answers.items())
        by_name = {name: {app["name"]: app for app in apps} for name, apps in told.items()}
        return await in_slices(
            self._clock, merged_apps(here, by_name, self._silent([*told]), self._runs)
        )

    async def app(self, name: str) -> Plain:
        """:raises NotFoundError: there is no such app."""
        here = msgspec.to_builtins(self._controller.status(name)[0])
        answers = await self._others.ask(app_path(name))
        told = {self._others.me: {name: here}}
        told.update((machine, {name: answer}) for machine, answer in answers.items())
        return next(merged_apps([here], told, self._silent([*told]), self._runs))

    def _silent(self, told: list[str]) -> list[str]:
        return [name for name in self._others.names() if name not in told]


class ClusterHandlers(MonitoringHandlers):
    """One method for each operation that differs in a cluster.

    :param given: arguments of the base class besides the controller.
    """

    def __init__(
        self,
        controller: IController,
        *given: Any,
        others: OtherMachines,
        state: AppStates,
        logs: ClusterLogs,
        history: IHistory,
        **named: Any,
    ) -> None:
        super().__init__(controller, *given, **named)
        self._others = others
        self._state = state
        self._logs = logs
        self._history = history

    async def list_apps(self, request: WebRequest) -> bytes:
        """Answer with the state of all apps, and of the machines."""
        apps = await self._state.apps()
        return answer(request, 200, {"apps": apps, **self._others.told()})

    async def get_app(self, request: WebRequest, app: str) -> bytes:
        return answer(request, 200, await self._state.app(app))

    async def list_deaths(self, request: WebRequest, app: str) -> bytes:
        here = msgspec.to_builtins(self._controller.deaths(app))
        told = await self._others.ask(app_path(app, "deaths"))
        deaths = merged_deaths({self._others.me: here, **told})
        return answer(request, 200, {**deaths, "silent": self._others.silent()})

    async def get_history(self, request: WebRequest, app: str) -> bytes:
        hours = hours_of(request)
        self._controller.status(app)  # reports that there is no such app
        here = msgspec.to_builtins(await self._history.history(app, hours))
        told = await self._others.ask(f"{app_path(app, 'history')}?hours={hours}")
        return answer(request, 200, merged_history([here, *told.values()]))

    async def tail(self, app: str, lines: int, stream: str | None) -> Sequence[object]:
        return await self._logs.tail(app, lines, stream)

    async def show_log(self, app: str, lines: int, stream: str | None, follower: Follower) -> None:
        """Send the last lines of an app's log, and new ones until the client disconnects."""
        end: Callable[[], None] = await self._logs.follow(
            app, lines, stream, follower.start, follower.send
        )
        try:
            await follower.done
        finally:
            end()

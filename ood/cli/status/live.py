"""Tracks the state of all apps through the service's events, or by polling."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, cast

from twisted.internet.task import deferLater

from ood.api.types import STATUS_EVENT
from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.session import CommandContext
from ood.cli.status.problems import Findings
from ood.cli.status.tables import ClusterState
from ood.errors import OodError, UnavailableError

RETRY_SECONDS = 2.0
"""Pause before reconnecting; interval of polling without events."""


class ReceivedStatus(NamedTuple):
    """An app's status, and the time at which its workers' uptimes were received."""

    status: responses.AppStatus
    received: float


def apply_status_change(
    apps: Mapping[str, ReceivedStatus], change: responses.StatusChange, now: float
) -> dict[str, ReceivedStatus]:
    """Return the apps' statuses, updated with a full or partial status event from the service.

    :param now: the time of receipt in seconds, from which workers' uptimes are extrapolated.
    """
    kept = {} if change["full"] else dict(apps)
    for name in change["removed"]:
        kept.pop(name, None)
    for name, fields in change["apps"].items():
        before, received = kept.get(name), now
        workers = fields.get("workers", {})
        if before and isinstance(workers, dict):  # only the changed fields, by index
            known = enumerate(before.status["workers"])
            workers = [{**worker, **workers.get(str(index), {})} for index, worker in known]
            received = before.received
        status = {**(dict(before.status) if before else {}), **fields, "workers": workers}
        kept[name] = ReceivedStatus(cast("responses.AppStatus", status), received)
    return kept


def with_current_uptimes(
    apps: Mapping[str, ReceivedStatus], now: float
) -> list[responses.AppStatus]:
    """Return the apps' statuses sorted by name, with workers' uptimes advanced to ``now``."""
    return [
        {**app, "workers": [_aged(worker, now - received) for worker in app["workers"]]}
        for _, (app, received) in sorted(apps.items())
    ]


def _aged(worker: responses.WorkerStatus, seconds: float) -> responses.WorkerStatus:
    if worker["pid"] is None:
        return worker
    return {**worker, "uptimeMs": worker["uptimeMs"] + round(seconds * 1000)}


class LiveApps:
    """Keeps the status of apps up to date by following the service's events.

    :param names: the apps to follow; all if empty.
    :param changed: called after every change.
    :ivar warning: why the status may be outdated; normally empty.
    :ivar cluster: the cluster's members and quorum; empty on a standalone server.
    """

    def __init__(
        self, session: CommandContext, names: Sequence[str], changed: Callable[[], None]
    ) -> None:
        self._client = session.client
        self.clock = session.client.clock
        self._names = names
        self._app = names[0] if len(names) == 1 else None
        self._changed = changed
        self._apps: dict[str, ReceivedStatus] = {}
        self.warning = ""
        self.cluster: ClusterState = {}
        self.findings = Findings()

    def statuses(self) -> list[responses.AppStatus]:
        """Return the apps by name, with their last known state."""
        known = self._apps
        if self._names:
            known = {name: app for name, app in known.items() if name in self._names}
        return with_current_uptimes(known, self.clock.seconds())

    async def run(self) -> None:
        """Follow the service, including its restarts.

        :raises OodError: there is no such app, or the service refuses access.
        """
        while True:
            try:
                await self._follow()
                self._set_warning("ood has stopped; this is the last known state")
            except OodError as error:
                if error.code != UnavailableError.code:
                    raise
                self._set_warning(error.message)
            await deferLater(self.clock, RETRY_SECONDS)

    async def _follow(self) -> None:
        try:
            await self._client.events(STATUS_EVENT, self._app, self._event)
        except ApiError as error:
            if error.code != UnavailableError.code:
                raise
            await self._ask()

    async def _ask(self) -> None:
        """Poll a service that can't send events now."""
        while True:
            if self._app:
                apps = [await self._client.ask(routes.get_app(self._app))]
            else:
                apps = (await self._client.ask(routes.list_apps()))["apps"]
            by_name = {app["name"]: dict(app) for app in apps}
            self._event({"full": True, "removed": [], "apps": by_name})
            await deferLater(self.clock, RETRY_SECONDS)

    def _event(self, change: responses.StatusChange) -> None:
        self._apps = apply_status_change(self._apps, change, self.clock.seconds())
        if "machines" in change:
            self.cluster["machines"] = change["machines"]
        if "majority" in change:
            self.cluster["majority"] = change["majority"]
        problems = change.get("problems", self.findings.problems)
        advice = change.get("advice", self.findings.advice)
        self.findings = Findings(problems, advice).about(self._names)
        self._set_warning("")

    def _set_warning(self, warning: str) -> None:
        self.warning = warning
        self._changed()

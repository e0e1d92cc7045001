"""Tracks the state of all apps through the service's events, or by polling."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from twisted.internet.task import deferLater

from ood.api.types import STATUS_EVENT, app_path
from ood.cli.connection.access import ApiError
from ood.cli.session import CommandContext
from ood.cli.status.problems import Problem, concerning
from ood.errors import OodError, UnavailableError

RETRY_SECONDS = 2.0
"""Pause before reconnecting; interval of polling without events."""

CLUSTER_KEYS = ("machines", "majority")
"""Data about a cluster, besides its apps."""

Plain = dict[str, Any]


def merged(apps: Mapping[str, Plain], change: Mapping[str, Any], now: float) -> dict[str, Plain]:
    """Apply a change from the service to ``apps``.

    :param now: stored with reported uptimes, which increase from then on.
    """
    kept = {} if change["full"] else dict(apps)
    for name in change["removed"]:
        kept.pop(name, None)
    for name, fields in change["apps"].items():
        before = kept.get(name, {})
        workers = fields.get("workers", {})
        if isinstance(workers, list):
            after = [{**worker, "received": now} for worker in workers]
        else:
            parts = enumerate(before.get("workers", ()))
            after = [{**worker, **workers.get(str(at), {})} for at, worker in parts]
        kept[name] = {**before, **fields, "workers": after}
    return kept


def at(apps: Mapping[str, Plain], now: float) -> list[Plain]:
    """Return the apps by name, with uptimes as of ``now``."""
    return [
        {**app, "workers": [_aged(worker, now) for worker in app["workers"]]}
        for _, app in sorted(apps.items())
    ]


def _aged(worker: Plain, now: float) -> Plain:
    received = worker.get("received", now)
    plain = {name: value for name, value in worker.items() if name != "received"}
    if plain["pid"] is not None:
        plain["uptimeMs"] += round((now - received) * 1000)
    return plain


class LiveApps:
    """The state of some apps, or of all.

    :param names: of the apps; all if empty.
    :ivar warning: why the state may be outdated; normally empty.
    :ivar cluster: data about its machines; empty if there are none.
    :param changed: called after every change.
    """

    def __init__(
        self, session: CommandContext, names: Sequence[str], changed: Callable[[], None]
    ) -> None:
        self._client = session.client
        self.clock = session.client.clock
        self._names = names
        self._app = names[0] if len(names) == 1 else None
        self._changed = changed
        self._apps: dict[str, Plain] = {}
        self.warning = ""
        self.cluster: Plain = {}
        self.problems: Sequence[Problem] = ()

    def now(self) -> list[Plain]:
        """Return the apps by name, with their last known state."""
        known = self._apps
        if self._names:
            known = {name: app for name, app in known.items() if name in self._names}
        return at(known, self.clock.seconds())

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
        query = {"kinds": STATUS_EVENT, **({"app": self._app} if self._app else {})}
        try:
            await self._client.events(query, self._event)
        except ApiError as error:
            if error.code not in {"no_route", UnavailableError.code}:
                raise
            await self._ask()

    async def _ask(self) -> None:
        """Poll a service that doesn't support events."""
        while True:
            path = app_path(self._app) if self._app else "/apps"
            answer = await self._client.ask("GET", path)
            apps = [answer] if self._app else answer["apps"]
            self._event(
                STATUS_EVENT,
                {"full": True, "removed": [], "apps": {app["name"]: app for app in apps}},
            )
            await deferLater(self.clock, RETRY_SECONDS)

    def _event(self, kind: str, data: Plain) -> None:
        if kind == STATUS_EVENT:
            self._apps = merged(self._apps, data, self.clock.seconds())
            self.cluster.update((key, data[key]) for key in CLUSTER_KEYS if key in data)
            problems = data.get("problems", self.problems)
            self.problems = concerning(problems, self._names) if self._names else problems
            self._set_warning("")

    def _set_warning(self, warning: str) -> None:
        self.warning = warning
        self._changed()

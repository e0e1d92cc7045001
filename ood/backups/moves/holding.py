"""The settings that keep a moving app from doing any work."""

from __future__ import annotations

import msgspec
from msgspec.structs import asdict, replace

from ood.model.apps.types import PROXY
from ood.model.document import App
from ood.model.http.rules import HOLD_MS_MAX, Maintenance

MOVING = Maintenance("This site is moving to another server.", HOLD_MS_MAX)
"""Holds an app's requests."""


class RunSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of an app that a move changes temporarily."""

    running: bool
    run_tasks: bool
    maintenance: Maintenance | None
    maintenance_allow: tuple[str, ...]
    machines: tuple[str, ...]

    @classmethod
    def of(cls, app: App) -> RunSettings:
        return cls(**{key: getattr(app, key) for key in cls.__struct_fields__})

    def applied(self, app: App) -> App:
        """Return an app with these settings, on the machines that it has now."""
        return replace(app, **asdict(replace(self, machines=app.machines)))


def on_trial(app: App) -> App:
    """Return settings with which an app starts, but gets no visitors and runs no jobs."""
    running = app.running and app.serves_http
    return replace(app, running=running, run_tasks=False, maintenance=MOVING, maintenance_allow=())


def is_live(app: App | None) -> bool:
    """Whether an app can serve visitors or run jobs from its data on this machine."""
    if app is None or app.type == PROXY or not app.running:
        return False
    admits_visitors = app.maintenance is None or bool(app.maintenance_allow)
    return admits_visitors or app.run_tasks or not app.serves_http

"""The operations that record and return CPU profiles."""

from __future__ import annotations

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
from ood.interfaces import IController
from ood.interfaces.profiles import IProfiles
from ood.model.monitoring.profiles import PROFILE_SECONDS, PROFILE_SECONDS_MAX, LatestProfile

SECONDS = json_type(
    {"type": "integer", "minimum": 1, "maximum": PROFILE_SECONDS_MAX},
    f"a whole number from 1 to {PROFILE_SECONDS_MAX}",
    valid=lambda seconds: 1 <= seconds <= PROFILE_SECONDS_MAX,
)
PROFILE = RequestBody("ProfileOrder", {"seconds": SECONDS})


class ProfileHandlers(OperationGroup):
    """The API handlers for CPU profiles."""

    def __init__(self, controller: IController, profiles: IProfiles | None) -> None:
        super().__init__()
        self._controller, self._profiles = controller, profiles

    @operation(
        "GET /apps/{app}/profile",
        "LatestProfile",
        place=RunsOn.APP,
        role=Role.VIEWER,
        scope=Scope.APP,
    )
    async def get_profile(self, _request: WebRequest, app: str) -> object:
        """Return an app's latest CPU profile, as a call tree."""
        self._controller.status(app)  # raises if there is no such app
        return LatestProfile(profile=self._profiles.latest(app) if self._profiles else None)

    @operation(
        "POST /apps/{app}/profile",
        "RecordedProfile",
        body=PROFILE,
        errors=(409, 502),
        place=RunsOn.APP,
        role=Role.DEVELOPER,
        scope=Scope.APP,
        open_keys=("seconds",),
        action=ActionTemplate("Profile {app}"),
        propagates=False,
    )
    async def record_profile(self, request: WebRequest, app: str) -> object:
        """Record a CPU profile of an app's busiest worker."""
        self._controller.status(app)
        seconds = PROFILE.read(request).get("seconds", PROFILE_SECONDS)
        profiles = require_subsystem(self._profiles, "can't profile apps")
        return await self._run(lambda: profiles.record(app, seconds))

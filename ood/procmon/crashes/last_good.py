"""Offers the way back for an app that has failed since its release or a setting was changed."""

from __future__ import annotations

from collections.abc import Callable
from shlex import join

from twisted.internet.interfaces import IReactorTime

from ood.common.clock import to_rfc3339, wall_time
from ood.errors import Remedy, remedies_of
from ood.model.deployment.release import OWN_DIRECTORY
from ood.model.document import App
from ood.model.remedies import need_new_code
from ood.model.settings_history import Difference
from ood.procmon.serving_settings import undo_remedy

SUSPECT_SECONDS = 3600.0
"""How long deaths count against a change: a rarely used page may not be requested sooner."""


class LastGoodSettings:
    """Remembers the release and the settings with which an app last ran well.

    :param differ: whether two sets of settings need different workers.
    :param undo: returns the undo for failed settings, given whether they may have served.
    """

    def __init__(
        self,
        app: str,
        clock: IReactorTime,
        differ: Callable[[App, App], bool],
        undo: Callable[[App, bool], Difference | None],
    ) -> None:
        self._app, self._clock, self._differ, self._undo = app, clock, differ, undo
        self._latest: App | None = None
        self._before: App | None = None
        self._suspect_until = 0.0
        self._changed_at = ""
        self._has_died = False

    def went_online(self, settings: App) -> None:
        if self._latest is None or self._differ(self._latest, settings):
            self._before = self._before if self._has_died else self._latest
            self._latest, self._has_died = settings, False
            self._suspect_until = self._clock.seconds() + SUSPECT_SECONDS
            self._changed_at = to_rfc3339(wall_time())

    def died(self, settings: App) -> None:
        if self._latest is not None and not self._differ(self._latest, settings):
            self._has_died = self._clock.seconds() < self._suspect_until

    def with_undo(self, remedies: tuple[Remedy, ...], began: str) -> tuple[Remedy, ...]:
        """Add the undo of changed settings for a running app whose failure ``began`` after them."""
        before, latest = self._before, self._latest
        if not (before and latest and before.release == latest.release):
            return remedies
        if began < self._changed_at or (undo := self.way_back(latest)) is None:
            return remedies
        return remedies_of((undo, *remedies) if need_new_code(remedies) else (*remedies, undo))

    def way_back(self, failed: App) -> Remedy | None:
        """Return the remedy that undoes the recent change which has led to ``failed``."""
        if self._latest is None:
            return self._undo_remedy(failed, has_served=False)
        if self._differ(self._latest, failed):
            good = self._before if self._has_died else self._latest
        else:
            good = self._before if self._clock.seconds() < self._suspect_until else None
        if good is None:
            is_new = self._differ(self._latest, failed)
            return self._undo_remedy(failed, has_served=False) if is_new else None
        if (good.release or "") > (failed.release or ""):
            return None
        if good.release != failed.release:
            command = join(("ood", "rollback", self._app, good.release or OWN_DIRECTORY))
            return Remedy("the previous release ran well; to go back to it", command)
        return self._undo_remedy(failed, has_served=True) if self._differ(good, failed) else None

    def _undo_remedy(self, failed: App, *, has_served: bool) -> Remedy | None:
        undo = self._undo(failed, has_served)
        return None if undo is None else undo_remedy(self._app, undo)

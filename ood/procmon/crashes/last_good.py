"""Offers the way back for an app that has failed since its release or a setting was changed."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from shlex import join, quote

from twisted.internet.interfaces import IReactorTime

from ood.common.clock import to_rfc3339, wall_time
from ood.errors import Remedy, remedies_of
from ood.model.deployment.release import OWN_DIRECTORY
from ood.model.document import App, to_plain
from ood.model.remedies import need_new_code
from ood.model.schema.key import APP_KEYS

SUSPECT_SECONDS = 3600.0
"""How long deaths count against a change: a rarely used page may not be requested sooner."""
_NEVER_UNDONE = ("release", "nodeChoice", "deployedStart", "confine", "user", "group")
"""Settings that ood derives, or whose earlier value may have protected less."""


class LastGoodSettings:
    """Remembers the release and the settings with which an app last ran well.

    :param differ: whether two sets of settings need different workers.
    """

    def __init__(self, app: str, clock: IReactorTime, differ: Callable[[App, App], bool]) -> None:
        self._app, self._clock, self._differ = app, clock, differ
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
        if self._latest is not None and self._differ(self._latest, failed):
            good = self._before if self._has_died else self._latest
        else:
            good = self._before if self._clock.seconds() < self._suspect_until else None
        if good is None or (good.release or "") > (failed.release or ""):
            return None
        if good.release != failed.release:
            command = join(("ood", "rollback", self._app, good.release or OWN_DIRECTORY))
            return Remedy("the previous release ran well; to go back to it", command)
        if not (options := [*_undoing_options(good, failed)]):
            return None
        command = join(
            ("ood", "config", "-a", self._app, *(word for each in options for word in each))
        )
        return Remedy(
            f"it ran until {', '.join(option[1] for option in options)} changed; to undo that",
            f"{command} && ood restart {quote(self._app)}",
        )


def _undoing_options(good: App, failed: App) -> Iterator[tuple[str, ...]]:
    """Yield options of ``ood config``, without secret values: remedies go into notifications."""
    before, after = _worker_settings(good), _worker_settings(failed)
    for key in sorted({*before, *after}):
        if (value := before.get(key)) is None:
            yield "--unset", key
        elif value != after.get(key):
            text = value if isinstance(value, str) else json.dumps(value)
            yield "-s", key, "VALUE" if APP_KEYS[key.partition(".")[0]].secret else text


def _worker_settings(app: App) -> dict[str, object]:
    keys = {name for name, key in APP_KEYS.items() if key.needs_restart} - {"env", *_NEVER_UNDONE}
    plain = {key: value for key, value in to_plain(app).items() if key in keys or key == "node"}
    return plain | {f"env.{name}": value for name, value in app.env.items()}

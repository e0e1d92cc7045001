"""The state of all apps as a stream: complete at first, then only changes.

An app's change contains the fields that differ. Its ``workers`` are a list if workers were added or
removed, otherwise an object: index in the last list to changed fields. ``uptimeMs`` alone is no
change: clients calculate it from the time of the last message.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

Plain = dict[str, Any]

CLOCK_FIELD = "uptimeMs"
"""Always increases, so clients calculate it themselves."""


def _fields(before: Plain, now: Plain) -> Plain:
    return {
        name: value
        for name, value in now.items()
        if name != CLOCK_FIELD and (name not in before or before[name] != value)
    }


def _identity(workers: list[Plain]) -> list[tuple[str, int, int | None]]:
    return [(worker.get("machine", ""), worker["instance"], worker["pid"]) for worker in workers]


def _change(before: Plain, now: Plain) -> Plain:
    """Return the change of an app, empty if there is none."""
    change = _fields({**before, "workers": None}, {**now, "workers": None})
    if _identity(before["workers"]) != _identity(now["workers"]):
        return {**change, "workers": now["workers"] or []}
    changes = enumerate(map(_fields, before["workers"], now["workers"]))
    workers = {str(position): fields for position, fields in changes if fields}
    return {**change, "workers": workers} if workers else change


class StatusTracker:
    """Remembers the app status last sent to clients, and computes the changes since then."""

    def __init__(self) -> None:
        self._apps: dict[str, Plain] = {}
        self._extras: Plain = {}

    def full_state(self, app: str | None = None) -> Plain:
        """Return the complete state, or that of one app."""
        named = app is not None
        apps = {name: one for name, one in self._apps.items() if not named or name == app}
        return {"full": True, "apps": apps, "removed": [], **self._extras}

    def update(self, states: Iterable[Plain], extras: Plain | None = None) -> Plain | None:
        """Replace the state; return the change, None if there is none.

        :param states: each app's state, as plain values.
        :param extras: additional data; sent in full whenever it changes.
        """
        extras = extras or {}
        other = {name: value for name, value in extras.items() if self._extras.get(name) != value}
        self._extras = extras
        now = {one["name"]: one for one in states}
        before, self._apps = self._apps, now
        different = {name: one for name, one in now.items() if before.get(name) != one}
        apps = {
            name: _change(before[name], one) if name in before else one
            for name, one in different.items()
        }
        apps = {name: change for name, change in apps.items() if change}
        removed = sorted(before.keys() - now.keys())
        if not (apps or removed or other):
            return None
        return {"full": False, "apps": apps, "removed": removed, **other}


def change_for_app(change: Plain, app: str) -> Plain | None:
    """Narrow a status update to one app; return None if nothing is left to send."""
    apps = {name: one for name, one in change["apps"].items() if name == app}
    removed = [name for name in change["removed"] if name == app]
    extras = change.keys() - {"full", "apps", "removed"}
    return {**change, "apps": apps, "removed": removed} if apps or removed or extras else None

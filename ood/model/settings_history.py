"""Changes of settings, and the values that undo them."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Any

import msgspec

from ood.model.document import BY_HAND, FOUND, App, Settings
from ood.model.monitoring.actions import Actor
from ood.model.settings.key import declarations, names_by_key

ID_BYTES = 4
"""Size of a change's ID: short enough to type, and unique within one history."""
CHANGE_ID = re.compile(f"[0-9a-f]{{{2 * ID_BYTES}}}")
NEWEST = "last"
"""Stands for the ID of the newest change that ood hasn't made by itself."""


def as_json(value: object) -> Any:
    """Return a value as it is after storing or sending it, with lists for tuples."""
    return msgspec.json.decode(msgspec.json.encode(value))  # noqa: TID251 - ood's own


class SettingValues(msgspec.Struct, frozen=True, omit_defaults=True):
    """Settings that users can change, by ``KEY`` or ``KEY.ENTRY``, without defaults.

    :ivar origins: as in an app's settings.
    """

    values: Mapping[str, Any] = {}
    origins: Mapping[str, str] = {}

    @classmethod
    def of(cls, settings: App | Settings) -> SettingValues:
        table, names = declarations(type(settings)), names_by_key(type(settings))
        origins = settings.origins if isinstance(settings, App) else {}
        chosen = {key: getattr(settings, names[key]) for key in origins if key in names}
        values: dict[str, Any] = {}
        for key, value in (as_json(chosen) | as_json(settings)).items():
            if table[key].internal:
                continue
            if table[key].kind.entries:
                values |= {f"{key}.{entry}": inner for entry, inner in value.items()}
            else:
                values[key] = value
        return cls(values, origins)

    def only(self, keys: Collection[str]) -> SettingValues:
        """Select these keys, with their entries."""

        def select(by_key: Mapping[str, Any]) -> dict[str, Any]:
            return {key: by_key[key] for key in by_key if key in keys or head_of(key) in keys}

        return SettingValues(select(self.values), select(self.origins))

    def overlaid(self, other: SettingValues, keys: Collection[str]) -> SettingValues:
        """Take these keys from ``other``, also where it has no value."""
        own, taken = self.only({*self.values, *self.origins} - {*keys}), other.only(keys)
        return SettingValues({**own.values, **taken.values}, {**own.origins, **taken.origins})

    def changed_since(self, before: SettingValues) -> list[str]:
        """Return the keys with another value, unless only a release has changed it."""
        keys = self._users_keys() | before._users_keys()
        return sorted(key for key in keys if self.values.get(key) != before.values.get(key))

    def _users_keys(self) -> set[str]:
        keys = {*self.values, *self.origins}
        return {key for key in keys if self.origins.get(key, BY_HAND) == BY_HAND}

    def restoring(self, key: str) -> Any:
        """Return the change that brings a key back to this state; None resets it."""
        origin = self.origins.get(key, BY_HAND)
        # Resetting a detected variable would remove it.
        is_set = origin == BY_HAND or (origin, head_of(key)) == (FOUND, "env")
        return self.values.get(key) if is_set else None


def head_of(key: str) -> str:
    """Return the ``KEY`` of ``KEY.ENTRY``."""
    return key.partition(".")[0]


class Difference(msgspec.Struct, frozen=True):
    """Some settings before and after they changed. The values may be secret."""

    id: str
    before: SettingValues
    after: SettingValues

    @property
    def keys(self) -> list[str]:
        return self.after.changed_since(self.before)

    def changed_again(self, now: SettingValues) -> list[str]:
        return now.only(self.keys).changed_since(self.after)


class ApplyEffects(msgspec.Struct, frozen=True):
    """What an apply has changed besides settings.

    :ivar before: the earlier ``running`` and ``release`` of an app, or the server's ``services``.
    :ivar declared: the record's earlier ``declared``.
    """

    before: Mapping[str, Any]
    after: Mapping[str, Any]
    declared: Mapping[str, Any] | None = None


class RecordedChange(Difference, frozen=True):
    """The stored form of a :class:`SettingsChange`.

    :ivar apply: present if ``ood apply`` made it. It then has the same ID in every record.
    """

    time: str
    by: Actor
    action: str
    machine: str = ""
    apply: ApplyEffects | None = None


class SettingsRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """What ood remembers about the settings of an app or of the server.

    :ivar changes: newest first.
    :ivar serving: the settings with which workers last served.
    :ivar previous: those that served before them.
    :ivar failed: the changed values with which a worker has failed; None for a reset key.
    :ivar mentioned: the changed values that such a worker's error has pointed to.
    :ivar has_home_page: whether the app's home page has worked on any server.
    :ivar salt: keeps an ID that is derived from values from revealing them.
    :ivar declared: the keys of the server file that was applied last, with those values that the
        next apply needs; None before the first.
    """

    changes: tuple[RecordedChange, ...] = ()
    serving: SettingValues | None = None
    previous: SettingValues | None = None
    failed: Mapping[str, Any] = {}
    mentioned: Mapping[str, Any] = {}
    has_home_page: bool = False
    salt: str = ""
    declared: Mapping[str, Any] | None = None


class ChangedSetting(msgspec.Struct, frozen=True):
    """A setting in a change. A value is null if it wasn't set, and *** if it may be secret."""

    key: str
    before: str | None
    after: str | None


class SettingsChange(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An entry in the history of settings.

    :ivar time: RFC 3339 in UTC.
    :ivar action: the action that made it, as in the history of actions; may be empty.
    :ivar may_undo: whether the caller may set these settings, and they haven't changed again.
    """

    id: str
    time: str
    by: Actor
    action: str
    settings: tuple[ChangedSetting, ...]
    may_undo: bool


class UndoneChange(msgspec.Struct, frozen=True):
    """The settings that an undo has changed, and warnings as for any other change."""

    settings: tuple[str, ...]
    warnings: tuple[str, ...]

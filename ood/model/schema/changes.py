"""Changes to an app or to the settings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from ood.errors import Fault, InvalidError
from ood.model.apps import program
from ood.model.document import App, Settings, to_plain
from ood.model.monitoring.notify import unmask_targets
from ood.model.schema.checks import check_app, check_settings
from ood.model.schema.empty_values import empty_restrictions
from ood.model.schema.key import APP_KEYS, SETTINGS_KEYS, stored_key, unknown_key_fault
from ood.model.schema.plain_numbers import missing_units
from ood.model.settings.dns_options import unmask_options
from ood.model.settings.key import Key


def changed_app(name: str, app: App, changes: Mapping[str, Any]) -> App:
    """Return ``app`` with ``changes`` applied.

    :param changes: values by key; ``env.NAME`` changes one variable, as do entries of other keys
        with objects. ``None`` restores the default.
    :raises InvalidError: with all errors.
    """
    changed = check_app(name, _changed(to_plain(app), APP_KEYS, changes))
    if app.source is None and changed.source is not None:
        first = msgspec.structs.replace(changed, source=None)
        changed = first.with_source(changed.source, changed.ref)
    # A public app gets requests for its former link, so that must never work again.
    return changed if changed.private else msgspec.structs.replace(changed, link_key="")


def with_entries_nested(values: Mapping[str, Any]) -> dict[str, Any]:
    """Move keys such as ``env.NAME`` among a new app's settings into their objects."""
    entries = {key: value for key, value in values.items() if "." in key}
    return _changed({key: values[key] for key in values if key not in entries}, APP_KEYS, entries)


def _changed(
    plain: dict[str, Any], table: Mapping[str, Key], changes: Mapping[str, Any]
) -> dict[str, Any]:
    # Apply whole values before single entries, since JSON objects are unordered.
    for key, value in sorted(changes.items(), key=lambda change: "." in change[0]):
        head, _, entry = stored_key(table, plain, key).partition(".")
        if entry and head in table and table[head].kind.entries:
            plain[head] = _with_entry(plain.get(head, {}), entry, value)
        elif value is None and key in table:
            plain.pop(key, None)
        elif value is None:
            raise InvalidError([unknown_key_fault(key, table, "")])
        else:
            plain[key] = value
    return plain


def _with_entry(entries: Any, name: str, value: Any) -> Any:
    """Set or remove an entry of an object; a non-object is left for its type to reject."""
    if not isinstance(entries, dict):
        return entries
    if value is None:
        return {key: inner for key, inner in entries.items() if key != name}
    return {**entries, name: value}


def changed_settings(settings: Settings, changes: Mapping[str, Any]) -> Settings:
    """Return ``settings`` with ``changes`` applied, as :func:`changed_app` does.

    :raises InvalidError: with all errors.
    """
    new = check_settings(_changed(to_plain(settings), SETTINGS_KEYS, changes))
    return msgspec.structs.replace(
        new,
        notify=unmask_targets(new.notify, settings.notify),
        smtp=new.smtp and new.smtp.unmasked([settings.smtp], "smtp"),
        acme_dns_options=unmask_options(new.acme_dns_options, settings.acme_dns_options),
    )


RESERVED_VARIABLES = frozenset(
    {
        *("OOD_APP", "OOD_RUN", "OOD_TOKEN", "OOD_JOIN", "OOD_BACK", "OOD_WAIT_READY"),
        *("NODE_CHANNEL_FD", "NODE_CHANNEL_SERIALIZATION_MODE", "NODE_UNIQUE_ID"),
    }
)
"""Variables that ood uses to communicate with a worker; setting them would have no effect."""


def check_settable(values: Mapping[str, Any]) -> None:
    """Refuse keys of an app that only commands set, variables that only ood sets, short
    durations without a unit, and empty restrictions.

    :raises InvalidError: with all such keys.
    """
    faults = [
        Fault(key, "can't be set", f"use {APP_KEYS[key].set_by}")
        for key in values
        if key in APP_KEYS and APP_KEYS[key].internal
    ]
    env = values.get("env")
    names = [f"env.{name}" for name in env] if isinstance(env, Mapping) else []
    names += [key for key, value in values.items() if value is not None]
    faults += [
        Fault(name, "can't be set", "another name: ood itself sets this variable")
        for name in names
        if name.removeprefix("env.") in RESERVED_VARIABLES
    ]
    for key, value in values.items():
        faults += (*missing_units(key, value), *empty_restrictions(key, value))
    if faults:
        raise InvalidError(faults)


def scaled_instances(app: App, wanted: str) -> int | str:
    """Return the new instance count for N, +N, -N, max or a range. If the app has a range, +N and
    -N change its upper bound.

    :raises InvalidError: ``wanted`` is invalid.
    """
    text = wanted.strip()
    relative = text[:1] in {"+", "-"} and text[1:].isdecimal()
    value: Any = text
    if relative:
        least, most = app.worker_range()
        more = most + int(text)
        value = more if least == most else f"{least}-{more}"
    try:
        instances: int | str = program.INSTANCES.parse(value)
    except ValueError as error:
        allowed = (
            f"{program.INSTANCES.allowed}; +N and -N add or remove workers; ood stop stops the app"
        )
        raise InvalidError([Fault("instances", str(error), allowed)]) from None
    return instances

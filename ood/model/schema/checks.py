"""Converts plain values to a document, or reports all their errors."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, TypeVar

import msgspec

from ood.errors import Fault, InvalidError
from ood.model.conflicts import check_conflicts
from ood.model.document import BY_HAND, SCHEMA_VERSION, App, Document, Settings
from ood.model.schema.apptypes import type_faults
from ood.model.schema.key import APP_KEYS, SETTINGS_KEYS, parse_values
from ood.model.schema.services import read_services
from ood.model.services import Service
from ood.model.settings.key import Key, names_by_key
from ood.model.values.names import APP_NAME_ALLOWED, parse_app_name
from ood.text.encoding import Position, TextError
from ood.text.jsontext import parse_json, positions

DOCUMENT_KEYS = ("schema", "settings", "apps", "services")

S = TypeVar("S", bound=msgspec.Struct)


def _struct(
    kind: type[S], table: Mapping[str, Key], plain: Any, prefix: str, faults: list[Fault]
) -> S | None:
    """Convert ``plain`` to ``kind``; append all errors to ``faults``."""
    if not isinstance(plain, dict):
        faults.append(Fault(prefix.rstrip(".") or "document", "is not an object", "an object"))
        return None
    before = len(faults)
    values = parse_values(table, plain, prefix, faults)
    if len(faults) > before:
        return None
    names = names_by_key(kind)
    return kind(**{names[key]: value for key, value in values.items()})


def check_app(name: str, plain: Any) -> App:
    """Validate an app's name and settings, and convert them from user-written JSON values.

    :raises InvalidError: with all errors.
    """
    faults: list[Fault] = []
    try:
        parse_app_name(name)
    except ValueError as error:
        faults.append(Fault("name", str(error), APP_NAME_ALLOWED))
    app = _struct(App, APP_KEYS, plain, "", faults)
    faults += type_faults(plain)
    if app is None or faults:
        raise InvalidError(faults)
    return app


def check_settings(plain: Any) -> Settings:
    """Validate the service's settings and convert them from JSON values.

    :raises InvalidError: with all errors.
    """
    faults: list[Fault] = []
    settings = _struct(Settings, SETTINGS_KEYS, plain, "", faults)
    if settings is None:
        raise InvalidError(faults)
    return settings


def check_document(plain: Any) -> Document:
    """Validate the whole configuration and convert it from decoded JSON.

    :raises InvalidError: with all errors, each with its full key path.
    """
    document = parse_document(plain)
    check_conflicts(document)
    return document


def parse_document(plain: Any) -> Document:
    """Convert a document without checking for conflicts between its apps and settings.

    :raises InvalidError: with all errors, each with its full key path.
    """
    if not isinstance(plain, dict):
        raise InvalidError([Fault("document", "is not an object", "an object")])
    if isinstance(plain.get("schema"), int) and plain["schema"] > SCHEMA_VERSION:
        problem = f"is {plain['schema']}: it was written by a newer version of ood"
        raise InvalidError([Fault("schema", problem, f"up to {SCHEMA_VERSION}")])
    faults = [
        Fault(key, "unknown key", ", ".join(DOCUMENT_KEYS))
        for key in plain
        if key not in DOCUMENT_KEYS
    ]
    settings = _struct(Settings, SETTINGS_KEYS, plain.get("settings", {}), "settings.", faults)
    apps: dict[str, App] = {}
    plain_apps = plain.get("apps", {})
    if not isinstance(plain_apps, dict):
        faults.append(Fault("apps", "is not an object", "an object of apps by name"))
        plain_apps = {}
    for key, one in plain_apps.items():
        name = key
        try:
            name = parse_app_name(key)
        except ValueError as error:
            faults.append(Fault(f"apps.{key}", str(error), APP_NAME_ALLOWED))
        if name in apps:
            faults.append(Fault(f"apps.{key}", f"is the same as the existing app {name}"))
        app = _struct(App, APP_KEYS, one, f"apps.{key}.", faults)
        faults += type_faults(one, f"apps.{key}.")
        if app is not None:
            apps[name] = _with_unstored_choices(app)
    services: tuple[Service, ...] = ()
    try:
        services = read_services(plain.get("services", []), "services")
    except InvalidError as error:
        faults += error.faults
    if settings is None or faults:
        raise InvalidError(faults)
    return Document(settings=settings, apps=apps, services=services)


def _with_unstored_choices(app: App) -> App:
    """Restore the values that a user set in ood 1.1, which as its defaults only left a mark."""
    if app.origins.get("autoRollback") == BY_HAND and app.auto_rollback is None:
        app = msgspec.structs.replace(app, auto_rollback=False)
    if app.origins.get("minimumReleaseAge") == BY_HAND and app.minimum_release_age is None:
        app = msgspec.structs.replace(app, minimum_release_age=0)
    return app


_INDEX = re.compile(r"\[(\d+)\]")


def read_document(content: bytes) -> Document:
    """Parse and validate the content of ``config.json``.

    :raises InvalidError: with all errors, each with its line and column.
    """
    try:
        plain = parse_json(content)
    except TextError as error:
        raise InvalidError([Fault(str(error.position), error.problem)]) from None
    try:
        return check_document(plain)
    except InvalidError as error:
        known = positions(content)
        raise InvalidError([_with_position(fault, known) for fault in error.faults]) from None


def _with_position(fault: Fault, known: Mapping[str, Position]) -> Fault:
    """Add the position of a fault's key, or of the object that lacks it."""
    path = _INDEX.sub(r".\1", fault.key)
    while path and path not in known:
        path = path.rpartition(".")[0]
    where = f"{known[path]}: " if path else ""
    return Fault(f"{where}{fault.key}", fault.problem, fault.allowed)

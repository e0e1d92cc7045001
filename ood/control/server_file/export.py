"""Describes the server with the values that a new one wouldn't choose by itself."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

from ood.common.ports import first_port_to_try
from ood.control.server_file.balancer import plain_services
from ood.control.server_file.learned_paths import chosen_paths
from ood.control.server_file.origin import followed_ref
from ood.control.server_file.secrecy import presentable
from ood.control.server_file.state import AppState, ServerState, Values, nest, stored_values
from ood.control.settings.provenance import is_upload
from ood.control.settings.users import NEW
from ood.databases.logins import url_of
from ood.model.apps.types import JOB
from ood.model.document import FIRST_APP_PORT
from ood.model.schema import APP_KEYS, SETTINGS_KEYS, Key
from ood.model.secrecy.settings import Path
from ood.model.server_file import (
    ANSWERS,
    APPS,
    DATABASES,
    FROM_ENV,
    PREBUILT,
    RUNNING,
    SERVICES,
    SETTINGS,
    ServerExport,
)
from ood.recipes.format import PREFIX
from ood.recipes.shipped import shipped_settings
from ood.system.redaction import is_env_file

ASSIGNED_PORTS = 999
"""Number of ports that count as ood's choice: up to 3999, which is more than a server has apps."""

Refer = Callable[[Path, Any], object]


def export_server(server: ServerState, *, with_secrets: bool = False) -> ServerExport:
    document, apps = server.document, dict(sorted(server.apps.items()))
    secrets: dict[str, str] = {}
    refer = partial(_reference, secrets)
    services = plain_services(document.services)
    others = [{**state.own, "port": "", **state.app.answers} for state in apps.values()]
    numbers = {int(number) for number in re.findall(r"\b\d{4,5}\b", str([others, services]))}
    first = first_port_to_try(FIRST_APP_PORT)
    assigned = set(range(first, first + ASSIGNED_PORTS)) - numbers
    file = {
        SETTINGS: _nested(
            SETTINGS_KEYS, stored_values(document.settings), partial(refer, "server")
        ),
        APPS: {name: _app(server, name, assigned, partial(refer, name)) for name in apps},
        SERVICES: _referring(SERVICES, services, partial(refer, "server")),
    }
    notes = [note for name in apps for note in _notes(name, apps[name])]
    return ServerExport(file, notes, secrets if with_secrets else {})


def _reference(secrets: dict[str, str], owner: str, path: Path, value: Any) -> dict[str, str]:
    """Return a reference to a variable that is named after a value's place, and is unique."""
    words = re.sub(r"(?<=[a-z])(?=[A-Z])|^(?=\d)", "_", "_".join((owner, *path)))
    name = re.sub(r"[^A-Z0-9]+", "_", words.upper())
    while name in secrets:
        name += "_"
    secrets[name] = value if isinstance(value, str) else json.dumps(value)
    return {FROM_ENV: name}


def _referring(key: str, value: Any, refer: Refer) -> Any:
    """Return the value of ``KEY`` or ``KEY.ENTRY`` with a reference for each secret."""

    def replacement(path: Path) -> object:
        part = value
        for name in path[2 if "." in key else 1 :]:
            part = part[name if isinstance(part, dict) else int(name) - 1]
        return refer(path, part)

    return presentable(key, value, replacement)


def _nested(table: Mapping[str, Key], values: Values, refer: Refer) -> dict[str, Any]:
    nested = nest({key: _referring(key, values[key], refer) for key in sorted(values)})
    return {key: nested[key] for key in ("source", "ref", *table) if key in nested}


def _app(server: ServerState, name: str, assigned_ports: set[int], refer: Refer) -> dict[str, Any]:
    state = server.apps[name]
    app = state.app
    exported = _nested(APP_KEYS, _settings(name, state, assigned_ports), refer)
    if state.is_prebuilt:
        exported[PREBUILT] = True
    if app.answers:
        exported[ANSWERS] = _referring(ANSWERS, dict(sorted(app.answers.items())), refer)
    if app.is_program and (state.logins or app.recipe):
        exported[DATABASES] = [
            {engine: refer((engine, "url"), url_of(server.engines[engine].schemes[0], login))}
            if login.external
            else engine
            for engine, login in sorted(state.logins.items())
        ]
    if not app.running and (app.type != JOB or app.schedule):
        exported[RUNNING] = False
    return exported


def _settings(name: str, state: AppState, assigned_ports: set[int]) -> Values:
    app, values = state.app, dict(state.own)
    values["ref"] = followed_ref(state) if "ref" in values else None
    values["shared"] = chosen_paths(state) if "shared" in values else []
    is_omitted = {
        "ref": not values["ref"],
        "shared": not values["shared"],
        "formerNames": True,
        "previewPassword": True,
        "port": app.port in assigned_ports,
        "machines": state.has_standby,
        "source": is_upload(app.source),
        "user": state.has_own_user and bool(app.source),
    }
    if state.has_own_user:
        values["user"] = NEW
    if app.source and app.release:
        values["confine"] = state.values["confine"]
        initial = state.from_recipe.get("confine", state.has_own_user)
        is_omitted["confine"] = values["confine"] == initial
    if app.recipe or app.admin_probe or shipped_settings(app):  # a new one would start private
        values["private"] = app.private
    if app.recipe and (app.source or "").startswith("npm:"):
        values["source"] = PREFIX + (state.recipe_name or f"./{name}.yaml")
    return {key: value for key, value in values.items() if not is_omitted.get(key)}


def _notes(name: str, state: AppState) -> Iterator[str]:
    if files := ", ".join(filter(is_env_file, state.app.shared)):
        yield f"{name} also needs {files}, which backups have but no export"
    if is_upload(state.app.source):
        yield f"{name} was uploaded; to create it on another server, add its source to the file"
    elif state.runs_other_source:
        yield f"{name} runs a release that isn't from its source, which another server would deploy"
    elif state.app.recipe and not state.recipe_name:
        yield f"to create {name} on another server, put its recipe beside the file as {name}.yaml"

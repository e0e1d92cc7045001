"""The server as a file: what ``ood export`` prints, and what ``ood apply`` has to do."""

from __future__ import annotations

from shlex import quote
from typing import Any

import msgspec

SETTINGS, APPS, SERVICES = SECTIONS = ("settings", "apps", "services")
RUNNING, ANSWERS, DATABASES, PREBUILT = FILE_ONLY = ("running", "answers", "databases", "prebuilt")
"""The keys of an app in the file that ``ood config`` doesn't set."""
SOURCE, REF = ORIGIN = ("source", "ref")
RELEASE = "release"
FILE_NAME, FILE_HEADER = "fileName", "Ood-File"
"""Carry a file's base name, which tells another file from one whose lines were deleted."""

FROM_ENV, FROM_FILE, VALUE = "fromEnv", "fromFile", "value"
"""The keys of a reference. The client adds ``value``, unless the variable or file is empty."""

CREATE, CONFIGURE, ADD_DATABASE, DEPLOY = "create", "configure", "addDatabase", "deploy"
SET_SERVICES, ROLL_BACK = "setServices", "rollback"
LOOSEN, PUBLISH = OPENING = ("loosen", "publish")
"""Steps that admit more visitors. They wait until the app runs as the file describes it."""


def is_reference(value: object) -> bool:
    return isinstance(value, dict) and value.keys() - {VALUE} in ({FROM_ENV}, {FROM_FILE})


def undo_command(apply: str) -> str:
    return f"ood apply --undo {quote(apply)}"


class ServerExport(msgspec.Struct, frozen=True):
    """The server's settings, apps and balancer services, with references in place of secrets.

    :ivar notes: sentences on what another server would need besides the file.
    :ivar secrets: the references' values by name, if they were asked for.
    """

    file: dict[str, Any]
    notes: list[str]
    secrets: dict[str, str] = {}


class ServerDifference(msgspec.Struct, frozen=True):
    """A value in which server and file differ, as text without secrets.

    :ivar app: empty for the server's own settings and services.
    :ivar old: empty if the server has no value.
    :ivar new: empty if the value is reset.
    """

    app: str
    key: str
    old: str
    new: str


class ServerStep(msgspec.Struct, frozen=True):
    """A request that brings the server closer to the file.

    :ivar action: create, configure, addDatabase, deploy, loosen, publish or setServices; for an
        undo also rollback.
    :ivar body: may contain secrets.
    :ivar undo: settings to restore if it fails, so that the difference remains.
    """

    app: str
    action: str
    body: dict[str, Any] = {}
    undo: dict[str, Any] = {}


class ServerPlan(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The differences between a server and a file, and the steps that remove them.

    :ivar running: whether each app is to run, in the order in which to start them.
    :ivar unset: the empty references, for which the server keeps its values.
    :ivar notes: sentences on what is left alone.
    :ivar at_next_start: saved settings that wait for a restart of the service.
    :ivar id: as the header ``Ood-Apply`` of the requests, it makes them one change with one undo.
    :ivar undoes: the ID of the apply that it undoes, if any.
    :ivar overruled: by app, the access rules that were tightened by hand or by another file, and
        that it would loosen.
    """

    differences: list[ServerDifference] = []
    steps: list[ServerStep] = []
    running: dict[str, bool] = {}
    unset: list[str] = []
    notes: list[str] = []
    at_next_start: list[str] = []
    id: str = ""
    undoes: str = ""
    overruled: dict[str, list[str]] = {}

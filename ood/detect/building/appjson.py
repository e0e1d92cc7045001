"""Reads app.json, which holds the Heroku and Dokku settings that a Procfile can't."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from ood.detect.building.facts import DeclaredProcess
from ood.detect.core.project import Project, string_entries

FILE = "app.json"


def predeploy_command(project: Project) -> str:
    """Return Dokku's ``predeploy`` script from app.json; empty without one.

    It has to succeed before a release is used.
    """
    return _scripts(project).get("predeploy", "")


def health_path(project: Project) -> str:
    """Return the path of the health check in app.json; empty without one."""
    checks = _object(project.settings(FILE).get("healthchecks")).get("web")
    for check in checks if isinstance(checks, list) else ():
        path = string_entries(check).get("path", "")
        if path.startswith("/") and string_entries(check).get("type", "startup") != "liveness":
            return path
    return ""


def postdeploy_command(project: Project) -> str:
    """Return Dokku's ``postdeploy`` script from app.json; empty without one."""
    return _scripts(project).get("postdeploy", "")


def cron_jobs(project: Project) -> Iterator[DeclaredProcess]:
    """Yield the cron jobs that app.json declares."""
    listed = project.settings(FILE).get("cron")
    for job in map(string_entries, listed if isinstance(listed, list) else ()):
        if (command := job.get("command")) and (schedule := job.get("schedule")):
            yield DeclaredProcess(
                name="", command=command, schedule=schedule, evidence=project.path(FILE)
            )


def _scripts(project: Project) -> Mapping[str, str]:
    return string_entries(_object(project.settings(FILE).get("scripts")).get("dokku"))


def _object(value: object) -> Mapping[str, Any]:
    return value if isinstance(value, dict) else {}

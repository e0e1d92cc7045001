"""Reads app.json, which holds the Heroku and Dokku settings that a Procfile can't."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from typing import Any

from ood.detect.core.project import Project, texts

FILE = "app.json"


def before_release(project: Project) -> str:
    """Return the command that has to succeed before a release is used; empty without one."""
    return _scripts(project).get("predeploy", "")


def needed_variables(project: Project) -> Iterator[tuple[str, str]]:
    """Yield the variables that the operator must supply, with their descriptions."""
    for name, value in _object(project.settings(FILE).get("env")).items():
        about = _object(value)
        if about.get("required") is True and not about.get("value") and not about.get("generator"):
            yield name, texts(about).get("description", "")


def generated_secrets(project: Project) -> tuple[str, ...]:
    """Return the variables that need a generated secret."""
    variables = _object(project.settings(FILE).get("env")).items()
    return tuple(name for name, one in variables if _object(one).get("generator") == "secret")


def health_path(project: Project) -> str:
    """Return the path of the health check; empty without one."""
    checks = _object(project.settings(FILE).get("healthchecks")).get("web")
    for check in checks if isinstance(checks, list) else ():
        path = texts(check).get("path", "")
        if path.startswith("/") and texts(check).get("type", "startup") != "liveness":
            return path
    return ""


def left_out(project: Project, app: str, source: str) -> Iterator[str]:
    """Yield settings that ood doesn't apply itself, with instructions.

    :param source: where the app comes from.
    """
    later = _scripts(project).get("postdeploy")
    if later:
        yield f"{FILE}'s postdeploy isn't run ({later}); use predeploy, or release: in a Procfile"
    jobs = project.settings(FILE).get("cron")
    for job in map(texts, jobs if isinstance(jobs, list) else ()):
        command, schedule = job.get("command", ""), job.get("schedule", "")
        if command and schedule:
            added = shlex.join(("ood", "init", f"{app}-job", source, "--schedule", schedule))
            yield f"{FILE}'s cron job ({command}) is a separate app: {added} --script FILE"


def _scripts(project: Project) -> Mapping[str, str]:
    return texts(_object(project.settings(FILE).get("scripts")).get("dokku"))


def _object(value: object) -> Mapping[str, Any]:
    return value if isinstance(value, dict) else {}

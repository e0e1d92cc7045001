"""An app's tasks: its cron jobs and background workers."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from pathlib import PurePosixPath
from shlex import join, quote
from typing import Any

import msgspec

from ood import actions
from ood.model.apps.program import SCHEDULE, TIMEZONE
from ood.model.apps.types import WORKER
from ood.model.values.kinds import STRING, ValueType, as_object, as_text, checked_text, show_value

TASKS_MAX = 64
"""Maximum number of an app's cron jobs, and of its background workers: each is a process."""
NAME_LENGTH_MAX = 40
"""Maximum length of a task's name, which begins each line of its output in the log."""

_LAUNCHERS = frozenset({"node", "npm", "npx", "pnpm", "yarn", "run", "exec", "tsx", "sh", "bash"})
_WORD = re.compile(r"(?!.*://)[\w./][\w./:-]*")
"""Leaves out options, variables and URLs, which may be secret."""

NAME = checked_text(
    re.compile(rf"[a-z0-9][a-z0-9_-]{{0,{NAME_LENGTH_MAX - 1}}}").fullmatch,
    f"{{}} is not a name of up to {NAME_LENGTH_MAX} characters from a-z, 0-9, - and _",
    "a name such as mailer",
)


class CronJob(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A shell command that an app runs on a schedule.

    :ivar command: for the shell.
    :ivar timezone: None for the app's.
    """

    schedule: str
    command: str
    timezone: str | None = None


def derive_task_name(text: str) -> str:
    """Derive a task's name from its command: invoices from ``npm run invoices``."""
    words = (PurePosixPath(word).stem for word in text.lower().split() if _WORD.fullmatch(word))
    word = next((word for word in words if word not in _LAUNCHERS), "")
    return re.sub(r"[^a-z0-9_]+", "-", word)[:NAME_LENGTH_MAX].strip("-_") or "job"


def component_to_task_command(name: str, component: Mapping[str, Any]) -> str:
    """Return the command line that turns a component into its parent's cron job or worker.

    The result is empty unless the app is a component with a schedule or of type worker.

    :param component: its settings, as plain values.
    """
    schedule, script = component.get("schedule") or "", component.get("script") or ""
    if not component.get("partOf") or not (schedule or component.get("type") == WORKER):
        return ""
    is_plain = script.endswith((".js", ".mjs", ".cjs")) and not component.get("args")
    command = join(("node", script)) if is_plain else "COMMAND"
    zone = component.get("timezone") or ""
    adding = actions.add_task(
        component["partOf"], derive_task_name(name.replace(".", "-")), command, schedule, zone
    )
    return f"{adding} && ood delete {quote(name)}"


def _command(value: Any) -> str:
    return as_text(as_text(value).strip())


_JOB_KEYS = {"schedule": SCHEDULE.parse, "command": _command, "timezone": TIMEZONE.parse}
_REQUIRED = ["schedule", "command"]


def _cron_job(value: Any) -> CronJob:
    given = as_object(value, "job: ood cron add APP SCHEDULE -- COMMAND")
    for key in given.keys() - _JOB_KEYS.keys():
        raise ValueError(f"has the unknown key {show_value(key)}")
    if not all(key in given for key in _REQUIRED):
        raise ValueError("needs a schedule and a command")
    return CronJob(**{key: _JOB_KEYS[key](text) for key, text in given.items()})


def _by_name(
    entry: Callable[[Any], object], one: str, allowed: str, schema: Mapping[str, Any]
) -> ValueType:
    def parse(value: Any) -> dict[str, object]:
        entries = as_object(value, one)
        if len(entries) > TASKS_MAX:
            raise ValueError(f"has {len(entries)} entries, more than {TASKS_MAX}")
        return {NAME.parse(name): entry(given) for name, given in entries.items()}

    whole = {"type": "object", "additionalProperties": schema}
    return ValueType(parse, allowed, whole, entries=True)


CRON_JOBS = _by_name(
    _cron_job,
    "job: ood cron add APP SCHEDULE -- COMMAND",
    'an object such as {"invoices": {"schedule": "0 4 * * *", "command": "npm run invoices"}}',
    {"type": "object", "properties": dict.fromkeys(_JOB_KEYS, STRING), "required": _REQUIRED},
)
BACKGROUND_WORKERS = _by_name(
    _command,
    "worker: ood worker add APP NAME -- COMMAND",
    'an object such as {"mailer": "node mailer.js"}',
    STRING,
)

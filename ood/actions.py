"""The typed actions of remedies. A remedy's printed command and its button both derive from them.

``Remedy("replace its workers", actions.restart(app))``, and for several steps
``actions.sequence(actions.configure(app, {"overlap": "true"}), actions.restart(app))``.
Each kind has its button in ``api/admin/js/remedy-buttons.js``.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from shlex import join, quote, split
from typing import Any, Literal, TypeAlias

THEN = " && "
THE_APP = "{app}"
"""Stands for the app in advice that is written before its name is known."""

COMMANDS = {
    "why": "ood why APP",
    "traffic": "ood traffic APP",
    "profile": "ood profile APP",
    "log": "ood log APP",
    "status": "ood status APP",
    "audit": "ood audit APP",
    "releases": "ood releases APP",
    "snapshots": "ood snapshots APP",
    "plan": "ood plan APP --current",
    "report": "ood report APP",
    "certificates": "ood cert list",
    "certificate": "ood cert show TARGET",
    "backups": "ood backup list",
    "balancer": "ood lb show-servers TARGET",
    "cluster": "ood cluster",
    "mail": "ood mail",
    "start": "ood start APP",
    "stop": "ood stop APP",
    "restart": "ood restart APP",
    "scale": "ood scale APP TARGET",
    "deploy": "ood deploy APP TARGET",
    "init": "ood init NAME SOURCE",
    "update": "ood update APP",
    "patch": "ood update APP --security",
    "apply_recipe": "ood update APP --new-recipe",
    "rollback": "ood rollback APP TARGET",
    "configure": "ood config",
    "undo": "ood config -a APP --undo TARGET",
    "set_git_token": "ood config -a APP --git-token",
    "accept_terms": "ood config --set acmeAgreeTos true",
    "start_maintenance": "ood maintenance APP on",
    "end_maintenance": "ood maintenance APP off",
    "dismiss_alerts": "ood dismiss APP",
    "dismiss_step": "ood dismiss APP --step TARGET",
    "take_snapshot": "ood snapshots take APP",
    "restore_snapshot": "ood rollback APP --snapshot TARGET",
    "restore_file": "ood restore APP --path TARGET",
    "back_up": "ood backup",
    "add_database": "ood database add APP TARGET",
    "add_cron_job": "ood cron add APP",
    "add_worker": "ood worker add APP TARGET",
    "refresh_clone": "ood clone APP TARGET --refresh",
    "advance_sequences": "echo TARGET | ood database shell APP postgres",
    "start_service": "sudo systemctl start TARGET",
    "restart_service": "sudo systemctl restart TARGET",
    "make_private": "ood private APP",
    "publish": "ood publish APP",
    "set_password": "ood password APP NAME",
    "enable_mail": "ood mail enable APP",
    "chown": "ood chown APP",
    "test_notifications": "ood notify --test",
    "renew": "ood cert renew TARGET",
}
"""The command for each kind of action, without its settings and options."""
_WITHOUT_SYSTEMD = {
    "start_service": "sudo service TARGET start",
    "restart_service": "sudo service TARGET restart",
}
_VERSION_OPTIONS = {"deploy": "--ref", "init": "--ref", "restore_file": "--at"}


@dataclass(frozen=True)
class RemedySetting:
    """A change of one setting.

    :ivar value: in capitals if the user has to fill it in; null resets the setting.
    """

    key: str
    value: str | None


@dataclass(frozen=True)
class RemedyAction:
    """One step of a remedy that ood can carry out, or a view that it can show.

    :ivar kind: a stable word such as ``restart``; a later version may add others.
    :ivar app: empty if it concerns the whole server.
    :ivar target: the release, snapshot, file, service or other thing that it acts on.
    :ivar version: the git ref to deploy, or the backup to restore from.
    :ivar settings: the settings that ``configure`` or ``init`` sets, or the parts of a task.
    :ivar flags: ``build`` and ``fresh`` for a deployment; ``sudo`` and ``sysv`` for the command.
    """

    kind: str
    app: str = ""
    target: str = ""
    version: str = ""
    settings: tuple[RemedySetting, ...] = ()
    flags: tuple[str, ...] = ()

    @classmethod
    def from_json(cls, fields: Mapping[str, Any]) -> RemedyAction:
        settings = tuple(RemedySetting(each["key"], each["value"]) for each in fields["settings"])
        words = (fields[name] for name in ("kind", "app", "target", "version"))
        kind, app, target, version = words
        return cls(kind, app, target, version, settings, tuple(fields["flags"]))

    def __str__(self) -> str:
        """Return the shell command; nothing for the kind of a later version."""
        if self.kind not in COMMANDS:
            return ""
        forms = COMMANDS | _WITHOUT_SYSTEMD if "sysv" in self.flags else COMMANDS
        values = {"APP": self.app, "TARGET": self.target}
        form = (
            _quoted(values[word]) if word in values else word
            for word in forms[self.kind].split()
            if values.get(word, word)
        )
        sudo = ["sudo"] if "sudo" in self.flags else []
        return " ".join((*sudo, *form, *map(_quoted, self._options())))

    def _options(self) -> Iterator[str]:
        if self.kind in {"add_cron_job", "add_worker"}:
            yield from self._task_options()
            return
        if self.kind == "init" and self.target:
            yield from ("--database", self.target)
        if self.kind == "configure" and self.app:
            yield from ("-a", self.app)
        for each in self.settings:
            yield from ("--unset", each.key) if each.value is None else ("-s", each.key, each.value)
        if self.version and self.kind in _VERSION_OPTIONS:
            yield from (_VERSION_OPTIONS[self.kind], self.version)
        yield from (f"--{flag}" for flag in self.flags if flag in {"build", "fresh"})

    def _task_options(self) -> Iterator[str]:
        parts = {each.key: each.value or "" for each in self.settings}
        if schedule := parts.get("schedule"):
            yield from (schedule, "--name", self.target)
        if timezone := parts.get("timezone"):
            yield from ("--timezone", timezone)
        words = [command := parts.get("command", "")]
        with suppress(ValueError):  # it has an unmatched quote
            if join(split(command)) == command:
                words = split(command)
        yield from ("--", *words)


def _quoted(word: str) -> str:
    return word if word == THE_APP else quote(word)


Steps: TypeAlias = str | RemedyAction | tuple[RemedyAction, ...]
"""What a remedy does. A string is a shell command that ood can't carry out itself."""


def command_of(steps: Steps) -> str:
    """Return the line for the shell."""
    return THEN.join(map(str, steps)) if isinstance(steps, tuple) else str(steps)


def actions_of(steps: Steps) -> tuple[RemedyAction, ...]:
    if isinstance(steps, str):
        return ()
    return steps if isinstance(steps, tuple) else (steps,)


def sequence(*parts: Steps) -> Steps:
    """Join steps, skipping empty ones. One shell command among them makes the whole one."""
    given = [part for part in parts if part]
    if any(isinstance(part, str) for part in given):
        return THEN.join(map(command_of, given))
    return tuple(action for part in given for action in actions_of(part))


AppView: TypeAlias = Literal[
    "why", "traffic", "profile", "log", "status", "audit", "releases", "snapshots", "plan", "report"
]
ServerView: TypeAlias = Literal["status", "certificates", "backups", "cluster", "mail"]


def show(view: AppView, app: str) -> RemedyAction:
    return RemedyAction(view, app)


def show_server(view: ServerView) -> RemedyAction:
    return RemedyAction(view)


def show_certificate(name: str) -> RemedyAction:
    return RemedyAction("certificate", target=name)


def show_balancer(service: str) -> RemedyAction:
    return RemedyAction("balancer", target=service)


def start(app: str) -> RemedyAction:
    return RemedyAction("start", app)


def stop(app: str) -> RemedyAction:
    return RemedyAction("stop", app)


def restart(app: str) -> RemedyAction:
    return RemedyAction("restart", app)


def scale(app: str, workers: int | str) -> RemedyAction:
    """Set the number of workers; ``+1`` adds one."""
    return RemedyAction("scale", app, str(workers))


def deploy(app: str, source: str = "", *, ref: str = "", build: bool = False) -> RemedyAction:
    return RemedyAction("deploy", app, source, ref, flags=("build",) if build else ())


def init(
    settings: Mapping[str, str] | None = None, *, ref: str = "", database: str = ""
) -> RemedyAction:
    """Repeat the attempt to create an app, whose other arguments only the client knows."""
    return RemedyAction("init", "", database, ref, _settings(settings or {}))


def update(app: str, *, fresh: bool = False) -> RemedyAction:
    return RemedyAction("update", app, flags=("fresh",) if fresh else ())


def patch(app: str) -> RemedyAction:
    return RemedyAction("patch", app)


def apply_recipe(app: str) -> RemedyAction:
    return RemedyAction("apply_recipe", app)


def rollback(app: str, release: str = "") -> RemedyAction:
    return RemedyAction("rollback", app, release)


def configure(app: str, settings: Mapping[str, str | None]) -> RemedyAction:
    """Change settings of an app, or without one of the server. None resets a setting."""
    return RemedyAction("configure", app, settings=_settings(settings))


def _settings(values: Mapping[str, str | None]) -> tuple[RemedySetting, ...]:
    return tuple(map(RemedySetting, values, values.values()))


def undo(app: str, change: str) -> RemedyAction:
    """Undo the change of settings with this ID."""
    return RemedyAction("undo", app, change)


def set_git_token(app: str) -> RemedyAction:
    return RemedyAction("set_git_token", app)


def accept_terms() -> RemedyAction:
    return RemedyAction("accept_terms")


def start_maintenance(app: str) -> RemedyAction:
    return RemedyAction("start_maintenance", app)


def end_maintenance(app: str) -> RemedyAction:
    return RemedyAction("end_maintenance", app)


def dismiss_alerts(app: str) -> RemedyAction:
    return RemedyAction("dismiss_alerts", app)


def dismiss_step(app: str, step: str) -> RemedyAction:
    return RemedyAction("dismiss_step", app, step)


def take_snapshot(app: str) -> RemedyAction:
    return RemedyAction("take_snapshot", app)


def restore_snapshot(app: str, snapshot: str) -> RemedyAction:
    return RemedyAction("restore_snapshot", app, snapshot)


def restore_file(app: str, path: str, backup: str = "") -> RemedyAction:
    """Restore one file or directory, by default from the newest backup."""
    return RemedyAction("restore_file", app, path, backup)


def back_up(*, sudo: bool = False) -> RemedyAction:
    return RemedyAction("back_up", flags=("sudo",) if sudo else ())


def add_database(app: str, engine: str) -> RemedyAction:
    return RemedyAction("add_database", app, engine)


def add_task(
    app: str, name: str, command: str, schedule: str = "", timezone: str = ""
) -> RemedyAction:
    """Add a cron job or, without a schedule, a background worker."""
    if not schedule:
        return RemedyAction("add_worker", app, name, settings=_settings({"command": command}))
    parts = {"schedule": schedule, "command": command, "timezone": timezone}
    return RemedyAction("add_cron_job", app, name, settings=_settings(parts))


def refresh_clone(original: str, name: str) -> RemedyAction:
    return RemedyAction("refresh_clone", original, name)


def advance_sequences(app: str, script: str) -> RemedyAction:
    """Run the SQL that ood has written for an app's lagging sequences."""
    return RemedyAction("advance_sequences", app, script)


def control_service(verb: Literal["start", "restart"], unit: str, *, systemd: bool) -> RemedyAction:
    """Start or restart a service of the system; ``system.services.unit_action`` calls this."""
    return RemedyAction(f"{verb}_service", target=unit, flags=() if systemd else ("sysv",))


def make_private(app: str) -> RemedyAction:
    return RemedyAction("make_private", app)


def publish(app: str) -> RemedyAction:
    return RemedyAction("publish", app)


def set_password(app: str) -> RemedyAction:
    return RemedyAction("set_password", app)


def enable_mail(app: str) -> RemedyAction:
    return RemedyAction("enable_mail", app)


def chown(app: str) -> RemedyAction:
    return RemedyAction("chown", app)


def send_test_notification() -> RemedyAction:
    return RemedyAction("test_notifications")


def renew(certificate: str) -> RemedyAction:
    return RemedyAction("renew", target=certificate)

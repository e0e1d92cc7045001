"""Builds the remedies that several subsystems offer."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from datetime import datetime, timezone
from shlex import join, quote

from ood import actions
from ood.actions import RemedyAction, Steps
from ood.errors import LossyRemedy, Remedy

REPEAT_INIT = str(actions.init())
"""Stands for the command that has failed to create an app, which only the CLI knows."""
INIT = "init"

RemedyChange = Callable[[Iterable[Remedy]], tuple[Remedy, ...]]
Reconsider = Callable[[str, tuple[Remedy, ...]], tuple[Remedy, ...]]
"""Takes an app and the remedies of its failure; returns those that suit its last switch."""
Advise = Callable[[str, tuple[Remedy, ...], str], tuple[Remedy, ...]]
"""Takes an app, a failed check's own remedies and its start in RFC 3339; returns all, in order."""


def setting_remedy(text: str, app: str, key: str, value: str, then: str = "restart") -> Remedy:
    """Return the remedy of changing a setting.

    :param then: the subcommand that applies it, if one is needed; ``INIT`` if there is no app yet.
    """
    return _config_remedy(text, app, {key: value}, then)


def variables_remedy(text: str, app: str, names: Iterable[str], then: str) -> Remedy:
    """Return the remedy of setting variables to values that only the administrator knows."""
    return _config_remedy(text, app, {f"env.{name}": "VALUE" for name in names}, then)


def random_variable_command(app: str, name: str) -> str:
    """Return a command that sets a random secret, and keeps it out of the process list."""
    return f"echo {quote(name)}=$(openssl rand -hex 32) | ood config -a {quote(app)} --env-file -"


def _config_remedy(text: str, app: str, settings: Mapping[str, str], then: str) -> Remedy:
    if then == INIT:
        return Remedy(text, actions.init(settings))
    change = actions.configure(app, settings)
    return Remedy(text, actions.sequence(change, then and subcommand(then, app)))


def subcommand(verb: str, app: str) -> Steps:
    """Return the step ``ood VERB APP``."""
    is_action = verb in {"start", "restart", "deploy", "update"}
    return RemedyAction(verb, app) if is_action else join(("ood", verb, app))


def with_retry(
    remedies: Iterable[Remedy], app: str, retry: Steps, verbs: Iterable[str]
) -> tuple[Remedy, ...]:
    """Replace a last step ``ood VERB APP``, which would run another release, with ``retry``."""
    steps = {join(("ood", verb, app)) for verb in verbs}

    def change(remedy: Remedy) -> Remedy:
        head, _, last = remedy.command.rpartition(actions.THEN)
        if last not in steps:
            return remedy
        return remedy.with_steps(actions.sequence(remedy.actions[:-1] or head, retry))

    return tuple(map(change, remedies))


def risky_rollback_remedies(app: str, rollback: Steps, risk: str) -> tuple[Remedy, Remedy]:
    """Return the remedies of a failing release whose ``rollback`` isn't safe."""
    return (
        Remedy("have its developer fix the error, then", actions.update(app)),
        LossyRemedy(f"to go back, although {risk}", rollback),
    )


def unlock_remedy(quoted: str, then: str, options: Iterable[str] = ()) -> Remedy:
    """Return the remedy for Knex's migration lock, given an app's quoted name and a subcommand."""
    command = join(("knex", "migrate:unlock", *options))
    return Remedy(
        "if no migration is running, remove the lock",
        f"ood run {quoted} -- {command} && ood {quote(then)} {quoted}",
    )


def describe_moment(time: datetime) -> str:
    """Return a time for a remedy, such as ``14:30 UTC on Jan 9``."""
    time = time.astimezone(timezone.utc)
    return f"{time:%H:%M} UTC on {time:%b} {time.day}"


def see_why(app: str) -> Remedy:
    return Remedy("see", actions.show("why", app))


def report_remedy(app: str) -> Remedy:
    return Remedy("send the app's developer a report", actions.show("report", app))


def is_pointer(remedy: Remedy) -> bool:
    """Whether a remedy only shows details."""
    return remedy.command.startswith(("ood why ", "ood log ", "ood report "))


def enter_command(real_path: str) -> str:
    """Return a command that enters a directory, and fails if its path has gained a symlink."""
    return f'cd -P {quote(real_path)} && test "$PWD" = {quote(real_path)}'


def upstream_remedies(app: str, address: str) -> tuple[Remedy, ...]:
    text = "if that address is wrong, list all upstreams anew"
    return (
        Remedy(f"start or repair the server at {address}; ood then uses it again"),
        setting_remedy(text, app, "upstreams", "URL", then=""),
    )


def need_new_code(remedies: Iterable[Remedy]) -> bool:
    """Whether no remedy has a command, other than to deploy corrected code or to show details."""
    commands = (each.command for each in remedies if each.command and not is_pointer(each))
    return all(command.startswith("ood update ") for command in commands)


def advice_text(remedies: Iterable[Remedy]) -> str:
    """Return remedies in one line, as in ``hint``."""
    return "; ".join(map(str, remedies))

"""The one order of remedies for crashes, failed starts and failing requests.

1. Repair something that the app connects to, and that is down, or refuses its login or work.
2. Undo the change with which the failure began.
3. Restart an app that has worked in this release with these settings.
4. Follow what the error says, or else send the developer a report.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from shlex import quote

from ood.errors import LossyRemedy, Remedy, remedies_of
from ood.model.data.engines import REDIS
from ood.model.data.env_references import database_references
from ood.model.remedies import is_pointer, report_remedy, setting_remedy
from ood.procmon.core.causes import OF_LOGINS, CrashCause
from ood.procmon.core.nodeerrors import REJECTED_DATA, SERVICE_FAULT, SERVICE_LOGIN, UNREACHABLE
from ood.procmon.core.suspect_settings import is_mentioned


@dataclass(frozen=True)
class Change:
    """A switch of releases, or a change of settings, with the remedy that undoes it.

    :ivar keys: the changed settings; empty for a switch.
    :ivar release: the release before a switch.
    """

    undo: Remedy
    keys: tuple[str, ...] = ()
    release: str = ""


@dataclass(frozen=True)
class Failure:
    """What ood knows about a failure of an app.

    :ivar cause: what its error says.
    :ivar outage: the remedies for the things that it needs, and that ood has found to be down.
    :ivar change: the one with which it began.
    :ivar has_worked: whether the failing part has worked in this release.
    :ivar was_restarted: whether new workers have been tried since it began.
    :ivar env: the app's variables.
    :ivar is_port_assigned: whether a local port has refused it that the kernel hands out at random.
    """

    app: str
    cause: CrashCause
    outage: tuple[Remedy, ...] = ()
    change: Change | None = None
    has_worked: bool = False
    was_restarted: bool = False
    env: Mapping[str, str] = field(default_factory=dict)
    is_port_assigned: bool = False


def order_remedies(failure: Failure) -> tuple[Remedy, ...]:
    """Return a failure's remedies, the likeliest first.

    A cause that is certain comes before the undo, unless its error quotes the change. A failed
    connection comes after it, because the change may have set a wrong address or login.
    """
    app, cause = failure.app, failure.cause
    undo = [failure.change.undo] if failure.change else []
    if failure.outage:
        return _distinct((*failure.outage, *undo))
    own = [remedy for remedy in cause.remedies if not is_pointer(remedy)]
    restart = []
    if failure.has_worked and not failure.was_restarted:
        text = "it has worked in this release, so replace its workers"
        restart.append(Remedy(text, f"ood restart {quote(app)}"))
    if cause.kind in UNREACHABLE and failure.has_worked:  # a new, empty database would do harm
        is_own = failure.is_port_assigned and not _address_variables(failure)  # a child process
        return _distinct((*undo, *(restart if is_own else ()), *_reconnect(failure)))
    if cause.kind == SERVICE_FAULT:
        return _distinct((*own, *undo, *_restart_afterwards(failure)))
    if cause.kind == REJECTED_DATA:  # the connection works, and new workers would send the same
        return _distinct((*undo, report_remedy(app), *restart))
    if cause.kind in ("database-login", "no-database") and failure.has_worked:
        return _distinct((*undo, *_log_in_again(failure)))
    if cause.is_certain and not _quotes_change(failure):
        ordered = [*own, *undo]
    elif cause.kind in {*OF_LOGINS, SERVICE_LOGIN}:
        ordered = [*undo, *own]
    else:
        ordered = [*undo, *restart, *own]
    has_repair = any(remedy.command and not isinstance(remedy, LossyRemedy) for remedy in own)
    if not has_repair:
        ordered.append(report_remedy(app))
    return _distinct((*ordered, *cause.remedies))


def _quotes_change(failure: Failure) -> bool:
    text = f"{failure.cause.text} {failure.cause.error}"
    keys = failure.change.keys if failure.change else ()
    values = {key: failure.env.get(key.removeprefix("env.")) for key in keys}
    return any(is_mentioned(text, key, None, value) for key, value in values.items())


def _address_variables(failure: Failure) -> list[str]:
    address = failure.cause.subject
    named = re.compile(rf"(?<![\w.]){re.escape(address.rpartition(':')[2])}(?![\w.])")
    return [name for name, value in failure.env.items() if address and named.search(value)]


def _reconnect(failure: Failure) -> Iterable[Remedy]:
    """Name the service that the app can no longer reach, and the variable with its address."""
    address = failure.cause.subject
    yield Remedy(f"start or repair the service {f'at {address}' if address else 'that it needs'}")
    for name in _address_variables(failure):
        yield setting_remedy("if it has moved", failure.app, f"env.{name}", "VALUE")
    yield from _restart_afterwards(failure)


def _log_in_again(failure: Failure) -> Iterable[Remedy]:
    """Lead an app back to the database that it has used; a new one would hide its data."""
    app, env = failure.app, failure.env
    others = [found.variable for found in database_references(env) if found.engine != REDIS]
    if failure.cause.kind == "no-database":
        yield Remedy("restore that database, or give the app its new name")
    elif not others:
        yield Remedy("give the app the current login of its database")
    else:
        for name in others:
            prefix = re.sub(r"(?:HOST(?:NAME)?|SERVER)$", "", name)
            passwords = (key for key in env if key.startswith((f"{prefix}PASS", f"{prefix}PW")))
            key = name if "://" in env[name] else next(passwords, "NAME")
            yield setting_remedy("set the current login", app, f"env.{key}", "VALUE")
    yield from _restart_afterwards(failure)


def _restart_afterwards(failure: Failure) -> Iterable[Remedy]:
    if not failure.was_restarted:
        yield Remedy("if the app still fails once that works", f"ood restart {quote(failure.app)}")


def _distinct(remedies: Iterable[Remedy]) -> tuple[Remedy, ...]:
    by_command: dict[str, Remedy] = {}
    for remedy in remedies:
        by_command.setdefault(remedy.command or remedy.text, remedy)
    return remedies_of([*by_command.values()])

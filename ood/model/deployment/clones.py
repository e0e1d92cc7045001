"""Requests for clones and rehearsals, and their results."""

from __future__ import annotations

import secrets
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from ood.errors import ConflictError, LossyRemedy, Remedy, WorkerError
from ood.model.security.sandbox import NO_MOUNTS
from ood.model.status import AppStatus

PASSWORD_BYTES = 12
"""Random bytes in a clone's password, which are 16 characters."""
RESTART = Remedy("after an upgrade, restart ood with all apps", "systemctl restart ood")
ANYWAY = LossyRemedy("to do it anyway, add --unisolated and accept that risk")
PRODUCTION_IS_CLOSED = (
    "a clone is refused production's databases, so the app must take its database's address and "
    "credentials from environment variables such as DATABASE_URL, not from its files, and that "
    "database must have been added to ood"
)


def new_password() -> str:
    """Return a random password for the visitors of a clone or preview."""
    return secrets.token_urlsafe(PASSWORD_BYTES)


class UnisolatedError(ConflictError):
    """This server can't isolate a clone from production and the network; nothing was done."""

    code = "unisolated"

    def suggest(self, consent: str | Remedy) -> None:
        """Replace the remedy that suggests ``--unisolated`` with ``consent``."""
        self.set_remedies(*(consent if each == ANYWAY else each for each in self.remedies))


def check_isolated(fault: str) -> None:
    """Raise :class:`UnisolatedError` if this machine can't isolate clones.

    :param fault: why this machine can't isolate clones; empty if it can.
    """
    if fault:
        raise UnisolatedError(
            f"ood can't isolate a clone on this server ({fault}), so it could send email, make "
            "payments, or change production's databases",
            (RESTART, ANYWAY) if fault == NO_MOUNTS else ANYWAY,
        )


class RehearsalError(WorkerError):
    """An update has failed on a temporary clone."""

    code = "rehearsal_failed"


class InconclusiveRehearsalError(ConflictError):
    """A trial update on a clone proved nothing, because the app never used its databases."""

    code = "rehearsal_inconclusive"


class CloneOrder(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A request to create or refresh a clone of an app.

    :ivar name: the clone's name.
    :ivar ref: a branch, tag or commit to deploy in the clone.
    :ivar data: whether it gets a copy of the files and databases; otherwise it starts empty.
    :ivar secrets: whether it gets the original's environment variables and generated secrets.
    :ivar refresh: replace the data of an existing clone, which keeps its settings and env files.
        One that was made without secrets gets none.
    :ivar unisolated: restrict its files and outgoing connections no more than the original's.
    :ivar start: whether to start a new clone.
    :ivar config: changes to a new clone's settings. With ``basicAuth``, no password is generated.
    """

    name: str
    ref: str | None = None
    data: bool = True
    secrets: bool = True
    refresh: bool = False
    unisolated: bool = False
    start: bool = True
    config: Mapping[str, Any] = {}


class PreviewOrder(CloneOrder, frozen=True, kw_only=True):
    """A request for a branch preview: a clone that sleeps when idle. Not part of the API.

    :ivar record: the attributes that make it a preview.
    """

    record: Mapping[str, Any]


class CloneResult(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The status of a new or refreshed clone, with any generated login.

    :ivar user: the login for visitors; empty if none was generated.
    :ivar password: that user's password, which is shown only this once.
    """

    app: AppStatus
    user: str = ""
    password: str = ""


class RehearsalResult(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The effects of a successful trial update on a temporary clone.

    :ivar migration_ms: the duration of the release command, and of a build that migrates; null if
        there was neither.
    :ivar responses: the new release's statuses, by app and path.
    :ivar gone: the tables and columns that no longer exist.
    :ivar columns: the columns of filled tables that were removed or converted.
    :ivar rows: the tables that have lost rows.
    :ivar unchecked: the data that wasn't copied or compared, and the programs that didn't run.
    :ivar compared: whether the clone had a database to compare.
    :ivar old_release_fault: why the old release fails on the new schema; empty if it answers.
    """

    migration_ms: int | None
    responses: Mapping[str, int]
    gone: tuple[str, ...] = ()
    columns: tuple[str, ...] = ()
    rows: tuple[str, ...] = ()
    unchecked: tuple[str, ...] = ()
    compared: bool = True
    old_release_fault: str = ""

    def lines(self) -> Iterator[str]:
        if self.migration_ms is None:
            yield "migration: no release command ran"
        else:
            yield f"migration: {self.migration_ms / 1000:.1f} s"
        yield from self._losses() if self.compared else ()
        yield from (f"not checked: {text}" for text in self.unchecked)
        if not self.responses:
            yield "new release: not started, because it doesn't serve requests"
            return
        statuses = (f"{page} returns {status}" for page, status in self.responses.items())
        yield f"new release: {', '.join(statuses)}"
        verdict = f"FAILS: {self.old_release_fault}" if self.old_release_fault else "works"
        yield f"old release{' on the new schema' if self.compared else ''}: {verdict}"

    def _losses(self) -> Iterator[str]:
        yield f"tables and columns dropped: {', '.join(self.gone) or 'none'}"
        if converted := [text for text in self.columns if not text.startswith(self._removed())]:
            yield f"columns converted: {', '.join(converted)}"
        yield f"rows deleted: {', '.join(self.rows) or 'none'}"

    def _removed(self) -> tuple[str, ...]:
        return tuple(f"{column} (" for column in self.gone)

"""Entries of the history: what was done, and by whom."""

from __future__ import annotations

from urllib.parse import quote

import msgspec

OUTCOMES = ("running", "done", "partial", "failed", "interrupted")
RUNNING, DONE, PARTIAL, FAILED, INTERRUPTED = OUTCOMES
PAGE, COMMAND, API, PUSH, OOD, SSH = CHANNELS = ("page", "command", "api", "push", "ood", "ssh")
ROLLBACK = "rollback_app"
"""The kind of each action that returns an app to a release."""
ACTOR_HEADER = "Ood-Actor"
"""Names the sender of a request that a cluster member passes on; it grants nothing."""
APPLY_HEADER = "Ood-Apply"
"""Has the ID of the apply that a request belongs to, whose changes are undone together."""


class Actor(msgspec.Struct, frozen=True, rename="camel"):
    """The user, token or program that performed an action in the history.

    :ivar via: page, command, api (another client with the token), push, ssh, or ood itself.
    :ivar name: the page's user, the named token, the SSH key, or the system user who ran the
        command or made the login link; empty if there is none.
    """

    via: str
    name: str = ""


def origin_headers(actor: Actor | None, apply: str) -> dict[str, str]:
    """Return the headers with which a cluster member passes on an actor's request."""
    return {ACTOR_HEADER: f"{actor.via}:{quote(actor.name)}", APPLY_HEADER: apply} if actor else {}


class RollbackTarget(msgspec.Struct, frozen=True, kw_only=True):
    """What a rollback returns to.

    :ivar release: a release, or ``cwd`` for the app's own directory; empty if unknown.
    :ivar snapshot: empty if the data stays as it is.
    :ivar backup: the time of the backup that the release comes from, if any; RFC 3339 in UTC.
    """

    release: str = ""
    snapshot: str = ""
    backup: str = ""


class Action(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An entry in the history of actions: what was done, by whom, and with what outcome.

    :ivar id: increases with each action on a machine.
    :ivar time: its start, or its last repetition; RFC 3339 in UTC.
    :ivar kind: the id of the API's operation, or the kind of the event that ood recorded.
    :ivar apps: the apps that it concerns.
    :ivar text: the action in a few words; never a setting's value.
    :ivar outcome: running, done, partial (not in effect on all machines of a cluster), failed, or
        interrupted by the end of the service.
    :ivar detail: its result, or why it failed; may be empty.
    :ivar times: how often it has happened in short succession.
    :ivar machine: in a cluster, the machine that recorded it.
    :ivar ended: when it ended, RFC 3339 in UTC; empty for an event, or if unknown.
    :ivar target: that of the first of ``apps``; null unless it is a rollback.
    """

    id: int
    time: str
    kind: str
    apps: tuple[str, ...] = ()
    text: str
    by: Actor
    outcome: str = DONE
    detail: str = ""
    times: int = 1
    machine: str = ""
    ended: str = ""
    target: RollbackTarget | None = None

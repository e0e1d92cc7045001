"""The comparison before every switch: what an app has, and what it would have afterwards.

Deployments, rollbacks, restores and ``ood apply`` first carry along what they can. Whatever is then
still missing, and wasn't asked for, is a loss.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from hashlib import sha256
from typing import Final, Literal, NamedTuple

import msgspec

from ood.errors import mask_credentials
from ood.model.access.changes import admits_more, opened_path_warnings
from ood.model.apps.types import STATIC
from ood.model.data.tables import abbreviate_names
from ood.model.document import FOUND, KEPT, App
from ood.model.settings.key import fields_where

Subject = Literal[
    "access", "files", "variables", "release_command", "node", "serving", "source", "columns"
]
"""The fields of :class:`Holdings`."""
RELEASE_COMMAND = frozenset({"releaseCommand"})

_ACCESS_FIELDS = fields_where(App, lambda key: key.restricts_visitors)
_TEXTS: Final[dict[Subject, str]] = {
    "files": "these files are no longer in use: {}",
    "variables": "these environment variables are no longer set: {}",
    "release_command": "its migrations or release command no longer run, unless you set {}",
    "node": "it no longer runs on Node.js {}",
    "serving": "it no longer has {}",
    "source": "updates no longer come from {}",
    "columns": "its database lacks {}, so requests may fail",
}


class Holdings(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What an app relies on. Each set has words for messages, and so no secrets.

    :ivar access: only the settings that restrict visitors.
    :ivar files: persistent files, and files that root has edited.
    :ivar variables: their names.
    :ivar release_command: :data:`RELEASE_COMMAND` if it has one, or has turned it off.
    :ivar node: the major version.
    :ivar columns: before a switch, those that the target release needs; after it, those that exist.
    """

    access: App = App()
    files: frozenset[str] = frozenset()
    variables: frozenset[str] = frozenset()
    release_command: frozenset[str] = frozenset()
    node: frozenset[str] = frozenset()
    serving: frozenset[str] = frozenset()
    source: frozenset[str] = frozenset()
    columns: frozenset[str] = frozenset()


class Loss(NamedTuple):
    """Something that a command would take from an app.

    :ivar subject: its kind; for a switch, a :data:`Subject`.
    :ivar text: the state afterwards, without secrets, as a clause to follow the app's name.
    :ivar keep: the state if the caller chooses to avoid it; empty if there is no such choice.
    """

    app: str
    subject: str
    text: str
    keep: str = ""

    @property
    def id(self) -> str:
        """Identifies it in a confirmation, which is thus valid only for what the user has read."""
        return sha256(str(self).encode(errors="replace")).hexdigest()[:12]

    def __str__(self) -> str:
        return f"{self.app}: {self.text}"


def holdings_of(app: App, *, node: str = "", migrates: bool = False) -> Holdings:
    """Return what an app's settings give it. Detected variables are planned for each release.

    :param node: the number of its Node.js version.
    :param migrates: whether its release has a release command that no setting names.
    """
    kept = {key: origin for key, origin in app.origins.items() if origin == KEPT}
    return Holdings(
        access=App(origins=kept, **{field: getattr(app, field) for field in _ACCESS_FIELDS}),
        variables=frozenset(name for name in app.env if app.origins.get(f"env.{name}") != FOUND),
        release_command=RELEASE_COMMAND if migrates or app.release_command else frozenset(),
        node=frozenset([node.partition(".")[0]] if node and app.is_program else ()),
        serving=frozenset(_serving(app)),
        source=frozenset([mask_credentials(app.source)] if app.source else ()),
    )


def _serving(app: App) -> Iterator[str]:
    if app.type == STATIC:
        yield from ["a fallback page for deep links"] if app.fallback else ()
    elif app.serves_http:
        yield "a server that answers its visitors"
    if app.start_command and app.is_program:
        yield "its startCommand"
    if app.frontend:
        yield "its front end"


def asked_by_rollback(*, is_undo: bool) -> tuple[Subject, ...]:
    """Return what comes with the version that a rollback or restore names.

    :param is_undo: whether it returns to the state before another switch, and so to its rules.
    """
    of_version: tuple[Subject, ...] = ("variables", "release_command", "node", "serving")
    return (*of_version, "access") if is_undo else of_version


def find_losses(
    name: str, has: Holdings, gets: Holdings, asked: Collection[Subject] = ()
) -> list[Loss]:
    """Return what an app would lose, except in the subjects whose change the user ``asked`` for."""
    found = []
    if opened := " ".join(_opened(has.access, gets.access)):
        found.append(Loss(name, "access", opened.removesuffix(".")))
    for subject, text in _TEXTS.items():
        if missing := getattr(has, subject) - getattr(gets, subject):
            shown = text.format(abbreviate_names(sorted(missing)))
            found.append(Loss(name, subject, shown))
    return [loss for loss in found if loss.subject not in asked]


def _opened(before: App, after: App) -> Iterator[str]:
    if admits_more(before, after):
        for text in opened_path_warnings("", before, after):
            yield f"it{text}" if text.startswith(" ") else text
    if before.private and not after.private:
        yield "it is open without its private link."

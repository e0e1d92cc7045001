"""Merges and splits documents when machines join and leave."""

from __future__ import annotations

from collections.abc import Callable, Collection

import msgspec

from ood.control.checks import single_machine_reason
from ood.errors import Choice, ConflictError, Fault, InvalidError, QuestionError
from ood.model.apptypes import PROXY
from ood.model.cluster import Machine, runs_on
from ood.model.conflicts import check_change
from ood.model.document import FIRST_APP_PORT, App, Document, free_port

KEEP, REMOVE = "keep", "remove"
"""Choices for a machine's apps when it joins a cluster."""
NAMES_SHOWN = 5
"""Maximum number of apps to list in a prompt."""


def check_apps_choice(document: Document, wanted: str, *, witness: bool = False) -> None:
    """Check that the user has decided about a machine's own apps.

    :param wanted: :data:`KEEP` or :data:`REMOVE`; empty if undecided.
    :param witness: whether the machine won't run any apps.
    :raises QuestionError: the machine has apps and no choice was made.
    """
    if wanted not in ("", KEEP, REMOVE):
        raise InvalidError([Fault("apps", "is not right", f"{KEEP}, {REMOVE}")])
    names = [*document.apps, *(one.id for one in document.services)]
    if not names or (wanted and not (witness and wanted == KEEP)):
        return
    shown = ", ".join(names[:NAMES_SHOWN]) + (", ..." if len(names) > NAMES_SHOWN else "")
    keep = Choice(KEEP, "the cluster takes them over; they run on this machine only, as before")
    remove = Choice(REMOVE, "the cluster's apps take their place; their files stay")
    choices = (remove,) if witness else (keep, remove)
    raise QuestionError(
        f"this machine has apps of its own ({shown}); what happens to them?", "apps", choices
    )


def without(document: Document, names: Collection[str]) -> Document:
    apps = {name: app for name, app in document.apps.items() if name not in names}
    return msgspec.structs.replace(document, apps=apps)


def with_local_apps(shared: Document, local: Document, machine: Machine, *, root: bool) -> Document:
    """Add the apps of ``machine`` to a cluster's document.

    :param root: whether ood runs as root there.
    :raises ConflictError: an app of that name exists already.
    :raises InvalidError: there is another conflict, such as equal ports.
    """
    for name in local.apps.keys() & shared.apps.keys():
        raise ConflictError(
            f"the cluster also has an app {name}",
            f"to use the cluster's: --apps {REMOVE}; to keep both, give one another name",
        )
    known = {one.id for one in shared.services}
    services = tuple(one for one in local.services if one.id not in known)
    new = msgspec.structs.replace(
        shared, apps={**shared.apps, **local.apps}, services=(*shared.services, *services)
    )
    taken = {app.port for app in shared.apps.values()}
    for name, app in local.apps.items():
        port = app.port
        if port in taken and port >= FIRST_APP_PORT:  # assigned by ood on each machine
            port = free_port(new)
        new = new.with_app(name, msgspec.structs.replace(app, machines=(machine.name,), port=port))
    check_change(shared, new, root=root)
    return new


def pinned_to(document: Document, machine: Machine) -> Document:
    """Adapt a document's app placement to a new cluster or a standalone machine.

    Apps pinned to a single machine are pinned to ``machine``; all others become unrestricted.
    """
    apps = {
        name: msgspec.structs.replace(
            app, machines=(machine.name,) if len(app.machines) == 1 else ()
        )
        for name, app in document.apps.items()
    }
    return msgspec.structs.replace(document, apps=apps)


def founding_document(
    document: Document,
    machine: Machine,
    placed: Callable[[str, App], App],
    writing: Collection[str] = (),
) -> Document:
    """Return the document of a cluster that begins with this machine; reads apps' files.

    Apps remain restricted to this machine if others can't run them: they have no release to copy,
    or several instances would do harm.

    :param placed: returns an app with its real working directory.
    :param writing: the apps that have written to their own directories.
    """

    def stays(name: str, app: App) -> bool:
        if app.type == PROXY:
            return False
        return (
            app.release is None or name in writing or bool(single_machine_reason(placed(name, app)))
        )

    document = pinned_to(document, machine)
    apps = {
        name: msgspec.structs.replace(app, machines=(machine.name,)) if stays(name, app) else app
        for name, app in document.apps.items()
    }
    return msgspec.structs.replace(document, apps=apps)


def standalone_document(document: Document, machine: Machine) -> Document:
    """Return the document for a machine that leaves its cluster, keeping the apps that it runs."""
    others = [name for name, app in document.apps.items() if not runs_on(app, machine)]
    return pinned_to(without(document, others), machine)


def without_machine(document: Document, name: str) -> Document:
    """Return the document without the apps that ran only on the machine ``name``."""
    apps = {
        app: msgspec.structs.replace(one, machines=tuple(m for m in one.machines if m != name))
        if name in one.machines
        else one
        for app, one in document.apps.items()
        if one.machines != (name,)
    }
    return msgspec.structs.replace(document, apps=apps)

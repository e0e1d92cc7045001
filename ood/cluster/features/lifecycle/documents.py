"""Merges and splits documents when machines join and leave."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from shlex import join

import msgspec

from ood.cluster.features.lifecycle.former_cluster import NO_FORMER, FormerCluster
from ood.cluster.membership.recovery_proof import Recovery
from ood.control.settings.checks import single_machine_reason
from ood.detect.runtime.facts import RuntimeFacts
from ood.errors import Choice, ConflictError, Fault, InvalidError, QuestionError, Remedy
from ood.model.apps.types import HTTP_TYPES, PROXY
from ood.model.cluster.members import Machine, runs_on
from ood.model.conflicts import check_change
from ood.model.document import FIRST_APP_PORT, App, Document, free_port

KEEP, REMOVE = "keep", "remove"
"""Choices for a machine's apps when it joins a cluster."""
NAMES_SHOWN = 5
"""Maximum number of apps to list in a prompt."""


def check_apps_choice(document: Document, wanted: str, *, witness: bool = False) -> None:
    """Check that the user has chosen to keep or remove the apps of a joining machine.

    :param wanted: :data:`KEEP` or :data:`REMOVE`; empty if undecided.
    :param witness: whether the machine won't run any apps.
    :raises QuestionError: the machine has apps and no choice was made.
    """
    if wanted not in ("", KEEP, REMOVE):
        raise InvalidError([Fault("apps", "is not valid", f"{KEEP}, {REMOVE}")])
    names = [*document.apps, *(one.id for one in document.services)]
    if not names or (wanted and not (witness and wanted == KEEP)):
        return
    shown = ", ".join(names[:NAMES_SHOWN]) + (", ..." if len(names) > NAMES_SHOWN else "")
    keep = Choice(KEEP, "add them to the cluster; they run on this server only, as before")
    remove = Choice(REMOVE, "replace them with the cluster's apps; their files are kept")
    choices = (remove,) if witness else (keep, remove)
    raise QuestionError(
        f"this server already has apps ({shown}); what should happen to them?", "apps", choices
    )


def check_name_reuse(shared: Document, machine: Machine, has_data: Callable[[str], bool]) -> None:
    """Refuse a joining machine whose name would give it a former member's apps without data.

    :param has_data: whether this machine has the data directory of an app.
    :raises ConflictError: there are such apps.
    """
    names = [
        name
        for name, app in shared.apps.items()
        if app.machines == (machine.name,) and app.is_program and not has_data(name)
    ]
    if names:
        restore = join(("ood", "restore", *names, "--machine", machine.name))
        raise ConflictError(
            f"{', '.join(names)} ran on a former server named {machine.name}, and would run here "
            "without the data",
            Remedy("join under another name (--name NAME), then", restore),
        )


def without_apps(document: Document, names: Collection[str]) -> Document:
    apps = {name: app for name, app in document.apps.items() if name not in names}
    return msgspec.structs.replace(document, apps=apps)


def with_local_apps(
    shared: Document,
    local: Document,
    machine: Machine,
    *,
    root: bool,
    former: FormerCluster = NO_FORMER,
) -> Document:
    """Add the apps of ``machine`` to a cluster's document.

    :param root: whether ood runs as root there.
    :param former: the cluster that the machine has left; its apps may be on both sides.
    :raises ConflictError: another app of that name exists already.
    :raises InvalidError: there is another conflict, such as equal ports.
    """
    common = local.apps.keys() & shared.apps.keys()
    reunited = {
        name: _reunited(name, shared.apps[name], local.apps[name], machine, former)
        for name in sorted(common)
    }
    before, shared = shared, msgspec.structs.replace(shared, apps={**shared.apps, **reunited})
    local, absent = without_apps(local, common), absent_apps(local, former)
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
        machines = app.machines if name in absent else (machine.name,)
        new = new.with_app(name, msgspec.structs.replace(app, machines=machines, port=port))
    check_change(before, new, root=root, stored=True)
    return new


def _reunited(name: str, shared: App, local: App, machine: Machine, former: FormerCluster) -> App:
    """Return the one app that a cluster and a joining machine have from a former cluster.

    :raises ConflictError: they are different apps, or each side has run it with data of its own.
    """
    names = {former.machine, machine.name}
    is_same = name in former.apps and shared.cwd == local.cwd
    if is_same and names & {*shared.machines}:  # it has been waiting for this machine
        machines = (machine.name if found in names else found for found in shared.machines)
        app = shared if shared.running else msgspec.structs.replace(local, port=shared.port)
        return msgspec.structs.replace(app, machines=tuple(dict.fromkeys(machines)))
    ran_only_here = local.machines == (former.machine,)
    was_started_here = name in former.elsewhere and local.running
    if is_same and shared.source == local.source and not (ran_only_here or was_started_here):
        return shared
    raise ConflictError(
        f"the cluster also has an app {name}",
        (f"to use the cluster's, add --apps {REMOVE}", "to keep both, rename one"),
    )


def readmitted_document(
    shared: Document,
    local: Document,
    machine: Machine,
    others: Collection[str],
    recovery: Recovery,
    *,
    revision: int,
    root: bool,
) -> Document:
    """Add a passive member's apps to the document of the recovered cluster.

    The cluster's settings win, unless an app waits for old members that have since updated or
    moved it.

    :param others: the cluster's members.
    :param recovery: of its apps, those that ``shared`` lacks were deleted since.
    :param revision: that of ``local``, which adds nothing if the recovery began with a later one.
    """
    if revision < recovery.revision:
        return shared
    own = {name: app for name, app in local.apps.items() if runs_on(app, machine)}
    for name in local.apps.keys() & shared.apps.keys():
        ours, theirs = local.apps[name], shared.apps[name]
        if not (name in own or runs_on(theirs, machine)):
            continue
        is_waiting = theirs.machines and {*theirs.machines}.isdisjoint(others)
        if is_waiting and (ours.release, ours.machines) != (theirs.release, theirs.machines):
            shared = shared.with_app(name, msgspec.structs.replace(ours, port=theirs.port))
    added = without_apps(Document(apps=own), {*recovery.apps, *shared.apps})
    return with_local_apps(shared, added, machine, root=root)


def with_absent_apps_running(document: Document, former: FormerCluster) -> Document:
    """Undo the stop of other machines' apps, so that they count as down until they run again."""
    for name, app in absent_apps(document, former).items():
        if name not in former.stopped:
            document = document.with_app(name, msgspec.structs.replace(app, running=True))
    return document


def absent_apps(document: Document, former: FormerCluster) -> dict[str, App]:
    """Return the apps that are still waiting for the other machines of a former cluster."""
    apps = document.apps.items()
    return {name: app for name, app in apps if name in former.elsewhere and not app.running}


def without_deleted_apps(
    local: Document, shared: Document, former: FormerCluster, members: Collection[str]
) -> Document:
    """Drop the apps that their own machines have deleted from a rejoining machine's document.

    These apps were kept, stopped, for other machines of a former cluster. Those machines have since
    joined the new cluster without them.
    """
    absent = absent_apps(local, former).items()
    back = (name for name, app in absent if app.machines and {*app.machines} <= {*members})
    return without_apps(local, [name for name in back if name not in shared.apps])


def with_apps_pinned_to(document: Document, machine: Machine) -> Document:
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


def new_cluster_document(
    document: Document,
    machine: Machine,
    facts: Mapping[str, RuntimeFacts],
    writing: Collection[str] = (),
    former: FormerCluster = NO_FORMER,
) -> Document:
    """Return the document of a cluster that begins with this machine.

    Apps remain restricted to this machine if others can't run them: they have no release to copy,
    or several instances would do harm.

    :param facts: those of the apps that have releases.
    :param writing: the apps that write to a database or to their own directories.
    :param former: the cluster that the machine has left; apps of other machines remain theirs.
    """

    def stays(name: str, app: App) -> bool:
        if app.type == PROXY:
            return False
        reason = single_machine_reason(app, facts.get(name, RuntimeFacts()))
        return app.release is None or name in writing or bool(reason)

    absent = absent_apps(document, former)
    document = with_apps_pinned_to(without_apps(document, absent), machine)
    apps = {
        name: msgspec.structs.replace(app, machines=(machine.name,)) if stays(name, app) else app
        for name, app in document.apps.items()
    }
    return msgspec.structs.replace(document, apps={**apps, **absent})


def standalone_document(document: Document, machine: Machine) -> Document:
    """Return the document for a machine that leaves its cluster, keeping the apps that it runs."""
    others = [name for name, app in document.apps.items() if not runs_on(app, machine)]
    return with_apps_pinned_to(without_apps(document, others), machine)


def document_after_removal(document: Document, machine: Machine) -> Document:
    """Return the configuration for a removed machine that continues standalone.

    Unlike in :func:`standalone_document`, cron jobs, background workers and other apps that take no
    requests stay stopped: the cluster may be running them on another machine by now.
    """
    own = standalone_document(document, machine)
    apps = {name: _only_for_visitors(app) for name, app in own.apps.items()}
    return msgspec.structs.replace(own, apps=apps)


def _only_for_visitors(app: App) -> App:
    if app.type not in HTTP_TYPES:
        return msgspec.structs.replace(app, running=False)
    has_tasks = app.cron_jobs or app.background_workers
    return msgspec.structs.replace(app, run_tasks=False) if has_tasks else app


def document_after_quorum_loss(
    document: Document, machine: Machine
) -> tuple[Document, FormerCluster]:
    """Return the document for a machine that leaves a cluster without a quorum.

    It may be the last copy, so it keeps the apps of other machines, too: stopped, because their
    data isn't here.
    """
    own = standalone_document(document, machine)
    apps = {
        name: own.apps.get(name) or msgspec.structs.replace(app, running=False)
        for name, app in document.apps.items()
    }
    former = FormerCluster(
        machine.name,
        frozenset(apps),
        elsewhere=frozenset(apps.keys() - own.apps.keys()),
        stopped=frozenset(name for name, app in document.apps.items() if not app.running),
        address=machine.address,
    )
    return msgspec.structs.replace(own, apps=apps), former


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

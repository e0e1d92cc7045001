"""Selects the users that apps run as: never root, unless it is configured explicitly."""

from __future__ import annotations

import os
import shlex
import stat
from collections.abc import Callable
from pathlib import Path

import msgspec

from ood.common import userfiles
from ood.common.userfiles import directory_owner, user_exists
from ood.detect.runtime.facts import RuntimeFacts
from ood.errors import Fault, InvalidError, Remedy
from ood.interfaces import IAppData
from ood.model.document import App, Document

NEW = "new"
"""Value of the setting ``user`` that creates a user for the app."""
START_FILES = ("package.json", ".env", ".env.local", ".env.production")


async def choose_user(data: IAppData, name: str, app: App) -> str | None:
    """Return the system user for an app: by default its directory's owner, unless that is root.

    An explicit ``user`` setting is kept. A new system user is created if the setting is ``new``, or
    if root owns a program's directory. None leaves the setting unset, as when ood isn't root.

    :raises InvalidError: only root can create users, or the new one couldn't access the app.
    """
    if app.user is not None and (app.user != NEW or user_exists(NEW)):
        return app.user
    if os.geteuid() != 0:
        if app.user is None:
            return None
        problem = "is new, but only root can create users"
        raise InvalidError([Fault("user", problem, "unset, to run as ood's own user")])
    if app.user is None:
        owner = directory_owner(app.cwd) if app.is_program else None
        if owner is not None or not app.is_program:
            return owner
    if app.release is None:
        if not userfiles.is_directory(app.cwd):
            return None  # the caller rejects a missing directory
        _check_accessible(name, Path(app.cwd))
        if app.user is None:
            _check_readable(name, app)
    return await data.make_user(name)


def _check_accessible(name: str, directory: Path) -> None:
    """Check that a new user can access an app's directory; under root's home it can't.

    :raises InvalidError: the directory is inaccessible.
    """
    for one in (*reversed(directory.parents), directory):
        if not one.stat().st_mode & stat.S_IXOTH:
            problem = f"is inaccessible to the app's own user: {one} is closed to other users"
            raise InvalidError([Fault("cwd", problem)], _run_copy(name, str(directory)))


def _check_readable(name: str, app: App) -> None:
    """Check that a new user can read what an app starts with; without ``.env`` it may not fail.

    :raises InvalidError: a file is unreadable.
    """
    for path in (Path(app.cwd, file) for file in (app.script or "", *START_FILES)):
        if path.is_file() and not path.stat().st_mode & stat.S_IROTH:
            problem = f"is inaccessible to the app's own user: {path} is closed to other users"
            own = Remedy("or set its user to new, and then make that user the file's owner")
            raise InvalidError([Fault("cwd", problem)], (_run_copy(name, app.cwd), own))


def check_writable(name: str, app: App, runtime: RuntimeFacts) -> None:
    """Check that an app which ood has given a new user needn't write in its directory.

    :raises InvalidError: it evidently writes there, and only root may.
    """
    evidence = runtime.own_write or runtime.known_package
    if evidence and app.user and directory_owner(app.cwd) is None:
        problem = f"belongs to root, so the app's own user couldn't write there ({evidence})"
        chown = shlex.join(("chown", "-R", f"{app.user}:", app.cwd))
        remedies = (
            _run_copy(name, app.cwd),
            Remedy("or give that user the directory, and repeat the command", chown),
            Remedy("or set its user to new, and then give that user only the paths that it writes"),
        )
        raise InvalidError([Fault("cwd", problem)], remedies)


def _run_copy(name: str, directory: str) -> Remedy:
    return Remedy("to run a copy", shlex.join(("ood", "init", name, directory)))


def with_default_users(
    before: Document, document: Document, new_user: Callable[[str], str]
) -> Document:
    """Assign a system user to each program in ``document`` that lacks one, if ood is root.

    Programs that an earlier version of ood ran as root continue to do so: they have no user in
    ``before``.

    :param new_user: returns the name of a new user for an app whose directory belongs to root.
    """
    if os.geteuid() != 0:
        return document
    found = {
        name: msgspec.structs.replace(app, user=directory_owner(app.cwd) or new_user(name))
        for name, app in document.apps.items()
        if _lacks_user(app) and not _lacks_user(before.apps.get(name))
    }
    return msgspec.structs.replace(document, apps={**document.apps, **found}) if found else document


def _lacks_user(app: App | None) -> bool:
    return app is not None and app.is_program and app.user is None

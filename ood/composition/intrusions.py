"""Tells the intrusion monitor where each app's files are."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

from ood.errors import WorkerError
from ood.intrusions.targets import DATA, OWN_DIRECTORY, RELEASE, WatchTarget, WritableDirectory
from ood.model.deployment.release import data_directory, private_directories, release_directory
from ood.model.document import App
from ood.persistent_files.release_tree import unchanged_shipped_files
from ood.procmon.endpoints.joinlistener import socket_directory_name
from ood.procmon.workers.launcher import BLOCKED_FILE
from ood.system.accounts import find_account
from ood.system.sandbox.sandboxer import allowed_paths


def describe_watched_app(apps: Path, run: Path, name: str, app: App) -> WatchTarget | None:
    """Return an app's user and directories for the intrusion monitor; None without its user.

    :param run: the directory of the apps' sockets.
    :param app: with its real working directory.
    """
    try:
        account = find_account(app.user, app.group)
    except WorkerError:
        return None
    private = private_directories(str(apps), name)
    written = (data_directory(str(apps), name), *private.values())
    places = [WritableDirectory(DATA, Path(path)) for path in written]
    if app.release is not None:
        places.append(
            WritableDirectory(RELEASE, Path(release_directory(str(apps), name, app.release)))
        )
    elif app.cwd:
        places.append(WritableDirectory(OWN_DIRECTORY, Path(os.path.realpath(app.cwd))))
    shipped = partial(unchanged_shipped_files, apps / name, account)
    blocked = run / socket_directory_name(name, account.uid) / BLOCKED_FILE
    allowed = allowed_paths(str(apps), name, app, app.allow_run)
    return WatchTarget(
        name, app, account, places, apps / name / "releases", allowed, blocked, shipped, private
    )

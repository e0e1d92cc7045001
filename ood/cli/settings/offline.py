"""Changes settings while the service is down, for example because a port is in use."""

from __future__ import annotations

import os
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
from twisted.internet.defer import maybeDeferred

from ood.common.home import StateDirectory
from ood.common.paths import default_home
from ood.errors import OodError, StartupError
from ood.model.conflicts import check_change
from ood.model.document import Document
from ood.model.schema import changed_settings, check_settable
from ood.model.schema.settings import effective_settings
from ood.store.config_file import FileStore

LOCK_TRIES = 40
LOCK_PAUSE_SECONDS = 0.1
"""Retry interval for the lock, which a service that fails to start takes every second."""


def change_settings(path: Path, changes: Mapping[str, Any], fault: OodError) -> dict[str, Any]:
    """Change a stopped service's settings atomically in config.json; return the new settings.

    :param path: the state directory.
    :param fault: the error from connecting to the service. It is re-raised if the service runs
        after all, or if the directory belongs to another user, who couldn't read the new file.
    :raises OodError: a change is invalid, or can't be written.
    """
    try:
        if path.stat().st_uid != os.geteuid():
            raise fault
    except FileNotFoundError:
        # The default directory is created: a port may have to change before the first start.
        if path != default_home().expanduser().absolute():
            raise fault from None
    except OSError:
        raise fault from None
    home = _opened(path, fault)
    try:
        return _changed(home.path, changes)
    finally:
        home.close()


def _opened(path: Path, fault: OodError) -> StateDirectory:
    home, pause = StateDirectory(path), threading.Event()
    for _ in range(LOCK_TRIES):
        try:
            home.open()
        except StartupError:
            pause.wait(LOCK_PAUSE_SECONDS)
        else:
            return home
    raise fault


def _changed(path: Path, changes: Mapping[str, Any]) -> dict[str, Any]:
    check_settable(changes)
    store = FileStore(path, maybeDeferred)
    before, failures = store.document, list[Any]()

    def change(document: Document) -> Document:
        settings = changed_settings(document.settings, changes)
        new = msgspec.structs.replace(document, settings=settings)
        check_change(document, new, root=os.geteuid() == 0)
        return new

    _ = store.update(change).addErrback(failures.append)
    for failure in failures:
        failure.raiseException()
    settings = effective_settings(store.document.settings, root=os.geteuid() == 0)
    return {**settings, "changed": store.document != before}

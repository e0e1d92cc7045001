"""Selects the document with which a service starts: the file's, or the last one that worked.

An error in the file, or a port in use, must not take down every app at the next start, or leave
visitors waiting on sockets that systemd holds while it restarts ood in a loop.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Generic, TypeVar

from twisted.internet.threads import deferToThread
from twisted.logger import Logger

from ood.common.paths import APPS_DIRECTORY, TOKEN_FILE
from ood.control.settings.provenance import tighten_access_rules
from ood.control.settings.users import with_default_users
from ood.errors import OodError
from ood.model.conflicts import check_listeners
from ood.model.deployment.release import data_directory
from ood.model.document import Document, Settings
from ood.model.schema import changed_settings
from ood.store.config_file import FileStore, LastGoodDocument
from ood.store.default_app import migrate_default_app
from ood.system.users.app_users import home_of
from ood.system.users.usernames import choose_username

log = Logger()
T = TypeVar("T")


@dataclass(frozen=True)
class StartupResult(Generic[T]):
    """The configuration store, settings and sockets with which the service starts.

    :ivar settings: the effective settings.
    :ivar listening: the bound sockets.
    """

    store: FileStore
    settings: Settings
    listening: T


def start_with_document(
    home: Path, overrides: Mapping[str, int], listen: Callable[[Settings], T]
) -> StartupResult[T]:
    """Load the configuration and bind its ports, falling back to the last one that worked.

    :param home: the state directory.
    :param overrides: command line options that replace settings, by their key.
    :param listen: binds every port of the settings, or raises and keeps none.
    :raises OodError: neither the file's document nor an earlier one works.
    """
    working = LastGoodDocument(home).read()
    is_new = working is None and not (home / TOKEN_FILE).exists()
    migrate_default_app(home, is_new=is_new)
    apps = str((home / APPS_DIRECTORY).resolve())

    def complete(before: Document, document: Document) -> Document:
        return with_default_users(
            before,
            tighten_access_rules(document),
            lambda name: choose_username(name, data_directory(apps, name), home_of)[0],
        )

    def start(instead: Document | None) -> StartupResult[T]:
        store = FileStore(
            home,
            deferToThread,
            instead=instead,
            before=Document() if is_new else working,
            complete=complete,
        )
        settings = changed_settings(store.document.settings, overrides)
        check_listeners(settings, root=os.geteuid() == 0)
        return StartupResult(store, settings, listen(settings))

    try:
        return start(None)
    except OodError as error:
        if working is None:
            raise
        fault = error
    try:
        started = start(working)
    except OodError:
        raise fault from None
    log.error(
        "{fault}. ood is using the last working configuration. Fix the file, then run: ood "
        "config --reload",
        fault=str(fault),
    )
    return started

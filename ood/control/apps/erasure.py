"""Deletes an app together with its backups, and lists what remains of it."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from shlex import quote

from msgspec.structs import replace
from twisted.internet.threads import deferToThread

from ood import actions
from ood.common.paths import APPS_DIRECTORY, LOGS_DIRECTORY, SNAPSHOTS_DIRECTORY
from ood.control.apps.deletion import AppDeleter
from ood.control.dependencies import Dependencies
from ood.errors import LossyRemedy, NotFoundError, OodError, Remedy
from ood.interfaces.backups import IBackups
from ood.model.data.engines import TITLES
from ood.model.data.erasure import Erasure, Remnant
from ood.model.deployment.release import OnStep
from ood.model.document import App
from ood.model.values.hostnames import parse_name
from ood.store.config_file import remove_versions_with_other_apps

DIRECTORIES = (APPS_DIRECTORY, SNAPSHOTS_DIRECTORY, LOGS_DIRECTORY)
"""Those in the state directory in which a deleted app leaves data under its name."""


class AppEraser:
    """Implements ``ood delete --erase-backups``, which can be repeated until nothing remains.

    :param home: the state directory.
    """

    def __init__(self, deps: Dependencies, deleter: AppDeleter, backups: IBackups, home: Path):
        self._deps, self._store, self._deleter = deps, deps.store, deleter
        self._backups, self._home = backups, home

    async def erase(self, name: str, purge: bool, report: OnStep) -> Erasure:
        """Delete an app if it still exists, and erase its backups.

        :raises OodError: it can't be deleted, or this server has never known it.
        """
        _check_name(name)
        document = self._store.document
        exists = name in document.apps
        names = (name, *document.components(name)) if exists else (name,)
        was_known = exists or bool(self._leftovers(name)) or self._backups.has_deleted(name)
        shared = [remnant for each in names for remnant in await self._elsewhere(each, names)]
        if exists:
            await self._deleter.delete(name, purge=purge)
        result = await self._backups.erase(names, report)
        if not (was_known or result.backups or result.remnants):
            raise NotFoundError(
                f"there is no app {name}, and no backup of it",
                Remedy("see", actions.show_server("backups")),
            )
        kept = [each for each in result.apps if self._leftovers(each)]
        remnants = [*result.remnants, *shared, *self._clones(result.apps)]
        for each in kept:
            remnants += await self._purge(each) if purge else [self._kept(each)]
        if purge:
            await deferToThread(remove_versions_with_other_apps, self._home, self._store.document)
        purged = purge and (exists or any(not self._leftovers(each) for each in kept))
        return replace(result, deleted=exists, purged=purged, remnants=tuple(remnants))

    def _leftovers(self, name: str) -> list[str]:
        """Return what this server has of a deleted app. A link is a renamed app's."""
        if name in self._store.document.apps:
            return []
        paths = (self._home / directory / name for directory in DIRECTORIES)
        logins = (login for login in self._deps.databases.of(name) if not login.external)
        return [
            *(str(path) for path in paths if path.exists() and not path.is_symlink()),
            *(f"its {TITLES.get(login.engine, login.engine)} database" for login in logins),
        ]

    async def _purge(self, name: str) -> list[Remnant]:
        try:
            await self._deleter.purge_deleted(name)
        except OodError as error:
            text = f"this server keeps the data of {name}: {error.message}"
            return [Remnant(text=text, remedies=error.remedies)]
        return [self._kept(name)] if self._leftovers(name) else []

    def _kept(self, name: str) -> Remnant:
        command = f"ood delete {quote(name)} --purge --erase-backups"
        return Remnant(
            text=f"this server keeps data of {name}: {', '.join(self._leftovers(name))}",
            remedies=(LossyRemedy("to remove it", command),),
        )

    def _clones(self, names: Sequence[str]) -> Iterator[Remnant]:
        for clone, app in self._store.document.apps.items():
            if app.clone_of in names:
                command = f"ood delete {quote(clone)} --purge --erase-backups"
                text = f"the clone {clone} has a copy of the data of {app.clone_of}"
                yield Remnant(text=text, remedies=(LossyRemedy("to remove it", command),))

    async def _elsewhere(self, name: str, names: Sequence[str]) -> list[Remnant]:
        """Return the data that no deletion removes. Only the app's settings tell of it."""
        snapshots, document = self._deps.snapshots, self._store.document
        app = document.apps.get(name) or snapshots.former_settings(name)
        found = [*_own_directory(name, app)] if app else []
        users = {*await snapshots.users(name), *snapshots.tenants(name)}
        for login in self._deps.databases.of(name):
            users.update(await snapshots.sharing(name, login))
            if login.external:
                text = f"{name} has the external database {login.database}"
                found.append(Remnant(text=text, remedies=(Remedy("drop it on its server"),)))
        for other in sorted(users.difference(names)):
            command = f"ood delete {quote(other)} --purge --erase-backups"
            remedy = LossyRemedy("they go only with that app", command)
            text = f"{other} uses files or a database of {name}, so its backups may have them too"
            found.append(Remnant(text=text, remedies=(remedy,)))
        return found


def _own_directory(name: str, app: App) -> Iterator[Remnant]:
    if app.release is None and app.own_directory and os.path.lexists(app.own_directory):
        text = f"{name} has its own directory, {app.own_directory}"
        yield Remnant(text=text, remedies=(Remedy("remove it unless something else uses it"),))


def _check_name(name: str) -> None:
    """Refuse what can't be an app's name, because it becomes part of paths."""
    try:
        parse_name(name)
    except ValueError:
        raise NotFoundError(f"there is no app {name}") from None

"""The databases of all sites, in ``databases.json`` of ood's home."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Protocol

import msgspec
from twisted.application.service import Service
from twisted.internet.defer import DeferredLock
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.atomic import replace_file
from ood.common.background import Background, deferred
from ood.data.logins import url_of
from ood.errors import ConflictError, NotFoundError, OodError, StartupError, UnavailableError
from ood.interfaces.data import IDatabaseEngine, IDatabases
from ood.model.logins import Login

SCRATCH = "ood-check"
"""Prefix of the names of temporary databases."""


class _Record(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """:ivar apps: each site's databases by engine.
    :ivar unfinished: incomplete and temporary databases, which the next ood drops.
    """

    apps: Mapping[str, Mapping[str, Login]] = {}
    unfinished: tuple[Login, ...] = ()


@dataclass(frozen=True)
class RemoteDatabase:
    """A site's database on another machine of the cluster.

    :ivar login: login for that machine.
    :ivar here: login for this machine.
    """

    machine: str
    login: Login
    here: Login


class RemoteDatabases(Protocol):
    """The databases on other machines of the cluster."""

    def of(self, app: str) -> Sequence[RemoteDatabase]: ...

    def names(self) -> Iterable[str]:
        """Return the sites that have databases on other machines."""

    def check_free(self, app: str, engine: str) -> None:
        """:raises OodError: another machine has, or may have, such a database for the site."""

    async def announce(self, app: str, engine: str) -> None:
        """Announce that a site's database is on this machine, or no longer is.

        :raises UnavailableError: there is no majority.
        """


@implementer(IDatabases)
class Databases(Service):
    """:param path: file with all logins.
    :param servers: directory of the servers that ood runs itself.
    :param find_engines: returns the engines' factories by name. It imports some MB of code, so it
        is only called if a site has a database, or may get one.
    :raises StartupError: the file can't be read.
    :ivar others: None if there is only this machine.
    """

    log = Logger()

    def __init__(
        self,
        path: Path,
        servers: Path,
        find_engines: Callable[[], Mapping[str, Callable[[], IDatabaseEngine]]],
    ) -> None:
        self._path = path
        self._servers = servers
        self._find_engines = find_engines
        self._engines: dict[str, IDatabaseEngine] = {}
        self._lock = DeferredLock()
        self._background = Background()
        self._known = _Record()
        self.others: RemoteDatabases | None = None
        if path.exists():
            try:
                self._known = msgspec.json.decode(path.read_bytes(), type=_Record)  # noqa: TID251 - ood's own record
            except (OSError, msgspec.MsgspecError) as error:
                reason = f"can't read the sites' databases {path}: {error}"
                raise StartupError(reason, "restore the file from a backup") from None

    @cached_property
    def _makers(self) -> Mapping[str, Callable[[], IDatabaseEngine]]:
        return self._find_engines()

    # -- the service

    def startService(self) -> None:
        """Start the servers that ood runs itself, and clean up after an earlier run."""
        super().startService()  # type: ignore[no-untyped-call]
        if self._known == _Record() and not self._servers.exists():
            return  # no databases, and no server was ever started
        logins = [login for by_engine in self._known.apps.values() for login in by_engine.values()]
        # All engines, because an earlier ood may have left a server running.
        for name in self._makers:
            engine, its_logins = self.engine(name), [one for one in logins if one.engine == name]
            if its_logins:
                engine.start(its_logins)
        if self._known.unfinished:
            self._background.run("removing unfinished databases", self._drop_unfinished())

    @deferred
    async def stopService(self) -> None:
        """Leave the servers running; :meth:`end` stops them."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        await self._background.stop()
        for engine in self._engines.values():
            await engine.leave()

    async def end(self) -> None:
        """Stop the servers that ood runs itself, if no site needs them."""
        for engine in self._engines.values():
            await engine.end()

    async def _drop_unfinished(self) -> None:
        for login in self._known.unfinished:
            engine = self.engine(login.engine)
            try:
                await engine.login(SCRATCH)
            except OodError:  # its server isn't running; the next ood tries again
                continue
            try:
                await engine.check(login)  # only its creator has its password
            except OodError as error:
                self.log.info("{database} is not there: {why}", database=login, why=str(error))
            else:
                await engine.drop(login)
            self._finish(login)

    # -- IDatabases

    def of(self, app: str) -> Sequence[Login]:
        remote = {one.login.engine for one in self.remote(app)}
        return [login for login in self.stored(app) if login.engine not in remote]

    def stored(self, app: str) -> Sequence[Login]:
        """Like :meth:`of`, but include databases that another machine has replaced since."""
        known = self._known.apps.get(app, {})
        return [known[name] for name in sorted(known)]

    def remote(self, app: str) -> Sequence[RemoteDatabase]:
        """Return a site's databases on other machines."""
        return () if self.others is None else self.others.of(app)

    def engines(self, app: str) -> Sequence[str]:
        logins = (*self.of(app), *(one.login for one in self.remote(app)))
        return sorted(login.engine for login in logins)

    def engine(self, name: str) -> IDatabaseEngine:
        """:raises NotFoundError: there is no such engine."""
        if name not in self._makers:
            known = ", ".join(sorted(self._makers))
            raise NotFoundError(f"there is no database engine {name}", f"there: {known}")
        if name not in self._engines:
            self._engines[name] = self._makers[name]()
        return self._engines[name]

    async def provide(self, app: str, engine: str) -> Login:
        async with self._lock:
            if self.others is not None:
                self.others.check_free(app, engine)
            login = self._known.apps.get(app, {}).get(engine)
            if login is None:
                login = await self._create(engine, app)
                self._finish(login, app)
            await self._announce(app, engine)
            return login

    async def _announce(self, app: str, engine: str) -> None:
        if self.others is not None:
            await self.others.announce(app, engine)

    async def scratch(self, engine: str) -> Login:
        async with self._lock:
            return await self._create(engine, SCRATCH)

    async def discard(self, login: Login) -> None:
        await self.engine(login.engine).drop(login)
        self._finish(login)

    async def keep(self, app: str, login: Login) -> None:
        """Record that a site uses an existing database.

        :raises ConflictError: it has another one of that engine.
        """
        if self.others is not None:
            self.others.check_free(app, login.engine)
        known = self._known.apps.get(app, {}).get(login.engine)
        if known not in {None, login}:
            title = self.engine(login.engine).title
            raise ConflictError(f"{app} has a database in {title} already")
        self._finish(login, app)
        await self._announce(app, login.engine)

    async def _create(self, name: str, wanted: str) -> Login:
        engine = self.engine(name)
        login: Login = await engine.login(wanted)
        unfinished = (*self._known.unfinished, login)
        self._write(msgspec.structs.replace(self._known, unfinished=unfinished))
        try:
            await engine.create(login)
        except OodError:
            self._finish(login)
            raise
        return login

    def _finish(self, login: Login, app: str = "") -> None:
        """Record that a database is complete, and belongs to a site if there is one."""
        known = self._known
        unfinished = tuple(one for one in known.unfinished if one != login)
        apps = known.apps
        if app:
            apps = {**apps, app: {**apps.get(app, {}), login.engine: login}}
        self._write(_Record(apps=apps, unfinished=unfinished))

    def _write(self, known: _Record) -> None:
        replace_file(self._path, msgspec.json.format(msgspec.json.encode(known), indent=2))
        self._known = known

    # -- for ood itself

    def kinds(self) -> list[str]:
        """Return the names of all engines."""
        return sorted(self._makers)

    def names(self) -> list[str]:
        """Return all sites that have a database on this machine, including deleted sites."""
        return sorted(self._known.apps)

    def remote_names(self) -> list[str]:
        """Return all sites that have a database on another machine."""
        return [] if self.others is None else sorted(self.others.names())

    async def remove(self, app: str, engine: str | None = None) -> None:
        removed = [login for login in self.stored(app) if engine in {None, login.engine}]
        for login in removed:
            await self.engine(login.engine).drop(login)
            remaining = {k: v for k, v in self._known.apps[app].items() if k != login.engine}
            others = {name: v for name, v in self._known.apps.items() if name != app}
            apps = {**others, app: remaining} if remaining else others
            self._write(msgspec.structs.replace(self._known, apps=apps))
            # Without a majority, the other machines are notified later.
            with suppress(UnavailableError):
                await self._announce(app, login.engine)

    def placeholders(self, app: str) -> Mapping[str, str]:
        found: dict[str, str] = {}
        for login in (*self.of(app), *(one.here for one in self.remote(app))):
            with suppress(NotFoundError):  # a plugin that was uninstalled
                values = {
                    "url": url_of(self.engine(login.engine).schemes[0], login),
                    "host": login.host,
                    "port": str(login.port),
                    "database": login.database,
                    "user": login.user,
                    "password": login.password,
                }
                found |= {f"{{{login.engine}.{key}}}": text for key, text in values.items()}
        return found

"""The databases of all apps, in ``databases.json`` in the state directory."""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from shlex import quote
from typing import Protocol

import msgspec
from msgspec.structs import replace
from twisted.application.service import Service
from twisted.internet.defer import DeferredLock
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.atomic import replace_file
from ood.common.background import Background, deferred
from ood.databases.clients import DatabaseExistsError, undo_on_failure
from ood.databases.engine_registry import EngineFactories, EngineRegistry, clone_generation
from ood.databases.logins import (
    conflicting_name,
    includes_database,
    is_same_database,
    may_be_same_database,
    new_password,
    url_of,
    with_saved_name,
)
from ood.errors import ConflictError, NotFoundError, OodError, StartupError, UnavailableError
from ood.interfaces.data import IDatabaseEngine, IDatabases, IPasswordRotationEngine
from ood.model.data.database_origins import DatabaseOrigin, RestoredDatabase
from ood.model.data.env_references import uses_database
from ood.model.document import App
from ood.model.logins import Login

SCRATCH = "ood-check"
"""Prefix of the names of temporary databases."""
SCRATCH_RANDOM_BYTES = 4
"""Makes their names unique, even in a server that several installations of ood share."""
DUMP_COMMANDS = {
    "PostgreSQL": "sudo -u postgres pg_dump",
    "MariaDB": "sudo mariadb-dump --routines",
    "MySQL": "sudo mysqldump --routines",
}
"""Commands with which an administrator dumps any database of Debian's servers."""


class _Record(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The content of ``databases.json``.

    :ivar apps: each app's databases by engine.
    :ivar unfinished: databases that are being created for apps, which the next ood drops.
    :ivar temporary: databases for checks, and those that no app has any more; it drops them too.
    :ivar restored: the apps' databases that have come from a backup, each with its origin.
    """

    apps: Mapping[str, Mapping[str, Login]] = {}
    unfinished: tuple[Login, ...] = ()
    temporary: tuple[Login, ...] = ()
    restored: tuple[tuple[DatabaseOrigin, Login], ...] = ()


@dataclass(frozen=True)
class RemoteDatabase:
    """An app's database on another machine of the cluster.

    :ivar machine: the cluster member that has the database.
    :ivar login: the address and credentials that work on that member.
    :ivar here: the address and credentials with which this machine's workers reach the database. If
        ``login`` has a loopback address, this has a local port that is forwarded there.
    """

    machine: str
    login: Login
    here: Login


class RemoteDatabases(Protocol):
    """The databases on other machines of the cluster."""

    def of(self, app: str) -> Sequence[RemoteDatabase]: ...

    def names(self) -> Iterable[str]:
        """Return the apps that have databases on other machines."""

    def check_free(self, app: str, engine: str) -> None:
        """Check that no other machine has a database of this engine for the app.

        :raises OodError: another machine has, or may have, such a database for the app.
        """

    async def announce(self, app: str, engine: str) -> None:
        """Announce that an app's database is on this machine, or no longer is.

        :raises UnavailableError: there is no quorum.
        """


@implementer(IDatabases)
class Databases(Service):
    """The service that creates and removes apps' databases, and stores their credentials.

    :param path: file with all logins.
    :param servers: the directory of the database servers that ood runs itself.
    :param find_engines: returns the engines' factories by name; called only when one is needed.
    :param apps: returns the apps' settings.
    :ivar others: the databases on other cluster members; None without a cluster.
    :raises StartupError: the file can't be read.
    """

    log = Logger()

    def __init__(
        self,
        path: Path,
        servers: Path,
        find_engines: Callable[[], EngineFactories],
        apps: Callable[[], Mapping[str, App]] = dict,
    ) -> None:
        self._apps = apps
        self._in_use: set[Login] = set()
        self._successors: dict[str, Login] = {}
        self._path = path
        self._engines = EngineRegistry(servers, find_engines, lambda: self.changed())  # noqa: PLW0108 - set later
        self._lock = DeferredLock()
        self._background = Background()
        self._known = _Record()
        self.others: RemoteDatabases | None = None
        self.changed: Callable[[], None] = lambda: None
        if path.exists():
            try:
                self._known = msgspec.json.decode(path.read_bytes(), type=_Record)  # noqa: TID251 - ood's own record
            except (OSError, msgspec.MsgspecError) as error:
                reason = f"can't read the apps' databases {path}: {error}"
                raise StartupError(reason, "restore the file from a backup") from None

    # -- the service

    def startService(self) -> None:
        """Start the servers that ood runs itself, and clean up after an earlier run."""
        super().startService()  # type: ignore[no-untyped-call]
        if self._known == _Record() and not self._engines.servers.exists():
            return  # no databases, and no server was ever started
        self._engines.start(self._all())
        self._background.run("removing unfinished databases", self.clean_up())

    @deferred
    async def stopService(self) -> None:
        """Leave the servers running; :meth:`end` stops them."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        await self._background.stop()
        for engine in self._engines:
            await engine.leave()

    async def end(self) -> None:
        """Stop the servers that ood runs itself, if no app needs them."""
        for engine in self._engines:
            await engine.end()

    def _all(self) -> list[Login]:
        return [login for by_engine in self._known.apps.values() for login in by_engine.values()]

    async def clean_up(self) -> None:
        """Drop the databases that no app has any more."""
        async with self._lock:
            await self._drop_unfinished()

    async def _drop_unfinished(self) -> None:
        """Drop what failed or interrupted work has left; the caller holds the lock."""
        for login in (*self._known.unfinished, *self._known.temporary):
            if login in self._in_use:
                continue
            try:
                is_last = all(login.instance != one.instance for one in self._needed())
                if login.instance and is_last and not self._engines.is_replicated(login.instance):
                    await self._engines.remove_instance(login.engine, login.instance)
                elif await self._is_leftover(login):
                    await self.engine_of(login).drop(login)
            except OodError as error:  # it stays on record for the next attempt
                self.log.warn("{database} can't be removed: {why}", database=login, why=str(error))
            else:
                self._finish(login)
        await self._engines.stop_unused(self._needed())

    def _needed(self) -> list[Login]:
        return [*self._all(), *self._in_use]

    async def _is_leftover(self, login: Login) -> bool:
        """Whether a recorded name still stands for the database that was to be created under it.

        :raises OodError: its server isn't running.
        """
        if any(may_be_same_database(login, other) for other in self._needed()):
            return False
        if login in self._known.temporary:
            return True
        engine = self.engine_of(login)
        await engine.login(SCRATCH)
        try:
            await engine.check(login)  # only its creator has its password
        except OodError as error:
            self.log.info("{database} doesn't exist: {why}", database=login, why=str(error))
            return False
        return True

    # -- IDatabases

    def of(self, app: str) -> Sequence[Login]:
        remote = {one.login.engine for one in self.remote(app)}
        logins = (login for login in self.stored(app) if login.engine not in remote)
        return [self.with_app_user(app, login) for login in logins]

    def with_app_user(self, app: str, login: Login) -> Login:
        """Return a login whose client programs run as an app's user."""
        settings = self._apps().get(app)
        if settings is None or not settings.user:
            return login
        return replace(login, system_user=settings.user)

    def stored(self, app: str) -> Sequence[Login]:
        """Like :meth:`of`, but include databases that another machine has just replaced."""
        known = self._known.apps.get(app, {})
        return [known[name] for name in sorted(known)]

    def remote(self, app: str) -> Sequence[RemoteDatabase]:
        """Return an app's databases on other machines."""
        return () if self.others is None else self.others.of(app)

    def engines(self, app: str) -> Sequence[str]:
        logins = (*self.of(app), *(one.login for one in self.remote(app)))
        return sorted(login.engine for login in logins)

    def engine(self, name: str) -> IDatabaseEngine:
        """Return the database engine with this name.

        :raises NotFoundError: there is no such engine.
        """
        return self._engines.named(name)

    def engine_of(self, login: Login) -> IDatabaseEngine:
        return self._engines.of(login)

    async def provide(
        self, app: str, engine: str, saved_name: str = "", clone_of: str | None = None
    ) -> Login:
        async with self._lock:
            if self.others is not None:
                self.others.check_free(app, engine)
            login = self._known.apps.get(app, {}).get(engine)
            if login is None:
                login = with_saved_name(await self._new_login(engine, app, clone_of), saved_name)
                await self._create(login, temporary=False)
                self._finish(login, app)
            await self._announce(app, engine)
            return self.with_app_user(app, login)

    def remarks(self, app: str, login: Login) -> Sequence[str]:
        taken = "" if login.external or login.instance else conflicting_name(app, login.database)
        if not taken or any(
            (other.engine, other.database) == (login.engine, taken) for other in self._all()
        ):
            return ()
        title = self.engine(login.engine).title
        text = f"{title} already has a database or user {taken}, which ood doesn't manage"
        if title not in DUMP_COMMANDS:
            return (text,)
        loading = f"ood database load {quote(app)} - --engine {quote(login.engine)} --yes"
        return (f"{text}; to copy its content: {DUMP_COMMANDS[title]} {taken} | {loading}",)

    async def _announce(self, app: str, engine: str) -> None:
        if self.others is not None:
            await self.others.announce(app, engine)

    async def scratch(self, engine: str) -> Login:
        async with self._lock:
            name = f"{SCRATCH}-{secrets.token_hex(SCRATCH_RANDOM_BYTES)}"
            login = await self._new_login(engine, name, None)
            await self._create(login, temporary=True)
            return login

    async def discard(self, login: Login) -> None:
        async with self._lock:
            self._in_use.discard(login.stored())
            await self._drop_unfinished()

    async def keep(self, app: str, login: Login) -> None:
        """Record that an app uses an existing database, or the new password of an external one.

        :raises ConflictError: it has another one of that engine.
        """
        if self.others is not None:
            self.others.check_free(app, login.engine)
        login, known = login.stored(), self._known.apps.get(app, {}).get(login.engine)
        if known is not None and known.external:
            known = msgspec.structs.replace(known, password=login.password)
        if known not in {None, login}:
            title = self.engine(login.engine).title
            raise ConflictError(f"{app} already has a {title} database")
        self._finish(login, app)
        await self._announce(app, login.engine)

    def note_origin(self, login: Login, origin: DatabaseOrigin) -> None:
        entry = (origin, replace(login.stored(), password=""))
        self._write(replace(self._known, restored=(entry, *self._known.restored)))

    def restored_from(self, origin: DatabaseOrigin) -> RestoredDatabase | None:
        found = (
            RestoredDatabase(app, login, known)
            for known, restored in self._known.restored
            if known.is_same(origin)
            for app in self.names()
            for login in self.stored(app)
            if is_same_database(login, restored)
        )
        return min(found, key=lambda database: database.login.external, default=None)

    async def _new_login(self, engine: str, wanted: str, clone_of: str | None) -> Login:
        """Return a login for a new database, on the server where it belongs."""
        await self._drop_unfinished()
        if not (clone_of and self._engines.is_shared(engine)):
            return await self.engine(engine).login(wanted)
        original = next((login for login in self.of(clone_of) if login.engine == engine), None)
        async with undo_on_failure(
            self._drop_unfinished, "can't stop the database server for clones"
        ):
            name = await self._engines.prepare(
                engine, original, clone_generation(self._apps(), clone_of)
            )
            login = await self._engines.instance(engine, name).login(wanted)
        return replace(login, instance=name)

    async def _create(self, login: Login, *, temporary: bool) -> None:
        known = self._known
        if temporary:
            self._write(replace(known, temporary=(*known.temporary, login)))
        else:
            self._write(replace(known, unfinished=(*known.unfinished, login)))
        try:
            await self.engine_of(login).create(login)
        except DatabaseExistsError:
            self._finish(login)
            raise
        except OodError:
            await self._drop_unfinished()
            raise
        if temporary:
            self._in_use.add(login)

    def _finish(self, login: Login, app: str = "", *replaced: Login) -> None:
        """Record that a database belongs to an app, or without one that it is gone."""
        known = self._known
        unfinished = tuple(other for other in known.unfinished if other != login)
        temporary = (*(other for other in known.temporary if other != login), *replaced)
        apps = known.apps
        if app:
            apps = {**apps, app: {**apps.get(app, {}), login.engine: login}}
        self._write(replace(known, apps=apps, unfinished=unfinished, temporary=temporary))

    def _write(self, known: _Record) -> None:
        logins = [login for by_engine in known.apps.values() for login in by_engine.values()]
        restored = tuple(
            (origin, login)
            for origin, login in known.restored
            if any(is_same_database(login, other) for other in logins)
        )
        known = replace(known, restored=restored)
        replace_file(self._path, msgspec.json.format(msgspec.json.encode(known), indent=2))
        self._known = known
        self.changed()

    # -- for ood itself

    @property
    def registry(self) -> EngineRegistry:
        return self._engines

    def has_standby(self, app: str) -> bool:
        """Whether an app's databases on this machine are one of two copies."""
        return any(self._engines.is_replicated(login.instance) for login in self.stored(app))

    def keep_copy(self, app: str, login: Login) -> None:
        """Record a copy of another member's database, which the app uses once it is announced."""
        if login.stored() not in self.stored(app):
            self._finish(login.stored(), app)

    async def incoming(self, app: str, engine: str, saved_name: str) -> Login:
        """Create a database for one that moves here; it is temporary until :meth:`keep_copy`."""
        async with self._lock:
            if engine in self._known.apps.get(app, {}):
                self.set_aside(app, engine)
            login = await self._new_login(engine, app, self._apps()[app].clone_of)
            login = with_saved_name(login, saved_name)
            await self._create(login, temporary=True)
            return login

    async def drop_replaced(self, app: str, login: Login) -> None:
        """Drop a database if the app uses another member's instead, even if it was set aside."""
        if all(remote.login.engine != login.engine for remote in self.remote(app)):
            return
        for name in self.names():
            if (name == app or name not in self._apps()) and login in self.stored(name):
                await self.remove(name, login.engine)

    def ports(self, app: str) -> set[int]:
        """Return the local ports of the databases that ood runs for an app."""
        logins = (*self.of(app), *(one.here for one in self.remote(app)))
        own = filter(None, (*logins, self._successors.get(app)))
        return {port for login in own if not login.external for port in self._engines.ports(login)}

    def engine_names(self) -> list[str]:
        """Return the names of all engines."""
        return sorted(self._engines.makers)

    def names(self) -> list[str]:
        """Return all apps that have a database on this machine, including deleted apps."""
        return sorted(self._known.apps)

    def remote_names(self) -> list[str]:
        """Return all apps that have a database on another machine."""
        return [] if self.others is None else sorted(self.others.names())

    def withheld_passwords(self, original: str) -> set[str]:
        apps, names = self._apps(), [original]
        for name in names:  # it grows meanwhile
            related = {component for component in apps if apps[component].part_of == name}
            if name in apps:
                related.update(filter(None, (apps[name].clone_of, apps[name].part_of)))
            names += related - {*names}
        return {
            login.password
            for name in self._known.apps
            for login in self.stored(name)
            if name in names or not (login.external or apps.get(name, App()).clone_of)
        }

    def movable(self, app: str) -> list[Login]:
        """Return an app's databases whose engines have separate instances for clones."""
        settings = self._apps().get(app)
        own = self.of(app) if settings and settings.is_program else ()
        return [one for one in own if not one.external and self._engines.is_shared(one.engine)]

    def misplaced(self, app: str) -> Sequence[Login]:
        if app not in self._known.apps or self.has_standby(app):
            return []
        return [
            one
            for one in self.movable(app)
            if bool(one.instance) != bool(self._apps()[app].clone_of)
        ]

    @asynccontextmanager
    async def successor(
        self, app: str, old: Login, instance: str = ""
    ) -> AsyncIterator[Login | None]:
        """Yield an empty database on the server where ``old`` belongs; None if it is there.

        Afterwards, or after a crash, the one that the app doesn't have is dropped.

        :param instance: the running instance of a new standby, where it belongs from now on.
        """
        original = self._apps()[app].clone_of
        if old.instance and original and old.engine not in self.engines(original):
            yield None  # there is no version to follow
            return
        async with self._lock:
            if instance:
                new = await self._engines.instance(old.engine, instance).login(old.database)
                new = replace(new, instance=instance)
            else:
                new = await self._new_login(old.engine, old.database, original)
            new = replace(new, password=old.password)
            if moves := new.instance != old.instance:
                await self._create(new, temporary=True)
        try:
            self._successors[app] = new
            self.changed()
            yield self.with_app_user(app, new) if moves else None
        finally:
            del self._successors[app]
            await self.discard(new)

    async def switch(self, app: str, new: Login) -> None:
        """Give an app the database from :meth:`successor`, in one write."""
        async with self._lock:
            self._finish(new.stored(), app, self._known.apps[app][new.engine])
        with suppress(UnavailableError):  # other machines are notified later
            await self._announce(app, new.engine)

    def sharing(self, app: str, login: Login) -> list[str]:
        return [
            name
            for name, settings in sorted(self._apps().items())
            if name != app
            if uses_database(settings.env, login)
            or any(includes_database(login, other) for other in self.stored(name))
        ]

    async def remove(self, app: str, engine: str | None = None) -> None:
        removed = [login for login in self.stored(app) if engine in {None, login.engine}]
        for login in removed:
            if login.instance:  # this works even if its server no longer starts
                self.abandon(app, login)
                await self.clean_up()
            else:
                await self.engine_of(login).drop(login)
                self._write(replace(self._known, apps=self._without(app, login.engine)))
            # Without a quorum, the other machines are notified later.
            with suppress(UnavailableError):
                await self._announce(app, login.engine)

    def abandon(self, app: str, login: Login) -> None:
        """Take a database from an app, for :meth:`clean_up` to drop."""
        known = replace(self._known, apps=self._without(app, login.engine))
        self._write(replace(known, temporary=(*known.temporary, login)))

    def rename(self, old: str, new: str) -> None:
        """Record an app's databases under its new name; they keep their own names."""
        if old in self._known.apps:
            apps = {new if app == old else app: own for app, own in self._known.apps.items()}
            self._write(replace(self._known, apps=apps))

    def set_aside(self, app: str, engine: str) -> str:
        """Take a database from an app, and keep it like that of a deleted one; return that name."""
        taken = {*self._apps(), *self.names(), *self.remote_names()}
        names = (f"former{number if number > 1 else ''}.{app}" for number in count(1))
        name = next(name for name in names if name not in taken)
        apps = {**self._without(app, engine), name: {engine: self._known.apps[app][engine]}}
        self._write(replace(self._known, apps=apps))
        return name

    def _without(self, app: str, engine: str) -> Mapping[str, Mapping[str, Login]]:
        remaining = {k: v for k, v in self._known.apps[app].items() if k != engine}
        others = {name: v for name, v in self._known.apps.items() if name != app}
        return {**others, app: remaining} if remaining else others

    async def rotate_password(self, app: str, name: str) -> str:
        """Give an app's own database a new password, also for apps that share it; return that.

        :raises OodError: it has the previous one, unless its server failed meanwhile.
        """
        async with self._lock:
            old = self._known.apps[app][name]
            engine = self.engine_of(old)
            if not IPasswordRotationEngine.providedBy(engine):
                raise ConflictError(f"ood can't change passwords in {engine.title}")
            server, password = IPasswordRotationEngine(engine), new_password()

            def rotated(login: Login) -> Login:
                is_old = login.password == old.password
                return replace(login, password=password) if is_old else login

            failure = f"can't restore the previous {engine.title} password of {app}"
            async with undo_on_failure(lambda: server.set_password(old), failure):
                await server.set_password(rotated(old))
                await engine.check(self.with_app_user(app, rotated(old)))
                apps = {
                    owner: {kind: rotated(login) for kind, login in logins.items()}
                    for owner, logins in self._known.apps.items()
                }
                self._write(replace(self._known, apps=apps))
            with suppress(UnavailableError):  # other machines are notified later
                await self._announce(app, name)
            return password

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

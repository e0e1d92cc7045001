"""Loads a saved app's dumps: beside the live database where the engine can, otherwise in place."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from shlex import quote

from msgspec.structs import replace

from ood.common.progress import track_progress
from ood.databases.clients import (
    IAdmittingEngine,
    IDamageCheckEngine,
    IPrivilegeCheckEngine,
    IRecreatingEngine,
    NotLoadableError,
    server_identity,
)
from ood.databases.logins import (
    LOOPBACK,
    includes_database,
    is_local,
    is_same_database,
    with_saved_name,
)
from ood.errors import (
    ConflictError,
    LossyRemedy,
    MissingPackagesError,
    NotFoundError,
    OodError,
    Remedy,
)
from ood.interfaces.data import IDatabases, IRetainingEngine, IStagingEngine
from ood.model.data.database_origins import DatabaseOrigin
from ood.model.data.env_references import LOCAL_HOSTS
from ood.model.data.snapshots import BackupSource, DataGap, split_remarks
from ood.model.deployment.side_effects import Loss
from ood.model.document import App
from ood.model.logins import Login
from ood.net.listen import port_is_free
from ood.snapshots.restore_journal import RestoreJournal
from ood.snapshots.restoring.restore_checks import scratch_database
from ood.snapshots.saved_app import SavedDatabase
from ood.snapshots.saving.database_dumper import database_bytes
from ood.system.requirements import allow_extensions

UNLOADED = ("redis",)
"""Engines whose external servers take no dumps."""


def can_load_dumps(login: Login) -> bool:
    """Whether ood can load a dump into a database; it can't for an external Redis."""
    return not (login.external and login.engine in UNLOADED)


def is_remote(login: Login) -> bool:
    """Whether a database is external, and on a host other than localhost."""
    return login.external and login.host.lower() not in LOCAL_HOSTS


@dataclass
class DatabaseLoad:
    """A dump, and the database that it goes into.

    :ivar dump: None if the database keeps its content.
    :ivar login: None until the app has that database.
    :ivar is_new: whether the restore adds this database to the app.
    :ivar lost: the saved login of an external database, if the app gets another one instead.
    :ivar saved_name: what the database was called when it was dumped.
    :ivar arrived: whether the database has the dump's content, or will after the switch. Otherwise
        the user is warned of missing data.
    :ivar origin: the saved database, if the restore brings it back for all apps that had it.
    :ivar is_missing: whether the external database has to be created, with its users.
    :ivar users: the dump whose user has to be added to a database that is back already.
    """

    engine: str
    dump: Path | None
    login: Login | None
    is_new: bool = False
    lost: Login | None = None
    saved_name: str = ""
    arrived: bool = False
    origin: DatabaseOrigin | None = None
    is_missing: bool = False
    users: Path | None = None


@dataclass
class DatabaseLoads:
    """Plans and performs the loading of all of an app's dumps during a restore or move.

    :ivar name: the app's name.
    :ivar moving: whether the app is moving here from another server.
    :ivar risks: reasons why the user has to confirm the loads.
    :ivar notes: messages for the user.
    :ivar sharers: the other apps that use this app's databases, by engine.
    """

    databases: IDatabases
    name: str
    moving: bool = False
    loads: list[DatabaseLoad] = field(default_factory=list)
    risks: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    sharers: dict[str, Sequence[str]] = field(default_factory=dict)
    _omitted: list[DataGap] = field(default_factory=list)
    _namesakes: set[str] = field(default_factory=set)

    def login(self, engine: str) -> Login | None:
        return next(
            (login for login in self.databases.of(self.name) if login.engine == engine), None
        )

    async def add(
        self, database: SavedDatabase, dump: Path, backup: BackupSource | None = None
    ) -> None:
        """Decide where a dump goes, without changing anything.

        :param backup: None unless the dump is from a backup.
        :raises OodError: its server is missing, or doesn't run.
        """
        login, external = self.login(database.engine), database.external
        if external is not None and database.server and self.stays_after_move(external):
            server = await server_identity(self.databases.engine(database.engine), external)
            if server not in {"", database.server}:
                self._namesakes.add(database.engine)
        if login is not None:
            await self._add_present(login, external, dump)
            return
        origin = database.origin if backup else None
        if origin is not None and await self._add_shared(origin, external, dump):
            return
        load = None if external is None else await self._find_external(external, dump, backup)
        if load is None:
            await self.databases.engine(database.engine).login(self.name)
            load = DatabaseLoad(
                database.engine, dump, None, is_new=True, lost=external, saved_name=database.name
            )
        load.origin = origin
        self.loads.append(load)

    async def _add_shared(self, origin: DatabaseOrigin, saved: Login | None, dump: Path) -> bool:
        """Plan to use a database that has come back with another app; return whether one has.

        It keeps its content, to which that app may have added.

        :param saved: the app's login, if it had the database by its URL.
        """
        shared = self.databases.restored_from(origin)
        if shared is None or await self._failure(shared.login):
            return False
        load = DatabaseLoad(shared.login.engine, None, saved, is_new=True, arrived=True)
        if saved is None or not await self._keeps_login(load, saved, shared.login, dump):
            login = with_saved_name(shared.login, saved.database) if saved else shared.login
            load.login, load.lost = replace(login, external=True), saved
            if origin.credentials != shared.origin.credentials:
                self.risks.append(
                    f"{self.name} had its own user in {_described(login)}, but would get the "
                    f"login and privileges of {shared.app}"
                )
        self.notes.append(
            f"{_described(shared.login)} was restored with {shared.app}, which shares it"
        )
        self.loads.append(load)
        return True

    async def _keeps_login(
        self, load: DatabaseLoad, saved: Login, shared: Login, dump: Path
    ) -> bool:
        """Whether a saved login leads to a restored database; plan to add its user if necessary."""
        if not is_same_database(saved, shared):
            return False
        if await self._failure(saved) is None:
            return True
        engine = self.databases.engine(saved.engine)
        if IAdmittingEngine.providedBy(engine) and await IAdmittingEngine(engine).can_admit(
            saved, dump
        ):
            load.users = dump
        return load.users is not None

    async def _failure(self, login: Login) -> OodError | None:
        """Return why a login doesn't work; None if it does.

        :raises MissingPackagesError: the client isn't installed.
        """
        try:
            await self.databases.engine_of(login).check(login)
        except MissingPackagesError:
            raise
        except OodError as error:
            return error
        return None

    async def _add_present(self, login: Login, external: Login | None, dump: Path) -> None:
        """Plan the load into a database that the app has, or had before it moved away.

        :param external: the saved database, if it was given by its URL.
        """
        if self.moving and not (external is not None and is_same_database(login, external)):
            if login.external:
                command = f"ood database remove {quote(self.name)} {quote(login.engine)}"
                raise ConflictError(
                    f"on the destination server, {self.name} still has {_described(login)}, which "
                    "is no longer used and would be overwritten",
                    Remedy("detach it there", command),
                )
            if external is not None:
                self.notes.append(
                    "the app uses its earlier database on this server again, with the contents of "
                    f"{_described(external)}"
                )
        await self._check_reachable(login)
        load = DatabaseLoad(login.engine, dump, login)
        if self.stays_after_move(login) and (
            not can_load_dumps(login) or not await self.is_empty(login)
        ):
            self._go_on_using(load, login)
        self.loads.append(load)

    def _go_on_using(self, load: DatabaseLoad, login: Login) -> None:
        """Leave a database alone: others may have written to it since the dump."""
        load.dump, load.arrived = None, login.engine not in self._namesakes
        if load.arrived:
            self.notes.append(f"the app keeps using {_described(login)}")

    async def _check_reachable(self, login: Login) -> None:
        if login.external and (error := await self._failure(login)):
            command = f"ood database remove {quote(self.name)} {quote(login.engine)}"
            raise ConflictError(
                f"{_described(login)} doesn't answer: {error.message}",
                LossyRemedy("if it is gone for good, give it up, then try again", command),
            )

    async def _find_external(
        self, login: Login, dump: Path, backup: BackupSource | None
    ) -> DatabaseLoad | None:
        """Plan to use the external database that a saved app had; None if it needs another one."""
        try:
            has_content = bool(await self.databases.engine_of(login).counts(login))
        except MissingPackagesError:
            raise
        except OodError as error:
            return await self._replace_lost(login, dump, backup, error)
        # Its content may be newer than the dump, and others may use it.
        load = DatabaseLoad(login.engine, None if has_content else dump, login, is_new=True)
        if has_content and self.stays_after_move(login):
            self._go_on_using(load, login)
        return load

    async def _replace_lost(
        self, login: Login, dump: Path, backup: BackupSource | None, error: OodError
    ) -> DatabaseLoad | None:
        """Plan to recreate an external database that doesn't answer; None if that is impossible.

        Another database instead is a risk, unless the original was lost with its server.
        """
        if is_local(login) and (backup or self.moving):
            engine = self.databases.engine(login.engine)
            if IRecreatingEngine.providedBy(engine) and await IRecreatingEngine(engine).lacks(
                login
            ):
                if await IRecreatingEngine(engine).can_recreate(login, dump):
                    return DatabaseLoad(login.engine, dump, login, is_new=True, is_missing=True)
                is_gone = True
            else:
                is_gone = port_is_free(login.port, LOOPBACK)
            if is_gone and backup is BackupSource.OTHER_SERVER:
                return None
        self.risks.append(
            f"{_described(login)}, which {self.name} used, doesn't answer ({error.message}), "
            "so the saved data would be loaded into a new database on this server"
        )
        return None

    def stays_after_move(self, login: Login) -> bool:
        """Whether a moving app's database is at an address that other machines can share."""
        return self.moving and is_remote(login)

    def refuse_namesakes(self) -> None:
        """Keep an app that moves here from going on with another database of the same URL.

        :raises ConflictError: a URL leads to another server here, whose content would stay.
        """
        for load in self.loads:
            login = load.login
            if login is None or load.dump is not None or not can_load_dumps(login):
                continue
            if not is_remote(login) or login.engine in self._namesakes:
                command = f"ood database remove {quote(self.name)} {quote(login.engine)}"
                raise ConflictError(
                    f"on the destination server, {_described(login)} already has tables, so "
                    f"{self.name} would use those instead of its own",
                    (
                        "if they are outdated, as after a failed move, drop them there",
                        Remedy(
                            "if both servers reach the same database at that address, "
                            "detach it here",
                            f"{command}",
                        ),
                    ),
                )

    def _staging(self, login: Login) -> IStagingEngine | None:
        """Return the engine of a database if it can load beside it."""
        engine = self.databases.engine_of(login)
        if IStagingEngine.providedBy(engine) and IStagingEngine(engine).can_stage(login):
            return IStagingEngine(engine)
        return None

    def is_staged(self, login: Login) -> bool:
        return self._staging(login) is not None

    def is_atomic(self, login: Login) -> bool:
        """Whether a failed load in place leaves the database as it was."""
        engine = self.databases.engine_of(login)
        return not IStagingEngine.providedBy(engine) or IStagingEngine(engine).transactional

    def replaced(self) -> list[Login]:
        """Return the existing databases that get other content."""
        logins = (load.login for load in self.loads if load.dump and not load.is_missing)
        return [login for login in logins if login is not None and can_load_dumps(login)]

    def skip_restored(self, restored: Mapping[Login, str]) -> None:
        """Leave the databases alone that a command has already restored.

        A second snapshot would have the restored content, and its undo would overwrite the first
        one's.

        :param restored: the app with which each of them came back.
        """
        for load in self.loads:
            for login, app in restored.items():
                if (
                    load.dump is not None
                    and load.login is not None
                    and includes_database(login, load.login)
                ):
                    load.dump, load.arrived = None, True
                    self.notes.append(
                        f"{_described(login)} was restored with {app}, which shares it"
                    )

    def sharing_risks(self, replaced: Collection[str]) -> list[str]:
        """Return why the loads would affect more than the apps in ``replaced``."""
        risks = []
        for login in self.replaced():
            sharing = self.sharers.get(login.engine, ())
            if others := ", ".join(other for other in sharing if other not in replaced):
                risks.append(
                    f"{self.name} shares {_described(login)} with {others}, whose data there would "
                    "be replaced, too"
                )
        return risks

    async def losses(self) -> list[Loss]:
        """Return the tables that neither the undo snapshot nor the database server may keep."""
        found = []
        for login in filter(self.is_staged, self.replaced()):
            engine = self.databases.engine_of(login)
            if not IDamageCheckEngine.providedBy(engine):
                continue
            if tables := ", ".join(await IDamageCheckEngine(engine).damaged_tables(login)):
                text = f"the damaged tables {tables} can't be saved, and may be lost for good"
                found.append(Loss(self.name, f"tables:{login.engine}", text))
        return found

    async def test_risky_dumps(self) -> None:
        """Try the dumps on this machine whose failure would damage their database."""
        for load in self.loads:
            login, dump = load.login, load.dump
            if login is None or dump is None or load.is_new:
                continue
            if self.is_staged(login) or self.is_atomic(login):
                continue
            engine = self.databases.engine(load.engine)
            if IPrivilegeCheckEngine.providedBy(engine):
                await IPrivilegeCheckEngine(engine).check_privileges(login)
            try:
                await engine.login(self.name)
            except OodError:
                self.risks.append(
                    f"{_described(login)} has to be emptied before the dump is loaded, and this "
                    f"server has no running {engine.title} to test the dump with"
                )
                continue
            async with scratch_database(self.databases, load.engine) as scratch:
                with track_progress("testing the dump"):
                    await engine.load(scratch, dump)

    async def stage(self, app: App, recreated: Callable[[str], None]) -> None:
        """Create the missing databases, and load the dumps beside those that allow it.

        :param recreated: called with the engine of an external database that an undo has to drop.
        """
        for load in self.loads:
            if load.login is None:
                load.login = await self.databases.provide(
                    self.name, load.engine, load.saved_name, app.clone_of
                )
                self.notes += self.databases.remarks(self.name, load.login)
            elif load.is_new:
                await self._attach(load, load.login, recreated)
            if load.origin is not None:
                self.databases.note_origin(load.login, load.origin)
            engine = self._staging(load.login)
            if engine is not None and load.dump is not None:
                if load.is_new:
                    names = app.postgres_extensions
                    await allow_extensions(self.databases, load.login, load.dump, names)
                with track_progress(f"loading {engine.title}"):
                    self._note_arrival(load.engine, await engine.stage(load.login, load.dump))

    async def _attach(
        self, load: DatabaseLoad, login: Login, recreated: Callable[[str], None]
    ) -> None:
        """Give the app an external database, which may have to be recreated first."""
        engine = self.databases.engine(load.engine)
        await self.databases.keep(self.name, login)
        if load.users is not None:
            await IAdmittingEngine(engine).admit(login, load.users)
        if load.is_missing and load.dump is not None:
            with track_progress(f"loading {engine.title}"):
                remarks = await IRecreatingEngine(engine).recreate(login, load.dump)
            recreated(load.engine)
            await engine.check(login)
            self._note_arrival(load.engine, remarks)
            self.notes.append(f"created {_described(login)}, with its saved login")

    async def staged_bytes(self) -> int:
        """Estimate the size of the databases that :meth:`stage` creates."""
        total = 0
        for load in self.loads:
            login = None if load.is_missing else load.login
            if load.dump is not None and (login is None or self.is_staged(login)):
                live = await database_bytes(self.databases.engine_of(login), login) if login else 0
                total += max(live, sum(path.lstat().st_size for path in load.dump.glob("*")))
        return total

    def _retaining(self) -> Iterator[tuple[IRetainingEngine, Login]]:
        for login in self.replaced():
            if IRetainingEngine.providedBy(engine := self._staging(login)):
                yield IRetainingEngine(engine), login

    async def staged_counts(self) -> dict[str, Mapping[str, int]]:
        """Return the rows by table of the staged databases that can tell, by engine."""
        found = {}
        for engine, login in self._retaining():
            with suppress(OodError):
                found[login.engine] = await engine.staged_counts(login)
        return found

    async def retained_names(self, logins: Collection[Login]) -> dict[str, str]:
        """Return where those of ``logins`` stay that can be dumped after the switch, by engine."""
        return {
            login.engine: name
            for engine, login in self._retaining()
            if login in logins and (name := await engine.retained_name(login))
        }

    def in_place(self) -> list[tuple[Login, Path]]:
        """Return the databases that have to be overwritten, with their dumps."""
        return [
            (load.login, load.dump)
            for load in self.loads
            if load.login is not None and load.dump is not None
            if not (load.is_missing or self.is_staged(load.login))
        ]

    async def overwrite(self, login: Login, dump: Path) -> bool:
        """Load a dump in place; return False if the server never takes one."""
        engine = self.databases.engine_of(login)
        try:
            with track_progress(f"loading {engine.title}"):
                remarks = await engine.load(login, dump)
        except NotLoadableError:
            return False
        self._note_arrival(login.engine, remarks or ())
        return True

    async def is_empty(self, login: Login) -> bool:
        return not await self.databases.engine_of(login).counts(login)

    def _note_arrival(self, engine: str, remarks: Iterable[str]) -> None:
        notes, gaps = split_remarks(self.name, remarks)
        self.notes += notes
        self._omitted += gaps
        for load in self.loads:
            load.arrived |= load.engine == engine

    def gaps(self) -> Iterator[DataGap]:
        """Yield what the databases lack of their dumps."""
        yield from self._omitted
        for load in self.loads:
            if not load.arrived:
                assert load.login is not None, "staging has created it"
                yield self._unloaded(load.login)

    def _unloaded(self, login: Login) -> DataGap:
        quoted = f"{quote(self.name)} {quote(login.engine)}"
        if can_load_dumps(login):
            text = (
                f"{_described(login)} already has tables, which were kept instead of the saved ones"
            )
            return DataGap(app=self.name, text=text, hint="to replace them, restore the app again")
        title = self.databases.engine(login.engine).title
        return DataGap(
            app=self.name,
            text=f"the keys for {title} on {login.host}, port {login.port}: ood can't load a dump "
            "into an external server",
            remedies=(
                Remedy(
                    "to switch to an empty server that ood manages, before you restore again",
                    f"ood database remove {quoted} && ood database add {quoted}",
                ),
            ),
        )

    # -- steps that need only the journal

    async def switch(self, work: RestoreJournal) -> None:
        """Switch to the staged content. Previous content that no dump has stays in the server."""
        for login in filter(None, map(self.login, work.staged)):
            engine, is_retained = self._staging(login), login.engine in work.retained
            keep_old = is_retained or login.engine in work.undumped
            kept = engine and await engine.switch(login, keep_old=keep_old)
            if kept and not is_retained:
                self.notes.append(undumped_note(login, kept))

    async def unstage(self, engines: Sequence[str]) -> None:
        for login in filter(None, map(self.login, engines)):
            engine = self._staging(login)
            if engine is not None:
                await engine.unstage(login)

    def require(self, engine: str) -> Login:
        """Return the login of the app's database of this engine.

        :raises NotFoundError: the app has no such database.
        """
        login = self.login(engine)
        if login is None:
            raise NotFoundError(f"{self.name} has no {engine} database")
        return login


def undumped_note(login: Login, kept: str) -> str:
    """Return the note that old data couldn't be dumped, and remains in the server as ``kept``."""
    return (
        f"the previous contents of the database {login.database} couldn't be dumped, so an undo "
        f"won't restore them; they remain on the database server as {kept}"
    )


def _described(login: Login) -> str:
    return " ".join(filter(None, ("the database", login.database, "on", login.host)))

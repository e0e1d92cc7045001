"""A machine with sites but no processes: real files, and fake databases stored as files."""

from __future__ import annotations

import os
import shutil
import sqlite3
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from pathlib import Path

import msgspec
from twisted.internet.defer import maybeDeferred, succeed
from twisted.internet.task import Clock
from zope.interface import implementer

from ood.control.settings.provenance import configure_for_release
from ood.databases.clients import IEmptyingEngine
from ood.deploy.releases.files import ReleaseFiles
from ood.detect.facts import Facts
from ood.detect.schema.facts import StartupFacts
from ood.errors import UnavailableError
from ood.interfaces import ICertificateExports
from ood.interfaces.data import IDatabaseEngine, IDatabases, IRetainingEngine
from ood.model.data.database_origins import DatabaseOrigin
from ood.model.deployment.release import Release
from ood.model.document import App, Document
from ood.model.logins import Login
from ood.snapshots.app_secrets import AppSecrets
from ood.snapshots.restoring.restore_checks import DamagedSavedAppError
from ood.snapshots.service.app_archives import AppArchives
from ood.store.config_file import FileStore
from ood.system.accounts import find_account
from ood.testing.monitor import MemoryMonitor
from ood.testing.nodes import MemoryNodeVersions
from ood.testing.releases import MemoryReleases
from tests.support.app_data import make_app_data
from tests.support.idle_commands import IdleCommands

USER = "nobody" if os.geteuid() == 0 else None
"""Owner of the sites; ``nobody`` owns no other files."""
OLD, NEW = "20260102-030405-0001", "20260102-030405-0002"
"""Releases of a site."""


@implementer(IDatabaseEngine)
class LineEngine:
    """Databases stored as text files with one row per line.

    :param directory: where the files are stored.
    :ivar broken: if true, every load fails.
    """

    name, title, packages = "lines", "Lines", ("coreutils",)
    file = "dump"

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.broken = False

    async def login(self, name: str) -> Login:
        return Login(engine=self.name, host="", port=0, database=name, user=name, password="secret")

    async def create(self, login: Login) -> None:
        (self.directory / login.database).touch()

    async def drop(self, login: Login) -> None:
        (self.directory / login.database).unlink(missing_ok=True)

    async def dump(self, login: Login, directory: Path) -> None:
        shutil.copyfile(self.directory / login.database, directory / "dump")

    async def load(self, login: Login, directory: Path) -> None:
        if self.broken:
            raise UnavailableError("the server is down")
        fresh = self.directory / f".{login.database}"
        shutil.copyfile(directory / "dump", fresh)
        fresh.rename(self.directory / login.database)

    async def counts(self, login: Login) -> Mapping[str, int]:
        if not (self.directory / login.database).exists():
            raise UnavailableError("there is no such database")
        return Counter((self.directory / login.database).read_text().split())


@implementer(IRetainingEngine, IEmptyingEngine)
class StagingLineEngine(LineEngine):
    """Loads beside a database, unless it is external: then a failed load empties it."""

    transactional = False

    def can_stage(self, login: Login) -> bool:
        return not login.external

    def _staged(self, login: Login) -> Path:
        return self.directory / f".{login.database}.staged"

    async def check(self, login: Login) -> None:
        await self.counts(login)

    async def stage(self, login: Login, directory: Path) -> Sequence[str]:
        if self.broken:
            raise UnavailableError("the server is down")
        shutil.copyfile(directory / "dump", self._staged(login))
        return ()

    async def switch(self, login: Login, *, keep_old: bool) -> str:
        live, old = self.directory / login.database, f"{login.database}_old"
        if self._staged(login).exists():
            if keep_old:
                shutil.copyfile(live, self.directory / old)
            self._staged(login).rename(live)
        return old if keep_old else ""

    async def staged_counts(self, login: Login) -> Mapping[str, int]:
        return Counter(self._staged(login).read_text().split())

    async def retained_name(self, login: Login) -> str:
        return f"{login.database}_old"

    async def retained(self, login: Login, name: str) -> Login:
        if self.broken:
            raise UnavailableError("the server is down")
        return msgspec.structs.replace(login, database=name)

    async def drop_retained(self, login: Login, name: str) -> None:
        (self.directory / name).unlink(missing_ok=True)

    async def unstage(self, login: Login) -> None:
        self._staged(login).unlink(missing_ok=True)

    async def load(self, login: Login, directory: Path) -> None:
        if login.external:
            (self.directory / login.database).write_text("")
        await super().load(login, directory)

    async def empty(self, login: Login) -> None:
        (self.directory / login.database).write_text("")

    async def compare(self, login: Login, directory: Path) -> None:
        if (self.directory / login.database).read_text() != (directory / "dump").read_text():
            raise DamagedSavedAppError("the lines differ")


@implementer(IDatabases)
class LineDatabases:
    """At most one database per site.

    :ivar external: whether the sites' databases count as external.
    """

    def __init__(self, directory: Path, kind: type[LineEngine] = StagingLineEngine) -> None:
        directory.mkdir(exist_ok=True)
        self._engine = kind(directory)
        self.external = False

    def of(self, app: str) -> Sequence[Login]:
        if not (self._engine.directory / app).exists():
            return ()
        login = Login(engine="lines", host="", port=0, database=app, user=app, password="secret")
        return [msgspec.structs.replace(login, external=self.external)]

    def withheld_passwords(self, original: str) -> Sequence[str]:
        return ()

    def sharing(self, app: str, login: Login) -> Sequence[str]:
        return ()

    def remarks(self, app: str, login: Login) -> Sequence[str]:
        return ()

    def engines(self, app: str) -> Sequence[str]:
        return [login.engine for login in self.of(app)]

    def engine(self, name: str) -> LineEngine:
        return self._engine

    def engine_of(self, login: Login) -> LineEngine:
        return self.engine(login.engine)

    def misplaced(self, app: str) -> Sequence[Login]:
        return ()

    async def provide(
        self, app: str, engine: str, saved_name: str = "", clone_of: str | None = None
    ) -> Login:
        login = await self._engine.login(app)
        await self._engine.create(login)
        return login

    async def scratch(self, engine: str) -> Login:
        return await self.provide(".scratch", engine)

    async def discard(self, login: Login) -> None:
        await self._engine.drop(login)

    async def remove(self, app: str, engine: str | None = None) -> None:
        await self._engine.drop(await self._engine.login(app))

    async def keep(self, app: str, login: Login) -> None:
        """Do nothing: the files themselves are the record."""

    def note_origin(self, login: Login, origin: DatabaseOrigin) -> None:
        """Do nothing: no two sites share a database."""

    def restored_from(self, origin: DatabaseOrigin) -> None:
        return None


@implementer(ICertificateExports)
class Certificates:
    """:ivar kept: this machine's certificates."""

    def __init__(self) -> None:
        self.kept: dict[str, bytes] = {}

    def export(self, names: Iterable[str]) -> Mapping[str, bytes]:
        return {name: self.kept[name] for name in names if name in self.kept}

    async def restore(self, exported: Mapping[str, bytes]) -> None:
        self.kept |= exported


class Machine:
    """The data-handling parts of a service, on one home directory.

    :param home: may be the home of an earlier service that was killed.
    :param databases: defaults to the file-backed fakes.
    """

    def __init__(self, home: Path, databases: IDatabases | None = None) -> None:
        home.mkdir(exist_ok=True, mode=0o711)
        self.home, self.apps = home, home / "apps"
        self.clock = Clock()
        self.store = FileStore(home, maybeDeferred)
        self.monitor = MemoryMonitor()
        self.releases = MemoryReleases(self.apps)
        self.databases = databases or LineDatabases(home / "databases")
        self.certificates = Certificates()
        self.in_thread = maybeDeferred
        self.store.subscribe(self.monitor.converge)
        self.monitor.converge(self.store.document)
        self.secrets = AppSecrets(home / "keys", os.fsencode(home))
        self.alerts: list[str] = []
        self.facts = Facts(startup=StartupFacts(may_erase=False))
        self.sites = AppArchives(
            home / "copies",
            self.apps,
            self.store,
            self.monitor,
            data=make_app_data(None, self.clock, self.apps, maybeDeferred),
            releases=self.releases,
            facts=lambda *_: succeed(self.facts),
            databases=self.databases,
            certificates=self.certificates,
            secrets=self.secrets,
            alert=lambda _, text: self.alerts.append(text),
            restored=lambda *_: None,
            merged=lambda name, app, release: configure_for_release(name, app, release)[0],
            workers=lambda _: (),
            nodes=MemoryNodeVersions(),
            adopted=lambda app, _: app,
            commands=IdleCommands(),
            clock=self.clock,
            in_thread=lambda *call: self.in_thread(*call),  # noqa: PLW0108 - tests replace it
        )
        self.sites.startService()

    # -- a site

    def make(self, name: str = "shop", release: str | None = OLD, **values: object) -> App:
        """Add a running site whose files and rows contain its release name."""
        app = App(port=3001, source="/srv/shop", release=release, user=USER, running=True)
        app = msgspec.structs.replace(app, **values)
        files, account = ReleaseFiles(self.apps), find_account(USER, None)
        if release is not None:
            directory = files.make(name, release, account)
            files.write(name, Release(name=release, time="", source="/srv/shop"))
            self.write(directory / "server.js", release)
            self.write(directory / "node_modules/left/index.js", release)
        data = self.apps / name / "data"
        self.write(data / "notes.txt", str(release))
        self.note(data / "notes.db", str(release))
        if isinstance(self.databases, LineDatabases):
            (self.home / "databases" / name).write_text(f"{release}\n")
        self.store.update(lambda document: document.with_app(name, app))
        return app

    def write(self, path: Path, text: str) -> None:
        """Write a file owned by the site's user."""
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        self.give(path.parent, path)

    def note(self, path: Path, text: str) -> None:
        """Add a row to an SQLite database."""
        with closing(sqlite3.connect(path)) as database, database:
            database.execute("CREATE TABLE IF NOT EXISTS notes (text)")
            database.execute("INSERT INTO notes VALUES (?)", [text])
        self.give(path)

    def give(self, *paths: Path) -> None:
        if USER is not None:
            for path in paths:
                shutil.chown(path, USER)

    def state(self, name: str = "shop") -> dict[str, object]:
        """Return the site's observable state."""
        document: Document = self.store.document
        app = document.apps[name]
        data = self.apps / name / "data"
        with closing(sqlite3.connect(data / "notes.db")) as database:
            rows = [text for (text,) in database.execute("SELECT text FROM notes")]
        return {
            "release": app.release,
            "running": (app.running, app.maintenance),
            "code": (self.apps / name / f"releases/{app.release}/server.js").read_text(),
            "notes": (data / "notes.txt").read_text(),
            "rows": rows,
            "database": (self.home / "databases" / name).read_text().split(),
            "left": sorted(os.listdir(data)),
        }

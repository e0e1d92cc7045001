"""Restoring apps whose databases were on the lost server, and weren't ood's own."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.databases.clients import ClientRunner, DatabaseError
from ood.databases.logins import url_of
from ood.databases.mariadb.dumps import MariadbSession
from ood.databases.mariadb.engine import MariadbEngine
from ood.databases.mariadb.server import AdminSession
from ood.databases.postgres.engine import PostgresEngine
from ood.databases.postgres.server import SuperuserSession
from ood.databases.service import Databases
from ood.errors import ConflictError, DataLossRiskError, OodError
from ood.model.data.snapshots import BackupSource, ReplacementResult
from ood.model.logins import Login
from tests.snapshots.support import OLD, Machine
from tests.support.databases import (
    NO_MARIADB,
    NO_POSTGRES,
    NO_REDIS,
    CopiedPostgres,
    SmallMariadb,
    clock,
    managed,
    psql,
    redis,
    redis_cli,
    server_directory,
)

PASSWORD = "it's a \\ pässword"


class LostServerCase(TestCase):
    """``machine`` is the old server until :meth:`lose_server`, and then a bare one."""

    timeout = 240
    kind = ""
    port = 0

    async def setUp(self) -> None:
        self.top = server_directory(self)
        await self.boot("old")

    async def start_engine(self) -> Any:
        raise NotImplementedError

    async def boot(self, name: str) -> None:
        engine = self.engine = await self.start_engine()
        self.addCleanup(lambda: Deferred.fromCoroutine(engine.leave()))
        databases = Databases(
            self.top / f"{name}.json",
            self.top,
            lambda: {self.kind: lambda: engine},
            lambda: machine.store.document.apps,
        )
        machine = self.machine = Machine(self.top / name, databases)

    async def start_server(self, kind: type) -> Any:
        server = managed(self, kind)
        server.usual_port = self.port or server.usual_port
        self.port = await server.reach()
        return server

    async def lose_server(self) -> None:
        await self.engine.end()
        await self.boot("new")

    def login(self, user: str = "shop", database: str = "shop") -> Login:
        address = {"engine": self.kind, "host": "localhost", "port": self.port}
        return Login(**address, database=database, user=user, password=PASSWORD, external=True)

    async def save(self, name: str, login: Login) -> None:
        """Back up an app that has its database's URL in ``.env``."""
        machine = self.machine
        machine.make(name, port=3001 + len(machine.store.document.apps))
        env = machine.apps / name / "releases" / OLD / ".env"
        machine.write(env, f'DATABASE_URL="{url_of(self.engine.schemes[0], login)}"\n')
        await machine.databases.keep(name, login)
        await machine.sites.save(name, self.top / name)

    async def restore(self, name: str, **options: bool) -> ReplacementResult:
        sites = self.machine.sites
        occasion = replace(sites.occasion("the restore"), backup=BackupSource.OTHER_SERVER)
        return await sites.load(name, self.top / name, occasion=occasion, **options)

    def database_of(self, name: str) -> Login:
        (login,) = self.machine.databases.of(name)
        return login.stored()

    def edit_metadata(self, name: str, without: str) -> None:
        file: Path = self.top / name / "databases/0" / f"{self.kind}.json"
        metadata = json.loads(file.read_text())
        del metadata[without]
        file.write_text(json.dumps(metadata))

    async def refused(self, work: Any, error: type[Exception]) -> str:
        return str(await self.assertFailure(Deferred.fromCoroutine(work), error))


class PostgresTests(LostServerCase):
    skip = NO_POSTGRES or None
    kind = "postgres"

    async def start_engine(self) -> PostgresEngine:
        server, clients = await self.start_server(CopiedPostgres), ClientRunner(reactor)
        self.admin = SuperuserSession(clients, server, self.port).run
        return PostgresEngine(clients, server)

    async def make_shop(self, attributes: str = "") -> Login:
        await self.admin(
            f"CREATE ROLE shop LOGIN {attributes} PASSWORD $${PASSWORD}$$;"
            "CREATE DATABASE shop OWNER shop;"
        )
        await psql(self.login(), "CREATE TABLE orders AS SELECT 'tea' AS name")
        return self.login()

    async def test_shared_database_is_created_and_filled_once(self) -> None:
        login = await self.make_shop("SUPERUSER")
        for name in ("shop", "worker"):
            await self.save(name, login)
        self.assertEqual(await self.machine.sites.restore_obstacles("shop"), [])
        await self.lose_server()

        self.assertEqual((await self.restore("shop")).gaps, ())
        await psql(login, "INSERT INTO orders VALUES ('milk')")
        self.assertEqual((await self.restore("worker")).gaps, ())
        self.assertEqual(await psql(login, "TABLE orders"), "tea\nmilk\n")
        await self.restore("worker", overwrite=True)
        self.assertEqual(await psql(login, "TABLE orders"), "tea\n")
        self.assertEqual({self.database_of("shop"), self.database_of("worker")}, {login})
        self.assertEqual(self.machine.store.document.app("worker").env, {})
        roles = "SELECT rolname, rolsuper FROM pg_roles WHERE rolname ~ 'shop'"
        self.assertEqual(await self.admin(roles), ["shop|f"])

    async def test_users_keep_their_privileges_whichever_app_comes_first(self) -> None:
        owner, reader = await self.make_shop(), self.login("reports")
        await self.admin(
            "CREATE ROLE readers;"
            f"CREATE ROLE reports LOGIN IN ROLE readers PASSWORD $${PASSWORD}$$;"
            "GRANT SELECT ON public.orders TO readers; CREATE EXTENSION pgstattuple SCHEMA public;",
            "shop",
        )
        await self.save("shop", owner)
        await self.save("reports", reader)
        await self.lose_server()

        for name in ("reports", "shop"):
            self.assertEqual((await self.restore(name)).gaps, ())
        self.assertEqual((self.database_of("shop"), self.database_of("reports")), (owner, reader))
        await psql(owner, "ALTER TABLE orders ADD price int")
        self.assertEqual(await psql(reader, "SELECT name FROM orders"), "tea\n")
        await self.refused(psql(reader, "DELETE FROM orders"), DatabaseError)
        self.assertIn("pgstattuple", await psql(reader, "SELECT extname FROM pg_extension"))
        await self.admin(f"CREATE ROLE stranger LOGIN PASSWORD $${PASSWORD}$$")
        await self.refused(psql(self.login("stranger"), "SELECT 1"), DatabaseError)

    async def test_backup_without_users_gets_its_login_and_second_database(self) -> None:
        first, second = await self.make_shop(), self.login(database="shop-blog")
        await self.admin('CREATE DATABASE "shop-blog" OWNER shop')
        for name, login in (("shop", first), ("blog", second)):
            await self.save(name, login)
            self.edit_metadata(name, without="original")
        await self.lose_server()

        for name, login in (("shop", first), ("blog", second)):
            await self.restore(name)
            self.assertEqual(self.database_of(name), login)
        self.assertEqual(await psql(first, "TABLE orders"), "tea\n")

    async def test_somebody_elses_role_and_database_stay_untouched(self) -> None:
        login = await self.make_shop()
        for name in ("store", "worker"):
            await self.save(name, login)
        await self.lose_server()
        await self.admin(
            "CREATE ROLE shop LOGIN PASSWORD 'theirs'; CREATE DATABASE shop OWNER shop"
        )
        theirs = replace(login, password="theirs")
        await psql(theirs, "CREATE TABLE orders AS SELECT 'theirs' AS name")

        await self.refused(self.restore("store"), DataLossRiskError)
        await self.restore("store", overwrite=True)
        await self.restore("worker")
        self.assertEqual(await psql(theirs, "TABLE orders"), "theirs\n")
        await self.refused(psql(login, "SELECT 1"), DatabaseError)
        own = self.database_of("store")
        self.assertEqual(self.database_of("worker"), replace(own, external=True))
        self.assertEqual(await psql(own, "TABLE orders"), "tea\n")
        for app in self.machine.store.document.apps.values():
            self.assertEqual(app.env, {"DATABASE_URL": "{postgres.url}"})

    async def test_name_of_a_superuser_gains_nothing(self) -> None:
        login = await self.make_shop()
        await self.save("store", login)
        await self.lose_server()
        await self.admin("CREATE ROLE shop LOGIN SUPERUSER")

        await self.restore("store")
        self.assertEqual(await psql(self.database_of("store"), "TABLE orders"), "tea\n")
        await self.refused(psql(replace(login, database="postgres"), "SELECT 1"), DatabaseError)

    async def test_failed_restore_leaves_no_database(self) -> None:
        await self.save("shop", await self.make_shop())
        await self.lose_server()

        def fail(*_: object) -> None:
            raise OodError("the disk is full")

        patch = self.patch(self.machine.databases, "note_origin", fail)
        await self.refused(self.restore("shop"), OodError)
        self.assertNotIn("shop", await self.admin("SELECT datname FROM pg_database"))
        patch.restore()
        self.assertEqual((await self.restore("shop")).gaps, ())
        self.assertEqual(await psql(self.login(), "TABLE orders"), "tea\n")

    async def test_borrower_follows_the_database_of_its_owner(self) -> None:
        self.machine.make("shop", port=3100)
        login = await self.machine.databases.provide("shop", self.kind)
        await self.machine.sites.save("shop", self.top / "shop")
        await self.save("worker", replace(login, external=True))
        await self.lose_server()

        for name in ("shop", "worker"):
            self.assertEqual((await self.restore(name)).gaps, ())
        self.assertEqual(
            self.database_of("worker"), replace(self.database_of("shop"), external=True)
        )

    async def test_move_creates_the_database_but_never_joins_an_earlier_copy(self) -> None:
        login = await self.make_shop()
        for name in ("shop", "worker"):
            await self.save(name, login)
        await self.lose_server()
        sites = self.machine.sites

        await sites.rehearse("shop", self.top / "shop")
        await sites.load("shop", self.top / "shop", moving=True)
        self.assertEqual(await psql(login, "TABLE orders"), "tea\n")
        refusal = await self.refused(sites.rehearse("worker", self.top / "worker"), ConflictError)
        self.assertIn("already has tables", refusal)


class MariadbTests(LostServerCase):
    skip = NO_MARIADB or None
    kind = "mariadb"

    async def start_engine(self) -> MariadbEngine:
        server, clients = await self.start_server(SmallMariadb), ClientRunner(reactor)
        self.admin = AdminSession(clients, server).run
        return MariadbEngine(clients, server, server.directory, clock)

    async def query(self, login: Login, text: str) -> list[str]:
        return [*await MariadbSession(ClientRunner(reactor), login).query(text)]

    async def test_shared_database_returns_once_and_its_users_gain_nothing(self) -> None:
        owner, reader = self.login(database="my_shop"), self.login("reports", "my_shop")
        taken = self.login("blog", "blog")
        password = PASSWORD.replace("\\", "\\\\")
        await self.admin(
            "CREATE DATABASE my_shop; CREATE TABLE my_shop.orders AS SELECT 'tea' AS name;"
            "CREATE DATABASE blog;"
            f'GRANT ALL ON blog.* TO blog@localhost IDENTIFIED BY "{password}";'
            f'GRANT ALL ON *.* TO shop@localhost IDENTIFIED BY "{password}";'
            f'CREATE USER reports@localhost IDENTIFIED BY "{password}";'
            "GRANT SELECT, SHOW VIEW, EVENT, LOCK TABLES ON my_shop.* TO reports@localhost;"
        )
        apps = {"reports": reader, "shop": owner, "worker": owner}
        for name, login in {**apps, "news": taken}.items():
            await self.save(name, login)
        await self.lose_server()
        await self.admin("CREATE DATABASE myXshop; CREATE USER blog@localhost IDENTIFIED BY 'x';")

        for name, login in apps.items():
            self.assertEqual((await self.restore(name)).gaps, ())
            self.assertEqual(self.database_of(name), login)
        await self.query(owner, "INSERT INTO orders VALUES ('oil');")
        self.assertEqual(await self.query(reader, "SELECT name FROM orders;"), ["tea", "oil"])
        await self.refused(self.query(reader, "DELETE FROM orders;"), DatabaseError)
        self.assertEqual(await self.query(owner, "SHOW DATABASES LIKE 'my%';"), ["my_shop"])

        await self.restore("news")
        self.assertFalse(self.database_of("news").external)
        await self.refused(
            self.query(replace(taken, database="information_schema"), "DO 1;"), DatabaseError
        )

    async def test_restore_stops_before_it_drops_a_damaged_table(self) -> None:
        self.machine.make("shop")
        login = await self.machine.databases.provide("shop", self.kind)
        await self.query(login, "CREATE TABLE orders (name text);")
        await self.machine.sites.save("shop", self.top / "shop")
        (directory,) = await self.admin("FLUSH TABLES; SELECT @@datadir;")
        Path(directory, "shop/orders.frm").write_bytes(b"damaged" * 100)

        self.assertIn("damaged tables orders", await self.refused(self.restore("shop"), OodError))
        self.assertEqual(await self.query(login, "SHOW TABLES;"), ["orders"])


class RedisTests(LostServerCase):
    skip = NO_REDIS or None
    kind = "redis"

    async def start_engine(self) -> Any:
        return redis(self)

    async def test_apps_share_one_new_server_through_their_variables(self) -> None:
        login = await self.engine.login("")
        await self.engine.create(login)
        await redis_cli(self.engine, login, "SET job tea")
        for name in ("shop", "worker"):
            await self.save(name, replace(login, external=True))
        self.assertEqual(await self.machine.sites.restore_obstacles("shop"), [])
        (self.machine.apps / "shop/releases" / OLD / ".env").unlink()
        (gap,) = await self.machine.sites.restore_obstacles("shop")
        self.assertIn("can't create on a new server", gap.text)
        await self.lose_server()

        for name in ("shop", "worker"):
            self.assertEqual((await self.restore(name)).gaps, ())
            self.assertEqual(
                self.machine.store.document.app(name).env, {"DATABASE_URL": "{redis.url}"}
            )
        own = self.database_of("shop")
        self.assertEqual(self.database_of("worker"), replace(own, external=True))
        self.assertEqual(await redis_cli(self.engine, own, "GET job"), ["tea"])

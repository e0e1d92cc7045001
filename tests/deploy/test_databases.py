"""The databases and secrets that a release gets, with a server that has one known login."""

from __future__ import annotations

import socket
from typing import Any

from msgspec import structs
from twisted.internet import reactor

from ood.common.clock import MonotonicClock
from ood.databases.clients import DatabaseError
from ood.deploy.store import ReleaseStore
from ood.errors import ReleaseError
from ood.model.deployment.release import Release
from ood.model.logins import Login
from ood.persistent_files.service import rescue_written_files
from tests.deploy.test_releases import ReleasesCase, run
from tests.support.sources import write_sources

POOL = "new (require('pg').Pool)({ connectionString: process.env.%s })\n"

DRIVER = {"backend/package.json": {"dependencies": {"pg": "8"}}}
"""Makes a site need PostgreSQL, without a package to install."""


class OneServer:
    """Both the sites' databases and their engine; it accepts only the password ``right``."""

    title = "PostgreSQL"

    def __init__(self) -> None:
        self.logins: list[Login] = []

    def engines(self, app: str) -> list[str]:
        return [login.engine for login in self.logins]

    def engine(self, name: str) -> OneServer:
        return self

    def of(self, app: str) -> list[Login]:
        return []

    def remarks(self, app: str, login: Login) -> list[str]:
        return []

    def placeholders(self, app: str) -> dict[str, str]:
        return {"{postgres.url}": f"postgres:///{app}"} if self.logins else {}

    def engine_of(self, login: Login) -> OneServer:
        return self

    async def provide(self, app: str, engine: str, clone_of: str | None = None) -> Login:
        self.logins = [Login(engine=engine, host="", port=1, database=app, user=app, password="")]
        return self.logins[0]

    async def check(self, login: Login) -> None:
        if login.password != "right":
            raise DatabaseError("password authentication failed")


class ProvidingTests(ReleasesCase):
    def setUp(self) -> None:
        super().setUp()
        databases: Any = OneServer()
        self.releases = ReleaseStore(
            reactor, MonotonicClock(reactor), self.apps, rescue_written_files, databases=databases
        )
        self.releases.startService()
        self.addCleanup(self.releases.stopService)
        self.server = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(self.server.close)
        self.port = self.server.getsockname()[1]

    async def release(self, files: dict[str, Any], database: str = "") -> Release:
        write_sources(self.site, files)
        name = await self.build(answers={"database": database})
        return next(record for record in self.releases.listed("app", name) if record.current)

    async def deployed(self, files: dict[str, Any], database: str = "") -> Release:
        record = await self.release(files, database)
        self.app = structs.replace(self.app, release=record.name)
        return record

    def with_login(self, password: str, code: str = "") -> dict[str, str]:
        url = f"postgres://postgres:{password}@localhost:{self.port}/app"
        server = code + POOL % "DATABASE_URL"
        return {**DRIVER, "server.js": server, ".env": f"TITLE=a\nDATABASE_URL={url}\n"}

    @run
    async def test_login_for_localhost_is_a_database_only_if_it_works(self) -> None:
        self.assertEqual((await self.release(self.with_login("right"))).missing_databases, ())
        record = await self.release(self.with_login("pw"))
        self.assertEqual(record.missing_databases, ("postgres",))
        self.server.close()
        record = await self.release(self.with_login("right"))
        self.assertEqual(record.missing_databases, ("postgres",))

    @run
    async def test_dead_login_does_not_override_the_new_database(self) -> None:
        files = self.with_login("pw", "dotenv.config({ override: true })\n")
        for database in ("postgres", ""):
            record = await self.deployed(files, database)
            self.assertEqual(record.unused_databases, ())
            text = (self.apps / "app/releases" / record.name / ".env").read_text()
            self.assertRegex(text, "^TITLE=a\n# .*\n$")

    @run
    async def test_edit_of_the_env_file_can_be_skipped(self) -> None:
        files = self.with_login("pw", "dotenv.config({ override: true })\n")
        self.assertTrue((await self.release(files, "postgres")).plan.entry("edit:database-login"))
        self.app = structs.replace(self.app, skip_detected=("edit:database-login",))
        record = await self.release(files)
        text = (self.apps / "app/releases" / record.name / ".env").read_text()
        self.assertEqual((text, record.unused_databases), (files[".env"], ("postgres",)))

    @run
    async def test_login_that_the_site_has_used_stays_while_its_server_is_down(self) -> None:
        files = self.with_login("right", "dotenv.config({ override: true })\n")
        await self.deployed(files, "postgres")
        self.server.close()
        self.assertEqual((await self.deployed(files)).unused_databases, ("postgres",))

    @run
    async def test_connection_to_a_fixed_other_machine_keeps_its_password(self) -> None:
        other = "new (require('pg').Pool)({ host: 'a.invalid', password: process.env.A_DB_PASS })"
        record = await self.release({"server.js": POOL % "DATABASE_URL" + other}, "postgres")
        self.assertNotIn("A_DB_PASS", record.found["env"])

    @run
    async def test_first_build_that_needs_the_database_offers_to_create_it(self) -> None:
        write_sources(self.site, {**DRIVER, "server.js": POOL % "DATABASE_URL"})
        build = "echo Error: DATABASE_URL is not set; exit 1"
        self.app = structs.replace(self.app, cwd="", build_command=build)
        error = await self.refused(ReleaseError, source=str(self.site), answers={"database": ""})
        self.assertEqual(error.remedies[0].command, "ood init NAME SOURCE --database postgres")

    @run
    async def test_update_that_is_the_first_to_need_a_database_says_so(self) -> None:
        await self.deployed({})
        record = await self.deployed(DRIVER)
        self.assertEqual(record.missing_databases, ("postgres",))
        self.assertIn("ood database add app postgres", str(record.plan.suggestions))
        self.app = structs.replace(self.app, env={"DATABASE_URL": ""})
        self.assertEqual((await self.deployed({})).missing_databases, ())

    @run
    async def test_update_that_is_the_first_to_declare_a_secret_gets_one_that_lasts(self) -> None:
        first = await self.deployed({})
        manifest = {"env": {"CLAVE": {"generator": "secret"}}}
        secret = (await self.deployed({"app.json": manifest})).found["env"]
        self.assertRegex(secret["CLAVE"], "^[0-9a-f]{64}$")
        self.assertEqual((await self.deployed({})).found["env"], secret)
        self.app = structs.replace(self.app, release=first.name)
        self.assertEqual((await self.deployed({})).found["env"], secret)

    @run
    async def test_users_variable_for_a_new_database_reaches_the_first_release_command(
        self,
    ) -> None:
        self.app = structs.replace(self.app, env={"LAGER": "{postgres.url}?a={port}"})
        check = "release: case $LAGER in postgres:///app?a=3001) ;; *) exit 1;; esac"
        record = await self.release({"Procfile": check}, "postgres")
        self.assertNotRegex(" ".join(record.notes), "no variable|not set")

    @run
    async def test_failed_release_command_shows_the_placeholders_if_none_is_read(self) -> None:
        write_sources(self.site, {"Procfile": "release: false"})
        self.app = structs.replace(self.app, cwd="")
        order = {"source": str(self.site), "answers": {"database": "postgres"}}
        error = await self.refused(ReleaseError, **order)
        self.assertIn("ood found no environment variable from which the app reads", error.message)
        self.assertIn("NAME='{postgres.url}' (--env)", error.hint)

    @run
    async def test_placeholder_for_a_database_that_does_not_exist_is_no_address(self) -> None:
        files = {**DRIVER, "ood.json": {"env": {"DATABASE_URL": "{postgres.url}"}}}
        self.assertEqual((await self.release(files)).missing_databases, ("postgres",))

    @run
    async def test_own_file_that_leads_past_a_new_database_is_named(self) -> None:
        own = {"env": {"DATABASE_URL": "postgres://dev@localhost/dev"}}
        write_sources(self.site, {**DRIVER, "ood.json": own, "Procfile": "release: false"})
        self.app = structs.replace(self.app, cwd="")
        order = {"source": str(self.site), "answers": {"database": "postgres"}}
        error = await self.refused(ReleaseError, **order)
        self.assertIn("(ood.json) point DATABASE_URL at a database other", error.message)
        self.assertIn("change that value to {postgres.url}", error.hint)

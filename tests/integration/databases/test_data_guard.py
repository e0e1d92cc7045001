"""Migrations and starts that damage an app's data, and what ood does about them."""

from __future__ import annotations

from ood.control.records.interruptions import BEFORE_START
from tests import FOR_REGISTRY
from tests.integration.databases.orms import server
from tests.integration.databases.test_tables import CREATE, HOST, PSQL, SiteCase, plain_site
from tests.support.apps import require_registry

MIGRATOR = """
const fs = require('fs');
const sql = (text) => require('child_process')
  .execFileSync('psql', [process.env.DATABASE_URL, '-XqAtc', text]).toString();
const applied = sql('CREATE TABLE IF NOT EXISTS migrations (name text); TABLE migrations');
try {
  for (const name of fs.readdirSync('migrations').filter((name) => !applied.includes(name))) {
    sql(`${fs.readFileSync(`migrations/${name}`)}; INSERT INTO migrations VALUES ('${name}')`);
  }
} catch {
  console.error('  field: undefined,\\n'.repeat(25));  // as a driver's error has
  process.exit(1);
}
"""
RENAME = {"migrations/2.sql": "ALTER TABLE users RENAME name TO title"}


class GuardCase(SiteCase):
    def start(self, files) -> None:
        self.init(files, "--database", "postgres")
        self.ood("start", HOST)
        self.users("ada")


class MigrationTests(GuardCase):
    def setUp(self) -> None:
        super().setUp()
        files = {"migrate.js": MIGRATOR, "migrations/1.sql": "CREATE TABLE users (name text)"}
        self.start(plain_site(migrate="node migrate.js") | files)

    def test_half_applied_migration_is_a_problem_until_the_printed_rollback(self) -> None:
        self.write(RENAME | {"migrations/3.sql": "ALTER TABLE users ADD owner text NOT NULL"})
        output = self.update(status=1)
        self.assertIn("users.name is gone", output)
        self.assertRegex(output, "failed: .*contains null values")
        status = self.ood("status", HOST, status=3)
        self.assertRegex(status, r"(?s)removed users.name .*ood rollback")
        self.follow(output.replace(" --snapshot", " --yes --snapshot"), "the previous data")
        self.assertEqual(self.users(), ["ada"])
        self.assertNotIn("users.name", self.ood("status", HOST))

    def test_failed_start_after_a_migration_is_a_problem_until_a_good_update(self) -> None:
        self.write(RENAME | {"server.js": "throw new Error('no mail server');" + server(PSQL)})
        output = self.update(status=1)
        self.assertIn("the migration was applied", output)
        self.assertIn("users.name is gone", output)
        self.update(status=1)
        self.assertIn("removed users.name", self.ood("status", HOST, status=3))
        self.write({"server.js": server(PSQL.replace("SELECT name", "SELECT title"))})
        self.update()
        self.assertEqual(self.users(), ["ada"])
        self.assertNotIn("users.name", self.ood("status", HOST))

    def test_update_stops_if_the_snapshot_fails(self) -> None:
        obstacle = self.service.home / "copies" / HOST
        obstacle.parent.mkdir(exist_ok=True, mode=0o700)
        obstacle.symlink_to("missing/disk")
        self.addCleanup(obstacle.unlink)
        self.assertIn("its snapshot failed", self.update(status=1))
        self.write({"migrations/2.sql": "DELETE FROM users WHERE name = 'ada'"})
        self.assertIn("its snapshot failed", self.update(status=1))
        self.assertEqual(self.users(), ["ada"])
        self.ood(
            "run", HOST, "--", "psql", "-Xc", "INSERT INTO users SELECT generate_series(1, 12000)"
        )
        output = self.ood("update", HOST, "--no-snapshot")
        self.assertIn("users (from 12,001 to 12,000)", output)
        self.assertIn("no snapshot has the previous data", output)
        self.assertNotIn("taking a snapshot", output)


class DeletingStartTests(GuardCase):
    environment = FOR_REGISTRY

    def start_with(self, deletion: str, **packages: str) -> None:
        files = plain_site(**{"db:setup": CREATE})
        if packages:
            require_registry()
            files["package.json"]["dependencies"] = {"pg": "^8", **packages}
        files["server.js"] = f"(async () => {{ {{ {deletion} }} {server(PSQL)} }})();"
        self.start(files)

    def assert_restart_can_be_undone(self) -> None:
        output = self.ood("restart", HOST)
        self.assertIn("users (from 1 to 0)", output)
        self.write({"server.js": server(PSQL)})
        self.follow(output.replace("ood rollback", "ood rollback --yes"), "the earlier data")
        self.assertEqual(self.users(), ["ada"])

    def test_unrecognized_deletion_is_reported_and_gets_snapshots_from_then_on(self) -> None:
        self.start_with(f"{PSQL} sql('DELETE FROM users WHERE true')")
        self.assertIn("no snapshot has the previous data", self.ood("restart", HOST))
        self.users("ada")
        self.assert_restart_can_be_undone()
        self.assertRegex(self.ood("config", "-a", HOST), "snapshotAtStart.*true")

    def test_suspected_deletion_keeps_a_snapshot_without_a_warning(self) -> None:
        self.start_with(f"{PSQL} sql('DROP TABLE IF EXISTS scratch; CREATE TABLE scratch ()')")
        self.assertNotRegex(self.ood("restart", HOST), "(?i)warning|intended")
        self.assertIn(BEFORE_START, self.ood("snapshots", HOST))

    def test_table_that_knex_empties_can_be_restored(self) -> None:
        self.start_with(
            "const knex = require('knex')({ client: 'pg', connection: process.env.DATABASE_URL });"
            "for (const table of ['users']) await knex(table).del();",
            knex="^3",
        )
        self.assert_restart_can_be_undone()

    def test_table_that_kysely_empties_can_be_restored(self) -> None:
        self.start_with(
            "const { Kysely, PostgresDialect } = require('kysely');"
            "const pool = new (require('pg').Pool)({ connectionString: process.env.DATABASE_URL });"
            "const db = new Kysely({ dialect: new PostgresDialect({ pool }) });"
            "await db.deleteFrom('users').execute();",
            kysely="^0.27",
        )
        self.assert_restart_can_be_undone()

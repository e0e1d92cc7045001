"""An update is tried on a temporary clone, and production is untouched."""

from __future__ import annotations

from tests.integration.clones.support import FILES, ShopCase


class RehearsalTests(ShopCase):
    def setUp(self) -> None:
        super().setUp()
        self.open_shop()

    def assert_untouched(self, *users: str) -> None:
        self.assertEqual(self.shop.users(), [*users])
        self.assertEqual(self.shop.do("sql", "TABLE migrations"), "1.sql")
        self.assertEqual(self.leftovers("rehearsal"), [])

    def test_report_names_the_losses_and_the_broken_old_release(self) -> None:
        self.shop.users("bob")
        self.set("healthPath", "/health")
        migration = "DELETE FROM users WHERE name = 'bob'; ALTER TABLE users RENAME name TO title"
        self.commit({"migrations/2.sql": migration, "home.txt": "SELECT title FROM users"})
        report = " ".join(self.ood("update", self.name, "--rehearse").split())
        self.assertRegex(report, r"migration: \d+\.\d s")
        self.assertIn("columns dropped: users.name rows deleted: users (from 2 to 1)", report)
        self.assertIn(f"{self.name}/ returns 200, {self.name}/health returns 200", report)
        self.assertIn("old release on the new schema: FAILS", report)
        self.assert_untouched("ada", "bob")

    def test_setting_stops_a_migration_that_fails_on_real_rows(self) -> None:
        self.set("rehearse", "on")
        add = "ALTER TABLE users ADD mail text NOT NULL"
        self.commit({"migrations/2.sql": "CREATE TABLE orders ()", "migrations/3.sql": add})
        self.assertRegex(self.refused("update", self.name), "rehearsal failed.*null values")
        self.assert_untouched("ada")
        self.commit({"migrations/3.sql": f"{add} DEFAULT 'none'"})
        self.assertIn("old release on the new schema: works", self.ood("update", self.name))
        self.assertEqual(self.shop.do("sql", "SELECT mail FROM users"), "none")

    def test_home_page_that_fails_after_the_migration_fails_the_rehearsal(self) -> None:
        self.commit({"migrations/2.sql": "DROP TABLE users"})
        self.assertIn("returned 500", self.refused("update", self.name, "--rehearse"))
        self.assert_untouched("ada")

    def hard_code_url(self, migrator: str = "{}") -> None:
        url = repr(self.shop.do("env", "DATABASE_URL"))
        code = FILES["migrate.js"].replace("process.env.DATABASE_URL", url)
        drop = "ALTER TABLE users DROP name"
        self.commit({"migrate.js": migrator.format(code), "migrations/2.sql": drop})

    def test_migration_with_productions_login_is_refused_and_explained(self) -> None:
        self.hard_code_url()
        said = self.refused("update", self.name, "--rehearse")
        self.assertIn("a clone is refused production's databases", said)
        self.assert_untouched("ada")

    def test_app_that_never_uses_the_clones_database_proves_nothing(self) -> None:
        self.hard_code_url("process.stderr.write = () => true; try {{ {} }} catch {{}}")
        server = "require('http').createServer((_, out) => out.end()).listen(process.env.PORT)"
        self.commit({"server.js": server})
        self.set("rehearse", "on")
        for options in (["--rehearse"], []):
            said = self.refused("update", self.name, *options)
            self.assertIn("proved nothing", said)
            self.assertNotRegex(said, "works|dropped: none")
        self.assertIn("--unset rehearse", said)
        self.assert_untouched("ada")

    def test_report_lists_what_never_ran(self) -> None:
        self.ood("worker", "add", self.name, "mailer", "--", "sleep", "1000")
        self.ood("cron", "add", self.name, "@daily", "--name", "digest", "--", "true")
        self.commit({"migrate.js": ""})
        report = self.ood("update", self.name, "--rehearse")
        for subject in ("background worker mailer", "cron job digest", "the migration"):
            self.assertIn(f"not checked: {subject}", report)

"""Commands and the list of problems agree on whether a site can use its database."""

from __future__ import annotations

from ood.problems.speed import SPEED
from tests.integration.test_tables import CREATE, HOST, SiteCase, plain_site
from tests.support.http import get
from tests.support.ood import wait_until

RENAME = "ALTER TABLE users RENAME name TO nick"


class ReadinessTests(SiteCase):
    environment = {**SiteCase.environment, SPEED: "20"}

    def unready(self) -> list[str]:
        return [
            line for line in self.service.run("problems").stdout.splitlines() if "ready" in line
        ]

    def is_well(self) -> bool:
        return self.service.run("status", HOST).returncode == 0

    def test_missing_database_is_a_problem_until_it_is_added(self) -> None:
        self.init(plain_site(**{"db:setup": CREATE}))
        self.assertNotIn("online", self.ood("start", HOST, status=3))
        self.assertIn("is not ready: it needs PostgreSQL", self.ood("status", status=3))
        self.service.stop()
        self.service.start()
        self.assertIn("is not ready: it needs PostgreSQL", self.ood("problems", status=3))
        self.ood("database", "add", HOST, "postgres")
        self.ood("status", HOST)

    def test_one_failed_sign_up_is_a_problem_that_only_the_repair_ends(self) -> None:
        self.init(plain_site(**{"db:setup": CREATE}), "--database", "postgres")
        self.ood("start", HOST)
        self.users("ada")
        self.ood("run", HOST, "--", "psql", "-Xc", RENAME)
        self.assertEqual(get(self.service.http_port, HOST, "/users/bob").status, 500)
        wait_until(self.unready, "the problem")
        self.assertIn("lacks a column: name", self.ood("restart", HOST, status=3))
        self.ood("run", HOST, "--", "psql", "-Xc", "ALTER TABLE users RENAME nick TO name")
        wait_until(self.is_well, "its end")

    def test_column_that_a_visitor_has_made_up_leaves_the_site_ready(self) -> None:
        self.init(plain_site(**{"db:setup": CREATE}), "--database", "postgres")
        self.ood("start", HOST)
        self.assertEqual(get(self.service.http_port, HOST, "/users/'||zebra||'").status, 500)
        wait_until(lambda: "lacks a column: zebra" in self.ood("why", HOST), "the error")
        self.ood("start", HOST)

    def test_rollback_names_the_migration_that_stays_and_the_way_to_the_old_tables(self) -> None:
        files = plain_site(migrate="psql -Xf $(ls migrations/* | tail -1)")
        first = {"migrations/1.sql": "CREATE TABLE users (name text)"}
        self.init(files | first, "--database", "postgres")
        self.ood("start", HOST)
        self.users("ada")
        code = files["server.js"].replace("users (name)", "users (nick)")
        self.write({"migrations/2.sql": RENAME, "server.js": code})
        self.update()
        output = self.ood("rollback", HOST)
        self.assertIn("later migrations: migrations/2.sql.", output)
        self.assertIn("writes to the column users.name", output)
        self.follow(output.replace("--data", "--data --yes"), "of that time, too")
        self.assertEqual(self.users(), ["ada"])

    def test_site_is_not_ready_while_its_api_lacks_a_database(self) -> None:
        api = plain_site(**{"db:setup": CREATE})
        api["package.json"]["dependencies"]["express"] = "file:vendor/pg"
        pages = {
            "package.json": {
                "scripts": {"build": "true", "start": "node server.js"},
                "dependencies": {"nuxt": "file:vendor/nuxt"},
            },
            "vendor/nuxt/package.json": {"name": "nuxt", "version": "3.0.0"},
            "server.js": "require('http').createServer((_, to) => to.end()).listen(3000)",
        }
        output = self.init(
            {f"backend/{path}": text for path, text in api.items()}
            | {f"frontend/{path}": text for path, text in pages.items()}
        )
        cause = f"not ready: its part {HOST.replace('.', '-')}-api: it needs PostgreSQL"
        self.assertIn(cause, output)
        self.assertIn(cause, self.ood("start", HOST, status=3))
        self.assertIn(cause, self.update(status=3))
        self.assertIn(cause, self.ood("why", HOST))
        self.assertFalse(self.is_well())
        self.follow(output, "Next")
        self.assertEqual(get(self.service.http_port, HOST, "/api/users/ada").json(), ["ada"])
        self.assertTrue(self.is_well())

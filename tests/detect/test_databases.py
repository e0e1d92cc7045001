"""Which databases a site needs, and which variables configure them."""

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.orms.tools import new_migrations
from ood.detect.schema.migrations import schema_step, start_migrates
from tests.detect.support import Tree, package


class MigrationTests(SynchronousTestCase):
    def test_migration_command_is_chosen(self):
        """The tool's production command or a script migrates."""
        scripts = {"migrate": "prisma migrate dev", "db:migrate": "sequelize-cli db:migrate"}
        prisma = {"prisma/migrations/1/migration.sql": ""}
        knex = {"knexfile.js": "", "migrations/1_a.js": ""}
        kysely, steps = ["kysely", "kysely-ctl"], {"migrations/1_a.js": ""}
        for expected, used, files, named in (
            ("prisma migrate deploy", ["prisma"], prisma, scripts),
            ("npm run db:migrate", ["knex"], knex, scripts),
            ("knex migrate:latest", ["knex"], knex, {}),
            ("knex migrate:latest", ["knex"], knex, {"migrate": "knex migrate:up"}),
            ("kysely migrate:latest", kysely, steps, {"db:migrate:up": "kysely migrate:up"}),
            ("npm run migrate-latest", [], {}, {"migrate-up": "m up", "migrate-latest": "m all"}),
            ("", ["knex"], {}, {}),
            ("prisma db push", ["prisma"], {}, {}),
        ):
            tree = Tree({"package.json": package(*used, scripts=named), **files})
            step = schema_step(Project(tree))
            self.assertEqual(step.command if step else "", expected)

    def test_new_migrations_are_found_unless_the_server_applies_them(self):
        old = {"package.json": package("sequelize"), "migrations/1.js": "", "app.js": "db.sync()"}
        new = {**old, "migrations/2.js": "// a migration"}
        current = Project(Tree(old))
        self.assertEqual(new_migrations(Project(Tree(new)), current), ["migrations/2.js"])
        plain = {**old, "sql/005_name.sql": "ALTER", "sql/006_seed.sql": "INSERT"}
        self.assertEqual(new_migrations(Project(Tree(plain)), current), ["sql/005_name.sql"])
        own = {**new, "app.js": "await umzug.up(); app.listen(1)"}
        self.assertEqual(new_migrations(Project(Tree(own)), current), [])

    def test_start_script_migrates_only_if_it_is_run(self):
        scripts = {"prestart": "knex migrate:latest", "start": "node .", "prod": "cd a; node ."}
        files = {"knexfile.js": "", "a.sh": "# migrate first\nnode .", "b.sh": "exec npm start"}
        files["migrations/1_a.js"] = ""
        site = Project(Tree({"package.json": package("knex", scripts=scripts), **files}))
        for start in (("npm", "start"), ("sh", "b.sh")):
            self.assertTrue(start_migrates(site, *start), start)
        for start in (("node", "index.js"), ("npm", "prod"), ("sh", "a.sh")):
            self.assertFalse(start_migrates(site, *start), start)
        self.assertEqual(schema_step(site).command, "knex migrate:latest")

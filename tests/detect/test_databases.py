"""Which databases a site needs, and which variables configure them."""

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.databases.needs import Needs, SiteDatabases
from ood.detect.orms.tools import new_migrations
from ood.detect.schema.migrations import schema_step, start_migrates
from tests.detect.support import Tree, package

PRISMA = """
generator client { provider = "prisma-client-js" }
datasource db {
  provider  = "postgresql"
  url       = env("MAIN_URL")
  directUrl = env("STRAIGHT")
}
"""


def site(*dependencies, **files):
    """Return a site's databases; a dot in a file's name is written as two underscores."""
    named = {name.replace("__", "."): text for name, text in files.items()}
    return SiteDatabases(Project(Tree({"package.json": package(*dependencies), **named})))


class DatabaseDetectionTests(SynchronousTestCase):
    def needs(self, found, *engines, known=(), **others):
        self.assertEqual(found.needs(known), Needs(engines, **others))

    def test_driver_dependency_implies_a_database(self):
        """A driver dependency implies a database, unless the site can run without a server."""
        self.needs(site("pg"), "postgres")
        self.needs(site("mysql2", "ioredis"), "mariadb", "redis")
        self.needs(site("pg", "mysql2"), "postgres")
        self.needs(site("pg", "better-sqlite3"))
        self.needs(site("express"))
        self.needs(site("mongoose"), "mongodb")
        self.needs(site("mongoose", app__js="connect('mongodb://localhost/x')"), usual_mongodb=True)
        self.needs(site("mongodb", "nedb"))
        self.needs(site("mongoose", "mysql2"), "mariadb")
        self.needs(site("pg", "@louislam/sqlite3"))
        self.needs(site("pg", "mysql2", "mongodb", "redis"))  # supports any
        self.needs(site("pg", "redis", app__js="if (process.env.REDIS_URL) connect()"), "postgres")
        self.needs(site("redis", app__js="redis.createClient()"), usual_redis=True)
        self.needs(site("redis", app__js="redis.createClient(); f(REDIS_URL)"), "redis")
        example = {"config__sample__yml": "db:\n  type: postgres\n  host: localhost\n"}
        self.needs(site("pg", "mysql2", "sqlite3", **example), "postgres")
        compose = {"docker-compose__yml": "services:\n  db:\n    image: docker.io/mysql:8\n"}
        self.needs(site("pg", "mysql2", "sqlite3", **compose), "mariadb")
        self.needs(site("@prisma/client", schema__prisma=PRISMA), "postgres")
        sqlite = site("@prisma/client", schema__prisma=PRISMA.replace("postgresql", "sqlite"))
        self.needs(sqlite)
        self.assertEqual(sqlite.variable_of_file(), "MAIN_URL")

    def test_second_database_does_not_take_over_a_variable(self):
        found = site(app__js="connect(process.env.DATABASE_URL)")
        for engine in ("mariadb", "postgres"):
            present = {"DATABASE_URL": f"{{{engine}.url}}"}
            variables = found.variables_of(("mariadb", "postgres"), present)
            self.assertEqual(variables["DATABASE_URL"], present["DATABASE_URL"])

    def test_typeorm_settings_choose_among_several_drivers(self):
        """TypeORM's settings choose among several drivers."""
        several = ("typeorm", "pg", "mysql2", "better-sqlite3")
        self.needs(site(*several))
        self.needs(site(*several, ormconfig__json='{"type": "mysql"}'), "mariadb")
        for name, engines in (("postgres", ["postgres"]), ("better-sqlite3", [])):
            code = f"import {{ DataSource }} from 'typeorm'; new DataSource({{ type: '{name}' }})"
            self.needs(site(*several, source__ts=code), *engines)

    def test_env_file_without_a_real_address_is_no_database(self):
        for line in ("DATABASE_URL=", "# DATABASE_URL=a", "DATABASE_URL='pg://<user>@b/your_db'"):
            self.needs(site("pg", __env=f"{line}\nTITLE=a"), "postgres")

    def test_address_in_any_env_file_is_a_database(self):
        self.needs(site("pg", __env__local="DATABASE_URL=postgres://me@db.example/a"))

    def test_mongodb_of_the_developers_machine_counts_only_if_it_runs_here(self):
        for files in (
            {"__env": "MONGO_URI=mongodb://localhost:27017/a", "app__js": "env.MONGO_URI"},
            {"app__js": "connect('mongodb://127.0.0.1/a')"},
        ):
            found = site("mongoose", **files)
            self.assertEqual(found.local_logins()["mongodb"].port, 27017)
            self.assertEqual(found.needs(()).engines, ())
            self.assertEqual(found.needs((), ["mongodb"]), Needs(("mongodb",)))

    def test_login_for_localhost_in_the_env_file_is_found(self):
        code = "const { DB_HOST, DB_PORT, DB_USER, DB_PASS, DB_NAME, DATABASE_URL } = process.env"
        for lines, wanted in (
            ("DATABASE_URL=postgres://me:p%40@localhost/a?schema=b", (5432, "me", "p@", "a")),
            ("DB_HOST=localhost DB_PORT=5 DB_USER=root DB_NAME=a", (5, "root", "", "a")),
            ("H=127.0.0.1 DATABASE_URL=pg://me:p@${H}:5/a", (5, "me", "p", "a")),
            ("DB_HOST=localhost DB_USER=--help DB_NAME=a", (5432, "", "", "")),
            ("DB_HOST=localhost DATABASE_URL=postgres://me@db.example/a", None),
            ("DATABASE_URL=postgres://me@localhost/a?host=/run/postgresql", None),
        ):
            found = site("pg", __env=lines.replace(" ", "\n"), app__js=code)
            login = found.local_logins().get("postgres")
            parts = login and (login.port, login.user, login.password, login.database)
            self.assertEqual(parts, wanted, lines)
            self.assertEqual(bool(found.needs((), ["postgres"]).engines), bool(wanted), lines)

    def test_no_database_is_needed_if_its_variable_is_set(self):
        self.needs(site("pg"), known=("DATABASE_URL",))
        self.needs(site("pg"), "postgres", known=("REDIS_URL", "DB_PASSWORD"))
        self.needs(site("pg", __env="SHOP_DB_HOST=db\n", app__js="process.env.SHOP_DB_HOST"))
        self.needs(site("@prisma/client", schema__prisma=PRISMA), known=("MAIN_URL",))

    def test_variables_are_named_as_in_code_and_example_files(self):
        """Database variables are named as in the site's code and example files."""
        self.assertEqual(site("mysql2").variables("mariadb"), {"DATABASE_URL": "{mariadb.url}"})
        self.assertEqual(site("redis").variables("redis"), {"REDIS_URL": "{redis.url}"})
        code = """
            const { DB_HOST, DB_USER: user } = process.env
            connect(config.get('SHOP_DB_PASS'), process.env['DB_NAME'], DB_TYPE, REDIS_HOST)
            test(TEST_DB_HOST, MYSQL_HOST, DB_PORT, SMTP_HOST)
        """
        found = site("pg", src__js=code).variables("postgres")
        own = {name: value for name, value in found.items() if not name.startswith("PG")}
        self.assertEqual(
            own,
            {
                "DB_HOST": "{postgres.host}",
                "DB_USER": "{postgres.user}",
                "SHOP_DB_PASS": "{postgres.password}",
                "DB_NAME": "{postgres.database}",
                "DB_PORT": "{postgres.port}",
                "DB_TYPE": "postgres",
            },
        )
        self.assertEqual(found["PGHOST"], "{postgres.host}")
        prisma = site("@prisma/client", schema__prisma=PRISMA).variables("postgres")
        self.assertEqual(prisma["MAIN_URL"], prisma["STRAIGHT"])
        self.assertNotIn("DATABASE_URL", prisma)
        self.assertEqual(site(src__js=code).variables("redis"), {"REDIS_HOST": "{redis.host}"})

    def test_mongodb_url_variable_is_found(self):
        found = site("mongoose", app__js="f(process.env['MY_MONGO_URI'])").variables("mongodb")
        self.assertEqual(found, {"MY_MONGO_URI": "{mongodb.url}"})

    def test_huge_sources_do_not_stall_the_service(self):
        """Huge sources don't stall the service. With a slow regex this test takes hours."""
        texts = {
            "a__js": "A" * 500_000 + "b",
            "b__js": "\n" * 500_000,
            "compose__yml": "\n" * 500_000,
        }
        found = site("pg", __env__example="A=1", **texts)
        self.needs(found, "postgres")
        self.assertEqual(found.example_values().adopted, {})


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

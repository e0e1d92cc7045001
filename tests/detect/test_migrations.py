"""The choice of the step that creates a project's tables."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.orms.migrationfiles import count_migrations
from ood.detect.schema.dev_dependencies import needs_dev_dependencies
from ood.detect.schema.facts import ADAPTS, SETS_UP, SchemaStep
from ood.model.data.tables import has_own_tables
from tests.detect.schemas import schema_of
from tests.detect.support import Tree, package
from tests.integration.databases import orms


def step_of(files: Mapping[str, Any], **scripts: str) -> SchemaStep | None:
    own = files["package.json"]
    changed = {**own, "scripts": {**own.get("scripts", {}), **scripts}}
    return schema_of({**files, "package.json": changed}).step_for("postgres")


def chosen(files: Mapping[str, Any], **scripts: str) -> str:
    step = step_of(files, **scripts)
    return "" if step is None else step.title or step.command


class OwnTablesTests(SynchronousTestCase):
    def test_tables_that_packages_create_for_themselves_do_not_count(self) -> None:
        self.assertFalse(has_own_tables(["sessions", "Sessions", "session", "knex_migrations"]))
        self.assertTrue(has_own_tables(["sessions", "training_sessions"]))


class ChoiceTests(SynchronousTestCase):
    def test_knexfile_in_typescript_is_loaded_in_the_projects_way(self) -> None:
        files = {
            "package.json": package("knex", dev=["tsx"]),
            "knexfile.ts": "",
            "migrations/1.ts": "",
        }
        self.assertEqual(chosen(files), "tsx node_modules/knex/bin/cli.js migrate:latest")
        own = "node --import tsx ./node_modules/knex/bin/cli.js"
        self.assertEqual(chosen(files, knex=own), "npm run knex -- migrate:latest")

    def test_tool_without_usable_settings_gives_way_to_the_projects_script(self) -> None:
        kysely = {
            "package.json": package("kysely", "kysely-ctl", dev=["ts-node"]),
            "src/db/up.ts": "migrator.migrateToLatest()",
        }
        drizzle = {
            "package.json": package("drizzle-orm", dev=["drizzle-kit"]),
            "drizzle.config.ts": "export default {\n  out: './drizzle/migrations',\n}",
            "drizzle/meta/_journal.json": "{}",
            "src/db/up.ts": "import { migrate } from 'drizzle-orm/node-postgres/migrator'",
        }
        for files in (kysely, drizzle):
            found = chosen(files, **{"migration:up": "ts-node src/db/up"})
            self.assertEqual(found, "npm run migration:up")
        self.assertEqual(chosen(kysely), "ts-node src/db/up.ts")
        in_place = {**drizzle, "drizzle/migrations/meta/_journal.json": "{}"}
        self.assertEqual(chosen(in_place), "drizzle-kit migrate")

    def test_compiled_models_are_synced_if_nothing_else_creates_tables(self) -> None:
        files = {
            "package.json": package("sequelize"),
            "src/user.ts": "import { Model } from 'sequelize'\nUser.init({})",
            "src/index.ts": "import './user'; app.listen(1)",
            "dist/user.js": "",
        }
        self.assertTrue(step_of(files).command.endswith(" ./dist/user.js"))
        self.assertEqual(chosen({**files, "db.sql": "CREATE TABLE a (b int)"}), "db.sql")

    def test_files_of_one_migration_count_once_and_helpers_not_at_all(self) -> None:
        paths = ("m/01-a.js", "m/sqls/01-a-down.sql", "m/02_b/migration.sql", "m/Migration03.ts")
        self.assertEqual(count_migrations((*paths, "m/index.js", "m/seeds/04.js")), 3)

    def test_typeorm_is_run_with_the_ts_node_that_ts_node_dev_brings(self) -> None:
        files = {**orms.ORMS["typeorm"], "package.json": package("typeorm", dev=["ts-node-dev"])}
        self.assertRegex(chosen(files), "^ts-node .* migration:run$")

    def test_sequelize_cli_is_fetched_for_a_script_that_lacks_it(self) -> None:
        found = chosen(orms.ORMS["sequelize-mariadb"], **{"db:migrate": "sequelize db:migrate"})
        self.assertIn("npx sequelize-cli@6 db:migrate", found)

    def test_each_orm_migrates_if_it_has_migrations_and_pushes_otherwise(self) -> None:
        typeorm = "ts-node node_modules/typeorm/cli.js -d src/data-source.ts"
        self.assertEqual(
            {name: chosen(files) for name, files in orms.ORMS.items()},
            {
                "drizzle-push": "drizzle-kit push",
                "drizzle": "npm run db:migrate",
                "prisma-push": "prisma db push",
                "prisma": "prisma migrate deploy",
                "knex": "knex migrate:latest --knexfile db/knexfile.js",
                "sequelize-models-mariadb": "the models of sequelize",
                "sequelize-mariadb": "npx sequelize-cli@6 db:migrate"
                " --config config/config.json --migrations-path migrations",
                "typeorm-entities": "the models of typeorm",
                "typeorm-sync": f"{typeorm} schema:sync",
                "typeorm": f"{typeorm} migration:run",
                "mikro-orm-push": "mikro-orm schema:update --run --safe",
                "mikro-orm": "mikro-orm migration:up",
                "mikro-orm-modules": "env MIKRO_ORM_CLI_USE_TS_NODE=false"
                " MIKRO_ORM_CLI_PREFER_TS=false mikro-orm migration:up",
                "kysely": "node migrator.js",
                "kysely-ctl": "kysely migrate:latest",
                "sql-file-mariadb": "shop.sql",
            },
        )

    def test_migrations_are_known_by_their_content_in_any_directory(self) -> None:
        code = "module.exports = { async up(query) { await query.addColumn('Users', 'name') } }"
        files = {**orms.ORMS["sequelize-models-mariadb"], ".sequelizerc": "{}"}
        script = {"db:migrate": "npx sequelize-cli db:migrate"}
        for path, wanted in (
            ("db/migrate/20240202-name.js", "npm run db:migrate"),
            ("db/seeders/20240202-name.js", "the models of sequelize"),
            ("db/helpers.js", "the models of sequelize"),
        ):
            self.assertEqual(chosen({**files, path: code}, **script), wanted)
        kysely = {"package.json": package("kysely", "kysely-ctl"), "changes/001_users.ts": code}
        self.assertEqual(chosen(kysely), "kysely migrate:latest")

    def test_script_with_the_developers_settings_gives_way_to_the_tool(self) -> None:
        script = "knex migrate:latest --env development"
        self.assertEqual(chosen(orms.ORMS["knex"], migrate=script), chosen(orms.ORMS["knex"]))
        own = {"package.json": package("pg")}
        self.assertEqual(chosen(own, migrate="NODE_ENV=development node a.js"), "npm run migrate")

    def test_script_is_found_by_what_it_runs(self) -> None:
        scripts = {
            "orm": "typeorm-ts-node-commonjs -d src/data-source.ts",
            "migrations:fresh": "npm run orm schema:drop && npm run orm migration:run",
            "migrations:test": "NODE_ENV=test npm run orm migration:run",
            "typeorm:run-migrations": "npm run orm -- migration:run",
        }
        self.assertEqual(chosen(orms.ORMS["typeorm"], **scripts), "npm run typeorm:run-migrations")

    def test_migrator_that_can_undo_gets_the_argument_to_go_forward(self) -> None:
        for code, argument in (
            ("process.argv[2] === 'up' ? m.migrateToLatest() : m.migrateDown()", " up"),
            ("process.argv[2] === 'up' ? m.migrateUp() : m.migrateToLatest()", ""),
            ("process.argv[2] === 'latest' ? m.migrateToLatest() : m.migrateDown()", " latest"),
        ):
            files = {**orms.ORMS["kysely"], "migrator.js": code}
            self.assertEqual(chosen(files), f"node migrator.js{argument}")

    def test_own_migrator_without_migrations_gives_way_to_a_push(self) -> None:
        files = {**orms.DRIZZLE, "db/up.ts": "import 'drizzle-orm/node-postgres/migrator'"}
        self.assertEqual(chosen(files, **{"db:migrate": "tsx db/up.ts"}), "drizzle-kit push")

    def test_script_that_forces_a_push_gives_way_to_one_that_keeps_data(self) -> None:
        for name, script, safe in (
            ("drizzle-push", "drizzle-kit push --force", "drizzle-kit push"),
            ("prisma-push", "prisma db push --accept-data-loss", "prisma db push"),
        ):
            for key in ("db:migrate", "migrate:up"):
                self.assertEqual(chosen(orms.ORMS[name], **{key: script}), safe)

    def test_migration_that_drops_its_tables_first_may_drop_data(self) -> None:
        anew = 'DROP TABLE IF EXISTS posts, "users" CASCADE;\nCREATE TABLE public."users" (id int);'
        for code, wanted in (
            (f"query(`{anew}`)", False),
            ("query(read(join(__dirname, 'schema.sql')))", False),
            ("sequelize.sync({ force: true })", False),
            ("schema.dropTableIfExists('users'); schema.createTable('users')", False),
            ("schema.createTable('users'); schema.dropTable('users')", True),
            (
                "s.createTable(name); s.dropTable(name); s.createTable(next)",
                True,
            ),
            ("all.map(t => q(`DROP TABLE ${t}`)); q('CREATE TABLE users ()')", False),
            ("all.map(t => q('DROP TABLE ' + t)); q('CREATE TABLE users ()')", False),
            ("q('DROP TABLE old'); q('CREATE TABLE users ()')", True),
            ("sequelize.drop(); sequelize.sync()", False),
            ("// sequelize.sync({ force: true })", True),
            ("up('CREATE TABLE users (id int);'); down('DROP TABLE users;')", True),
            (f"once(`{anew}`); query('INSERT INTO schema_version VALUES (1)')", True),
        ):
            files = {"package.json": package("pg"), "up.js": code, "db/schema.sql": anew}
            for name in ("migrate", "migrate:up"):
                self.assertIs(step_of(files, **{name: "node up.js"}).is_repeatable, wanted, code)

    def test_migration_that_empties_tables_may_drop_data(self) -> None:
        journal = "query('INSERT INTO migrations VALUES (1)'); query('DELETE FROM locks')"
        for seed, wanted in (
            ("query('DELETE FROM users')", False),
            ("query(`TRUNCATE ${table} CASCADE`)", False),
            ("knex('users').del()", False),
            ("prisma.user.deleteMany({})", False),
            ("User.destroy({ where: {} })", False),
            ("query('DELETE FROM \"users\"\\n WHERE demo')", True),
            ("query('INSERT INTO roles VALUES (1) ON CONFLICT DO NOTHING')", True),
        ):
            files = {"package.json": package("pg"), "up.js": journal, "seed.js": seed}
            self.assertIs(
                step_of(files, migrate="node up.js && node seed.js").is_repeatable, wanted, seed
            )
        scripts = {"migrate": "npm run clean && node up.js", "clean": "knex migrate:rollback --all"}
        self.assertIs(step_of(files, **scripts).is_repeatable, False)

    def test_seed_of_a_migration_script_is_not_repeated(self) -> None:
        files = {"package.json": package("pg"), "up.js": "", "seed.js": "q('INSERT INTO users')"}
        parts = {"up": "node up.js 'a;b'", "fill": "node seed.js"}
        for scripts in (
            {"migrate": "npm run up && npm run fill"},
            {"migrate": "run-s up fill"},
            {"migrate": "npm run up", "postmigrate": "knex seed:run"},
        ):
            step = step_of(files, **parts, **scripts)
            self.assertEqual(
                shlex.split(step.unseeded), ["sh", "-c", "node up.js 'a;b' && true"], scripts
            )
            self.assertIs(step.is_repeatable, True)
        self.assertEqual(step_of(files, migrate="node up.js").unseeded, "")
        files["up.js"] = "require('./seed')"
        self.assertIs(step_of(files, migrate="node up.js").is_repeatable, False)

    def test_migration_is_followed_into_modules_and_directories(self) -> None:
        anew = "DROP TABLE IF EXISTS users; CREATE TABLE users (id int);"
        each = "for (const file of readdirSync(join(__dirname, 'steps'))) query(read(file));"
        files = {"package.json": package("pg"), "db/steps/1.sql": anew, "tables.js": f"q('{anew}')"}
        for script, code, wanted in (
            ("node up.js", "require('./tables')", False),
            ("node up.js", each, False),
            ("cat db/steps/*.sql | psql", "", False),
            ("node up.js", f"{each} query('INSERT INTO applied VALUES ($1)')", True),
            ("node up.js", each.replace("steps", "changes"), True),
            ("node up.js", "require('./tables').runMigrations()", True),
            ("node up.js", "source.dropDatabase(); source.runMigrations()", False),
        ):
            self.assertIs(
                step_of({**files, "up.js": code}, migrate=script).is_repeatable, wanted, code
            )

    def test_mikro_orm_is_not_trusted_with_the_column_types_of_a_server(self) -> None:
        files = orms.ORMS["mikro-orm-push"]
        self.assertIs(step_of(files).kind, SETS_UP)
        sqlite = package("@mikro-orm/cli", "@mikro-orm/sqlite")
        self.assertIs(step_of({**files, "package.json": sqlite}).kind, ADAPTS)

    def test_mikro_orm_loads_the_build_of_typescript_modules(self) -> None:
        files = {**orms.MIKRO_ORM_MODULES, "dist/mikro-orm.config.js": "export default {}"}
        self.assertRegex(chosen(files), "^env MIKRO_ORM_CLI_USE_TS_NODE=false .* migration:up$")

    def test_script_that_seeds_is_not_a_setup(self) -> None:
        files = {"package.json": package("pg")}
        self.assertEqual(chosen(files, **{"db:init": "node init.js"}), "npm run db:init")
        for scripts in (
            {"db:init": "node init.js && npm run fill", "fill": "node seed.js"},
            {"db:init": "node init.js", "postdb:init": "node seed.js"},
        ):
            self.assertEqual(chosen(files, **scripts), "")

    def test_migration_whose_file_runs_the_seeds_gives_way_to_the_tool(self) -> None:
        code = "knex.migrate.latest().then(() => knex.seed.run())"
        files = {**orms.ORMS["knex"], "migrate.js": code}
        self.assertIn("knex migrate:latest", chosen(files, migrate="node migrate.js"))

    def test_package_of_the_workspace_has_the_schema(self) -> None:
        found = schema_of(
            {
                "package.json": {"workspaces": ["apps/*", "packages/*"]},
                "apps/web/package.json": package("@shop/db", name="web"),
                "packages/db/package.json": package("prisma", name="@shop/db"),
                "packages/db/prisma/migrations/1/migration.sql": "",
            },
            "apps/web",
        )
        step = found.steps[0]
        self.assertEqual((step.directory, step.command), ("packages/db", "prisma migrate deploy"))

    def test_server_in_a_subdirectory_gets_the_schema_beside_it(self) -> None:
        table = "CREATE TABLE users (id int);"
        files = {"server/package.json": package("pg"), "server/app.js": "q('INSERT INTO users')"}
        files |= {"other/package.json": {}, "other/schema.sql": table}
        self.assertIsNone(schema_of(files, "server").step_for("postgres"))
        server = schema_of({**files, "db/schema.sql": table}, "server")
        self.assertEqual(server.step_for("postgres").title, "db/schema.sql")

    def test_setup_with_the_developers_user_gives_way_to_its_sql(self) -> None:
        files = {"package.json": package("pg"), "db/schema.sql": "CREATE TABLE users (id int);"}
        for script, wanted in (
            ("psql -U postgres -d shop -f db/schema.sql", "db/schema.sql"),
            ("mysql -uroot -p < db/schema.sql", "db/schema.sql"),
            ("psql -U $DB_USER -f db/schema.sql", "npm run db:setup"),
        ):
            self.assertEqual(chosen(files, **{"db:setup": script}), wanted)

    def test_builds_that_may_change_the_database_are_told_from_others(self) -> None:
        files = {
            "build.sh": "npm run db",
            "scripts/prepare.ts": "import '../db'",
            "db.ts": "import pg from 'pg'",
            "bundle.js": "require('esbuild')",
        }
        for build, wanted in (
            ("prisma generate && prisma migrate deploy && next build", True),
            ("npm run db && next build", True),
            ("./build.sh", True),
            ("tsx scripts/prepare && next build", True),
            ("prisma generate && next build", False),
            ("esbuild db.ts --platform=node --bundle && node bundle.js", False),
        ):
            own = {"scripts": {"build": build, "db": "drizzle-kit push"}}
            found = schema_of({**files, "package.json": own})
            self.assertEqual(found.build_migrates, wanted, build)

    def test_with_a_database_only_known_commands_are_harmless(self) -> None:
        for build, packages, wanted in (
            ("turbo run build", ["pg"], True),
            ("make && next build", ["drizzle-orm"], True),
            ("run-s build:*", ["mongoose"], True),
            ("turbo run build", ["react"], False),
            (
                "rimraf dist && NODE_ENV=production npx tsc -p . 2>&1; cp -r views dist",
                ["pg"],
                False,
            ),
            ("prisma generate && next build", ["@prisma/client"], False),
        ):
            found = schema_of({"package.json": package(*packages, scripts={"build": build})})
            self.assertEqual(found.build_migrates, wanted, build)

    def test_build_of_a_workspace_migrates_if_that_of_a_package_does(self) -> None:
        root = {"workspaces": ["apps/*"], "scripts": {"build": "turbo build"}}
        web = {"scripts": {"build": "payload migrate && next build"}}
        found = schema_of(
            {"package.json": root, "apps/web/package.json": web}, members=("apps/web",)
        )
        self.assertTrue(found.build_migrates)

    def test_seed_is_a_script_or_prisma_s(self) -> None:
        for values, wanted in (
            ({"scripts": {"seed:undo": "x", "db:seed": "x"}}, "npm run db:seed"),
            ({"prisma": {"seed": "tsx seed.ts"}}, "npx prisma db seed"),
            ({"scripts": {"seed:make": "x"}}, ""),
        ):
            seed = schema_of({"package.json": package("prisma", **values)}).seed
            self.assertEqual(seed.command if seed else "", wanted)

    def test_development_packages_are_needed_only_if_the_command_uses_one(self) -> None:
        tools = ["sequelize-cli", "@mikro-orm/cli", "tsx", "dotenv", "jest"]
        own = package("knex", dev=tools, scripts={"up": "sequelize db:migrate"})
        files = {"package.json": own, "a.js": "require('dotenv')", "b.js": "require('knex')"}
        project = Project(Tree(files))
        for command in ("npm run up", "mikro-orm migration:up", "node a.js", "knex -f k.ts"):
            self.assertTrue(needs_dev_dependencies(project, command), command)
        for command in ("node b.js", "knex migrate:latest", "echo done"):
            self.assertFalse(needs_dev_dependencies(project, command), command)


class OtherFactsTests(SynchronousTestCase):
    def test_tables_that_only_development_gets_are_lacking(self) -> None:
        for code, is_lacking in (
            ("if (process.env.NODE_ENV !== 'production') {\n db.sync({ alter: true }) }", True),
            ("if (isDev) await migrate();", True),
            ("if (env === 'production') { check() } else { run('CREATE TABLE a (b)') }", True),
            ("if (env === 'production') { migrate() } else { db.sync() }", False),
            ("if (process.env.NODE_ENV !== 'test') { migrate() }", False),
            ("if (isDev) { log() } migrate()", False),
            ("if (!existsSync('installed')) { run('CREATE TABLE a (b)') }", False),
        ):
            found = schema_of({"app.js": f"run('INSERT INTO a'); app.listen(1)\n{code}"})
            self.assertEqual(found.needs_tables, is_lacking, code)

    def test_table_for_sessions_is_created_if_nothing_else_does(self) -> None:
        store = "require('connect-pg-simple')(session)"
        for files, table in (
            ({"app.js": store}, "session"),
            ({"app.js": f"{store}({{ pool, tableName: 'logins', ttl }})"}, "logins"),
            ({"app.js": store, "a.sql": "CREATE TABLE training_sessions (id int)"}, "session"),
            ({"app.js": f"{store}({{ createTableIfMissing: true }})"}, ""),
            ({"app.js": store, "a.sql": 'CREATE TABLE "session" (sid text)'}, ""),
            ({"app.js": "session()"}, ""),
        ):
            step = schema_of(files).sessions
            self.assertEqual(step.sql.split('"')[1] if step else "", table, files)

    def test_better_auth_without_an_orm_needs_its_own_tables(self) -> None:
        for database, place in (("new Pool()", "auth.js:1"), ("mongodbAdapter(db)", "")):
            found = schema_of({"auth.js": f"betterAuth({{ database: {database} }})"})
            self.assertEqual(found.auth_tables, place)

    def test_schema_that_an_orm_expects_is_created(self) -> None:
        files = {"package.json": package("knex"), "db.js": "knex({ searchPath: [env.A || 'b'] })"}
        self.assertIn('"b"', schema_of(files).namespaces.sql)

    def test_migration_script_without_a_direction_goes_up(self) -> None:
        for script, suffix in (("node-pg-migrate -m db", " up"), ("node-pg-migrate up", "")):
            self.assertEqual(
                chosen({"package.json": {}}, migrate=script), f"npm run migrate{suffix}"
            )

    def test_inputs_of_a_script_are_its_sources_that_define_tables(self) -> None:
        files = {
            "package.json": package("pg"),
            "src/up.ts": "import './pool'; import './users'; run(read('more.sql'))",
            "src/pool.ts": "new Pool()",
            "src/users.ts": "run('ALTER TABLE users ADD bio text')",
            "more.sql": "",
        }
        inputs = step_of(files, migrate="node dist/up.js").inputs
        self.assertEqual([*inputs], ["its command", "src/up.ts", "src/users.ts", "more.sql"])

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
            self.assertEqual(chosen({"package.json": package(*used), **files}, **named), expected)

    def test_script_that_could_replace_a_sqlite_file_gives_way_to_the_tool(self) -> None:
        files = {
            "package.json": package("knex", "sqlite3"),
            "knexfile.js": "",
            "migrations/1.js": "",
        }
        for first, wanted in (
            ("mkdir -p db", "npm run migrate"),
            ("cp a b", "knex migrate:latest"),
        ):
            self.assertEqual(chosen(files, migrate=f"{first} && knex migrate:latest"), wanted)

    def test_file_that_creates_the_tables_of_sqlite_is_found(self) -> None:
        files = {
            "package.json": package("sqlite3"),
            "app.js": "require('sqlite3'); run('INSERT INTO users VALUES (1)'); app.listen(1)",
            "tools/make.js": "run('CREATE TABLE users (id)')",
        }
        self.assertEqual(schema_of(files).step_for("sqlite").command, "node tools/make.js")
        files["app.js"] += "; require('./tools/make')"
        self.assertIsNone(schema_of(files).step_for("sqlite"))

    def test_file_that_loads_the_definitions_of_tables_is_run(self) -> None:
        files = {"db/migrate.js": "require('./users')", "db/users.js": "q('CREATE TABLE a (b)')"}
        self.assertEqual(chosen({"package.json": {}, **files}), "node db/migrate.js")

    def test_models_are_the_inputs_of_their_sync(self) -> None:
        files = orms.ORMS["sequelize-models-mariadb"] | {"models/post.js": "db.define('Post', {})"}
        self.assertIn("models/post.js", step_of(files).inputs)

"""The choice of the step that creates a project's tables."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.core.scripts import needs_tools
from ood.detect.orms.tools import count_migrations
from ood.detect.schema.buildmigrations import may_migrate
from ood.detect.schema.migrations import (
    Effect,
    SchemaStep,
    find_step,
    has_own_tables,
    schema_step,
    seed_command,
)
from tests.detect.support import Tree, package
from tests.integration import orms


def step_of(files: Mapping[str, Any], **scripts: str) -> SchemaStep | None:
    own = files["package.json"]
    changed = {**own, "scripts": {**own.get("scripts", {}), **scripts}}
    return schema_step(Project(Tree({**files, "package.json": changed})), "postgres")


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
                "mikro-orm-modules": "mikro-orm migration:up",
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
        for code, effect in (
            (f"query(`{anew}`)", Effect.UNKNOWN),
            ("query(read(join(__dirname, 'schema.sql')))", Effect.UNKNOWN),
            ("sequelize.sync({ force: true })", Effect.UNKNOWN),
            ("schema.dropTableIfExists('users'); schema.createTable('users')", Effect.UNKNOWN),
            ("schema.createTable('users'); schema.dropTable('users')", Effect.MIGRATES),
            (
                "s.createTable(name); s.dropTable(name); s.createTable(next)",
                Effect.MIGRATES,
            ),
            ("all.map(t => q(`DROP TABLE ${t}`)); q('CREATE TABLE users ()')", Effect.UNKNOWN),
            ("all.map(t => q('DROP TABLE ' + t)); q('CREATE TABLE users ()')", Effect.UNKNOWN),
            ("q('DROP TABLE old'); q('CREATE TABLE users ()')", Effect.MIGRATES),
            ("sequelize.drop(); sequelize.sync()", Effect.UNKNOWN),
            ("// sequelize.sync({ force: true })", Effect.MIGRATES),
            ("up('CREATE TABLE users (id int);'); down('DROP TABLE users;')", Effect.MIGRATES),
            (f"once(`{anew}`); query('INSERT INTO schema_version VALUES (1)')", Effect.MIGRATES),
        ):
            files = {"package.json": package("pg"), "up.js": code, "db/schema.sql": anew}
            for name in ("migrate", "migrate:up"):
                self.assertIs(step_of(files, **{name: "node up.js"}).effect, effect, code)

    def test_migration_that_empties_tables_may_drop_data(self) -> None:
        journal = "query('INSERT INTO migrations VALUES (1)'); query('DELETE FROM locks')"
        for seed, effect in (
            ("query('DELETE FROM users')", Effect.UNKNOWN),
            ("query(`TRUNCATE ${table} CASCADE`)", Effect.UNKNOWN),
            ("knex('users').del()", Effect.UNKNOWN),
            ("prisma.user.deleteMany({})", Effect.UNKNOWN),
            ("User.destroy({ where: {} })", Effect.UNKNOWN),
            ("query('DELETE FROM \"users\"\n WHERE demo')", Effect.MIGRATES),
            ("query('INSERT INTO roles VALUES (1) ON CONFLICT DO NOTHING')", Effect.MIGRATES),
        ):
            files = {"package.json": package("pg"), "up.js": journal, "seed.js": seed}
            self.assertIs(step_of(files, migrate="node up.js && node seed.js").effect, effect, seed)
        scripts = {"migrate": "npm run clean && node up.js", "clean": "knex migrate:rollback --all"}
        self.assertIs(step_of(files, **scripts).effect, Effect.UNKNOWN)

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
            self.assertIs(step.effect, Effect.MIGRATES)
        self.assertEqual(step_of(files, migrate="node up.js").unseeded, "")
        files["up.js"] = "require('./seed')"
        self.assertIs(step_of(files, migrate="node up.js").effect, Effect.UNKNOWN)
        files["seed.js"] = "q('INSERT INTO users ON CONFLICT DO NOTHING')"
        self.assertIs(step_of(files, migrate="node up.js").effect, Effect.MIGRATES)

    def test_migration_is_followed_into_modules_and_directories(self) -> None:
        anew = "DROP TABLE IF EXISTS users; CREATE TABLE users (id int);"
        each = "for (const file of readdirSync(join(__dirname, 'steps'))) query(read(file));"
        files = {"package.json": package("pg"), "db/steps/1.sql": anew, "tables.js": f"q('{anew}')"}
        for script, code, effect in (
            ("node up.js", "require('./tables')", Effect.UNKNOWN),
            ("node up.js", each, Effect.UNKNOWN),
            ("cat db/steps/*.sql | psql", "", Effect.UNKNOWN),
            ("node up.js", f"{each} query('INSERT INTO applied VALUES ($1)')", Effect.MIGRATES),
            ("node up.js", each.replace("steps", "changes"), Effect.MIGRATES),
            ("node up.js", "require('./tables').runMigrations()", Effect.MIGRATES),
            ("node up.js", "source.dropDatabase(); source.runMigrations()", Effect.UNKNOWN),
        ):
            self.assertIs(step_of({**files, "up.js": code}, migrate=script).effect, effect, code)

    def test_mikro_orm_is_not_trusted_with_the_column_types_of_a_server(self) -> None:
        files = orms.ORMS["mikro-orm-push"]
        self.assertIs(step_of(files).effect, Effect.UNKNOWN)
        sqlite = package("@mikro-orm/cli", "@mikro-orm/sqlite")
        self.assertIs(step_of({**files, "package.json": sqlite}).effect, Effect.ADAPTS)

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

    def test_server_that_always_creates_its_tables_needs_no_step(self) -> None:
        for name, code in (
            ("sequelize-mariadb", "db.sequelize.sync().then(listen)"),
            ("typeorm", "forRoot({ synchronize: true })"),
        ):
            self.assertEqual(chosen({**orms.ORMS[name], "app.js": code}), "")
            self.assertNotEqual(chosen({**orms.ORMS[name], "app.js": f"// {code}"}), "")
            self.assertNotEqual(chosen({**orms.ORMS[name], "seed.js": "sync({force: true})"}), "")

    def test_setting_that_the_server_does_not_use_in_production_replaces_no_step(self) -> None:
        for name, path, code in (
            ("sequelize-mariadb", "app.js", "/*\ndb.sequelize.sync()\n*/ app.get('/*', a)"),
            ("typeorm", "jest.setup.js", "new DataSource({ synchronize: true })"),
            ("typeorm", "app.js", "{ a: { synchronize: true }, b: { synchronize: false } }"),
        ):
            self.assertNotEqual(chosen({**orms.ORMS[name], path: code}), "", code)

    def test_migration_whose_file_runs_the_seeds_gives_way_to_the_tool(self) -> None:
        code = "knex.migrate.latest().then(() => knex.seed.run())"
        files = {**orms.ORMS["knex"], "migrate.js": code}
        self.assertIn("knex migrate:latest", chosen(files, migrate="node migrate.js"))

    def test_package_of_the_workspace_has_the_schema(self) -> None:
        tree = Tree(
            {
                "package.json": {"workspaces": ["apps/*", "packages/*"]},
                "apps/web/package.json": package("@shop/db", name="web"),
                "packages/db/package.json": package("prisma", name="@shop/db"),
                "packages/db/prisma/migrations/1/migration.sql": "",
            }
        )
        owner, step = find_step(Project(tree, "apps/web"), "", "postgres")
        self.assertEqual((owner.directory, step.command), ("packages/db", "prisma migrate deploy"))

    def test_server_in_a_subdirectory_gets_the_schema_beside_it(self) -> None:
        table = "CREATE TABLE users (id int);"
        files = {"server/package.json": package("pg"), "server/app.js": "q('INSERT INTO users')"}
        files |= {"other/package.json": {}, "other/schema.sql": table}
        self.assertIsNone(find_step(Project(Tree(files), "server"), "server", "postgres")[1])
        server = Project(Tree({**files, "db/schema.sql": table}), "server")
        self.assertEqual(find_step(server, "server", "postgres")[1].title, "db/schema.sql")

    def test_setup_with_the_developers_user_gives_way_to_its_sql(self) -> None:
        files = {"package.json": package("pg"), "db/schema.sql": "CREATE TABLE users (id int);"}
        for script, wanted in (
            ("psql -U postgres -d shop -f db/schema.sql", "db/schema.sql"),
            ("mysql -uroot -p < db/schema.sql", "db/schema.sql"),
            ("psql -U $DB_USER -f db/schema.sql", "npm run db:setup"),
        ):
            self.assertEqual(chosen(files, **{"db:setup": script}), wanted)

    def test_migrations_begin_only_without_tables_or_with_their_journal(self) -> None:
        step = step_of(orms.ORMS["sequelize-mariadb"])
        databases = ({}, {"users": 3, "SequelizeMeta": 1}, {"users": 0})
        self.assertEqual([*map(step.suits, databases)], [True, True, False])

    def test_pushes_begin_only_without_rows(self) -> None:
        step = step_of(orms.ORMS["typeorm-sync"])
        self.assertIs(step.effect, Effect.UNKNOWN)
        self.assertEqual([*map(step.suits, ({"users": 0}, {"users": 1}))], [True, False])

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
            project = Project(Tree({**files, "package.json": own}))
            self.assertEqual(may_migrate(project, ["build"]), wanted, build)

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
            project = Project(Tree({"package.json": package(*packages, scripts={"build": build})}))
            self.assertEqual(may_migrate(project, ["build"]), wanted, build)

    def test_build_of_a_workspace_migrates_if_that_of_a_package_does(self) -> None:
        root = {"workspaces": ["apps/*"], "scripts": {"build": "turbo build"}}
        web = {"scripts": {"build": "payload migrate && next build"}}
        project = Project(Tree({"package.json": root, "apps/web/package.json": web}))
        self.assertTrue(may_migrate(project, ["build"]))

    def test_seed_is_a_script_or_prisma_s(self) -> None:
        for values, wanted in (
            ({"scripts": {"seed:undo": "x", "db:seed": "x"}}, "npm run db:seed"),
            ({"prisma": {"seed": "tsx seed.ts"}}, "npx prisma db seed"),
            ({"scripts": {"seed:make": "x"}}, ""),
        ):
            self.assertEqual(seed_command(Project(Tree({"package.json": values}))), wanted)

    def test_development_packages_are_needed_only_if_the_command_uses_one(self) -> None:
        tools = ["sequelize-cli", "@mikro-orm/cli", "tsx", "dotenv", "jest"]
        own = package("knex", dev=tools, scripts={"up": "sequelize db:migrate"})
        files = {"package.json": own, "a.js": "require('dotenv')", "b.js": "require('knex')"}
        project = Project(Tree(files))
        for command in ("npm run up", "mikro-orm migration:up", "node a.js", "knex -f k.ts"):
            self.assertTrue(needs_tools(project, command), command)
        for command in ("node b.js", "knex migrate:latest", "echo done"):
            self.assertFalse(needs_tools(project, command), command)

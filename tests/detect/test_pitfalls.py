"""Warnings for sites that would start, but not save or keep anything."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect import detection
from ood.detect.building.backends import route_warnings
from ood.detect.building.examples import other_programs, uncopied_modules
from ood.detect.building.frontends import api_variables
from ood.detect.building.lettercase import corrected_imports
from ood.detect.building.planning import STAYS
from ood.detect.core.plan import Build
from ood.detect.core.project import Project
from ood.detect.core.scripts import start_command
from ood.detect.databases.needs import SiteDatabases
from ood.detect.orms.tools import Sources, is_for_development
from ood.detect.schema import pitfalls
from ood.detect.schema.migrations import (
    Effect,
    SchemaStep,
    lacks_schema,
    schema_step,
    seed_command,
    sessions_step,
    setup_for_file,
)
from ood.detect.variables.names import unset_variables
from ood.detect.variables.passwords import is_guessable
from ood.errors import SiteWithApi
from tests.detect.support import Tree, adopted, package


def project(files: dict[str, Any], *dependencies: str) -> Project:
    return Project(Tree({"package.json": package(*dependencies), **files}))


def command(site: Project) -> str:
    step = schema_step(site, "postgres")
    return "" if step is None else step.command


class WarningTests(SynchronousTestCase):
    def test_start_that_drops_the_tables_is_named_with_its_line(self) -> None:
        for path, code, is_erasing in (
            ("bin/www", "// db.sync()\ndb.sync({ force: true })", True),
            ("src/app.module.ts", "forRoot({\n dropSchema: true })", True),
            ("app.js", "\nconst erase = true\ndb.sync({ force: erase })", True),
            ("app.js", "\nconst erase = true\nif (erase) { await User.deleteMany({}) }", True),
            ("app.js", "\nconst erase = false\ndb.sync({ force: erase })", False),
            ("app.js", "\n// db.sync({ force: true })", False),
            ("app.js", "if (env === 'test')\n db.sync({ force: true })", False),
            ("seed.js", "\ndb.sync({ force: true })", False),
        ):
            warnings = "".join(pitfalls.erasing_start(Sources(project({path: code})), "shop"))
            self.assertEqual(f"({path}, line 2)" in warnings, is_erasing, code)

    def test_server_that_matches_its_tables_to_its_code_is_named_with_its_line(self) -> None:
        for code, is_named in (
            ("forRoot({\n synchronize: true })", True),
            ("\ndb.sync({ alter: true })", True),
            ("\ndb.sync()", False),
        ):
            notes = "".join(pitfalls.reshaping_start(Sources(project({"app.js": code}))))
            self.assertEqual("(app.js, line 2)" in notes, is_named, code)

    def test_site_may_drop_columns_by_its_orm_or_by_its_start_command(self) -> None:
        pushing = {"package.json": package(scripts={"start": "prisma db push && node a.js"})}
        for site, wanted in (
            (project({}, "typeorm"), True),
            (project({"server/package.json": package("sequelize")}), True),
            (project(pushing), True),
            (project({}, "knex"), False),
        ):
            self.assertEqual(
                pitfalls.may_reshape(Sources(site), start_command(site, "npm", "")), wanted
            )

    def test_guessable_password_in_the_code_is_named_with_its_line(self) -> None:
        for path, code, is_named in (
            ("app.js", "const ADMIN_PASSWORD = 'admin123'", True),
            ("migrations/1.js", "insert({ password: bcrypt.hashSync('admin123', 9) })", True),
            ("seeds/1.js", "bcrypt.hashSync('admin123', 9)", False),
            ("app.js", "crypto.hash('sha256', a)", False),
        ):
            notes = "".join(pitfalls.written_passwords(Sources(project({path: code}))))
            self.assertEqual(f"({path}, line 1)" in notes, is_named, code)

    def test_better_auth_without_an_orm_needs_its_own_command(self) -> None:
        for database, is_lacking in (("new Pool()", True), ("mongodbAdapter(db)", False)):
            site = project({"auth.js": f"betterAuth({{ database: {database} }})"})
            self.assertEqual(lacks_schema(site), is_lacking)
            self.assertEqual("--package auth" in pitfalls.no_schema(Sources(site), "a"), is_lacking)

    def test_empty_sqlite_file_gets_the_command_of_the_projects_tool(self) -> None:
        site = project({"drizzle.config.ts": "x"}, "drizzle-kit")
        advice = pitfalls.empty_sqlite(Sources(site), "a", "site.db")
        self.assertIn("ood run a -- drizzle-kit push", advice)

    def test_knex_is_not_run_without_a_directory_for_migrations(self) -> None:
        for settings, expected in (("", ""), ("directory: here", "knex migrate:latest")):
            self.assertEqual(command(project({"knexfile.js": settings}, "knex")), expected)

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
            step = sessions_step(project(files))
            self.assertEqual(step.schema.script.split('"')[1] if step else "", table, files)

    def test_start_command_that_drops_the_tables_is_named(self) -> None:
        files = {
            "reset.js": "db.sync({ force: true })",
            "app.js": "app.delete('/all', () => db.query('DELETE FROM users'))",
            "tables.sql": "DROP TABLE users; CREATE TABLE users (id int);",
            "run.sh": "#!/bin/sh\npsql -f tables.sql\nexec node app.js\n",
        }
        for scripts, step in (
            ({"prestart": "node reset.js", "start": "node app.js"}, "node reset.js"),
            ({"start": "./run.sh"}, "psql -f tables.sql"),
            ({"start": "prisma db push --force-reset; node ."}, "prisma db push --force-reset"),
            ({"start": "knex migrate:latest && node app.js"}, ""),
            ({"start": "if [ $RESET ]; then node reset.js; fi; node app.js"}, ""),
        ):
            site = project({**files, "package.json": {"scripts": scripts}})
            start = start_command(site, "npm", "start")
            warning = "".join(pitfalls.erasing_command(Sources(site), "shop", start))
            self.assertEqual(warning.partition("(")[2].partition(")")[0], step, scripts)

    def test_worker_of_a_procfile_is_to_share_the_database(self) -> None:
        site = project({"Procfile": "web: node app.js\nmail: node mail.js"})
        (advice,) = other_programs(site, "shop", "/src", {"postgres": "DB"}, None)
        sharing = "ood run shop -- printenv DB | ood database add shop-mail --url -"
        self.assertIn(f"--script mail.js --database none && {sharing}", advice)
        self.assertEqual([*other_programs(site, "shop-mail", "/src", {}, "mail.js")], [])

    def test_start_that_runs_emptying_seeds_is_named(self) -> None:
        for seed, is_lost in (("knex('users').del()", True), ("knex('users').insert(a)", False)):
            site = project({"app.js": "await db.seed.run()", "seeds/users.js": seed})
            warnings = "".join(pitfalls.erasing_start(Sources(site), "shop"))
            self.assertEqual("(app.js, line 1)" in warnings, is_lost)

    def test_settings_only_for_development_are_migrated_and_offered(self) -> None:
        files = {
            "db.js": "knex(require('./knexfile')[process.env.NODE_ENV])",
            "migrations/1.js": "",
        }
        for other, is_lacking in (("/* production: {} */", True), ("production: {}", False)):
            settings = f"module.exports = {{ development: {{}}, {other} }}"
            site = project({**files, "knexfile.js": settings}, "knex")
            self.assertEqual(command(site).startswith("env NODE_ENV=development knex"), is_lacking)
            warnings = "".join(pitfalls.development_settings(Sources(site), "shop", ()))
            self.assertEqual("-s env.NODE_ENV development" in warnings, is_lacking)

    def test_variables_without_a_value_are_listed(self) -> None:
        site = project({"mail.js": "send(process.env.RELAY, process.env.DB, process.env.N || 1)"})
        (note,) = pitfalls.unset_settings(SiteDatabases(site), "shop", ["DB"])
        self.assertIn("not set: RELAY. ", note)

    def test_variables_behind_the_getter_of_a_framework_are_listed(self) -> None:
        code = """this.configService.get<string>('ADMIN'); Env.get("RELAY"); headers.get('ETAG')
        Env.get('DRIVER', 'argon'); configService.get('LIMIT') ?? 5
        rules({ VIEWS: Env.schema.boolean(), THEME: Env.schema.string.optional() })"""
        (note,) = pitfalls.unset_settings(SiteDatabases(project({"a.ts": code})), "shop", ())
        self.assertIn("not set: ADMIN, RELAY, VIEWS. ", note)


class SetupTests(SynchronousTestCase):
    def test_site_that_saves_rows_needs_a_source_of_tables(self) -> None:
        saving = "run('INSERT INTO users VALUES (1)'); app.listen(1);"
        self.assertTrue(lacks_schema(project({"app.js": saving})))
        self.assertFalse(lacks_schema(project({"app.js": f"{saving} run(read('schema.sql'))"})))
        self.assertFalse(lacks_schema(project({"app.js": "require('wiki').start()"})))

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
            site = project({"app.js": f"run('INSERT INTO a'); app.listen(1)\n{code}"})
            self.assertEqual(lacks_schema(site), is_lacking, code)
            if is_lacking:
                self.assertIn("(app.js, line 2)", pitfalls.no_schema(Sources(site), "shop"))

    def test_models_without_an_index_are_synced_if_loading_defines_them(self) -> None:
        files = {
            "app.js": "require('./models/User'); if (isDev) { db.sync() } app.listen(1)",
            "models/User.js": "module.exports = sequelize.define('User', {})",
        }
        self.assertIn("./models/User.js", command(project(files, "sequelize")))
        for changed in (
            {"models/User.js": "module.exports = (sequelize) => sequelize.define('User', {})"},
            {"app.js": f"{files['app.js']}\nUser.hasMany(Post)"},
        ):
            self.assertEqual(command(project(files | changed, "sequelize")), "")

    def test_script_whose_schema_adds_rows_runs_once(self) -> None:
        for ending, effect in (("", Effect.UNKNOWN), ("ON CONFLICT DO NOTHING", Effect.MIGRATES)):
            files = {
                "package.json": '{"scripts": {"migrate": "node db/run.js"}}',
                "db/run.js": "query(read('schema.sql'))",
                "db/schema.sql": f"CREATE TABLE a (b); INSERT INTO a VALUES (1) {ending}",
            }
            step = schema_step(project(files), "postgres")
            self.assertEqual(step and step.effect, effect)

    def test_server_that_recreates_its_tables_without_looking_is_named(self) -> None:
        for before, is_erasing in (("", True), ("if (!tables.length)", False)):
            files = {
                "app.js": f"{before} query(read('schema.sql')); app.listen(1)",
                "schema.sql": "-- users\nDROP TABLE IF EXISTS a; CREATE TABLE a (b)",
            }
            warnings = "".join(pitfalls.erasing_start(Sources(project(files)), "shop"))
            self.assertEqual("(schema.sql, line 2)" in warnings, is_erasing)

    def test_secrets_from_well_known_examples_are_guessable(self) -> None:
        for value in ("your-256-bit-secret", "keyboard cat", "secreto", "P@ssw0rd"):
            self.assertTrue(is_guessable(value), value)

    def test_script_for_a_sqlite_file_is_found(self) -> None:
        files = {
            "app.js": "run('INSERT INTO users VALUES (1)'); app.listen(1)",
            "tools/make.js": "require('sqlite3'); run('CREATE TABLE users (id)')",
        }
        self.assertEqual(setup_for_file(project(files)), "node tools/make.js")
        both = setup_for_file(project({**files, "tools/more.js": "run('CREATE TABLE posts (id)')"}))
        self.assertEqual(both, "sh -c 'node tools/make.js && node tools/more.js'")
        files["app.js"] += "; require('./tools/make')"
        self.assertEqual(setup_for_file(project(files)), "")

    def test_file_that_runs_migrations_is_run_on_a_new_database_only(self) -> None:
        files = {
            "app.js": "app.listen(1)",
            "db/migrate.js": "require('./users')()",
            "db/users.js": "module.exports = () => run('CREATE TABLE users (id int)')",
        }
        step = schema_step(project(files), "mariadb")
        self.assertEqual(step, SchemaStep("node db/migrate.js", Effect.UNKNOWN))
        for other in ({"app.js": "require('./db/migrate')"}, {"db/users.js": "copyRows()"}):
            self.assertIsNone(schema_step(project(files | other), "mariadb"))

    def test_migration_script_without_a_direction_goes_up(self) -> None:
        for script, suffix in (("node-pg-migrate -m db", " up"), ("node-pg-migrate up", "")):
            site = project({"package.json": package(scripts={"migrate": script})})
            self.assertEqual(command(site), f"npm run migrate{suffix}")

    def test_adonis_migrates_and_seeds_with_the_program_that_its_version_has(self) -> None:
        for ace in ("ace", "ace.js"):
            site = project({ace: "", "database/seeders/role.ts": ""}, "@adonisjs/lucid")
            self.assertEqual(command(site), f"node build/{ace} migration:run --force")
            self.assertEqual(seed_command(site), f"node build/{ace} db:seed")

    def test_adonis_is_built_again_without_type_checks_by_each_manager(self) -> None:
        build = ("node", "ace", "build", "--ignore-ts-errors")
        for lock, arguments in (
            ("yarn.lock", build),
            ("pnpm-lock.yaml", ("exec", *build)),
            ("package-lock.json", ("exec", "--call", " ".join(build))),
        ):
            files = {"package.json": package("@adonisjs/core", scripts={"build": "x"}), lock: ""}
            self.assertEqual(detection.plan(Tree(files)).build[-1].unchecked, arguments)

    def test_old_automatic_adapter_of_sveltekit_is_replaced(self) -> None:
        for version, added in (("^2.0.0", "1"), ("^3.0.0", "5"), ("^6.0.0", "")):
            packages = {"@sveltejs/kit": "*", "@sveltejs/adapter-auto": version}
            files = {
                "package.json": {"devDependencies": packages},
                "svelte.config.js": "import adapter from '@sveltejs/adapter-auto'",
                "pnpm-lock.yaml": "",
            }
            first = detection.plan(Tree(files)).build[0].arguments
            self.assertEqual(first[-1].partition("@sveltejs/adapter-node@")[2], added)
            self.assertEqual("--prod=false" in first, bool(added))

    def test_old_drizzle_kit_gets_its_own_commands(self) -> None:
        files = {
            "package.json": {"devDependencies": {"drizzle-kit": "^0.20.14", "tsx": "*"}},
            "drizzle.config.ts": "export default { driver: 'pg' }",
            "drizzle/meta/_journal.json": "",
        }
        self.assertEqual(command(project(files)), "drizzle-kit push:pg")
        files["up.ts"] = "import 'drizzle-orm/postgres-js/migrator'"
        self.assertEqual(command(project(files)), "tsx up.ts")
        self.assertEqual(command(project({**files, "main.ts": "import './up'"})), "")

    def test_example_of_an_imported_module_is_to_be_copied(self) -> None:
        files = dict.fromkeys(("src/keys.ts.example", "src/unused.example.ts"), "")
        site = project({**files, "src/main.ts": "import { KEY } from './keys'"})
        self.assertEqual([*uncopied_modules(site)], [("src/keys.ts.example", "src/keys.ts")])

    def test_server_in_a_package_of_its_own_is_installed_and_gets_its_database(self) -> None:
        files = {
            "package.json": package("express", scripts={"start": "cd server && node app.js"}),
            "server/package.json": package("mongoose"),
        }
        self.assertIn(Build(("install",), "server"), detection.plan(Tree(files)).build)
        self.assertEqual(SiteDatabases(project(files)).needs(()).engines, ("mongodb",))

    def test_log_level_without_a_default_is_info(self) -> None:
        site = project({".env.example": "LOG_LEVEL=debug"})
        use = "log(env.LOG_LEVEL ?? 'warn')"
        self.assertEqual(adopted(site, [use]), {})
        self.assertEqual(adopted(site, ["LOG_LEVEL: z.enum(A),", use]), {"LOG_LEVEL": "info"})

    def test_readme_stands_in_for_an_example_file(self) -> None:
        readme = "```\nROUNDS=10\nAPI_PORT=5000\nAPI_HOST=api.example\nMAIL_PASSWORD=abc\n```"
        code = "use(env.ROUNDS, env.API_PORT, env.API_HOST, env.MAIL_PASSWORD)"
        found = adopted(project({"readme.md": readme}), [code])
        self.assertEqual(found, {"ROUNDS": "10", "API_PORT": "5000"})


class SettingsTests(SynchronousTestCase):
    def test_example_environment_becomes_production_if_the_code_has_that(self) -> None:
        site, use = project({".env.example": "STAGE=development"}), "knex(all[process.env.STAGE])"
        self.assertEqual(adopted(site, [use]), {"STAGE": "development"})
        self.assertEqual(adopted(site, [use, "{ production: {} }"]), {"STAGE": "production"})

    def test_default_after_a_conversion_makes_a_variable_optional(self) -> None:
        code = "parseInt(process.env.A, 10) || 5; Number(process.env.B)"
        self.assertEqual(unset_variables(project({}), [code], ()), ("B",))

    def test_blank_settings_for_production_count_as_none(self) -> None:
        for dialect in ("", "mysql"):
            code = (
                f"module.exports = {{ development: {{}}, production: {{ dialect: '{dialect}' }} }}"
            )
            self.assertEqual(is_for_development(project({"c.js": code}), "c.js"), not dialect)


class LayoutTests(SynchronousTestCase):
    PAGES = package(dev=["vite"], scripts={"build": "vite build"})
    SERVER = {"server/package.json": package("express", "pg"), "server/src/index.ts": "a.listen(1)"}

    def test_server_without_a_start_script_is_not_left_out(self) -> None:
        plan = detection.plan(Tree({"client/package.json": self.PAGES, **self.SERVER}))
        self.assertEqual((plan.directory, plan.frontend), ("server", "client"))

    def test_server_below_its_front_end_is_run_unless_the_site_has_done_without(self) -> None:
        files = Tree({"package.json": self.PAGES, "index.html": "", **self.SERVER})
        plan = detection.plan(files)
        self.assertEqual((plan.directory, plan.frontend), ("server", "."))
        self.assertEqual(detection.plan(files, {STAYS: "yes"}).directory, "")

    def test_imports_get_the_case_of_their_files(self) -> None:
        files = dict.fromkeys(("Models/User.ts", "src/a.js", "src/A.js", "src/App.css"), "")
        for written, wanted in (
            ("../models/user", "../Models/User"),
            ("../Models/user.js", "../Models/User.js"),
            ("./app.css", "./App.css"),
            ("./a", ""),
            ("./app", ""),
            ("../models/built", ""),
        ):
            found = dict(corrected_imports(project({**files, "src/b.tsx": f"import '{written}'"})))
            self.assertEqual(found, {"src/b.tsx": f"import '{wanted}'"} if wanted else {}, written)

    def test_variable_for_the_api_is_empty_if_another_file_adds_the_path(self) -> None:
        files = {"a.js": "import.meta.env.VITE_API_URL", "b.js": "fetch(API + '/api/users')"}
        self.assertEqual(api_variables(project(files), ()), {"VITE_API_URL": ""})

    def test_paths_of_an_api_are_named_if_they_lack_a_route_or_hide_a_page(self) -> None:
        paths = ("/api", "/auth", "/join", "/known")
        site = SiteWithApi(frontend="web", api="api", paths=paths, strip=False, port=0)
        pages = project({"src/routes/join/+page.svelte": ""})
        unrouted, hidden = route_warnings(site, pages, "shop", {"/api": "b", "/known": "b"})
        self.assertTrue(unrouted.endswith("ood config -a shop -s routes./auth b"))
        self.assertIn("/join is both", hidden)

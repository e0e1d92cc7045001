"""The variables of a database are recognized by what the code does with them."""

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.databases.advice import as_note, login_findings
from ood.detect.databases.analysis import analyse_databases
from ood.detect.databases.diagnosis import (
    bypasses_database,
    diagnose_fixed_login,
    diagnose_mongodb_name,
    diagnose_refused_login,
)
from ood.detect.request import SOURCES, AnalysisRequest
from ood.model.logins import Login
from tests.detect.support import Tree, package

LOGIN = {"SERVIDOR": "host", "USUARIO": "user", "CLAVE": "password", "BASE": "database"}
OPTIONS = "{{ host: {0}SERVIDOR, user: {0}USUARIO, password: {0}CLAVE, database: {0}BASE }}"
FROM_ENV = OPTIONS.format("process.env.")
MYSQL = "const mysql = require('mysql2/promise')\n"


def site(files, *dependencies):
    files = {"app.ts": files} if isinstance(files, str) else files
    project = Project(Tree({"package.json": package(*dependencies), **files}))
    return analyse_databases(project, AnalysisRequest(stage=SOURCES, root="", app="shop"))


def traced(files, engine="mariadb"):
    """Return the part of the login, or the value, of each variable that the code reads."""
    variables = site(files).access(engine).variables
    return {each.name: each.part or each.value for each in variables if each.evidence}


def login_warnings(facts, engine):
    return [*map(as_note, login_findings(facts, "shop", engine, "", {}))]


class DatabaseVariableTests(SynchronousTestCase):
    def test_options_are_traced_within_a_file(self):
        names = "SERVIDOR, USUARIO, CLAVE, BASE"
        for code in (
            f"mysql.createPool({FROM_ENV})",
            f"const {{ {names} }} = process.env\nmysql.createPool({OPTIONS.format('')})",
            f"const env = schema.parse(process.env); mysql.createPool({OPTIONS.format('env.')})",
            f"const base: Options = {FROM_ENV}\nawait mysql.createConnection({{ ...base, a: 1 }})",
            f"function login() {{ return {FROM_ENV} }}\nmysql.createPool(login())",
            f"class A {{ constructor() {{ this.a = {FROM_ENV}; mysql.createPool(this.a) }} }}",
            f"const quote = /['`]/; // it's\nmysql.createPool(Object.freeze({FROM_ENV}))",
            """const { SERVIDOR: host, USUARIO: user = 'root' } = process.env
            const password = process.env['CLAVE']?.trim() ?? '', database = need('BASE')
            mysql.createPool({ host, user, password, database, /* port: process.env.OLD */ })""",
            """const e = process.env
            mysql.createPool(`mysql://${e.USUARIO}:${encodeURIComponent(e.CLAVE)}@`
              + e.SERVIDOR + `:3306/${e.BASE}?ssl=false`)""",
        ):
            self.assertEqual(traced(MYSQL + code), LOGIN, code)

    def test_refused_user_is_found_in_a_tools_settings(self):
        settings = "exports.a = { dialect: 'mysql', username: 'root', database: 'mine' }"
        both = site({"app.js": f"{MYSQL}mysql.createPool({FROM_ENV})", "config.js": settings})
        found = diagnose_refused_login(both, "mariadb", "Access denied for user 'root'@'localhost'")
        self.assertIn("user 'root' (config.js:1)", found.cause)
        self.assertIn("process.env.DB_USER", found.remedies[0].text)
        self.assertIsNone(
            diagnose_refused_login(both, "mariadb", "Access denied for user 'shop'@'a'")
        )

    def test_options_are_traced_through_other_files(self):
        mail = "{ host: process.env.CORREO, user: process.env.YO, password: process.env.OTRA }"
        for settings, code in (
            (f"module.exports = {FROM_ENV}", "mysql.createPool(require('./src/settings'))"),
            (
                f"export default {{ mail: {mail}, db: {FROM_ENV} }}",
                "import all from '@/settings'\nmysql.createPool(all.db)",
            ),
            (
                f"export const mail = {mail}\nexport const db = {FROM_ENV}",
                "import { db as login } from './src/settings/index.js'\nmysql.createPool(login)",
            ),
            (
                f"exports.test = {mail}; exports.production = {FROM_ENV}",
                "const c = require('./src/settings')[process.env.NODE_ENV]; mysql.createPool(c)",
            ),
        ):
            files = {"src/settings/index.ts": settings, "app.js": MYSQL + code}
            self.assertEqual(traced(files), LOGIN, code)

    def test_options_are_traced_through_packages_for_settings(self):
        def options(form):
            listed = ", ".join(f'"{part}": {form % name}' for name, part in LOGIN.items())
            return f"{{{listed}}}"

        declared = options("{ doc: 'a', default: 'x', env: '%s' }")
        chained = options("env.get('%s').required().default('a').asString()")
        convict = f"const c = require('convict')({{ db: {declared} }})\n"
        for code in (
            f"import env from 'env-var'; mysql.createPool({chained})",
            f"{convict}mysql.createPool({{ ...c.get('db') }})",
            f"{convict}mysql.createPool(c.validate({{ allowed: 'strict' }}).getProperties().db)",
        ):
            self.assertEqual(traced(MYSQL + code), LOGIN, code)
        for form in ('"%s"', '{ "__name": "%s", "__format": "json" }'):
            files = {"config/custom-environment-variables.json": f'{{"db": {options(form)}}}'}
            for given in ("{ ...config.get('db') }", "config.db"):
                files["app.js"] = f"{MYSQL}import config from 'config'; mysql.createPool({given})"
                self.assertEqual(traced(files), LOGIN, (form, given))

    def test_default_of_the_package_config_is_fixed_unless_a_variable_replaces_it(self):
        files = {
            "config/custom-environment-variables.json": {"db": {"password": "CLAVE"}},
            "config/default.json": {"db": {"user": "dev", "password": "dev"}},
            "app.js": MYSQL + "mysql.createPool(require('config').get('db'))",
        }
        cause = diagnose_fixed_login(site(files), "mariadb").cause
        self.assertIn("hard-codes the database user 'dev' (config/default.json:1), so", cause)

    def test_each_library_is_understood(self):
        nest = ", ".join(f"{part}: config.get<string>('{name}')" for name, part in LOGIN.items())
        for code in (
            """const { Sequelize } = require('sequelize'); const e = process.env
            new Sequelize(e.BASE, e.USUARIO, e.CLAVE, { host: e.SERVIDOR, dialect: 'mysql' })""",
            f"module.exports = {{ production: {{ client: 'mysql2', connection: {FROM_ENV} }} }}",
            f"export default defineConfig({{ dialect: 'mysql', dbCredentials: {FROM_ENV} }})",
            f"""import {{ TypeOrmModule }} from '@nestjs/typeorm'
            @Module({{ imports: [TypeOrmModule.forRootAsync({{
              useFactory: async (config: Config) => ({{ type: 'mysql', {nest} }}) }})] }})""",
            f"app.register(require('@fastify/mysql'), {FROM_ENV})",
        ):
            self.assertEqual(traced(code), LOGIN, code)
            self.assertEqual(traced(code, "postgres"), {}, code)

    def test_urls_are_traced(self):
        for engine, code in (
            ("postgres", "new (require('pg').Pool)({ connectionString: process.env.enlace })"),
            ("postgres", "const pgp = require('pg-promise')(); pgp(process.env.enlace)"),
            (
                "postgres",
                """import { enlace } from '$env/static/private'; import postgres from 'postgres'
                postgres(enlace, { max: 1 })""",
            ),
            ("redis", "import Redis from 'ioredis'; new Redis(process.env.enlace!)"),
            ("mongodb", "require('mongoose').connect(process.env.enlace || 'mongodb://db/a')"),
            ("mongodb", "import { MongoClient as M } from 'mongodb'; new M(process.env.enlace)"),
            ("mongodb", "require('connect-mongo').create({ mongoUrl: process.env.enlace })"),
            (
                "mongodb",
                """const mongoose = require('mongoose')
                const open = async (url) => { return mongoose.connect(url) }
                open(isTest ? process.env.TEST_LINK : process.env.enlace.replace('<a>', b))""",
            ),
        ):
            self.assertEqual(traced(code, engine), {"enlace": "url"}, code)
        settings = {"config/config.json": {"production": {"use_env_variable": "JAWS"}}}
        self.assertEqual(traced(settings), {"JAWS": "url"})

    def test_url_to_which_the_code_appends_a_name_stays_valid(self):
        code = "require('mongoose').connect(`${process.env.MONGODB_URI}/${NAME}`)"
        url = site(code).access("mongodb").env["MONGODB_URI"]
        self.assertTrue(url.endswith("{mongodb.port}/{mongodb.database}?appName="), url)

    def test_mongodb_is_recognized_by_its_example(self):
        example = {".env.example": "STORE=mongodb://localhost/a", "app.js": "open(env.STORE)"}
        found = site(example, "mongoose").access("mongodb").env
        self.assertEqual(found, {"STORE": "{mongodb.url}"})

    def test_url_is_also_set_for_a_command_or_a_package_that_reads_it(self):
        files = {"app.js": f"new (require('pg').Pool)({FROM_ENV})"}
        script = {"Procfile": 'release: psql "$DATABASE_URL" -f schema.sql'}
        self.assertNotIn("DATABASE_URL", site(files).access("postgres").env)
        for facts in (site(files | script), site(files, "node-pg-migrate")):
            self.assertLessEqual({*LOGIN, "DATABASE_URL"}, {*facts.access("postgres").env})

    def test_dialect_is_set(self):
        code = "new (require('sequelize'))('a', 'b', 'c', { dialect: process.env.MOTOR })"
        self.assertEqual(traced(code, "postgres"), {"MOTOR": "postgres"})

    def test_use_overrules_a_name(self):
        self.assertEqual(
            traced(MYSQL + "mysql.createPool({ host: process.env.DB_URL })"), {"DB_URL": "host"}
        )
        both = site("require('mongoose').connect(process.env.DATABASE_URL)", "mysql2", "mongoose")
        self.assertNotIn("DATABASE_URL", both.access("mariadb").env)

    def test_other_variables_never_get_the_login(self):
        for code in (
            f"require('nodemailer').createTransport({FROM_ENV})",
            f"require('mssql').connect({FROM_ENV})",
            f"send({{ type: 'login', ...{FROM_ENV}, database: 1 }})",
            MYSQL + "mysql.createPool({ host: 'db.example', password: process.env.CLAVE })",
            MYSQL + "mysql.createPool({ port: process.env.PORT, user: process.env.NODE_OPTIONS })",
            MYSQL + "mysql.createPool({}).query(process.env.CLAVE)",
            MYSQL + f"// mysql.createPool({FROM_ENV})",
            f"module.exports = {{ test: {{ client: 'mysql', connection: {FROM_ENV} }} }}",
        ):
            self.assertEqual(traced(code), {}, code)

    def test_libsql_url_without_a_value_is_a_file(self):
        code = "import { createClient } from '@libsql/client'\ncreateClient({ url: %s })"
        found = site(code % "`${process.env.DONDE}`, authToken: process.env.PASE")
        self.assertEqual([each.name for each in found.file], ["DONDE", "PASE"])
        self.assertEqual(site(code % "process.env.DONDE ?? 'file:a.db'").file, ())
        own = {"app.js": code % "process.env.DONDE", ".env": "DONDE=libsql://a.example"}
        self.assertEqual(site(own).file, ())

    def test_odd_code_is_no_error(self):
        for code in (
            "(" * 100_000,
            "mysql.createPool(" * 5_000,
            "a." * 50_000 + "b()",
            "`${" * 30_000,
            "x = /" * 20_000,
            "import export default from = => ? : function ( ) { , : } = ; const { = 1",
            "const a = { ...b }, b = { ...a }, c = c; mysql.createPool(a, c)",
            "".join(f"a{n} = a{n + 1} || a{n + 1};" for n in range(3_000)) + "mysql.createPool(a0)",
        ):
            self.assertEqual(traced(MYSQL + code), {})


class LoginWarningTests(SynchronousTestCase):
    def test_fixed_parts_are_named_with_their_place_but_no_password(self):
        code = "mysql.createPool({ host: 'localhost', user: 'root',\npassword: 'hunter2' })"
        (warning,) = login_warnings(site(MYSQL + code), "mariadb")
        self.assertIn("user 'root' (app.ts:2) and password (app.ts:3)", warning)
        self.assertNotIn("hunter2", warning)
        url = "require('postgres')(`postgres://${env.UNO}:${env.DOS}@db.example/shop`)"
        self.assertIn("host 'db.example'", diagnose_fixed_login(site(url), "postgres").cause)

    def test_remedy_suits_the_way_in_which_the_login_is_written(self):
        connect = "require('mongoose').connect"
        models = "new Sequelize(process.env[config.use_env_variable])"
        login = {"database": "shop", "username": "root", "dialect": "mysql"}
        for engine, files, remedy in (
            ("mongodb", f"{connect}('mongodb://localhost/shop')", "with process.env.MONGODB_URI,"),
            ("mongodb", f"{connect}('mongodb+srv://me:' + f('x') + '@a.example/b')", "whole URL"),
            (
                "mariadb",
                MYSQL + "mysql.createPool({ port: 3307 })",
                "(process.env.DB_PORT) as port",
            ),
            ("mariadb", MYSQL + "mysql.createPool({ user: 'root' })", "DB_PASSWORD as password"),
            (
                "mariadb",
                {"config/config.json": {"production": login}, "models/index.js": models},
                'add the line "use_env_variable": "DATABASE_URL",',
            ),
        ):
            self.assertIn(remedy, diagnose_fixed_login(site(files), engine).remedies[0].text)
        self.assertIsNone(
            diagnose_fixed_login(site(MYSQL + "mysql.createPool({ port: 3306 })"), "mariadb")
        )

    def test_code_that_misses_a_server_on_another_port_is_named(self):
        sequelize = "new (require('sequelize'))"
        add = "pass Number(process.env.DB_PORT) as port"
        for engine, driver, code, remedy in (
            ("mariadb", "mysql2", f"{MYSQL}mysql.createPool({FROM_ENV})", add),
            ("mariadb", "mysql2", MYSQL + "mysql.createPool({ port: 3306 })", "DB_PORT) as port"),
            ("mariadb", "mysql2", MYSQL + "mysql.createPool(`mysql://${env.UNO}@/`)", "whole URL"),
            ("mariadb", "mysql2", MYSQL + "mysql.createPool({ port: 4000 })", ""),
            ("mariadb", "mysql2", MYSQL + "mysql.createPool({ host, port: env.PUERTO })", ""),
            ("mariadb", "mysql2", MYSQL + "mysql.createPool(env.ENLACE)", ""),
            ("postgres", "sequelize", f"\n{sequelize}({FROM_ENV})", add),
            ("postgres", "pg", f"new (require('pg').Pool)({FROM_ENV})", ""),  # it reads PGPORT
        ):
            found = site(code, driver)
            fixed = diagnose_fixed_login(found, engine, "4000")
            advised = fixed.remedies[0].text if fixed else ""
            self.assertIn(remedy, advised, code)
            self.assertEqual(bool(advised), bool(remedy), code)
        found = site(f"{MYSQL}mysql.createPool({FROM_ENV})")
        self.assertIsNone(diagnose_fixed_login(found, "mariadb", "3306"))

    def test_url_that_cannot_lead_to_the_sites_mongodb_is_named(self):
        connect = "require('mongoose').connect"
        login = "${env.UNO}:${env.DOS}@${env.TRES}"
        for code, is_fixed in (
            (f"{connect}('YOUR_MONGO_URI')", True),
            (f"{connect}('')", True),
            ("db.mongoose.connect('mongodb://mongo/shop')", True),
            (f"{connect}(`mongodb://${{env.HOST_A}}/${{env.NAME_A}}`)", True),
            (f"{connect}('mongodb://a/b'); require('connect-mongo')(require('session'))", True),
            (f"{connect}(`mongodb+srv://{login}/shop`)", True),
            (f"{connect}(`mongodb://{login}:${{env.CUATRO}}/${{env.CINCO}}`)", False),
            (f"{connect}(env.ENLACE || 'mongodb://localhost/shop')", False),
            (f"{connect}(env.ENLACE); {connect}('mongodb://localhost/seed')", False),
        ):
            warning = "".join(login_warnings(site(code), "mongodb"))
            self.assertEqual("replace the whole URL (app.ts:1)" in warning, is_fixed, code)

    def test_database_by_url_is_bypassed_only_by_code_that_leads_elsewhere(self):
        login = Login(
            engine="mongodb", host="127.0.0.1", port=1, database="a", user="", password=""
        )
        for url, is_bypassed in (
            ("'mongodb://localhost:1/a'", False),
            ("process.env.A || 'mongodb://localhost/b'", False),
            ("unknown()", False),
            ("'mongodb://localhost:1/b'", True),
            ("'mongodb://localhost:2/a'", True),
            ("`mongodb+srv://u:p@db.example/${process.env.A}`", True),
        ):
            found = site(f"require('mongoose').connect({url})")
            self.assertEqual(bypasses_database(found, login), is_bypassed, url)

    def test_start_file_without_an_extension_is_read(self):
        files = {"bin/www": "require('mongoose').connect(process.env.ENLACE)"}
        self.assertEqual(traced(files, "mongodb"), {"ENLACE": "url"})

    def test_defaults_and_setup_connections_are_not_fixed(self):
        for code in (
            "mysql.createPool({ database: process.env.BASE || 'shop' })",
            "mysql.createPool({ database: options.name || 'shop', host: process.env.DONDE })",
            f"mysql.createConnection({{ database: 'mysql' }}); mysql.createPool({FROM_ENV})",
        ):
            self.assertEqual(login_warnings(site(MYSQL + code), "mariadb"), [], code)

    def test_database_that_nothing_reads_gets_the_placeholders(self):
        (warning,) = login_warnings(site("open(settings)"), "postgres")
        self.assertIn("-s env.NAME '{postgres.url}'", warning)
        for code in ("new (require('pg').Pool)()", "open(process.env.DATABASE_URL)"):
            self.assertEqual(login_warnings(site(code), "postgres"), [], code)

    def test_argument_of_an_unknown_method_is_no_fixed_name(self):
        code = "mysql.createPool({ database: new URL(process.env.A).pathname.slice(1) })"
        self.assertIsNone(diagnose_fixed_login(site(MYSQL + code), "mariadb"))

    def test_demand_for_a_certificate_gets_a_remedy(self):
        for engine, option, remedy in (
            ("postgres", "true", "env.DB '{postgres.url}?sslmode=disable'"),
            ("postgres", "isProduction ? { require: true } : false", "sslmode=disable"),
            ("postgres", "{ rejectUnauthorized: false }", ""),
            ("postgres", "process.env.DB_SSL ? true : false", ""),
            ("mariadb", "{ rejectUnauthorized: false }", "remove the ssl or sslmode option"),
        ):
            code = f"require('knex')({{ connection: {{ uri: process.env.DB, ssl: {option} }} }})"
            facts = site(code, "pg")
            warning = "".join(login_warnings(facts, engine))
            self.assertIn(remedy, warning)
            cause = diagnose_refused_login(facts, engine, "Error: self-signed certificate")
            self.assertEqual({bool(warning), bool(cause)}, {bool(remedy)}, option)

    def test_settings_without_a_password_are_named_when_the_server_refuses_them(self):
        facts = site(MYSQL + "mysql.createPool({ user: process.env.YO, password: null })")
        self.assertIn(
            "app.ts:2", diagnose_refused_login(facts, "mariadb", "(using password: NO)").cause
        )

    def test_mongodb_that_the_code_selects_is_compared_with_the_saved_one(self):
        login = Login(
            engine="mongodb", host="a", port=1, database="shop", user="", password="", external=True
        )
        client = "new (require('mongodb').MongoClient)(process.env.URI)"
        for name, differs in (
            ("'other'", True),
            ("'shop'", False),
            ("'admin'", False),
            ("isTest ? 'test' : 'shop'", False),
            ("process.env.NAME", False),
        ):
            found = diagnose_mongodb_name(site(f"{client}.db({name})"), login)
            self.assertEqual(found is not None, differs, name)

    def test_login_of_the_server_counts_instead_of_that_of_a_script(self):
        connect = "require('mongoose').connect"
        files = {"seed.js": f"{connect}(process.env.URI)", "app.js": f"{connect}('mongodb://a/b')"}
        self.assertIn("URL (app.js:1)", diagnose_fixed_login(site(files), "mongodb").cause)

    def test_database_in_memory_is_found_unless_production_has_another(self):
        for code, place in (
            ("new Database(':memory:')", "app.ts:1"),
            ("new Database(isTest ? ':memory:' : 'a.db')", ""),
            ("exports.test = { storage: ':memory:' }", ""),
        ):
            self.assertEqual(site(code).in_memory, place, code)


class OtherServicesTests(SynchronousTestCase):
    POOL = "new (require('pg').Pool)({{ connectionString: process.env.{} }});"

    def test_name_alone_does_not_get_the_login_to_visitors_or_other_services(self):
        names = ("VITE_DB_URL", "REACT_APP_DB_PASSWORD", "FIREBASE_DATABASE_URL", "MOVIE_DB_URL")
        files = {
            "db.js": self.POOL.format("DATABASE_URL"),
            "page.js": "".join(f"use(process.env.{name});" for name in names),
            "songs.js": "use(process.env.SONG_DB_URL || 'https://songs.example')",
            ".env": "MOVIE_DB_URL=https://movies.example/3",
        }
        self.assertEqual(traced(files, "postgres"), {"DATABASE_URL": "url"})

    def test_public_variable_that_the_driver_needs_is_set_with_a_warning(self):
        name = "NEXT_PUBLIC_DATABASE_URL"
        for code in (self.POOL.format(name), f"unknown(process.env.{name})"):
            [warning] = login_warnings(site(code, "pg"), "postgres")
            self.assertIn(name, warning)

"""Variables are recognized by what the code does with them, whatever their names."""

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.databases.loginadvice import (
    bypasses,
    fixed_login,
    login_warnings,
    old_mongodb_driver,
    refused_login,
)
from ood.detect.databases.needs import SiteDatabases, published_logins
from ood.model.logins import Login
from tests.detect.support import Tree, package

LOGIN = {"SERVIDOR": "host", "USUARIO": "user", "CLAVE": "password", "BASE": "database"}
OPTIONS = "{{ host: {0}SERVIDOR, user: {0}USUARIO, password: {0}CLAVE, database: {0}BASE }}"
FROM_ENV = OPTIONS.format("process.env.")
MYSQL = "const mysql = require('mysql2/promise')\n"
JWT = "const jwt = require('jsonwebtoken')\n"


def site(files, *dependencies):
    files = {"app.js": files} if isinstance(files, str) else files
    return SiteDatabases(Project(Tree({"package.json": package(*dependencies), **files})))


def traced(files, engine="mariadb"):
    """Return the parts of the login by variable, without those that every site gets."""
    usual = site("").variables(engine)
    found = site(files).variables(engine).items()
    return {
        name: value.removeprefix(f"{{{engine}.").removesuffix("}")
        for name, value in found
        if name not in usual
    }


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

    def test_typeorm_without_a_file_gets_the_examples_of_its_own_variables(self):
        files = {".env.example": "TYPEORM_CONNECTION= postgres\nTYPEORM_SYNCHRONIZE=true\n"}
        self.assertEqual(
            site(files, "typeorm").example_values().adopted, {"TYPEORM_CONNECTION": "postgres"}
        )
        self.assertEqual(
            site({**files, "ormconfig.json": "{}"}, "typeorm").example_values().adopted, {}
        )

    def test_refused_user_is_found_in_a_tools_settings(self):
        settings = "exports.a = { dialect: 'mysql', username: 'root', database: 'mine' }"
        both = site({"app.js": f"{MYSQL}mysql.createPool({FROM_ENV})", "config.js": settings})
        cause, remedy = refused_login(both, "mariadb", "Access denied for user 'root'@'localhost'")
        self.assertIn("user 'root' (config.js, line 1)", cause)
        self.assertIn("process.env.DB_USER", remedy)
        self.assertIsNone(refused_login(both, "mariadb", "Access denied for user 'shop'@'a'"))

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
        cause, _ = fixed_login(site(files), "mariadb")
        self.assertIn("fixes the database's user 'dev' (config/default.json, line 1), so", cause)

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
        url = site(code).variables("mongodb")["MONGODB_URI"]
        self.assertTrue(url.endswith("{mongodb.port}/{mongodb.database}?appName="), url)

    def test_mongodb_is_recognized_by_names_and_examples(self):
        example = {".env.example": "STORE=mongodb://localhost/a", "app.js": "open(env.DB_URI)"}
        found = site(example, "mongoose").variables("mongodb")
        self.assertEqual(found, dict.fromkeys(("STORE", "DB_URI"), "{mongodb.url}"))

    def test_dialect_is_set(self):
        code = "new (require('sequelize'))('a', 'b', 'c', { dialect: process.env.MOTOR })"
        self.assertEqual(traced(code, "postgres"), {"MOTOR": "postgres"})

    def test_use_overrules_a_name(self):
        self.assertEqual(
            traced(MYSQL + "mysql.createPool({ host: process.env.DB_URL })"), {"DB_URL": "host"}
        )
        both = site("require('mongoose').connect(process.env.DATABASE_URL)", "mysql2", "mongoose")
        self.assertNotIn("DATABASE_URL", both.variables("mariadb"))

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
        self.assertEqual((found.variable_of_file(), found.unused_tokens()), ("DONDE", ["PASE"]))
        self.assertEqual(site(code % "process.env.DONDE ?? 'file:a.db'").variable_of_file(), "")
        own = {"app.js": code % "process.env.DONDE", ".env": "DONDE=libsql://a.example"}
        self.assertEqual(site(own).variable_of_file(), "")

    def test_odd_code_is_no_error_and_takes_bounded_time(self):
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
            found = site(MYSQL + JWT + code)
            self.assertEqual((found.traced("mariadb"), found.secrets()), (set(), ()))


class LoginWarningTests(SynchronousTestCase):
    def test_fixed_parts_are_named_with_their_place_but_no_password(self):
        code = "mysql.createPool({ host: 'localhost', user: 'root',\npassword: 'hunter2' })"
        (warning,) = login_warnings(site(MYSQL + code), "shop", "mariadb")
        self.assertIn("user 'root' (app.js, line 2) and password (app.js, line 3)", warning)
        self.assertNotIn("hunter2", warning)
        url = "require('postgres')(`postgres://${env.UNO}:${env.DOS}@db.example/shop`)"
        self.assertIn("host 'db.example'", fixed_login(site(url), "postgres")[0])

    def test_remedy_suits_the_way_in_which_the_login_is_written(self):
        connect = "require('mongoose').connect"
        models = "new Sequelize(process.env[config.use_env_variable])"
        login = {"database": "shop", "username": "root", "dialect": "mysql"}
        for engine, files, remedy in (
            ("mongodb", f"{connect}('mongodb://localhost/shop')", "MONGODB_URI in place of the"),
            ("mongodb", f"{connect}('mongodb+srv://me:' + f('x') + '@a.example/b')", "whole URL"),
            ("mariadb", MYSQL + "mysql.createPool({ port: 3307 })", "(process.env.DB_PORT) there"),
            ("mariadb", MYSQL + "mysql.createPool({ user: 'root' })", "DB_PASSWORD as password"),
            (
                "mariadb",
                {"config/config.json": {"production": login}, "models/index.js": models},
                'add the line "use_env_variable": "DATABASE_URL",',
            ),
        ):
            self.assertIn(remedy, fixed_login(site(files), engine)[1])
        self.assertIsNone(fixed_login(site(MYSQL + "mysql.createPool({ port: 3306 })"), "mariadb"))

    def test_code_that_misses_a_server_on_another_port_is_named(self):
        sequelize = "new (require('sequelize'))"
        add = "add port: Number(process.env.DB_PORT), after the opening brace in app.js, line 2"
        for engine, driver, code, remedy in (
            ("mariadb", "mysql2", f"{MYSQL}mysql.createPool({FROM_ENV})", add),
            ("mariadb", "mysql2", MYSQL + "mysql.createPool({ port: 3306 })", "DB_PORT) there"),
            ("mariadb", "mysql2", MYSQL + "mysql.createPool(`mysql://${env.UNO}@/`)", "whole URL"),
            ("mariadb", "mysql2", MYSQL + "mysql.createPool({ port: 4000 })", ""),
            ("mariadb", "mysql2", MYSQL + "mysql.createPool({ host, port: env.PUERTO })", ""),
            ("mariadb", "mysql2", MYSQL + "mysql.createPool(env.ENLACE)", ""),
            ("postgres", "sequelize", f"\n{sequelize}({FROM_ENV})", add),
            ("postgres", "pg", f"new (require('pg').Pool)({FROM_ENV})", ""),  # it reads PGPORT
        ):
            found = site(code, driver)
            _, advised = fixed_login(found, engine, "4000") or ("", "")
            self.assertIn(remedy, advised, code)
            self.assertEqual(bool(advised), bool(remedy), code)
        found = site(f"{MYSQL}mysql.createPool({FROM_ENV})")
        self.assertIsNone(fixed_login(found, "mariadb", "3306"))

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
            warning = "".join(login_warnings(site(code), "shop", "mongodb"))
            self.assertEqual(
                "in place of the whole URL (app.js, line 1)" in warning, is_fixed, code
            )

    def test_url_from_a_settings_file_is_replaced_at_the_call(self):
        for url in ("require('./keys.json').url", "require('config').get('url')"):
            files = {"keys.json": {"url": "mongodb://a/b"}}
            files["db.js"] = f"const url = {url}\nrequire('mongoose').connect(url, {{}})"
            (warning,) = login_warnings(site(files), "shop", "mongodb")
            self.assertIn("first argument of connect(...) (db.js, line 2)", warning)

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
            self.assertEqual(bypasses(found, login), is_bypassed, url)

    def test_driver_that_is_too_old_for_mongodb_is_named(self):
        for name, version, is_old in (
            ("mongoose", "5.4.23", True),
            ("mongoose", "5.13.2", False),
            ("mongoose", "10.0.0", False),
            ("mongodb", "2.2.36", True),
            ("mongodb", "3.2.0", False),
        ):
            found = site({f"node_modules/{name}/package.json": {"version": version}}, name)
            self.assertEqual(any(old_mongodb_driver(found.project, "shop")), is_old, version)

    def test_start_file_without_an_extension_is_read(self):
        files = {"bin/www": "require('mongoose').connect(process.env.ENLACE)"}
        self.assertEqual(traced(files, "mongodb"), {"ENLACE": "url"})

    def test_defaults_and_setup_connections_are_not_fixed(self):
        for code in (
            "mysql.createPool({ database: process.env.BASE || 'shop' })",
            "mysql.createPool({ database: options.name || 'shop', host: process.env.DONDE })",
            f"mysql.createConnection({{ database: 'mysql' }}); mysql.createPool({FROM_ENV})",
        ):
            self.assertEqual(login_warnings(site(MYSQL + code), "shop", "mariadb"), [], code)

    def test_database_that_nothing_reads_gets_the_placeholders(self):
        (warning,) = login_warnings(site("open(settings)"), "shop", "postgres")
        self.assertIn("-s env.NAME '{postgres.url}'", warning)
        for code in ("new (require('pg').Pool)()", "open(process.env.DATABASE_URL)"):
            self.assertEqual(login_warnings(site(code), "shop", "postgres"), [], code)


class SecretTests(SynchronousTestCase):
    def test_constant_is_not_taken_for_a_variable(self):
        constant = "export const SECRET = 'fixed'\n"
        self.assertEqual(site(constant).secrets(), ())
        self.assertEqual(site("const SECRET = process.env.OTHER").secrets(), ())
        self.assertEqual(
            site(f"{constant}use(process.env.SECRET || SECRET)").secrets(), ("SECRET",)
        )

    def test_cookie_that_needs_https_is_found(self):
        for code, is_secure in (
            ("session({ cookie: { secure: true } })", True),
            ("res.cookie('a', b, { httpOnly: true, secure: env.NODE_ENV !== 'dev' })", True),
            ("({ cookie: { path: '/', secure: app.inProduction } })", True),
            ("session({ cookie: { secure: 'auto' } })", False),
            ("session({ cookie: { maxAge: 1, /* secure: true */ } })", False),
            ("createTransport({ port: 465, secure: true })", False),
        ):
            self.assertEqual(site(code).code.secure_cookie is not None, is_secure, code)

    def test_variable_that_signs_is_a_secret(self):
        for code in (
            JWT + "jwt.sign({ id }, process.env.firma, { expiresIn: '1h' })",
            JWT + "const key = process.env.firma || 'abc'\nconst make = (id) => jwt.sign(id, key)",
            JWT + "await require('util').promisify(jwt.sign)({ id }, process.env.firma)",
            JWT + "const sign = promisify(jwt.sign); sign({ id }, process.env.firma)",
            "import { sign } from 'jsonwebtoken'; sign(user, process.env.firma as string)",
            "app.use(require('express-session')({ secret: process.env.firma }))",
            "import session from 'cookie-session'; session({ keys: [process.env.firma] })",
            "app.use(require('cookie-parser')(process.env.firma))",
            "app.keys = [process.env.firma]",
            "const Jwt = require('@hapi/jwt'); Jwt.token.generate(user, process.env.firma)",
            "this.tokens.signAsync(user, { secret: process.env.firma, expiresIn: '1d' })",
            """import { SignJWT } from 'jose'
            const key = new TextEncoder().encode(process.env.firma)
            await new SignJWT(user).setProtectedHeader({ alg: 'HS256' })
              .sign(key)""",
        ):
            self.assertEqual(site({"src/app/api/auth/login/route.ts": code}).secrets(), ("firma",))

    def test_keys_of_others_are_not_made_up(self):
        for code in (
            JWT + "jwt.verify(token, process.env.firma)",
            JWT + "jwt.sign(user, process.env.firma, { algorithm: 'RS256' })",
            JWT + "const a = { secret: process.env.firma }; jwt.sign(user, user.secret)",
            "require('crypto').createHmac('sha256', process.env.firma)",
            "require('next-auth')({ providers: [GitHub({ clientSecret: process.env.firma })] })",
        ):
            self.assertEqual(site(code).secrets(), (), code)

    def test_library_gets_the_secret_that_it_reads_itself(self):
        self.assertEqual(site("", "better-auth").secrets(), ("BETTER_AUTH_SECRET",))
        self.assertEqual(site("env.AUTH_SECRET", "next-auth").secrets(), ("AUTH_SECRET",))

    def test_lifetime_without_a_default_gets_one(self):
        code = JWT + "jwt.sign(a, b, { expiresIn: %s })"
        self.assertEqual(site(code % "process.env.VIDA").lifetimes(), {"VIDA": "1d"})
        self.assertEqual(site(code % "`${config.get('VIDA')}s`").lifetimes(), {"VIDA": "86400"})
        for other in ("process.env.VIDA || '2h'", "Number(process.env.VIDA)", "env.VIDA * 60"):
            self.assertEqual(site(code % other).lifetimes(), {}, other)
        loads = "dotenv.config({ path: './config.env' })\n" + code % "process.env.VIDA"
        self.assertEqual(site({"app.js": loads, "config.env": "VIDA=90d"}).lifetimes(), {})

    def test_placeholder_is_found_however_the_site_has_it_for_a_default(self):
        for code in (
            "const { PORT, ADMIN_PASSWORD = 'change_me', A = 1 } = process.env",
            "z.object({ ADMIN_PASSWORD: z.string().min(8).default('change_me') })",
            "cleanEnv(process.env, { ADMIN_PASSWORD: str({ default: 'change_me' }) })",
            "config.get<string>('ADMIN_PASSWORD', 'change_me')",
            "env.get('ADMIN_PASSWORD').required().default('change_me').asString()",
            "convict({ admin: { format: String, default: 'change_me', env: 'ADMIN_PASSWORD' } })",
            "dotenv.config({ path: `${__dirname}/config/config.env` })",
        ):
            known = site({"app.js": code, "config/config.env": "ADMIN_PASSWORD=change_me"})
            self.assertEqual(known.guessable_passwords(), ["ADMIN_PASSWORD"], code)
        mapped = {
            "config/custom-environment-variables.json": {"admin": {"pw": "ADMIN_PASSWORD"}},
            "config/default.json": {"admin": {"pw": "change_me"}},
        }
        self.assertEqual(site(mapped).guessable_passwords(), ["ADMIN_PASSWORD"])
        self.assertEqual(site("const ADMIN_PASSWORD = 'change_me'").guessable_passwords(), [])

    def test_placeholders_are_told_from_real_values(self):
        def found(env, code=""):
            known = site({".env": env, "app.js": code})
            return [*known.guessable_passwords(), *known.guessable_secrets()]

        for value in ("change_me", '"ChangeMe123!"', "admin # a", "<password>", "your-secret-here"):
            self.assertEqual(found(f"ADMIN_PASSWORD={value}"), ["ADMIN_PASSWORD"], value)
        self.assertEqual(found("", "process.env.ADMIN_PASS || 'admin123'"), ["ADMIN_PASS"])
        self.assertEqual(found("DOOR_KEY=1234", "a === process.env.DOOR_KEY"), ["DOOR_KEY"])
        for name, value in (("SENHA_ADMIN", "change_me"), ("ADMIN_PW", "admin")):
            self.assertEqual(found(f"{name}={value}", f"a !== process.env.{name}"), [name])
        for name, value in (("STUFE", "production"), ("ADMIN_USER", "change_me")):
            self.assertEqual(found(f"{name}={value}", f"a !== process.env.{name}"), [])
        self.assertEqual(found("firma=secret", JWT + "jwt.sign(a, process.env.firma)"), ["firma"])
        for env in ("PASSWORD=", "PASSWORD=k8Zq0vX2", "SMTP_PASSWORD=change_me", "DB_PASS=root"):
            self.assertEqual(found(env), [], env)
        database = MYSQL + "mysql.createPool({ password: process.env.PASSWORD })"
        self.assertEqual(found("PASSWORD=root", database), [])

    def test_placeholder_of_unknown_use_is_doubtful(self):
        names = ("EDITOR_PASSWORD", "ADMIN_SENHA", "ADMIN_PASSWORD", "MAIL_PASS", "UNREAD_PASS")
        code = "".join(f"use(process.env.{name});" for name in names[:3])
        files = {
            ".env": "".join(f"{name}=change_me\n" for name in names),
            "app.js": code + "send({ pass: process.env.MAIL_PASS })",
        }
        self.assertEqual(site(files).doubtful_passwords(), [*names[:2]])

    def test_values_outside_the_list_of_placeholders_are_doubtful_by_their_use(self):
        for code, env, wanted in (
            ("given === process.env.EDITOR_PASSWORD", "letmein", ["EDITOR_PASSWORD"]),
            ("given === process.env.EDITOR_PASSWORD", "k8Zq0vX2k8Zq0vX2", []),
            ("use(process.env.EDITOR_PASSWORD)", "letmein", ["EDITOR_PASSWORD"]),
            ("createTransport({ pass: process.env.EDITOR_PASSWORD })", "letmein", []),
            ("hmac(process.env.SIGN || 'dev-secret-do-not-use-in-prod')", "", ["SIGN"]),
            ("createHmac('sha256', process.env.A || 'dev')", "", ["A"]),
            ("read(process.env.PLACE || '/run/secret-files')", "", []),
        ):
            files = {".env": f"EDITOR_PASSWORD={env}", "app.js": code}
            self.assertEqual(site(files).doubtful_passwords(), wanted, code)

    def test_secret_in_a_file_that_is_loaded_from_the_root_is_no_variable(self):
        code = JWT + "jwt.sign(a, require('config.json').secret)"
        found = site({"a/b.js": code, "config.json": '{"secret": "USE YOUR OWN SECRET"}'})
        self.assertEqual((found.code.signing.fixed.path, found.secrets()), ("config.json", ()))

    def test_argument_of_an_unknown_method_is_no_fixed_name(self):
        code = "mysql.createPool({ database: new URL(process.env.A).pathname.slice(1) })"
        self.assertIsNone(fixed_login(site(MYSQL + code), "mariadb"))

    def test_secret_is_traced_through_the_settings_of_express(self):
        code = "app.set('clave', process.env.CLE || 'a'); jwt.sign(a, request.app.get('clave'))"
        self.assertEqual(site(JWT + code).secrets(), ("CLE",))

    def test_secret_of_a_few_words_can_be_found_by_trying(self):
        for value, wanted in (
            ("mi_firma_secreta", ["CLE"]),
            ("thisismynewcourse", ["CLE"]),
            ("your-super-secret-key-min-32-chars", ["CLE"]),
            ("k8Zq0vX2k8Zq0vX2", []),
        ):
            files = {".env": f"CLE={value}", "app.js": JWT + "jwt.sign(a, process.env.CLE)"}
            self.assertEqual(site(files).short_secrets(), wanted)
            self.assertEqual(site(files).written_secrets(), ["CLE"])

    def test_secret_is_traced_through_a_constructor(self):
        code = "class T { constructor(key) { this.key = key } make() { jwt.sign(a, this.key) } }"
        self.assertEqual(site(f"{JWT}{code}\nnew T(process.env.CLE || 'a')").secrets(), ("CLE",))

    def test_secret_that_is_fixed_in_the_code_is_found(self):
        self.assertEqual(site(JWT + "jwt.sign(a, 'members')").code.signing.fixed.line, 2)
        self.assertIsNone(site(JWT + "jwt.sign(a, process.env.A || 'b')").code.signing.fixed)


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
        self.assertEqual(traced(files, "postgres"), {})

    def test_public_variable_that_the_driver_needs_is_set_with_a_warning(self):
        name = "NEXT_PUBLIC_DATABASE_URL"
        for code in (self.POOL.format(name), f"unknown(process.env.{name})"):
            [warning] = published_logins("shop", site(code, "pg").variables("postgres"))
            self.assertIn(name, warning)

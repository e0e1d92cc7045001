"""Variables are recognized by what the code does with them, whatever their names."""

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.databases.needs import SiteDatabases
from tests.detect.support import Tree, package

MYSQL = "const mysql = require('mysql2/promise')\n"
JWT = "const jwt = require('jsonwebtoken')\n"


def site(files, *dependencies):
    files = {"app.js": files} if isinstance(files, str) else files
    return SiteDatabases(Project(Tree({"package.json": package(*dependencies), **files})))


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

    def test_typeorm_without_a_file_gets_the_examples_of_its_own_variables(self):
        files = {".env.example": "TYPEORM_CONNECTION= postgres\nTYPEORM_SYNCHRONIZE=true\n"}
        self.assertEqual(
            site(files, "typeorm").example_values().adopted, {"TYPEORM_CONNECTION": "postgres"}
        )
        self.assertEqual(
            site({**files, "ormconfig.json": "{}"}, "typeorm").example_values().adopted, {}
        )

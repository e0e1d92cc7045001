"""The variables that an app needs."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.databases.analysis import analyse_databases
from ood.detect.request import SOURCES, AnalysisRequest
from ood.detect.variables.analysis import analyse_variables
from ood.detect.variables.facts import VariableFacts
from tests.detect.support import Tree, package

NEXT_FILE = " --- "
JWT = "const jwt = require('jsonwebtoken');"
RANDOM = "(random)"


def analysed(code: str, files: dict[str, Any] | None = None) -> VariableFacts:
    sources = {f"{number}.ts": part for number, part in enumerate(code.split(NEXT_FILE))}
    project = Project(Tree({**sources, **(files or {})}))
    request = AnalysisRequest(stage=SOURCES, root="", app="shop")
    return analyse_variables(project, request, analyse_databases(project, request))


def required(code: str, files: dict[str, Any] | None = None) -> set[str]:
    return {variable.name for variable in analysed(code, files).missing(["SET"])}


def supplied(code: str, files: dict[str, Any] | None = None) -> dict[str, str]:
    """Return the required variables for which ood knows a value."""
    missing = analysed(code, files).missing(())
    return {each.name: each.value or RANDOM for each in missing if each.value or each.secret}


class RequiredTests(SynchronousTestCase):
    def test_variable_without_a_fallback_is_required(self) -> None:
        programs = (
            "use(process.env['AB'], process.env.PORT, process.env.TESTING_URL, process.env.SET)",
            "const { AB: a } = process.env",
            "Number(process.env.AB)",
            "const { env = process.env } = options; use(env, process.env.AB)",
            "configService.get('AB', { infer: true })",
            "Joi.object({ AB: Joi.number().port().required() }).validate(process.env)",
            "rules({ AB: Env.schema.boolean() })",
            "cleanEnv(process.env, { AB: str() })",
            "use(process.env.AB ?? (() => { throw new Error() })())",
            "function a() { if (!process.env.AB) return res.status(500).send('misconfigured') }",
            "if (isProd && !process.env.AB) process.exit(1); use(process.env.AB || 'dev')",
            "const a = process.env.AB || 'dev'; if (isProd && a === 'dev') throw new Error()",
        )
        self.assertEqual([code for code in programs if required(code) != {"AB"}], [])

    def test_variable_with_a_fallback_or_a_test_is_optional(self) -> None:
        programs = (
            "use(process.env.AB) --- use(process.env.AB ?? 'a')",
            "parseInt(process.env.AB, 10) || 5",
            "use(process.env.AB || '')",
            "use(process.env.AB || process.env.SET)",
            "use(process.env.SET || process.env.AB)",
            "use(process.env.AB || process.env.CD || 'a')",
            "use(process.env.AB === '1')",
            "configService.get('AB', 1); env.get('CD').default(1); headers.get('ETAG')",
            "Joi.object({ AB: Joi.string() }); use(env.AB)",
            "rules({ AB: Env.schema.string.optional() })",
            "if (process.env.AB) use(process.env.AB)",
        )
        self.assertEqual([*filter(required, programs)], [])

    def test_blank_examples_are_required_whoever_reads_them(self) -> None:
        example = "PORT=\nCLIENT=sqlite\n# NOTES=\nSALT=changeme\nOWN=\nSET=<here>\nPOOL=''"
        self.assertEqual(required("", {".env": "OWN=1", ".env.example": example}), {"SALT", "POOL"})

    def test_dotenv_safe_requires_every_variable_of_the_example(self) -> None:
        files = {"package.json": package("dotenv-safe"), ".env.example": "CACHE=false"}
        self.assertEqual(required("process.env.CACHE === 'true'", files), {"CACHE"})

    def test_typeorm_without_a_file_gets_the_examples_of_its_own_variables(self) -> None:
        example = "TYPEORM_CONNECTION= postgres\nTYPEORM_SYNCHRONIZE=true\n"
        files = {"package.json": package("typeorm"), ".env.example": example}
        self.assertEqual(supplied("", files), {"TYPEORM_CONNECTION": "postgres"})
        self.assertEqual(supplied("", {**files, "ormconfig.json": "{}"}), {})


class SecretTests(SynchronousTestCase):
    def test_variable_that_signs_is_a_secret(self) -> None:
        programs = (
            "jwt.sign({ id }, process.env.firma, { expiresIn: '1h' })",
            "const key = process.env.firma || ''; const make = (id) => jwt.sign(id, key)",
            "await require('util').promisify(jwt.sign)({ id }, process.env.firma)",
            "const sign = promisify(jwt.sign); sign({ id }, process.env.firma)",
            "import { sign } from 'jsonwebtoken'; sign(user, process.env.firma as string)",
            "app.use(require('express-session')({ secret: process.env.firma }))",
            "import session from 'cookie-session'; session({ keys: [process.env.firma] })",
            "app.use(require('cookie-parser')(process.env.firma))",
            "app.keys = [process.env.firma]",
            "const Jwt = require('@hapi/jwt'); Jwt.token.generate(user, process.env.firma)",
            "this.tokens.signAsync(user, { secret: process.env.firma, expiresIn: '1d' })",
            "app.set('clave', process.env.firma); jwt.sign(a, request.app.get('clave'))",
            """class T { constructor(key) { this.key = key } make() { jwt.sign(a, this.key) } }
            new T(process.env.firma)""",
            """import { SignJWT } from 'jose'
            const key = new TextEncoder().encode(process.env.firma)
            await new SignJWT(user).setProtectedHeader({ alg: 'HS256' }).sign(key)""",
        )
        wrong = [code for code in programs if supplied(JWT + code) != {"firma": RANDOM}]
        self.assertEqual(wrong, [])

    def test_secret_is_known_by_its_name(self) -> None:
        for code in ("use(env.JWT_SECRET, env.STRIPE_SECRET)", "need('JWT_SECRET')"):
            self.assertEqual(supplied(code), {"JWT_SECRET": RANDOM})

    def test_keys_of_others_and_optional_ones_are_not_made_up(self) -> None:
        programs = (
            "jwt.verify(token, process.env.firma)",
            "jwt.sign(user, process.env.firma, { algorithm: 'RS256' })",
            "const a = { secret: process.env.firma }; jwt.sign(user, user.secret)",
            "require('crypto').createHmac('sha256', process.env.firma)",
            "require('next-auth')({ providers: [GitHub({ clientSecret: process.env.firma })] })",
            "export const SECRET = 'USE YOUR OWN SECRET'",
            "const key = env('APP_SECRET', ''); if (key === '') guest()",
            "use(process.env.APP_SECRET || readFileSync('key'))",
            "exports.key = process.env.APP_SECRET --- if (require('./0').key) lock()",
        )
        self.assertEqual([code for code in programs if supplied(JWT + code)], [])

    def test_library_gets_the_secret_that_it_reads_itself(self) -> None:
        files = {"package.json": package("better-auth")}
        self.assertEqual(supplied("", files), {"BETTER_AUTH_SECRET": RANDOM})
        self.assertEqual(supplied("env.AUTH_SECRET", files), {"AUTH_SECRET": RANDOM})

    def test_lifetime_comes_only_from_an_example(self) -> None:
        for read in ("process.env.VIDA", "`${config.get('VIDA')}s`"):
            code = JWT + f"jwt.sign(a, b, {{ expiresIn: {read} }})"
            self.assertEqual(supplied(code), {})
            self.assertEqual(supplied(code, {".env.example": "VIDA=600"}), {"VIDA": "600"})

    def test_secret_with_a_default_is_not_required(self) -> None:
        for code in (
            "const { PORT, JWT_SECRET = 'old', A = 1 } = process.env",
            "z.object({ JWT_SECRET: z.string().min(8).default('old') }).parse(env)",
            "cleanEnv(process.env, { JWT_SECRET: str({ default: 'old' }) })",
            "config.get<string>('JWT_SECRET', 'old')",
            "env.get('JWT_SECRET').required().default('old').asString()",
            "convict({ key: { format: String, default: 'old', env: 'JWT_SECRET' } })",
            "dotenv.config({ path: `${__dirname}/config/config.env` }); env.JWT_SECRET",
        ):
            self.assertEqual(supplied(code, {"config/config.env": "JWT_SECRET=old"}), {}, code)
        mapped = {"config/custom-environment-variables.json": {"key": "JWT_SECRET"}}
        self.assertEqual(supplied("", mapped), {"JWT_SECRET": RANDOM})
        self.assertEqual(supplied("", {**mapped, "config/default.json": {"key": "old"}}), {})

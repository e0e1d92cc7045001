"""Which signing keys ood may replace, and its advice on the others."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.variables.advice import public_key_advice
from tests.detect.support import package
from tests.detect.test_variables import JWT, analysed, supplied

KEY = "const key = process.env.JWT_SECRET || 'dev';"
SIGNS = KEY + "jwt.sign(user, key);"


def replaced(code: str, files: dict[str, Any] | None = None) -> list[str]:
    return [key.name for key in analysed(JWT + code, files).signing_keys if key.is_replaceable]


def advice(code: str, files: dict[str, Any] | None = None, **env: str) -> str:
    keys = analysed(JWT + code, files).signing_keys
    return "\n".join(map(str, public_key_advice("shop", keys, env)))


class ReplacementTests(SynchronousTestCase):
    def test_own_key_is_found_by_its_use(self) -> None:
        programs = (
            "const { SECRET = 'dev' } = process.env; jwt.sign(user, SECRET)",
            """jwt.sign(user, require('./1').auth.key)
            --- module.exports = { auth: { key: process.env.SECRET ?? 'dev' } }""",
            """import { env } from './1'; jwt.sign(user, env.SECRET) --- import { z } from 'zod'
            export const env = z.object({ SECRET: z.string().default('a') }).parse(process.env)""",
            """import { JwtModule } from '@nestjs/jwt'; this.tokens.sign(user)
            JwtModule.registerAsync({ useFactory: (c) => ({ secret: c.get('SECRET', 'a') }) })""",
            "function f() { const a = env.SECRET; if (a) return a; return 'a' } jwt.sign(u, f())",
            "require('express-session')({ secret: process.env.SECRET || randomBytes(32) })",
            "jwt.sign(user, process.env.SECRET || process.env.ADMIN_PASSWORD || 'dev')",
            "const cookie = createHmac('sha256', process.env.SECRET || 'dev').update(id).digest()",
            """import { SignJWT } from 'jose'
            const key = new TextEncoder().encode(process.env.SECRET || 'dev')
            const encrypt = (user) => new SignJWT(user).sign(key); encrypt({ id })""",
            "const token = jwt.sign(user, process.env.SECRET || 'dev'); bcrypt.hash(token, 10)",
            "const a = 'dev', key = env.SECRET || a; if (key === a) warn(); jwt.sign(user, key)",
            """const config = { a: env.SECRET || 'dev', b: env.VAULT }
            jwt.sign(user, config.a); createCipheriv('aes', config.b, iv)""",
        )
        self.assertEqual([code for code in programs if replaced(code) != ["SECRET"]], [])

    def test_key_of_any_name_is_its_own_if_the_app_signs_and_verifies(self) -> None:
        code = "const key = process.env.FIRMA || 'dev'; jwt.sign(user, key);"
        self.assertEqual(replaced(code + "jwt.verify(token, key)"), ["FIRMA"])
        self.assertEqual(replaced(code), [])

    def test_key_that_must_match_one_in_the_code_stays_and_is_reported(self) -> None:
        for code in (
            SIGNS + "jwt.verify(token, key); jwt.verify(socket.token, 'dev')",
            KEY + "jwt.sign(user, 'dev'); jwt.verify(token, key)",
            "jwt.sign(user, 'dev'); jwt.verify(token, process.env.JWT_SECRET)",
            "jwt.sign(user, process.env.JWT_SECRET); jwt.verify(token, 'dev')",
        ):
            self.assertEqual(replaced(code), [], code)
            self.assertIn("JWT_SECRET differs", advice(code, JWT_SECRET="random"))
            self.assertIn("have the developer", advice(code, JWT_SECRET="dev"))

    def test_key_in_the_code_for_other_tokens_does_not_matter(self) -> None:
        code = SIGNS + "jwt.sign(mail, 'reset'); jwt.verify(link, 'reset')"
        self.assertEqual(replaced(code), ["JWT_SECRET"])

    def test_key_that_protects_data_stays(self) -> None:
        uses = (
            "createCipheriv('aes', key.padEnd(32).slice(0, 32), iv)",
            "const raw = createHash('sha256').update(key).digest(); createCipheriv('a', raw, iv)",
            "function a() { return createHash('md5').update(key).digest() } createCipheriv(b, a())",
            "crypto.scryptSync(process.env.VAULT_KEY || key, 'salt', 32)",
            " --- CryptoJS.AES.encrypt(note, process.env.JWT_SECRET || 'dev')",
            """export const raw = createHash('sha256').update(key).digest()
            --- import { raw } from './0'; createCipheriv('aes', raw, iv)""",
            "function seal(text, a) { createCipheriv('aes', Buffer.from(a), iv) } seal(note, key)",
            "bcrypt.hash(password + key, 10)",
            "createHmac('sha256', key).update(password).digest('hex')",
        )
        self.assertEqual([use for use in uses if replaced(SIGNS + use)], [])

    def test_key_that_another_party_knows_stays(self) -> None:
        programs = (
            KEY + "jwt.verify(token, key)",
            KEY + "new Strategy({ secretOrKey: key })",
            SIGNS + "fetch(url, { headers: { 'X-Key': key } })",
            SIGNS + "if (request.query.key === key) admit()",
            "createHmac('sha256', env.APP_SECRET || 'dev'); check(token, 'x-hub-signature')",
            "const a = env.OFFICE_SECRET || 'a'; jwt.sign(env.OFFICE_URL, a); jwt.verify(b, a)",
        )
        self.assertEqual([*filter(replaced, programs)], [])
        compose = """services:
          web: {build: .}
          rest: {image: postgrest/postgrest, environment: [PGRST_JWT_SECRET=dev]}"""
        self.assertEqual(replaced(SIGNS, {"compose.yml": compose}), [])

    def test_required_key_of_another_service_is_not_made_up(self) -> None:
        self.assertEqual(supplied(JWT + "jwt.verify(token, env.JWT_SECRET)"), {})
        files = {"package.json": package("@supabase/supabase-js")}
        self.assertEqual(supplied(JWT + "jwt.sign(user, env.SUPABASE_JWT_SECRET)", files), {})

    def test_only_a_placeholder_in_an_env_file_is_replaced(self) -> None:
        real = "AUTH_SECRET=k3J9x0Qw7Lm2Zp5Rt8Vb"
        for files, names in (
            ({".env": "AUTH_SECRET=your-secret-here", ".env.example": real}, ["AUTH_SECRET"]),
            ({".env": "AUTH_SECRET=your-secret-here"}, ["AUTH_SECRET"]),
            ({".env": real, ".env.example": real}, ["AUTH_SECRET"]),
            ({".env": real}, []),
        ):
            self.assertEqual(replaced("", {"package.json": package("next-auth"), **files}), names)


class AdviceTests(SynchronousTestCase):
    def test_advice_lasts_while_the_value_is_in_the_source(self) -> None:
        files = {".env.example": "JWT_SECRET=sample"}
        self.assertIn("from 0.ts:1", advice(SIGNS, files))
        self.assertIn("from .env.example:1", advice(SIGNS, files, JWT_SECRET="sample"))
        self.assertEqual(advice(SIGNS, files, JWT_SECRET="mine"), "")

    def test_remedy_says_what_a_new_key_costs(self) -> None:
        self.assertIn("logs everyone out", advice(SIGNS))
        self.assertIn("data unusable", advice(SIGNS + "new Cryptr(key)"))
        self.assertIn("another service", advice(KEY + "jwt.verify(token, key)"))

    def test_env_file_that_overrides_variables_has_to_be_changed(self) -> None:
        code = SIGNS + "require('dotenv').config({ override: true })"
        files = {".env": "JWT_SECRET=changeme"}
        self.assertEqual(replaced(code, files), [])
        self.assertIn("changed there", advice(code, files, JWT_SECRET="mine"))

    def test_computed_fallback_is_not_public(self) -> None:
        fallbacks = (
            "randomBytes(32).toString('hex')",
            "readFileSync('key', 'utf8')",
            "persisted('key')",
            "(process.env.NODE_ENV === 'production' ? undefined : 'dev')",
            "`dev-${Math.random()}`",
        )
        programs = (f"jwt.sign(user, process.env.JWT_SECRET || {each})" for each in fallbacks)
        self.assertEqual([*filter(advice, programs)], [])

"""ood adopts data from a site's examples, but no switches and no command lines."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.databases.needs import SiteDatabases
from ood.detect.variables.examplevalues import ExampleValues
from tests.detect.support import Tree

NEXT_FILE = " --- "
SWITCHES = """
const a = process.env.X; if (a) open()
const a = process.env.X; if (!a) throw new Error('sign in')
const a = process.env.X; if (user || a) open()
const a = process.env['X']; a && open()
const a = process.env.X; a || login()
const a = process.env.X; use(a ? open : login)
const a = process.env.X; send(`${a ? 'open' : 'closed'}`)
const a: string = process.env.X as string; use(a !== 'strict')
const a = process.env.X!; const b = a ?? 'no'; use(!!b)
const a = `${process.env.X}`; if (a) open()
const a = test ? 'a' : process.env.X; if (a) open()
let a; function load() { a = process.env.X } if (a) open()
use('open' === process.env.X)
use(user && process.env.X)
use(Boolean(process.env.X))
use(Number(process.env.X) >= 1)
use(process.env.X.trim().toLowerCase() === 'open')
use(process.env.X.split(',').includes('open'))
use(['open', '2'].includes(process.env.X))
use(/open/.test(process.env.X))
use(guards[process.env.X])
switch (process.env.X) { case 'open': open() }
const { X: a } = process.env; if (a) open()
const { X } = process.env; const b = { a: X }; if (b.a) open()
const b = { auth: { a: process.env.X } }; const { auth: { a } } = b; if (a) open()
const b = {}; b.a = process.env.X; if (b['a']) open()
module.exports = { a: process.env.X } --- const c = require('./0'); if (c.a) open()
const a = process.env.X; module.exports = { a } --- const { a } = require('./0'); if (a) open()
export const a = process.env.X --- import { a as b } from './0'; if (b) open()
export default () => ({ a: process.env.X }) --- if (this.config.get<string>('auth.a')) open()
start({ a: process.env.X }) --- function start({ a }) { if (a) open() }
class A { constructor() { this.a = process.env.X } b() { if (this.a) open() } }
class A { get a(): string { return this.c.get('X') } } --- if (config.a) open()
function a() { return process.env.X } if (a()) open()
const a = () => process.env.X; if (a()) open()
z.object({ X: z.coerce.boolean() })
z.object({ X: z.string().transform((v) => v === 'open') })
z.object({ X: z.string() }) --- if (env.X === 'open') open()
cleanEnv(process.env, { X: bool() })
env.get('X').required().asBool()
""".strip().splitlines()
DATA = """
send(process.env.X + ' ' + other)
send(`Hello ${process.env.X}`)
const { X } = process.env; use(X)
const a = process.env.X; if (!a) throw new Error('X is required'); use(a)
const a = process.env.X; if (a === undefined) { log('no'); process.exit(1) }
const config = { name: process.env.X }; if (!user.name) fail(); send(config.name)
const config = { pageSize: process.env.X }; if (req.query.pageSize) use(config.pageSize)
function a() { const b = process.env.X; use(b) } function c(b) { if (b) fail() }
const client = new Client(process.env.X); if (client.ready) use(client)
const a = process.env.X; use(req.query.a || a, other ? a : 'b')
const a = process.env.X; use(a.split(',').includes(file.type))
z.object({ X: z.string().min(1) }) --- use(env.X)
interface Env { X: string } use(config.getOrThrow<string>('X'))
export const a = process.env.X --- import { a } from './0'; use({ a })
""".strip().splitlines()


def examples(text: str, code: str, file: str = ".env.example") -> ExampleValues:
    sources = {f"{number}.ts": part for number, part in enumerate(code.split(NEXT_FILE))}
    return SiteDatabases(Project(Tree({file: text, **sources}))).example_values()


def adopting(value: str, *programs: str) -> list[str]:
    return [code for code in programs if examples(f"X={value}", code).adopted == {"X": value}]


class SwitchTests(SynchronousTestCase):
    def test_value_that_the_code_tests_is_not_adopted(self) -> None:
        for value in ("open", "2", "1"):
            self.assertEqual(adopting(value, *SWITCHES), [], value)

    def test_value_is_followed_into_the_sites_functions(self) -> None:
        for function in (
            "const check = (a, value) => ['open'].includes(value)",
            "function check(a, value: string): boolean { return value === 'open' }",
        ):
            self.assertEqual(adopting("open", f"{function} --- check(1, process.env.X)"), [])

    def test_switch_in_a_component_is_found(self) -> None:
        files = {
            ".env.example": "X=open",
            "config.ts": "export const config = { mode: process.env.X }",
            "app/page.tsx": "const page = <p>{config.mode === 'open' && <Admin />}</p>",
        }
        self.assertEqual(SiteDatabases(Project(Tree(files))).example_values().adopted, {})

    def test_boolean_is_not_adopted_even_if_only_a_package_tests_it(self) -> None:
        for value in ("1", "0", "true", "false", "y", "always"):
            self.assertEqual(adopting(value, "connect({ dropSchema: process.env.X })"), [], value)

    def test_name_can_show_a_switch_that_only_a_package_tests(self) -> None:
        self.assertEqual(examples("SKIP_AUTH=local", "auth({ skip: env.SKIP_AUTH })").adopted, {})

    def test_data_is_adopted(self) -> None:
        for value in ("shop", "20", "7d"):
            self.assertEqual({*DATA} - {*adopting(value, *DATA)}, set(), value)

    def test_one_is_an_amount_only_if_its_name_says_so(self) -> None:
        programs = [
            "wait(process.env.X * 1000)",
            "const a = parseInt(process.env.X, 10); if (rows.length >= a) stop()",
            "const a = +process.env.X; if (isNaN(a) || a < 1) throw new Error('bad X')",
            "z.object({ X: z.coerce.number() })",
        ]
        self.assertEqual(adopting("5", *programs), programs)
        self.assertEqual(adopting("1", *programs), [])
        self.assertEqual(examples("POOL_SIZE=1", "use(env.POOL_SIZE)").adopted, {"POOL_SIZE": "1"})

    def test_word_that_the_code_spells_out_is_a_switch_wherever_it_goes(self) -> None:
        programs = (
            "require('./1')(process.env.X) --- module.exports = (a) => a === 'none'",
            "app.set('a', process.env.X); if (app.get('a') === 'none') open()",
            "const a = process.env.X.split(','); const on = (b) => a.includes(b); on('none')",
        )
        for value in ("none", "search,none"):
            self.assertEqual(adopting(value, *programs), [])

    def test_name_of_a_module_is_a_switch(self) -> None:
        files = {
            ".env.example": "X=fake",
            "app.js": "require(`./auth/${process.env.X}`)",
            "auth/fake.js": "module.exports = () => true",
        }
        self.assertEqual(SiteDatabases(Project(Tree(files))).example_values().adopted, {})

    def test_value_is_adopted_if_a_visitor_without_a_role_would_equal_its_absence(self) -> None:
        program = "if (visitor.role === process.env.X) render('admin')"
        self.assertEqual(adopting("admin", program), [program])

    def test_limits_and_display_values_are_adopted_although_they_are_tested(self) -> None:
        for name, value in {"MAX_LOGINS": "5", "BCRYPT_ROUNDS": "12", "CURRENCY": "EUR"}.items():
            found = examples(f"{name}={value}", f"const a = process.env.{name}; if (a) use()")
            self.assertEqual(found.adopted, {name: value})

    def test_name_of_a_cookie_may_be_looked_up(self) -> None:
        found = examples("COOKIE_NAME=sid", "if (req.cookies[process.env.COOKIE_NAME]) greet()")
        self.assertEqual(found.adopted, {"COOKIE_NAME": "sid"})

    def test_production_is_safe_although_the_code_tests_it(self) -> None:
        found = examples("STAGE=development", "use('production' === env.STAGE)")
        self.assertEqual(found.adopted, {"STAGE": "production"})


class CommandLineTests(SynchronousTestCase):
    def readme(self, text: str) -> ExampleValues:
        return examples(f"```sh\n{text}\n```", "use(process.env.X)", "README.md")

    def test_command_line_sets_no_variable(self) -> None:
        for line in ("X=5 npm start", "X=all knex seed", "X='a' node .", "X=5 \\", "export X=5"):
            self.assertEqual(self.readme(line).adopted, {}, line)
        self.assertEqual(examples("X=5 npm start", "use(process.env.X)").adopted, {})

    def test_command_does_not_hide_a_listed_value(self) -> None:
        found = self.readme("X=20\nX=5 jest")
        self.assertEqual(found.adopted, {"X": "20"})
        self.assertTrue(found.is_unsafe("X", "5 jest"))

    def test_text_with_spaces_is_no_command(self) -> None:
        for written in ("My shop", "'my shop'", "7 days", "en, de"):
            self.assertEqual(self.readme(f"X={written} # a").adopted, {"X": written.strip("'")})

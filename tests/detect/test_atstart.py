"""What a server does to its tables as it starts, and what it fails to do."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.orms.tools import Sources
from ood.detect.schema.erasing import emptying_at_start, may_erase
from ood.detect.schema.newcolumns import Column, may_alter, unadded_columns
from tests.detect.test_pitfalls import project

ERASE = "await User.deleteMany({})"
SEEDS = f"async function seedDB() {{\n {ERASE}\n}}\nmodule.exports = seedDB"


def server(code, seeds=""):
    main = f"const seedDB = require('./seeds')\n{code}\napp.listen(3000)"
    return Sources(project({"app.js": main, "seeds.js": seeds}))


class ErasingTests(SynchronousTestCase):
    def test_seed_counts_if_the_start_calls_it(self):
        for call, is_erasing in (
            ("seedDB()", True),
            ("connect().then(async () => { await seedDB() }).catch(console.error)", True),
            ("connect().then(seedDB)", True),
            ("(async () => { try { await seedDB() } catch (error) {} })()", True),
            ("const main = async (): Promise<void> => { seedDB() }\nmain()", True),
            ("class A { async onModuleInit() { await seedDB() } }", True),
            ("// seedDB()", False),
            ("if (process.env.RESET) seedDB()", False),
            ("if (process.env.RESET)\n seedDB()", False),
            ("if (a) { b() } else { seedDB() }", False),
            ("app.post('/reset', (request, response) => { seedDB() })", False),
            ("app.post('/reset', seedDB)", False),
            ("function main() { if (count) return; seedDB() }\nmain()", False),
            ("module.exports = { reset() { seedDB() } }", False),
        ):
            sources = server(f";{call}", SEEDS)
            self.assertEqual([*emptying_at_start(sources)], [("seeds.js", 2)] * is_erasing, call)
            self.assertTrue(may_erase(sources, ""))

    def test_only_statements_for_all_rows_count(self):
        for code, is_erasing in (
            ("db.query(`\n TRUNCATE users`)", True),
            ("Camp.remove({}, function (error) {})", True),
            ("db.query('DELETE FROM users WHERE id = 1')", False),
            ("db.delete(users).where(old)", False),
        ):
            self.assertEqual(any(emptying_at_start(server(code))), is_erasing, code)
            self.assertEqual(may_erase(server(code), ""), is_erasing, code)

    def test_server_may_erase_unless_its_sync_is_certainly_not_forced(self):
        for options, may in (
            ("", False),
            ("{ force: false }", False),
            ("{ force: a }", True),
            ("all", True),
        ):
            self.assertEqual(may_erase(server(f"db.sync({options})"), ""), may, options)

    def test_route_on_one_line_is_no_part_of_the_start(self):
        self.assertFalse(any(emptying_at_start(server(f"app.delete('/', async () => {ERASE})"))))


class ColumnTests(SynchronousTestCase):
    MODEL = "db.define('User', { name: DataTypes.STRING, %s })"

    def new(self, code, addition, **more):
        before = {"app.js": f"{code % ''}; app.listen(1)"}
        after = {"app.js": f"{code % addition}; app.listen(1)", **more}
        found = unadded_columns(Sources(project(after)), Sources(project(before)))
        return [f"{column.owner}.{column.name}" for column in found]

    def test_new_column_is_found_in_each_kind_of_declaration(self):
        for code, addition in (
            (self.MODEL, "bio: DataTypes.STRING(20), full: DataTypes.VIRTUAL"),
            ("User.init({ a: Sequelize.TEXT, %s })", "about: { type: T.TEXT, field: 'bio' }"),
            (self.MODEL % "" + "; %s", "Text.hasMany(models.User, { foreignKey: 'bio' })"),
            (self.MODEL + "; db.sync({ force: isTest })", "bio: DataTypes.TEXT"),
            ("q(`CREATE TABLE IF NOT EXISTS User (a int%s)`)", ", bio decimal(5,2), UNIQUE (a)"),
            (
                "@Entity() class User { @Column() a: string; %s }",
                "@Column({ a: 1 })\n bio?: string",
            ),
        ):
            self.assertEqual(self.new(code, addition), ["User.bio"], code)

    def test_column_that_something_adds_is_left_out(self):
        bio = "bio: DataTypes.TEXT"
        self.assertEqual(self.new(f"{self.MODEL}; db.sync({{ alter: true }})", bio), [])
        self.assertEqual(self.new(self.MODEL, bio, **{"migrations/2.js": ""}), [])
        self.assertEqual(self.new(f"{self.MODEL}; q('ALTER TABLE users ADD bio text')", bio), [])
        self.assertEqual(self.new("%s", self.MODEL % bio), [])

    def test_names_are_compared_as_an_orm_may_spell_them(self):
        column = Column("BlogEntry", "shortTitle", "a.js")
        self.assertEqual(column.table_without_it([("blog_entries", "id")]), "blog_entries")
        self.assertEqual(column.table_without_it([("blog_entries", "short_title")]), "")
        self.assertIsNone(column.table_without_it([("posts", "id")]))

    def test_migration_that_is_left_out_adds_nothing(self):
        before = Sources(project({"a.js": self.MODEL % ""}))
        after = Sources(project({"a.js": self.MODEL % "bio: T.TEXT", "migrations/1.js": ""}))
        self.assertEqual(unadded_columns(after, before, migrates=False)[0].name, "bio")

    def test_typeorm_may_add_columns_unless_that_is_off_in_production(self):
        for value, may in (
            ("false", False),
            ("process.env.NODE_ENV !== 'production'", False),
            ("process.env.SYNC", True),
        ):
            code = f"new DataSource({{ synchronize: {value}, migrations: [] }}); app.listen(1)"
            self.assertEqual(may_alter(Sources(project({"a.js": code}, "typeorm"))), may, value)

"""What a server may do to its data as it starts."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from tests.detect.schemas import startup_of
from tests.detect.support import package

ERASE = "await User.deleteMany({})"
SEEDS = f"async function seedDB() {{\n {ERASE}\n}}\nmodule.exports = seedDB"
ANEW = "DROP TABLE users; CREATE TABLE users (id int);"


def server(code, seeds=""):
    main = f"const seedDB = require('./seeds');\n{code}\napp.listen(3000)"
    return startup_of({"app.js": main, "seeds.js": seeds, "tables.sql": ANEW})


class ErasingTests(SynchronousTestCase):
    def test_seed_erases_at_each_start_if_the_start_calls_it(self):
        for call, is_erasing in (
            ("seedDB()", True),
            ("connect().then(async () => { await seedDB() }).catch(console.error)", True),
            ("connect().then(seedDB)", True),
            ("(async () => { try { await seedDB() } catch (error) {} })()", True),
            ("const main = async () => { seedDB() }\nmain()", True),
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
            found = server(call, SEEDS)
            self.assertEqual(found.erases, "seeds.js:2" * is_erasing, call)
            self.assertTrue(found.may_erase)

    def test_statements_for_all_rows_erase(self):
        for code in (
            "db.query(`\n TRUNCATE users`)",
            "db.query('DELETE FROM ' + table)",
            "db.query(read('tables.sql'))",
            "Camp.remove({}, function (error) {})",
            "prisma.user.deleteMany({ where: {} })",
            "db.deleteFrom('users').execute()",
            "knex(table).del()",
            "db.sync({ force: true })",
            "forRoot({ dropSchema: true })",
            "const erase = true; db.sync({ force: erase })",
            f"const erase = true; if (erase) {ERASE}",
        ):
            self.assertEqual(server(code).erases, "app.js:2", code)

    def test_other_statements_need_no_snapshot(self):
        for code in (
            "db.query('DELETE FROM users WHERE id = 1')",
            "db.query('DELETE FROM users ' + 'WHERE id = 1')",
            "db.delete(users).where(old)",
            "knex('users').where({ id }).del()",
            "const style = 'truncate text-sm'",
            "db.sync(); db.sync({ force: false })",
            "// db.sync({ force: true })",
        ):
            self.assertFalse(server(code).may_erase, code)

    def test_code_that_may_erase_gets_a_snapshot_but_no_warning(self):
        for code in (
            "db.sync({ force: process.env.RESET })",
            "db.sync(options)",
            "if (!tables.length) db.query(read('tables.sql'))",
            f"app.delete('/', async () => {ERASE})",
            "const page = '<p>Never type DELETE FROM users; again'",
        ):
            found = server(code)
            self.assertEqual((found.may_erase, found.erases), (True, ""), code)

    def test_code_that_was_not_read_may_do_anything(self):
        found = startup_of({"app.js": "app.listen(1)"}, reads_code=False)
        self.assertTrue(found.may_erase and found.may_reshape)

    def test_start_command_erases_by_its_steps_before_the_server(self):
        files = {
            "reset.js": "db.sync({ force: true })",
            "app.js": "app.delete('/all', () => db.query('DELETE FROM users'))",
            "tables.sql": ANEW,
            "run.sh": "#!/bin/sh\npsql -f tables.sql\nexec node app.js\n",
        }
        for scripts, is_erasing in (
            ({"prestart": "node reset.js", "start": "node app.js"}, True),
            ({"start": "./run.sh"}, True),
            ({"start": "prisma db push --force-reset; node ."}, True),
            ({"start": "knex migrate:latest && node app.js"}, False),
        ):
            found = startup_of({**files, "package.json": {"scripts": scripts}})
            self.assertEqual(bool(found.erases), is_erasing, scripts)


class SchemaTests(SynchronousTestCase):
    def test_app_may_drop_columns_by_its_orm_or_by_its_start_command(self):
        for files, wanted in (
            ({"package.json": package("typeorm")}, True),
            ({"server/package.json": package("sequelize")}, True),
            ({"package.json": package(scripts={"start": "prisma db push && node a.js"})}, True),
            ({"package.json": package("knex")}, False),
        ):
            self.assertEqual(startup_of(files).may_reshape, wanted, files)

    def test_only_the_same_migrations_replace_a_declared_step(self):
        for before, wanted in (("knex migrate:latest", True), ("node migrate-images.js", False)):
            own = package("knex", scripts={"prestart": before, "start": "node ."})
            files = {"package.json": own, "knexfile.js": "", "migrations/1_a.js": ""}
            found = startup_of(files)
            self.assertEqual((found.migrates, found.refuses_newer_journal), (wanted, wanted))

"""Statements that a site's database would refuse."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.orms.tools import Sources
from ood.detect.schema.inserts import Inserts
from tests.detect.test_pitfalls import project

COLUMNS = (("users", "name"), ("users", "createdAt"), ("Posts", "text"), ("shop.orders", "id"))


def failing(code: str, engine: str = "postgres", **files: str) -> dict[str, str]:
    inserts = Inserts(Sources(project({"app.js": f"app.listen(1);\n{code}", **files})), engine)
    return inserts.failing("own", COLUMNS) if inserts.are_known else {}


class InsertsTests(SynchronousTestCase):
    def test_what_the_database_lacks_is_named_with_its_place(self) -> None:
        for engine, statement, missing in (
            ("postgres", "INSERT INTO notes VALUES (1)", "table notes, which its database lacks"),
            ("postgres", "insert into users (name, age) values", "column users.age"),
            ("postgres", "INSERT INTO users (createdAt) VALUES", "column users.createdat"),
            (
                "postgres",
                "INSERT INTO Posts (text) VALUES",
                "posts, which its database spells Posts",
            ),
            ("mariadb", "INSERT INTO Users SET ?", "Users, which its database spells users"),
            ("mariadb", r"INSERT INTO \`shopdb\`.\`users\` (name)", "database shopdb instead"),
        ):
            [(text, place)] = failing(f"db.query(`{statement}`)", engine).items()
            self.assertIn(missing, text)
            self.assertEqual(place, "app.js, line 2")

    def test_names_are_read_as_the_server_reads_them(self) -> None:
        for engine, statement in (
            ("postgres", 'INSERT INTO Users (NAME, "createdAt") VALUES'),
            ("postgres", "INSERT INTO shop.orders (id) VALUES"),
            ("postgres", "INSERT INTO ${table} (age) VALUES"),
            ("postgres", "INSERT INTO users_${year} (age) VALUES"),
            ("mariadb", "INSERT INTO own.Posts (TEXT) VALUES"),
        ):
            self.assertEqual(failing(f"db.query(`{statement}`)", engine), {}, statement)

    def test_tables_that_the_server_may_still_create_are_not_missing(self) -> None:
        for code in ("CREATE TEMP TABLE notes (a int)", "migrate()", "require('better-sqlite3')"):
            self.assertEqual(failing(f"{code}; 'INSERT INTO notes VALUES (1)'"), {}, code)

    def test_scripts_that_the_server_does_not_load_are_ignored(self) -> None:
        self.assertEqual(failing("", **{"old.js": "INSERT INTO notes VALUES (1)"}), {})

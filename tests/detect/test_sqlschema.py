"""The SQL that a project without an ORM keeps for its tables."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.schema.facts import SchemaStep
from ood.detect.schema.sqltext import split_statements
from tests.detect.schemas import schema_of

USERS = "CREATE TABLE users (name text)"
POSTS = "CREATE TABLE posts (body text)"
ADA = "INSERT INTO users VALUES ('ada')"


def schema(files: dict[str, Any], engine: str = "postgres") -> SchemaStep | None:
    return schema_of(files).step_for(engine)


def applied(files: dict[str, Any]) -> list[str]:
    found = schema(files)
    return [] if found is None else [*split_statements(found.sql, "postgres")]


class StatementTests(SynchronousTestCase):
    def test_semicolons_in_texts_comments_and_bodies_end_nothing(self) -> None:
        for engine, statement in (
            ("postgres", "SELECT 'a;''b', E'\\';', \"c;\""),
            ("postgres", "DO $x$ BEGIN PERFORM $$;$$; END $x$"),
            ("postgres", "COPY users FROM stdin;\no'b;\t\\N\n\\."),
            ("mariadb", "SELECT 'a\\';', `b;`, '#--'"),
        ):
            text = f"\ufeff-- it's;\n/* ; */ {statement};\nSELECT 1"
            self.assertEqual([*split_statements(text, engine)], [statement, "SELECT 1"])

    def test_delimiter_can_be_changed(self) -> None:
        text = "DELIMITER //\nBEGIN a; b; END //\ndelimiter ;\nSELECT 1;"
        self.assertEqual([*split_statements(text, "mariadb")], ["BEGIN a; b; END", "SELECT 1"])


class ChoiceTests(SynchronousTestCase):
    def test_statements_about_the_developers_server_are_left_out(self) -> None:
        text = (
            "\\restrict x\nSET transaction_timeout = 0; CREATE USER me; CREATE DATABASE shop;\n"
            f"\\c shop\nDROP TABLE users; {USERS}; ALTER TABLE users OWNER TO me; {ADA};"
            "GRANT ALL ON users TO me; SELECT * FROM users WHERE id = ?; DROP TABLE users;"
        )
        self.assertEqual(applied({"a.sql": text}), ["DROP TABLE IF EXISTS users", USERS, ADA])

    def test_numbered_files_are_applied_in_order_without_their_reversal(self) -> None:
        files = {
            "sql/10_posts.sql": f"{POSTS};\n-- Down\nDROP TABLE posts; {USERS}",
            "sql/2_init.sql": USERS,
            "sql/2_init.down.sql": f"DROP TABLE users; {POSTS}",
            "sql/11_seed.sql": ADA,
        }
        self.assertEqual(applied(files), [USERS, POSTS])
        self.assertEqual(applied({**files, "app.js": "readdir('migrations'); app.listen(1)"}), [])

    def test_files_beside_the_schema_add_their_tables_but_repeat_none(self) -> None:
        other = USERS.replace("TABLE users", "TABLE IF NOT EXISTS `users`")
        files = {"db/schema.sql": USERS, "db/blog.sql": POSTS, "db/mysql.sql": other}
        self.assertEqual(applied(files), [USERS, POSTS])

    def test_numbered_file_that_drops_a_column_is_applied(self) -> None:
        change = "ALTER TABLE users DROP COLUMN name"
        files = {"1_init.sql": USERS, "2_drop_name.sql": change, "9_drop.sql": "DROP TABLE users"}
        self.assertEqual(applied(files), [USERS, change])

    def test_script_and_readme_give_their_tables_but_not_their_rows(self) -> None:
        script = f"const SQL = `{USERS};\n{ADA};`\nlog('Create table failed'); run(SQL)"
        readme = f"Run:\n```sql\n{USERS};\n{ADA};\n```\nand\n```\nnpm start\n```\n"
        for files in ({"db/populate.js": script}, {"README.md": readme, "app.js": f'q("{ADA}")'}):
            self.assertEqual(applied(files), [USERS])

    def test_table_in_the_readme_that_the_code_never_names_is_an_example(self) -> None:
        self.assertEqual(applied({"README.md": f"```\n{POSTS}\n```", "app.js": f'q("{ADA}")'}), [])

    def test_script_with_the_most_tables_is_taken_without_its_prose(self) -> None:
        seed = f"run('{USERS}'); run('{POSTS}'); ask('Do you want more (y/n)?')"
        self.assertEqual(applied({"a.js": f"run('{POSTS}')", "db/seed.js": seed}), [USERS, POSTS])

    def test_scripts_for_a_table_each_are_applied_in_the_order_of_their_references(self) -> None:
        posts = "CREATE TABLE posts (author text REFERENCES users (name))"
        files = {"db/posts.js": f"run('{posts}')", "db/users.js": f"run('{USERS}')"}
        self.assertEqual(applied(files), [USERS, posts])

    def test_tables_that_the_server_creates_are_left_to_it(self) -> None:
        files = {"db/index.js": f"run('{USERS}')", "app.js": "require('./db')"}
        self.assertEqual(applied({**files, "README.md": f"```\n{USERS}\n```\n"}), [])

    def test_file_that_only_a_script_for_the_database_loads_gives_its_tables(self) -> None:
        files = {"db/manage.js": f"run('{USERS}')", "db/fill.js": "require('./manage')"}
        for scripts, others, wanted in (
            ({"populate-db": "node db/fill.js"}, {}, [USERS]),
            ({"populate-db": "node db/fill.js"}, {"pages/a.js": "import '../db/manage'"}, []),
            ({"db": "node db/fill.js", "start": "npm run db && node app.js"}, {}, []),
            ({"serve": "node db/fill.js"}, {}, []),
        ):
            found = applied({"package.json": {"scripts": scripts}, **files, **others})
            self.assertEqual(found, wanted, scripts)

    def test_script_that_computes_its_tables_is_not_guessed_at(self) -> None:
        self.assertEqual(applied({"init.js": "run(`CREATE TABLE a (b varchar(${n}))`)"}), [])

    def test_rows_with_passwords_are_noticed(self) -> None:
        tables = "CREATE TABLE `users` (password text); CREATE TABLE roles (name text);"
        for table, expected in (("users", True), ("roles", False)):
            found = schema({"db.sql": f"{tables} INSERT INTO {table} VALUES ('a')"}, "mariadb")
            self.assertEqual(found and found.adds_accounts, expected)

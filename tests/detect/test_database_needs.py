"""Which databases an app needs."""

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.databases.advice import local_logins, unmet_needs
from ood.detect.facts import Facts
from ood.detect.variables.facts import VariableFacts
from ood.text.dotenv import parse_dotenv
from tests.detect.test_database_logins import site

PARTS = "const { DB_HOST, DB_PORT, DB_USER, DB_PASS, DB_NAME, DATABASE_URL } = process.env"


def with_env_file(lines):
    values = parse_dotenv(lines.replace(" ", "\n"))
    return Facts(databases=site(PARTS, "pg"), variables=VariableFacts(files=values))


class NeedTests(SynchronousTestCase):
    def test_drivers_imply_a_server_unless_the_app_can_do_without(self):
        several = "pg mysql2 sqlite3"
        for packages, files, engines in (
            ("express", {}, ""),
            ("mysql2 ioredis", {}, "mariadb redis"),
            ("pg mysql2", {}, "postgres"),
            ("pg @louislam/sqlite3", {}, ""),
            ("mongodb nedb", {}, ""),
            ("mongoose mysql2", {}, "mariadb"),
            ("mongoose pg", "require('mongoose').connect(process.env.URI)", "mongodb"),
            ("pg mysql2 mongodb redis", {}, ""),
            ("pg redis", "if (process.env.REDIS_URL) connect()", "postgres"),
            (several, {"config.sample.yml": "db:\n  type: postgres\n"}, "postgres"),
            (several, {"compose.yml": "db:\n  image: docker.io/mysql:8\n"}, "mariadb"),
            (f"{several} typeorm", {"ormconfig.json": {"type": "mysql"}}, "mariadb"),
            ("", {"server/package.json": {"dependencies": {"pg": "8"}}}, "postgres"),
        ):
            needs = site(files, *packages.split()).needs
            required = [need.engine for need in needs if not need.is_optional]
            self.assertEqual(required, engines.split(), (packages, files))

    def test_connection_is_optional_if_the_app_goes_on_without_its_address(self):
        for code, is_optional in (
            ("if (url) connect(url)", True),
            ("function open() { if (!url) return null; return connect(url) }", True),
            ("function open() { if (!url) throw new Error(); return connect(url) }", False),
            ("url ? connect(url) : connect('postgres://localhost/a')", False),
            ("if (!pool) connect(url)", False),
        ):
            head = "const connect = require('postgres'), url = process.env.STORE;"
            [need] = site(head + code, "postgres").needs
            self.assertEqual(need.is_optional, is_optional, code)

    def test_server_at_the_default_address_is_expected_if_no_variable_names_another(self):
        for argument, is_expected in (("", True), ("{ url: process.env.CACHE }", False)):
            access = site(f"require('redis').createClient({argument})").access("redis")
            self.assertEqual(access.at_default_address, is_expected)

    def test_need_is_met_by_a_setting_or_a_real_address_in_the_env_file(self):
        for lines, given, is_met in (
            ("DATABASE_URL=", (), False),
            ("DATABASE_URL=pg://<user>@b/your_db", (), False),
            ("DB_HOST=db", (), True),
            ("", ("REDIS_URL", "DB_PASS"), False),
            ("", ("DATABASE_URL",), True),
        ):
            self.assertEqual(not any(unmet_needs(with_env_file(lines), given, ())), is_met, lines)

    def test_login_for_localhost_in_the_env_file_is_found(self):
        for lines, wanted in (
            ("DATABASE_URL=postgres://me:p%40@localhost/a?schema=b", (5432, "me", "p@", "a")),
            ("DB_HOST=localhost DB_PORT=5 DB_USER=root DB_NAME=a", (5, "root", "", "a")),
            ("H=127.0.0.1 DATABASE_URL=pg://me:p@${H}:5/a", (5, "me", "p", "a")),
            ("DB_HOST=localhost DB_USER=--help DB_NAME=a", (5432, "", "", "")),
            ("DB_HOST=localhost DATABASE_URL=postgres://me@db.example/a", None),
            ("DATABASE_URL=postgres://me@localhost/a?host=/run/postgresql", None),
        ):
            login = next(local_logins(with_env_file(lines)), None)
            parts = login and (login.port, login.user, login.password, login.database)
            self.assertEqual(parts, wanted, lines)

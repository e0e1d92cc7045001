"""Sites get the variables and builds that their code needs, or a warning that names the cause."""

from __future__ import annotations

import os
import subprocess
from typing import Any

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.plugins.ood_databases import SYSTEMD
from tests import FOR_REGISTRY
from tests.integration.databases.test_databases import AS, THIS_MACHINES
from tests.support.apps import require_registry
from tests.support.databases import NO_MONGODB, NO_POSTGRES
from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources

NAME = "site.example"
INIT_SECONDS = 600
LISTEN = "require('http').createServer(%s).listen(process.env.PORT)\n"
SIGNS = (
    "const key = process.env.SESSION_KEY || 'known'\n"
    "const cookie = require('crypto').createHmac('sha256', key)\n"
) + LISTEN % "(_, out) => out.end(key)"
ROOMS = """
const { SERVIDOR, PUERTO, USUARIO, CLAVE } = process.env
const pool = new (require('pg').Pool)({ host: SERVIDOR, port: PUERTO, user: USUARIO,
  password: CLAVE, database: 'postgres' })
pool.query('CREATE TABLE IF NOT EXISTS rooms (id int)').then(() => {
  %s})
""" % (LISTEN % "(_, response) => response.end('rooms')")
ON_REQUEST = "const pool = new (require('pg').Pool)({ OPTIONS })\n" + LISTEN % (
    """async (request, response) => response.end(request.url === '/' ? '' : String(
    (await pool.query('SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()')).rows[0].ssl))"""
)
ADS = """
const db = require('@libsql/client').createClient({ url: `${process.env.DONDE}` })
if (process.argv[2] !== 'build') db.execute('CREATE TABLE IF NOT EXISTS ads (n)').then(() => {
  %s})
""" % (
    LISTEN
    % """async (request, response) => {
    if (request.url === '/add') await db.execute('INSERT INTO ads VALUES (1)')
    response.end(String((await db.execute('SELECT * FROM ads')).rows.length))
  }"""
)
PAGES = """(_, response) => require('fs').readFile('../frontend/dist/index.html', (error, page) =>
  response.writeHead(error ? 404 : 200).end(page))"""


class SiteVariableTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.service = shared_service(self, FOR_REGISTRY)
        self.source = self.service.directory / "source"

    def write(self, files: dict[str, Any]) -> None:
        write_sources(self.source, files)

    def said(self, *arguments: str, status: int = 0) -> str:
        """Run a command, and return its output on one line."""
        done = self.service.run(*arguments, seconds=INIT_SECONDS)
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        return " ".join((done.stdout + done.stderr).split())

    def init(self, files: dict[str, Any], *options: str) -> str:
        self.write(files)
        self.addCleanup(self.service.run, "delete", NAME, "--purge")
        return self.said("init", NAME, str(self.source), *AS, *options)

    def page(self, path: str = "/") -> str:
        return get(self.service.http_port, NAME, path).body.decode()

    def test_signing_key_of_an_update_is_random_and_outlasts_a_rollback(self) -> None:
        self.init({"server.js": SIGNS}, "-s", "skipDetected", "secret:SESSION_KEY")
        self.said("start", NAME)
        self.assertEqual(self.page(), "known")
        self.assertIn("forge", self.said("status", NAME))
        self.said("config", "-a", NAME, "--unset", "skipDetected")
        self.assertIn("SESSION_KEY is now random", self.said("update", NAME))
        key = self.page()
        self.assertRegex(key, "^[0-9a-f]{64}$")
        for command in ("rollback", "deploy"):
            self.said(command, NAME)
            self.assertEqual(self.page(), key)
        self.assertNotIn("forge", self.said("status", NAME))

    def test_app_from_a_directory_keeps_its_fallback_only_while_another_app_needs_it(self) -> None:
        self.write({"server.js": SIGNS})
        for name in (NAME, "mailer"):
            self.addCleanup(self.service.run, "delete", name, "--purge")
            self.said("init", name, "--cwd", str(self.source), *AS)
        self.said("start", NAME)
        self.said("deploy", NAME)
        self.assertEqual(self.page(), "known")
        self.said("delete", "mailer", "--purge")
        self.said("deploy", NAME)
        self.assertRegex(self.page(), "^[0-9a-f]{64}$")

    def test_app_that_stays_in_its_checkout_gets_a_key_with_its_next_update(self) -> None:
        origin, checkout = str(self.source), str(self.service.directory / "checkout")
        git = ("git", "-c", "user.name=a", "-c", "user.email=a@example.org", "-C", origin)
        self.write({"server.js": SIGNS, "package.json": {}})
        for words in (("init",), ("add", "."), ("commit", "-m", "one"), ("clone", ".", checkout)):
            subprocess.run((*git, *words), check=True, capture_output=True)
        subprocess.run((*git, "commit", "-qm", "two", "--allow-empty"), check=True)
        if AS:
            subprocess.run(("chown", "-R", "nobody", origin, checkout), check=True)
        self.addCleanup(self.service.run, "delete", NAME, "--purge")
        self.said("init", NAME, "--cwd", checkout, *AS)
        self.said("config", "-a", NAME, "-s", "checkout", checkout, "-s", "source", origin)
        self.said("start", NAME)
        self.assertEqual(self.page(), "known")
        self.said("update", NAME)
        self.assertRegex(self.page(), "^[0-9a-f]{64}$")

    def test_failed_build_and_update_name_their_variables(self) -> None:
        server = LISTEN % "(_, out) => out.end(process.env.MAP_ID)"
        build = "node -e 'process.env.MAP_ID.length'"
        self.write({"server.js": server, ".env.example": "# From the console\nMAP_ID="})
        said = self.said("init", NAME, str(self.source), *AS, "-s", "buildCommand", build, status=1)
        self.assertIn("Variables: MAP_ID not set server.js:1 # From the console", said)
        self.assertIn("-s env.MAP_ID VALUE", said)
        self.init({}, "--env", "OTHER=1", "-s", "env.MAP_ID", "m")
        self.said("start", NAME)
        listed = self.service.run("env", NAME)
        self.assertEqual(listed.stdout, "MAP_ID=m\nOTHER=1\n")
        self.assertIn("MAP_ID  set (setting)", listed.stderr)

        self.write({"server.js": f"const cms = process.env.CMS_URL\n\n\n\ncms.trim()\n{server}"})
        said = self.said("update", NAME, status=1)
        self.assertIn("New variables: CMS_URL not set", said)
        self.assertIn(f"-s env.CMS_URL VALUE && ood update {NAME}", said)

    def test_placeholder_password_is_not_replaced(self) -> None:
        server = "process.loadEnvFile()\n" + LISTEN % "(_, out) => out.end(process.env.PASSWORD)"
        self.init({".env": "PASSWORD=change_me\n", "server.js": server})
        self.said("start", NAME)
        self.assertEqual(self.page(), "change_me")

    def test_listed_variables_are_read_back(self) -> None:
        value, file = "Ann's\n$shop", self.service.directory / "copy.env"
        self.init({"server.js": LISTEN % ""}, "--env", f"A={value}")
        file.write_text(self.service.ood("env", NAME).replace("A=", "B="))
        self.said("config", "-a", NAME, "--env-file", str(file))
        self.assertEqual(self.service.ood("env", NAME, "B"), f"{value}\n")

    def test_release_command_gets_the_variables_of_the_site(self) -> None:
        files = {
            "server.js": LISTEN % "",
            "Procfile": 'release: touch "$MARK" "$OTHER" "$OTHER-$WORD"\n',
        }
        files["ood.json"] = '{"env": {"OTHER": "{data}/other", "MARK": "x", "WORD": "plain"}}'
        self.init(files, "--env", "MARK={data}/mark")
        data = self.service.home / "apps" / NAME / "data"
        self.assertLessEqual({"mark", "other", "other-plain"}, {*os.listdir(data)})

    def test_libsql_keeps_its_rows_across_an_update(self) -> None:
        require_registry()
        scripts = {"build": "node server.js build", "start": "node server.js"}
        package = {"scripts": scripts, "dependencies": {"@libsql/client": "0.15.15"}}
        self.init({"package.json": package, "server.js": ADS})
        self.said("start", NAME)
        self.assertEqual(self.page("/add"), "1")
        self.write({"README": "new"})
        self.said("update", NAME)
        self.assertEqual(self.page(), "1")

    def test_database_name_in_the_code_is_the_cause_and_its_advice_helps(self) -> None:
        require_registry()
        if NO_POSTGRES or (os.geteuid() == 0 and SYSTEMD.is_dir()):
            raise SkipTest(NO_POSTGRES or THIS_MACHINES)
        cause = "hard-codes the database name 'postgres' (server.js:4)"
        files = {"package.json": {"dependencies": {"pg": "8.13.1"}}, "server.js": ROOMS}
        files["Procfile"] = "web: node server.js\n"
        self.assertIn(cause, self.init(files, "--database", "postgres"))
        self.assertIn(cause, self.said("start", NAME, status=1))
        why = self.said("why", NAME)
        self.assertIn(cause, why)
        self.assertIn("pass process.env.DB_NAME as database", why)
        again = self.service.run("update", NAME)  # its status depends on the crashing worker's
        self.assertIn("nothing new", again.stdout + again.stderr)
        self.write({"server.js": ROOMS.replace("'postgres'", "process.env.DB_NAME")})
        self.said("update", NAME)
        self.said("start", NAME)
        self.assertEqual(self.page(), "rooms")

    def test_code_that_may_miss_its_postgres_is_only_warned_of(self) -> None:
        require_registry()
        if NO_POSTGRES or (os.geteuid() == 0 and SYSTEMD.is_dir()):
            raise SkipTest(NO_POSTGRES or THIS_MACHINES)

        def server(options: str) -> dict[str, str]:
            return {"server.js": ON_REQUEST.replace("OPTIONS", options)}

        package = {"package.json": {"dependencies": {"pg": "8.13.1"}}}
        said = self.init({**package, **server("port: 1")}, "--database", "postgres")
        self.assertIn("port '1' (server.js:1)", said)
        self.said("start", NAME)
        self.write(server("database: process.env.DB_NAME, ssl: true"))
        self.assertIn("requires a TLS certificate", self.said("update", NAME))
        self.write(server("database: process.env.DB_NAME, ssl: { rejectUnauthorized: false }"))
        self.said("update", NAME)
        self.assertEqual(self.page("/encrypted"), "true")

    def test_failed_migration_names_the_variables_that_it_reads(self) -> None:
        files = {
            "server.js": LISTEN % "(_, out) => out.end(process.env.GREETING)",
            "Procfile": "release: node migrate.js\n",
            "migrate.js": "process.env.ADMIN_EMAIL.trim()",
        }
        self.write(files)
        said = self.said("init", NAME, str(self.source), *AS, status=1)
        self.assertRegex(said, "ood init .* -s env.ADMIN_EMAIL VALUE")
        self.init(files, "-s", "env.ADMIN_EMAIL", "VALUE")

    def test_added_mongodb_is_migrated_and_later_deletions_are_named(self) -> None:
        require_registry()
        if NO_MONGODB:
            raise SkipTest(NO_MONGODB)
        change = (
            "const client = new (require('mongodb').MongoClient)(process.env.MONGODB_URI)\n"
            "client.db().collection('users').%s({}).then(() => client.close())"
        )
        files = {
            "package.json": {
                "dependencies": {"mongodb": "6.10.0"},
                "scripts": {"migrate:up": "node change.js"},
            },
            "server.js": LISTEN % "(_, out) => out.end()",
        }
        files["change.js"] = f"if (process.env.MONGODB_URI) {{ {change % 'insertOne'} }}"
        self.init(files, "--database", "none")
        self.said("database", "add", NAME, "mongodb")
        self.write({"change.js": change % "deleteMany", "Procfile": "release: node change.js\n"})
        self.assertIn("users (from 1 to 0)", self.said("update", NAME))

    def test_site_is_not_ready_until_its_sqlite_file_has_a_directory(self) -> None:
        opens = (
            "const file = require('path').join(__dirname, '../cache/a.db');"
            "try { require('fs').appendFileSync(file, '') }"
            "catch { console.error('SQLITE_CANTOPEN: unable to open database file') }"
        )
        package = {"scripts": {"start": "node src/app.js"}}
        self.init({"package.json": package, "src/app.js": opens + LISTEN % "(_, out) => out.end()"})
        said = self.said("start", NAME, status=3)
        self.assertIn("can't open the file of its SQLite database", said)
        for command in said.partition("persistent directory: ")[2].split(" && "):
            self.said(*command.split()[1:])
        self.said("stop", NAME)
        self.assertNotIn("SQLite", self.said("start", NAME))
        self.assertTrue((self.service.home / "apps" / NAME / "data/cache/a.db").exists())

    def test_server_that_crashes_under_nodemon_is_restarted(self) -> None:
        require_registry()
        scripts = {"start": "cd server && nodemon index.js"}
        package = {"scripts": scripts, "dependencies": {"nodemon": "3.1.10"}}
        answer = (
            "({ url }, out) => out.end(`${process.pid}`, () => url == '/end' && process.exit(1))"
        )
        self.init({"package.json": package, "server/index.js": LISTEN % answer})
        self.said("start", NAME)
        self.page("/end")
        wait_until(lambda: self.service.json("why", NAME)["deaths"], "ood notices the crash")
        wait_until(lambda: self.page().isdigit(), "it answers again")

    def test_missing_front_end_is_reported_until_the_start_script_builds_it(self) -> None:
        def root(start: str) -> dict[str, Any]:
            return {"package.json": {"workspaces": ["*end"], "scripts": {"start": start}}}

        members = {
            "backend/package.json": {"name": "backend", "scripts": {"start": "node index.js"}},
            "backend/index.js": LISTEN % PAGES.replace("frontend/dist", "front' + 'end/dist"),
            "frontend/package.json": {"scripts": {"build": "mkdir dist && cp index.html dist"}},
            "frontend/index.html": "Board",
        }
        self.init({**root("npm start -w backend"), **members}, "--directory", "backend")
        self.assertIn("its source code has a front end in frontend", self.said("start", NAME))
        self.write(root("npm run build -w frontend && npm start -w backend"))
        self.said("update", NAME)
        self.assertEqual(self.page(), "Board")

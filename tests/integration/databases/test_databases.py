"""A site's database through the whole service: create, migrate, dump, load and remove."""

from __future__ import annotations

import json
import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.plugins.ood_databases import SYSTEMD
from tests.support.databases import NO_POSTGRES
from tests.support.http import get
from tests.support.ood import RunningOod
from tests.support.sources import write_sources

SERVER = """
const { execFileSync } = require('node:child_process')
require('node:http').createServer((request, response) => {
  const sql = decodeURIComponent(request.url.slice(1))
  response.end(execFileSync('psql', [process.env.DATABASE_URL, '-XAtc', sql]))
}).listen(process.env.PORT)
"""
MIGRATION = """release: psql "$DATABASE_URL" -Xc "CREATE TABLE IF NOT EXISTS notes (text text)"
"""
FAILS = "release: exit 3\n"
RUINS = """release: psql "$DATABASE_URL" -Xc "DELETE FROM notes"; exit 3
"""
DRIVER = {
    "package.json": {"dependencies": {"pg": "file:vendor/pg"}},
    "vendor/pg/package.json": {"name": "pg", "version": "8.0.0"},
}
AS = ("--user", "nobody") if os.geteuid() == 0 else ()
"""Avoids creating a user, which would be kept along with the site's data."""
THIS_MACHINES = "root's databases would be in this machine's own server"


class DatabaseTests(SynchronousTestCase):
    skip = NO_POSTGRES or (THIS_MACHINES if os.geteuid() == 0 and SYSTEMD.is_dir() else None)

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        self.source = self.service.directory / "source"
        self.source.mkdir()
        write_sources(self.source, DRIVER)
        (self.source / "server.js").write_text(SERVER)
        (self.source / "Procfile").write_text(MIGRATION)

    def sql(self, text: str) -> str:
        """Run SQL through the site and return the result."""
        path = "/" + text.replace(" ", "%20")
        return get(self.service.http_port, "wiki.localhost", path).body.decode().strip()

    def names(self) -> list[str]:
        return [one["app"] for one in self.service.json("database")["databases"]]

    def test_site_gets_a_database_whose_password_is_never_shown(self) -> None:
        """Two commands bring up a site with a database, and its password is never shown."""
        service, source = self.service, str(self.source)
        self.addCleanup(service.run, "delete", "wiki", "--purge")
        self.assertIn("--database postgres", service.run("init", "wiki", source, *AS).stderr)
        (self.source / "Procfile").write_text(FAILS)
        wanted = ("wiki", source, "--database", "postgres", *AS)
        failed = service.run("init", *wanted)
        self.assertEqual((failed.returncode, self.names()), (1, []), failed.stdout)
        (self.source / "Procfile").write_text(MIGRATION)
        service.ood("init", *wanted)
        service.ood("start", "wiki")
        self.assertEqual(self.sql("INSERT INTO notes VALUES (1) RETURNING text"), "1\nINSERT 0 1")
        known = json.loads((service.home / "databases.json").read_text())
        password = known["apps"]["wiki"]["postgres"]["password"]
        places = (service.home / "config.json", service.directory / "service.log")
        shown = [path.read_text() for path in places]
        shown += [service.ood("config", "-a", "wiki"), service.ood("database", "--json")]
        shown += [path.read_text() for path in (service.home / "builds").rglob("*.*")]
        self.assertFalse([text for text in shown if password in text])

        dump = service.directory / "wiki.dump"
        service.ood("database", "dump", "wiki", str(dump))
        self.assertEqual(dump.stat().st_mode & 0o777, 0o600)
        self.sql("DELETE FROM notes")
        service.ood("database", "load", "wiki", str(dump), "--yes")
        self.assertEqual(self.sql("SELECT text FROM notes"), "1")

        (self.source / "Procfile").write_text(RUINS)
        ruined = service.run("deploy", "wiki")
        self.assertEqual((ruined.returncode, self.sql("SELECT text FROM notes")), (1, ""))
        self.assertIn("ood rollback wiki --snapshot", ruined.stdout + ruined.stderr)
        service.ood("rollback", "wiki", "--data", "--yes")
        service.kill()  # the next service takes over the server
        service.start()
        self.assertEqual(self.sql("SELECT text FROM notes"), "1")
        service.ood("delete", "wiki")
        self.assertEqual(self.names(), ["wiki"])
        service.ood("database", "remove", "wiki", "--yes")
        self.assertEqual(self.names(), [])

    def test_app_run_in_place_gets_a_new_or_existing_database(self) -> None:
        service = self.service
        service.ood("init", "one", "--cwd", str(self.source), "--database", "postgres")
        self.addCleanup(service.run, "delete", "one", "--purge")
        service.ood("init", "two", "--cwd", str(self.source), "--env", "DATABASE_URL=mine")
        known = json.loads((service.home / "databases.json").read_text())["apps"]["one"]["postgres"]
        url = f"postgres://{known['user']}:{{}}@127.0.0.1:{known['port']}/{known['database']}"
        file = Path(service.directory, "url")
        file.write_text(url.format("wrong"))
        refused = service.run("database", "add", "two", "--url-file", str(file))
        self.assertIn("password authentication failed", refused.stderr)
        self.assertNotIn("wrong", refused.stderr)
        file.write_text(url.format(known["password"]))
        service.ood("database", "add", "two", "--url-file", str(file))
        env = service.json("config", "-a", "two", "-g", "env")
        self.assertEqual(env["DATABASE_URL"], "mine")
        self.assertEqual(env["PGHOST"], "{postgres.host}")
        service.ood("delete", "two", "--purge")
        self.assertEqual(self.names(), ["one"])
        service.ood("database", "remove", "one", "--yes")
        self.assertNotIn("PGHOST", service.json("config", "-a", "one", "-g", "env"))

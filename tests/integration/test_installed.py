"""The Debian package under a real systemd, with a site that needs a database."""

from __future__ import annotations

import json
import shutil
import tempfile
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.test_upgrade import ROOT, build, run
from tests.support import container

SERVER = """\
const http = require('http');
const { Pool } = require('pg');
const pool = new Pool({ connectionString: process.env.DATABASE_URL });
const ready = pool.query('CREATE TABLE IF NOT EXISTS notes (id serial PRIMARY KEY)');
http.createServer(async (request, response) => {
  await ready;
  if (request.method === 'POST') await pool.query('INSERT INTO notes DEFAULT VALUES');
  const { rows } = await pool.query('SELECT count(*)::int AS notes FROM notes');
  response.end(JSON.stringify(rows[0]));
}).listen(process.env.PORT);
"""


class InstalledTests(SynchronousTestCase):
    def setUp(self) -> None:
        if missing := container.lacks():
            self.skipTest(missing)
        self.given = Path(tempfile.mkdtemp(prefix="ood-installed-", dir="/tmp"))
        self.addCleanup(shutil.rmtree, self.given)

    def write_site(self) -> None:
        """Write the site's archive, including its packages: the container has no network."""
        site = self.given / "site"
        site.mkdir()
        (site / "server.js").write_text(SERVER)
        package = {"name": "notes", "version": "1.0.0", "scripts": {"start": "node server.js"}}
        (site / "package.json").write_text(json.dumps(package))
        run("npm", "install", "--no-package-lock", "pg", cwd=site)
        run("tar", "-czf", self.given / "site.tar.gz", "-C", self.given, "site")

    def test_restore_on_a_new_server_has_the_data_of_the_last_backup(self) -> None:
        """A site stores data, and a restore on a new server has the data of the last backup."""
        self.write_site()
        shutil.copy(build(ROOT, self.given / "dist"), self.given / "ood.deb")
        found = json.loads(container.run("tests.integration.installed", {}, self.given))
        self.assertEqual(found["notes"], [0, 1, 1], found["told"])

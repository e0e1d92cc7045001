"""A shop with PostgreSQL, migrations and a git repository."""

from __future__ import annotations

import json
import os
import pwd
import secrets
import subprocess
from base64 import b64encode
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.promises.sites import PSQL
from tests.support.databases import NO_POSTGRES
from tests.support.http import Answer, get
from tests.support.ood import RunningOod
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources

LIBRARY = f"""
const fs = require('fs');
const sql = (text, url = process.env.DATABASE_URL) => require('child_process')
  .execFileSync('{PSQL}', [url, '-XqAtc', text]).toString().trim();
"""
SERVER = """
const actions = {
  sql,
  env: (name) => process.env[name] ?? null,
  read: (path) => fs.readFileSync(path, 'utf8'),
  write: (path, text) => fs.writeFileSync(path, text) ?? 'done',
  connect: (port) => new Promise((done, fail) =>
    require('net').connect(port, '127.0.0.1', () => done('done')).on('error', fail).unref()),
};
require('http').createServer(async (request, response) => {
  const query = decodeURIComponent(request.url.split('?')[1] ?? '');
  const [name, ...values] = query ? JSON.parse(query) : ['sql', actions.read('home.txt')];
  try {
    response.end(JSON.stringify(await actions[name](...values)));
  } catch (error) {
    response.writeHead(500).end(JSON.stringify(error.code ?? 'failed'));
  }
}).listen(process.env.PORT);
"""
MIGRATOR = """
const applied = sql('CREATE TABLE IF NOT EXISTS migrations (name text); TABLE migrations');
for (const name of fs.readdirSync('migrations').filter((name) => !applied.includes(name))) {
  sql(`${fs.readFileSync(`migrations/${name}`)}; INSERT INTO migrations VALUES ('${name}')`);
}
"""
FILES = {
    "server.js": LIBRARY + SERVER,
    "migrate.js": LIBRARY + MIGRATOR,
    "home.txt": "SELECT name FROM users",
    "migrations/1.sql": "CREATE TABLE users (name text)",
    "uploads/.keep": "",
}


class Visitor:
    def __init__(self, service: RunningOod, name: str, login: str = "") -> None:
        self._service, self.name = service, name
        self._headers = {"Authorization": f"Basic {b64encode(login.encode()).decode()}"}

    def get(self, path: str = "/") -> Answer:
        return get(self._service.http_port, f"{self.name}.localhost", path, **self._headers)

    def do(self, *action: object, below: str = "/") -> Any:
        """Return the result of one of the server's actions, or the code of its error."""
        return self.get(f"{below}?{quote(json.dumps(action, default=str))}").json()

    def users(self, *added: str) -> list[str]:
        for name in added:
            self.do("sql", f"INSERT INTO users VALUES ('{name}')")
        return sorted(self.get().json().split())


class ShopCase(SynchronousTestCase):
    skip = NO_POSTGRES or (None if os.geteuid() == 0 else "only root can isolate clones")

    def setUp(self) -> None:
        self.service = shared_service(self)
        self.ood = self.service.ood
        self.name = f"shop{secrets.token_hex(3)}"
        self.staging = f"{self.name}-staging"
        self.shop = Visitor(self.service, self.name)
        self.source = self.service.directory / "source"
        self.source.mkdir()
        self.git("init", "-b", "main")

    def git(self, *arguments: str) -> None:
        author = ("-c", "user.name=x", "-c", "user.email=x@example.com")
        command = ("git", "-C", str(self.source), *author, *arguments)
        subprocess.run(command, check=True, capture_output=True)

    def commit(self, files: Mapping[str, Any]) -> None:
        write_sources(self.source, files)
        self.git("add", ".")
        self.git("commit", "-m", "change")

    def init(self, name: str, *options: str) -> None:
        database = ("--database", "postgres", "-s", "releaseCommand", "node migrate.js")
        self.ood("init", name, f"file://{self.source}", *database, *options)

    def open_shop(self, files: Mapping[str, Any] = {}, *options: str) -> None:
        self.commit({**FILES, **files})
        self.init(self.name, *options)
        self.ood("start", self.name)
        self.shop.users("ada")

    def set(self, key: str, value: str) -> None:
        self.ood("config", "-a", self.name, "-s", key, value)

    def clone(self, *options: str) -> Visitor:
        cloned = self.service.json("clone", self.name, self.staging, *options)
        self.notes = " ".join(cloned["notes"])
        return Visitor(self.service, self.staging, f"{cloned['user']}:{cloned['password']}")

    def refused(self, *arguments: str) -> str:
        done = self.service.run(*arguments)
        self.assertIn(done.returncode, (1, 2), done.stdout + done.stderr)
        return " ".join((done.stdout + done.stderr).split())

    def leftovers(self, word: str, visitor: Visitor | None = None) -> list[str]:
        """Return the files, apps, users and databases that have ``word`` in their names."""
        home = self.service.home
        names = [
            *(str(path.relative_to(home)) for path in (*home.glob("*/*"), *home.glob("*/*/*"))),
            *json.loads((home / "config.json").read_text())["apps"],
            *(user.pw_name for user in pwd.getpwall() if user.pw_dir.startswith(str(home))),
            *(home / "databases.json").read_text().split(),
            *(visitor or self.shop).do("sql", "SELECT datname FROM pg_database").split(),
        ]
        return [name for name in names if word in name]

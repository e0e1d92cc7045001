"""Projects that need another npm than the one of their Node.js."""

from __future__ import annotations

from tests.integration.databases.test_tables import HOST, OrmCase
from tests.support.http import get

SERVER = """const built = require('fs').readFileSync('built-by');
require('http').createServer((_, response) => response.end(built)).listen(process.env.PORT);
"""
SCRIPTS = {"build": "npm --version > built-by", "prestart": "true", "start": "node server.js"}


class NpmVersionTests(OrmCase):
    def built_by(self, files: dict[str, object]) -> str:
        self.init({**files, "server.js": SERVER}, "-s", "startCommand", "npm start")
        self.ood("start", HOST)
        return get(self.service.http_port, HOST).body.decode().strip()

    def test_npm_of_dev_engines_builds_and_the_app_starts(self) -> None:
        engines = {"packageManager": {"name": "npm", "version": "10.9.1"}}
        package = {"scripts": SCRIPTS, "devEngines": engines}
        self.assertEqual(self.built_by({"package.json": package}), "10.9.1")

    def test_lock_format_4_gets_npm_12(self) -> None:
        lock = {"lockfileVersion": 4, "packages": {"": {}}}
        files = {"package.json": {"scripts": SCRIPTS}, "package-lock.json": lock}
        self.assertGreaterEqual(int(self.built_by(files).partition(".")[0]), 12)

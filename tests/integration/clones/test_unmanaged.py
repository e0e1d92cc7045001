"""A clone doesn't get the login of a hand-made database in the server that it shares."""

from __future__ import annotations

import socket
import subprocess
from urllib.parse import urlsplit

from tests.integration.clones.support import FILES, ShopCase
from tests.integration.promises.sites import PSQL
from tests.support.ports import free_ports


class UnmanagedTests(ShopCase):
    def make_database(self) -> str:
        """Create a user and a database by hand; return their URL."""
        name, port = f"{self.name}_old", urlsplit(self.shop.do("env", "DATABASE_URL")).port
        (sockets,) = (path.parent for path in self.service.home.glob(f"*/*/*/.s.PGSQL.{port}"))

        def run(text: str) -> None:
            command = (PSQL, "-Xq", "-vON_ERROR_STOP=1", f"-h{sockets}", f"-p{port}")
            subprocess.run(command, input=text, text=True, check=True, user="postgres", cwd="/")

        run(f"CREATE USER {name} PASSWORD 's3cret'; CREATE DATABASE {name} OWNER {name}")
        self.addCleanup(run, f"DROP DATABASE {name} (FORCE); DROP USER {name}")
        return f"postgres://{name}:s3cret@127.0.0.1:{port}/{name}"

    def test_login_in_a_file_is_refused_until_it_is_accepted_or_attached(self) -> None:
        self.open_shop()
        url = self.make_database()
        self.assertEqual(self.clone().users(), ["ada"])  # so far the database is unrelated
        code = {
            name: FILES[name].replace("process.env.DATABASE_URL", "require('./config.json').url")
            for name in ("server.js", "migrate.js")
        }
        self.commit({**code, "config.json": {"url": url}})
        self.ood("update", self.name)
        self.shop.users("eve")
        self.commit({"migrations/2.sql": "DELETE FROM users"})
        for command in (
            ("update", self.name, "--rehearse"),
            ("clone", self.name, self.staging, "--refresh"),
            ("clone", self.name, f"{self.name}-empty", "--no-data", "--no-secrets"),
        ):
            self.assertRegex(self.refused(*command), "config.json.*--url-file.*--unisolated")
        self.assertEqual(self.leftovers("rehearsal") + self.leftovers("empty"), [])

        self.staging += "2"
        clone = self.clone("--unisolated")
        self.assertIn("to change the live PostgreSQL database", self.notes)
        (mail,) = free_ports(1)
        with socket.create_server(("127.0.0.1", mail)):
            self.assertEqual(clone.do("connect", mail), "ECONNREFUSED")

        (file := self.service.directory / "url").write_text(url)
        self.ood("database", "remove", self.name, "postgres", "--yes")
        self.ood("database", "add", self.name, "--url-file", str(file))
        self.assertIn("authentication failed", self.refused("update", self.name, "--rehearse"))
        self.assertEqual(self.shop.users(), ["eve"])
        self.ood("delete", self.name, "--purge", "--yes")

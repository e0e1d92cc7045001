"""``ood database`` with a real service and MariaDB."""

import subprocess

from twisted.trial.unittest import SynchronousTestCase

from ood.plugins.ood_databases import SYSTEMD
from tests.support.databases import NO_MARIADB
from tests.support.ood import OOD, RunningOod


class MariadbCommandTests(SynchronousTestCase):
    skip = NO_MARIADB or ("it would use this machine's own server" if SYSTEMD.is_dir() else None)

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        site = self.service.directory / "shop"
        site.mkdir()
        (site / "server.js").write_text("setInterval(() => {}, 1000)")
        self.service.ood("init", "shop", "--cwd", str(site), "--user", "nobody")
        self.service.ood("database", "add", "shop", "mariadb")

    def sql(self, text: str) -> str:
        command = [*OOD, "database", "shell", "shop"]
        env = self.service.environment
        return subprocess.check_output(command, input=text, env=env, text=True)

    def test_dump_names_a_broken_view_and_has_the_rest(self) -> None:
        self.sql(
            "CREATE TABLE gone (x int); CREATE VIEW recent AS SELECT x FROM gone; DROP TABLE gone;"
            "CREATE TABLE orders (id int); INSERT INTO orders VALUES (7);"
            "CREATE FUNCTION answer() RETURNS int RETURN 42"
        )
        dump = self.service.directory / "shop.sql"
        done = self.service.run("database", "dump", "shop", str(dump))
        self.assertEqual(done.returncode, 3, done.stderr)
        self.assertIn("the view recent is left out", " ".join(done.stderr.split()))
        for part in ("(7)", "FUNCTION `answer`", "-- Dump completed"):
            self.assertIn(part, dump.read_text())

"""``ood database`` with a real service and real servers."""

from __future__ import annotations

import gzip
import json
import os
import pty
import re
import shlex
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.plugins.ood_databases import SYSTEMD
from tests.support.databases import NO_POSTGRES, NO_REDIS
from tests.support.http import get
from tests.support.ood import OOD, RunningOod

IS_ROOT = os.geteuid() == 0
THIS_MACHINES = "root's databases would be in this machine's own server"
SERVER = "require('http').createServer((_, response) => response.end()).listen(process.env.PORT)"
COUNTER = """
require('http').createServer((request, response) => {
  const end = (status) => response.writableEnded || response.writeHead(status).end();
  if (request.url !== '/add') return end(200);
  if (!process.env.COUNTER) return end(503);
  const { port, hostname, password } = new URL(process.env.COUNTER);
  const redis = require('net').connect(port, hostname).on('error', () => {});
  redis.write(`AUTH ${password}\\r\\nINCR count\\r\\nQUIT\\r\\n`);
  redis.on('data', (reply) => /^:\\d/m.test(reply) && end(200)).on('close', () => end(503));
}).listen(process.env.PORT);
"""


class CommandTests(SynchronousTestCase):
    skip = NO_POSTGRES or NO_REDIS or (THIS_MACHINES if IS_ROOT and SYSTEMD.is_dir() else None)

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        self.site = self.service.directory / "shop"
        self.site.mkdir()
        self.site.chmod(0o777)
        (self.site / "server.js").write_text(SERVER)
        user = ("--user", "daemon") if IS_ROOT else ()
        self.service.ood("init", "shop", "--cwd", str(self.site), *user)
        self.addCleanup(self.service.run, "delete", "shop", "--purge")
        self.env = {**self.service.environment, "ROOTS_SECRET": "hidden"}

    def shell(self, text: str) -> subprocess.CompletedProcess[str]:
        command = [*OOD, "database", "shell", "shop"]
        return subprocess.run(
            command, input=text, env=self.env, capture_output=True, text=True, check=False
        )

    def undo(self, output: str) -> None:
        found = re.search(r"To undo that: (?:sudo )?ood (.*)", output)
        assert found is not None, output
        self.service.ood(*shlex.split(found[1]), "--yes")

    def test_clients_have_the_sites_rights_and_scripts_run_no_programs(self) -> None:
        self.service.ood("database", "add", "shop", "postgres")
        ran, written = self.site / "ran", self.site / "written"
        self.shell(f"\\! touch {ran}\n\\echo `touch {ran}`\n\\o | touch {ran}\nSELECT 1;")
        self.assertFalse(ran.exists())
        self.assertEqual(self.shell(f"\\o {written}\nSELECT 1;").returncode, 0)
        if IS_ROOT:
            self.assertEqual(written.owner(), "daemon")
            self.assertNotIn("hidden", self.shell("\\getenv s ROOTS_SECRET\n\\echo :s").stdout)
        failed = self.shell("SELECT nonsense;\nSELECT 'later';")
        self.assertEqual(failed.returncode, 1)
        self.assertIn("nonsense", failed.stderr)
        self.assertNotIn("later", failed.stdout)

        outer, inner = pty.openpty()
        self.addCleanup(os.close, outer)
        self.addCleanup(os.close, inner)
        os.write(outer, f"\\! tty > {ran}\n\\q\n".encode())
        streams = {"stdin": inner, "stdout": inner, "stderr": inner}
        command = [*OOD, "database", "shell", "shop"]
        subprocess.run(command, env=self.env, check=True, timeout=60, **streams)  # type: ignore[call-overload]
        self.assertRegex(ran.read_text(), "^/dev/pts/")
        self.assertNotEqual(ran.read_text().strip(), os.ttyname(inner))

    def test_database_of_two_sites_is_not_replaced_or_purged_for_one(self) -> None:
        service, dump = self.service, self.service.directory / "shop.sql"
        service.ood("database", "add", "shop", "postgres")
        self.shell("CREATE TABLE orders AS SELECT 'kept'")
        login = json.loads((service.home / "databases.json").read_text())["apps"]["shop"]
        url = service.directory / "url"
        form = "postgres://{user}:{password}@localhost:{port}/{database}"
        url.write_text(form.format(**login["postgres"]))
        (other := service.directory / "admin").mkdir()
        (other / "server.js").write_text(SERVER)
        service.ood(
            "init", "admin", "--cwd", str(other), *(("--user", "daemon") if IS_ROOT else ())
        )
        self.addCleanup(service.run, "delete", "admin", "--purge")
        service.ood("config", "-a", "admin", "-s", "env.DATABASE_URL", url.read_text())
        self.assertIn("used by admin", service.run("database", "remove", "shop", "--yes").stderr)
        service.ood("config", "-a", "admin", "--unset", "env.DATABASE_URL")
        service.ood("database", "add", "admin", "--url-file", str(url))

        self.assertIn("also used by admin", service.run("delete", "shop", "--purge").stderr)
        dump.write_text("CREATE TABLE other (id int);")
        for site, neighbour in (("shop", "admin"), ("admin", "shop")):
            loading = ("database", "load", site, str(dump), "--yes")
            self.assertIn(f"with {neighbour}, whose data", service.run(*loading).stderr)
        self.undo(service.ood(*loading, "--overwrite"))
        self.assertIn("kept", self.shell("TABLE orders").stdout)

    def test_redis_that_replaces_a_lost_one_keeps_the_number_of_its_database(self) -> None:
        if not shutil.which("restic"):
            raise SkipTest("restic (apt install restic)")
        service = self.service
        (other := service.directory / "owner").mkdir()
        (other / "server.js").write_text(SERVER)
        service.ood(
            "init", "owner", "--cwd", str(other), *(("--user", "daemon") if IS_ROOT else ())
        )
        self.addCleanup(service.run, "delete", "owner", "--purge")
        service.ood("database", "add", "owner", "redis")
        login = json.loads((service.home / "databases.json").read_text())["apps"]["owner"]
        url = "redis://:{password}@localhost:{port}".format(**login["redis"])
        self.assertIn("shop has Redis", service.ood("database", "add", "shop", "--url", url))
        self.assertIn("Redis database of", service.ood("database", "remove", "shop", "--yes"))
        service.ood("database", "add", "shop", "--url", f"{url}/3")
        self.shell("SET state saved")
        service.ood("backup", "--to", str(service.directory / "backups"))
        service.ood("database", "remove", "shop", "--yes")
        service.ood("delete", "owner", "--purge")

        service.ood("restore", "shop", "--yes", "--overwrite")
        self.assertEqual(self.shell("GET state").stdout, "saved\n")
        self.undo(service.ood("database", "remove", "shop", "--yes"))
        self.assertEqual(self.shell("GET state").stdout, "saved\n")

    def test_command_is_logged_in_to_redis_if_the_app_reads_no_password(self) -> None:
        address = "{ host: process.env.REDIS_HOST, port: process.env.REDIS_PORT }"
        (self.site / "package.json").write_text('{"dependencies": {"ioredis": "5"}}')
        (self.site / "cache.js").write_text(f"const R = require('ioredis'); new R({address});")
        self.service.ood("database", "add", "shop", "redis")
        ping = rf"net.connect({address}).end('PING\r\n').pipe(process.stdout)"
        self.assertIn("+PONG", self.service.run("run", "shop", "--", "node", "-e", ping).stdout)

    def test_failed_command_for_redis_fails_the_shell(self) -> None:
        self.service.ood("database", "add", "shop", "redis")
        self.assertEqual(self.shell("SET text 'ERR is a word'\nGET text\nPING").returncode, 0)
        for wrong in ("LPUSH text 1", "NONSENSE", "GET 'text"):
            self.assertEqual(self.shell(f"{wrong}\nPING").returncode, 1, wrong)

    def test_snapshot_of_a_removed_database_has_every_acknowledged_write(self) -> None:
        service, acknowledged = self.service, 0
        (self.site / "server.js").write_text(COUNTER)
        service.ood("database", "add", "shop", "redis")
        service.ood("config", "-a", "shop", "-s", "env.COUNTER", "{redis.url}")
        service.ood("start", "shop")
        with ThreadPoolExecutor() as pool:
            removal = pool.submit(service.ood, "database", "remove", "shop", "--yes")
            while not removal.done():
                acknowledged += get(service.http_port, "shop.localhost", "/add").status == 200
        self.undo(removal.result())
        self.assertEqual(self.shell("GET count").stdout, f"{acknowledged}\n")

    def test_printed_undo_of_a_load_and_of_a_removal_brings_the_data_back(self) -> None:
        service, dump = self.service, self.service.directory / "shop.rdb"
        service.ood("database", "add", "shop", "redis")
        variables = service.json("config", "-a", "shop", "-g", "env")
        self.shell("SET state dumped")
        service.ood("database", "dump", "shop", str(dump))
        dump.write_bytes(gzip.compress(dump.read_bytes()))
        self.shell("SET state live")
        loaded = service.ood("database", "load", "shop", str(dump), "--yes")
        self.assertEqual(self.shell("GET state").stdout, "dumped\n")
        self.undo(loaded)
        self.assertEqual(self.shell("GET state").stdout, "live\n")
        removed = service.ood("database", "remove", "shop", "--yes")
        self.assertEqual(service.json("database")["databases"], [])
        self.undo(removed)
        self.assertEqual(self.shell("GET state").stdout, "live\n")
        self.assertEqual(service.json("config", "-a", "shop", "-g", "env"), variables)
        service.ood("delete", "shop")
        loading = ("database", "load", "shop", str(dump), "--yes")
        self.assertIn("shop is deleted", service.run(*loading).stderr)
        self.assertIn("No snapshot was taken", service.ood(*loading, "--overwrite"))
        self.assertEqual(self.shell("GET state").stdout, "dumped\n")

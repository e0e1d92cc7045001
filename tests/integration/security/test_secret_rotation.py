"""``ood rotate-secrets`` with real database servers."""

from __future__ import annotations

import json
import os
import re
import subprocess
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.plugins.ood_databases import SYSTEMD
from tests.support.databases import NO_POSTGRES, NO_REDIS
from tests.support.http import get
from tests.support.ood import OOD, RunningOod, wait_until

SERVER = """
const { spawnSync } = require('node:child_process')
const { env } = process
if (require('node:fs').existsSync(env.HOLD)) setInterval(() => {}, 1000)
else require('node:http').createServer((request, response) => {
  const url = new URL(request.url, 'http://site').searchParams.get('url')
  const run = (...words) => String(spawnSync(words[0], words.slice(1)).stdout).trim()
  const redis = (...words) => run('redis-cli', '-p', env.KV_PORT, '-a', env.KV_PASSWORD, ...words)
  response.end(JSON.stringify({
    env,
    postgres: run('psql', url || env.DATABASE_URL, '-XAtc', 'SELECT 1'),
    visits: env.KV_PORT && redis('INCR', 'visits'),
  }))
}).listen(process.env.PORT)
"""
AS = ("--user", "nobody") if os.geteuid() == 0 else ()
THIS_MACHINES = "root's databases would be in this machine's own server"
MINE = "ab" * 32


class RenewalCase(SynchronousTestCase):
    def bring_up(self, *options: str) -> None:
        self.service = service = RunningOod()
        self.addCleanup(service.close)
        service.start()
        source, self.hold = service.directory / "source", service.directory / "hold"
        source.mkdir()
        (source / "server.js").write_text(SERVER)
        (source / "app.json").write_text(
            json.dumps(
                {"env": {key: {"generator": "secret"} for key in ("APP_KEY", "SALT", "OWN")}}
            )
        )
        variables = ("--env", f"OWN={MINE}", "--env", f"HOLD={self.hold}")
        service.ood("init", "wiki", str(source), *variables, *options, *AS)
        self.addCleanup(service.run, "delete", "wiki", "--purge")
        service.ood("config", "-a", "wiki", "-s", "confine", "false")

    def ask(self, query: str = "", app: str = "wiki") -> Any:
        return get(self.service.http_port, f"{app}.localhost", f"/{query}").json()


class VariableTests(RenewalCase):
    def setUp(self) -> None:
        self.bring_up()
        self.service.ood("start", "wiki")

    def test_generated_variables_are_renewed_for_good_and_no_others(self) -> None:
        service, first = self.service, self.ask()["env"]
        self.assertIn("--yes", service.run("rotate-secrets", "wiki").stderr)
        self.assertIn("APP_KEY", service.run("rotate-secrets", "wiki", "--keep=X", "--yes").stderr)
        service.ood("deploy", "wiki")
        shown = service.ood("rotate-secrets", "wiki", "--keep", "APP_KEY", "--yes")
        second = self.ask()["env"]
        changed = [key for key in ("APP_KEY", "SALT", "OWN") if first[key] != second[key]]
        self.assertEqual(changed, ["SALT"])
        self.assertNotIn(second["SALT"], shown + service.log())
        [previous] = service.home.rglob("previous.env")
        self.assertIn(str(previous), shown)
        service.ood("rotate-secrets", "wiki", "--yes")
        third = self.ask()["env"]
        self.assertEqual(len({first["SALT"], second["SALT"], third["SALT"]}), 3)
        self.assertIn(f"SALT={first['SALT']}", previous.read_text())
        service.ood("rollback", "wiki")
        self.assertEqual((self.ask()["env"]["SALT"], third["OWN"]), (third["SALT"], MINE))

    def test_part_gets_new_variables_with_its_site(self) -> None:
        service, source = self.service, str(self.service.directory / "source")
        service.ood("init", "api", source, "--env", f"HOLD={self.hold}", *AS)
        service.ood("config", "-a", "api", "-s", "confine", "false", "-s", "partOf", "wiki")
        service.ood("start", "api")
        before = self.ask(app="api")["env"]["SALT"]
        service.ood("rotate-secrets", "wiki", "--yes")
        self.assertNotEqual(self.ask(app="api")["env"]["SALT"], before)

    def test_site_that_is_added_again_keeps_its_renewed_variables(self) -> None:
        service, source = self.service, str(self.service.directory / "source")
        service.ood("rotate-secrets", "wiki", "--keep", "APP_KEY", "--yes")
        renewed = self.ask()["env"]
        service.ood("delete", "wiki", "--yes")
        service.ood("init", "wiki", source, *AS)
        again = service.json("config", "-a", "wiki")["env"]
        self.assertEqual((again["SALT"], again["APP_KEY"]), (renewed["SALT"], renewed["APP_KEY"]))

    def test_site_that_is_added_again_in_its_directory_deploys_no_old_variables(self) -> None:
        service, source = self.service, str(self.service.directory / "source")
        service.ood("rotate-secrets", "wiki", "--yes")
        renewed = self.ask()["env"]["SALT"]
        service.ood("delete", "wiki", "--yes")
        service.ood("init", "wiki", "--cwd", source, *AS)
        service.ood("deploy", "wiki")
        self.assertEqual(service.json("config", "-a", "wiki")["env"]["SALT"], renewed)

    def test_restore_revives_only_the_rotated_key_that_encrypts_its_data(self) -> None:
        service = self.service
        cipher = "const seal = (iv) => crypto.createCipheriv('aes-256-gcm', env.APP_KEY, iv)"
        (service.directory / "source/server.js").write_text(SERVER + cipher)
        service.ood("deploy", "wiki")
        first = self.ask()["env"]
        (key := service.directory / "key").write_text("correct horse battery staple")
        service.ood("backup", "--to", str(service.directory / "backups"), "--key-file", str(key))
        error = service.run("rotate-secrets", "wiki", "--yes").stderr
        self.assertIn("ood rotate-secrets wiki --keep APP_KEY", error)
        self.assertEqual(self.ask()["env"], first)
        accept = re.findall(r"(--accept-loss) (\S+)", error)[0]
        service.ood("rotate-secrets", "wiki", "--yes", *accept)
        rotated = self.ask()["env"]
        self.assertNotEqual(rotated["APP_KEY"], first["APP_KEY"])

        service.ood("restore", "wiki", "--yes")
        self.assertEqual(self.ask()["env"]["SALT"], rotated["SALT"])
        service.ood("delete", "wiki", "--yes")
        service.ood("restore", "wiki", "--yes")
        env = service.json("config", "-a", "wiki")["env"]
        self.assertEqual((env["SALT"], env["APP_KEY"]), (rotated["SALT"], first["APP_KEY"]))
        service.ood("delete", "wiki", "--purge", "--yes")
        self.assertIn("rotated since: SALT", service.ood("restore", "wiki", "--yes"))
        self.assertNotEqual(service.json("config", "-a", "wiki")["env"]["SALT"], first["SALT"])

    def test_interrupted_renewal_is_told_until_it_is_repeated(self) -> None:
        service = self.service
        self.hold.touch()
        renewal = (*OOD, "rotate-secrets", "wiki", "--yes")
        with subprocess.Popen(
            renewal, env=service.environment, stderr=subprocess.DEVNULL
        ) as command:
            wait_until(lambda: list(service.home.rglob("previous.env")), "it is under way")
            service.kill()
        self.assertNotEqual(command.returncode, 0)
        self.hold.unlink()
        service.start()
        wait_until(lambda: "ood rotate-secrets wiki" in service.run("status").stdout, "it is told")
        service.ood("rotate-secrets", "wiki", "--yes")
        self.assertEqual(service.json("status", "wiki")["findings"], [])


class PasswordTests(RenewalCase):
    skip = NO_POSTGRES or NO_REDIS or (THIS_MACHINES if AS and SYSTEMD.is_dir() else None)

    def test_old_passwords_stop_working_and_a_failure_breaks_nothing(self) -> None:
        redis = ("--env", "KV_PORT={redis.port}", "--env", "KV_PASSWORD={redis.password}")
        self.bring_up("--database", "postgres,redis", "--env=DATABASE_URL={postgres.url}", *redis)
        service = self.service
        service.ood("start", "wiki")
        first = self.ask()
        url = first["env"]["DATABASE_URL"]
        service.add("report", service.directory / "source", "--env", f"DATABASE_URL={url}")
        obstacle = service.home / ".databases.json.new"
        obstacle.mkdir()
        failed = service.run("rotate-secrets", "wiki", "--yes")
        self.assertEqual(failed.returncode, 1)
        self.assertIn("can't rotate the postgres password", failed.stderr)
        second = self.ask()
        self.assertEqual((second["postgres"], second["env"]["DATABASE_URL"]), ("1", url))
        self.assertGreater(int(second["visits"]), int(first["visits"]))
        obstacle.rmdir()
        service.ood("rotate-secrets", "wiki", "--yes")
        third = self.ask()
        self.assertEqual((third["postgres"], self.ask(app="report")["postgres"]), ("1", "1"))
        self.assertEqual(self.ask(f"?url={url}")["postgres"], "")
        self.assertNotEqual(third["env"]["KV_PASSWORD"], first["env"]["KV_PASSWORD"])
        self.assertGreater(int(third["visits"]), int(second["visits"]))

    def test_passwords_that_stay_with_another_app_are_named(self) -> None:
        self.bring_up("--database", "postgres", "--env=DATABASE_URL={postgres.url}")
        service, report = self.service, self.service.directory / "report"
        service.ood("start", "wiki")
        report.mkdir()
        (report / "server.js").write_text(SERVER)
        (report / ".env").write_text(f"DATABASE_URL={self.ask()['env']['DATABASE_URL']}\n")
        service.ood("init", "report", "--cwd", str(report), *AS)
        self.addCleanup(service.run, "delete", "report", "--yes")
        self.assertIn("ood rotate-secrets wiki", service.ood("rotate-secrets", "report", "--yes"))
        shown = service.ood("rotate-secrets", "wiki", "--yes")
        self.assertIn("report still has the previous PostgreSQL password", shown)
        self.assertNotIn("wiki still has", shown)

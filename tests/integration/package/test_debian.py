"""From a bare Debian 12 with nginx to Debian 13, by the manual, while a visitor keeps writing."""

from __future__ import annotations

import json

from twisted.trial.unittest import SynchronousTestCase

from tests.support import debian
from tests.support.container import ROOT
from tests.support.ood import wait_until

SERVER = """\
const { execFileSync } = require('child_process');
const fs = require('fs');
const run = (program, ...args) => String(execFileSync(program, args)).match(/.+/g);
const postgres = (query) => run('psql', '-XAtc', query, process.env.DATABASE_URL);
const sqlite = (query) => run('sqlite3', '-cmd', '.timeout 9000', 'notes.sqlite', query);
const redis = (...args) =>
  run('redis-cli', '-e', '-u', process.env.REDIS_URL.replace('//:', '//'), ...args);
function write(note) {
  for (const sql of [postgres, sqlite]) {
    sql(`CREATE TABLE IF NOT EXISTS notes (name text); INSERT INTO notes VALUES ('${note}')`);
  }
  redis('SADD', 'notes', note);
  fs.mkdirSync('uploads', { recursive: true });
  fs.writeFileSync(`uploads/${note}`, note);
  return `${note}\\n`;
}
const read = () => JSON.stringify({
  postgres: postgres('SELECT name FROM notes'),
  sqlite: sqlite('SELECT name FROM notes'),
  redis: redis('SMEMBERS', 'notes'),
  uploads: fs.readdirSync('uploads').map((name) => fs.readFileSync(`uploads/${name}`, 'utf8')),
});
require('http').createServer(({ method, url }, response) => {
  try {
    if (method === 'POST') response.end(write(url.slice(1)));
    else response.end(url === '/notes' ? read() : `${process.pid}`);
  } catch (error) {
    response.writeHead(500).end();
  }
}).listen(process.env.PORT);
"""
"""Stores each note in four places. With the databases' own clients, it needs no registry."""
VISIT = "curl -sf -H Host:notes.example http://127.0.0.1"
VISITOR = f"while sleep 2; do {VISIT}/$(date +%s) -d '' >>/srv/acknowledged; done"
VISITOR_UNIT = "[Service]\nExecStart=sh /srv/visitor\n[Install]\nWantedBy=multi-user.target\n"
KEEP_PACKAGES = 'DPkg::Pre-Install-Pkgs { "grep /ood-install | xargs -r cp -t /srv"; };\n'
"""Has apt keep what scripts/install builds, for the repository."""
SOURCE_LIST = "/etc/apt/sources.list.d/ood.list"
HAS_PROBLEM = "ood problems | grep 'sh scripts/install'"


def manual(page: str, heading: str) -> str:
    """Return the first commands below a heading; as root, they don't need sudo."""
    section = (ROOT / "docs" / page).read_text().split(f" {heading}\n")[1]
    return section.split("```")[1].removeprefix("sh").replace("sudo ", "")


class DebianTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.server = debian.with_source(self, ("3.11", "3.13"))
        self.server.write("/etc/apt/apt.conf.d/keep", KEEP_PACKAGES)

    def test_no_write_is_lost_from_installation_through_a_system_upgrade(self) -> None:
        self.server.boot()
        self.install_beside_nginx()
        for step in (
            self.deploy,
            self.update_a_library,
            self.upgrade_the_system,
            self.install_for_the_new_python,
            self.upgrade_postgres,
            self.install_and_upgrade_from_a_repository,
            self.clean_up,
        ):
            step()
            self.assert_no_write_lost()

    def assert_no_write_lost(self) -> None:
        log = self.server.root / "srv/acknowledged"
        before = log.read_text()
        wait_until(lambda: log.read_text() != before, "the app takes another note")
        acknowledged = {*log.read_text().split()}
        for store, notes in json.loads(self.server.run(f"{VISIT}/notes")).items():
            self.assertEqual(acknowledged - {*notes}, set(), store)

    def service_pid(self) -> int:
        return int(self.server.run("systemctl show --property=MainPID --value ood"))

    def assert_runs_on(self, python: str) -> None:
        program = self.server.run(f"readlink /proc/{self.service_pid()}/exe")
        self.assertEqual(program, f"/usr/bin/python{python}\n")

    def install_beside_nginx(self) -> None:
        run = self.server.run
        run("apt-get update; apt-get install nginx")
        output = run(debian.with_little_memory("sh /srv/ood/scripts/install"), status=1)
        for text in ("won't be compiled", "more CPU", "in use by nginx", "listen loopback"):
            self.assertIn(text, output)
        run("systemctl is-enabled ood", status=1)
        output = run(manual("guides/behind-nginx.md", "Set up ood"))
        for command in ("ood init", "ood notify add", "ood backup --to"):
            self.assertIn(command, output)

    def deploy(self) -> None:
        self.server.write("/srv/notes/server.js", SERVER)
        self.server.write("/srv/acknowledged", "")
        self.server.write("/srv/visitor", VISITOR)
        self.server.write("/etc/systemd/system/visitor.service", VISITOR_UNIT)
        self.server.run(
            """apt-get install --no-install-recommends sqlite3 needrestart
            ood init notes.example /srv/notes --database postgres,redis --instances 1
            ood start notes.example
            ood nginx notes.example >/etc/nginx/conf.d/notes.conf
            systemctl reload nginx
            systemctl enable --now visitor"""
        )

    def update_a_library(self) -> None:
        """needrestart acts as on Ubuntu; ood and the app load the library without a restart."""
        run, service = self.server.run, self.service_pid()
        output = run("NEEDRESTART_MODE=a apt-get install --reinstall libc6")
        self.assertEqual(self.service_pid(), service)
        for pid in (service, run(VISIT)):
            self.assertNotIn("libc.so.6 (deleted)", run(f"cat /proc/{pid}/maps"), output)
        self.assertIn("still using old libraries: redis-server", output)

    def upgrade_the_system(self) -> None:
        self.server.run(f"ood backup; ! {HAS_PROBLEM}")
        self.server.run(manual("guides/system-upgrade.md", "Upgrade the system"))
        self.server.wait_for(HAS_PROBLEM)
        self.server.shut_down()
        self.server.boot()
        self.assert_runs_on("3.11")

    def install_for_the_new_python(self) -> None:
        run, worker = self.server.run, self.server.run(VISIT)
        files = run("find /srv/ood")
        self.assertNotIn("Compiling", run("cd /srv/ood; sudo sh scripts/install --no-compile"))
        self.assert_runs_on("3.13")
        self.assertEqual(run(VISIT), worker)
        self.assertEqual(run("find /srv/ood"), files)

    def upgrade_postgres(self) -> None:
        self.server.run(manual("guides/system-upgrade.md", "Upgrade PostgreSQL"))
        self.assertRegex(self.server.run("pg_lsclusters"), "17 +main +5432 +online")

    def install_and_upgrade_from_a_repository(self) -> None:
        """Debian 12's package can still be installed, because its Python is left over."""
        run = self.server.run
        run(
            """apt-get install --no-install-recommends apt-utils gpg gpg-agent
            gpg --batch --passphrase '' --quick-generate-key packages ed25519 sign never
            sh /srv/ood/scripts/apt-repository packages /var/www/html/apt /srv/ood_*.deb
            apt-get purge ood"""
        )
        commands = manual("reference/apt-repository.md", "Install from it")
        run("URL=http://127.0.0.1/apt" + commands.replace("$VERSION_CODENAME", "bookworm"))
        self.assert_runs_on("3.11")
        run(f"sed -i s/bookworm/trixie/ {SOURCE_LIST}; apt update; apt upgrade")
        self.assert_runs_on("3.13")
        run(f"rm {SOURCE_LIST}; apt update")

    def clean_up(self) -> None:
        self.server.run(manual("guides/system-upgrade.md", "Clean up"))
        self.assertFalse((self.server.root / "usr/bin/python3.11").exists())
        self.server.run("ood backup check")
        self.server.wait_for("ood problems")

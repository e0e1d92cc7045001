"""A stand-in for Ubuntu: Debian 13 with sudo-rs, rust-coreutils and ufw, but without AppArmor."""

from __future__ import annotations

import json
import shlex

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.package.installed import SERVER
from tests.support import debian
from tests.support.pages import ROOT, shell_blocks

LIKE_UBUNTU = """
    apt-get update; apt-get install --no-install-recommends sudo-rs rust-coreutils ufw
    ln -s /usr/bin/sudo-rs /usr/local/bin/sudo
    for program in $(dpkg -L coreutils | grep ^/usr/bin/ | grep -v /mkdir); do
        if coreutils --list | grep -qxF "${program##*/}"; then
            coreutils ln -sf coreutils "$program"
        fi
    done
    sudo --version 2>&1 | grep sudo-rs; test -L /usr/bin/env
    ufw allow 22/tcp; ufw --force enable
    useradd -m admin; echo 'admin ALL=(ALL:ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
    """
"""Debian's build of that mkdir lacks -Z, which MariaDB's package needs."""
OPEN_PORT = "sudo ufw allow 443/tcp"
NOTES = "curl -sf -H Host:shop.example http://127.0.0.1:{}/notes"
DUMP = """CREATE TABLE people (id varchar(24) PRIMARY KEY) COLLATE {};
    INSERT INTO people VALUES ('a');"""
MIGRATION = """
    CREATE TABLE a (owner varchar(24) REFERENCES people (id)) DEFAULT CHARACTER SET utf8mb4;
    CREATE TABLE b (owner varchar(24) REFERENCES people (id));
    INSERT INTO a VALUES ('a'); DROP TABLE a, b;"""
MIGRATE = f"echo {shlex.quote(MIGRATION)} | sudo ood database shell shop.example mariadb"


class UbuntuStandInTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.server = debian.with_source(self, ("3.13",), "trixie")
        self.server.boot()
        self.server.run(LIKE_UBUNTU)

    def test_app_is_installed_updated_migrated_and_leaves_by_the_guide(self) -> None:
        self.install()
        self.deploy()
        self.migrate_tables_of_other_servers()
        self.leave()

    def type(self, script: str) -> str:
        return self.server.run(f"runuser -u admin -- sh -ec {shlex.quote(script)}")

    def install(self) -> None:
        output = self.type("sudo sh /srv/ood/scripts/install --no-compile")
        self.assertNotIn("invalid date", output)
        self.assertIn(OPEN_PORT, output)

    def deploy(self) -> None:
        self.server.write("/srv/source/server.js", SERVER.replace("VERSION", "1"))
        self.type("sudo ood init shop.example /srv/source --database postgres,mariadb")
        self.type(f"sudo ood start shop.example; {NOTES.format(80)} -d a")
        self.server.write("/srv/source/server.js", SERVER.replace("VERSION", "2"))
        self.type("sudo ood update shop.example")
        self.assertEqual(self.type("sudo ood run shop.example -- cat uploads/a.txt"), "a")

    def migrate_tables_of_other_servers(self) -> None:
        """MySQL 8 and Debian 12 have other default collations. A restart resets ood's remedy."""
        for collation in ("utf8mb4_0900_ai_ci", "utf8mb4_general_ci"):
            self.server.write("/srv/dump.sql", DUMP.format(collation))
            self.type("sudo ood database load shop.example /srv/dump.sql --engine mariadb --yes")
            self.type(MIGRATE)
        self.server.run(
            """systemctl restart mariadb; mariadb -e "SET GLOBAL init_connect = 'SET @own = 42'"
            ood snapshots take shop.example"""
        )
        self.type(MIGRATE)
        self.type("echo 'SELECT @own' | sudo ood database shell shop.example mariadb | grep 42")

    def leave(self) -> None:
        run = self.server.run
        export, take_back, unpack, restore = shell_blocks(ROOT / "docs/guides/leaving.md")
        run(f"{export}ood backup")
        key = json.loads(run("ood backup key --json"))["key"]
        run(f"ood delete shop.example --purge --yes\n{take_back}{NOTES.format(80)} | grep a")
        run("apt-get purge ood; rm -rf /var/lib/ood; sudo -iu postgres dropdb shop_example")
        run(f"{unpack}sed -n '/^```sh/,/^```/{{/^```/!p}}' README.md >/root/steps; . /root/steps")
        self.server.wait_for(NOTES.format(3000))
        notes = json.loads(run(f"{NOTES.format(3000)} -d b"))
        self.assertEqual(notes, {"version": 2, "rows": ["a", "b"], "uploads": ["a", "b"]})
        self.assertEqual(run("mariadb -Ne 'SELECT id FROM app_shop_example.people'"), "a\n")

        run(f"export RESTIC_REPOSITORY=/var/backups/ood RESTIC_PASSWORD={key}\n{restore}")
        self.assertEqual(run("cat /root/shop/app/uploads/a.txt"), "a")
        run("mariadb-admin create copy; cat /root/shop/databases/*/mariadb.sql | mariadb copy")
        self.assertEqual(run("mariadb -Ne 'SELECT id FROM copy.people'"), "a\n")

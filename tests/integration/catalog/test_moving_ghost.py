"""A blog that has run on MySQL 8 moves in with the commands of ``ood help ghost``."""

from __future__ import annotations

import re

from tests.integration.catalog.life_cycle import LifeCycle
from tests.integration.catalog.servers import PackageServer
from tests.integration.catalog.test_life_cycle import LifeCycleCase
from tests.support import debian
from tests.support.mysql import NO_MYSQL, PREFIX, SMALL

APP, PORT = "ghost.test", 3307
OPTIONS = f"--no-defaults --user=nobody --datadir=/srv/mysql {' '.join(SMALL)}"
CLIENT = f"--no-defaults --host=127.0.0.1 --port={PORT} --user=root"
START_MYSQL = f"""
install -d -o nobody /srv/mysql
{PREFIX}/bin/mysqld {OPTIONS} --initialize-insecure
systemd-run {PREFIX}/bin/mysqld {OPTIONS} --port={PORT} --socket=/srv/mysql/socket
{PREFIX}/bin/mysqladmin {CLIENT} --wait=24 create old
"""
ON_MYSQL = {"port": PORT, "user": "root", "password": "", "database": "old"}
AS_BY_GHOST_CLI = f"""
ood stop {APP}
mkdir -p /var/www/ghost
cd /var/lib/ood/apps/{APP}/data
cp -r content /var/www/ghost/
rm -r /var/www/ghost/content/themes/casper content/images/old content/files content/themes/own
ln -s /var/www/ghost/current/content/themes/casper /var/www/ghost/content/themes/casper
"""


class MovingTests(LifeCycleCase):
    skip = NO_MYSQL

    def test_posts_files_theme_and_login_arrive_and_survive_an_update(self) -> None:
        if missing := debian.lacks():
            self.skipTest(missing)
        server = PackageServer(self.stack, self.backups, PREFIX)
        life = LifeCycle("ghost", server, self.backups)
        server.replace()
        server.shell(START_MYSQL)
        life.install()
        self.connect(server, ON_MYSQL)
        for step in (life.start, life.set_up, life.fill):
            step()
        server.shell(AS_BY_GHOST_CLI)
        self.connect(server, {part: f"{{mariadb.{part}}}" for part in ON_MYSQL})

        moving = server.ood("help", "ghost").partition("## Bring")[2]
        moving = moving.replace("mysqldump", f"{PREFIX}/bin/mysqldump {CLIENT}")
        for line in re.findall(r"(?m)^sudo (.*)", moving):
            if not line.startswith("ood mail"):  # send_mail does that
                command = line.replace("DATABASE", "old").replace("APP", APP)
                consent = " --yes" if line.startswith("ood database load") else ""
                output = server.shell(f"cd /srv; {command}{consent}")
                self.assertNotIn("warning", output, line)
        for step in (life.publish, life.send_mail, life.update):
            step()
            life.note_findings(step.__name__)
        self.assertEqual(life.findings, {})

    def connect(self, server: PackageServer, login: dict[str, object]) -> None:
        server.ood("env", APP, *(f"database__connection__{key}={login[key]}" for key in login))

"""A server that was taken over is lost, and its backup rebuilds it on a bare one."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException
from threading import Event

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.takeover.server import PUBLIC, TUTORIAL, Server
from tests.support.hosts import enter_network

SHOP, WORKER = "/home/deploy/shop", "/home/deploy/worker"
URL = "postgres://shop:hunter2@localhost/shop"
JOB = "0 3 * * * cd /home/deploy/shop && date >>swept"
PASS = f"proxy_pass http://localhost:3000; {TUTORIAL}"
SITE = f"""server {{
    listen 80;
    listen 443 ssl;
    server_name shop.example;
    ssl_certificate /etc/ssl/shop/chain.pem;
    ssl_certificate_key /etc/ssl/shop/key.pem;
    access_log /var/log/shop/access.log;
    location /admin {{ include /srv/office.conf; {PASS} }}
    location /staff {{ auth_basic staff; auth_basic_user_file /srv/staff; {PASS} }}
    location /media/ {{ alias /srv/media/; }}
    location / {{ {PASS} }}
}}
server {{ listen 80; server_name www.example; root /usr/share/nginx/www; }}
"""
FILES = {
    "/etc/nginx/sites-available/shop": SITE,
    "/srv/office.conf": "allow 192.0.2.1; deny all;",
    "/srv/staff": "ann:{PLAIN}secret\n",
    "/srv/media/logo.txt": "logo",
    "/usr/share/nginx/www/index.html": "front end",
    f"{WORKER}/worker.js": """const pool = new (require("pg").Pool)({
  connectionString: process.env.DATABASE_URL });
setInterval(() => pool.query("update ticks set n = n + 1"), 200);""",
}
BY_HAND = f"""cd /; chown -R deploy: /home/deploy /srv/media; mkdir /etc/ssl/shop /var/log/shop
    openssl req -x509 -newkey ed25519 -nodes -subj /CN=shop.example \
        -keyout /etc/ssl/shop/key.pem -out /etc/ssl/shop/chain.pem
    ln -s ../sites-available/shop /etc/nginx/sites-enabled; rm /etc/nginx/sites-enabled/default
    runuser -u postgres -- psql -c "create user shop password 'hunter2'" \
        -c 'create database shop owner shop'
    psql {URL} -c 'create table orders (id text); create table ticks as select 0 n'
    apt-get install -y --no-install-recommends cron; echo '{JOB}' | crontab -u deploy -
    systemctl restart nginx"""
RESTORE = "ood restore --from /srv/backup --key-file /srv/key --yes"


@contextmanager
def intruder(server: Server) -> Iterator[set[int]]:
    """Ask for ``/admin`` on each public port during the block; yield the statuses."""
    statuses, done = set[int](), Event()

    def visit() -> None:
        while not done.wait(0.05):
            for port in (80, 3000):
                connection = HTTPConnection(PUBLIC, port, timeout=5)
                with contextlib.suppress(OSError, HTTPException), closing(connection):
                    connection.request("GET", "/admin", headers={"Host": "shop.example"})
                    statuses.add(connection.getresponse().status)

    with ThreadPoolExecutor(1, "", enter_network, (server.network,)) as threads:
        threads.submit(visit)
        try:
            yield statuses
        finally:
            done.set()


class RebuildTests(SynchronousTestCase):
    def lose_server(self) -> tuple[Server, list[str]]:
        """Return a bare server with the backup of a lost one, and the orders in that."""
        old = Server(self)
        old.add_shop(SHOP)
        for path, text in FILES.items():
            old.write(path, text)
        old.run(BY_HAND)
        old.as_user(f"""export DATABASE_URL={URL}; cd {WORKER}; pm2 start worker.js
            cd {SHOP}; PORT=3000 pm2 start server.js --name shop; pm2 save""")
        old.page("shop")
        old.run("ood takeover all --yes")
        with old.visitors("shop", SHOP) as orders:
            pass
        old.run("ood backup --to /srv/backup; ood backup key >/srv/key")
        old.cut_power()
        new = Server(self, is_bare=True)
        saved = (old.root / "srv/backup", old.root / "srv/key")
        subprocess.run(["cp", "-a", *saved, new.root / "srv"], check=True)
        return new, orders

    def assert_as_before(self, server: Server) -> None:
        def get(path: str, options: str = "", host: str = "shop.example") -> str:
            return server.run(f"curl -sk {options} -H 'Host: {host}' {path}")

        status = "-o /dev/null -w %{http_code}"
        self.assertEqual(server.page("shop")["manager"], "ood")
        self.assertEqual(get(f"https://{PUBLIC}/admin", status), "403")
        self.assertEqual(get(f"{PUBLIC}/staff", status), "401")
        self.assertEqual(get(f"{PUBLIC}/staff", f"{status} -u ann:secret"), "200")
        self.assertEqual(get(f"{PUBLIC}/media/logo.txt"), "logo")
        self.assertEqual(get(f"{PUBLIC}/", host="www.example"), "front end")
        self.assertEqual(server.public_ports(), {"80", "443"})
        self.assertEqual(server.run("crontab -l -u deploy").strip(), JOB)
        owners = server.run(f"stat -c %U /home/deploy {SHOP}/uploads {WORKER} /srv/media")
        self.assertEqual({*owners.split()}, {"deploy"})
        self.assertEqual(server.run("stat -c %a:%U /etc/ssl/shop/key.pem").strip(), "600:root")

    def test_one_restore_brings_the_sites_back_and_never_publishes_admin(self) -> None:
        new, orders = self.lose_server()
        with intruder(new) as statuses:
            new.run(RESTORE)
            self.assert_as_before(new)
        self.assertNotIn(200, statuses)
        self.assertIn(403, statuses)
        new.reboot()
        self.assert_as_before(new)
        with new.visitors("shop", SHOP) as later:
            pass
        self.assertCountEqual(new.run(f"psql {URL} -Atc 'table orders'").split(), orders + later)
        self.assertCountEqual(new.run(f"ls {SHOP}/uploads").split(), orders + later)
        new.run(f"psql {URL} -c 'update ticks set n = -1000'")
        new.wait_for(f"psql {URL} -Atc 'select n > -1000 from ticks' | grep t")
        new.run("ood backup")

    def test_shop_stays_closed_until_a_repeated_restore_has_installed_nginx(self) -> None:
        new, _ = self.lose_server()
        with intruder(new) as statuses:
            new.write(
                "/etc/apt/preferences.d/no", "Package: nginx*\nPin: version *\nPin-Priority: -1"
            )
            self.assertIn("ood publish shop", new.run(RESTORE, status=3))
            new.run("rm /etc/apt/preferences.d/no; systemctl restart ood")
            new.run(RESTORE)
            self.assert_as_before(new)
        self.assertNotIn(200, statuses)

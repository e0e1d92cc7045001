"""Database servers that are stopped, hang, or have a full disk."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path

from twisted.trial.unittest import SkipTest

from ood.databases.redis.engine import program_path
from ood.net.connect import is_listening
from ood.plugins.ood_databases import SYSTEMD
from ood.problems.sources.databases import PROGRAMS
from ood.system.listeners import find_listener
from tests.integration.alerts.watched import OVER, SITE, WatchedTests, fill
from tests.support.databases import NO_MARIADB, NO_MONGODB, NO_POSTGRES, NO_REDIS
from tests.support.ood import OOD, wait_until
from tests.support.ports import free_port

THIS_MACHINES = "root's databases would be in this machine's own server"
NOT_MANAGED = THIS_MACHINES if os.geteuid() == 0 and SYSTEMD.is_dir() else ""


class DatabaseTests(WatchedTests):
    skip = NO_POSTGRES or NO_MARIADB or NO_REDIS or NOT_MANAGED or None

    def setUp(self) -> None:
        super().setUp()
        self.start()
        self.service.add_script("shop", SITE)

    def add(self, engine: str, site: str = "shop") -> int:
        """Give a site a database; return its server's process."""
        port = self.service.json("database", "add", site, engine)["port"]
        listener = find_listener(port, PROGRAMS)
        assert listener is not None
        return listener.process.pid

    def test_stopped_server_is_one_problem_for_all_its_sites_and_their_errors(self) -> None:
        self.service.add_script("blog", SITE)
        self.add("postgres", "blog")
        server = self.add("postgres")
        settings = self.service.home / "databases/postgres/data/postgresql.conf"
        working = settings.read_text()
        settings.write_text("mistyped = 1\n")
        os.kill(server, signal.SIGKILL)
        wait_until(lambda: not Path(f"/proc/{server}").exists(), "the server has ended")
        broken = self.break_path("shop", "cart")
        mail = self.told("PostgreSQL is stopped", meanwhile=lambda: self.visit("shop", "/cart"))
        self.assertIn("blog and shop need it", mail.subject)
        self.assertIn("mistyped", self.follow(mail))
        self.assertEqual({problem["kind"] for problem in self.problems()}, {"database"})
        self.assertIn("PostgreSQL is stopped", self.service.run("database").stderr)

        settings.write_text(working)
        broken.unlink()
        self.told(OVER, "PostgreSQL is stopped")
        wait_until(lambda: not self.problems(), "the errors are over, too")

    def test_mongodb_that_hangs_is_told_with_the_command_that_helps(self) -> None:
        if NO_MONGODB:
            raise SkipTest(NO_MONGODB)
        server = self.add("mongodb")
        os.kill(server, signal.SIGSTOP)
        self.addCleanup(os.kill, server, signal.SIGCONT)
        self.follow(self.told("MongoDB on port", "kill -CONT"))
        self.told(OVER, "MongoDB on port")

    def test_stopped_mongodb_is_told(self) -> None:
        if NO_MONGODB:
            raise SkipTest(NO_MONGODB)
        server = self.add("mongodb")
        [data] = (self.service.home / "databases/mongodb").glob("**/data")
        data.chmod(0)
        os.kill(server, signal.SIGKILL)
        self.follow(self.told("MongoDB on port", "is stopped", "shop needs it"))
        data.chmod(0o700)
        self.told(OVER, "MongoDB on port")

    def test_servers_of_every_engine_that_hang_are_told_with_the_command_that_helps(self) -> None:
        titles = {"postgres": "PostgreSQL doesn't", "mariadb": "MariaDB doesn't", "redis": "Redis"}
        for server in [self.add(engine) for engine in titles]:
            os.kill(server, signal.SIGSTOP)
            self.addCleanup(os.kill, server, signal.SIGCONT)
        for mail in [self.told(title, "kill -CONT") for title in titles.values()]:
            self.follow(mail)
        for title in titles.values():
            self.told(OVER, title)
        log = (self.service.home / "databases/mariadb/log").read_text()
        self.assertNotIn("unauthenticated", log)

    def test_mariadb_that_refuses_the_login_is_checked_with_its_client(self) -> None:
        self.service.add_script("wiki", SITE)
        self.add("mariadb")
        self.add("mariadb", "wiki")
        shell = [*OOD, "database", "shell", "shop"]
        statement = b"SET PASSWORD = PASSWORD('another');"
        subprocess.run(shell, input=statement, env=self.service.environment, check=True)
        self.follow(
            self.told("MariaDB can't be used", "Access denied", "; shop needs it", "rotate-secrets")
        )
        self.told(OVER, "MariaDB can't be used")

    def test_server_given_by_url_is_watched_with_its_disk(self) -> None:
        disk, port = self.mount(self.service.directory / "redis", "size=4m"), free_port()
        options = ["--port", str(port), "--bind", "127.0.0.1", "--requirepass", "hidden-word"]

        def start_redis() -> subprocess.Popen[bytes]:
            command = [program_path("server"), *options, "--save", ""]
            server = subprocess.Popen(command, cwd=disk, stdout=subprocess.DEVNULL)
            self.addCleanup(server.wait)
            self.addCleanup(server.kill)
            wait_until(lambda: is_listening(port), "Redis listens")
            return server

        server = start_redis()
        url = f"redis://:hidden-word@localhost:{port}"
        self.service.ood("database", "add", "shop", "--url", url)
        filler = fill(disk / "filler")
        self.told(f"The disk {disk}, used by Redis at localhost:{port}, is full", "shop")
        filler.unlink()
        self.told(OVER, "The disk")

        server.kill()
        self.told(f"Redis at localhost:{port} is stopped; shop needs it")
        start_redis()
        self.told(OVER, "is stopped")
        self.assertEqual(self.mail.matching("hidden-word"), [])

    def test_full_disk_of_postgresql_is_told(self) -> None:
        disk = self.mount(self.service.home / "databases/postgres", "size=100m")
        self.add("postgres")
        filler = fill(disk / "filler")
        mail = self.told(f"The disk {disk}", "PostgreSQL", "is full", "shop needs it")
        self.assertIn(str(disk), self.follow(mail))
        filler.unlink()
        self.told(OVER, f"The disk {disk}")

"""Load dumps into real databases while killing ood, the database server or the command."""

from __future__ import annotations

import contextlib
import json
import os
import random
import signal
import subprocess
from typing import ClassVar

from twisted.trial.unittest import SynchronousTestCase

from ood.plugins.ood_databases import SYSTEMD
from tests.support.databases import NO_MARIADB, NO_REDIS
from tests.support.ood import OOD, RunningOod, wait_until

KILLS = 12
SEED = int(os.environ.get("OOD_TEST_SEED", "27"))
VICTIMS = ("ood", "server", "command")
LOAD_SECONDS = 2.0
"""Approximate duration of a load once its dump is staged."""
TABLES, ROWS = 40, 500
MISSING = NO_MARIADB or NO_REDIS


class KilledLoadTests(SynchronousTestCase):
    """A site whose database alternates between two states, each with a dump."""

    skip = MISSING or ("this machine's own server would be killed" if SYSTEMD.is_dir() else None)
    notes: ClassVar = {"mariadb": "mariadb/pid", "redis": "redis/*/pid"}

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        site = self.service.directory / "shop"
        site.mkdir()
        (site / "server.js").write_text("")
        self.service.ood("init", "shop", "--cwd", str(site), "--user", "nobody")
        self.random = random.Random(SEED)

    def ask(self, engine: str, text: str) -> str:
        """Run ``text`` with the site's login; return the output, or "" if the server is down."""
        known = json.loads((self.service.home / "databases.json").read_text())
        login = known["apps"]["shop"][engine]
        port, password = str(login["port"]), login["password"]
        command = ["redis-cli", "-p", port], {"REDISCLI_AUTH": password}
        if engine == "mariadb":
            to = ["-h127.0.0.1", "-P", port, "-u", login["user"], login["database"]]
            command = ["mariadb", "--no-defaults", *to, "-BN"], {"MYSQL_PWD": password}
        arguments, env = command
        env = {**os.environ, **env}
        done = subprocess.run(
            arguments, input=text, env=env, capture_output=True, text=True, check=False
        )
        return done.stdout

    def fill(self, engine: str, letter: str) -> None:
        if engine == "redis":
            keys = "".join(f"SET {number} {letter}\n" for number in range(TABLES * ROWS))
            self.ask(engine, f"FLUSHALL\n{keys}")
            return
        rows = ",".join([f"('{letter}')"] * ROWS)
        for table in range(TABLES):
            name = f"t{table}"
            new = f"CREATE TABLE {name} (x text); INSERT INTO {name} VALUES {rows};"
            self.ask(engine, f"DROP TABLE IF EXISTS {name}; {new}")

    def state(self, engine: str) -> str:
        """Return the letters of all rows."""
        if engine == "redis":
            keys = "".join(f"GET {number}\n" for number in range(TABLES * ROWS))
            return "".join(self.ask(engine, keys).split())
        tables = "".join(f"SELECT x FROM t{table};" for table in range(TABLES))
        return "".join(self.ask(engine, tables).split())

    def loading(self) -> bool:
        places = ("mariadb/staged/*/plan.json", "redis/*/staged.rdb")
        return any(any(self.service.home.glob(f"databases/{place}")) for place in places)

    def check(self, engine: str) -> None:
        service = self.service
        service.ood("database", "add", "shop", engine)
        dumps = {}
        for letter in "ab":
            self.fill(engine, letter)
            dumps[letter] = str(service.directory / f"{letter}.dump")
            service.ood("database", "dump", "shop", dumps[letter], "--engine", engine)
        whole = {letter: letter * TABLES * ROWS for letter in "ab"}
        for number in range(KILLS):
            letter = "ab"[number % 2 == 0]
            command = [*OOD, "database", "load", "shop", dumps[letter], "--engine", engine]
            load = subprocess.Popen(
                [*command, "--yes"], env=service.environment, stderr=subprocess.DEVNULL
            )
            self.begun(load)
            with contextlib.suppress(subprocess.TimeoutExpired):
                load.wait(self.random.random() * LOAD_SECONDS)
            victim = VICTIMS[number % len(VICTIMS)]
            self.kill(victim, engine, load)
            load.wait()
            wait_until(lambda: not self.loading(), "the load has ended")
            wait_until(lambda: self.ask(engine, "SELECT 1\n"), "the server answers")
            state = self.state(engine)
            self.assertIn(state, whole.values(), f"{engine}, {number}: {victim}, {len(state)}")

    def begun(self, load: subprocess.Popen[bytes]) -> None:
        """Wait until the command has staged its dump."""
        while load.poll() is None and not self.loading():
            pass

    def kill(self, victim: str, engine: str, load: subprocess.Popen[bytes]) -> None:
        """SIGKILL the victim, and restart ood if it was the victim."""
        if victim == "command":
            load.kill()
        elif victim == "ood":
            self.service.kill()
            load.wait()
            self.service.start()
        else:
            (noted,) = self.service.home.glob(f"databases/{self.notes[engine]}")
            os.kill(int(noted.read_text("ascii").split()[0]), signal.SIGKILL)

    def test_mariadb_has_either_the_old_data_or_the_dump(self) -> None:
        """MariaDB ends up with either the old data or the dump, never a mixture."""
        self.check("mariadb")

    def test_redis_has_either_the_old_data_or_the_dump(self) -> None:
        """Redis ends up with either the old data or the dump, never a mixture."""
        self.check("redis")

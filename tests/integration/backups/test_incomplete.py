"""A command names whatever it leaves out, and its exit status says so."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.main import DONE, FAILED, INTERRUPTED
from ood.cli.session import DEGRADED
from ood.plugins.ood_databases import SYSTEMD
from tests.backups.quick import KEY, make_repository
from tests.support.databases import NO_POSTGRES, NO_REDIS
from tests.support.ood import OOD, RunningOod, wait_until

IS_ROOT = os.geteuid() == 0
AS = ("--user", "daemon") if IS_ROOT else ()
SERVER = "require('http').createServer((_, response) => response.end()).listen(process.env.PORT)"
TABLE = "CREATE TABLE notes (body text); INSERT INTO notes VALUES ('saved');"


class IncompleteTests(SynchronousTestCase):
    skip = (
        NO_POSTGRES
        or NO_REDIS
        or (None if shutil.which("restic") else "restic (apt install restic)")
        or ("root would use this machine's servers" if IS_ROOT and SYSTEMD.is_dir() else None)
    )

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        self.site = self.add("shop")
        place, key = self.service.directory / "backups", self.service.directory / "key"
        make_repository(place)
        key.write_text(KEY)
        self.backing_up = ("backup", "--to", str(place), "--key-file", str(key))

    def add(self, name: str) -> Path:
        directory = self.service.directory / name
        directory.mkdir()
        (directory / "server.js").write_text(SERVER)
        self.service.ood("init", name, "--cwd", str(directory), *AS)
        return directory

    def url(self, owner: str, engine: str) -> str:
        """Give a site a database; return its URL."""
        self.service.ood("database", "add", owner, engine)
        apps = json.loads((self.service.home / "databases.json").read_text())["apps"]
        form = "{0}://{user}:{password}@localhost:{port}/{database}"
        return form.format(engine, **apps[owner][engine])

    def shell(self, text: str) -> str:
        command = [*OOD, "database", "shell", "shop"]
        env = self.service.environment
        return subprocess.check_output(command, input=text, env=env, text=True)

    def assert_status(self, status: int, *arguments: str) -> str:
        done = self.service.run(*arguments)
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def newest_copy(self) -> str:
        return str(self.service.json("copies", "shop")["copies"][0]["name"])

    def test_keys_that_a_redis_given_by_url_does_not_get_are_named(self) -> None:
        self.add("owner")
        self.service.ood("database", "add", "shop", "--url", self.url("owner", "redis"))
        self.shell("SET state saved")
        self.assert_status(DONE, *self.backing_up)
        self.shell("FLUSHALL")
        self.service.ood("database", "remove", "shop", "--yes")
        lacking = "Not restored: shop: the keys for Redis on localhost"
        self.assertIn(lacking, self.assert_status(DEGRADED, "restore", "shop", "--yes"))
        result = self.assert_status(DEGRADED, "--json", "restore", "shop", "--yes")
        self.assertEqual(len(json.loads(result)["unrestored"]), 1)
        back = ("rollback", "shop", "--snapshot", self.newest_copy(), "--yes")
        self.assertIn(lacking, self.assert_status(DEGRADED, *back))
        dump = str(self.service.directory / "dump.rdb")
        self.assert_status(DONE, "database", "dump", "shop", dump)
        loading = ("database", "load", "shop", dump, "--yes")
        self.assertIn("couldn't load the keys", self.assert_status(FAILED, *loading))

    def test_database_given_by_url_that_keeps_its_tables_is_named(self) -> None:
        self.add("owner")
        self.service.ood("database", "add", "shop", "--url", self.url("owner", "postgres"))
        self.shell(TABLE)
        self.assert_status(DONE, *self.backing_up)
        self.shell("UPDATE notes SET body = 'later'")
        self.service.ood("database", "remove", "shop", "--yes")
        restoring = ("restore", "shop", "--yes", "--overwrite")
        self.assertIn(
            "already has tables, which were kept", self.assert_status(DEGRADED, *restoring)
        )
        self.assert_status(DONE, *restoring)
        self.assertIn("saved", self.shell("TABLE notes"))

    def test_database_given_by_url_that_would_refuse_a_restore_is_named(self) -> None:
        self.add("owner")
        self.service.ood("database", "add", "shop", "--url", self.url("owner", "postgres"))
        self.shell(f"{TABLE} REVOKE CREATE ON DATABASE owner FROM CURRENT_USER;")
        self.assertIn("a way to restore", self.assert_status(DEGRADED, *self.backing_up))
        self.assertIn("a way to restore", self.service.run("backup", "check").stdout)
        self.shell("GRANT CREATE ON DATABASE owner TO CURRENT_USER")
        self.assert_status(DONE, "restore", "shop", "--yes", "--overwrite")
        self.assert_status(DONE, *self.backing_up)

    def test_database_that_only_the_site_knows_is_named_by_each_command(self) -> None:
        url = "postgres://shop@localhost:1/shop"
        self.service.ood("config", "-a", "shop", "-s", "env.DATABASE_URL", url)
        files = ("restore", "shop", "--files", str(self.service.home / "files"))
        for command in (self.backing_up, files, ("restore", "shop", "--yes")):
            self.assertEqual(self.assert_status(DEGRADED, *command).count("DATABASE_URL"), 1)
        self.assert_status(DEGRADED, "--json", "backup")
        self.assert_status(DEGRADED, "rollback", "shop", "--snapshot", self.newest_copy(), "--yes")

    def test_load_compares_the_content_and_tells_omissions_from_adaptations(self) -> None:
        self.service.ood("database", "add", "shop", "postgres")
        self.shell(f"{TABLE} INSERT INTO notes VALUES ('more'); CREATE TABLE orders (id int)")
        dump = self.service.directory / "dump.sql"
        loading = ("database", "load", "shop", str(dump), "--yes")
        dump.write_text(f"{TABLE} GRANT SELECT ON notes TO stranger;")
        output = self.assert_status(DONE, *loading)
        self.assertIn("1 table with 1 row now; before, it had 2 tables with 2 rows", output)
        self.assertRegex(output, r"gone: \S*orders\.\n.*fewer rows: \S*notes \(1 instead of 2\)")
        self.assertIn("stranger", output)
        dump.write_text(f"{TABLE} CREATE PUBLICATION everything FOR ALL TABLES;")
        self.assertIn("Not loaded: shop: left out", self.assert_status(DEGRADED, *loading))

    def test_interrupted_load_says_that_it_goes_on(self) -> None:
        self.service.ood("database", "add", "shop", "postgres")
        dump = self.service.directory / "dump.sql"
        dump.write_text(TABLE)
        self.shell(TABLE)
        env, pipe = self.service.environment, subprocess.PIPE

        def has_lock(condition: str) -> bool:
            query = f"SELECT pid FROM pg_locks WHERE relation = 'notes'::regclass AND {condition}"
            return "(0 rows)" not in self.shell(query)

        with subprocess.Popen(
            [*OOD, "database", "shell", "shop"], env=env, stdin=pipe, stdout=subprocess.DEVNULL
        ) as holder:
            assert holder.stdin is not None
            os.write(holder.stdin.fileno(), b"BEGIN; LOCK notes;\n")
            wait_until(lambda: has_lock("mode = 'AccessExclusiveLock'"), "the lock")
            command = [*OOD, "database", "load", "shop", str(dump), "--yes"]
            load = subprocess.Popen(command, env=env, stderr=pipe, text=True)
            self.addCleanup(load.kill)
            wait_until(lambda: has_lock("NOT granted"), "the load")
            load.send_signal(signal.SIGINT)
            self.assertIn("The load continues in the background", load.communicate()[1])
        self.assertEqual(load.returncode, INTERRUPTED)
        wait_until(lambda: self.service.json("copies", "shop")["copies"], "its copy")

    def test_site_without_its_directory_keeps_its_last_files_and_saves_its_database(self) -> None:
        self.service.ood("database", "add", "shop", "redis")
        self.assert_status(DONE, *self.backing_up)
        whole = self.service.json("backup", "list")["backups"][0]["name"]
        shutil.rmtree(self.site)
        self.shell("SET state later")
        self.assertIn("only its databases", self.assert_status(FAILED, "backup"))
        refusal = self.assert_status(FAILED, "restore", "shop", "--yes")
        self.assertIn(f"first restore the backup {whole} (--at)", refusal)
        self.assert_status(DONE, "restore", "shop", "--at", whole, "--yes")
        self.assert_status(DEGRADED, "restore", "shop", "--yes", "--overwrite")
        self.assertEqual((self.site / "server.js").read_text(), SERVER)
        self.assertEqual(self.shell("GET state"), "later\n")

    def test_file_that_was_shared_after_the_backup_leaves_no_dangling_link(self) -> None:
        service, source = self.service, self.site
        service.ood("init", "blog", str(source), *AS, "--database", "none")
        releases = service.home / "apps/blog/releases"

        def update(version: int) -> Path:
            (source / "server.js").write_text(f"{SERVER} // {version}")
            service.ood("deploy", "blog")
            return releases / str(service.json("config", "-a", "blog", "-g", "release"))

        (update(1) / "early.db").write_text("early")
        current = update(2)
        self.assert_status(DONE, *self.backing_up)
        (current / "late.db").write_text("late")
        self.assertEqual((update(3) / "late.db").read_text(), "late")
        self.assert_status(DONE, "restore", "blog", "--yes")
        current = update(4)
        self.assertEqual((current / "early.db").read_text(), "early")
        self.assertFalse(os.path.lexists(current / "late.db"))

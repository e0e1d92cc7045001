"""What ``ood backup`` and ``ood restore`` report is true, also on a new machine."""

from __future__ import annotations

import json
import os
import re
import shutil
import stat
import subprocess
import tempfile
import unittest
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.backups.restic import is_installed
from ood.databases.postgres.server import program_path
from ood.net.listen import port_is_free
from ood.plugins.ood_databases import SYSTEMD
from tests.backups.quick import KEY, make_repository
from tests.support.apps import nodes
from tests.support.databases import NO_POSTGRES
from tests.support.http import get
from tests.support.nodewheel import only_wheels, real_wheel
from tests.support.ood import OOD, RunningOod, wait_until

SERVER = """
const fs = require('fs');
if (process.env.NEEDS) fs.statSync(process.env.NEEDS);
require('http').createServer((request, response) => {
  response.end(fs.readFileSync(`${__dirname}/state`));
}).listen(process.env.PORT);
"""
OWN_POSTGRES = not NO_POSTGRES and not (os.geteuid() == 0 and SYSTEMD.is_dir())
"""As root, ood would use the machine's own database server."""


class RestoreCase(SynchronousTestCase):
    """A machine that keeps its backups in ``place``, and downloads Node from ``index``."""

    def setUp(self) -> None:
        if not is_installed() or not nodes():
            raise SkipTest("restic or Node is not installed")
        self.index = Path(tempfile.mkdtemp(prefix="ood-index-"))
        self.addCleanup(shutil.rmtree, self.index)
        self.index.chmod(0o755)
        self.old = self.machine()
        self.place = self.old.directory / "backups"
        make_repository(self.place)
        self.key = self.old.directory / "key.txt"
        self.key.write_text(f"\ufeffRecovery key: {KEY}\r\nKeep it elsewhere.\r\n")

    def machine(self) -> RunningOod:
        service = RunningOod(next(iter(nodes().values())), only_wheels(self.index))
        self.addCleanup(service.close)
        service.start()
        return service

    def site(self, name: str, *options: str, below: str = "") -> Path:
        """Create a site that answers with its file ``state``; return its directory."""
        directory = self.old.directory / (below or name)
        directory.mkdir(exist_ok=True)
        (directory / "app.js").write_text(SERVER)
        (directory / "state").write_text("old")
        self.old.add(name, directory, "--script", "app.js", "--database", "none", *options)
        return directory

    def back_up(self) -> str:
        return self.old.ood("backup", "--to", str(self.place), "--key-file", str(self.key))

    def from_backup(self) -> tuple[str, ...]:
        return "restore", "--from", str(self.place), "--key-file", str(self.key)


class SameMachineTests(RestoreCase):
    def test_gaps_are_named_by_every_command(self) -> None:
        directory = self.site(
            "shop", "--env", "DATABASE_URL=postgres://shop:secret@127.0.0.1:1/shop"
        )
        disk = self.old.directory / "disk"
        disk.mkdir()
        (directory / "uploads").symlink_to(disk)
        if os.geteuid() == 0:
            shutil.chown(disk, "nobody")
            self.old.ood("config", "-a", "shop", "-s", "user", "nobody")
        self.assertIn("ood database add shop --url-file", self.old.run("doctor").stdout)
        saved = self.old.run("backup", "--to", str(self.place), "--key-file", str(self.key))
        outputs = [saved.stdout, self.old.ood("backup", "check"), self.old.run("doctor").stdout]
        outputs += [self.old.run("status").stderr, self.old.run("restore", "shop", "--yes").stdout]
        for output in outputs:
            self.assertIn("ood database add shop --url-file", output)
            self.assertRegex(output, f"Not in the backup: shop: .*{disk}")
            self.assertNotRegex(output, "Everything is saved|secret")

    @unittest.skipUnless(os.geteuid() == 0, "only root can create a device")
    def test_site_with_an_older_backup_is_told_apart(self) -> None:
        self.site("fresh")
        stale = self.site("stale")
        self.assertRegex(self.back_up(), f"(?s)^(?!.*Everything).*stale isn't .* covers {stale} ")
        (stale / "state").write_text("new")
        os.mknod(stale / "device", stat.S_IFCHR, os.makedev(1, 3))
        self.assertIn("stale: ", self.old.run("backup").stderr)
        (stale / "device").unlink()
        asked = self.old.run("restore").stderr
        self.assertRegex(asked, r"(?s)fresh, .* old\).*stale, .* old\).*--yes")
        told = self.old.ood("restore", "--yes")
        self.assertRegex(
            told, r"Restored as of .*: fresh\nRestored from an older backup, .*: stale"
        )

    def test_restoring_a_proxy_over_another_kind_can_be_undone(self) -> None:
        self.old.ood("init", "shop", "--upstream", f"unix:{self.old.directory}/app.sock")
        self.back_up()
        self.old.ood("delete", "shop", "--yes")
        pages = self.old.directory / "pages"
        pages.mkdir()
        (pages / "index.html").write_text("old")
        self.old.ood("init", "shop", "--static", str(pages))
        restored = self.old.ood("restore", "shop", "--yes", "--overwrite")
        undo = re.search("To undo that: ood (.*)", restored)
        assert undo is not None, "no undo was printed"
        self.old.ood(*undo[1].split(), "--yes")
        self.old.ood("start", "shop")
        self.assertEqual(get(self.old.http_port, "shop.localhost").body, b"old")

    def test_backup_does_not_return_to_a_namesake_that_lacks_its_access_rules(self) -> None:
        self.site("shop")
        self.old.ood("config", "-a", "shop", "-s", "allow", "192.0.2.1")
        self.back_up()
        self.old.ood("delete", "shop", "--purge", "--yes")
        directory = self.site("shop")
        (directory / "state").write_text("new")
        refused = self.old.run("restore", "shop", "--yes", "--overwrite")
        self.assertIn("open to all addresses", " ".join(refused.stderr.split()))
        self.assertEqual((refused.returncode, (directory / "state").read_text()), (1, "new"))

    def test_failed_init_keeps_the_data_of_a_deleted_site(self) -> None:
        self.site("shop")
        orders = self.old.home / "apps/shop/data/orders"
        orders.parent.mkdir(parents=True, exist_ok=True)
        orders.write_text("tea")
        self.old.ood("delete", "shop", "--yes")
        (self.index / "notes.txt").touch()
        self.assertIn("What should be run", self.old.run("init", "shop", str(self.index)).stderr)
        self.assertEqual(orders.read_text(), "tea")

    def test_writes_to_a_release_that_is_not_current_are_kept(self) -> None:
        self.site("shop")
        self.old.ood("deploy", "shop")
        self.back_up()
        (release,) = self.old.home.glob("apps/shop/releases/*/")
        self.old.ood("rollback", "shop", "cwd")
        (release / "orders").write_text("tea")
        told = re.search(r"set aside in (\S+), .*orders", self.old.ood("restore", "shop", "--yes"))
        self.assertEqual(Path(told[1], "orders").read_text(), "tea")

    def test_files_in_another_sites_data_are_only_replaced_on_request(self) -> None:
        self.site("shop")
        uploads = self.old.home / "apps/shop/data/uploads"
        uploads.mkdir(parents=True)
        self.old.ood("init", "files", "--static", str(uploads))
        self.back_up()
        (uploads / "new.png").touch()
        self.assertIn("with shop", self.old.run("restore", "files", "--yes").stderr)
        self.assertTrue((uploads / "new.png").exists())

    def test_neighbours_files_are_only_replaced_on_request(self) -> None:
        self.site("outer")
        inner = self.site("inner", below="outer/api")
        self.back_up()
        (inner / "state").write_text("new")
        refused = self.old.run("restore", "outer", "--yes")
        self.assertRegex(refused.stderr, "(?s)inner.*--overwrite")
        self.assertEqual((refused.returncode, (inner / "state").read_text()), (1, "new"))
        undo = re.search(
            "To undo that: ood (.*)", self.old.ood("restore", "outer", "-y", "--overwrite")
        )
        self.assertEqual((inner / "state").read_text(), "old")
        assert undo is not None
        self.old.ood(*undo[1].split(), "--yes", "--overwrite")
        self.assertEqual((inner / "state").read_text(), "new")

    def test_files_that_another_program_uses_are_not_replaced_or_purged_unasked(self) -> None:
        shop, data = self.site("shop"), self.old.home / "apps/shop/data"
        data.mkdir(parents=True, exist_ok=True)
        self.site("worker", "--env", f"ORDERS={shop}/state")
        (self.site("gallery") / "uploads").symlink_to(data)
        self.old.run("backup", "--to", str(self.place), "--key-file", str(self.key))
        refused = self.old.run("restore", "shop", "--yes").stderr
        for name in ("worker", "gallery"):
            self.assertIn(f"{name} uses ", refused)
        self.assertIn("which gallery uses", self.old.run("delete", "shop", "--purge").stderr)

        def processes() -> set[int]:
            pids = (process.pid for process in self.old.processes())
            links = {pid: os.path.realpath(f"/proc/{pid}/cwd") for pid in pids}
            return {pid for pid, cwd in links.items() if cwd == f"{self.old.directory}/worker"}

        before = processes()
        self.old.ood("restore", "shop", "--yes", "--overwrite")
        self.assertTrue(before and before.isdisjoint(processes()), "it has the old files open")

    @unittest.skipUnless(os.geteuid() == 0, "only root can create a device")
    def test_repeated_restore_leaves_a_shared_directory_that_came_back(self) -> None:
        directory = self.site("shop")
        self.site("till", below="shop")
        self.back_up()
        device = self.old.home / "apps/till/data/device"
        device.parent.mkdir(parents=True, exist_ok=True)
        os.mknod(device, stat.S_IFCHR, os.makedev(1, 3))
        self.assertIn("till could not", self.old.run("restore", "shop", "till", "--yes").stderr)
        device.unlink()
        (directory / "state").write_text("new")
        self.assertIn("Skipped, because", self.old.ood("restore", "shop", "till", "--yes"))
        self.assertEqual((directory / "state").read_text(), "new")

    def test_undo_gives_a_part_inside_its_site_its_own_files(self) -> None:
        directories = self.site("shop"), self.site("api", below="shop/api")
        self.old.ood("config", "-a", "api", "-s", "partOf", "shop")
        self.back_up()
        for directory in directories:
            (directory / "state").write_text("new")
        self.old.ood("delete", "shop", "--yes")
        told = self.old.ood("restore", "shop", "--yes")
        for state in ("new", "old"):
            undo = re.search("To undo that: ood (.*)", told)
            assert undo is not None, "no undo was printed"
            told = self.old.ood(*undo[1].split(), "--yes")
            self.assertEqual({(path / "state").read_text() for path in directories}, {state})

    def test_inner_site_does_not_excuse_replacing_a_strangers_files(self) -> None:
        outer = self.site("outer")
        self.site("inner", below="outer/blog")
        self.back_up()
        for name in ("inner", "outer"):
            self.old.ood("delete", name, "--purge", "--yes")
        shutil.rmtree(outer)
        outer.mkdir()
        (outer / "letter").touch()
        refused = self.old.run("restore", "outer", "inner", "--yes").stderr
        self.assertIn("don't belong to outer", refused)
        (outer / "letter").unlink()
        self.old.ood("restore", "outer", "inner", "--yes")

    def test_interrupted_restore_says_which_data_is_live(self) -> None:
        old, state = self.old, self.site("shop") / "state"
        self.back_up()
        state.write_text("new")

        def begin() -> subprocess.Popen[str]:
            command = [*OOD, "restore", "shop", "--yes"]
            running = subprocess.Popen(
                command, env=old.environment, stderr=subprocess.PIPE, text=True
            )
            assert running.stderr is not None
            self.addCleanup(running.stderr.close)
            next(line for line in running.stderr if "restoring shop" in line)
            return running

        def other_data() -> list[str]:
            listed = json.loads(old.run("problems", "--json").stdout)
            found = (*listed["problems"], *listed["advice"])
            return [one["command"] for one in found if one["kind"] == "restore_outcome"]

        running = begin()
        running.kill()
        running.wait()
        wait_until(other_data, "the outcome is listed")
        self.assertIn("the restored data is live", " ".join(old.run("problems").stdout.split()))
        self.assertEqual(state.read_text(), "old")
        old.ood(*other_data()[0].split()[1:], "--yes")
        self.assertEqual((state.read_text(), other_data()), ("new", []))

        running = begin()
        old.kill()
        old.start()
        said, live = " ".join(running.communicate()[1].split()), state.read_text()
        self.assertIn(f"{'previous' if live == 'new' else 'restored'} data is live", said)
        old.ood(*other_data()[0].split()[1:], "--yes")
        self.assertNotEqual(state.read_text(), live)
        self.assertEqual(other_data(), [])

    def test_restore_fails_if_the_site_does_not_run(self) -> None:
        needed = self.old.directory / "needed"
        needed.touch()
        self.site("shop", "--env", f"NEEDS={needed}")
        self.old.ood("config", "-a", "shop", "-s", "maxRestarts", "1")
        self.back_up()
        needed.unlink()
        done = self.old.run("restore", "shop", "--at", "today", "--yes")
        self.assertEqual(done.returncode, 1)
        self.assertIn("shop was restored, but it is errored", done.stderr)
        self.assertIn("To undo that", done.stdout)

    @unittest.skipUnless(OWN_POSTGRES, "ood can't run a PostgreSQL of its own")
    def test_lost_external_database_comes_back_with_its_login(self) -> None:
        old, lost = self.old, self.old.directory / "url"
        for name in ("host", "shop"):
            self.site(name)
        old.ood("database", "add", "host", "postgres")
        login = json.loads((old.home / "databases.json").read_text())["apps"]["host"]["postgres"]
        lost.write_text("postgres://{user}:{password}@{host}:{port}/{database}".format(**login))
        old.ood("database", "add", "shop", "--url-file", str(lost))
        dump = old.directory / "orders.sql"
        dump.write_text("CREATE TABLE orders (name text); INSERT INTO orders VALUES ('tea');\n")
        old.ood("database", "load", "shop", str(dump), "--yes", "--overwrite")
        self.back_up()
        for name in ("shop", "host"):
            old.ood("delete", name, "--purge", "--yes")
        old.ood("restore", "shop", "--yes", "--overwrite")
        shell = [*OOD, "database", "shell", "shop"]
        query = b"SELECT name FROM orders;"
        self.assertIn(b"tea", subprocess.check_output(shell, input=query, env=old.environment))
        (database,) = old.json("database", "list")["databases"]
        self.assertEqual((database["external"], database["user"]), (True, login["user"]))


class NewMachineTests(RestoreCase):
    @unittest.skipUnless(OWN_POSTGRES, "ood can't run a PostgreSQL of its own")
    def test_apps_of_one_checkout_share_their_database_again(self) -> None:
        old, names = self.old, ("shop", "worker")
        self.site("host")
        old.ood("database", "add", "host", "postgres")
        old.ood("config", "-a", "host", "-s", "backups", "false")
        login = json.loads((old.home / "databases.json").read_text())["apps"]["host"]["postgres"]
        url = "postgres://{user}:{password}@localhost:{port}/{database}".format(**login)
        psql = [program_path("psql"), "-XAt", url, "-c"]
        subprocess.check_output([*psql, "CREATE TABLE orders AS SELECT 'tea' AS name"])
        for name in names:
            checkout = self.site(name, below="checkout")
            (checkout / ".env").write_text(f"DATABASE_URL={url}\n")
            old.ood("database", "add", name, "--url-file", str(checkout / ".env"))
        self.back_up()
        old.stop()
        shutil.rmtree(checkout)
        self.assertTrue(port_is_free(login["port"]), "the old PostgreSQL still runs")

        new = self.machine()
        for options in ((), ("--overwrite",)):
            done = new.run(*self.from_backup(), "--yes", *options)
            self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
            self.assertEqual(subprocess.check_output([*psql, "TABLE orders"]), b"tea\n")
            listed = new.json("database", "list")["databases"]
            self.assertEqual([found["database"] for found in listed], [login["database"]] * 2)

    def test_sites_come_back_with_all_that_they_name(self) -> None:
        old, named = self.old, self.old.directory / "named"
        directory = self.site("shop")
        named.mkdir()
        for name in ("503.html", "redirects.csv", "page"):
            (named / name).write_text("/old,/new\n")
        (named / "page").chmod(0o755)
        old.ood("config", "-a", "shop", "-s", "redirectsFile", str(named / "redirects.csv"))
        old.ood("config", "-s", "errorPages.503", str(named / "503.html"))
        old.ood("config", "-s", "notify", f'[{{"command": ["{named}/page"]}}]')
        self.assertNotIn("Not in the backup", self.back_up())
        old.stop()
        for path in (directory, named):
            shutil.rmtree(path)

        new = self.machine()
        self.assertIn("shop", new.ood(*self.from_backup()))
        self.assertEqual(get(new.http_port, "shop.localhost").body, b"old")
        self.assertEqual(get(new.http_port, "shop.localhost", "/old").status, 301)
        self.assertEqual((directory / "state").read_text(), "old")
        self.assertTrue((named / "503.html").exists())
        self.assertIn(f"{named}/page can be run", new.run("doctor").stdout)
        (named / "page").unlink()
        self.assertIn(f"{named}/page doesn't exist", new.run("doctor").stdout)

    @unittest.skipUnless(os.geteuid() == 0, "only root gives sites users")
    def test_sites_in_one_directory_tree_own_their_newest_files(self) -> None:
        """No other test has an app "nest", so its user gets the same name on both machines."""
        old, outer = self.old, self.site("nest")
        inner = self.site("sub", below="nest/api")
        self.site("twin", below="nest/api")
        (uploads := outer / "uploads").mkdir()
        old.ood("init", "files", "--static", str(uploads))
        for name in ("nest", "sub"):
            old.ood("config", "-a", name, "-s", "user", "new")
        nest, sub = (old.json("config", "-a", name)["user"] for name in ("nest", "sub"))
        old.ood("config", "-a", "twin", "-s", "user", sub)
        for user, directory in ((nest, outer), (sub, inner)):
            subprocess.check_call(["chown", "-R", user, directory])
        self.back_up()
        (inner / "state").write_text("new")
        os.mknod(outer / "device", stat.S_IFCHR, os.makedev(1, 3))
        self.assertIn("nest: ", old.run("backup").stderr)
        for name in ("files", "twin", "sub", "nest"):
            old.ood("delete", name, "--purge", "--yes")
        shutil.rmtree(outer)

        new = self.machine()
        for name in ("sub", "twin", "nest"):
            self.addCleanup(new.run, "delete", name, "--purge", "--yes")
        self.assertNotIn("To undo", new.ood(*self.from_backup()))
        users = {name: new.json("config", "-a", name)["user"] for name in ("nest", "sub", "twin")}
        self.assertEqual(get(new.http_port, "sub.localhost").body, b"new")
        self.assertEqual(
            users, {"nest": outer.owner(), "sub": inner.owner(), "twin": inner.owner()}
        )
        self.assertNotEqual(outer.owner(), inner.owner())
        new.ood("delete", "sub", "--purge", "--yes")
        self.addCleanup(subprocess.run, ["userdel", "--force", users["sub"]], capture_output=True)
        new.ood("restart", "twin")
        self.assertEqual(get(new.http_port, "twin.localhost").body, b"new")
        self.assertEqual(uploads.owner(), outer.owner())

    @unittest.skipIf(len(nodes()) < 2, "there is one Node only")
    def test_site_answers_at_once_on_its_downloaded_node(self) -> None:
        *_, node = nodes().values()
        version = subprocess.check_output([node, "-p", "process.versions.node"], text=True).strip()
        real_wheel(self.index, version, Path(node))
        directory = self.site("shop")
        self.old.ood("config", "-a", "shop", "-s", "node", version)
        self.old.ood("restart", "shop")
        self.back_up()
        self.old.stop()
        shutil.rmtree(directory)
        new = self.machine()
        self.assertNotIn("not installed", new.ood(*self.from_backup()))
        self.assertEqual(get(new.http_port, "shop.localhost").body, b"old")
        self.assertIn(version, new.ood("node"))

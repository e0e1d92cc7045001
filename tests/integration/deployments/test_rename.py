"""A renamed app keeps everything, and the heir of its name gets none of it."""

from __future__ import annotations

import json
import pwd
import shutil
import sqlite3
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Event
from urllib.parse import urlsplit

from twisted.trial.unittest import SynchronousTestCase

from ood.api.types import PREFIX
from tests.integration.clones.support import FILES, ShopCase, Visitor
from tests.integration.clones.test_without_root import UnprivilegedOod
from tests.support.http import Client, get
from tests.support.ood import wait_until
from tests.support.sources import write_sources


class RenameTests(ShopCase):
    skip = ShopCase.skip or (None if shutil.which("restic") else "restic is not installed")

    def setUp(self) -> None:
        super().setUp()
        self.new = self.name.replace("shop", "store")
        self.store = Visitor(self.service, self.new)
        self.open_shop()
        self.file = self.shop.do("env", "HOME") + "/logo"
        self.shop.do("write", self.file, "logo")

    def assert_intact(self, visitor: Visitor) -> None:
        self.assertEqual((visitor.users(), visitor.do("read", self.file)), (["ada"], "logo"))
        home = pwd.getpwnam(self.user(visitor.name)).pw_dir
        self.assertEqual(home, str(self.service.home / "apps" / visitor.name / "data"))

    def user(self, name: str) -> str:
        return json.loads((self.service.home / "config.json").read_text())["apps"][name]["user"]

    def hook(self, name: str) -> tuple[str, str]:
        hook = self.service.json("deploy", name, "--on-push")
        return urlsplit(hook["url"]).path, hook["secret"]

    def test_everything_follows_and_no_visitor_fails(self) -> None:
        greeting = "console.log('runs as', process.env.OOD_APP);"
        self.commit({"server.js": greeting + FILES["server.js"]})
        self.ood("deploy", self.name)
        self.set("domains", "shop.localhost")
        self.ood("cron", "add", self.name, "0 4 1 1 *", "--", "true")
        ports, over = (self.service.http_port, int(self.shop.do("env", "PORT"))), Event()

        def visit(port: int) -> set[int]:
            with Client(port, "shop.localhost") as client:
                return {client.ask("/").status for _ in iter(over.is_set, True)}

        with ThreadPoolExecutor() as threads:
            visits = threads.map(visit, ports)
            try:
                self.assertIn(f"{self.new} is online", self.ood("rename", self.name, self.new))
            finally:
                over.set()
        self.assertEqual([*visits], [{200}, {200}])
        self.assertEqual(get(ports[1], "localhost").status, 200)
        self.assert_intact(self.store)
        self.assertIn(f"runs as {self.name}", self.ood("log", self.new, "-n", "100"))
        token = (self.service.home / "api-token").read_text().strip()
        path = f"{PREFIX}/actions?app={self.new}"
        history = get(self.service.api_port, "localhost", path, Authorization=f"Bearer {token}")
        self.assertIn(f"Deploy {self.name}", history.body.decode())
        with closing(sqlite3.connect(self.service.home / "history.sqlite")) as statistics:
            counted = {app for (app,) in statistics.execute("SELECT app FROM past")}
        self.assertEqual(counted & {self.name, self.new}, {self.new})
        paths = [path for path in self.leftovers(self.name, self.store) if "/" in path]
        self.assertEqual([path for path in paths if not path.startswith("apps/")], [])
        self.store.users("bob")
        self.ood("rollback", self.new, "--data", "--yes")
        self.ood("deploy", self.new)
        self.assert_intact(self.store)
        self.ood("rename", self.new, self.name)
        self.assert_intact(self.shop)

    def test_heir_of_the_name_gets_nothing(self) -> None:
        self.ood("token", "add", self.name, "--app", self.name)
        hook, user = self.hook(self.name), self.user(self.name)
        self.ood("backup", "--to", str(self.service.directory / "backups"))
        self.ood("rename", self.name, self.new)
        for verb in ("init", "plan"):
            self.assertIn("--unset formerNames", self.refused(verb, self.name, str(self.source)))
        self.assertEqual(self.hook(self.new), hook)
        self.ood("delete", self.new, "--purge", "--yes")
        self.assertRaises(KeyError, pwd.getpwnam, user)
        self.ood("restore", self.new, "--yes")
        self.assert_intact(self.store)
        self.ood("config", "-a", self.new, "--unset", "formerNames")
        self.init(self.name)
        self.ood("start", self.name)
        self.assertEqual((self.shop.users(), self.shop.do("read", self.file)), ([], "ENOENT"))
        self.assertFalse({*hook} & {*self.hook(self.name)})
        self.assertEqual(self.service.json("token", "list")["tokens"][-1]["apps"], [self.new])
        self.assertIn("no backup of", self.refused("restore", self.name, "--yes"))
        self.assertIn("already exists", self.refused("rename", self.new, self.name))
        self.ood("delete", self.name, "--yes")
        self.assertIn("the data of a deleted app", self.refused("rename", self.new, self.name))
        self.init(self.name)

    def test_kill_before_or_after_the_commit_leaves_one_whole_app(self) -> None:
        home = self.service.home
        before = json.loads((home / "config.json").read_text())
        self.kill_after_commit()
        journal = (home / "renames.json").read_bytes()
        self.assert_recovers_as(self.store)
        # The moment between moving the files and the commit is too short to hit.
        self.service.stop()
        before["apps"][self.name] |= {"running": False, "maintenance": {"hold": 1000}}
        (home / "config.json").write_text(json.dumps(before))
        (home / "renames.json").write_bytes(journal)
        self.assert_recovers_as(self.shop)

    def assert_recovers_as(self, visitor: Visitor) -> None:
        self.service.start()
        journal = self.service.home / "renames.json"
        wait_until(lambda: not json.loads(journal.read_text())["unfinished"], "it has recovered")
        self.assert_intact(visitor)

    def kill_after_commit(self) -> None:
        gate = self.service.home / "apps" / self.name / "data/gate.js"
        gate.write_text("while (require('fs').statSync(__filename).size);")
        self.set("env.NODE_OPTIONS", f"--require {gate}")
        with ThreadPoolExecutor() as threads:
            threads.submit(self.service.run, "rename", self.name, self.new)
            document = self.service.home / "config.json"
            wait_until(lambda: self.new in document.read_text(), "the rename is committed")
            self.service.kill()
        gate.write_text("")

    def test_failure_changes_nothing(self) -> None:
        with subprocess.Popen(("cat",), stdin=subprocess.PIPE, user=self.user(self.name)):
            self.assertIn("processes of this user", self.refused("rename", self.name, self.new))
        self.assert_intact(self.shop)
        self.assertEqual(self.leftovers(self.new), [])


class DomainTests(SynchronousTestCase):
    def test_old_domain_redirects_until_the_undo(self) -> None:
        with UnprivilegedOod() as service:
            write_sources(service.directory / "site", {"index.html": "hello"})
            service.ood("init", "a.test", str(service.directory / "site"))
            service.ood("start", "a.test")
            self.assertIn("--redirect", service.run("rename", "a.test", "b", "--redirect").stderr)
            self.assertNotEqual(service.run("rename", "a.test", "../b").returncode, 0)
            service.ood("config", "-a", "a.test", "-s", "domains", "b.test")
            service.ood("rename", "a.test", "b.test", "--redirect")
            moved = get(service.http_port, "a.test", "/x?y")
            self.assertEqual(moved.status, 307)
            self.assertRegex(moved.headers["Location"], r"//b\.test[:\d]*/x\?y$")
            self.assertEqual(get(service.http_port, "b.test").body, b"hello")
            service.ood("config", "-a", "b.test", "-s", "redirects.a.test", "308 b.test")
            service.ood("rename", "b.test", "a.test")
            self.assertEqual(get(service.http_port, "a.test").body, b"hello")

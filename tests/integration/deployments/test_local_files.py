"""An app's data, env files and root's edits follow it from one source to the next."""

from __future__ import annotations

import json
import os
import re
import shutil
import sqlite3
import subprocess
import time
from contextlib import closing
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.common.worker_starts import GRACE_SECONDS
from tests.integration.deployments.test_releases import git
from tests.persistent_files.test_handover import put
from tests.support.apps import nodes
from tests.support.http import get
from tests.support.sharedservice import shared_service

HOST, USER = f"local-{os.getpid()}.test", "www-data"
SERVER = """
const fs = require('fs');
require('http').createServer((request, response) => {
  const [path, text] = request.url.slice(1).split('?');
  try {
    if (text === 'delete') fs.unlinkSync(path);
    else if (text) fs.writeFileSync(path, text);
    response.end(path === 'home' ? process.env.HOME : path && fs.readFileSync(path));
  } catch {
    response.end('missing');
  }
}).listen(process.env.PORT);
"""
LOCAL = (".env", "data/notes.json", "uploads/old.txt", "img/photo.png")
REWRITING = """
for (const name of ['index.html', 'settings.js'])
  fs.writeFileSync(name, String(fs.readFileSync(name)).replace('v', 'started v'));
"""


def sed(file: Path, text: str) -> None:
    """Replace a file, or a link to it, by one with the same owner."""
    subprocess.run(["sed", "-i", f"s/.*/{text}/", file], check=True)


class LocalFilesCase(SynchronousTestCase):
    if not nodes() or os.geteuid() != 0:
        skip = "it needs node, and root"

    def setUp(self) -> None:
        self.service = shared_service(self)
        self.repository, self.cwd = (self.service.directory / name for name in ("origin", "site"))
        self.url = f"file://{self.repository}"
        put(self.repository, "server.js", text=SERVER)
        put(self.repository, "package.json", text='{"scripts": {"start": "node server.js"}}')
        put(self.repository, ".gitignore", text="data\nuploads\n.env\n")
        git(self.repository, "init", "-b", "live")
        self.commit("v1", "settings.js", "img/logo.png")
        self.expected = dict.fromkeys(LOCAL, "A=1")
        self.addCleanup(self.service.run, "delete", HOST, "--purge", "--yes")

    def commit(self, version: str, *paths: str) -> None:
        put(self.repository, "version.js", *paths, text=version)
        git(self.repository, "add", ".")
        git(self.repository, "commit", "-m", version)

    def archive(self, name: str) -> str:
        path = str(self.service.directory / f"{name}.tar")
        git(self.repository, "archive", "-o", path, "HEAD")
        return path

    def check_out(self, *, with_git: bool = True) -> None:
        git(self.service.directory, "clone", self.url, str(self.cwd))
        put(self.cwd, *LOCAL, text="A=1")
        (self.cwd / "inbox").mkdir()
        with closing(sqlite3.connect(self.cwd / "data/notes.db")) as database:
            database.execute("create table idle_notes (text)")
        if not with_git:
            shutil.rmtree(self.cwd / ".git")

    def release(self) -> Path:
        name: str = self.service.json("status", HOST)["release"]
        return self.service.home / "apps" / HOST / "releases" / name

    def read(self, path: str) -> str:
        return get(self.service.http_port, HOST, f"/{path}").body.decode(errors="replace")

    def write(self, text: str) -> None:
        for path in ("data/notes.json", f"uploads/{text}", f"img/{text}", f"inbox/{text}"):
            self.assertEqual(self.read(f"{path}?{text}"), text, path)
            self.expected[path] = text

    def assert_serves(self, version: str) -> None:
        expected = {**self.expected, "version.js": version}
        self.assertEqual({path: self.read(path) for path in expected}, expected)

    def output(self, command: str, *arguments: str) -> str:
        done = self.service.run(command, HOST, *arguments)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout + done.stderr

    def switch(self, version: str, command: str, *arguments: str) -> None:
        """Run a command that has to keep everything, and to warn of nothing."""
        output = self.output(command, *arguments)
        self.assert_serves(version)
        self.assertNotRegex(output, "(?i)warning|no longer in use|set aside|unused")

    def lose(self, path: str, command: str, *arguments: str) -> str:
        """Run a command that stops before it loses a file, and accept that; return the way back."""
        app = json.loads(self.service.ood("status", HOST, "--json"))
        refused = self.service.run(command, HOST, *arguments)
        self.assertRegex(refused.stderr, rf"no longer (in use:|has) {re.escape(path)} ")
        self.output(command, *arguments, *re.findall(r"(--accept-loss) (\S+)", refused.stderr)[0])
        return app.get("release") or "cwd"


class OwnDirectoryTests(LocalFilesCase):
    def start(self) -> str:
        subprocess.run(["chown", "-R", f"{USER}:", self.cwd], check=True)
        file = self.service.directory / "pm2.json"
        file.write_text(f'[{{"name": "{HOST}", "script": "server.js", "cwd": "{self.cwd}"}}]')
        output = self.service.ood("import", str(file))
        self.service.ood("start", HOST)
        self.expected["home"] = self.read("home")
        return output

    def assert_serves(self, version: str) -> None:
        super().assert_serves(version)
        self.assertIn("idle_notes", self.read("data/notes.db"))

    def test_imported_checkout_updates_from_its_branch_and_its_data_follows_both_ways(self) -> None:
        self.check_out()
        put(self.cwd, "settings.js", "secrets.js", text="local")
        self.expected |= {"settings.js": "local", "secrets.js": "local"}
        self.assertRegex(self.start(), "ref +live")
        self.commit("v2")
        self.switch("v2", "update")
        self.write("first")
        self.expected["uploads/old.txt"] = self.read("uploads/old.txt?delete")
        self.switch("v1", "rollback", "cwd")
        self.write("second")
        self.switch("v2", "deploy")

    def test_app_that_is_added_again_returns_to_a_release_of_the_imported_one(self) -> None:
        self.check_out()
        self.start()
        self.switch("v1", "update")
        self.output("delete", "--yes")
        self.commit("v2")
        self.output("init", self.url)
        self.output("start")
        del self.expected["home"]
        self.switch("v1", "rollback")
        self.switch("v2", "deploy")

    def test_directory_without_git_keeps_its_data_and_its_new_source(self) -> None:
        self.check_out(with_git=False)
        self.start()
        self.commit("v2")
        self.switch("v2", "deploy", self.url)
        self.write("first")
        shutil.rmtree(self.cwd)
        self.commit("v3")
        self.switch("v3", "update")
        self.read("uploads/old.txt?delete")
        self.read(".env?delete")
        self.output("rollback", "--data", "--yes")
        self.assert_serves("v2")

    def test_env_file_can_be_edited_in_the_data_directory_and_in_the_release(self) -> None:
        self.check_out()
        self.start()
        self.switch("v1", "update")
        for command in ("restart", "deploy", "rollback"):
            self.expected[".env"] = f"A={command}"
            sed(self.release().parents[1] / "data/.env", f"A={command}")
            self.switch("v1", command)
        self.expected[".env"] = "A=2"
        sed(self.release() / ".env", "A=2")
        self.switch("v1", "deploy")

    def test_files_that_each_start_rewrites_are_no_loss(self) -> None:
        put(self.repository, "server.js", text=SERVER + REWRITING)
        self.commit("v1", "index.html")
        self.check_out()
        self.start()
        for version in ("v2", "v3"):
            self.commit(version, "index.html", "settings.js")
            self.switch(version, "update")
            self.assertIn(f"started {version}", self.read("index.html"))
        time.sleep(GRACE_SECONDS)  # noqa: TID251 - the start has to be over
        self.read("index.html?later")
        self.lose("index.html", "deploy")

    def leave_copy(self) -> None:
        self.start()
        self.switch("v1", "update")
        self.write("first")
        self.commit("v2")
        self.switch("v2", "deploy", self.url)
        self.write("second")
        self.switch("v1", "rollback")
        self.switch("v2", "deploy", self.archive("built"), "--prebuilt")
        self.write("third")
        self.switch("v1", "rollback", "cwd")
        self.write("fourth")
        self.switch("v2", "deploy", self.archive("plain"))

    def test_data_survives_a_plain_update_and_then_other_sources(self) -> None:
        self.check_out(with_git=False)
        self.leave_copy()

    def test_checkout_with_unpushed_commits_is_copied_until_a_source_is_named(self) -> None:
        self.check_out()
        git(self.cwd, "commit", "--allow-empty", "-m", "local")
        self.leave_copy()

    def test_edit_of_a_file_that_a_commit_changes_is_a_loss(self) -> None:
        self.check_out()
        put(self.cwd, "settings.js", text="local")
        self.start()
        self.commit("v2", "settings.js")
        previous = self.lose("settings.js", "update")
        self.assertEqual(self.read("settings.js"), "v2")
        self.write("first")
        self.expected["settings.js"] = "local"
        self.switch("v1", "rollback", previous)

    def test_data_that_has_changed_in_both_places_is_a_loss(self) -> None:
        self.check_out()
        self.start()
        self.switch("v1", "update")
        self.write("first")
        put(self.cwd, "data/notes.json", text="by hand")
        previous = self.lose("data", "rollback", "cwd")
        self.assertEqual(self.read("data/notes.json"), "by hand")
        self.switch("v1", "rollback", previous)
        self.lose("data", "rollback", "cwd")
        self.read("uploads/late?1")
        self.lose("data", "deploy")
        self.assert_serves("v1")
        self.assertEqual(self.read("uploads/late"), "1")
        self.assertEqual((self.cwd / "data/notes.json").read_text(), "by hand")


class ReleaseTests(LocalFilesCase):
    def start(self, source: str) -> Path:
        self.service.ood("init", HOST, source)
        self.service.ood("start", HOST)
        return self.release()

    def test_data_and_env_file_of_an_archive_survive_each_kind_of_source(self) -> None:
        self.check_out(with_git=False)
        self.start(shutil.make_archive(str(self.cwd), "tar", self.cwd))
        self.switch("v1", "deploy", self.url)
        self.write("first")
        self.switch("v1", "deploy", self.archive("built"), "--prebuilt")
        self.switch("v1", "deploy", str(self.repository))
        self.commit("v2")
        self.switch("v2", "update")
        self.assertIn("idle_notes", self.read("data/notes.db"))

    def test_edits_of_an_inherited_env_file_stay(self) -> None:
        self.check_out(with_git=False)
        self.start(shutil.make_archive(str(self.cwd), "tar", self.cwd))
        self.switch("v1", "deploy", self.url)
        self.switch("v1", "deploy")
        for edit, command in ((sed, "rollback"), (Path.write_text, "deploy"), (sed, "deploy")):
            self.expected[".env"] += "0"
            edit(self.release() / ".env", self.expected[".env"])
            self.switch("v1", command)

    def test_rollback_gets_the_newest_version_of_a_file_that_root_added(self) -> None:
        (self.start(self.url) / ".env").write_text("A=1")
        self.expected = {".env": "A=1"}
        self.switch("v1", "deploy")
        for command in (("rollback",), ("deploy",), ("rollback", self.release().name)):
            self.expected[".env"] += "0"
            sed(self.release() / ".env", self.expected[".env"])
            self.switch("v1", *command)

    def test_env_file_is_no_reason_to_stop_the_old_worker_first(self) -> None:
        self.commit("v1", ".env.production")
        self.start(self.url)
        self.service.ood("config", "-a", HOST, "-s", "shared", ".env.production")
        self.output("deploy")
        self.assertNotIn("one worker at a time", self.output("deploy"))

    def test_app_can_write_its_env_file_which_stays_if_the_next_version_has_none(self) -> None:
        self.check_out(with_git=False)
        self.start(shutil.make_archive(str(self.cwd), "tar", self.cwd))
        self.read(".env?A=2")
        self.expected[".env"] = "A=2"
        self.switch("v1", "deploy", self.url)
        self.switch("v1", "rollback")

    def test_env_file_that_its_own_source_deletes_is_gone(self) -> None:
        self.check_out()
        self.start(str(self.cwd))
        (self.cwd / ".env").unlink()
        self.expected[".env"] = "missing"
        self.switch("v1", "update")

    def test_roots_edit_stays_until_its_original_changes_and_a_rollback_returns_it(self) -> None:
        self.expected = dict.fromkeys(("settings.js", "added.js", ".env"), "A=2")
        put(self.start(self.archive("v1")), *self.expected, text="A=2")
        self.commit("v2")
        self.switch("v2", "deploy", self.url)
        self.assertEqual(self.read("settings.js?hacked"), "missing")
        self.commit("v3", "settings.js")
        previous = self.lose("settings.js", "update")
        self.assertEqual([*map(self.read, self.expected)], ["v3", "A=2", "A=2"])
        self.switch("v2", "rollback", previous)

    def test_roots_edit_follows_a_rollback_and_ends_once_it_is_committed(self) -> None:
        self.start(self.url)
        self.output("deploy")
        sed(self.release() / "settings.js", "v2")
        self.expected = {"settings.js": "v2"}
        self.switch("v1", "rollback")
        for version in ("v2", "v3"):
            self.commit(version, "settings.js")
            self.expected = {"settings.js": version}
            self.switch(version, "update")

    def test_code_that_the_site_changed_before_it_was_sandboxed_is_not_carried(self) -> None:
        self.start(self.url)
        for confine in ("false", "true"):
            self.service.ood("config", "-a", HOST, "-s", "confine", confine)
            self.service.ood("restart", HOST)
            time.sleep(GRACE_SECONDS)  # noqa: TID251 - the start has to be over
            self.read("settings.js?hacked")
        self.read("added.js?hacked")
        self.lose("settings.js", "deploy")
        self.assertEqual([self.read("settings.js"), self.read("added.js")], ["v1", "missing"])

    def test_static_site_keeps_roots_files(self) -> None:
        put(self.cwd, "index.html", "robots.txt", "version.js", text="v1")
        self.expected = dict.fromkeys(("robots.txt", "proof/owner.txt"), "local")
        put(self.start(str(self.cwd)), *self.expected, text="local")
        for version in ("v2", "v3"):
            put(self.cwd, "version.js", text=version)
            self.switch(version, "update")

    def test_data_that_a_static_site_cannot_have_returns_with_a_rollback(self) -> None:
        self.start(self.url)
        self.expected = {"orders.json": self.read("orders.json?paid")}
        put(self.cwd, "index.html")
        self.output("stop")
        self.output("rollback", self.lose("orders.json", "deploy", str(self.cwd)))
        self.output("start")
        self.assert_serves("v1")

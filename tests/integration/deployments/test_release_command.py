"""A release command works on the site's own files, not on copies that are dropped afterwards."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil

from twisted.trial.unittest import SynchronousTestCase

from ood.persistent_files.core.file_changes import SIBLINGS_MAX
from tests.support.apps import nodes
from tests.support.http import get
from tests.support.sharedservice import shared_service

HOST = f"migrated-{os.getpid()}.test"
SERVER = """
const fs = require('fs');
const files = ['store/site.db', 'db.json', 'uploads/index'];
require('http').createServer((request, response) => {
  fs.mkdirSync('uploads', { recursive: true });
  files.forEach((file) => fs.appendFileSync(file, request.url === '/' ? '' : request.url));
  response.end(JSON.stringify(files.map((file) => fs.readFileSync(file, 'utf8'))));
}).listen(process.env.PORT);
"""
MIGRATION = "for file in store/site.db db.json uploads/index; do printf +{} >> $file; done"


class ReleaseCommandTests(SynchronousTestCase):
    if not nodes():
        skip = "it needs node"

    def setUp(self) -> None:
        self.service = shared_service(self)
        self.site = self.service.directory / "site"
        (self.site / "store").mkdir(parents=True)
        files = {
            "server.js": SERVER,
            "db.json": "",
            "store/migrate.sh": "",
            "Procfile": "web: node server.js\nrelease: sh -e store/migrate.sh\n",
        }
        for name, text in files.items():
            (self.site / name).write_text(text)
        self.service.ood("init", HOST, str(self.site))
        self.addCleanup(self.service.run, "delete", HOST, "--purge", "--yes")
        self.service.ood("start", HOST)
        self.assert_files("/a", "/a")

    def assert_files(self, path: str, content: str) -> None:
        self.assertEqual(get(self.service.http_port, HOST, path).json(), [content] * 3)

    def update(self, command: str, status: int = 0) -> str:
        (self.site / "store/migrate.sh").write_text(command)
        done = self.service.run("update", HOST)
        self.assertEqual(done.returncode, status, done.stderr)
        return done.stdout + done.stderr

    def test_each_migration_reaches_the_written_files(self) -> None:
        self.update(MIGRATION.format(1))
        self.assert_files("/b", "/a+1/b")
        self.update(MIGRATION.format(2))
        self.assert_files("/c", "/a+1/b+2/c")

    def test_rows_that_an_update_removes_from_sqlite_are_named_with_the_way_back(self) -> None:
        def run(sql: str) -> str:
            code = "import sqlite3, sys; sqlite3.connect('uploads/a.db').executescript(sys.argv[1])"
            return self.update(shlex.join(("python3", "-c", code, sql)))

        run("CREATE TABLE posts (a); INSERT INTO posts VALUES (1), (2)")
        self.assertNotIn("rows were deleted", run("INSERT INTO posts VALUES (3)"))
        output = run("DELETE FROM posts WHERE a > 1")
        self.assertIn("the release command: posts (from 3 to 1)", output)
        self.service.ood(
            "rollback", HOST, "--snapshot", output.split("--snapshot ")[1].split()[0], "--yes"
        )
        self.assertIn("posts (from 3 to 0)", run("DROP TABLE posts"))

    def test_printed_command_undoes_a_failed_migration(self) -> None:
        output = self.update(f"{MIGRATION.format(1)}; exit 1", 1)
        self.assert_files("/", "/a+1")
        copy = output.partition("--snapshot ")[2].split()[0]
        self.service.ood("rollback", HOST, "--snapshot", copy, "--yes")
        self.update("true")
        self.assert_files("/b", "/a/b")

    def test_printed_commands_undo_failed_migrations_of_a_part_and_then_its_site(self) -> None:
        part = f"api-{HOST}"
        self.service.ood("init", part, str(self.site))
        self.service.ood("config", "-a", part, "-s", "partOf", HOST)
        self.service.ood("start", part)
        get(self.service.http_port, part, "/p")
        (self.site / "store/migrate.sh").write_text(f"{MIGRATION.format(1)}; exit 1")
        self.assertEqual(self.service.run("update", part).returncode, 1)
        output = self.update(f"{MIGRATION.format(2)}; pwd | grep -q {part}", 1)
        for arguments in re.findall(r": ood (rollback .*)", output):
            self.service.ood(*arguments.split(), "--yes")
        self.assert_files("/", "/a")
        self.assertEqual(get(self.service.http_port, part, "/").json(), ["/p"] * 3)

    def test_site_keeps_the_files_that_the_command_replaces(self) -> None:
        output = self.update("rm -rf store/site.db uploads; mkdir uploads; touch store/site.db")
        self.assertIn("the app keeps its own versions: store/site.db, uploads", output)
        self.assert_files("/b", "/a/b")

    def test_files_that_the_command_moves_out_of_shared_paths_are_set_aside(self) -> None:
        output = self.update(
            "mkdir media; mv uploads/index media/a.html; cat db.json > new.json; rm db.json"
        )
        self.assertIn("add them to the setting shared: media/a.html, new.json", output)
        self.assertIn("but kept for the app: db.json", output)
        aside = self.service.home / "apps" / HOST / "data/.set-aside"
        self.assertEqual([file.read_text() for file in aside.glob("*/media/a.html")], ["/a"])

    def test_documents_that_the_command_converts_data_to_are_set_aside(self) -> None:
        output = self.update(
            "mkdir posts dist; cat uploads/index | tee posts/a.md posts/a.html dist/a.html"
        )
        self.assertIn("add them to the setting shared: posts/a.html, posts/a.md\n", output)
        aside = self.service.home / "apps" / HOST / "data/.set-aside"
        self.assertEqual([file.read_text() for file in aside.glob("*/posts/*")], ["/a", "/a"])

    def test_update_fails_if_the_command_renames_a_shared_path(self) -> None:
        self.assertIn("command renamed uploads", self.update("mv uploads store/media", 1))
        self.assert_files("/b", "/a/b")

    def test_migration_reaches_many_files_among_those_of_the_release(self) -> None:
        (store,) = (self.service.home / "apps" / HOST).glob("releases/*/store")
        owner = (store / "site.db").stat()
        for number in range(SIBLINGS_MAX + 1):
            (store / f"{number}.json").write_text("a")
            os.chown(store / f"{number}.json", owner.st_uid, owner.st_gid)
        self.update("for file in store/*.json; do printf +1 >> $file; done")
        self.update("for file in store/*.json; do printf +2 >> $file; done")
        newest = max(store.parents[1].glob("*/store"))
        texts = [file.read_text() for file in newest.glob("*.json")]
        self.assertEqual(texts, ["a+1+2"] * (SIBLINGS_MAX + 1))

    def test_site_that_is_added_again_migrates_the_files_of_the_deleted_one(self) -> None:
        self.service.ood("delete", HOST, "--yes")
        (self.site / "store/migrate.sh").write_text(MIGRATION.format(1))
        self.service.ood("init", HOST, str(self.site))
        self.service.ood("start", HOST)
        self.assert_files("/b", "/a+1/b")

    def test_failed_migration_of_a_deleted_site_can_be_undone(self) -> None:
        self.service.ood("delete", HOST, "--yes")
        (self.site / "store/migrate.sh").write_text(f"{MIGRATION.format(1)}; exit 1")
        self.service.run("init", HOST, str(self.site))
        failed = self.service.run("init", HOST, str(self.site))
        copy = (failed.stdout + failed.stderr).partition("--snapshot ")[2].split()[0]
        (self.site / "store/migrate.sh").write_text("true")
        self.service.ood("init", HOST, str(self.site))
        self.service.ood("start", HOST)
        self.assert_files("/", "/a+1+1")
        self.service.ood("rollback", HOST, "--snapshot", copy, "--yes")
        self.assert_files("/b", "/a/b")

    def test_directory_that_was_restored_as_a_release_is_migrated(self) -> None:
        home = self.service.home / "apps" / HOST
        (record,) = home.glob("releases/*.json")
        fields = json.loads(record.read_text())
        record.write_text(json.dumps({key: fields[key] for key in ("name", "time", "source")}))
        shutil.rmtree(home / "manifests")
        self.update(MIGRATION.format(1))
        self.assert_files("/b", "/a+1/b")

    def test_first_deployment_migrates_the_shared_files_of_the_own_directory(self) -> None:
        self.service.ood("delete", HOST, "--purge", "--yes")
        self.service.ood("init", HOST, "--cwd", str(self.site), "--script", "server.js")
        for path in (self.site, self.site / "store", self.site / "db.json"):
            path.chmod(0o777)
        self.service.ood("config", "-a", HOST, "-s", "shared", "store/site.db,db.json,uploads")
        self.service.ood("config", "-a", HOST, "-s", "confine", "true")
        self.service.ood("start", HOST)
        self.assert_files("/a", "/a")
        (self.site / "store/migrate.sh").write_text(f"{MIGRATION.format(1)}; exit 1")
        self.assertEqual(self.service.run("deploy", HOST).returncode, 1)
        self.assert_files("/b", "/a/b")
        (self.site / "store/migrate.sh").write_text(MIGRATION.format(2))
        self.service.ood("deploy", HOST)
        self.assert_files("/c", "/a/b+2/c")

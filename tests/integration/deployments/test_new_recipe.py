"""A stand-in for Ghost, installed with the released recipe, takes the current one."""

from __future__ import annotations

import json
import os
from shlex import join, split

from twisted.trial.unittest import SynchronousTestCase

from tests.control.test_recipe_revisions import RELEASED
from tests.support.http import get
from tests.support.ood import RunningOod, wait_until
from tests.support.registry import Registry

SERVER = """
const fs = require('fs');
require('http').createServer((request, response) => {
  const path = process.env.paths__contentPath + request.url;
  if (/^.(images|themes)/.test(request.url)) fs.readFile(path, (_, data) => response.end(data));
  else response.end();
}).listen(process.env.server__port);
"""


class NewRecipeTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.registry = Registry()
        self.addCleanup(self.registry.close)
        self.publish("6.0.0")
        self.service = RunningOod(environment={"OOD_WATCH_SPEED": "30"})
        self.addCleanup(self.service.close)
        self.service.start()
        self.addCleanup(self.service.run, "delete", "blog", "--purge", "--yes")
        self.data = self.service.home / "apps/blog/data"

    def publish(self, version: str) -> None:
        files = {
            "index.js": SERVER,
            "content/themes/casper/v": version,
            "content/images/README": "",
        }
        self.registry.publish({"name": "ghost", "version": version}, files)

    def install(self, source: str) -> None:
        options = ("--node", "system", "--env", f"npm_config_registry={self.registry.url}")
        output = self.service.ood("init", "blog", source, "--database", "none", *options)
        self.assertNotIn("warning", output)
        self.service.ood("start", "blog")
        self.service.ood("publish", "blog")

    def install_as_released(self) -> None:
        self.install(f"app:{RELEASED}")
        self.service.stop()
        files = (self.service.home / "config.json", *self.data.parent.glob("releases/*.json"))
        config, release = (json.loads(file.read_text()) for file in files)
        del config["apps"]["blog"]["recipe"]["local"], release["recipe"]
        for file, content in zip(files, (config, release), strict=True):
            file.write_text(json.dumps(content))
        self.service.start()

    def run_as_app(self, script: str) -> str:
        return self.service.ood("run", "blog", "--", "sh", "-ec", script)

    def page(self, path: str) -> str:
        return get(self.service.http_port, "blog.localhost", path).body.decode()

    def advice(self, kind: str) -> list[dict]:
        listed = self.service.json("problems")
        return [each for each in (*listed["advice"], *listed["problems"]) if each["code"] == kind]

    def follow(self, kind: str) -> str:
        wait_until(lambda: self.advice(kind), f"ood reports {kind}")
        output = self.service.ood(*split(self.advice(kind)[0]["remedies"][0]["command"])[1:])
        wait_until(lambda: not self.advice(kind), f"{kind} is over")
        return output

    def assert_updates_keep_content(self) -> None:
        self.run_as_app("printf new >content/images/new; echo '[1]' >config.production.json")
        for version in ("6.1.0", "6.2.0"):
            self.publish(version)
            output = self.service.ood("update", "blog")
            self.assertNotRegex(output, "warning|No longer")
            self.assertEqual(
                (self.page("/themes/casper/v"), self.page("/images/new")), (version, "new")
            )
        self.assertEqual(
            self.run_as_app("cat config.production.json content/images/new"), "[1]\nnew"
        )

    def test_content_is_at_its_documented_path_and_survives_updates(self) -> None:
        self.install("app:ghost")
        self.assertEqual(self.advice("new_recipe"), [])
        self.run_as_app("rm -r content/themes/casper; ln -s /var/www/gone content/themes/casper")
        self.assert_updates_keep_content()
        link = get(self.service.http_port, "blog.localhost", "/_ood/enter?key=old")
        self.assertEqual((link.status, link.headers["Location"]), (303, "/ghost/"))

    def test_new_recipe_repairs_an_import_and_a_rollback_undoes_it(self) -> None:
        self.install_as_released()
        self.run_as_app(
            'printf own >"$paths__contentPath/images/own"; printf old >content/images/old'
        )
        self.assertEqual(self.service.run("deploy", "blog").returncode, 1)
        before = self.service.json("config", "-a", "blog")
        self.assertIn("--new-recipe", self.service.run("mail", "enable", "blog").stderr)

        self.assertIn("new recipe: releaseCommand", self.follow("new_recipe"))
        self.assertEqual((self.page("/images/own"), self.page("/images/old")), ("own", "old"))
        self.service.ood("rollback", "blog")
        after = self.service.json("config", "-a", "blog")
        self.assertEqual(
            {key for key in before if before[key] != after[key]} - {"rolledBack"}, {"shared"}
        )
        self.assertEqual(self.page("/images/own"), "own")

        self.follow("new_recipe")
        self.assert_updates_keep_content()

    def test_migration_of_a_recipes_app_warns_from_a_tenth_of_a_tables_rows(self) -> None:
        def sql(statements: str) -> str:
            connection = "import sqlite3; sqlite3.connect('content/ghost.db')"
            return join(("/usr/bin/python3", "-c", f"{connection}.executescript({statements!r})"))

        def migrate(statement: str) -> str:
            self.service.ood("config", "-a", "blog", "-s", "releaseCommand", sql(statement))
            return self.service.ood("deploy", "blog")

        self.install("app:ghost")
        rows = ",".join(f"({number})" for number in range(20))
        self.run_as_app(sql(f"CREATE TABLE posts (id); INSERT INTO posts VALUES {rows}"))
        self.assertNotIn("rows were deleted", migrate("DELETE FROM posts WHERE id < 1"))
        self.assertIn("posts (from 19 to 17)", migrate("DELETE FROM posts WHERE id < 3"))

    def test_files_copied_as_root_get_a_command_that_repairs_them(self) -> None:
        if os.geteuid() != 0:
            self.skipTest("changing owners needs root")
        self.install("app:ghost")
        secret, year = self.service.directory / "secret", self.data / "content/images/2024"
        secret.write_text("root's")
        year.mkdir()
        (year / "a").write_text("a")
        (year / "hard").hardlink_to(secret)
        (year / "soft").symlink_to(secret)
        wait_until(lambda: self.advice("wrong-owner"), "ood notices the directory")
        self.assertIn("content/images/2024, owned by root", self.advice("wrong-owner")[0]["cause"])
        self.follow("wrong-owner")
        self.run_as_app("echo b >>content/images/2024/a; touch content/images/2024/b")
        self.assertEqual(secret.stat().st_uid, 0)

    def test_exported_app_keeps_its_recipe_and_content_through_updates(self) -> None:
        self.install("app:ghost")
        self.run_as_app("printf old >content/images/old")
        recipe = self.service.json("config", "-a", "blog")["recipe"]
        archive = str(self.service.directory / "blog.tar")
        self.service.ood("export", "--app", "blog", "--to", archive)
        self.service.ood("delete", "blog", "--purge", "--yes")
        self.service.ood("init", "blog", archive)
        self.service.ood("start", "blog")
        self.assertEqual(self.service.json("config", "-a", "blog")["recipe"], recipe)
        self.assert_updates_keep_content()
        self.assertEqual(self.page("/images/old"), "old")

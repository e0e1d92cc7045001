"""The configuration that an app's installer has written leaves the app only by a decision."""

from __future__ import annotations

import os
import re
import shlex
import subprocess

from tests.integration.deployments.test_side_effects import COUNTED, HOST, SideEffectCase
from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.terminal import Terminal

INSTALLER = """const fs = require('fs'), file = 'config/local.js';
AT_START
require('http').createServer((request, response) => {
  const owner = request.url.split('/setup/')[1];
  if (owner && !fs.existsSync(file))
    fs.writeFileSync(file, `module.exports = { owner: '${owner}' };`);
  response.end(`VERSION ${fs.existsSync(file) ? fs.readFileSync(file) : 'open'}`);
}).listen(process.env.PORT)"""
GENERATED = "fs.writeFileSync('config/started.js', `module.exports = { at: ${Date.now()} };`);"
RESAVED = "if (fs.existsSync(file)) fs.writeFileSync(file, fs.readFileSync(file));"
ONCE = "if (!fs.existsSync(file)) fs.writeFileSync(file, `secret = '${Math.random()}'`);"
OWNED = "module.exports = { owner: 'ann' };"


def version(name, at_start=GENERATED):
    return {
        "package.json": {"scripts": {"start": "node server.js"}},
        "config/defaults.js": "",
        "server.js": INSTALLER.replace("VERSION", name).replace("AT_START", at_start),
    }


class InstallerCase(SideEffectCase):
    if os.geteuid() != 0:
        skip = "only root can sandbox an app"

    def page(self, path="/"):
        return get(self.service.http_port, HOST, path).body.decode()


class InstallerTests(InstallerCase):
    def set_up_app(self, at_start=GENERATED):
        self.start(version("1", at_start), "--user", "new")
        self.page("/setup/ann")

    def test_script_stops_and_its_command_keeps_the_settings_for_good(self):
        self.set_up_app()
        self.commit(version("2"))
        error, _ = self.refused("update", HOST)
        self.assertEqual(self.page(), f"1 {OWNED}")
        self.assertNotIn("started.js", error)
        for command in re.search(r"ood config .*", error)[0].split(" && "):
            self.follow(command)
        self.assertEqual(self.page(), f"2 {OWNED}")
        self.update(version("3"))
        self.quietly("rollback", HOST)
        self.assertEqual(self.page(), f"2 {OWNED}")

    def test_accepted_loss_is_remembered(self):
        self.set_up_app()
        self.commit(version("2"))
        self.ood("update", HOST, *self.refused("update", HOST)[1])
        self.assertEqual(self.page(), "2 open")
        self.page("/setup/ann")
        self.update(version("3"))
        self.assertNotIn("set it aside", self.service.run("problems").stdout)

    def test_terminal_keeps_by_default_even_what_each_start_saves_again(self):
        self.set_up_app(RESAVED)
        self.ood("restart", HOST)
        self.commit(version("2", RESAVED))
        self.refused("update", HOST)
        self.assertEqual(self.page(), f"1 {OWNED}")
        with Terminal("update", HOST, environment=self.service.environment, width=200) as terminal:
            terminal.until(r"1  keep .*config/local.js")
            terminal.until(r"Number")
            terminal.press("\n")
            self.assertEqual(terminal.ended(), 0, terminal.seen)
        self.assertEqual(self.page(), f"2 {OWNED}")

    def test_stop_leaves_a_path_in_shared_that_ood_has_put_there(self):
        self.start(version("1"), "-s", "confine", "false")
        self.page("/setup/ann")
        self.update(version("2"))
        shared = self.service.json("config", "-a", HOST)["shared"]
        self.assertIn("config/local.js", shared)
        self.commit(version("3") | {"config/local.js": "shipped"})
        _, keep = self.refused("update", HOST)
        self.assertEqual(self.service.json("config", "-a", HOST)["shared"], shared)
        self.ood("update", HOST, *keep)
        self.assertEqual(self.page(), f"3 {OWNED}")

    def test_app_that_is_added_again_is_asked_too(self):
        self.set_up_app()
        self.ood("delete", HOST, "--yes")
        init = ("init", HOST, self.url, "--user", "new")
        error, _ = self.refused(*init)
        self.ood(*init, *shlex.split(re.search(r"-s shared \S+", error)[0]))
        self.ood("start", HOST)
        self.assertEqual(self.page(), f"1 {OWNED}")


class LateFileTests(InstallerCase):
    """It is too late to stop once the release command has run."""

    def test_settings_written_during_the_migration_follow_until_the_next_update_asks(self):
        self.start(version("1"), "--user", "new")
        install = f"curl -s --noproxy '*' -H 'Host: {HOST}' 127.0.0.1:{self.service.http_port}"
        migrating = {"ood.json": {"releaseCommand": f"{install}/setup/ann && {COUNTED}"}}
        self.update(version("2") | migrating)
        self.assertEqual(self.page(), f"2 {OWNED}")
        self.commit(version("3") | migrating)
        self.refused("update", HOST)
        self.assertEqual((self.page(), self.migrations()), (f"2 {OWNED}", 1))

    def test_secret_that_the_first_new_worker_generates_anew_is_kept(self):
        self.start(version("1", ONCE), "--user", "new")
        secret = self.page().split(" ", 1)[1]
        migrating = {"ood.json": {"releaseCommand": COUNTED}}
        self.update(version("2", ONCE) | migrating)
        self.assertEqual(self.page(), f"2 {secret}")
        self.assertEqual(self.service.json("problems")["problems"], [])
        self.commit(version("3", ONCE) | migrating)
        self.refused("update", HOST)
        self.assertEqual(self.migrations(), 1)


class OldSessionTests(SideEffectCase):
    def test_deletion_in_a_session_that_is_two_updates_old_takes_effect(self):
        self.start(version("1", ""))
        self.ood("run", HOST, "--", "sh", "-c", "echo x > top.jpg")
        with subprocess.Popen(
            ["ood", "run", HOST, "--", "sh", "-c", "echo; read _; rm top.jpg; read _"],
            env=self.service.environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
        ) as session:
            session.stdout.readline()
            for name in "23":
                self.update(version(name, ""))
            session.stdin.write(b"\n")
            wait_until(lambda: "top.jpg" not in self.ood("run", HOST, "--", "ls"), "it is deleted")

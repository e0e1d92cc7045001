"""An update applies the variables that have changed since a release was built."""

from __future__ import annotations

import json
import shlex
import subprocess

from twisted.trial.unittest import SynchronousTestCase

from ood.common.paths import TOKEN_FILE
from tests.support.ci import run_job
from tests.support.http import get
from tests.support.ood import OOD
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources

HOST = "shop.example"
FILES = {
    "package.json": {"scripts": {"build": "printf $TITLE > page", "start": "node server.js"}},
    "server.js": "const page = require('fs').readFileSync('page');"
    "require('http').createServer((_, out) => out.end(page)).listen(process.env.PORT)",
}


class RebuildTests(SynchronousTestCase):
    def setUp(self):
        self.service = shared_service(self)
        self.ood, self.source = self.service.ood, self.service.directory / "source"
        write_sources(self.source, FILES)

    def start(self, source, *options):
        self.ood("init", HOST, str(source), "--env", "TITLE=old", "--env", "SELF={url}", *options)
        self.ood("start", HOST)

    def pending(self, name=HOST):
        remarks = self.service.json("status", name)["remarks"]
        return [each["cause"] for each in remarks if each["kind"] == "pending_rebuild"]

    def assert_update_applies(self, title):
        self.assertIn(
            f"ood update {HOST}\n", self.service.run("env", HOST, f"TITLE={title}").stderr
        )
        self.ood("update", HOST)
        served = get(self.service.http_port, HOST).body.decode()
        self.assertEqual((served, self.pending()), (title, []))

    def test_rebuild_is_advised_until_the_release_has_the_variable(self):
        self.start(self.source)
        self.assert_update_applies("new")
        self.assertIn("nothing new", self.ood("update", HOST))
        self.assertNotIn("digests", self.ood("releases", HOST, "--json"))
        self.ood("rollback", HOST)
        self.assertIn("TITLE changed after the release was built", self.ood("status", HOST))
        self.assertEqual(self.service.json("status", HOST)["problems"], [])
        self.ood("env", HOST, "TITLE=old")
        self.assertEqual(self.pending(), [])

    def test_install_command_may_be_the_build(self):
        package = {"scripts": {"start": "node server.js"}}
        config = {"installCommand": "printf %s $TITLE > page"}
        write_sources(self.source, {"package.json": package, "ood.json": config})
        self.start(self.source)
        self.ood("config", "-a", HOST, "-s", "installEnv", "TITLE")
        self.ood("deploy", HOST)
        self.assert_update_applies("new")

    def test_advice_after_a_rollback_warns_of_the_newer_code(self):
        self.start(self.source)
        write_sources(self.source, {"bug.js": ""})
        self.assert_update_applies("new")
        self.ood("rollback", HOST)
        self.assertIn("the version that was rolled back", self.pending()[0])

    def test_clone_needs_a_rebuild_only_for_its_own_variables(self):
        self.start(self.source, "--env", f"LINK=http://{HOST}/")
        self.ood("clone", HOST, "staging", "--unisolated", "-s", "env.TITLE", "test")
        self.assertEqual(self.pending("staging"), ["TITLE changed after the release was built"])

    def test_deployed_version_is_rebuilt_if_the_newest_is_skipped(self):
        git = ("git", "-C", self.source, "-c", "user.name=Ann", "-c", "user.email=ann@shop.test")
        for line in ("init -q", "add .", "commit -qm1", "tag v1.0.0", "tag v2.0.0"):
            subprocess.run([*git, *line.split()], check=True)
        self.start(f"file://{self.source}", "--ref", "v*")
        subprocess.run([*git, "tag", "-d", "v2.0.0"], check=True, capture_output=True)
        self.assert_update_applies("new")
        self.assertEqual(self.service.json("status", HOST)["update"]["current"], "v2.0.0")

    def test_uploaded_source_is_rebuilt(self):
        self.start(self.source)
        token = (self.service.home / TOKEN_FILE).read_text().strip()
        env = {"OOD_API_URL": f"http://127.0.0.1:{self.service.api_port}", "OOD_API_TOKEN": token}
        status, output = run_job(shlex.join((*OOD, "deploy", HOST, str(self.source))), env)
        self.assertEqual(status, 0, output)
        (self.source / "server.js").unlink()
        self.assert_update_applies("new")
        self.assert_update_applies("newer")

    def test_release_of_an_earlier_version_is_rebuilt(self):
        self.start(self.source)
        [record] = (self.service.home / "apps" / HOST / "releases").glob("*.json")
        record.write_text(json.dumps(json.loads(record.read_text()) | {"buildVariables": None}))
        self.ood("config", "-a", HOST, "-s", "listenTimeout", "1m")
        self.assertEqual(self.pending(), [])
        self.assert_update_applies("new")

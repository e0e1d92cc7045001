"""``ood export`` and ``ood apply`` with a real service."""

from __future__ import annotations

import json
import re
from urllib.request import urlopen

from twisted.trial.unittest import TestCase

from tests.integration.deployments.test_recipes import RECIPE
from tests.support.http import get
from tests.support.ood import free_ports
from tests.support.pages import ROOT
from tests.support.registry import Registry
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources

SERVER = """if (process.env.CRASH) throw new Error('told to crash');
require('http').createServer((_, r) => r.end(process.env.STRIPE_KEY)).listen(process.env.PORT)"""


class ServerFileCase(TestCase):
    def setUp(self) -> None:
        self.service = shared_service(self)
        self.file, self.source = (self.service.directory / name for name in ("a.yaml", "shop"))
        write_sources(self.source, {"package.json": "{}", "server.js": SERVER})

    def apply(self, text: str, *options: str, status: int = 0, **variables: str) -> str:
        self.file.write_text(text)
        patch = self.patch(self.service, "environment", self.service.environment | variables)
        done = self.service.run("apply", str(self.file), *options)
        patch.restore()
        self.assertEqual(done.returncode, status, f"{text}\n{done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def page(self, app: str) -> str:
        with urlopen(self.service.json("status", app)["urls"][-1]) as response:
            return response.read().decode()

    def assert_round_trip(self) -> None:
        secrets = "--secrets", str(self.service.directory / "secrets.env")
        export = self.service.ood("export", *secrets)
        self.assertEqual(self.apply(export, *secrets), "Nothing to change.\n")
        self.apply("{settings: {}, services: []}")
        for app in self.service.json("export")["apps"]:
            self.service.ood("delete", app, "--purge", "--yes")
        self.apply(export, *secrets)
        self.assertEqual(self.service.ood("export"), export)


class ServerFileTests(ServerFileCase):
    def test_guide_creates_an_app_finds_drift_and_rotates_a_secret(self) -> None:
        guide = (ROOT / "docs/guides/server-file.md").read_text()
        text, drift = re.findall(r"(?s)```(?:yaml|text)\n(.*?)```", guide)
        text = re.sub(r"https://\S+", str(self.source), text)
        self.assertNotIn("sk_1", self.apply(text, STRIPE_KEY="sk_1"))
        self.assertFalse(json.loads(self.apply(text, "--json", STRIPE_KEY="sk_1"))["changed"])
        self.service.ood("scale", "shop.example", "1")
        self.assertIn(drift, self.apply(text, "--check", status=3))
        self.assertNotIn("sk_", self.apply(text.replace("[postgres]", "[]"), STRIPE_KEY="sk_2"))
        self.assertEqual(self.page("shop.example"), "sk_2")
        self.assertIn("- postgres", self.service.ood("export"))
        self.assert_round_trip()

    def test_server_that_was_set_up_by_hand_is_recreated(self) -> None:
        ood, site, (port,) = self.service.ood, self.service.directory / "site", free_ports(1)
        write_sources(site, {"index.html": "hello"})
        ood("init", "site", str(site))
        ood("config", "-a", "site", "-s", "bodyLimit", "1M", "-s", "redirects./a", "301 /b")
        ood("init", "job", "--cwd", str(self.source), "--schedule", "0 4 1 1 *", "--user", "new")
        ood(
            "init",
            "front",
            "--upstream",
            f"127.0.0.1:{port} weight=2",
            "-s",
            "headers.X-Via",
            "ood",
        )
        ood("config", "-a", "front", "-s", "routes./s", "site")
        ood("init", "shop", str(self.source), "--script", "server.js", "--domain", "a.example")
        ood("config", "-s", "buildTimeout", "1h")
        servers = [{"host": "127.0.0.1", "port": self.service.http_port}]
        text = json.dumps({"services": [{"host": "127.0.0.1", "port": port, "servers": servers}]})
        self.apply(text)
        self.assert_round_trip()
        for _ in range(2):
            self.assertIn(
                "restart ood", self.apply("settings: {balancerEngine: userspace}", status=3)
            )

    def test_failure_stays_a_failure_until_its_cause_is_fixed(self) -> None:
        def text(more: str) -> str:
            return f"apps: {{shop: {{source: {self.source}, {more}}}}}"

        for broken in ("env: {CRASH: 1}", "env: {CRASH: 2}", "buildCommand: exit 1"):
            for _ in range(2):
                self.assertIn("failed: shop", self.apply(text(broken), status=1))
            self.apply(text(""))
        self.apply(text("buildCommand: touch built"))
        self.service.ood("run", "shop", "--", "test", "-f", "built")
        (self.service.directory / "key").write_text("sk_3\n")
        self.apply(text("buildCommand: touch built, env: {STRIPE_KEY: {fromFile: key}}"))
        self.assertEqual(self.page("shop"), "sk_3")
        self.source = self.source.with_name("other")
        write_sources(self.source, {"package.json": "{}", "server.js": SERVER})
        self.apply(text("running: false"))
        self.assertEqual(self.service.json("status", "shop")["state"], "stopped")

    def test_access_is_loosened_only_for_the_version_that_the_file_describes(self) -> None:
        def visit() -> int:
            return get(self.service.http_port, "shop.example").status

        text = "apps:\n shop.example:\n  source: {}\n  {}"
        self.apply(text.format(self.source, "allow: 192.0.2.1"))
        other = self.source.with_name("other")
        write_sources(other, {"package.json": "{}", "server.js": SERVER})
        for source in (self.source, other):
            self.apply(text.format(source, "env: {CRASH: 1}"), status=1)
            self.assertEqual(visit(), 403)
        self.apply(text := text.format(other, ""))
        self.assertEqual(visit(), 200)
        self.service.ood("rollback", "shop.example")
        self.assertIn("keeps the version", self.apply(text, "--check"))

    def test_app_from_a_recipe_is_only_published_if_that_is_safe(self) -> None:
        registry = Registry()
        self.addCleanup(registry.close)
        package = {"name": "ood-test-notes", "version": "1.0.0", "bin": "index.js"}
        registry.publish(package, {"index.js": SERVER})
        (self.service.directory / "notes.yaml").write_text(RECIPE)
        text = "apps:\n notes:\n  source: app:./notes.yaml\n  ownLogin: no\n"
        text += f"  env: {{npm_config_registry: '{registry.url}'}}\n"
        self.assertIn("stays private", self.apply(f"{text}  private: no", status=1))
        self.assertIn("Nothing to change", self.apply(text))
        self.assert_round_trip()

    def test_artifact_is_never_built(self) -> None:
        (self.source / "package.json").write_text('{"scripts": {"build": "exit 1"}}')
        text = f"apps:\n shop:\n  source: {self.source}\n  prebuilt: true\n"
        self.apply(text)
        self.assert_round_trip()
        self.assertIn("--prebuilt", self.apply(text + "  env: {VITE_A: 1}", status=1))

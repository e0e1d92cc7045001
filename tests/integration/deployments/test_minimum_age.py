"""Minimum release ages and stable channels, with real package managers and a local registry."""

import json
import os
from datetime import timedelta
from subprocess import check_output

from msgspec.structs import replace

from ood.common.clock import to_rfc3339, wall_time
from ood.common.speed import SPEED
from ood.errors import ReleaseError
from ood.model.deployment.release import AgedOrder, DeployOrder, SecurityFixOrder
from ood.model.security.vulnerabilities import PackageFix
from tests.deploy.test_releases import ReleasesCase, run
from tests.integration.security.test_audit import (
    MANAGERS,
    MORE_MANAGERS,
    AuditTestCase,
    manager_programs,
)
from tests.support.apps import require_registry
from tests.support.holes import publish
from tests.support.ood import wait_until
from tests.support.pipeline import deployed
from tests.support.registry import Registry

SERVER = """#!/usr/bin/env node
const versions = JSON.stringify([require('./package.json').version, require('dep')]);
require('http').createServer((_, response) => response.end(versions)).listen(process.env.PORT);
"""


def ago(days):
    return wall_time() - timedelta(days)


def publish_dependency(registry):
    for version, days in (("1.0.0", 30), ("1.1.0", 5), ("1.2.0", 2), ("1.3.0", 0)):
        registry.time = to_rfc3339(ago(days))
        publish(registry, "dep", version)


class ScheduleTests(AuditTestCase):
    environment = {SPEED: "20"}

    def test_new_app_waits_three_days_and_stays_in_its_channel_and_major_version(self):
        publish_dependency(self.registry)
        ages = {"1.0.0": 9, "1.1.0": 5, "1.2.0": 4, "1.3.0": 0, "2.1.0": 4, "2.0.0": 4}
        for version, days in ages.items():
            self.registry.time = to_rfc3339(ago(days))
            package = {"name": "shop", "version": version, "dependencies": {"dep": "^1"}}
            package |= {"bin": "s.js", "deprecated": "broken" if version == "1.2.0" else ""}
            self.registry.publish(package, {"s.js": SERVER})
        registry = f"--env=npm_config_registry={self.registry.url}"
        self.deploy("npm:shop", "--ref=1.0.0", registry, "--set", "updateChannel", "latest")
        ood, config = self.service.ood, ("config", "-a", self.name)
        ood(*config, "--unset", "ref")
        ood(*config, "-s", "updateSchedule", "* * * * * *")
        wait_until(lambda: self.served()[0] != "1.0.0", "the update", seconds=90)
        wait_until(lambda: "now at 1.1.0" in ood("status", self.name), "the switch")
        self.assertEqual(self.served(), ["1.1.0", "1.1.0"])
        status = ood("status", self.name)
        self.assertIn("1.3.0, old enough from", status)
        self.assertIn(f"ood deploy {self.name} --ref '2.*'", status)
        ood(*config, "--unset", "updateSchedule")
        upgrade = ("deploy", self.name, "--ref", "2.*")
        wait_until(lambda: self.service.run(*upgrade).returncode == 0, "the new major version")
        self.assertEqual(self.served(), ["2.0.0", "1.3.0"])


class ManagerTests(ReleasesCase):
    def use(self, spec, dependencies):
        self.registry = Registry()
        self.addCleanup(self.registry.close)
        publish_dependency(self.registry)
        require_registry()
        name, programs = manager_programs(spec)
        env = {
            "PATH": f"{programs}:{os.environ['PATH']}",
            "HOME": str(self.directory),
            "npm_config_registry": self.registry.url,
            "pnpm_config_registry": self.registry.url,
            "YARN_NPM_REGISTRY_SERVER": self.registry.url,
            "YARN_UNSAFE_HTTP_WHITELIST": "127.0.0.1",
        }
        self.app = replace(self.app, env=env, minimum_release_age=3 * 86_400_000)
        version = spec.rpartition("@")[2]
        choice = {"packageManager": f"{name}@{version}"}
        if name == "pnpm":  # with packageManager, it looks for itself in the registry
            choice = {"engines": {name: version}}
        self.package(dependencies=dependencies, **choice)

    async def installed(self, order):
        """Deploy, and return the version of ``dep``."""
        release = await deployed(self.releases, "app", self.app, order)
        self.app = replace(self.app, release=release)
        self.notes = " ".join(self.releases.listed("app", None)[0].notes)
        found = (self.apps / "app/releases" / release).glob("**/node_modules/dep/package.json")
        return next((json.loads(path.read_text())["version"] for path in found), None)

    async def scheduled(self):
        return await self.installed(AgedOrder(commits=frozenset(), checked=None, cutoff=ago(3)))

    async def check(self, spec, file, policy, per_day, patched="1.1.0"):
        """The longer period counts, and a security fix escapes only ood's, and only itself."""
        self.use(spec, {"dep": "^1"})
        for days, version in ((1, "1.1.0"), (7, "1.0.0")):
            self.write(f"site/{file}", f"{policy}{days * per_day}\n")
            self.assertEqual(await self.scheduled(), version)
        self.write(f"site/{file}", "")
        self.registry.time = to_rfc3339(ago(30))
        publish(self.registry, "web", "1.0.0")
        manifest = self.site / "package.json"
        manifest.write_text(manifest.read_text().replace('"dep"', '"web"'))
        await self.installed(DeployOrder())
        self.registry.time = to_rfc3339(ago(0))
        publish(self.registry, "web-core", "1.0.1")
        publish(self.registry, "web", "1.0.1", dep="^1", **{"web-core": "1.0.1"})
        fixes = (PackageFix(package="web", first="1.0.0", version="1.0.1", advisories=("A",)),)
        self.assertEqual(
            await self.installed(SecurityFixOrder(security=True, fixes=fixes)), patched
        )
        self.assertEqual("may be newer" in self.notes, patched != "1.1.0")
        self.write(f"site/{file}", f"{policy}{per_day}\n")
        self.package(**json.loads(manifest.read_text()) | {"dependencies": {"web": "1.0.0"}})
        with self.assertRaises(ReleaseError) as caught:
            await self.scheduled()
        self.assertIn("minimum release age", caught.exception.message)

    @run
    async def test_pnpm_10_holds_back_young_dependencies(self):
        await self.check(MANAGERS["pnpm_10"], "pnpm-workspace.yaml", "minimumReleaseAge: ", 1440)

    @run
    async def test_pnpm_12_holds_back_young_dependencies(self):
        await self.check(
            MORE_MANAGERS["pnpm_12"], "pnpm-workspace.yaml", "minimumReleaseAge: ", 1440
        )

    @run
    async def test_yarn_4_holds_back_young_dependencies(self):
        await self.check(MANAGERS["yarn_4"], ".yarnrc.yml", "npmMinimalAgeGate: ", 1440)

    @run
    async def test_npm_holds_back_young_dependencies(self):
        if b"release-age-exclude" not in check_output(("npm", "config", "list", "--json")):
            self.skipTest("this npm can't exempt packages")
        await self.check("npm@11", ".npmrc", "min-release-age=", 1)

    @run
    async def test_bun_holds_back_young_dependencies(self):
        policy = "[install]\nminimumReleaseAge = "
        await self.check(MORE_MANAGERS["bun"], "bunfig.toml", policy, 86_400, patched="1.3.0")

    @run
    async def test_manager_without_the_option_gets_a_warning(self):
        self.use(MANAGERS["yarn_1"], {"dep": "^1"})
        self.assertEqual(await self.scheduled(), "1.3.0")
        self.assertIn("has no minimum release age", self.notes)

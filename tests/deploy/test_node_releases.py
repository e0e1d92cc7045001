"""Installing Node.js releases from a nodejs.org mirror or from the npm registry."""

from __future__ import annotations

import base64
import hashlib
import json
import os
import tempfile
from pathlib import Path

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread
from twisted.trial import unittest

from ood.common.clock import MonotonicClock
from ood.deploy.nodes.installer import NodeInstaller
from ood.deploy.nodes.versions import NodeVersions
from ood.errors import InvalidError, UnavailableError
from ood.model.document import App
from ood.system.command import NodeRuntime
from tests.integration.processes.workers import run
from tests.support.nodemirror import NPM, NodeMirror, archive, node
from tests.support.nodewheel import CLOSED, only_wheels


class ReleasesTests(unittest.TestCase):
    def setUp(self) -> None:
        self.home = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(os.system, f"rm -rf {self.home}")
        self.home.chmod(0o755)
        self.mirror = NodeMirror()
        self.addCleanup(self.mirror.close)
        self.url = self.mirror.url

    def installer(self, **places: str) -> NodeInstaller:
        inherited = {**os.environ, **only_wheels(self.home), **places}
        clock = MonotonicClock(reactor)
        return NodeInstaller(reactor, clock, deferToThread, self.home / "nodes", inherited)

    def write(self, path: str, content: bytes | object) -> None:
        data = content if isinstance(content, bytes) else json.dumps(content).encode()
        self.mirror.files[f"/{path}"] = data

    @run
    async def test_release_from_a_mirror_is_verified_and_installed(self) -> None:
        """A release from a mirror is verified against its checksum and installed with npm."""
        self.mirror.publish("99.2.0", security=True)
        self.mirror.publish("99.1.0", damage=b"x", security=False)
        self.mirror.publish("99.0.0", files=["win-x64-zip"])
        installer = self.installer(NVM_NODEJS_ORG_MIRROR=self.url)
        self.assertEqual(await installer.offered(), {(99, 2, 0): True, (99, 1, 0): False})
        versions = NodeVersions(
            reactor,
            MonotonicClock(reactor),
            deferToThread,
            NodeRuntime(None, "/nowhere", self.home / "nodes"),
            inherited={**os.environ, "NVM_NODEJS_ORG_MIRROR": self.url},
        )
        versions.startService()
        self.addCleanup(versions.stopService)
        self.assertEqual(versions.shortcoming("99.1.0"), "")
        with self.assertRaises(InvalidError):  # fails, but fetches the version list
            await versions.choose(App(cwd=str(self.home), node="98"))
        self.assertIn("fixed in 99.2.0", versions.shortcoming("99.1.0"))
        self.assertEqual(versions.shortcoming("99.2.0"), "")
        self.assertIn("no security fixes since May 2019", versions.shortcoming("6.1.0"))
        await installer.fetch((99, 2, 0), lambda _: None)
        place = self.home / "nodes/99.2.0/bin"
        self.assertEqual(os.readlink(place / "npm"), f"../{NPM}")
        owners = {path.lstat().st_uid for path in place.parent.rglob("*")}
        self.assertEqual(owners, {os.geteuid()})
        self.assertEqual((place / "node").stat().st_mode & 0o777, 0o755)
        with self.assertRaisesRegex(UnavailableError, "pip says"):
            await installer.fetch((99, 1, 0), lambda _: None)
        self.assertEqual(installer.installed(), [(99, 2, 0)])

    @run
    async def test_pruned_while_fetched(self) -> None:
        """A cleanup that had to wait for a download doesn't remove its result."""
        self.mirror.publish("99.2.0")
        installer = self.installer(NVM_NODEJS_ORG_MIRROR=self.url)
        fetched = Deferred.fromCoroutine(installer.fetch((99, 2, 0), lambda _: None))
        await installer.prune(())
        await fetched
        self.assertEqual(installer.installed(), [(99, 2, 0)])

    @run
    async def test_version_is_unlisted_before_its_first_file_is_removed(self) -> None:
        """A version stops being installed before its first file is removed."""
        (self.home / "nodes/99.2.0/bin").mkdir(parents=True)
        installer = self.installer()
        pruned = Deferred.fromCoroutine(installer.prune(()))
        meanwhile = installer.installed()
        await pruned
        self.assertEqual(meanwhile, [])
        self.assertEqual(os.listdir(self.home / "nodes"), [])

    @run
    async def test_npm_is_installed_separately_with_node_from_the_registry(self) -> None:
        """Node's npm packages lack npm, so a contemporary npm major is installed separately."""
        kept = {}
        for name, files in (
            ("node", {"bin/node": node("10.1.0")}),
            *((f"npm{major}", {"package.json": "{}", "bin/npm-cli.js": major}) for major in "567"),
        ):
            data = archive(files, "gz")
            self.write(name, data)
            digest = base64.b64encode(hashlib.sha512(data).digest()).decode()
            dist = {"tarball": f"{self.url}/{name}", "integrity": f"sha512-{digest}"}
            kept[name] = {"dist": dist}
        for machine in ("x64", "arm64"):
            self.write(f"node-linux-{machine}", {"versions": {"10.1.0": kept["node"]}})
        too_new = {**kept["npm6"], "engines": {"node": ">=12"}}
        versions = {"5.9.0": kept["npm5"], "6.1.0": kept["npm6"], "6.2.0": too_new}
        self.write("npm", {"versions": {**versions, "7.0.0": kept["npm7"]}})
        installer = self.installer(NVM_NODEJS_ORG_MIRROR=CLOSED, npm_config_registry=self.url)
        self.assertEqual(await installer.offered(), {(10, 1, 0): False})
        await installer.fetch((10, 1, 0), lambda _: None)
        self.assertEqual((self.home / "nodes/10.1.0/bin/npm").read_text(), "6")
        self.write("npm", {"versions": {"5.9.0": kept["npm5"], "6.2.0": too_new}})
        await installer.prune(())
        await installer.fetch((10, 1, 0), lambda _: None)
        self.assertEqual((self.home / "nodes/10.1.0/bin/npm").read_text(), "5")

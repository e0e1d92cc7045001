"""Installing Node.js releases from a nodejs.org mirror or from the npm registry."""

from __future__ import annotations

import base64
import hashlib
import io
import json
import os
import tarfile
import tempfile
from collections.abc import Mapping
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

from twisted.internet import reactor
from twisted.internet.threads import deferToThread
from twisted.trial import unittest

from ood.common.clock import MonotonicClock
from ood.errors import InvalidError, UnavailableError
from ood.model.document import App
from ood.procmon.nodes.installer import NodeInstaller
from ood.procmon.nodes.versions import NodeVersions
from ood.procmon.system.command import NodeRuntime
from tests.integration.workers import run
from tests.support.nodewheel import CLOSED, only_wheels

NPM = "lib/node_modules/npm/bin/npm-cli.js"


def archive(files: Mapping[str, str], kind: str) -> bytes:
    """Return a tar archive of executables in one top-level directory, as releases have."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode=f"w:{kind}") as tar:
        for name, text in files.items():
            entry = tarfile.TarInfo(f"package/{name}")
            entry.size, entry.mode = len(text), 0o700
            tar.addfile(entry, io.BytesIO(text.encode()))
    return data.getvalue()


def node(version: str) -> str:
    return f"#!/bin/sh\necho v{version}\n"


class Quiet(SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        """Suppress request logging."""


class ReleasesTests(unittest.TestCase):
    def setUp(self) -> None:
        self.home = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(os.system, f"rm -rf {self.home}")
        self.home.chmod(0o755)
        self.files = self.home / "files"
        self.files.mkdir()
        handler = partial(Quiet, directory=str(self.files))
        server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
        thread = Thread(target=server.serve_forever)
        thread.start()
        self.addCleanup(server.server_close)
        self.addCleanup(thread.join)
        self.addCleanup(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_port}"

    def installer(self, **places: str) -> NodeInstaller:
        inherited = {**os.environ, **only_wheels(self.home), **places}
        clock = MonotonicClock(reactor)
        return NodeInstaller(reactor, clock, deferToThread, self.home / "nodes", inherited)

    def write(self, path: str, content: bytes | object) -> None:
        target = self.files / path
        target.parent.mkdir(parents=True, exist_ok=True)
        data = content if isinstance(content, bytes) else json.dumps(content).encode()
        target.write_bytes(data)

    @run
    async def test_mirror(self) -> None:
        """A release from a mirror is verified against its checksum and installed with npm."""
        kinds = ["linux-x64", "linux-arm64"]
        index = [
            {"version": "v99.2.0", "files": kinds, "security": True},
            {"version": "v99.1.0", "files": kinds, "security": False},
            {"version": "v99.0.0", "files": ["win-x64-zip"], "security": False},
        ]
        self.write("index.json", index)
        for version, damage in (("99.2.0", b""), ("99.1.0", b"x")):
            data = archive({"bin/node": node(version), NPM: "#!/bin/sh\n"}, "xz")
            sums = ""
            for kind in kinds:
                name = f"node-v{version}-{kind}.tar.xz"
                self.write(f"v{version}/{name}", data + damage)
                sums += f"{hashlib.sha256(data).hexdigest()}  {name}\n"
            self.write(f"v{version}/SHASUMS256.txt", sums.encode())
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
    async def test_registry(self) -> None:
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

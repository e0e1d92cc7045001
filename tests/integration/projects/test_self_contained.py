"""A release needs nothing that its clone or its backup lacks, whatever has installed it."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.model.data.persistent_files import DOWNLOADS
from tests import FOR_REGISTRY
from tests.integration.projects.test_projects import BUILD_SECONDS, written
from tests.support.apps import require_registry
from tests.support.http import get
from tests.support.ood import RunningOod
from tests.support.sharedservice import SHORT_WAITS
from tests.support.sources import write_sources

APP, CLONE = "packed.example", "unpacked.example"
SERVER = """
const version = require("child_process").execFileSync(process.env.MANAGER, ["--version"]);
const text = `${require("ms")(60000)} ${version}`;
require("http").createServer((_, response) => response.end(text)).listen(process.env.PORT);
"""
"""Runs its package manager at startup, as Etherpad does."""


class SelfContainedTests(SynchronousTestCase):
    if not shutil.which("restic") or os.geteuid() != 0:
        skip = "backups need restic, and clones root"

    def setUp(self) -> None:
        require_registry()
        self.service = RunningOod(environment={**SHORT_WAITS, **FOR_REGISTRY})
        self.addCleanup(self.service.close)
        self.service.start()
        self.source, self.home = self.service.directory / "source", self.service.home / "apps" / APP

    def write(self, manager: str) -> None:
        write_sources(written(manager, self.source), {"server.js": SERVER})

    def start(self, manager: str, *options: str) -> None:
        options = ("--env", f"MANAGER={manager}", *options)
        made = self.service.run("init", APP, str(self.source), *options, seconds=BUILD_SECONDS)
        self.assertEqual(made.returncode, 0, made.stdout + made.stderr)
        self.service.ood("start", APP)

    def download(self, package: str) -> Path:
        """Install a package outside the project; return the directory with its programs."""
        prefix = self.service.directory / "tools"
        command = ["npm", "install", "--no-audit", "--prefix", str(prefix), package]
        subprocess.check_output(command, env=self.service.environment)
        return prefix / "node_modules/.bin"

    def assert_answers(self, name: str) -> None:
        self.assertRegex(get(self.service.http_port, name).body.decode(), r"^1m \d+\.\d+")

    def assert_comes_back(self, *, downloads: bool = False) -> None:
        service = self.service
        service.ood("clone", APP, CLONE)
        service.ood("config", "-a", CLONE, "--unset", "basicAuth")
        self.assert_answers(CLONE)
        saved = service.ood("backup", "--to", str(service.directory / "backups"))
        self.assertIn("Everything is saved", saved)
        for name in (CLONE, APP):
            service.ood("delete", name, "--purge", "--yes")
        service.ood("restore", APP, "--yes")
        self.assert_answers(APP)
        self.assertEqual(any(self.home.glob("cache-*/managers")), downloads)

    def check(self, manager: str, *options: str) -> None:
        self.write(manager)
        self.start(manager.partition("-")[0], *options)
        self.assert_comes_back()

    def test_npm(self) -> None:
        self.check("npm-12")

    def test_pnpm(self) -> None:
        self.check("pnpm-10")

    def test_pnpm_as_a_native_program(self) -> None:
        self.check("pnpm-12")

    def test_yarn_1(self) -> None:
        self.check("yarn-1")

    def test_yarn_4(self) -> None:
        self.check("yarn-4")

    def test_yarn_with_plug_and_play(self) -> None:
        start = ("-s", "startCommand", "node -r ./.pnp.cjs dist/server.js")
        self.check("yarn-4", "--env", "YARN_NODE_LINKER=pnp", *start)

    def test_bun_of_the_server(self) -> None:
        programs = self.download("bun@1")
        self.write("npm-12")
        (self.source / "package-lock.json").unlink()
        package = json.loads((self.source / "package.json").read_text())
        write_sources(self.source, {"package.json": package | {"packageManager": "bun@1.2.0"}})
        path = f"PATH={programs}:{os.environ['PATH']}"
        self.start("bun", "--env", path, "-s", "allowRun", str(programs.parent))
        self.assert_comes_back()

    def test_release_of_an_earlier_ood_gets_its_manager_again(self) -> None:
        self.write("pnpm-10")
        self.start("pnpm")
        (packages,) = self.home.glob("releases/*/node_modules")
        (cached,) = self.home.glob("cache-*/managers/*/node_modules/.bin/pnpm")
        shutil.rmtree(packages / DOWNLOADS)
        (packages / ".bin/pnpm").unlink()
        (packages / ".bin/pnpm").symlink_to(cached)
        self.assert_comes_back(downloads=True)
        self.service.ood("update", APP, "--fresh")
        self.assert_answers(APP)

    def test_links_of_a_build_command_are_followed(self) -> None:
        build = """set -e; release=$PWD; cd "$XDG_CACHE_HOME"; mkdir first second
            echo one > first/text; ln -s "$PWD/first" second/absolute; ln -s second relative
            ln -s "$PWD/relative" "$PWD/missing" "$release"; ln -s "$release/build" "$release/own"
        """
        server = "require('http').createServer((_, reply) => reply.end()).listen(process.env.PORT)"
        write_sources(self.source, {"server.js": server, "build": build})
        self.start("none", "-s", "buildCommand", "sh build")
        (release,) = (path for path in self.home.glob("releases/*") if path.is_dir())
        moved = shutil.copytree(release, self.service.directory / "moved", symlinks=True)
        self.service.ood("delete", APP, "--purge", "--yes")
        self.assertEqual((moved / "relative/absolute/text").read_text(), "one\n")
        self.assertEqual((moved / "own").read_text(), build)

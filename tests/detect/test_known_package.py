"""Recognizing a project that is a well-known app, or that starts one."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.request import StartScript
from ood.detect.runtime.known_package import known_package
from tests.detect.support import Tree, package

NODE, NPM = StartScript("server.js"), StartScript("start", "npm")


def found(start: StartScript, manifest: dict[str, Any], **files: Any) -> str:
    return known_package(Project(Tree({"package.json": manifest, "server.js": "", **files})), start)


class KnownPackageTests(SynchronousTestCase):
    def test_package_itself_is_recognized_by_its_name(self) -> None:
        self.assertEqual(found(NODE, package("express", name="node-red")), "node-red")

    def test_start_command_may_name_it_in_any_way(self) -> None:
        for command in (
            "node-red -u .",
            "cross-env PORT=1 node-red",
            "npm run flows",
            "node node_modules/node-red/red.js",
            "./node_modules/.bin/node-red",
            "sh start.sh",
        ):
            manifest = package("node-red", scripts={"start": command, "flows": "node-red"})
            files = {"start.sh": "cd data\nexec node-red"}
            self.assertEqual(found(NPM, manifest, **files), "node-red", command)
        for command in ("npx -y json-server@0.17 db.json", "A=1 json-server db.json"):
            self.assertEqual(found(NPM, package(scripts={"start": command})), "json-server")
        self.assertEqual(found(StartScript("node_modules/ghost/index.js"), {}), "ghost")

    def test_program_may_have_another_name_than_its_package(self) -> None:
        manifest = package("@actual-app/sync-server", scripts={"start": "actual-server"})
        installed = {
            "node_modules/@actual-app/sync-server/package.json": {"bin": {"actual-server": "a.js"}}
        }
        self.assertEqual(found(NPM, manifest, **installed), "@actual-app/sync-server")

    def test_start_file_may_load_it(self) -> None:
        files = {"server.js": "require('node-red/red.js')"}
        manifest = package("node-red", scripts={"start": "node server.js"})
        for start in (NODE, NPM):
            self.assertEqual(found(start, manifest, **files), "node-red")

    def test_app_that_only_mentions_it_is_not_recognized(self) -> None:
        scripts = {"start": "node server.js --theme ghost", "mock": "json-server db.json"}
        files = {"server.js": "if (process.env.MOCK) require('json-server')"}
        manifest = package("verdaccio", dev=["json-server"], name="ghost-stories", scripts=scripts)
        self.assertEqual(found(NPM, manifest, **files), "")

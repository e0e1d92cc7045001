"""An app from a local recipe, with a real service and npm."""

from __future__ import annotations

import re

from twisted.trial.unittest import TestCase

from tests.support.http import get
from tests.support.registry import Registry
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources

RECIPE = """
title: Notes
package: ood-test-notes
note: hello, {app}
secrets: [KEY]
files: {start.cjs: "require('ood-test-notes')"}
settings: {script: start.cjs, env: {MODE: plain}}
"""
SERVER = "require('http').createServer((_, response) => response.end()).listen(process.env.PORT)"


class LocalRecipeTests(TestCase):
    def test_no_command_removes_the_rule_in_front_of_an_app_without_a_login(self) -> None:
        service, registry = shared_service(self), Registry()
        self.addCleanup(registry.close)
        package = {"name": "ood-test-notes", "version": "1.0.0", "bin": "index.js"}
        registry.publish(package, {"index.js": SERVER})
        front, recipe, ood = service.directory / "front", service.home / "wiki.yaml", service.ood
        recipe.write_text(RECIPE)
        ood("init", "wiki", f"app:{recipe}", "-s", "env.npm_config_registry", registry.url)
        write_sources(front, {"server.js": SERVER})
        ood("init", "front", str(front), "-s", "routes./wiki", "wiki strip")
        ood("start", "all")
        ood("run", "front", "--", "sh", "-c", 'echo data > "$HOME/file"')
        snapshot = re.search(r"--snapshot ([\w-]+)", ood("snapshots", "take", "front"))[1]
        (front / "ood.json").write_text('{"allow": ["10.0.0.1"]}')
        ood("deploy", "front", str(front))
        ood("config", "-a", "wiki", "-s", "ownLogin", "false", "--unset", "private")
        (front / "ood.json").write_text("{}")
        for command in (
            ("config", "-a", "front", "-s", "allow", "all"),
            ("deploy", "front", str(front)),
            ("rename", "wiki", "wiki.example"),
        ):
            done = service.run(*command)
            self.assertEqual(
                get(service.http_port, "front.localhost", "/wiki").status, 403, command
            )
            self.assertIn("ood private wiki", done.stderr, command)
        for options in ((), ("--snapshot", snapshot, "--yes")):  # these keep the rule
            ood("rollback", "front", *options)
            self.assertEqual(get(service.http_port, "front.localhost", "/wiki").status, 403)
        states = {app["name"]: app["state"] for app in service.json("status")["apps"]}
        self.assertEqual(states, {"front": "online", "wiki": "online"})
        ood("private", "wiki")
        ood("delete", "front", "--yes", "--purge")

    def test_app_outlives_its_recipe_and_stays_in_its_major_version(self) -> None:
        service, registry = shared_service(self), Registry()
        self.addCleanup(registry.close)

        def publish(version: str) -> None:
            package = {"name": "ood-test-notes", "version": version, "bin": "index.js"}
            registry.publish(package, {"index.js": SERVER})

        publish("1.0.0")
        file = service.home / "notes.yaml"
        file.write_text(RECIPE)
        local = ("-s", "env.npm_config_registry", registry.url)
        source = (f"app:{file}", *local)
        self.assertRegex(service.ood("plan", *source), r"env.MODE plain +the recipe")
        self.assertIn("hello, notes", service.ood("init", "notes", *source))
        key = service.ood("run", "notes", "--", "printenv", "KEY")
        self.assertIn("already exists", service.ood("init", "notes", *source))
        service.ood("start", "notes")

        guarded = ("-s", "ownLogin", "false", "-s", "allow", "10.0.0.1")
        service.ood("config", "-a", "notes", *guarded, "--unset", "private")
        self.assertIn(
            "has no login", service.run("config", "-a", "notes", "--unset", "allow").stderr
        )

        file.unlink()
        publish("1.1.0")
        publish("2.0.0")
        service.ood("update", "notes")
        self.assertEqual(service.json("releases", "notes")["releases"][0]["version"], "1.1.0")
        self.assertEqual(service.ood("run", "notes", "--", "printenv", "KEY"), key)

        outgoing = ("-s", "allowOutgoing", registry.url.removeprefix("http://"))
        service.ood("clone", "notes", "copy", "--no-secrets", "--no-data", *local, *outgoing)
        self.assertEqual(service.ood("run", "copy", "--", "printenv", "MODE"), "plain\n")
        self.assertNotEqual(service.ood("run", "copy", "--", "printenv", "KEY"), key)

        service.ood("delete", "copy", "--purge", "--yes")
        service.ood("clone", "notes", "copy")
        self.assertNotEqual(service.ood("run", "copy", "--", "printenv", "KEY"), key)

        service.ood("delete", "copy", "--purge", "--yes")
        service.ood("delete", "notes", "--yes")
        file.write_text(RECIPE)
        service.ood("init", "notes", *source)
        self.assertEqual(service.json("releases", "notes")["releases"][0]["version"], "1.1.0")

"""A clone gets its packages where its original does, never from a stranger."""

from __future__ import annotations

import os

from twisted.trial.unittest import SynchronousTestCase

from tests.support.gitserver import commit_sources
from tests.support.ood import RunningOod
from tests.support.registry import Registry


class RegistryTests(SynchronousTestCase):
    skip = None if os.geteuid() == 0 else "only root can isolate clones"

    def setUp(self) -> None:
        self.public, self.private = Registry(), Registry()
        for owner, registry in {"stranger": self.public, "ours": self.private}.items():
            self.addCleanup(registry.close)
            registry.publish({"name": "@acme/notes", "version": "1.0.0"}, {"owner": owner})
        self.service = RunningOod(environment={"npm_config_registry": self.public.url})
        self.addCleanup(self.service.close)
        self.service.start()
        self.ood = self.service.ood

    def init(self, *options: str, npmrc: str = "") -> None:
        files = {
            "server.js": "require('http').createServer((_, to) => to.end()).listen(3000)",
            "package.json": {"main": "server.js", "dependencies": {"@acme/notes": "1"}},
            ".npmrc": f"registry={self.public.url}\n{npmrc}",
        }
        source = commit_sources(self.service.directory / "source", files)
        self.ood("init", "shop", f"file://{source}", *options)
        self.addCleanup(self.ood, "delete", "shop", "--purge")
        self.private.logins.clear()

    def owner(self, name: str) -> str:
        return self.ood("run", name, "--", "cat", "node_modules/@acme/notes/owner").strip()

    def clone(self, name: str, *options: str, original: str = "shop") -> str:
        self.ood("clone", original, name, "--no-data", *options)
        self.addCleanup(self.ood, "delete", name, "--purge")
        return self.owner(name)

    def test_registry_in_a_variable_is_used_without_its_login(self) -> None:
        self.init("--env", f"npm_config_registry={self.private.url.replace('//', '//me:word@')}")
        self.assertEqual(
            (self.clone("staging", "--no-secrets"), self.private.logins), ("ours", set())
        )
        # As in the clones of earlier versions.
        self.ood("config", "-a", "staging", "--unset", "env.npm_config_registry")
        self.ood("update", "staging", "--fresh")
        self.assertEqual(self.owner("staging"), "ours")

    def test_variable_that_the_project_names_as_a_registry_is_inherited(self) -> None:
        self.init("--env", f"PACKAGES={self.private.url}", npmrc="@acme:registry=${PACKAGES}")
        self.assertEqual(self.clone("staging", "--no-secrets"), "ours")

    def test_registry_in_the_home_directory_is_used_and_its_token_only_with_secrets(self) -> None:
        self.init("-s", "confine", "false")
        lines = f"@acme:registry={self.private.url}\n{self.private.url[5:]}/:_authToken=word"
        self.ood("run", "shop", "--", "sh", "-c", 'echo "$0" > ~/.npmrc', lines)
        owners = {self.clone("staging", "--no-secrets"), self.clone("nested", original="staging")}
        self.assertEqual((owners, self.private.logins), ({"ours"}, set()))
        self.assertEqual((self.clone("trusted"), self.private.logins), ("ours", {"Bearer word"}))

"""A token reaches only the git server that it was given for."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.support.forges import announce
from tests.support.gitserver import GitServer, commit_sources
from tests.support.ood import wait_until
from tests.support.sharedservice import shared_service

TOKEN, NEW_TOKEN = "first-status-token", "second-status-token"
TRACE = "[trace2]\\nnormalTarget = $HOME/trace\\nenvVars = OOD_GIT_PASSWORD\\n"
TRACING = {"buildCommand": f'printf "{TRACE}" > $HOME/.gitconfig'}
"""A build that leaves settings with which git logs the variable that has the password."""


class TokenTests(SynchronousTestCase):
    skip = None if os.geteuid() == 0 else "only root can isolate previews"

    def setUp(self) -> None:
        self.service = shared_service(self)
        self.ood = self.service.ood
        self.source = commit_sources(self.service.directory / "source", {"index.html": "a"})
        self.first, self.second = GitServer(self, self.source), GitServer(self, self.source)
        self.elsewhere = f"http://127.0.0.1:{self.second.server_port}"
        self.ood("init", "shop", self.first.url, "-s", "forgeToken", TOKEN)

    def config(self, *options: str) -> None:
        self.ood("config", "-a", "shop", *options)

    def tokens_after_push(self, server: GitServer) -> set[str]:
        def reports() -> int:
            return self.ood("log", "shop", "-n", "999").count("forgeToken")

        hook, before = self.service.json("preview", "enable", "shop"), reports()
        server.logins.clear()
        announce(hook, "missing", after="a" * 40)
        wait_until(lambda: reports() >= before + 2, "both statuses are refused or withheld")
        return {TOKEN, NEW_TOKEN} & server.logins

    def test_status_token_stays_with_its_server_until_another_is_named(self) -> None:
        self.ood("deploy", "shop", self.second.url)
        self.assertEqual(self.tokens_after_push(self.second), set())
        self.config("-s", "source", self.first.url)
        self.assertEqual(self.tokens_after_push(self.first), {TOKEN})
        self.config("-s", "source", self.second.url)
        self.config("-s", "forgeToken", NEW_TOKEN)
        self.assertEqual(self.tokens_after_push(self.second), {NEW_TOKEN})
        self.config("--undo")
        self.assertEqual(self.tokens_after_push(self.second), set())
        remedy = f"-s forgeUrl {self.elsewhere}"
        wait_until(lambda: remedy in str(self.service.json("problems")), "it is a problem")
        self.config(*remedy.split())
        self.assertEqual(self.tokens_after_push(self.second), {TOKEN})

    def test_token_that_is_applied_with_a_source_is_for_that_source(self) -> None:
        shop = {"source": self.second.url, "forgeToken": NEW_TOKEN}
        (file := self.service.directory / "server.json").write_text(
            json.dumps({"apps": {"shop": shop}})
        )
        self.ood("apply", str(file))
        self.assertEqual(self.tokens_after_push(self.second), {NEW_TOKEN})

    def assert_lacks_token(self, directory: Path) -> None:
        self.assertTrue([*directory.rglob(".gitconfig")])
        search = ("grep", "-rlF", self.first.token, directory)
        found = subprocess.run(search, capture_output=True, text=True, check=False)
        self.assertEqual(found.stdout, "")

    def test_code_of_an_app_cannot_read_the_token_in_the_url(self) -> None:
        for push in (1, 2):
            commit_sources(self.source, {"ood.json": TRACING, "index.html": f"push {push}"})
            self.ood("update", "shop")
        self.assert_lacks_token((self.service.home / "apps" / "shop").resolve())

    def test_branch_of_a_preview_cannot_read_the_token_in_the_url(self) -> None:
        hook = self.service.json("preview", "enable", "shop")
        apps = self.service.home / "apps"
        subprocess.run(("git", "-C", self.source, "switch", "-qc", "cart"), check=True)
        for pushes in (1, 2):
            commit_sources(self.source, {"ood.json": TRACING, "index.html": f"push {pushes}"})
            announce(hook, "cart")
            self.wait_for_previews(pushes)
        (preview,) = (
            apps / each["name"] for each in self.service.json("preview", "shop")["previews"]
        )
        self.assertIn("push 2", {page.read_text() for page in preview.rglob("index.html")})
        self.assert_lacks_token(preview)

    def test_submodule_of_a_preview_cannot_reach_another_app(self) -> None:
        hook = self.service.json("preview", "enable", "shop")
        url = f"http://127.0.0.1:{self.ood('config', '-a', 'shop', '-g', 'port').strip()}/a.git"
        subprocess.run(("git", "-C", self.source, "switch", "-qc", "cart"), check=True)
        commit_sources(self.source / "a", {"a": "a"})
        commit_sources(self.source, {".gitmodules": f'[submodule "a"]\npath = a\nurl = {url}\n'})
        announce(hook, "cart")
        wait_until(lambda: "cart failed" in self.ood("log", "shop"), "the fetch fails")
        self.assertIn("Failed to connect", self.ood("log", "shop", "-n", "999"))

    def wait_for_previews(self, count: int) -> None:
        def log() -> str:
            return self.ood("log", "shop", "-n", "999")

        wait_until(lambda: log().count("preview of cart") >= count, "the push is handled")
        self.assertEqual(log().count("preview of cart: ready"), count, log())

    def assert_asks_without_login(self, *command: str) -> None:
        self.second.logins.clear()
        self.assertEqual(self.service.run(*command).returncode, 1)
        self.assertEqual(self.second.logins, {""})

    def test_login_in_the_url_follows_no_other_source_redirect_or_submodule(self) -> None:
        url = f"{self.elsewhere}/app.git"
        for command in ("plan", "deploy"):
            self.assert_asks_without_login(command, "shop", url)
        self.first.moved_to = self.elsewhere
        self.assert_asks_without_login("update", "shop")
        self.first.moved_to = ""
        commit_sources(self.source / "a", {"a": "a"})
        commit_sources(self.source, {".gitmodules": f'[submodule "a"]\npath = a\nurl = {url}\n'})
        self.assert_asks_without_login("update", "shop")

"""A pushed branch gets a preview, and can affect nothing else."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Mapping
from typing import Any

from ood.model.deployment.previews import preview_name
from ood.model.document import App
from tests.integration.clones.support import FILES, ShopCase, Visitor
from tests.support.forges import NO_GITEA, Gitea, announce
from tests.support.ood import OOD, wait_until


class PreviewCase(ShopCase):
    def enable(self, *options: str) -> None:
        self.hook = self.service.json("preview", "enable", self.name, *options)

    def previews(self) -> dict[str, Any]:
        listed = self.service.json("preview", self.name)["previews"]
        return {status["previewBranch"]: status for status in listed}

    def visitor(self, branch: str) -> Visitor:
        login = f"preview:{self.service.json('preview', self.name)['password']}"
        return Visitor(self.service, self.previews()[branch]["name"], login)

    def remarks(self) -> str:
        files = (self.service.home / "logs" / self.name).glob("*")
        lines = (line for file in sorted(files) for line in file.read_text().splitlines(True))
        return "".join(line for line in lines if "preview of" in line)

    def announce(self, branch: str, expected: str, **more: Any) -> None:
        before = len(self.remarks())
        self.assertEqual(announce(self.hook, branch, **more), 202)
        try:
            wait_until(lambda: expected in self.remarks()[before:], expected)
        except AssertionError as error:
            self.fail(f"{error}\n{self.remarks()}{self.service.log()[-3000:]}")

    def push(self, branch: str, files: Mapping[str, Any], expected: str = "ready at") -> None:
        self.git("switch", "-C", branch, "main")
        self.commit(files)
        self.git("switch", "main")
        self.announce(branch, expected)


class PreviewTests(PreviewCase):
    def test_preview_starts_empty_follows_its_branch_and_goes_with_it(self) -> None:
        self.open_shop({}, "-s", "env.STRIPE_KEY", "sk_live_12345678")
        self.enable()
        branch, config = "Cart/größe#1", {"domains": ["shop.test"], "instances": 3}
        self.push(branch, {"ood.json": config})
        preview = self.visitor(branch)
        self.assertEqual(Visitor(self.service, preview.name).get().status, 401)
        self.assertEqual((preview.users("bob"), preview.do("env", "STRIPE_KEY")), (["bob"], None))
        self.assertNotIn("shop.test", self.ood("status", preview.name))
        self.ood("config", "-a", preview.name, "-s", "idleTimeout", "1s")
        wait_until(lambda: self.previews()[branch]["state"] == "asleep", "it sleeps")
        self.push(branch, {"home.txt": "SELECT upper(name) FROM users"})
        self.assertEqual((preview.users(), self.shop.users()), (["BOB"], ["ada"]))
        self.assertIn(preview.name, self.ood("preview", self.name))

        self.ood("config", "-a", self.name, "--unset", "previewPassword", "-s", "previewsMax", "1")
        wait_until(lambda: preview.get().status == 401, "the old password is refused")
        self.announce("other", "limit of previews (1)")
        self.assertEqual(self.visitor(branch).users(), ["BOB"])
        self.announce(branch, "removed", deleted=True)
        self.assertEqual(self.leftovers("cart"), [])

    def test_bad_pushes_leave_nothing_and_touch_no_other_app(self) -> None:
        self.open_shop()
        taken = preview_name(self.name, App(), "taken")
        self.ood("init", taken, "--upstream", f"127.0.0.1:{self.service.api_port}")
        refusal = self.refused("preview", "enable", self.name, "--from", taken)
        self.assertIn("doesn't come from the repository", refusal)
        self.enable()
        self.announce("taken", "another app has the name")
        announce(self.hook, "taken", deleted=True)
        self.announce("it's;$(this)", "can't fetch a branch with this name")
        self.git("update-ref", "refs/pull/1/head", "main")
        self.announce("pull/1/head", "couldn't find remote ref")
        self.set("previewSize", "16M")
        self.push("large", {"large.txt": "x" * (17 << 20)}, "the limit is 16 MiB")
        self.assertEqual([*self.previews(), *self.leftovers("large"), *self.leftovers("pull")], [])
        self.assertIn(taken, self.leftovers("taken"))

    def test_previews_of_staging_end_with_age_and_when_disabled(self) -> None:
        self.open_shop()
        self.clone("-s", "env.STRIPE_KEY", "sk_test").users("bob")
        self.enable("--from", self.staging, "--data", "--secrets")
        for branch in ("cart/a", "cart-a"):
            self.push(branch, {"branch.txt": branch})
        old = self.visitor("cart/a")
        self.assertEqual((old.users(), old.do("env", "STRIPE_KEY")), (["ada", "bob"], "sk_test"))
        self.assertEqual(old.do("read", "branch.txt"), "cart/a")
        self.service.stop()
        path = self.service.home / "config.json"
        document = json.loads(path.read_text())
        document["apps"][old.name]["previewPushed"] -= 8 * 86400
        path.write_text(json.dumps(document))
        self.service.start()
        wait_until(lambda: "expired" in self.remarks(), "the old one is removed")
        self.assertEqual([*self.previews()], ["cart-a"])
        self.ood("preview", "disable", self.name)
        wait_until(lambda: not self.leftovers("cart"), "all are removed")

    def test_static_site_gets_its_part_from_another_repository_and_both_go_with_it(self) -> None:
        self.open_shop()
        api, self.name, self.source = self.name, f"{self.name}-www", self.source.with_name("www")
        self.source.mkdir()
        self.git("init", "-b", "main")
        self.commit({"index.html": "old"})
        self.ood("init", self.name, f"file://{self.source}", "-s", "routes./api", api)
        self.ood("config", "-a", api, "-s", "partOf", self.name)
        self.ood("start", self.name)
        self.enable()
        self.push("cart", {"index.html": "new"})
        preview = self.visitor("cart")
        self.assertEqual((preview.get().body, preview.get("/api/").json()), (b"new", ""))
        self.ood("delete", self.name, "--purge", "--yes")
        wait_until(lambda: not any(self.service.home.glob("apps/cart*")), "both are removed")


class GiteaTests(PreviewCase):
    skip = ShopCase.skip or NO_GITEA

    def test_commit_gets_a_status_with_the_link(self) -> None:
        gitea, repository = Gitea(self), "/repos/ann/shop"
        source = gitea.ask("/user/repos", name="shop")["clone_url"]
        self.commit(FILES)
        self.git("remote", "add", "origin", f"{gitea.login_url}/ann/shop.git")
        self.git("push", "origin", "main")
        migrate = ("-s", "releaseCommand", "node migrate.js")
        self.ood("init", self.name, source, "--database", "postgres", *migrate)
        self.set("default", "true")  # Gitea calls an address, not a name
        self.ood("start", self.name)
        token = gitea.token("write:repository")
        enable = (*OOD, "--json", "preview", "enable", self.name, "--forge-token")
        hook = json.loads(
            subprocess.check_output(enable, input=token, text=True, env=self.service.environment)
        )
        url = hook["url"].replace(f"{self.name}.localhost", "127.0.0.1")
        config = {"url": url, "secret": hook["secret"], "content_type": "json"}
        events = ["push", "delete"]
        gitea.ask(f"{repository}/hooks", type="gitea", active=True, events=events, config=config)

        def statuses_after(migration: Mapping[str, str]) -> dict[str, str]:
            self.commit(migration)
            self.git("push", "origin", "HEAD:refs/heads/cart")
            path = f"{repository}/commits/cart/statuses"
            wait_until(lambda: len(gitea.ask(path)) == 2, "the final status")
            return {status["status"]: status["target_url"] for status in gitea.ask(path)}

        statuses = statuses_after({"migrations/2.sql": "INSERT INTO users VALUES ('bob')"})
        self.assertEqual(statuses, {"pending": "", "success": self.previews()["cart"]["urls"][0]})
        self.assertIn("failure", statuses_after({"migrations/3.sql": "nonsense"}))
        self.assertEqual(self.visitor("cart").users(), ["bob"])
        settings = ("--exclude=config.json*", "--exclude-dir=versions", "--exclude-dir=settings")
        search = ("grep", "-rlsF", "-D", "skip", token, ".", *settings)
        found = subprocess.run(search, cwd=self.service.directory, capture_output=True, check=False)
        self.assertEqual(found.stdout, b"")
        self.assertEqual((self.service.home / "config.json").read_text().count(token), 1)
        self.git("push", "origin", ":cart")
        wait_until(lambda: not self.leftovers("cart"), "the preview goes with its branch")

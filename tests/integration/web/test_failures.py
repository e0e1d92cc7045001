"""The web page shows errors beside their actions, ood's findings as listed, and no tokens."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from tests.integration.web.test_remedies import CheckedCase
from tests.support.ports import free_port
from tests.support.webpage import write_app

if TYPE_CHECKING:
    from playwright.sync_api import Locator

SECONDS = re.compile(r"^\d+ s$")
BREAKS = {"env.NODE_OPTIONS": "--require /no/such/module"}


class FailureTests(CheckedCase):
    def failure(self, title: str, below: str) -> Locator:
        # A view is inert while the next one loads, and "Loading" may replace it meanwhile.
        notice = self.page.locator(f"main:not([inert]) {below}", has_text=title)
        notice.wait_for()
        self.assertEqual(self.page.locator(".failure, .toast.bad").count(), 1)
        return notice

    def test_failed_restart_is_shown_once_until_it_is_repaired_elsewhere(self) -> None:
        self.api("/apps/shop", "PATCH", BREAKS)
        self.show("#/")
        self.button("Restart shop", self.row("shop")).click()
        notice = self.failure("Restarting failed", ".apps tr + tr .failure")
        notice.get_by_text("shop is still running, but has 1 problem").wait_for()
        self.check_view()
        self.show("#/apps/shop/releases")
        self.failure("Restarting failed", ".app-header + .failure")
        self.button("Restart now").click()
        notice = self.failure("Restarting failed", ".offer + .failure")
        self.api("/apps/shop", "PATCH", dict.fromkeys(BREAKS))
        self.api("/apps/shop/restart", "POST", {})
        notice.wait_for(state="detached")

    def test_failed_deployment_outlasts_a_restart_but_not_the_next_deployment(self) -> None:
        self.add_app("blog")
        (self.source / "server.js").write_text("new URL('')")
        self.git("commit", "-qam", "Break it")
        self.show("#/apps/blog")
        self.button("Deploy").click()
        self.submit("Deploy")
        notice = self.failure("Deployment failed", ".app-header + .failure")
        self.service.ood("restart", "blog")
        self.check_view()
        notice.get_by_text("blog is still serving visitors").wait_for()
        self.commit("new")
        self.service.ood("update", "blog")
        notice.wait_for(state="detached")

    def test_failed_deployment_shows_its_duration_only_in_its_row(self) -> None:
        self.show("#/apps/shop/releases")
        self.deploy(write_app(self.service.directory / "bad", "", {"build": "exit 3"}), build=True)
        self.row("bad").filter(has_text="failed").get_by_text(SECONDS).wait_for()
        self.page.locator(".job .badge", has_text="failed").wait_for()
        self.assertEqual(
            self.page.locator(".job").get_by_text(SECONDS).filter(visible=True).count(), 0
        )

    def test_app_that_is_down_has_the_listed_cause_on_every_page(self) -> None:
        source = write_app(self.service.directory / "keyed", "works")
        (source / "server.js").write_text("throw new Error('SHOP_REGION is not set')")
        self.service.ood("init", "keyed", "--cwd", str(source), "--script", "server.js")
        self.addCleanup(self.api, "/apps/keyed/stop", "POST", {})
        self.show("#/apps/keyed")
        self.button("Start").click()
        self.failure("Starting failed. keyed is down", ".app-header + .failure")
        for view in ("#/", "#/apps/keyed", "#/apps/keyed/deaths"):
            self.show(view)
            self.button(
                "Set SHOP_REGION", self.page.get_by_label("Problems", exact=True)
            ).wait_for()
            self.assertFalse(self.page.get_by_text("No problems").is_visible())
            self.check_view()

    def test_equal_advice_is_one_line_with_a_remedy_for_each_app(self) -> None:
        self.service.add("till", self.shop)
        for app in ("shop", "till"):
            self.api(f"/apps/{app}/maintenance", "POST", {"on": True})
        self.show("#/")
        self.page.get_by_text("Good to know: ").click()
        self.page.get_by_text("shop and 1 other app: in maintenance").click()
        self.check_view()
        for app in ("till", "shop"):
            self.button("End maintenance", self.page.locator(".finding", has_text=app)).click()
            self.submit("End maintenance")
            self.said(f"{app} is back from maintenance")
            self.page.locator(".alerts summary", has_text="maintenance").wait_for(state="detached")

    def test_failed_installation_is_not_listed_as_an_app(self) -> None:
        source = write_app(self.service.directory / "never", "")
        self.service.run("init", "never", str(source), "-s", "buildCommand", "exit 1")
        self.show("#/")
        self.row("never").get_by_text("failed", exact=True).wait_for()
        self.assertNotIn("never", self.page.locator(".apps").inner_text())
        self.check_view()
        self.button("Dismiss never").click()
        self.row("never").wait_for(state="detached")

    def test_token_is_masked_and_the_masked_source_stands_for_the_stored_one(self) -> None:
        source = f"http://ann:sesame@127.0.0.1:{free_port()}/shop.git"
        masked = source.replace("ann:sesame", "***")
        self.api("/apps/shop", "PATCH", {"source": source})
        self.addCleanup(self.api, "/apps/shop", "PATCH", {"source": None})
        self.show("#/apps/shop/settings")
        self.button("Deploy").click()
        self.assertIn(masked, self.fact("Will deploy").inner_text())
        self.assertNotIn("sesame", self.page.content())
        self.dialog().locator("details").evaluate("(node) => node.open = true")
        with self.page.expect_request("**/deploy?*") as sent:
            self.submit("Deploy", source=masked)
        self.assertEqual(sent.value.post_data_json, {"source": source})
        self.failure("Deployment failed", ".failure")
        self.assertNotIn("sesame", self.page.content())
        self.show("#/apps/shop/settings")
        self.button("Show source").wait_for()
        self.page.get_by_label("Update schedule").wait_for()
        self.check_view()

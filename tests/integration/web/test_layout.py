"""An app's page: its summary, tabs, menu and domains, on a desktop and on a phone."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from tests.integration.web.test_team import MARKUP, TeamCase
from tests.support.ood import wait_until

if TYPE_CHECKING:
    from playwright.sync_api import Locator

TABS = {
    "Overview": [""],
    "Deployments": ["/releases", "/plan", "/clones"],
    "Log": ["/log", "/log/2026-01-02T03%3A04%3A05.000Z"],
    "Diagnostics": ["/deaths"],
    "Files": ["/files", "/command"],
    "Resources": ["/workers", "/jobs", "/database", "/storage"],
    "Settings": ["/settings", "/env", "/domains", "/all"],
}
GROUPED = """
async (apps) => (await import("/ui/js/overview.js")).grouped(apps)
  .map(({ name, isNested }) => (isNested ? `-${name}` : name)).join(" ")
"""


class LayoutTests(TeamCase):
    def card(self, title: str) -> Locator:
        return self.page.get_by_role("region", name=title)

    def test_overview_says_whether_it_works_what_runs_and_what_changed(self) -> None:
        self.add_app("blog")
        backup = {"backup": {"state": "late", "good": "2020-01-02T03:04:05Z"}}
        self.page.route("**/blog/backup", lambda route: route.fulfill(json=backup))
        self.show("#/apps/blog")
        self.card("Status").get_by_text("No problems").wait_for()
        self.assertIn("days ago; the next one is overdue", self.fact("Last backup").inner_text())
        self.fact("Follows").wait_for()
        self.commit("new")
        self.git("tag", "v2.0.0")
        self.service.ood("deploy", "blog", "--ref", "v2.0.0")
        self.card("Current version").get_by_text(f"Say new {MARKUP}").wait_for()
        self.assertEqual(self.fact("Pinned to").inner_text(), "v2.0.0")
        commit = self.fact("Commit").locator("code").inner_text()
        self.page.locator(".mark-tag", has_text=commit).first.wait_for()
        self.service.ood("rollback", "blog")
        self.page.locator(".mark-tag", has_text="rollback").first.wait_for()
        self.check_view()
        self.service.ood("stop", "blog")
        self.card("Status").get_by_text("Stopped").wait_for()
        self.card("Recent changes").get_by_text("Stop blog").wait_for()
        self.card("Recent changes").get_by_role("link", name="See more").click()
        self.page.get_by_role("heading", name="History of blog").wait_for()
        self.assertNotIn("shop", self.page.locator(".feed").inner_text())

    def test_every_address_opens_under_one_of_the_tabs(self) -> None:
        for tab, addresses in TABS.items():
            for address in addresses:
                self.show(f"#/apps/shop{address}")
                self.assertEqual(self.page.locator(".tabs [aria-current]").inner_text(), tab)
        self.assertEqual(self.page.locator(".tabs a:visible").all_inner_texts(), list(TABS))

    def test_page_left_while_it_loads_does_not_replace_the_next_one(self) -> None:
        page = self.browser.page()
        self.addCleanup(page.close)
        page.clock.install(time=0)
        page.goto(self.service.json("web")["url"])
        page.locator("main[data-view]").wait_for()
        page.clock.pause_at(3600)
        page.route("**/certificates.js", lambda _: None)  # never answered
        with page.expect_request("**/certificates.js"):
            page.evaluate("location.hash = '#/certificates'")
        self.show("#/about", page)
        page.clock.run_for(1000)
        self.assertNotIn("Loading", page.locator("main").inner_text())

    def test_menu_follows_the_keys_and_closes_on_a_click_elsewhere(self) -> None:
        self.show("#/apps/shop")
        self.button("More actions").press("ArrowUp")
        focused = []
        for key in ("ArrowDown", "r", "End", "ArrowUp", "Home"):
            self.page.keyboard.press(key)
            focused.append(self.page.locator(":focus").inner_text())
        self.assertEqual(focused, ["Restart", "Rename", "Delete", "Stop", "Restart"])
        self.page.keyboard.press("Escape")
        self.page.locator("[aria-expanded=false]:focus").click()
        self.page.get_by_role("menu").wait_for()
        self.page.get_by_role("heading", name="Status").click()
        self.page.get_by_role("menu").wait_for(state="hidden")

    def test_header_leaves_most_of_a_phone_screen_to_the_content(self) -> None:
        self.page.set_viewport_size({"width": 360, "height": 740})
        self.addCleanup(self.page.set_viewport_size, {"width": 1280, "height": 800})
        self.show("#/apps/shop/log")
        self.assertLess(self.page.locator(".tab").first.evaluate("tab => tab.offsetTop"), 740 / 4)
        self.button("Menu").click()
        self.page.get_by_role("link", name="Certificates").click()
        self.page.locator("#nav").wait_for(state="hidden")

    def test_domains_are_added_and_removed_without_losing_those_of_others(self) -> None:
        self.addCleanup(self.api, "/apps/shop", "PATCH", {"domains": None})
        self.show("#/apps/shop/domains")
        self.button("Add domain").click()
        self.submit("Add", domains="not a domain")
        self.dialog().locator(".field .error:visible").wait_for()
        self.api("/apps/shop", "PATCH", {"domains": ["theirs.test"]})
        self.page.locator("[aria-label='Remove theirs.test']").wait_for()
        self.submit("Add", domains="Mine.test")
        self.button("Remove mine.test").wait_for()
        self.check_view()
        self.assertFalse(self.button("Remove shop.localhost").is_visible())
        self.button("Remove theirs.test").click()
        self.submit("Remove")
        self.said("theirs.test removed")
        self.assertEqual(self.api("/apps/shop/config")["domains"], ["mine.test"])

    def test_saved_variable_offers_the_restart_that_applies_it(self) -> None:
        self.show("#/apps/shop/env")
        self.button("Add a variable").click()
        self.page.keyboard.type("SHADE")
        self.page.get_by_label("Value", exact=True).fill("blue, as on {url}")
        self.page.get_by_text("ood replaces {url} in SHADE").wait_for()
        self.button("Save").click()
        self.button("Restart now").click()
        self.said("shop restarted")
        self.assertFalse(self.status()["pendingRestart"])

    def test_rebuild_is_offered_until_the_release_has_the_saved_variable(self) -> None:
        self.api("/apps/shop", "PATCH", {"buildCommand": "echo $COLOUR > colour"})
        self.service.ood("update", "shop")
        self.show("#/apps/shop/env")
        self.button("Add a variable").click()
        self.page.keyboard.type("COLOUR")
        self.page.get_by_label("Value", exact=True).fill("blue")
        self.button("Save").click()
        self.page.get_by_text("COLOUR changed after the release was built").wait_for()
        self.check_view()
        self.button("Restart now").click()
        self.said("shop restarted")
        self.show("#/apps/shop")
        self.button("Rebuild shop").wait_for()
        self.show("#/apps/shop/env")
        self.button("Rebuild now").click()
        wait_until(
            lambda: "pending_rebuild" not in str(self.status()["remarks"]), "it is built", 60
        )
        self.assertEqual(Path(self.status()["cwd"], "colour").read_text(), "blue\n")

    def test_clones_and_previews_are_listed_under_their_app(self) -> None:
        apps = [
            {"name": "a-preview", "previewOf": "staging"},
            {"name": "orphan", "cloneOf": "deleted"},
            {"name": "shop"},
            {"name": "site"},
            {"name": "staging", "cloneOf": "shop"},
            {"name": "x", "cloneOf": "y"},
            {"name": "y", "cloneOf": "x"},
        ]
        listed = self.page.evaluate(GROUPED, apps)
        self.assertEqual(listed, "orphan shop -a-preview -staging site x y")

"""The web page shows and edits plans."""

from __future__ import annotations

from twisted.trial.unittest import SkipTest

from ood.system.packages import installable_packages
from tests.support.plannedapp import OWN_BUILD, OWN_PAGE, write_project
from tests.support.registry import Registry
from tests.support.sources import write_sources
from tests.support.webpage import WebPageCase


class PlanTests(WebPageCase):
    def correct(self) -> None:
        """Replace the build command, whose markup has to stay text, and leave out the secret."""
        self.button("Change build").click()
        self.dialog().get_by_role("textbox").fill(OWN_BUILD)
        self.button("Save").click()
        self.page.get_by_role("cell", name=OWN_BUILD).wait_for()
        self.button("Leave out secret:SESSION_SECRET").click()
        self.button("Leave out", self.dialog()).click()
        self.button("Include secret:SESSION_SECRET").wait_for()

    def assert_corrected(self, app: str) -> None:
        self.assertEqual(self.ask("/", app), OWN_PAGE)
        self.assertNotIn("SESSION_SECRET", self.api(f"/apps/{app}/config")["env"])
        self.page.locator(".job .notes li", has_text=f"build: {OWN_BUILD}").wait_for()

    def test_new_app_follows_the_corrected_plan(self) -> None:
        source = write_project(self.service.directory / "new")
        self.show("#/add")
        self.page.locator("[name=name]").fill("new")
        self.page.locator("[name=source]").fill(source)
        self.button("Show the plan").click()
        self.correct()
        self.assertNotIn("plan_new_app", str(self.api("/actions")))
        self.button("Install and start").click()
        self.page.get_by_role("heading", name="new is online").wait_for()
        self.assert_corrected("new")

    def test_variables_are_filled_in_before_the_build_and_listed_later(self) -> None:
        source = self.service.directory / "club"
        server = """const { MAP_ID, PAGE_SIZE = 20, JWT_SECRET } = process.env
        require('http').createServer((_, out) => out.end(MAP_ID)).listen(process.env.PORT)"""
        example = "# From the <b>maps</b> console\nMAP_ID="
        write_sources(source, {"server.js": server, ".env.example": example})
        self.show("#/add")
        self.page.locator("[name=name]").fill("club")
        self.page.locator("[name=source]").fill(str(source))
        self.button("Install and start").click()
        self.page.get_by_label("Value for MAP_ID").fill("typed")
        self.button("Install and start").click()
        self.page.get_by_role("heading", name="club is online").wait_for()
        self.assertEqual(self.ask("/", "club"), "typed")
        self.show("#/apps/club/env")
        self.page.get_by_role("row", name="<b>maps</b> console set (setting)").wait_for()

    def test_card_installs_a_private_app_and_leads_to_its_link(self) -> None:
        registry = Registry()
        self.addCleanup(registry.close)
        server = (
            "require('http').createServer((_, answer) => answer.end()).listen(process.env.PORT)"
        )
        package = {"name": "tiddlywiki", "version": "5.0.0", "bin": "tiddlywiki.js"}
        registry.publish(package, {"tiddlywiki.js": server})
        config = {"node": "*", "env": {"npm_config_registry": registry.url}}
        self.page.route(
            "**/apps/wiki/init*",
            lambda route: route.continue_(
                post_data=route.request.post_data_json | {"config": config}
            ),
        )
        self.show("#/add")
        self.page.get_by_role("button", name="TiddlyWiki").click()
        self.page.locator(":focus").fill("wiki")  # replaces an earlier draft
        self.button("Install and start").click()
        self.page.get_by_role("link", name="Open the private link").wait_for()

    def test_next_deployment_follows_the_corrected_plan(self) -> None:
        self.service.ood("init", "blog", write_project(self.service.directory / "blog"))
        self.service.ood("start", "blog")
        self.show("#/apps/blog/plan")
        self.correct()
        self.assertEqual(self.ask("/", "blog"), "detected")
        self.button("Deploy now").click()
        self.said("deployment succeeded")
        self.page.get_by_role("heading", name="Current release").wait_for()
        self.assert_corrected("blog")

    def test_aptfile_of_a_new_app_is_applied_with_a_button(self) -> None:
        if not installable_packages(["sl"]):
            raise SkipTest("apt has no package sl to install")
        source = write_project(self.service.directory / "trains")
        (self.service.directory / "trains/Aptfile").write_text("sl\n")
        self.show("#/add")
        self.page.locator("[name=name]").fill("trains")
        self.page.locator("[name=source]").fill(source)
        self.button("Show the plan").click()
        self.button("Change the system packages").click()
        self.button("Save", self.dialog()).click()
        self.page.get_by_role("cell", name="systemPackages sl").wait_for()

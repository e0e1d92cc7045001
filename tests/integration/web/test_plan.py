"""The web page shows and edits plans."""

from __future__ import annotations

from twisted.trial.unittest import SkipTest

from ood.system.packages import installable_packages
from tests.support.plannedapp import OWN_BUILD, OWN_PAGE, write_project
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
        self.button("Set systemPackages").click()
        self.button("Save", self.dialog()).click()
        self.page.get_by_role("cell", name="systemPackages sl").wait_for()

"""A page that stays open through outages, other users' changes and navigation."""

from __future__ import annotations

import os
import signal
from typing import TYPE_CHECKING

from tests.support.webpage import WebPageCase, write_app

if TYPE_CHECKING:
    from playwright.sync_api import Route

TRY_AGAIN = """
[...document.querySelectorAll("button")].find((one) => one.textContent === "Try again")?.click()
"""

ENDLESS = "node -e \"console.log('building it'); setTimeout(() => {}, 60000)\""


class Lasting(WebPageCase):
    """The page becomes correct again, and never silently loses the user's work."""

    def test_view_that_cannot_load_says_why_and_offers_a_retry(self) -> None:
        """A view that can't load says why and offers a retry, which then works."""
        page = self.browser.page()
        self.addCleanup(page.context.close)
        page.goto(self.service.json("web")["url"])
        page.get_by_role("link", name="shop", exact=True).first.wait_for()
        for view, then in (
            ("#/apps/shop/all", page.get_by_label("killTimeout", exact=True)),
            ("#/about", page.get_by_text("Twisted")),
        ):
            page.context.set_offline(True)
            self.show(view, page)
            error = page.locator(".empty", has_text="ood isn't responding")
            error.get_by_text("Is it running?").wait_for()
            page.get_by_role("button", name="Try again").wait_for()
            page.context.set_offline(False)
            page.evaluate(TRY_AGAIN)  # the page may already have retried
            then.wait_for()
        # A slow view leaves no buttons of the previous view to press.
        self.show("#/", page)
        page.get_by_role("button", name="Stop shop").wait_for()
        held: list[Route] = []
        page.route("**/js/certificates.js", held.append)
        page.get_by_role("link", name="Certificates").click()
        page.get_by_text("Loading …").wait_for()
        self.assertEqual(page.get_by_role("button", name="Stop shop").count(), 0)
        for one in held:
            one.continue_()
        page.get_by_role("heading", name="Certificates").wait_for()
        # The empty state appears only after ood has answered.
        for tab, path, nothing in (
            ("releases", "**/apps/shop/releases", "No deployments yet"),
            ("deaths", "**/apps/shop/deaths", "No worker has crashed"),
        ):
            with page.expect_request(path):
                held = []
                page.route(path, held.append)
                page.evaluate("tab => { location.hash = `#/apps/shop/${tab}`; }", tab)
            self.assertFalse(page.get_by_text(nothing).is_visible())
            for one in held:
                one.continue_()

    def test_invalid_url_leads_to_the_app_list(self) -> None:
        """An invalid URL leads to the app list, and a dialog closes with its view."""
        self.show("#/apps/shop")
        self.choose("Stop")
        self.dialog().wait_for()
        self.page.evaluate("location.hash = '#/apps/%zz'")
        self.page.get_by_role("heading", name="Apps", exact=True).wait_for()
        self.assertEqual(self.dialog().count(), 0)

    def test_conflicting_change_is_flagged_and_the_edit_is_kept(self) -> None:
        """Others' changes appear; a conflict with an edit is flagged and the edit is kept."""
        self.show("#/apps/shop")
        self.show("#/apps/shop/all")
        mine = self.page.get_by_label("killTimeout", exact=True)
        mine.fill("12s")
        changes = ("--set", "killTimeout", "50s", "--set", "maxRestarts", "7")
        self.service.ood("config", "--app", "shop", *changes)
        self.page.locator(".setting .error", has_text="elsewhere to 50s").wait_for()
        other = self.page.get_by_label("maxRestarts", exact=True)
        self.assertEqual((mine.input_value(), other.input_value()), ("12s", "7"))
        self.button("Save").click()
        self.page.get_by_text("Not saved: a setting was changed elsewhere").wait_for()
        self.assertEqual(self.api("/apps/shop/config")["killTimeout"], 50_000)
        self.button("Keep mine").click()
        self.button("Save").click()
        self.said("Saved")
        config = self.api("/apps/shop/config")
        self.assertEqual((config["killTimeout"], config["maxRestarts"]), (12_000, 7))
        self.assertEqual(self.page.locator(".setting .error:visible").count(), 0)
        self.service.ood(
            "config", "--app", "shop", "--unset", "killTimeout", "--unset", "maxRestarts"
        )

    def test_object_changed_elsewhere(self) -> None:
        """A conflict names the entry, and not its value, which may be a secret."""
        self.show("#/apps/shop")
        self.show("#/apps/shop/all")
        self.page.get_by_label("env", exact=True).fill('{"A": "mine"}')
        self.service.ood("config", "--app", "shop", "--set", "env.A", "theirs")
        self.addCleanup(self.service.ood, "config", "--app", "shop", "--unset", "env.A")
        fault = self.page.locator(".setting .error:visible").inner_text()
        self.button("Discard").click()
        self.assertEqual(fault, "A was changed elsewhere")

    def test_fault_without_field(self) -> None:
        """An error for which the form has no field names its key exactly once."""
        script = "async (faults) => (await import('/ui/js/ui.js')).showFaults([], faults)"
        left = self.page.evaluate(script, [{"key": "cwd", "problem": "is missing"}])
        self.assertEqual(left, ["cwd: is missing"])

    def test_unsaved_edits_survive_a_new_view_and_login(self) -> None:
        """Unsaved edits survive a change of view and a new login."""
        page = self.browser.page()
        self.addCleanup(page.context.close)
        page.goto(self.service.json("web")["url"])
        page.get_by_role("link", name="shop", exact=True).first.wait_for()
        self.show("#/apps/shop/all", page)
        edited = page.get_by_label("killTimeout", exact=True)
        edited.fill("12s")
        self.show("#/apps/shop/log", page)
        page.locator(".log .l").first.wait_for()  # so that the click is refused first
        page.context.clear_cookies()
        self.choose("Restart", page)
        page.get_by_text("Your session has ended").wait_for()
        page.get_by_label("Token").fill(self.token)
        page.get_by_role("button", name="Log in").click()
        self.show("#/apps/shop/all", page)
        page.get_by_text("1 unsaved change").wait_for()
        self.assertEqual(edited.input_value(), "12s")
        page.get_by_role("button", name="Discard").click()
        self.show("#/apps/shop/log", page)
        self.show("#/apps/shop/all", page)
        edited.wait_for()
        self.assertNotEqual(edited.input_value(), "12s")

    def test_silent_connection_is_noticed_and_recovered(self) -> None:
        """The page notices a connection that is open but silent, and recovers afterwards."""
        self.show("#/apps/shop/log")
        lines = self.page.locator(".log .l")
        lines.first.wait_for()
        os.kill(self.service.pid, signal.SIGSTOP)
        try:
            self.page.get_by_text(
                "Lost the connection to ood: this is the last known state"
            ).wait_for()
        finally:
            os.kill(self.service.pid, signal.SIGCONT)
        self.page.locator("#link.open").wait_for()
        self.page.locator("#away").wait_for(state="hidden")
        self.ask("/after-the-silence")
        lines.filter(has_text="/after-the-silence").first.wait_for()

    def test_paused_log_keeps_its_lines_across_a_reconnection(self) -> None:
        self.show("#/apps/shop/log")
        lines = self.page.locator(".log .l")
        self.ask("/the-clue")
        lines.filter(has_text="/the-clue").first.wait_for()
        self.button("Pause").click()
        before = lines.all_inner_texts()
        self.page.evaluate(
            "import('/ui/js/live.js').then(({ connect, live, link }) => {"
            " link.state = 'away'; live.dispatchEvent(new Event('link')); connect(); })"
        )
        self.page.locator("#link.open").wait_for()
        self.assertEqual(lines.all_inner_texts(), before)
        self.ask("/later")
        self.button("Resume").click()
        lines.filter(has_text="/later").first.wait_for()

    def test_build_goes_on(self) -> None:
        """A build outlives the page that started it; another page can watch and cancel it."""
        source = write_app(self.service.directory / "long", "long", {"preinstall": ENDLESS})
        page = self.browser.page()
        self.addCleanup(page.context.close)
        page.goto(self.service.json("web")["url"])
        self.show("#/add", page)
        page.get_by_label("Name").fill("long")
        page.get_by_label("Source").fill(str(source))
        page.get_by_role("button", name="Install and start").click()
        page.locator(".output", has_text="building it").wait_for()
        page.goto("about:blank")
        self.show("#/")
        row = self.page.locator(".installations tbody tr", has_text="long")
        row.get_by_text("building", exact=True).wait_for()
        row.get_by_role("link", name="long").click()
        self.page.locator(".output", has_text="building it").wait_for()
        self.button("Cancel").click()
        self.page.get_by_text("There is no app with this name").wait_for()
        (build,) = self.api("/apps/long/builds")["builds"]
        self.assertEqual(build["state"], "cancelled")

    def test_stop_during_a_deployment_is_reported(self) -> None:
        """If ood stops during a deployment, the job and the login form both say so."""
        source = write_app(
            self.service.directory / "endless",
            "endless",
            {"build": ENDLESS},
        )
        self.show("#/apps/shop/releases")
        self.deploy(source, build=True)
        self.page.locator(".output", has_text="building it").wait_for()
        self.service.stop()
        self.page.locator(".job .error", has_text="ood isn't responding").wait_for()
        self.button("Log out").click()
        self.page.get_by_text("You are logged out").wait_for()
        self.assertIsNone(self.page.evaluate("localStorage.getItem('ood-key')"))
        self.page.get_by_label("Token").fill(self.token)
        self.button("Log in").click()
        self.page.locator("#login .error", has_text="ood isn't responding").wait_for()
        self.service.start()
        self.button("Log in").click()
        self.page.get_by_role("heading", name="shop", exact=True).wait_for()

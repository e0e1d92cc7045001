"""Access to the web page: login, keyboard use, small screens and screen readers."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from tests.support.webpage import VIEWS, WebPageCase

if TYPE_CHECKING:
    from playwright.sync_api import Page

LONG_NAME = "a-very-long-application-name-that-somebody-chose.customer-portal.example.com"
TABLES_FIT = """
[...document.querySelectorAll(".card.flush")].every((one) => one.scrollWidth <= one.clientWidth)
"""
NO_WIDER = "document.documentElement.scrollWidth <= document.documentElement.clientWidth"


class LogIn(WebPageCase):
    """Logging in and out."""

    def guest(self) -> Page:
        page = self.browser.page()
        self.addCleanup(page.context.close)
        return page

    def log_in(self, page: Page) -> None:
        page.get_by_label("Token").fill(self.token)
        page.get_by_role("button", name="Log in").click()
        page.get_by_role("navigation", name="Pages", exact=True).wait_for()

    def test_login_link_works_once(self) -> None:
        """A login link works once, and leaves no key in the address bar."""
        url = self.service.json("web")["url"]
        page = self.guest()
        page.goto(url)
        page.get_by_role("link", name="shop", exact=True).first.wait_for()
        self.assertNotIn("key", page.url)
        again = self.guest()
        again.goto(url)
        again.get_by_text("This link has expired or was already used").wait_for()

    def test_only_the_right_token_logs_in(self) -> None:
        """Only the right token logs in, and logging out ends the session."""
        page = self.guest()
        page.goto(self.base + "#/apps/shop/workers")
        page.get_by_label("Token").fill("wrong")
        page.get_by_role("button", name="Log in").click()
        page.get_by_text("Wrong token").wait_for()
        self.log_in(page)
        page.get_by_role("cell", name="online").wait_for()
        page.get_by_role("button", name="Log out").click()
        page.get_by_text("You are logged out").wait_for()
        page.reload()
        page.get_by_label("Token").wait_for()
        self.assertEqual(self.browser.refused(page), [])

    def test_named_user_logs_in_with_a_password(self) -> None:
        """A named user can log in with a password, and a read-only user sees no buttons."""
        self.show("#/users")
        self.button("Add user").click()
        self.dialog().get_by_label("Name").fill("bob")
        self.dialog().get_by_label("Password").fill("horse")
        self.dialog().get_by_label("Read-only").check()
        self.button("Add", self.dialog()).click()
        self.dialog().get_by_text("is too short").wait_for()
        self.dialog().get_by_label("Password").fill("correct horse")
        self.button("Add", self.dialog()).click()
        self.said("bob can log in")
        page = self.guest()
        page.goto(self.base + "#/apps/shop")
        page.get_by_label("Name").fill("bob")
        page.get_by_label("Password").fill("wrong horse")
        page.get_by_role("button", name="Log in").click()
        page.get_by_text("Wrong name or password").wait_for()
        page.get_by_label("Password").fill("correct horse")
        page.get_by_role("button", name="Log in").click()
        page.get_by_role("heading", name="shop").wait_for()
        page.get_by_text("bob", exact=True).wait_for()
        buttons = page.locator("main").get_by_role("button")
        self.assertEqual([one for one in buttons.all() if one.is_visible()], [])
        page.goto(self.base + "#/add")
        page.get_by_role("heading", name="Apps", exact=True).wait_for()
        self.button("Remove bob").click()
        self.button("Remove", self.dialog()).click()
        page.get_by_text("Your session has ended").wait_for()

    def test_new_login_returns_to_the_same_view(self) -> None:
        """After the session ends, logging in again returns to the same view."""
        page = self.guest()
        page.goto(self.base + "#/apps/shop/workers")
        self.log_in(page)
        page.get_by_role("cell", name="online").wait_for()
        page.context.clear_cookies()
        self.choose("Restart", page)
        page.get_by_text("Your session has ended").wait_for()
        self.log_in(page)
        page.get_by_role("cell", name="online").wait_for()
        self.assertTrue(page.url.endswith("#/apps/shop/workers"), page.url)
        # Input for a new app is preserved.
        self.show("#/add", page)
        page.get_by_label("Name").fill("typed")
        page.context.clear_cookies()
        page.get_by_role("button", name="Install and start").click()
        page.get_by_text("Your session has ended").wait_for()
        self.log_in(page)
        page.get_by_role("heading", name="Add an app").wait_for()
        self.assertEqual(page.get_by_label("Name").input_value(), "typed")

    def test_logging_in_or_out_applies_to_all_tabs(self) -> None:
        first = self.guest()
        first.goto(self.base)
        self.log_in(first)
        second = first.context.new_page()
        second.goto(self.base + "#/events")
        second.get_by_role("heading", name="History", exact=True).wait_for()
        first.get_by_role("button", name="Log out").click()
        second.get_by_label("Token").wait_for()
        self.log_in(first)
        second.get_by_role("heading", name="History", exact=True).wait_for()

    def test_lost_connection_is_reported_and_updates_resume(self) -> None:
        """The page reports a lost connection; after a new login, live updates resume."""
        self.show("#/apps/shop")
        self.page.get_by_role("heading", name="shop", exact=True).wait_for()
        self.service.stop()
        self.page.get_by_text("Lost the connection to ood: this is the last known state").wait_for()
        self.service.start()
        self.page.get_by_text("Your session has ended").wait_for()
        self.page.get_by_label("Token").fill(self.token)
        self.page.get_by_role("button", name="Log in").click()
        self.page.get_by_role("heading", name="shop", exact=True).wait_for()
        self.assertFalse(self.page.locator("#away").is_visible())
        self.show("#/apps/shop/deaths")
        with suppress(OSError):
            self.ask("/die")
        self.page.locator(".death", has_text="kaboom").first.wait_for()


class Access(WebPageCase):
    """Tablets, the keyboard and themes."""

    def test_no_table_overflows_on_a_tablet(self) -> None:
        """At 768 pixels no table overflows its container, even with a long app name."""
        self.service.ood("init", LONG_NAME, "--cwd", str(self.shop), "--script", "server.js")
        self.addCleanup(self.service.ood, "delete", LONG_NAME)
        self.page.set_viewport_size({"width": 768, "height": 1024})
        self.addCleanup(self.page.set_viewport_size, {"width": 1280, "height": 800})
        wide = []
        for view in (*VIEWS, f"#/apps/{LONG_NAME}"):
            self.show(view)
            if not self.page.evaluate(NO_WIDER) or not self.page.evaluate(TABLES_FIT):
                wide.append(view)
        self.assertEqual(wide, [])

    def test_app_can_be_stopped_and_started_by_keyboard(self) -> None:
        """An app can be stopped and started with the keyboard alone."""
        keyboard = self.page.keyboard
        self.page.goto(self.base + "#/about")
        self.page.reload()
        self.page.get_by_text("Twisted").wait_for()
        keyboard.press("Tab")
        self.assertEqual(self.focused(), "Skip to the content")
        self.tab_to("Apps")
        keyboard.press("Enter")
        self.page.locator("main[data-view='#/'] h1:focus").wait_for()
        self.tab_to("shop")
        keyboard.press("Enter")
        self.page.locator("h1:focus", has_text="shop").wait_for()
        self.tab_to("Deploy")
        for key in ("Tab", "ArrowUp", "ArrowUp", "Enter"):
            keyboard.press(key)
        self.dialog().wait_for()
        keyboard.press("Escape")
        self.dialog().wait_for(state="detached")
        for key in ("ArrowUp", "ArrowUp", "Enter"):  # the focus is back on the menu's button
            keyboard.press(key)
        self.tab_to("Stop")
        keyboard.press("Enter")
        self.said("shop stopped")
        keyboard.press("Shift+Tab")
        self.page.locator("button:focus", has_text="Start").wait_for()
        keyboard.press("Enter")
        self.said("shop started")

    def test_keyboard_goes_on(self) -> None:
        """When a button or its row disappears, the focus stays nearby."""
        self.show("#/apps/shop/all")
        for value, name in (("12s", "Discard"), ("13s", "Save"), ("30s", "Save")):
            self.page.get_by_label("killTimeout", exact=True).fill(value)
            self.button(name).press("Enter")
            self.page.locator(".setting:focus", has_text="killTimeout").wait_for()
        for name in ("ann", "bob"):
            self.api(f"/users/{name}", "PUT", {"password": "correct horse", "apps": None})
        self.show("#/users")
        for left in (1, 0):
            self.button(f"Remove {'ann' if left else 'bob'}").press("Enter")
            self.button("Remove", self.dialog()).press("Enter")
            self.page.locator("tbody tr").nth(left).wait_for(state="detached")
            self.page.locator("tbody:focus" if left else ".view:focus").wait_for()

    def focused(self) -> str:
        said: str = self.page.evaluate("document.activeElement.textContent.trim()")
        return said

    def tab_to(self, text: str) -> None:
        for _ in range(40):
            self.page.keyboard.press("Tab")
            if self.focused() == text:
                return
        self.fail(f"no tab stop {text}")

    def test_theme_follows_the_system_until_another_is_chosen(self) -> None:
        """The theme follows the system until another is chosen, and the choice persists."""
        button = self.page.get_by_role("button", name="Theme")
        for word in ("light", "dark"):
            button.click()
            self.page.get_by_role("button", name=f"Theme: {word}").wait_for()
            scheme = "getComputedStyle(document.documentElement).colorScheme"
            self.assertEqual(self.page.evaluate(scheme), word)
        self.page.reload()
        self.page.get_by_role("button", name="Theme: dark").wait_for()
        button.click()
        self.page.get_by_role("button", name="Theme: system").wait_for()

"""The web page's view of notifications, in a browser."""

from __future__ import annotations

from tests.integration.alerts.test_notify import Chat
from tests.support.mailserver import ADDRESS, MailServer
from tests.support.webpage import WebPageCase


class NotificationsTests(WebPageCase):
    def test_address_is_added_once_its_test_has_worked(self) -> None:
        server = MailServer()
        self.addCleanup(server.close)
        server.refusals = ["554 no relaying"]
        self.api("/settings", "PATCH", {"notify": []})
        self.show("#/notifications")
        self.button("Add channel").click()
        self.dialog().get_by_label("Address").fill("ann")
        self.button("Test and add").click()
        self.dialog().get_by_text("is not an email address").wait_for()
        self.dialog().get_by_label("Address").fill(ADDRESS)
        self.dialog().get_by_label("Mail server").fill(f"127.0.0.1:{server.port}")
        sender = self.dialog().get_by_label("Sender")
        sender.fill("nobody")
        self.button("Test and add").click()
        self.dialog().locator("[name=sender][aria-invalid]").wait_for()
        sender.fill("")
        self.button("Test and add").click()
        self.dialog().get_by_text("554 no relaying").wait_for()
        self.button("Test and add").click()
        self.said("check your inbox")
        self.page.get_by_role("cell", name=f"{ADDRESS} (through").wait_for()
        self.assertEqual(len(server.matching("is a test")), 1)

    def test_results_and_removal_apply_to_their_own_row(self) -> None:
        chat = Chat()
        self.addCleanup(chat.close)
        hooks = [{"webhook": chat.url, "apps": [app]} for app in ("shop", "shop", "blog")]
        self.api("/settings", "PATCH", {"notify": [*hooks, {"command": ["/bin/false"]}]})
        self.show("#/notifications")
        self.button("Send a test message").click()
        rows = self.page.get_by_role("row")
        rows.filter(has_text="/bin/false").get_by_text("status 1").wait_for()
        rows.filter(has_text="blog").get_by_text("test sent").wait_for()
        rows.filter(has_text="shop").get_by_role("button").click()
        self.button("Remove", self.dialog()).click()
        self.said("Removed")
        left = [target.get("apps") for target in self.api("/settings")["notify"]]
        self.assertEqual(left, [["blog"], None])

"""The web interface's forms for apps' mail, and the guide of a well-known app, in a browser."""

from __future__ import annotations

from tests.support.mailserver import ADDRESS, MailServer
from tests.support.ood import wait_until
from tests.support.webpage import WebPageCase

OPEN_GUIDE = """async () => {
  const { guideTab } = await import("/ui/js/tab-guide.js");
  const { apps } = await import("/ui/js/live.js");
  apps.get("shop").recipe = "ghost";
  await guideTab(document.querySelector("main"), "shop");
}"""


class MailTests(WebPageCase):
    def test_app_gets_the_server_of_the_alerts_with_a_sender_of_its_own(self) -> None:
        server = MailServer(login=("ann", "secret"))
        self.addCleanup(server.close)
        self.api("/settings", "PATCH", {"notify": [server.target()]})
        self.api("/apps/shop", "PATCH", {"env.SMTP_URL": "{smtp.url}"})
        self.show("#/mail")
        self.button("Enable mail for shop").click()
        self.assertTrue(self.dialog().get_by_label("Use that of the alerts").is_checked())
        self.dialog().get_by_label("Use that of the alerts").uncheck()
        self.assertTrue(self.button("Test and save").is_disabled())
        self.dialog().get_by_label("Use that of the alerts").check()
        self.button("Test and save").click()
        self.page.get_by_role("heading", name="Let shop send mail?").wait_for()
        self.dialog().get_by_label("Sender", exact=True).fill("shop")
        self.button("Test and enable").click()
        self.dialog().locator("[name=sender][aria-invalid]").wait_for()
        self.dialog().get_by_label("Sender", exact=True).fill("shop@example.org")
        self.button("Test and enable").click()
        self.page.get_by_role("cell", name="as ann, from shop@example.org").wait_for()
        senders = [mail.sender for mail in server.matching("test of the mail server")]
        self.assertEqual(senders, [ADDRESS, "shop@example.org"])
        wait_until(lambda: not self.status()["pendingRestart"], "the app has restarted")
        self.button("Disable mail for shop").click()
        self.button("Disable mail", self.dialog()).click()
        self.button("Enable mail for shop").wait_for()
        self.assertFalse(self.api("/apps/shop/config")["mail"])

    def test_guide_has_commands_with_the_apps_name(self) -> None:
        self.page.evaluate(OPEN_GUIDE)
        self.page.get_by_role("heading", name="Bring an existing installation").wait_for()
        self.page.locator("pre", has_text="ood database load shop ghost.sql").wait_for()

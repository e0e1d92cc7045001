"""What the web interface puts first: the apps, and HTTPS before a link that carries a key."""

from __future__ import annotations

from tests.support.webpage import WebPageCase

WITH_NOTICES = """async () => {
  const { advice, apps, problems, redraw } = await import("/ui/js/live.js");
  const finding = (id, kind, cause) => ({
    id, kind, cause, subject: "/", apps: ["shop"], evidence: [], remedies: [], since: "2026-01-02",
  });
  problems.push(finding("1", "disk", "The disk will be full in 3 days"));
  advice.push(...[2, 3, 4].map((id) => finding(`${id}`, "other", `Advice number ${id}`)));
  advice.push(finding("5", "newer_version", "version 9.9.9 is available"));
  apps.get("shop").update = { newer: "9.9.9" };
  redraw();
}"""
SHOW_NOTICE = """async (certificate) => {
  if (!window.notice) {
    window.notice = (await import("/ui/js/privacy.js")).privateNotice();
    document.querySelector("main").append(notice.node);
  }
  notice.draw({ private: true, name: "shop", state: "online", urls: [], certificate });
}"""
LINK = {"link": "https://shop.example/_ood/enter?key=1", "note": "", "password": "ADMIN_PASSWORD"}


class FirstScreenTests(WebPageCase):
    def setUp(self) -> None:
        super().setUp()
        self.addCleanup(self.page.reload)

    def test_apps_stay_on_the_first_screen_and_online_whatever_the_notices(self) -> None:
        self.show("#/")
        self.page.evaluate(WITH_NOTICES)
        row = self.page.get_by_role("row").filter(has_text="9.9.9 is available")
        row.get_by_text("online", exact=True).wait_for()
        self.page.get_by_text("1 app, 1 online").wait_for()
        problem = self.page.get_by_text("The disk will be full")
        self.assertLess(row.bounding_box()["y"], min(problem.bounding_box()["y"], 400))
        advice = self.page.get_by_role("region", name="Good to know")
        self.assertRegex(advice.inner_text(), r"\AGood to know: \d pieces of advice\s*\Z")
        advice.get_by_text("Good to know").click()
        self.assertIn("Advice number 4", advice.inner_text())
        self.assertNotIn("9.9.9", advice.inner_text())

    def test_private_link_waits_for_https_and_its_password_has_a_button(self) -> None:
        self.page.route("**/terms", lambda route: route.fulfill(json={"url": "https://ca.example"}))
        self.page.route("**/shop/link", lambda route: route.fulfill(json=LINK))
        self.api("/apps/shop", "PATCH", {"env.ADMIN_PASSWORD": "generated"})
        self.show("#/about")
        link = self.page.get_by_role("link", name="Open the private link")
        self.page.evaluate(SHOW_NOTICE, {"state": "terms", "needsTerms": True})
        self.button("Set up HTTPS").click()
        self.dialog().get_by_role("link", name="Read the terms").wait_for()
        self.button("Accept Let's Encrypt's terms").click()
        self.said("Accepted")
        self.assertTrue(self.api("/settings")["acmeAgreeTos"])
        self.page.evaluate(SHOW_NOTICE, {"state": "failed", "trouble": ["it has no DNS record"]})
        self.page.get_by_text("it has no DNS record").wait_for()
        self.assertEqual(link.count(), 0)
        self.page.evaluate(SHOW_NOTICE, {"state": "valid"})
        link.wait_for()
        self.button("Show the password").click()
        self.assertEqual(self.dialog().get_by_label("Password").input_value(), "generated")

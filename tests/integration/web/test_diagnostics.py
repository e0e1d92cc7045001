"""Diagnoses, profiles and reports in a browser, as limited users on the public domain."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from tests.integration.security.test_public_domain import PublicBrowserCase
from tests.integration.web.access import NO_WIDER
from tests.integration.web.test_team import MARKUP, NEEDS_ROOT
from tests.support.browser import inaccessible
from tests.support.http import Client
from tests.support.ood import wait_until
from tests.support.webpage import write_app

if TYPE_CHECKING:
    from playwright.sync_api import Page

TROUBLED = """\
function spin() { for (const end = Date.now() + 10; Date.now() < end; ); }
setInterval({ 'MARKUP'() { spin(); } }['MARKUP'], 100);
require('http').createServer((request, response) => {
  try {
    if (request.url !== '/') throw new TypeError('no cart </script>MARKUP');
  } catch (error) {
    console.error(error);
    response.statusCode = 500;
  }
  response.end();
}).listen(process.env.PORT);
""".replace("MARKUP", MARKUP)
"""The markup names the loop's caller, which V8 may credit with the time of an optimized loop."""
FAILS = "GET /shop/:id fails"
"""The route contains the name of another app, which isn't to be masked."""


class DiagnosticsTests(PublicBrowserCase):
    if NEEDS_ROOT:
        skip = NEEDS_ROOT

    def deploy_troubled_app(self) -> None:
        source = write_app(self.service.directory / "blog", "first")
        (source / "server.js").write_text(TROUBLED)
        self.service.ood("init", "blog", str(source))
        self.addCleanup(self.service.run, "delete", "blog", "--purge")
        self.service.ood("start", "blog")
        (source / "new.txt").touch()
        self.service.ood("update", "blog")

        def is_explained() -> bool:
            with Client(self.service.http_port, "blog.localhost") as client:
                for path in ("/", "/shop/1?coupon=sesame", "/shop/2", "/shop/3"):
                    client.ask(path)
            return any(one["evidence"] for one in self.service.json("why", "blog")["diagnoses"])

        wait_until(is_explained, "a diagnosis")

    def open_tab(self, name: str, *options: str) -> Page:
        page = self.invited("--app", "blog", *options, name=name)
        page.on("response", lambda got: self.faults.append(got.url) if got.status >= 400 else None)
        page.on("pageerror", lambda error: self.faults.append(str(error)))
        page.goto(f"{self.url}/ui/#/apps/blog/releases")
        page.locator(".deployments [aria-expanded]").first.click()
        page.locator("dt:text-is('Verdict') + dd .badge").wait_for()
        page.get_by_role("link", name="Overview").click()
        page.locator(".diagnoses", has_text=FAILS).wait_for()
        page.locator(".chart .mark").first.wait_for(state="attached")
        page.get_by_role("link", name="See details").click()
        return page

    def check_contents(self, page: Page) -> None:
        page.locator(".diagnoses", has_text=FAILS).get_by_text("server.js:5").wait_for()
        page.get_by_role("table", name="Errors").get_by_text("no cart").wait_for()
        page.get_by_role("table", name="Routes").get_by_text("GET /shop/:id").wait_for()
        page.locator(".d3-flame-graph-label", has_text=MARKUP).first.wait_for()
        self.assertEqual(page.locator("main img").count(), 0)
        self.assertEqual(page.evaluate("window.refused"), [])
        self.assertEqual(inaccessible(page), [])
        page.set_viewport_size({"width": 360, "height": 800})
        self.assertTrue(page.evaluate(NO_WIDER))

    def check_report(self, page: Page, file: Path) -> None:
        self.assertNotRegex(file.read_text("utf-8"), r"sesame|127\.0\.0\.1")
        page.goto(file.as_uri())
        self.check_contents(page)
        self.assertEqual(page.locator(".chart").first.locator("title").count(), 2)
        self.assertEqual(page.get_by_text("Not included").count(), 0)

    def test_developer_viewer_and_reports_show_the_same_causes_as_text(self) -> None:
        self.faults: list[str] = []
        self.deploy_troubled_app()
        developer = self.open_tab("ann")
        developer.get_by_role("button", name="Record a CPU profile").click()
        viewer = self.open_tab("bob", "--read-only")
        self.check_contents(developer)
        viewer.reload()
        self.check_contents(viewer)
        self.assertEqual(viewer.get_by_role("button", name="Record").count(), 0)

        file = self.service.directory / "report.html"
        with viewer.expect_download() as download:  # a problem's remedy may have that button too
            viewer.get_by_role("button", name="Download report").first.click()
        download.value.save_as(file)
        self.check_report(viewer, file)
        self.service.ood("report", "blog", "-o", str(file))
        self.check_report(developer, file)
        self.assertEqual(self.faults, [])

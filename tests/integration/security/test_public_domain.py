"""The web interface and the API on their public domain, through the real proxy."""

from __future__ import annotations

import base64
import os
import shutil
import stat
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

from twisted.trial.unittest import SynchronousTestCase

from ood.api.authentication import BODY_BYTES_MAX
from ood.common.clock import wall_time
from ood.common.paths import PUBLIC_API_SOCKET
from tests.support.apps import nodes
from tests.support.authenticator import one_time_code
from tests.support.browser import Browser, inaccessible
from tests.support.ood import COMMAND_SECONDS, RunningOod, wait_until
from tests.support.webpage import write_app

if TYPE_CHECKING:
    from playwright.sync_api import Page

DOMAIN = "ood.team.test"
PASSWORD = "correct horse"
LOGINS_TRIED_MAX = 100


class PublicCase(SynchronousTestCase):
    if not (nodes() and shutil.which("curl")):
        skip = "needs node and curl"

    domain = DOMAIN

    def setUp(self) -> None:
        self.service = service = RunningOod(next(iter(nodes().values())))
        service.start()
        self.addCleanup(service.close)
        service.ood("config", "-s", "webDomain", self.domain, "-s", "edges", "1")
        wildcard = self.domain.replace("ood", "*")
        service.add("shop", write_app(service.directory / "shop", "first"))
        service.ood("config", "-a", "shop", "-s", "domains", wildcard)
        self.url = f"https://{self.domain}:{service.https_port}"

    def curl(self, *arguments: str, body: bytes | None = None) -> tuple[int, str]:
        """Return the last status, and all bodies."""
        command = ["curl", "-sk", "--noproxy", "*", "--connect-to", "::127.0.0.1:"]
        command += ["-w", "%{http_code}", *([] if body is None else ["--data-binary", "@-"])]
        output = subprocess.run(
            [*command, *arguments],
            input=body,
            capture_output=True,
            check=False,
            timeout=COMMAND_SECONDS,
        ).stdout.decode()
        return int(output[-3:]), output[:-3]


class ProxyTests(PublicCase):
    def test_domain_is_reserved_and_served_until_it_is_unset(self) -> None:
        service, page = self.service, f"{self.url}/ui/"
        self.assertIn("data-public", self.curl(page)[1])
        self.assertEqual(
            stat.S_IMODE((service.home / PUBLIC_API_SOCKET).parent.stat().st_mode), 0o700
        )
        self.assertEqual(self.curl(page, body=bytes(BODY_BYTES_MAX + 1))[0], 413)
        self.assertIn(
            "web interface", service.run("config", "-a", "shop", "-s", "domains", DOMAIN).stderr
        )
        plain = f"http://127.0.0.1:{service.http_port}/"
        service.ood("config", "-a", "shop", "-s", "default", "true")
        self.assertEqual(self.curl(plain), (200, "first"))
        reused = self.curl(
            plain, "--next", "--noproxy", "*", "-w", "%{http_code}", "-H", f"Host: {DOMAIN}", plain
        )
        self.assertEqual(reused[0], 308)

        service.stop()
        service.start()
        self.assertIn("data-public", self.curl(page)[1])
        service.ood("config", "--unset", "webDomain")
        wait_until(lambda: "data-public" not in self.curl(page)[1], "the domain is gone")
        self.assertIn("webDomain", service.run("user", "invite", "ann").stderr)

    def test_each_client_behind_a_trusted_proxy_has_its_own_limits(self) -> None:
        def status(client: str, url: str = f"http://{DOMAIN}:{self.service.http_port}") -> int:
            headers = ("-H", f"X-Forwarded-For: {client}", "-H", "X-Forwarded-Proto: https")
            return self.curl(*headers, f"{url}/ui/login/invitation", body=b"")[0]

        self.service.ood("config", "-s", "webAllow", "192.0.2.0/24")
        wait_until(lambda: status("192.0.2.1", self.url) == 403, "the header is ignored")
        self.service.ood("config", "-s", "trustedProxies", "127.0.0.1")
        wait_until(lambda: status("192.0.2.1") == 404, "the proxy is trusted")
        self.assertEqual(status("198.51.100.1"), 403)
        self.assertIn(429, (status("192.0.2.1") for _ in range(LOGINS_TRIED_MAX)))
        self.assertEqual(status("192.0.2.2"), 404)

    def test_password_changes_are_rate_limited_like_logins(self) -> None:
        url = f"{self.url}/api/v1/credentials/password"
        self.assertIn(429, (self.curl(url, body=b"")[0] for _ in range(LOGINS_TRIED_MAX)))


DEPLOY = """
async (archive) => {
  const { request, followSteps } = await import("/ui/js/api.js");
  const file = new Blob([Uint8Array.from(atob(archive), (byte) => byte.charCodeAt(0))]);
  const { upload, path } = await request("POST", "/uploads", { name: "a.tgz", size: file.size });
  await request("PUT", `/uploads/${upload}`, file);
  await followSteps("/apps/shop/deploy", { source: path }, () => {});
  return performance.getEntriesByType("navigation")[0].nextHopProtocol;
}
"""
ABUSE = """
async ([url, key]) => {
  document.cookie = "__Host-ood=x; Domain=team.localhost; Path=/; Secure";
  await fetch(`${url}/ui/logout`, { method: "POST", mode: "no-cors", credentials: "include" })
    .catch(() => {});
  const headers = { "X-Requested-With": "ood", "Ood-Key": key };
  return fetch(`${url}/api/v1/session`, { headers, credentials: "include" })
    .then(({ ok }) => ok, () => false);
}
"""


class PublicBrowserCase(PublicCase):
    domain = "ood.team.localhost"  # which Chromium resolves by itself

    def accept(self, page: Page, link: str) -> tuple[str, list[str]]:
        page.goto(link)
        page.get_by_label("New password").fill(PASSWORD)
        page.get_by_label("Repeat the password").fill(PASSWORD)
        self.assertEqual(inaccessible(page), [])
        key = page.locator("form code").inner_text()
        page.get_by_label("Code from the app").fill(one_time_code(key, wall_time().timestamp()))
        page.get_by_role("button", name="Finish").click()
        codes = page.locator("pre").inner_text().split()
        page.get_by_role("button", name="I have saved them").click()
        page.locator("#link.open").wait_for()
        return key, codes

    def invited(self, *options: str, name: str = "ann") -> Page:
        browser = Browser()
        self.addCleanup(browser.close)
        page = browser.page(ignore_https_errors=True)
        access = options or ("--whole-server",)
        self.accept(page, self.service.json("user", "invite", name, *access)["url"])
        return page


class BrowserTests(PublicBrowserCase):
    def log_in(self, page: Page, code: str, password: str = PASSWORD) -> None:
        for label, value in (("Name", "ann"), ("Password", password), ("Code", code)):
            page.locator("#login").get_by_label(label, exact=True).fill(value)
        page.get_by_role("button", name="Log in").click()

    def archive(self) -> str:
        source = write_app(self.service.directory / "next", "second")
        (source / "large.bin").write_bytes(os.urandom(500_000))
        path = shutil.make_archive(str(source), "gztar", source)
        return base64.b64encode(Path(path).read_bytes()).decode()

    def test_developer_changes_a_setting(self) -> None:
        if os.geteuid() != 0:
            self.skipTest("only root can give an app its own user")
        self.service.ood("init", "blog", str(write_app(self.service.directory / "blog", "first")))
        self.addCleanup(self.service.run, "delete", "blog", "--purge")
        page = self.invited("--app", "blog")
        page.goto(f"{self.url}/ui/#/apps/blog/settings")
        page.get_by_label("Build command", exact=True).fill("make")
        page.get_by_role("button", name="Save", exact=True).click()
        page.locator(".toast.ok", has_text="Saved").wait_for()
        self.assertEqual(self.service.json("config", "-a", "blog", "-g")["buildCommand"], "make")

    def test_read_only_user_changes_the_password_and_downloads_new_recovery_codes(self) -> None:
        page = self.invited("--read-only")
        page.get_by_role("link", name="Your account").click()
        page.get_by_role("button", name="Change password").click()
        for label in ("Current password", "New password", "Repeat the password"):
            page.get_by_label(label).fill("battery staple")
        page.keyboard.press("Enter")
        page.get_by_text("is wrong").wait_for()
        page.get_by_label("Current password").fill(PASSWORD)
        page.keyboard.press("Enter")
        page.get_by_role("button", name="New recovery codes").click()
        page.get_by_label("Current password").fill("battery staple")
        page.keyboard.press("Enter")
        with page.expect_download() as download:
            page.get_by_role("button", name="Download").click()
        self.assertEqual(inaccessible(page), [])
        page.get_by_role("button", name="I have saved them").click()
        page.get_by_role("button", name="Log out").click()
        self.log_in(page, download.value.path().read_text().split()[-1], "battery staple")
        page.get_by_text("9 recovery codes left").wait_for()

    def test_added_user_needs_a_role_and_is_not_promised_a_public_login(self) -> None:
        page = self.invited()
        page.get_by_role("link", name="Users").click()
        page.locator(".primary", has_text="Invite").wait_for()
        page.get_by_role("button", name="Add user").click()
        dialog = page.get_by_role("dialog")
        dialog.get_by_text("equals root").wait_for()
        dialog.get_by_label("Name").fill("carl")
        dialog.get_by_label("Password").fill(PASSWORD)
        page.keyboard.press("Enter")
        dialog.get_by_text("Choose a role").wait_for()
        dialog.get_by_label("Administrator").check()
        dialog.get_by_role("button", name="Add").click()
        page.get_by_text("carl can log in only through an SSH tunnel").wait_for()
        page.get_by_role("row", name="carl").get_by_text("needs an invitation").wait_for()

    def test_actions_that_would_lock_the_user_out_warn_first(self) -> None:
        page = self.invited()
        for view, action, warning in (
            ("Users", "Remove ann", "your own account"),
            ("Users", "Change role of ann", "your own account"),
            ("Certificates", f"Remove {self.domain}", "serves the web interface itself"),
        ):
            page.get_by_role("link", name=view).click()
            page.get_by_role("button", name=action).click()
            page.get_by_role("dialog").get_by_text(warning).wait_for()
            page.keyboard.press("Escape")
        page.get_by_role("link", name="Settings").click()
        page.get_by_label("webAllow", exact=True).fill("192.0.2.0/24")
        page.get_by_role("button", name="Save", exact=True).click()
        page.get_by_text("doesn't include your address").wait_for()
        self.assertEqual(self.curl(f"{self.url}/ui/")[0], 200)
        page.get_by_role("button", name="Save anyway").click()
        wait_until(lambda: self.curl(f"{self.url}/ui/")[0] == 403, "the address is refused")

    def test_openapi_document_opens_only_after_a_login(self) -> None:
        self.assertEqual(self.curl(f"{self.url}/openapi.json")[0], 401)
        page = self.invited()
        page.get_by_role("link", name="About").click()
        with page.expect_popup() as opened:
            page.get_by_role("link", name="OpenAPI document").click()
        opened.value.get_by_text('"openapi":').wait_for()

    def test_invited_user_logs_in_deploys_and_invites(self) -> None:
        browser = Browser()
        self.addCleanup(browser.close)
        page = browser.page(ignore_https_errors=True)
        link = self.service.json("user", "invite", "ann", "--whole-server")["url"]
        key, recovery = self.accept(page, link)
        code = one_time_code(key, wall_time().timestamp() + 30)
        page.get_by_role("button", name="Log out").click()
        self.log_in(page, code)
        page.get_by_role("button", name="Log out").click()
        self.log_in(page, code)
        page.get_by_text("the code is wrong or was already used").wait_for()
        self.log_in(page, recovery[0])
        page.locator("#link.open").wait_for()

        self.service.ood("config", "-a", "shop", "-s", "domains", "shop.team.localhost")
        sibling = page.context.new_page()
        sibling.goto(self.url.replace("ood", "shop"))
        self.assertFalse(
            sibling.evaluate(ABUSE, [self.url, page.evaluate("localStorage['ood-key']")])
        )
        self.assertEqual([cookie["domain"] for cookie in page.context.cookies()], [self.domain])
        sibling.goto(link)
        sibling.get_by_text("this link has expired or was already used").wait_for()
        sibling.close()

        page.get_by_role("link", name="Users").click()
        page.get_by_role("button", name="Invite", exact=True).click()
        page.get_by_role("dialog").get_by_label("Name").fill("bob")
        page.get_by_role("dialog").get_by_label("Read-only user").check()
        page.get_by_role("dialog").get_by_role("button", name="Invite").click()
        self.assertIn(f"{self.url}/ui/#invitation=", page.get_by_label("Link").input_value())
        page.keyboard.press("Escape")

        self.assertEqual(page.evaluate(DEPLOY, self.archive()), "h2")
        self.assertEqual(self.curl(self.url.replace("ood", "shop")), (200, "second"))
        page.get_by_role("button", name="New invitation for ann").click()
        page.get_by_role("dialog").get_by_role("button", name="Invite").click()
        page.get_by_role("img", name="QR code").wait_for()
        self.assertEqual((browser.faults, browser.refused(page)), ([], []))

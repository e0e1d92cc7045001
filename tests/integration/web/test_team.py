"""Jobs, clones, previews, rehearsals, renaming and limited access on the web page."""

from __future__ import annotations

import os
import re
import subprocess
from base64 import b64encode
from typing import TYPE_CHECKING

from tests.integration.web.access import NO_WIDER, TABLES_FIT
from tests.support.forges import announce
from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.webpage import VIEWS, WebPageCase, write_app

if TYPE_CHECKING:
    from playwright.sync_api import Locator, Page, Route

MARKUP = "<img src=x>"
PASSWORD = "correct horse"
NEEDS_ROOT = None if os.geteuid() == 0 else "only root can give an app its own user"
LABELS = "(buttons) => buttons.map((button) => button.textContent || button.title)"
ROWS = """
async (lists) => (await import("/ui/js/deployment-rows.js")).deploymentRows(...lists)
  .map((row) => [row.build ?? row.rollback, row.release, row.snapshot])
  .map((parts) => parts.map((part) => part?.name ?? "-").join(" "))
"""


class TeamCase(WebPageCase):
    def git(self, *arguments: str) -> None:
        author = ("-c", "user.name=Ann", "-c", "user.email=ann@shop.test")
        subprocess.run(["git", "-C", self.source, *author, *arguments], check=True)

    def commit(self, text: str) -> None:
        write_app(self.source, text)
        self.git("add", ".")
        self.git("commit", "-qm", f"Say {text} {MARKUP}")

    def add_app(self, name: str) -> None:
        self.source = self.service.directory / name
        self.source.mkdir()
        self.git("init", "-qb", "main")
        self.commit("old")
        self.service.ood("init", name, f"file://{self.source}")
        self.api(f"/apps/{name}/start", "POST", {})

    def log_in(self, name: str) -> Page:
        page = self.browser.page()
        page.goto(self.base)
        page.get_by_label("Name").fill(name)
        page.get_by_label("Password").fill(PASSWORD)
        faults = self.browser.faults
        page.on(
            "response", lambda got: faults.append(got.url) if got.status in {403, 404} else None
        )
        page.get_by_role("button", name="Log in").click()
        page.get_by_role("heading", name="Your apps").wait_for()
        return page

    def submit(self, button: str, **values: str) -> None:
        """Fill in the open dialog's fields by name, and press its button."""
        for name, value in values.items():
            self.dialog().locator(f"[name={name}]").fill(value)
        self.button(button, self.dialog()).click()

    def row(self, text: str) -> Locator:
        return self.page.get_by_role("row").filter(has_text=text)

    def expand(self, text: str) -> Locator:
        """Open the details of a deployment or rollback, and return its row."""
        row = self.row(text).first
        row.get_by_role("button", expanded=False).first.click()
        return row

    def fact(self, label: str) -> Locator:
        return self.page.locator(f"dt:text-is('{label}') + dd:visible")

    def check_view(self) -> None:
        """Users' text has stayed text, and the view fits a phone and a tablet."""
        self.assertEqual(self.page.locator("main img, dialog img").count(), 0)
        too_narrow = []
        for width in (360, 768, 1280):
            self.page.set_viewport_size({"width": width, "height": 800})
            if not (self.page.evaluate(NO_WIDER) and self.page.evaluate(TABLES_FIT)):
                too_narrow.append(width)
        self.assertEqual(too_narrow, [])


class AppTests(TeamCase):
    def test_jobs_and_workers_are_added_run_changed_and_removed(self) -> None:
        self.show("#/apps/shop/jobs")
        self.button("Add cron job").click()
        self.submit("Add", name="invoices", schedule="soon", command=f"echo '{MARKUP}'")
        self.dialog().locator(".error", has_text="soon").wait_for()
        self.check_view()
        self.submit("Add", schedule="0 4 * * *")
        self.button("Run invoices now").click()
        self.said("invoices succeeded")
        self.button("Show the command of invoices").click()
        self.row(MARKUP).wait_for()
        self.button("Change invoices").click()
        self.submit("Save", command="exit 3")
        self.button("Run invoices now").click()
        self.page.locator(".failure", has_text="Running invoices failed").wait_for()
        self.row("status 3").filter(has_not_text="Running invoices failed").wait_for()
        for command in ("sleep 600", "true"):
            self.button("Add background worker").click()
            self.submit("Add", name="mailer", command=command)
        self.dialog().get_by_text("already exists").wait_for()
        self.submit("Cancel")
        self.row("mailer").get_by_text("online").wait_for()
        self.check_view()
        for task in ("invoices", "mailer"):
            self.button(f"Remove {task}").click()
            self.submit("Remove")
            self.row(task).first.wait_for(state="detached")
        self.assertEqual(self.status()["tasks"], [])

    def test_renamed_app_keeps_its_commit_and_deployments(self) -> None:
        self.add_app("blog")
        self.commit("new")
        self.service.ood("update", "blog")
        self.service.run("deploy", "blog", "--ref", "missing")
        self.show("#/apps/blog")
        self.choose("Rename")
        self.submit("Rename", name="shop")
        self.dialog().locator(".error", has_text="shop").wait_for()
        self.submit("Rename", name="news")
        self.page.get_by_text("blog is now called news").wait_for()
        self.page.keyboard.press("Escape")
        self.page.locator("h1:visible", has_text="news").wait_for()
        self.page.locator(".lead", has_text=f"Say new {MARKUP}").wait_for()
        self.assertIn("by Ann", self.fact("Commit").inner_text())
        self.assertIn(str(self.source), self.fact("Repository").inner_text())
        self.assertRegex(self.fact("Node.js").inner_text(), r"^\d+\.\d+\.\d+$")
        self.check_view()
        self.show("#/apps/news/releases")
        self.button("Take a snapshot").click()
        self.page.get_by_role("listitem").filter(has_text="taken manually").wait_for()
        self.check_view()
        states = self.page.locator(".deployments td.state").all_text_contents()
        self.assertRegex(" ".join(states), "^failed (watching|ready) ready$")
        self.row("Say new").get_by_text("Current").wait_for()
        self.expand("Say new").get_by_role("button", name="Remove the snapshot").click()
        self.submit("Remove")
        self.row("before the update").wait_for(state="detached")
        self.expand("missing").get_by_role("button", name="Show output").click()
        self.dialog().locator(".error", has_text="missing").wait_for()
        self.check_view()

    def test_releases_and_snapshots_that_outlive_their_builds_keep_a_row(self) -> None:
        def at(minute: int, name: str, **more: str) -> dict[str, object]:
            return {
                "time": f"2026-01-02T03:{minute}:00Z",
                "name": name,
                "elapsedMs": 120_000,
                **more,
            }

        def rollback(minute: int, name: str, via: str) -> dict[str, object]:
            ended = at(minute + 2, name)["time"]
            return {**at(minute, name), "ended": ended, "by": {"via": via}}

        rollbacks = [rollback(56, "auto", "ood"), rollback(45, "back", "page")]
        of_deleted_app = {**at(10, "gone"), "time": "2025-01-02T03:04:05Z", "by": {"via": "page"}}
        builds = [
            at(40, "b3", release="r2"),
            at(30, "b2", release="r2"),
            at(20, "b1", release="r1"),
        ]
        releases = [at(31, "r2"), at(10, "r1")]
        snapshots = [
            at(55, "s6", kind="replaced"),
            at(46, "s5", kind="replaced"),
            at(44, "s4", kind="replaced"),
            at(41, "s3", kind="manual"),
            at(31, "s2", kind="update"),
            at(25, "s1", kind="update"),
        ]
        self.assertEqual(
            self.page.evaluate(ROWS, [builds, releases, snapshots, [*rollbacks, of_deleted_app]]),
            [
                *("auto - s6", "back - s5", "- - s4", "- - s3", "b3 - -"),
                *("b2 r2 s2", "- - s1", "b1 - -", "- r1 -"),
            ],
        )

    def test_clone_without_isolation_needs_consent(self) -> None:
        consents = []

        def refuse(route: Route) -> None:
            consents.append((route.request.post_data_json or {})["unisolated"])
            error = {"code": "unisolated", "message": f"attempt {len(consents)}"}
            route.fulfill(status=409, json={"error": error})

        self.page.route("**/shop/clones?*", refuse, times=3)
        self.show("#/apps/shop/clones")
        self.button("Clone").click()
        for answer in ("Cancel", "Clone anyway"):
            self.submit("Clone", name="copy")
            self.button(answer, self.page.get_by_role("dialog", name="Clone anyway?")).click()
        self.dialog().get_by_text("attempt 3").wait_for()
        self.assertEqual(consents, [False, False, True])


class CloneTests(TeamCase):
    if NEEDS_ROOT:
        skip = NEEDS_ROOT

    def visit(self, row: Locator) -> bytes:
        """Request the site that a row links to, with the login on the page."""
        self.fact("Password").get_by_role("button").click()
        login = ":".join(
            self.fact(key).locator("code").inner_text() for key in ("User", "Password")
        )
        host = re.split("[:/]+", row.locator("a.site").get_attribute("href") or "")[1]
        header = f"Basic {b64encode(login.encode()).decode()}"
        return get(self.service.http_port, host, "/", Authorization=header).body

    def test_clone_is_created_and_refreshed_and_an_update_rehearsed(self) -> None:
        self.add_app("blog")
        self.show("#/apps/blog/clones")
        self.button("Clone").click()
        self.submit("Clone", name="shop")
        self.dialog().locator(".error", has_text="shop").wait_for()
        self.check_view()
        self.submit("Clone", name="copy")
        self.said("Cloning to copy: succeeded")
        self.show("#/apps/blog/clones")  # the password outlasts the view
        self.assertEqual(self.visit(self.row("copy")), b"old")
        self.check_view()
        self.button("Refresh copy").click()
        self.submit("Refresh")
        self.said("Refreshing copy: succeeded")
        self.commit("new")
        self.show("#/apps/blog/releases")
        for ref, outcome in (("missing", "failed"), ("main", "succeeded")):
            self.button("Rehearse").click()
            self.submit("Rehearse", ref=ref)
            self.said(f"Rehearsal: {outcome}")
        self.assertEqual(self.fact("New release").inner_text(), "blog/ returns 200")
        self.assertEqual(self.ask("/", "blog"), "old")
        self.check_view()

    def test_previews_are_enabled_opened_and_disabled(self) -> None:
        self.add_app("wiki")
        self.show("#/apps/wiki/clones")
        self.button("Enable previews").click()
        self.check_view()
        self.submit("Save", previewBranches="feature/*")
        self.page.get_by_text("without its data and without its secrets").wait_for()
        self.git("switch", "-qc", "feature/cart")
        self.commit("cart")
        self.git("switch", "-q", "main")
        self.button("Show the secret").click()
        hook = {
            key.lower(): self.fact(key).locator("code").inner_text() for key in ("URL", "Secret")
        }
        announce(hook, "feature/cart")
        wait_until(lambda: "ready at" in str(self.api("/apps/wiki/log/search")), "it is ready")
        self.assertEqual(self.visit(self.row("feature/cart")), b"cart")
        self.check_view()
        self.button("Disable previews").click()
        self.submit("Disable")
        self.row("feature/cart").wait_for(state="detached")


class LimitedAccessTests(TeamCase):
    if NEEDS_ROOT:
        skip = NEEDS_ROOT

    def controls(self) -> set[str]:
        """Open every view of blog, and return their buttons. Those of the log only read."""
        found: set[str] = set()
        self.assertEqual(
            self.page.locator("#nav a:visible").all_inner_texts(), ["Apps", "Usage", "History"]
        )
        for view in ("#/", "#/events", *(view for view in VIEWS if "shop" in view)):
            self.show(view.replace("shop", "blog"))
            if not view.endswith("/log"):
                for width in (360, 1280):
                    self.page.set_viewport_size({"width": width, "height": 800})
                    found.update(self.page.locator("main .btn:visible").evaluate_all(LABELS))
        self.page.goto(f"{self.base}#/backups")
        self.page.get_by_role("heading", name="Your apps").wait_for()
        self.assertEqual(self.page.locator(".failure").all_inner_texts(), [])
        return found

    def test_developer_and_viewer_get_only_what_they_may_use(self) -> None:
        self.add_app("blog")
        self.api("/apps/blog", "PATCH", {"previewBranches": ["*"]})
        admin = self.page
        self.show("#/users")
        self.button("Add user").click()
        self.dialog().get_by_label("Developer").check()
        self.submit("Add", name="dev", password=PASSWORD)
        self.dialog().get_by_text("Choose at least one app").wait_for()
        self.dialog().get_by_label("blog").check()
        self.check_view()
        self.submit("Add")
        self.row("developer of blog").wait_for()

        self.page = self.log_in("dev")
        self.show("#/apps/blog/settings")
        self.page.get_by_label("Release command", exact=True).fill("true")
        self.button("Save").click()
        self.said("Saved")
        self.check_view()
        self.show("#/apps/blog/jobs")
        self.button("Add cron job").click()
        self.submit("Add", name="report", schedule="0 4 * * *", command="true")
        self.button("Run report now").click()
        self.said("report succeeded")
        self.commit("new")
        self.show("#/apps/blog/releases")
        self.button("Deploy").click()
        self.submit("Deploy")
        self.said("deployment succeeded")
        self.row("Say old").get_by_role("button", name="Roll back").click()
        self.assertEqual(self.dialog().get_by_role("checkbox").count(), 0)
        self.submit("Roll back")
        self.said("blog now runs")
        self.row("Rollback to Say old").get_by_role("cell", name="dev", exact=True).wait_for()
        self.expand("Say new").get_by_role("button", name="Show output").wait_for()
        self.assertEqual(self.fact("Snapshot").get_by_role("button").count(), 0)
        self.check_view()
        self.button("More actions").click()
        self.assertEqual(self.page.get_by_role("menuitem").all_inner_texts(), ["Restart"])
        allowed = {"More actions", "Restart blog", "Deploy", "Roll back"}
        allowed |= {"Record a CPU profile", "Download report", "Recent runs"}
        allowed |= {"Add a variable", "Add cron job", "Add background worker"}
        self.assertEqual(self.controls(), allowed | {"Show", "Run now", "Change", "Remove"})

        self.page = admin
        self.button("Change role of dev").click()
        self.dialog().get_by_label("Viewer").check()
        self.submit("Change")
        self.row("viewer of blog").wait_for()
        self.page = self.log_in("dev")
        self.assertEqual(self.controls(), {"Download report", "Recent runs"})
        self.show("#/apps/blog/releases")
        self.expand("Say new").get_by_text("before the update").wait_for()
        self.assertEqual(self.row("Say new").get_by_role("button").count(), 1)
        self.check_view()

    def test_token_works_until_it_is_revoked(self) -> None:
        self.show("#/users")
        self.button("Add token").click()
        self.dialog().get_by_label("Viewer").check()
        self.dialog().get_by_label("shop").check()
        self.submit("Add", name="github")
        token = self.page.get_by_label("Token", exact=True).input_value()
        self.row("viewer of shop").wait_for()
        self.check_view()
        self.page.keyboard.press("Escape")

        def status() -> int:
            port, header = self.service.api_port, f"Bearer {token}"
            return get(port, f"127.0.0.1:{port}", "/api/v1/apps/shop", Authorization=header).status

        self.assertEqual(status(), 200)
        self.assertTrue(self.api("/tokens")["tokens"][0]["expires"])
        self.button("Revoke github").click()
        self.submit("Revoke")
        self.said("github revoked")
        self.assertEqual(status(), 401)

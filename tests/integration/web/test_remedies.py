"""The web page's dialogs for deployments, and its buttons for remedies."""

from __future__ import annotations

import json
import subprocess
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from ood import actions
from ood.actions import Steps
from ood.errors import Remedy, remedies_of
from tests.integration.web.test_team import MARKUP, NEEDS_ROOT, PASSWORD, TeamCase
from tests.support.browser import inaccessible
from tests.support.sources import write_sources
from tests.support.webpage import TIDY, write_app

if TYPE_CHECKING:
    from playwright.sync_api import Locator

SHOW_ERROR = """
async (remedy) => (await import("/ui/js/failures.js"))
  .beginAction("Test").failed({ message: "No", remedies: [remedy] })
"""
ASK = "Ask an administrator."
RESTART, UNCONFINE = actions.restart("blog"), actions.configure("blog", {"confine": "false"})
OFFERS: dict[Steps, tuple[str, str, str]] = {
    actions.show("log", "blog"): ("See the log", "See the log", "See the log"),
    actions.show("report", "blog"): ("Download report",) * 3,
    RESTART: ("Restart blog", "Restart blog", ASK),
    actions.rollback("blog"): ("Roll back blog", "Roll back blog", ASK),
    actions.deploy("blog", ref="v*"): ("Deploy blog", "Deploy blog", ASK),
    (actions.configure("blog", {"env.KEY": "VALUE"}), RESTART): ("Set KEY", "Set KEY", ASK),
    UNCONFINE: ("Change the sandbox", ASK, ASK),
    actions.configure("", {"buildTimeout": "30m"}): ("Change the build timeout", ASK, ASK),
    (RESTART, UNCONFINE): ("Restart blog", ASK, ASK),
    actions.deploy("blog", "/srv/blog", ref="v2", build=True): ("Deploy blog", ASK, ASK),
    actions.dismiss_step("blog", "3fa9c1d2"): ("Dismiss", ASK, ASK),
    actions.start("blog"): ("Start blog", ASK, ASK),
    actions.scale("blog", 2): ("Add a worker", ASK, ASK),
    actions.restore_file("blog", "notes.json"): ("Restore the file", ASK, ASK),
    actions.renew("blog.example"): ("Renew blog.example", ASK, ASK),
    actions.back_up(sudo=True): ("Back up now", ASK, ASK),
    actions.advance_sequences("blog", "select 1"): ("Move the sequence", ASK, ASK),
    "sudo du -xh /": ("Copy", ASK, ASK),
    "ood restart blog": ("Copy", ASK, ASK),
    actions.restart("gone"): ("Copy", ASK, ASK),
    actions.control_service("start", "postgresql", systemd=True): ("Copy", ASK, ASK),
    actions.configure("blog", {"env.KEY": "a\u202eb"}): ("Copy", ASK, ASK),
    actions.configure("blog", {"env.URL": "https://token@a.example"}): ("Copy", ASK, ASK),
}
"""What an administrator, a developer and a viewer get for a remedy."""
SENTENCES = {
    "create it: sudo mysql -e 'A; B'; then wait": "create it: ask an administrator; then wait",
    "its last error (see: ood log blog.test): no": "its last error (see the Log tab): no",
    "first run: ood scale blog 1 && ood restart blog.": "first ask an administrator.",
    "it is slow: ood restarts it": "it is slow: ood restarts it",
    "add swap, see: ood help memory": 'add swap, see "memory" in the manual',
}
"""What users without a shell read instead."""


def as_sent(text: str, steps: Steps) -> dict[str, Any]:
    [remedy] = remedies_of(Remedy(text, steps))
    sent: dict[str, Any] = json.loads(json.dumps(asdict(remedy)))
    return sent


class CheckedCase(TeamCase):
    def check_view(self) -> None:
        super().check_view()
        self.assertEqual(inaccessible(self.page), [])


class DeploymentTests(CheckedCase):
    def head(self) -> str:
        command = ["git", "-C", str(self.source), "rev-parse", "--short=7", "HEAD"]
        return subprocess.check_output(command, text=True).strip()

    def test_rollback_dialog_passes_over_a_release_that_was_rolled_back(self) -> None:
        self.add_app("news")
        self.commit("bad")
        self.service.ood("update", "news")
        self.service.ood("rollback", "news")
        self.commit("new")
        self.service.ood("update", "news")
        self.show("#/apps/news")
        self.page.evaluate(SHOW_ERROR, as_sent("go back", actions.rollback("news")))
        self.button("Roll back news").click()
        self.submit("Roll back")
        self.said("news now runs")
        self.assertEqual(self.ask("/", "news"), "old")

    def test_file_is_restored_from_the_snapshot_that_a_remedy_names(self) -> None:
        self.add_app("book")
        file = self.service.home / "apps/book/data/guests.json"
        self.service.ood("run", "book", "--", "sh", "-c", f"echo '[1]' > {file}")
        self.service.ood("snapshots", "take", "book")
        snapshot = self.api("/apps/book/copies")["copies"][0]["name"]
        file.write_text("")
        self.show("#/apps/book")
        action = actions.restore_file("book", "{data}/guests.json", snapshot)
        self.page.evaluate(SHOW_ERROR, as_sent("restore it", action))
        self.button("Restore the file").click()
        self.submit("Restore")
        self.page.get_by_role("heading", name="Restored {data}/guests.json").wait_for()
        self.assertEqual(file.read_text(), "[1]\n")

    def test_deployment_and_rollback_ask_before_they_open_a_path(self) -> None:
        self.add_app("wiki")
        for text, address in (("first", "192.0.2.1"), ("second", "192.0.2.2")):
            write_sources(self.source, {"ood.json": {"rules": {"/admin": {"allow": [address]}}}})
            self.commit(text)
            self.service.ood("update", "wiki")
        self.show("#/apps/wiki")
        self.page.evaluate(SHOW_ERROR, as_sent("go back", actions.rollback("wiki")))
        self.button("Roll back wiki").click()
        self.submit("Roll back")
        self.dialog().get_by_text("open to 192.0.2.1").wait_for()
        self.check_view()
        self.submit("Cancel")
        other = write_app(self.service.directory / "other", "third")
        write_sources(other, {"ood.json": {}})
        self.button("Deploy").click()
        self.dialog().locator("summary").click()
        self.submit("Deploy", source=str(other))
        self.dialog().get_by_text("open to all addresses").wait_for()
        self.assertEqual(self.ask("/", "wiki"), "second")
        self.submit("Continue anyway")
        self.said("deployment succeeded")
        self.assertEqual(self.ask("/admin", "wiki"), "third")
        self.assertEqual(self.status("wiki")["trouble"], [])

    def test_deployment_offers_to_keep_a_file_that_new_code_would_replace(self) -> None:
        self.add_app("forum")
        self.service.ood("run", "forum", "--", "sh", "-c", "echo local > settings.js")
        write_sources(self.source, {"settings.js": "committed"})
        self.commit("new")
        self.show("#/apps/forum")
        self.button("Deploy").click()
        self.submit("Deploy")
        self.assertTrue(self.dialog().get_by_role("radio", name="Keep").first.is_checked())
        self.assertEqual(inaccessible(self.page), [])
        self.submit("Continue")
        self.said("deployment succeeded")
        self.assertEqual(self.service.ood("run", "forum", "--", "cat", "settings.js"), "local\n")

    def test_dialogs_name_the_pinned_commit_and_both_sides_of_a_rollback(self) -> None:
        self.add_app("blog")
        old = self.head()
        self.service.ood("deploy", "blog", "--ref", old)
        self.commit("new")
        self.show("#/apps/blog")
        self.button("Deploy").click()
        pin = self.dialog().get_by_text(f"blog is pinned to {old}")
        pin.wait_for()
        self.assertIn(f"{old} of file://", self.fact("Will deploy").inner_text())
        self.check_view()
        self.dialog().get_by_label("Branch, tag or commit").fill("HEAD")
        pin.wait_for(state="hidden")
        self.submit("Deploy")
        self.said("deployment succeeded")
        row = self.row("Say new").filter(has=self.page.locator(".current:visible"))
        self.assertRegex(row.inner_text(), rf"(?s)\d s.*{self.head()}")
        self.row("Say old").first.get_by_role("button", name="Roll back").click()
        self.assertIn(f"{self.head()} Say new", self.fact("From").inner_text())
        self.assertIn(f"{old} Say old", self.fact("To").inner_text())
        self.assertIn("stay as they are", self.fact("Data").inner_text())
        self.check_view()
        self.dialog().get_by_label("Also restore its data").check()
        self.assertIn("Newer data is replaced", self.fact("Data").inner_text())
        self.dialog().get_by_label("Also restore its data").uncheck()
        self.submit("Roll back")
        self.said(f"blog now runs {old}")
        self.assertEqual(self.ask("/", "blog"), "old")
        rollback = self.row("Rollback to Say old").filter(has_text="done")
        self.assertRegex(rollback.inner_text(), rf"(?s)\d s.*{old}")
        rollback.get_by_role("button", expanded=False).press("Enter")
        self.fact("Started").get_by_text("web interface").wait_for()
        self.row("Say new").get_by_role("button", name="Roll back").click()
        self.dialog().get_by_text("newer than the current one").wait_for()
        self.submit("Cancel")

        (self.source / "server.js").write_text("process.exit(3)")
        self.git("commit", "-qam", "Break it")
        self.service.run("update", "blog")
        self.show("#/apps/blog/releases")
        failed = self.expand("Break it").filter(has_text="failed")
        failed.get_by_text("command line").wait_for()
        self.check_view()
        failed.get_by_role("button", name="Show output").click()
        self.submit("Restore the snapshot")
        self.page.get_by_role("heading", name="Restore this snapshot?").wait_for()

    def test_unanswered_question_is_no_failure(self) -> None:
        source = self.service.directory / "several"
        source.mkdir()
        for name in ("one", "two"):
            write_app(source / name, name, {"start": "node server.js"})
        self.show("#/add")
        self.page.get_by_label("Name").fill("several")
        self.page.get_by_label("Source").fill(str(source))
        self.button("Install and start").click()
        self.dialog().get_by_role("radiogroup").wait_for()
        self.check_view()
        self.submit("Cancel")
        self.show("#/")
        self.row("several").get_by_text("waiting for an answer").wait_for()
        self.service.ood("init", "several", str(source), "--directory", "one")
        self.row("several").get_by_text("stopped").wait_for()
        self.show("#/apps/several/releases")
        self.page.get_by_text("Current", exact=True).wait_for()
        self.assertEqual(self.page.locator(".deployments tbody tr").count(), 1)
        self.assertEqual(self.page.locator(".badge.bad:visible").count(), 0)

    def test_each_run_of_a_cron_job_has_its_own_log(self) -> None:
        for command in (f"echo 'first {MARKUP}'", "echo second; exit 3"):
            job = {"schedule": "0 4 * * *", "command": command}
            self.api("/apps/shop", "PATCH", {"cronJobs.report": job})
            self.service.run("cron", "run", "shop", "report")
        self.show("#/apps/shop/jobs")
        self.row("status 3").get_by_role("button", name="Recent runs").click()
        self.dialog().locator("summary", has_text="succeeded").click()
        logs = self.dialog().get_by_role("region")
        self.assertNotIn("first", logs.first.filter(has_text="second").inner_text())
        self.assertNotIn("second", logs.last.filter(has_text=f"first {MARKUP}").inner_text())
        self.check_view()


class RemedyTests(CheckedCase):
    if NEEDS_ROOT:
        skip = NEEDS_ROOT

    def remedy(self, steps: Steps, text: str = "") -> Locator:
        self.page.evaluate(TIDY)
        self.page.evaluate(SHOW_ERROR, as_sent(text, steps))
        return self.page.locator(".failure .remedy")

    def test_crash_is_fixed_with_its_button(self) -> None:
        source = write_app(self.service.directory / "keyed", "works")
        check = "if (!process.env.SHOP_REGION) throw new Error('SHOP_REGION is not set');"
        (source / "server.js").write_text(check + (source / "server.js").read_text())
        self.service.ood("init", "keyed", "--cwd", str(source), "--script", "server.js")
        self.service.run("start", "keyed")
        self.show("#/apps/keyed/deaths")
        self.button("Set SHOP_REGION").first.click()
        self.assertTrue(self.button("Save", self.dialog()).is_disabled())
        self.dialog().get_by_label("SHOP_REGION", exact=True).fill("north")
        self.check_view()
        self.submit("Save")
        self.submit("Restart keyed")
        self.said("keyed restarted")
        self.assertEqual(self.ask("/", "keyed"), "works")

    def test_undo_names_its_settings_and_restarts_after_one_confirmation(self) -> None:
        self.api("/apps/shop", "PATCH", {"env.TZ": "Mars"})
        change = self.api("/apps/shop/changes")["changes"][0]["id"]
        steps = actions.sequence(actions.undo("shop", change), actions.restart("shop"))
        self.show("#/apps/shop")
        text = "it ran until env.TZ changed from unset to Mars; to undo that"
        self.remedy(steps, text).get_by_role("button").click()
        self.dialog().get_by_text("env.TZ changed from unset to Mars").wait_for()
        self.submit("Undo the change")
        self.said("shop restarted")
        self.assertNotIn("TZ", self.api("/apps/shop/config")["env"])

    def test_values_arrive_unchanged_and_only_after_confirmation(self) -> None:
        odd = f"it's {MARKUP}' && ood stop shop; \"é\""
        settings = {"env.ODD": odd, "blockCrawlers": "GPTBot", "listenTimeout": "2m"}
        self.show("#/apps/shop")
        self.remedy(actions.configure("shop", settings)).get_by_role("button").click()
        self.dialog().wait_for()
        self.check_view()
        self.assertNotIn("ODD", self.api("/apps/shop/config")["env"])
        self.submit("Save")
        self.said("Saved")
        config = self.api("/apps/shop/config")
        saved = config["env"]["ODD"], config["blockCrawlers"], config["listenTimeout"]
        self.assertEqual(saved, (odd, ["GPTBot"], 120_000))
        self.assertEqual(self.remedy("", "run: ood stop shop").get_by_role("button").count(), 0)

    def test_each_role_gets_only_the_buttons_that_it_may_use(self) -> None:
        self.add_app("blog")
        for at, role in enumerate(("admin", "developer", "viewer")):
            if role != "admin":
                access = {"apps": ["blog"], "readOnly": role == "viewer"}
                self.api(f"/users/{role}", "PUT", {"password": PASSWORD, **access})
                self.page = self.log_in(role)
                for sentence, reworded in SENTENCES.items():
                    self.assertEqual(self.remedy("", sentence).inner_text(), reworded)
                retry = self.remedy("", "to try again: ood update blog").inner_text()
                self.assertEqual("use Deploy" in retry, role == "developer")
            self.show("#/apps/blog")
            for steps, labels in OFFERS.items():
                command = as_sent("", steps)["command"]
                shown = self.remedy(steps).locator("> *").text_content()
                self.assertEqual(shown, f"{command}Copy" if labels[at] == "Copy" else labels[at])

"""The settings screens say what is so, and no job on them ends in a shell command."""

from __future__ import annotations

import json
import shutil

from twisted.trial.unittest import SkipTest

from ood import actions
from ood.model.remedies import report_remedy
from tests.integration.web.test_remedies import SHOW_ERROR, as_sent
from tests.integration.web.test_team import NEEDS_ROOT, TeamCase
from tests.support.http import get
from tests.support.ood import wait_until


class ScreenCase(TeamCase):
    def answer(self, host: str, path: str = "/") -> int:
        return get(self.service.http_port, host, path).status


class SettingsTests(ScreenCase):
    def test_one_form_protects_one_path_and_says_so(self) -> None:
        self.addCleanup(
            self.api, "/apps/shop", "PATCH", {"basicAuth": None, "basicAuthPaths": None}
        )
        self.show("#/apps/shop/settings")
        self.page.get_by_text("Open to everybody").wait_for()
        self.button("Add a login").click()
        self.page.get_by_label("Name", exact=True).fill("ann")
        self.page.get_by_label("Password", exact=True).fill("correct horse")
        self.page.get_by_label("Paths that need the password").fill("/admin")
        self.button("Save").click()
        self.page.get_by_text("Only /admin needs a password").wait_for()
        self.check_view()
        answers = [self.answer("shop.localhost", path) for path in ("/", "/admin")]
        self.assertEqual(answers, [200, 401])
        self.assertIn("only /admin needs a password", self.service.ood("status", "shop"))

    def test_paths_are_split_at_commas_and_need_a_login(self) -> None:
        self.addCleanup(
            self.api, "/apps/shop", "PATCH", {"basicAuth": None, "basicAuthPaths": None}
        )
        self.show("#/apps/shop/settings")
        self.page.get_by_label("Paths that need the password").fill("/admin, /shop")
        self.button("Save").click()
        fault = self.page.locator(".setting .error:visible")
        self.assertEqual(
            fault.inner_text(),
            "protects nothing without a login; keep or add one, or empty the paths",
        )
        self.button("Add a login").click()
        self.page.get_by_label("Name", exact=True).fill("ann")
        self.page.get_by_label("Password", exact=True).fill("correct horse")
        self.button("Save").click()
        self.page.get_by_text("Only /admin, /shop need a password").wait_for()
        answers = [self.answer("shop.localhost", path) for path in ("/", "/admin", "/shop")]
        self.assertEqual(answers, [200, 401, 401])

    def test_report_is_downloaded_from_a_remedy(self) -> None:
        self.show("#/apps/shop")
        self.page.evaluate(SHOW_ERROR, as_sent("send it", report_remedy("shop").steps))
        with self.page.expect_download() as download:
            self.button("Download report").click()
        self.assertEqual(download.value.suggested_filename, "shop-report.html")

    def test_usage_of_one_day_fills_its_charts_and_memory_has_no_total(self) -> None:
        keys = ("requests", "bytesSent", "cpuSeconds", "memoryBytes", "diskBytes", "servedPercent")
        figures = dict.fromkeys(keys, 5)
        days = [{**figures, "day": "2026-01-10"}]
        apps = [{**figures, "app": name, "deleted": None, "days": days} for name in ("a", "b")]
        usage = {"month": "2026-01", "months": [], "notes": [], "apps": apps, "csv": ""}
        self.page.route("**/usage?*", lambda route: route.fulfill(json=usage))
        self.show("#/usage")
        self.page.get_by_text("Served is the share of time").wait_for()
        line = self.page.locator(".chart .line").first.get_attribute("d")
        self.assertRegex(line or "", r"^M0\.0 .*L300\.0 ")
        memory = self.page.get_by_role("heading", name="Average memory")
        self.assertEqual(memory.count(), 0)
        self.page.get_by_label("App", exact=True).select_option(label="a")
        memory.wait_for()

    def test_international_domain_is_readable_and_goes_with_its_redirect(self) -> None:
        host = "xn--bcher-kva.example.test"
        self.show("#/apps/shop/domains")
        self.api("/apps/shop", "PATCH", {"domains": [host], f"redirects.{host}": "shop.localhost"})
        self.row("bücher.example.test").get_by_text(f"{host}, redirects to").wait_for()
        self.assertEqual(self.answer(host), 302)
        self.button("Remove bücher.example.test").click()
        self.submit("Remove")
        self.said("bücher.example.test removed")
        self.assertEqual(self.answer(host), 404)

    def test_redirect_from_a_word_is_refused(self) -> None:
        self.show("#/apps/shop/domains")
        self.button("Add a redirect").click()
        self.page.get_by_label("From").fill("old2")
        self.page.get_by_label("To", exact=True).fill("/new")
        self.button("Save").click()
        self.page.get_by_text("a path such as /old2").wait_for()
        self.button("Discard").click()

    def test_port_variable_is_explained(self) -> None:
        self.addCleanup(self.api, "/apps/shop", "PATCH", {"env.PORT": None})
        self.show("#/apps/shop/env")
        self.button("Add a variable").click()
        self.page.get_by_label("Name", exact=True).last.fill("PORT")
        self.page.get_by_label("Value", exact=True).last.fill("8080")
        self.button("Save").click()
        self.said("PORT opens no port for visitors")

    def test_access_log_says_that_it_is_off_until_it_is_turned_on(self) -> None:
        self.show("#/apps/shop/log")
        self.page.get_by_label("Stream").select_option("access")
        notice = self.page.get_by_text("The access log is off")
        notice.wait_for()
        self.button("Change the access log").click()
        self.submit("Save")
        notice.wait_for(state="hidden")

    def test_user_needs_a_name(self) -> None:
        self.show("#/users")
        self.button("Add user").click()
        self.submit("Add")
        self.dialog().get_by_text("is missing").wait_for()

    def test_error_shows_no_options_and_no_command_that_the_page_has(self) -> None:
        self.show("#/apps/shop")
        for text, steps, shown in (
            ("to switch anyway, add --no-verify", "", ""),
            ("choose an earlier backup (--at)", "", "choose an earlier backup"),
            ("then run: ood restart shop", "", "then use Restart"),
            ("see", "ood help staging", 'see "staging" in the manual'),
            ("to use main", actions.init(ref="main"), "to use main: Add it again"),
        ):
            self.page.evaluate(SHOW_ERROR, as_sent(text, steps))
            wait_until(
                lambda shown=shown: self.remedies() == shown,  # type: ignore[misc]
                f"the page shows {shown!r}",
            )

    def remedies(self) -> str:
        return " ".join(" ".join(self.page.locator(".failure .remedy").all_inner_texts()).split())


class JobTests(ScreenCase):
    if NEEDS_ROOT:
        skip = NEEDS_ROOT

    def test_declared_worker_and_cron_job_are_added_through_their_forms(self) -> None:
        self.add_app("tasks")
        (self.source / "Procfile").write_text("web: node server.js\nmailer: sleep 600\n")
        crons = [{"path": "/api/digest", "schedule": "0 4 * * *"}]
        (self.source / "vercel.json").write_text(json.dumps({"crons": crons}))
        self.commit("new")
        self.service.ood("update", "tasks")
        self.service.ood("clone", "tasks", "copy")
        for command in ("status", "plan"):
            said = self.service.run(command, "copy").stdout
            self.assertIn("ood worker add copy mailer", said)
            self.assertNotIn("add tasks", said)
        self.service.ood("delete", "copy", "--purge", "--yes")
        self.show("#/apps/tasks")
        steps = self.page.get_by_role("region", name="Steps left")
        for label in ("Add the worker", "Add the cron job"):
            self.button(label).wait_for()
            self.assertEqual(steps.locator("code").count(), 0)
            self.button(label).click()
            self.submit("Add")
            self.said("saved")
        steps.wait_for(state="hidden")
        self.assertEqual(
            {task["kind"] for task in self.status("tasks")["tasks"]}, {"cron", "worker"}
        )

    def test_misspelt_branch_is_corrected_in_the_form(self) -> None:
        self.add_app("first")
        self.show("#/add")
        for name, value in (
            ("name", "second"),
            ("source", f"file://{self.source}"),
            ("ref", "mian"),
        ):
            self.page.locator(f"main [name={name}]").fill(value)
        self.button("Install and start").click()
        self.button("Put it into the form").click()
        self.assertEqual(self.page.locator("main [name=ref]").input_value(), "main")
        for name in ("name", "source", "ref"):
            self.page.locator(f"main [name={name}]").fill("")

    def clone(self) -> None:
        self.show("#/apps/blog/clones")
        self.button("Clone").click()
        self.submit("Clone", name="staging")

    def delete_clone(self, *, keep_data: bool) -> None:
        self.show("#/apps/staging")
        self.choose("Delete")
        if keep_data:
            self.dialog().get_by_label("Also remove").uncheck()
        self.submit("Delete", name="staging")
        self.said("staging deleted")

    def test_deleted_clone_frees_its_name_and_its_data_keeps_its_password(self) -> None:
        self.add_app("blog")
        self.clone()
        self.said("Cloning to staging: succeeded")
        self.delete_clone(keep_data=True)
        self.show("#/apps/blog/clones")
        self.page.get_by_text("No clones yet").wait_for()
        self.assertFalse(self.page.get_by_role("heading", name="Cloning to").is_visible())
        left = self.service.home / "apps" / "staging" / "data" / "left.txt"
        left.write_text("of the first clone")
        self.clone()
        question = self.page.get_by_role("dialog", name="This has side effects")
        question.get_by_text("deleted clone").wait_for()
        self.assertTrue(left.exists())
        self.button("Continue anyway").click()
        self.said("Cloning to staging: succeeded")
        self.assertFalse(left.exists())
        self.delete_clone(keep_data=False)
        self.clone()
        self.said("Cloning to staging: succeeded")
        self.delete_clone(keep_data=True)
        self.service.ood("init", "staging", f"file://{self.source}")
        self.api("/apps/staging/start", "POST", {})
        self.assertEqual(self.answer("staging.localhost"), 401)

    def test_restore_from_a_backup_is_undone_with_a_button(self) -> None:
        if not shutil.which("restic"):
            raise SkipTest("there is no restic")
        self.add_app("notes")
        note = self.service.home / "apps" / "notes" / "data" / "note.txt"
        note.write_text("saved")
        self.service.ood("backup")
        note.write_text("newer")
        self.show("#/backups")
        self.page.get_by_role("button", name="Restore from").first.click()
        self.dialog().get_by_label("App").select_option("notes")
        self.submit("Restore")
        self.button("Restore the snapshot").wait_for()
        self.assertEqual(note.read_text(), "saved")
        self.button("Restore the snapshot").click()
        self.submit("Restore")
        self.said("with its earlier data")
        self.assertEqual(note.read_text(), "newer")

    def test_restore_of_an_older_release_is_listed_and_keeps_links_and_set_aside_files(
        self,
    ) -> None:
        if not shutil.which("restic"):
            raise SkipTest("there is no restic")
        ood, data = self.service.ood, self.service.home / "apps/wiki/data"
        self.add_app("wiki")
        ood("run", "wiki", "--", "sh", "-c", "mkdir uploads; echo a > uploads/a.txt")
        ood("backup")
        self.commit("new")
        ood("update", "wiki")
        ood("run", "wiki", "--", "sh", "-c", "echo new > uploads/new.txt")
        ood("restore", "wiki", "--path", "uploads", "--yes")
        ood("restore", "wiki", "--yes")
        self.assertTrue((data / "uploads").is_symlink())
        self.assertEqual([path.name for path in (data / "uploads").iterdir()], ["a.txt"])
        snapshots = self.service.home / "copies/wiki"
        wait_until(lambda: [*snapshots.glob("*/data/.set-aside/**/new.txt")], "it is in a snapshot")
        self.show("#/apps/wiki/releases")
        self.expand("Restore from a backup to Say old")
        self.fact("Restored backup").wait_for()
        ood("deploy", "wiki")
        self.assertEqual((data / "uploads/a.txt").read_text(), "a\n")

    def test_clone_can_be_left_stopped(self) -> None:
        self.add_app("diary")
        self.show("#/apps/diary/clones")
        self.button("Clone").click()
        self.dialog().get_by_label("Start it").uncheck()
        self.submit("Clone", name="draft")
        self.said("Cloning to draft: succeeded")
        self.assertFalse(self.status("draft")["running"])

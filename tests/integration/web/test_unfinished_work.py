"""Cancel stops an action or isn't offered, and work outlasts Back and a reload, or ood asks."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Any

from tests.integration.web.test_team import NEEDS_ROOT
from tests.support.ood import OOD, wait_until
from tests.support.webpage import WebPageCase, write_app

if TYPE_CHECKING:
    from playwright.sync_api import Locator, Route

TITLED = """
require('http').createServer((_, response) => response.end(`title=${process.env.BLOG_TITLE}`))
  .listen(process.env.PORT);
"""
STARTS_ON_SIGN = """
const timer = setInterval(() => {
  if (!require('fs').existsSync(`${process.env.HOME}/go`)) return;
  clearInterval(timer);
  require('http').createServer((_, response) => response.end()).listen(process.env.PORT);
}, 100);
"""
WOULD_ASK = "!dispatchEvent(new Event('beforeunload', { cancelable: true }))"
NEEDS_TERMS = """async () => {
  const { apps, redraw } = await import("/ui/js/live.js");
  apps.get("titled").certificate = { state: "terms", needsTerms: true };
  redraw();
}"""


def file(name: str, size: int = 1) -> Any:
    return {"name": name, "mimeType": "application/octet-stream", "buffer": bytes(size)}


class WorkCase(WebPageCase):
    def setUp(self) -> None:
        super().setUp()
        self.page.locator("main[data-view]").wait_for()
        self.show("#/")
        self.reload()

    def reload(self) -> None:
        self.page.reload()
        self.page.locator("main[data-view]").wait_for()

    def would_ask(self) -> bool:
        return bool(self.page.evaluate(WOULD_ASK))

    def back(self, view: str = "#/") -> None:
        self.page.go_back()
        self.page.locator(f"main[data-view='{view}']").wait_for()

    def hold(self, pattern: str) -> list[Route]:
        """Delay the next such request; :meth:`held` returns it."""
        routes: list[Route] = []
        self.page.route(pattern, routes.append, times=1)
        return routes

    def held(self, routes: list[Route]) -> Route:
        wait_until(lambda: self.page.evaluate("0") or routes, "the page has sent its request")
        return routes[0]

    def labelled(self, label: str) -> Locator:
        return self.page.get_by_label(label, exact=True)

    def outcome(self, text: str) -> tuple[str, str]:
        """Wait until the newest line of the history with this text has ended."""

        def ended() -> list[tuple[str, str]]:
            lines = [line for line in self.api("/actions")["actions"] if line["text"] == text][:1]
            return [(one["outcome"], one["detail"]) for one in lines if one["outcome"] != "running"]

        wait_until(ended, f"the history has the end of: {text}", 60)
        return ended()[0]

    def project(self, name: str, scripts: dict[str, str] | None = None) -> Path:
        self.addCleanup(self.service.run, "delete", name, "--purge")
        return write_app(self.service.directory / name, name, scripts)


class CancelTests(WorkCase):
    def test_dialog_cannot_be_left_while_its_action_runs_and_then_shows_the_outcome(self) -> None:
        self.show("#/apps/shop")
        self.choose("Make private")
        request = self.hold("**/shop/private")
        self.button("Make private", self.dialog()).click()
        route = self.held(request)
        self.assertTrue(self.button("Cancel", self.dialog()).is_disabled())
        for _ in range(3):
            self.page.keyboard.press("Escape")
        self.page.mouse.click(2, 400)
        self.back()
        self.assertTrue(self.would_ask())
        route.fulfill(status=409, json={"error": {"message": "it was refused"}})
        self.dialog().get_by_text("it was refused").wait_for()
        self.assertFalse(self.would_ask())
        self.page.keyboard.press("Escape")
        self.dialog().wait_for(state="detached")

    def test_cancel_ends_an_archives_upload_and_nothing_is_deployed(self) -> None:
        self.show("#/apps/shop")
        self.button("Deploy").click()
        self.dialog().locator("[type=file]").set_input_files(file("shop.zip", 3 << 20))
        piece = self.hold("**/uploads/*?offset=1048576")
        self.button("Deploy", self.dialog()).click()
        self.held(piece)
        with self.page.expect_response(lambda got: got.request.method == "DELETE"):
            self.button("Cancel", self.dialog()).click()
        self.assertEqual([*self.service.home.glob("run/uploads/*")], [])
        self.assertEqual(self.api("/apps/shop/builds")["builds"], [])

    def test_dialog_that_is_slow_to_load_opens_once(self) -> None:
        self.show("#/apps/shop")
        first = self.hold("**/shop/releases")
        self.button("Deploy").click()
        route = self.held(first)
        self.button("Deploy").click()
        self.dialog().wait_for()
        with self.page.expect_request_finished(lambda sent: sent.url.endswith("/releases")):
            route.continue_()
        self.page.evaluate("fetch('/ui/icon.svg').then(() => new Promise(requestAnimationFrame))")
        self.assertEqual(self.page.locator("dialog").count(), 1)

    def deploy_elsewhere(self, name: str, source: Path, *options: str) -> subprocess.Popen[bytes]:
        words = [*OOD, "deploy", name, str(source), *options]
        quiet = subprocess.DEVNULL
        process = subprocess.Popen(words, env=self.service.environment, stdout=quiet, stderr=quiet)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.show(f"#/apps/{name}/releases")
        return process

    def test_cancelled_deployment_frees_the_app_and_a_switch_offers_no_cancel(self) -> None:
        source = self.project("blog")
        self.service.ood("init", "blog", str(source))
        self.service.ood("start", "blog")
        write_app(source, "slow", {"build": "echo building; sleep 600"})
        cancelled = self.deploy_elsewhere("blog", source, "--build")
        job = self.page.get_by_role("region", name="Deployment", exact=True)
        job.get_by_text("sleep 600").first.wait_for()
        self.button("Cancel", job).click()
        self.assertNotEqual(cancelled.wait(60), 0)
        self.choose("Restart")
        self.said("blog restarted")

        (write_app(source, "late") / "server.js").write_text(STARTS_ON_SIGN)
        switching = self.deploy_elsewhere("blog", source)
        job.locator(".steps .last", has_text="new worker").wait_for()
        self.assertEqual(self.button("Cancel", job).count(), 0)
        (self.service.home / "apps/blog/data/go").touch()
        self.assertEqual(switching.wait(60), 0)

    def test_cancel_asks_before_it_interrupts_a_migration(self) -> None:
        source = self.project("blog")
        self.service.ood("init", "blog", str(source))
        self.service.ood("start", "blog")
        self.service.ood("config", "-a", "blog", "-s", "releaseCommand", "expr 600 + 71; sleep 600")
        migrating = self.deploy_elsewhere("blog", write_app(source, "next"))
        job = self.page.get_by_role("region", name="Deployment", exact=True)
        job.locator("pre", has_text="671").wait_for(state="attached")
        self.button("Cancel", job).click()
        self.button("Let it finish").click()
        self.assertIsNone(migrating.poll())
        self.button("Cancel", job).click()
        self.button("Cancel the deployment").click()
        self.assertNotEqual(migrating.wait(60), 0)


class FormTests(WorkCase):
    def test_reload_asks_only_while_a_setting_is_unsaved(self) -> None:
        self.show("#/apps/shop/all")
        self.assertFalse(self.would_ask())
        self.labelled("killTimeout").fill("31s")
        self.back()
        with self.page.expect_event("dialog") as question:
            self.page.evaluate("setTimeout(() => location.reload())")
        question.value.dismiss()
        self.show("#/apps/shop/all")
        self.assertEqual(self.labelled("killTimeout").input_value(), "31s")
        self.button("Discard").click()
        self.assertFalse(self.would_ask())

    def test_new_apps_table_outlasts_navigation_and_a_name_given_twice_is_refused(self) -> None:
        source = self.project("titled")
        (source / "server.js").write_text(TITLED)
        self.show("#/add")
        self.assertFalse(self.would_ask())
        self.labelled("Name").fill("titled")
        self.labelled("Source").fill(str(source))
        plan = self.hold("**/first-plan")
        self.button("Install and start").click()
        route = self.held(plan)
        self.show("#/")
        route.continue_()
        self.said("titled is not installed yet")
        self.back("#/add")
        self.labelled("Value for BLOG_TITLE").fill("typed")
        self.show("#/")
        self.assertTrue(self.would_ask())
        self.back("#/add")
        self.button("Add a variable").click()
        self.labelled("Name").last.fill("BLOG_TITLE")
        self.button("Install and start").click()
        self.page.get_by_text("has BLOG_TITLE, which is also in the table").wait_for()
        self.button("Remove this row").click()
        self.button("Install and start").click()
        self.page.get_by_role("heading", name="titled is online").wait_for()
        self.assertEqual(self.ask("/", "titled"), "title=typed")
        self.assertFalse(self.would_ask())
        stored = self.page.evaluate("Object.keys({ ...localStorage, ...sessionStorage })")
        self.assertEqual(stored, ["ood-key"])
        self.page.evaluate(NEEDS_TERMS)
        self.button("Set up HTTPS", self.labelled("Result")).wait_for()

    def test_app_whose_build_failed_is_added_again_with_its_name_and_source(self) -> None:
        source = self.project("broken")
        (source / "package.json").write_text("{")
        self.service.run("init", "broken", str(source))
        self.show("#/apps/broken")
        self.page.get_by_role("link", name="Add it again").click()
        values = [self.labelled(label).input_value() for label in ("Name", "Source")]
        self.assertEqual(values, ["broken", str(source)])
        self.assertFalse(self.would_ask())

    def test_history_names_a_removed_channel(self) -> None:
        channel = self.api("/notify/targets", "POST", {"command": ["/bin/true"]})
        self.service.ood("notify", "remove", channel["id"])
        self.assertEqual(self.outcome("Remove a notification channel"), ("done", "/bin/true"))


class FileTests(WorkCase):
    if NEEDS_ROOT:
        skip = NEEDS_ROOT

    def setUp(self) -> None:
        super().setUp()
        if "site" not in {app["name"] for app in self.api("/apps")["apps"]}:
            source = write_app(self.service.directory / "site", "site", {"start": "node server.js"})
            (source / "public/pages").mkdir(parents=True)
            for page in ("index.html", "pages/about.html"):
                (source / "public" / page).write_text("<p>committed")
            self.service.ood("init", "site", str(source))

    def as_app(self, script: str) -> str:
        return self.service.ood("run", "site", "--", "sh", "-ec", script)

    def upload(self, *files: Any) -> None:
        self.page.locator("input[type=file]").set_input_files(files)

    def test_edited_text_outlasts_escape_and_back(self) -> None:
        self.as_app("echo one >notes.txt; ln -s notes.txt link.txt")
        self.show("#/apps/site/files")
        self.page.get_by_role("cell", name="link.txt symlink").wait_for()
        self.button("Edit notes.txt").click()
        self.dialog().wait_for()
        self.assertFalse(self.would_ask())
        self.labelled("Content").fill("two")
        for _ in range(3):
            self.page.keyboard.press("Escape")
        self.back()
        self.assertTrue(self.would_ask())
        self.button("Save").click()
        self.said("Saved notes.txt")
        self.assertEqual(self.as_app("cat notes.txt"), "two")

    def test_each_file_that_was_not_uploaded_is_named_and_the_others_arrive(self) -> None:
        self.show("#/apps/site/files")
        piece = self.hold("**/input?end=true")
        self.upload(file("cut.bin", 3 << 20), file("x" * 300), file("last.bin"))
        self.held(piece).abort("internetdisconnected")
        self.page.get_by_role("cell", name="last.bin", exact=True).wait_for()
        notice = self.page.get_by_role("alert").filter(has_text="cut.bin was not uploaded")
        self.assertIn("xxx was not uploaded", notice.inner_text())
        self.assertEqual(self.as_app("ls *.bin").split(), ["last.bin"])
        self.assertEqual(self.outcome("Upload cut.bin to site")[0], "failed")
        self.assertEqual(self.outcome("Upload last.bin to site"), ("done", ""))

    def test_upload_can_be_cancelled_from_another_directory(self) -> None:
        self.show("#/apps/site/files")
        piece = self.hold("**/input?end=false")
        self.upload(file("first.dat", 3 << 20), file("second.dat"))
        route = self.held(piece)
        self.show("#/apps/site/files/public")
        self.assertTrue(self.would_ask())
        self.button("Cancel").click()
        route.continue_()
        for name in ("first.dat", "second.dat"):
            self.page.get_by_text(f"{name} was not uploaded: cancelled").wait_for()
        self.assertNotIn(".dat", self.as_app("ls -A"))
        self.assertFalse(self.would_ask())

    def test_running_command_is_protected_and_history_has_its_line_and_end(self) -> None:
        self.show("#/apps/site/command")
        self.labelled("Command").fill("KEY=hunter2 node missing.js")
        self.back()
        self.show("#/apps/site/command")
        self.button("Run").click()
        self.page.get_by_text("Exit status 1").wait_for()
        line = "Run as site: KEY=*** node missing.js"
        self.assertEqual(self.outcome(line), ("failed", "exit status 1"))
        self.assertFalse(self.would_ask())
        self.labelled("Command").fill("sleep 600")
        self.button("Run").click()
        self.button("Stop").wait_for()
        self.assertTrue(self.would_ask())
        self.page.once("dialog", lambda question: question.accept())
        self.page.reload()
        self.page.get_by_text("continued after a reload").wait_for()
        self.button("Stop").click()
        self.assertEqual(self.outcome("Run as site: sleep 600")[0], "interrupted")

    def test_directory_with_code_is_restored_and_a_newer_file_is_moved_back(self) -> None:
        if not shutil.which("restic"):
            self.skipTest("restic is not installed")
        self.show("#/apps/site/files")
        self.button("Restore a deleted file").click()
        self.page.get_by_role("heading", name="site has no backup yet").wait_for()
        self.button("Close").click()
        self.as_app("cd public; echo old | tee logo.png pages/gone.png")
        self.service.ood("backup", "now")
        self.as_app("cd public; echo new | tee logo.png pages/added.png; rm pages/gone.png")
        self.button("Restore public").click()
        self.dialog().get_by_text("loses the files that were added since").wait_for()
        self.button("Restore", self.dialog()).click()
        previous = self.page.get_by_role("link", name="Open the previous version")
        previous.or_(self.page.locator("dialog .error:visible")).wait_for()
        self.assertEqual(self.page.locator("dialog .error:visible").all_inner_texts(), [])
        found = self.as_app("cd public; cat logo.png; ls pages; [ -w index.html ] || echo code")
        self.assertEqual(found.split(), ["old", "about.html", "gone.png", "code"])
        self.assertIn("~/.set-aside/", self.outcome("Restore public of site from a backup")[1])
        previous.click()
        for name in ("public/", "pages/"):
            self.page.get_by_role("link", name=name, exact=True).click()
        self.button("Rename added.png").click()
        self.labelled("New name").fill("public/pages/added.png")
        self.button("Rename", self.dialog()).click()
        self.dialog().wait_for(state="detached")
        self.assertEqual(self.as_app("cat public/pages/added.png"), "new\n")

"""Every action of the web page, in Chromium against the real service with real apps."""

from __future__ import annotations

import contextlib
import json
import re
import shutil
import sqlite3
import subprocess
from contextlib import closing
from datetime import datetime, timezone
from typing import Any

from ood.traffic.historyfile import ADD, TABLE
from tests.certs.pki import write_pair
from tests.integration.web import access, commands, long_sessions, server, services
from tests.support.http import Client
from tests.support.ood import wait_until
from tests.support.pebble import MISSING, Pebble
from tests.support.ports import free_ports
from tests.support.webpage import TIDY, WebPageCase, write_app

SHOP = "shop.example.com"
OBTAINED_SECONDS = 60
"""How long the CA and its challenges may take on a busy machine."""
SLOW_BUILD = (
    "node -e \"console.log('building \\\\x1b[1mit\\\\x1b[22m'); setTimeout(() => {}, 60000)\""
)

PASTE = """
(text) => {
  const clipboardData = new DataTransfer();
  clipboardData.setData("text", text);
  const event = new ClipboardEvent("paste", { clipboardData, bubbles: true, cancelable: true });
  document.activeElement.dispatchEvent(event);
}
"""


class WebPageTests(
    access.LogIn,
    access.Access,
    commands.Commands,
    long_sessions.Lasting,
    server.Server,
    services.Services,
):
    """Every action of the page does what it says."""

    def test_stop_start_restart(self) -> None:
        """An app can be stopped after a confirmation, started, and restarted."""
        self.show("#/apps/shop/workers")
        self.choose("Stop")
        self.button("Cancel", self.dialog()).click()
        self.assertTrue(self.status()["running"])
        self.choose("Stop")
        self.button("Stop", self.dialog()).click()
        self.said("shop stopped")
        self.assertEqual(self.status()["state"], "stopped")
        self.page.locator("h1 + .badge", has_text="stopped").wait_for()
        # A stopped app's worker count is not 0, so it is neither shown nor editable here.
        self.assertFalse(self.button("Add a worker").is_visible())
        self.button("Start").click()
        self.said("shop started")
        before = self.status()["workers"][0]["pid"]
        self.choose("Restart")
        self.page.locator(".progress", has_text=re.compile("Restarting: .*worker")).wait_for()
        self.said("shop restarted")
        self.assertNotEqual(self.status()["workers"][0]["pid"], before)

    def test_private_link_lets_the_owner_in_until_the_app_is_published(self) -> None:
        """The link is on another site than the app, which has no certificate."""
        self.addCleanup(self.service.ood, "publish", "shop")
        self.show("#/apps/shop")
        self.choose("Make private")
        self.button("Make private", self.dialog()).click()
        with self.page.context.expect_page() as opened:
            self.page.get_by_role("link", name="Open the private link").click()
        site = opened.value
        self.addCleanup(site.close)
        site.wait_for_url(re.compile(r"shop\.localhost:\d+/$"))
        self.assertNotIn("This site is private", site.content())
        self.assertEqual(site.evaluate("document.referrer + document.cookie"), "")
        for action, said, status in (
            ("Replace link", "has a new link", 403),
            ("Publish", "is published", 200),
        ):
            self.button(action).click()
            self.button(action, self.dialog()).click()
            self.said(f"shop {said}")
            self.assertEqual(site.evaluate("fetch('/').then(({ status }) => status)"), status)

    def test_workers_can_be_added_and_removed_except_the_last(self) -> None:
        """Workers can be added and removed one at a time, except for the last one."""
        self.show("#/apps/shop/workers")
        self.button("Add a worker").click()
        self.said("shop scaled")
        self.page.locator("tbody tr:nth-child(2)").wait_for()
        self.assertEqual(self.status()["wanted"], 2)
        self.button("Remove a worker").click()
        self.said("shop scaled")
        self.page.locator("tbody tr:nth-child(2)").wait_for(state="detached")
        self.assertTrue(self.button("Remove a worker").is_disabled())

    def test_clients_get_the_maintenance_message(self) -> None:
        """Clients get the maintenance message; an invalid hold time is flagged at its field."""
        self.show("#/apps/shop")
        self.choose("Start maintenance")
        self.dialog().get_by_label("Message for visitors").fill("Back at noon")
        self.dialog().get_by_label("Hold requests for").fill("soon")
        self.button("Start maintenance", self.dialog()).click()
        self.dialog().locator(".field .error", has_text="soon").wait_for()
        self.dialog().get_by_label("Hold requests for").fill("0s")
        self.button("Start maintenance", self.dialog()).click()
        self.said("shop is in maintenance")
        self.assertIn("Back at noon", self.ask("/"))
        self.page.locator("h1 + .badge", has_text="maintenance").wait_for()
        self.choose("End maintenance")
        self.said("shop is back from maintenance")
        self.assertEqual(self.ask("/"), "first")

    def test_settings_are_validated_saved_and_reset(self) -> None:
        """Invalid settings are flagged at their fields; valid ones can be saved and reset."""
        self.show("#/apps/shop/all")
        self.page.get_by_label("killTimeout", exact=True).fill("forever")
        self.page.get_by_label("env", exact=True).fill('{"COLOUR": ')
        self.button("Save").click()
        self.page.locator(".setting.edited .error", has_text="is not JSON").wait_for()
        self.page.get_by_label("env", exact=True).fill('{"COLOUR": "blue"}')
        self.button("Save").click()
        wrong = self.page.locator(".setting", has_text="killTimeout").locator(".error")
        wrong.filter(has_text="forever").wait_for()
        focused = self.page.evaluate("document.activeElement.name")
        self.assertEqual(focused, "killTimeout")
        self.assertEqual(self.config()["env"], {})
        self.page.get_by_label("killTimeout", exact=True).fill("12s")
        self.button("Save").click()
        self.said("Saved")
        self.assertEqual(self.config()["killTimeout"], 12_000)
        self.assertEqual(self.config()["env"], {"COLOUR": "blue"})
        self.button("Reset killTimeout").click()
        self.button("Reset env").click()
        self.page.get_by_text("2 unsaved changes").wait_for()
        self.button("Save").click()
        self.said("Saved")
        self.assertEqual((self.config()["killTimeout"], self.config()["env"]), (30_000, {}))
        self.page.get_by_label("Find a setting").fill("cron expression")
        self.assertEqual(self.page.locator(".setting:visible").count(), 0)
        self.page.get_by_label("Find a setting").fill("expBackoffRestartDelay")
        self.assertEqual(self.page.locator(".setting:visible").count(), 1)

    def test_only_settings_for_the_chosen_type_are_offered(self) -> None:
        self.show("#/apps/shop/all")
        workers = self.page.locator(".group", has=self.page.get_by_role("heading", name="Workers"))
        instances = workers.get_by_label("instances", exact=True)
        fallback = self.page.get_by_label("fallback", exact=True)
        instances.wait_for()
        self.assertFalse(fallback.is_visible())
        self.page.get_by_label("type", exact=True).select_option("static")
        fallback.wait_for()
        self.assertFalse(self.page.get_by_label("killTimeout", exact=True).is_visible())
        self.button("Discard").click()

    def test_usual_settings_can_be_set_without_knowing_key_names(self) -> None:
        """Variables, redirects, logins and memory can be set without knowing key names."""
        self.show("#/apps/shop/env")
        self.button("Add a variable").click()
        self.page.evaluate(PASTE, "export A='x #y'\nB=1 # one\nKEY=\"BEGIN\nEND\"\n")
        self.save()
        self.show("#/apps/shop/domains")
        self.button("Add a redirect").click()
        self.page.get_by_label("From", exact=True).fill("/old")
        self.page.get_by_label("To", exact=True).fill("302 /new")
        self.save()
        self.assertEqual(self.page.get_by_label("To of /old").input_value(), "302 /new")
        self.show("#/apps/shop/settings")
        self.button("Add a login").click()
        self.page.get_by_label("Password", exact=True).fill("correct horse")
        self.button("Save").click()
        self.page.get_by_text("has a password without a name").wait_for()
        self.page.get_by_label("Name", exact=True).last.fill("ann")
        self.page.get_by_label("Memory").select_option("512 MB")
        self.button("Save").click()
        self.said("Saved")
        config = self.config()
        self.assertEqual(config["env"], {"A": "x #y", "B": "1", "KEY": "BEGIN\nEND"})
        self.assertEqual(config["redirects"], {"/old": {"to": "/new", "status": 302}})
        self.assertEqual(config["maxMemoryRestart"], 512 << 20)
        with Client(self.service.http_port, "shop.localhost") as client:
            self.assertEqual(client.ask("/").status, 401)
        self.page.get_by_label("Memory").select_option("no limit")
        for view, names in (("settings", "ann"), ("env", "A B KEY"), ("domains", "/old")):
            self.show(f"#/apps/shop/{view}")
            for name in names.split():
                self.button(f"Remove {name}").click()
            self.save()
        self.assertEqual(self.ask("/"), "first")
        self.page.get_by_role("link", name="All settings").click()
        self.page.get_by_label("Find a setting").wait_for()

    def save(self) -> None:
        self.button("Save").click()
        self.said("Saved")

    def config(self) -> Any:
        return self.api("/apps/shop/config")

    def test_log_lines_appear_live_and_can_be_filtered(self) -> None:
        """Log lines appear live and can be filtered by text, stream and worker."""
        self.show("#/apps/shop/log")
        lines = self.page.locator(".log .l")
        lines.filter(has_text="shop listens").first.wait_for()
        self.ask("/a-page")
        lines.filter(has_text="asked for /a-page").first.wait_for()
        self.page.get_by_label("Search the log").fill("A-PAGE")
        self.assertEqual({"/a-page" in text for text in lines.all_inner_texts()}, {True})
        self.ask("/other")
        self.ask("/a-page?2")
        lines.filter(has_text="/a-page?2").first.wait_for()
        self.assertEqual(lines.filter(has_text="/other").count(), 0)
        self.page.get_by_label("Search the log").fill("")
        self.page.get_by_label("Stream").select_option("err")
        self.assertEqual(lines.filter(has_text="asked for").count(), 0)
        lines.filter(has_text="shop warns").first.wait_for()
        self.page.get_by_label("Stream").select_option("")
        self.page.get_by_label("Worker", exact=True).select_option("0")
        lines.filter(has_text="shop listens").first.wait_for()
        self.ask("/colours")
        lines.filter(has_text="green and linked").first.wait_for()
        self.button("Pause").click()
        self.ask("/unseen")
        self.page.get_by_text(re.compile("paused, 1 newer")).wait_for()
        self.assertEqual(lines.filter(has_text="/unseen").count(), 0)
        self.button("Resume").click()
        lines.filter(has_text="/unseen").first.wait_for()
        # Lines older than those shown can still be found.
        self.ask("/needle")
        self.ask("/many")
        self.show("#/")
        self.show("#/apps/shop/log")
        lines.filter(has_text="one of many").first.wait_for()
        self.assertEqual(lines.filter(has_text="/needle").count(), 0)
        self.button("Older lines").click()
        lines.filter(has_text="/needle").first.wait_for()
        self.show("#/")
        self.show("#/apps/shop/log")
        self.page.get_by_label("Search the log").fill("NEEDLE")
        lines.filter(has_text="/needle").first.wait_for()
        with self.page.expect_download() as saved:
            self.button("Download").click()
        self.assertIn("0 out asked for /needle", saved.value.path().read_text())
        self.page.get_by_label("Search the log").fill("")

    def test_older_requests_can_be_loaded_searched_and_downloaded(self) -> None:
        """Older requests can be loaded with "Older lines", searched and downloaded."""
        request = '127.0.0.1 - - [02/Jan/2026:03:04:05 +0000] "GET /{} HTTP/1.1" 200 5'
        requests = [request.format(path) for path in ("needle", *["hay"] * 510, "end")]
        written = self.service.home / "logs/shop/access/current.log"
        written.parent.mkdir()
        written.write_text("\n".join([*requests, ""]))
        lines = self.page.locator(".log .l")
        self.show("#/apps/shop/log")
        self.page.get_by_label("Stream").select_option("access")
        lines.filter(has_text="/end").wait_for()
        self.assertEqual(lines.filter(has_text="/needle").count(), 0)
        self.button("Older lines").click()
        lines.filter(has_text="/needle").wait_for()
        self.assertEqual(lines.count(), 512)
        self.page.get_by_label("Search the log").fill("NEEDLE")
        self.page.get_by_text("1 line", exact=True).wait_for()
        with self.page.expect_download() as saved:
            self.button("Download").click()
        self.assertEqual(saved.value.path().read_text(), f"{requests[0]}\n")
        self.show("#/apps/shop")

    def test_deployment_shows_progress_and_can_be_undone(self) -> None:
        """A deployment shows progress, can be cancelled, and can be rolled back."""
        second = write_app(self.service.directory / "second", "second")
        for command in (["init", "-q"], ["add", "."], ["commit", "-qm", "Say second"]):
            identity = ["-c", "user.name=Ann", "-c", "user.email=ann@shop.example"]
            subprocess.run(["git", "-C", second, *identity, *command], check=True)
        slow = write_app(self.service.directory / "slow", "slow", {"build": SLOW_BUILD})
        self.show("#/apps/shop/releases")
        self.deploy("/no/such/place")
        self.page.locator(".failure, form .error:visible").first.wait_for()
        self.page.evaluate(TIDY)
        self.deploy(second)
        self.said("deployment succeeded")
        self.assertEqual(self.ask("/"), "second")
        release = self.page.locator("tbody tr", has_text="Say second")
        release.get_by_text(re.compile("^[0-9a-f]{7}$")).wait_for()
        self.deploy(slow, build=True)
        self.page.locator(".job .output", has_text="building it").wait_for()
        self.page.locator(".job .steps li").first.wait_for()
        # The deployment continues while another view is open.
        self.show("#/about")
        self.show("#/apps/shop/releases")
        self.page.locator(".job .output", has_text="building it").wait_for()
        self.button("Cancel").click()
        self.said("deployment cancelled")
        self.assertEqual(self.ask("/"), "second")
        self.deploy(self.shop)
        self.said("deployment succeeded")
        self.assertEqual(self.ask("/"), "first")
        newest = self.page.locator("tbody tr").first
        newest.filter(has_text=str(self.shop)).get_by_text("Current", exact=True).wait_for()
        self.page.locator("tbody tr").nth(1).get_by_text("cancelled").wait_for()
        release.get_by_role("button", name="Roll back to").click()
        self.dialog().get_by_label("Also restore its data").check()
        self.button("Roll back", self.dialog()).click()
        self.said("shop now runs")
        self.assertEqual(self.ask("/"), "second")
        undo = self.page.get_by_role("row").filter(has_text="Rollback with data to Say second")
        undo.get_by_role("button", expanded=False).click()
        undo.get_by_role("button", name="Restore the snapshot").click()
        self.dialog().get_by_text("Its code changes too, to release").wait_for()
        self.button("Restore", self.dialog()).click()
        wait_until(lambda: self.ask("/") == "first", "the rollback is undone")
        self.button("Run from its own directory").click()
        self.button("Roll back", self.dialog()).click()
        self.said("shop now runs from its own directory")
        newest.filter(has_text="own directory").get_by_text("Current", exact=True).wait_for()
        self.assertEqual(self.ask("/"), "first")

    def test_death_appears_live_and_links_to_the_log(self) -> None:
        """A death appears live with its error, and links to the log at that time."""
        self.show("#/apps/shop/deaths")
        with contextlib.suppress(OSError):
            self.ask("/die")
        self.page.locator(".death", has_text="kaboom").first.wait_for()
        wait_until(lambda: self.status()["state"] == "online", "the worker is replaced")
        self.ask("/later")
        self.page.get_by_role("link", name="Log at that time").first.click()
        self.page.locator(".log .l", has_text="Error: kaboom").first.wait_for()
        self.button("Go to now").click()
        self.page.locator(".log .l", has_text="asked for /later").first.wait_for()

    def test_add_and_delete(self) -> None:
        """An app can be added and started; deleting it requires typing its name."""
        other = write_app(self.service.directory / "other", "other")
        self.show("#/add")
        self.button("Add from this server").click()
        self.dialog().get_by_label("Name").fill("not a name")
        self.dialog().get_by_label("Directory").fill(str(other))
        self.dialog().get_by_label("Script").fill("server.js")
        # Don't let ood assign the port: several services run on a test machine at once.
        self.dialog().get_by_label("Port").fill(str(free_ports(1)[0]))
        self.button("Add", self.dialog()).click()
        self.dialog().locator(".error:visible").first.wait_for()
        self.dialog().get_by_label("Name").fill("other")
        self.button("Add", self.dialog()).click()
        self.said("other started")
        self.show("#/")
        self.page.get_by_label("Find an app").fill("oth")
        rows = self.page.locator(".apps tbody tr")
        rows.nth(1).wait_for(state="detached")
        rows.first.get_by_text("online").wait_for()
        self.show("#/apps/other")
        self.choose("Delete")
        self.assertTrue(self.button("Delete", self.dialog()).is_disabled())
        self.dialog().get_by_label("Type other to confirm").fill("other")
        self.dialog().get_by_label("Also remove its releases, data").check()  # and its user
        self.button("Delete", self.dialog()).click()
        self.said("other deleted")
        self.assertNotIn("other", self.service.ood("status"))

    def test_erasing_backups_shows_what_remains(self) -> None:
        (directory := self.service.directory / "erased").mkdir()
        (directory / "index.html").write_text("hello")
        self.service.ood("init", "other", "--static", str(directory))
        self.show("#/apps/other")
        self.choose("Delete")
        self.dialog().get_by_label("Type other to confirm").fill("other")
        self.dialog().get_by_label("Also erase its backups").check()
        self.button("Delete", self.dialog()).click()
        self.page.get_by_text("other has its own directory").wait_for()
        self.assertNotIn("other", self.service.ood("status"))

    def test_uploaded_archive_becomes_a_running_app(self) -> None:
        """An uploaded archive becomes a running app; a missing source is flagged."""
        source = write_app(self.service.directory / "sent", "sent")
        archive = shutil.make_archive(str(self.service.directory / "site"), "zip", source)
        self.show("#/add")
        self.page.get_by_label("Name").fill("sent")
        self.button("Install and start").click()
        self.page.locator(".field .error", has_text="is missing").wait_for()
        self.page.get_by_label("Source").fill("/another/site")
        self.page.get_by_label("Or an archive").set_input_files(archive)
        self.assertEqual(self.page.get_by_label("Source").input_value(), "")
        self.button("Install and start").click()
        self.page.get_by_role("heading", name="sent is online").wait_for()
        self.assertEqual(self.page.get_by_label("Name").input_value(), "")
        self.page.locator("a:focus", has_text="View app").wait_for()
        self.assertEqual(self.status("sent")["state"], "online")
        self.assertEqual(self.ask("/", "sent"), "sent")
        self.show("#/apps/sent/releases")
        self.page.get_by_text("Current", exact=True).wait_for()
        own = self.page.get_by_role("button", name="Run from its own directory")
        self.assertEqual(own.count(), 0, "it has none")
        self.service.ood("delete", "sent", "--purge")

    def test_add_of_several(self) -> None:
        """The page asks which project to use, and reports an app that doesn't start."""
        source = self.service.directory / "several"
        for name, script in (("good", "node s.js"), ("bad", "node -e 'process.exit(3)'")):
            (source / name).mkdir(parents=True)
            package = json.dumps({"scripts": {"start": script}})
            (source / name / "package.json").write_text(package)
        self.show("#/add")
        self.page.get_by_label("Name").fill("several")
        self.page.get_by_label("Source").fill(str(source))
        self.button("Install and start").click()
        self.dialog().get_by_role("radio", name="bad").check()
        self.button("Continue", self.dialog()).click()
        self.page.get_by_role("heading", name="several is installed, but doesn't start").wait_for()
        self.assertEqual(self.page.locator(".badge.ok, .toast.ok").count(), 0)
        self.page.get_by_role("link", name="See why", exact=True).click()
        self.page.get_by_text("exited with status 3").first.wait_for()
        self.service.ood("delete", "several", "--purge")

    def test_charts_show_the_selected_time_range(self) -> None:
        """The charts show the stored history for the selected time range."""
        now = datetime.now(timezone.utc).timestamp() // 60 * 60
        with closing(sqlite3.connect(self.service.home / "history.sqlite")) as database, database:
            database.execute(TABLE)
            row = ("shop", now - 3600, 600, 0, 5.0, 90.0, 1.0, 77 << 20)
            database.execute(ADD, row)
        self.show("#/apps/shop")
        self.page.get_by_label("Time range").select_option("Last 3 hours")
        memory = self.page.locator(".chart", has_text="Memory")
        memory.locator("svg[aria-label*='at most 77 MB']").wait_for()

    def test_custom_certificates_can_be_added_and_removed(self) -> None:
        """Custom certificates can be added and removed; a bad path is flagged at its field."""
        cert, key = write_pair(
            self.service.directory / "pair", ["shop.localhost"], datetime.now(timezone.utc)
        )
        self.show("#/certificates")
        self.button("Upload certificate").click()
        self.dialog().get_by_label("Certificate").set_input_files(cert)
        self.dialog().get_by_label("Private key").set_input_files(key)
        self.button("Upload", self.dialog()).click()
        self.said("shop.localhost added")
        self.button("Remove shop.localhost").click()
        self.button("Remove", self.dialog()).click()
        self.said("shop.localhost removed")
        self.button("Add from this server").click()
        self.dialog().get_by_label("Certificate").fill("pair/cert.pem")
        self.button("Add", self.dialog()).click()
        self.dialog().get_by_text("pair/cert.pem is not an absolute path").wait_for()
        self.dialog().get_by_text("is missing").wait_for()
        self.dialog().get_by_label("Certificate").fill("/no/such/file")
        self.dialog().get_by_label("Private key").fill(str(key))
        self.button("Add", self.dialog()).click()
        self.dialog().locator(".error:visible").first.wait_for()
        self.dialog().get_by_label("Certificate").fill(str(cert))
        self.button("Add", self.dialog()).click()
        self.said("shop.localhost added")
        self.button("Remove shop.localhost").click()
        self.button("Remove", self.dialog()).click()
        self.said("shop.localhost removed")

    def test_views_of_the_service_all_work(self) -> None:
        """Service settings, notifications, events and the services and about views all work."""
        self.show("#/settings")
        self.page.get_by_label("accessLog", exact=True).select_option("json")
        self.button("Save").click()
        self.said("Saved")
        self.assertEqual(self.api("/settings")["accessLog"], "json")
        self.button("Reset accessLog").click()
        self.button("Save").click()
        self.said("Saved")
        self.page.get_by_role("link", name="Notifications").click()
        self.button("Send a test message").click()
        self.said("There are no notification channels yet")
        self.show("#/events")
        self.page.locator(".feed li", has_text="accessLog").first.wait_for()
        self.show("#/services")
        self.page.get_by_text("No load-balanced services yet").wait_for()
        self.show("#/about")
        self.page.get_by_text("Twisted").wait_for()

    def test_overview_shows_alerts_until_they_are_resolved(self) -> None:
        """The overview shows alerts for apps in trouble, and drops them once resolved."""
        bad = self.service.directory / "bad"
        bad.mkdir()
        (bad / "server.js").write_text("setTimeout(() => process.exit(3), 50)")
        self.service.ood("init", "bad", "--cwd", str(bad), "--script", "server.js")
        self.show("#/")
        self.button("Start bad").click()
        alert = self.page.locator(".problems li", has_text="bad")
        self.button("Silence", alert).click(timeout=120_000)  # a problem only after a minute
        self.dialog().get_by_label("Silence for").select_option("1 day")
        self.button("Silence", self.dialog()).click()
        alert.get_by_text("silenced until").wait_for()
        self.assertTrue(self.status("bad")["problems"][0]["silencedUntil"])
        self.button("Unsilence", alert).click()
        self.button("Silence", alert).wait_for()
        alert.get_by_role("link", name="See why").click()
        self.page.locator(".death", has_text="status 3").first.wait_for()
        tool = self.service.directory / "tool"
        write_app(tool, "flows")
        (tool / "node_modules/node-red").mkdir(parents=True)
        (tool / "server.js").rename(tool / "node_modules/node-red/red.js")
        public = ("--set", "private", "false")
        self.service.add("tool", tool, "--script", "node_modules/node-red/red.js", *public)
        self.show("#/")
        offer = self.page.locator(".problems li", has_text="anyone who finds this app")
        offer.get_by_role("link", name="Set a password").click()
        self.button("Add a login").wait_for()
        self.service.ood("delete", "tool")
        schedule = ("--schedule", "0 4 * * *")
        self.service.ood("init", "report", "--cwd", str(bad), "--script", "server.js", *schedule)
        self.show("#/")
        self.button("Stop report").wait_for()
        self.assertFalse(self.button("Restart report").is_visible(), "that would run it")
        self.service.ood("delete", "report")
        self.show("#/apps/bad/deaths")
        self.service.ood("delete", "bad")
        self.page.get_by_text("There is no app with this name").wait_for()
        self.show("#/")
        alert.wait_for(state="detached")


class RenewTests(WebPageCase):
    """Certificates from an ACME CA."""

    if MISSING:
        skip = MISSING
    ca: Pebble

    @classmethod
    def prepare(cls) -> None:
        super().prepare()
        cls.ca = Pebble()
        cls.ca.start()
        cls.service.http_port, cls.service.https_port = cls.ca.http_port, cls.ca.tls_port

    @classmethod
    def ended(cls) -> None:
        cls.ca.stop()

    def serial(self) -> str:
        """Return the fingerprint of the CA's certificate for the shop, or "" if there is none."""
        listed = self.api("/certificates")["certificates"]
        fingerprints: list[str] = [
            one["fingerprint"] for one in listed if (one["name"], one["state"]) == (SHOP, "valid")
        ]
        return (fingerprints or [""])[0]

    def test_accepting_the_terms_gets_a_certificate_and_a_click_renews_it(self) -> None:
        """Accepting the CA's terms gets a waiting name its certificate, and a click renews it."""
        row = self.page.locator("tbody tr", has_text=SHOP)
        self.service.ood("config", "-a", "shop", "--set", "domains", SHOP)
        self.show("#/certificates")
        row.get_by_text("waiting").first.wait_for()
        self.button(f"Renew {SHOP}").click()
        self.page.locator("tr + tr .failure", has_text="no CA is configured").wait_for()
        self.page.evaluate(TIDY)
        self.show("#/settings")
        for key, value in (("acmeDirectory", self.ca.url), ("acmeCaFile", str(self.ca.ca_file))):
            self.page.get_by_label(key, exact=True).fill(value)
        self.button("Save").click()
        self.said("Saved")
        self.show("#/")
        notice = self.page.get_by_role("region", name="Terms")
        notice.get_by_text("no certificate can be issued").wait_for()
        self.assertEqual(self.page.get_by_text("terms have not been accepted").count(), 0)
        self.button("Accept the terms", notice).click()
        self.said("Accepted")
        notice.wait_for(state="hidden")
        self.show("#/certificates")
        wait_until(self.serial, "the CA has given a certificate", OBTAINED_SECONDS)
        row.get_by_text("valid").wait_for()
        row.get_by_text("Pebble").wait_for()
        before = self.serial()
        renew = self.button(f"Renew {SHOP}")
        renew.click()
        self.said(f"{SHOP} renewed")
        self.assertNotEqual(self.serial(), before)
        self.assertTrue(renew.is_enabled())
        self.button(f"Remove {SHOP}").click()
        self.button("Remove", self.dialog()).click()
        self.dialog().get_by_text("in use by shop").wait_for()
        self.button("Cancel", self.dialog()).click()
        self.show("#/events")
        self.page.locator(".feed li", has_text=f"{SHOP} has a certificate").first.wait_for()

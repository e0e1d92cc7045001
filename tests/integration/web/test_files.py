"""An app's files and commands in the web interface, as a developer in a browser."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from tests.integration.web.test_team import MARKUP, NEEDS_ROOT, PASSWORD, TeamCase
from tests.support.ood import wait_until

if TYPE_CHECKING:
    from playwright.sync_api import Page


class FileTests(TeamCase):
    if NEEDS_ROOT:
        skip = NEEDS_ROOT

    def developer(self, view: str) -> Page:
        if "blog" not in {app["name"] for app in self.api("/apps")["apps"]}:
            self.add_app("blog")
        self.api("/users/dev", "PUT", {"password": PASSWORD, "apps": ["blog"], "shell": True})
        page = self.log_in("dev")
        self.addCleanup(page.context.close)
        self.show(view, page)
        return page

    def as_app(self, script: str) -> str:
        return self.service.ood("run", "blog", "--", "sh", "-ec", script)

    def test_developer_uploads_edits_renames_downloads_and_deletes_a_file(self) -> None:
        page = self.developer("#/apps/blog/files")
        dialog, name = page.get_by_role("dialog"), f"{MARKUP}.txt"

        def click(label: str) -> None:
            within = dialog if dialog.count() else page
            within.get_by_role("button", name=label, exact=True).click()

        page.get_by_role("row").filter(has_text="server.js").get_by_text("read-only").wait_for()
        page.get_by_role("link", name="Open the data directory").click()
        page.get_by_role("link", name="Open the app directory").wait_for()
        upload = {"name": name, "mimeType": "text/plain", "buffer": b"one\r\n"}
        page.locator("input[type=file]").set_input_files(upload)
        click(f"Edit {name}")
        dialog.get_by_label("Content").fill("two\n")
        click("Save")
        dialog.wait_for(state="detached")
        self.assertEqual(self.as_app("od -An -c ~/*.txt").split(), ["t", "w", "o", r"\r", r"\n"])

        click(f"Edit {name}")
        dialog.get_by_label("Content").fill("three\n")
        self.as_app("echo theirs | tee ~/*.txt")
        click("Save")
        dialog.get_by_text("has changed since it was opened").wait_for()
        self.assertEqual(dialog.get_by_label("Content").input_value(), "three\n")
        click("Cancel")

        large = bytes(range(256)) * (10 << 10)
        page.locator("input[type=file]").set_input_files({**upload, "buffer": large})
        dialog.wait_for()
        click("Replace")
        page.get_by_role("cell", name="2.5 MB").or_(
            page.get_by_role("cell", name="2.6 MB")
        ).wait_for()
        click(f"Rename {name}")
        dialog.get_by_label("New name").fill("page.html")
        click("Rename")
        dialog.wait_for(state="detached")
        with page.expect_download() as download:
            click("Download page.html")
        self.assertTrue(Path(download.value.path()).read_bytes() == large)
        click("Delete page.html")
        click("Delete")
        wait_until(lambda: "page.html" not in self.as_app("ls ~"), "the file is deleted")

    def test_command_shows_live_output_and_its_status_and_can_be_stopped(self) -> None:
        page = self.developer("#/apps/blog/command")
        output = page.get_by_role("log", name="Output")
        page.get_by_label("Command", exact=True).fill(f"cat; echo '{MARKUP}' >&2; exit 3")
        page.get_by_role("button", name="Run", exact=True).click()
        page.get_by_text("Exit status 3").wait_for()
        self.assertEqual(output.inner_text().strip(), MARKUP)
        page.get_by_label("Command", exact=True).fill("echo $((6 * 7)); sleep 600")
        page.get_by_role("button", name="Run", exact=True).click()
        output.get_by_text("42").wait_for()
        page.get_by_role("button", name="Stop", exact=True).click()
        page.get_by_text("the command was stopped").wait_for()
        self.api("/users/dev", "PUT", {"shell": False})
        page = self.log_in("dev")
        self.addCleanup(page.context.close)
        self.show("#/apps/blog", page)
        self.assertEqual(page.get_by_role("link", name="Files", exact=True).count(), 0)

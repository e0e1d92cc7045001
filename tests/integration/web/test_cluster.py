"""The web page of a machine in a cluster, in Chromium."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from urllib.request import Request, urlopen

from twisted.trial.unittest import SynchronousTestCase

from tests.support.browser import Browser
from tests.support.seen import HEADERS
from tests.support.seenserver import APP

ROOT = Path(__file__).parents[3]


class MachinesPageTests(SynchronousTestCase):
    """The parts of the page that appear only in a cluster."""

    def setUp(self) -> None:
        self.browser = Browser()
        self.addCleanup(self.browser.close)
        command = [sys.executable, "-m", "tests.support.seenserver"]
        self.server = subprocess.Popen(
            command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        self.addCleanup(self.server.wait)
        self.addCleanup(self.server.stdin.close)
        self.addCleanup(self.server.stdout.close)
        self.base = f"http://127.0.0.1:{int(self.server.stdout.readline())}"
        code = Request(f"{self.base}/api/v1/login-code", b"", HEADERS, method="POST")
        with urlopen(code) as answer:
            self.page = self.browser.page(viewport={"width": 1280, "height": 800})
            self.page.goto(self.base + json.load(answer)["path"])

    def show(self, view: str) -> None:
        self.page.evaluate("hash => { location.hash = hash; }", view)
        self.page.locator(f"main[data-view='{view}']").wait_for()

    def test_page_shows_all_machines_and_flags_one_that_goes_down(self) -> None:
        """The page shows all machines' workers, logs and events, and flags one that goes down."""
        self.page.locator("nav").get_by_text("Cluster").click()
        self.page.locator("tbody tr", has_text="server3").get_by_text("online").wait_for()
        self.show(f"#/apps/{APP}/workers")
        self.assertEqual(self.page.locator("tbody tr", has_text="server2").count(), 2)
        self.show(f"#/apps/{APP}/log")
        self.page.locator(".log .l", has_text="hello from server3").wait_for()
        self.page.get_by_label("Worker", exact=True).select_option("0 on server2")
        self.page.locator(".log .l", has_text="hello from server3").wait_for(state="detached")
        self.show("#/events")
        self.page.locator("li", has_text="on server2").wait_for()

        self.show("#/")
        self.page.get_by_text("No problems").wait_for()
        self.server.stdin.write("server3\n")
        self.server.stdin.flush()
        self.page.get_by_text("No problems").wait_for(state="hidden")
        self.show("#/machines")
        self.page.locator("tbody tr", has_text="server3").get_by_text("down").wait_for()
        self.assertEqual(self.browser.faults, [])
        self.assertEqual(self.browser.refused(self.page), [])

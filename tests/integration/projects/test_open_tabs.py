"""A tab that was opened before an update loads the rest of its scripts after it, in Chromium.

Each project is built twice.
"""

from __future__ import annotations

import shutil
from typing import TYPE_CHECKING

from twisted.trial.unittest import SynchronousTestCase

from tests import FOR_REGISTRY
from tests.support.apps import SOURCES, require_registry
from tests.support.browser import Browser
from tests.support.ood import RunningOod

if TYPE_CHECKING:
    from playwright.sync_api import Page

BUILD_SECONDS = 900


class OpenTabTests(SynchronousTestCase):
    def start(self, project: str) -> None:
        require_registry()
        self.browser = Browser()
        self.addCleanup(self.browser.close)
        self.service = service = RunningOod(environment=FOR_REGISTRY)
        self.addCleanup(service.close)
        service.start()
        self.name, self.source = f"tab-{project}", service.directory / project
        for sources in ("projects", "open-tab"):
            shutil.copytree(SOURCES / sources / project, self.source, dirs_exist_ok=True)
        self.addCleanup(service.run, "delete", self.name, "--purge")
        self.build("init", self.name, str(self.source))
        service.ood("start", self.name)

    def build(self, *arguments: str) -> None:
        made = self.service.run(*arguments, seconds=BUILD_SECONDS)
        self.assertEqual(0, made.returncode, made.stdout + made.stderr)

    def update(self) -> None:
        (lazy,) = self.source.rglob("lazy.js")
        lazy.write_text(lazy.read_text().replace("first", "second"))
        self.build("update", self.name)

    def tabs(self, path: str = "/") -> list[Page]:
        """Open the site over plain HTTP/1.1 and over HTTP/2."""
        tabs = []
        for scheme, port in (("http", self.service.http_port), ("https", self.service.https_port)):
            tab = self.browser.page(ignore_https_errors=True)
            origin = f"{scheme}://{self.name}.localhost:{port}"
            tab.goto(origin + path)
            tab.get_by_text("ready").wait_for()
            self.assertEqual(f"{origin}/", tab.url)
            tabs.append(tab)
        return tabs

    def assert_load(self, tabs: list[Page], text: str) -> None:
        for tab in tabs:
            tab.click("#open")
            tab.get_by_text(text).wait_for()
        self.assertEqual([], self.browser.faults)

    def assert_tabs_work_on(self) -> None:
        first = self.tabs()
        self.update()
        second = self.tabs()
        self.assert_load(first, "first version")
        self.service.ood("rollback", self.name)
        self.assert_load(second, "second version")

    def test_vite(self) -> None:
        self.start("vite")
        self.assert_tabs_work_on()

    def test_sveltekit(self) -> None:
        self.start("sveltekit")
        self.assert_tabs_work_on()

    def test_nuxt(self) -> None:
        self.start("nuxt")
        self.assert_tabs_work_on()

    def test_next_with_a_form_and_a_redirect(self) -> None:
        self.start("next")
        self.service.ood("scale", self.name, "2")
        forms = self.tabs("/go")
        for tab in forms:
            tab.fill("[name=text]", "typed before")
        self.assert_tabs_work_on()
        self.service.ood("rollback", self.name, self.newest_release())
        for tab in forms:
            tab.click("#save")
            tab.get_by_text("saved typed before").wait_for()

    def newest_release(self) -> str:
        return str(self.service.json("releases", self.name)["releases"][0]["name"])

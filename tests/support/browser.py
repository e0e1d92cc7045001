"""Chromium driven by Playwright, with checks for script errors, CSP and accessibility."""

from __future__ import annotations

import os
import shutil
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from twisted.trial.unittest import SkipTest

from tests.support.apps import installed

if TYPE_CHECKING:
    from playwright.sync_api import Browser as Chromium
    from playwright.sync_api import Page, Playwright

NAMES = ("chromium", "chromium-browser", "google-chrome")
WAIT_MS = 60_000
"""Long enough for a worker to start on a busy machine."""
START_MS = 120_000
WATCH = """
window.refused = [];
document.addEventListener("securitypolicyviolation", (event) =>
  window.refused.push(`${event.violatedDirective} ${event.blockedURI} ${event.sourceFile}`));
"""
AXE = """
async () => {
  const { violations } = await axe.run(document, { resultTypes: ["violations"] });
  const shown = ({ html }) => html.slice(0, 160);
  return violations.map(({ id, nodes }) => `${id}: ${nodes.map(shown).join(" | ")}`);
}
"""


class _Driver:
    """The process's only Playwright: a second can't start while a class keeps its browser open."""

    _running: list[Playwright] = []  # once for each browser

    @classmethod
    def acquire(cls) -> Playwright:
        from playwright.sync_api import sync_playwright

        cls._running.append(cls._running[0] if cls._running else sync_playwright().start())
        return cls._running[0]

    @classmethod
    def release(cls) -> None:
        driver = cls._running.pop()
        if not cls._running:
            driver.stop()


class Browser:
    """One Chromium instance; each :meth:`page` has a fresh browser context.

    :raises SkipTest: Chromium or Playwright is missing.
    """

    def __init__(self) -> None:
        path = next(filter(None, map(shutil.which, NAMES)), None)
        if path is None:
            raise SkipTest("chromium is not installed")
        try:
            from playwright.sync_api import Error
        except ImportError:
            raise SkipTest("playwright is not installed") from None
        self._driver = _Driver.acquire()
        try:
            self._chromium = self._launch(path)
        except Error:
            _Driver.release()
            raise
        self.faults: list[str] = []

    def _launch(self, path: str) -> Chromium:
        """Launch Chromium, sandboxed if possible: root and many containers can't be."""
        from playwright.sync_api import Error

        launch = partial(self._driver.chromium.launch, executable_path=path, timeout=START_MS)
        if os.geteuid() != 0:
            with suppress(Error):
                return launch()
        return launch(args=["--no-sandbox"])

    def close(self) -> None:
        self._chromium.close()
        _Driver.release()

    def page(self, **options: Any) -> Page:
        """Open a page in a new context and collect its script errors in ``faults``."""
        context = self._chromium.new_context(**options)
        context.set_default_timeout(WAIT_MS)
        context.add_init_script(WATCH)
        page = context.new_page()
        page.on("pageerror", lambda error: self.faults.append(str(error)))
        return page

    def refused(self, page: Page) -> list[str]:
        """Return the Content Security Policy violations since the page was loaded."""
        found: list[str] = page.evaluate("window.refused")
        return found


def inaccessible(page: Page) -> list[str]:
    """Return the accessibility violations that axe-core finds."""
    if not page.evaluate("typeof axe === 'object'"):
        tools = installed("javascript", Path(__file__).parents[2] / "scripts")
        page.evaluate((tools / "node_modules/axe-core/axe.min.js").read_text())
    found: list[str] = page.evaluate(AXE)
    return found

"""Opens every view, menu and dialog that the web interface offers a user, and collects faults.

Requests that would change something are held back, and checked against their routes' roles.
``OOD_TEST_SCREENSHOTS`` names a directory for a picture of each screen, in each size and theme.
"""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from ood.api.operation import Role, Scope
from ood.api.operations import OPERATIONS
from ood.common.html_report import FILES
from tests.support.browser import Browser, inaccessible

if TYPE_CHECKING:
    from playwright.sync_api import Page, Response, ViewportSize

DESKTOP: ViewportSize = {"width": 1280, "height": 800}
PHONE: ViewportSize = {"width": 360, "height": 740}
MODULES = sorted(path for path in FILES.glob("js/*.js") if path.name != "report.js")
"""The page's modules; report.js runs only in a downloaded report."""
_DIALOG_CALL = re.compile(r"(?<!function )\bdialog\(\{|\.showModal\(")


class Tour:
    """One browser's visits. Screens that look alike are opened each time, but examined once.

    :ivar faults: where each fault was found.
    """

    def __init__(self, browser: Browser) -> None:
        self.faults: defaultdict[str, list[str]] = defaultdict(list)
        self._browser = browser
        self._shapes: set[str] = set()
        self._lines_run: set[str] = set()
        self._visitor = ""

    def page(self, visitor: str) -> Page:
        self._visitor = visitor
        page = self._browser.page(
            viewport=DESKTOP,
            ignore_https_errors=True,
            reduced_motion="reduce",
            permissions=["clipboard-read", "clipboard-write"],
        )
        page.add_init_script(path=Path(__file__).with_suffix(".js"))
        return page

    def walk(
        self,
        page: Page,
        start: Sequence[str],
        follow: str,
        *,
        role: Role,
        is_limited: bool,
        stubs: Mapping[str, object],
    ) -> list[str]:
        """Visit the views ``start`` and all linked ones that match ``follow``; return the screens.

        :param stubs: responses by path.
        """
        faults, screens = self._browser.faults, []

        def check_status(response: Response) -> None:
            if response.status >= 400:
                faults.append(f"status {response.status} for /{response.url.split('/', 3)[3]}")

        page.on("response", check_status)
        options = {"start": start, "follow": follow, "stubs": stubs}
        modules = [path.name for path in MODULES]
        page.evaluate("(options) => tour.begin(options)", {**options, "modules": modules})
        while True:
            step = page.evaluate("tour.next()")
            self._lines_run.update(re.findall(r"[\w-]+\.js:\d+", "".join(step["stacks"])))
            faults += step["faults"]
            faults += (
                f"a button sends {method} {path}, which the role doesn't allow"
                for method, path in step["changes"]
                if not _allows(role, is_limited, method, path)
            )
            self._report(f"on the way to {step['name'] or 'the end'}", faults)
            faults.clear()
            if step["name"] is None:
                break
            screens.append(step["name"])
            self.examine(page, step["name"])
        page.remove_listener("response", check_status)
        self._report("Content Security Policy", self._browser.refused(page))
        return screens

    def examine(self, page: Page, name: str) -> None:
        """Check the accessibility and width of what the page shows."""
        shape = page.evaluate("tour.shape()")
        if shape in self._shapes:
            return
        self._shapes.add(shape)
        # Two runs of axe-core cover both sizes and both themes.
        for size, viewport, is_dark in (("phone", PHONE, True), ("desktop", DESKTOP, False)):
            page.set_viewport_size(viewport)
            self._photograph(page, name, size)
            page.emulate_media(color_scheme="dark" if is_dark else "light")
            wide = [f"{part} is too wide" for part in page.evaluate("tour.overflows()")]
            self._report(f"{name} ({size})", [*wide, *inaccessible(page)])

    def _photograph(self, page: Page, name: str, size: str) -> None:
        if directory := os.environ.get("OOD_TEST_SCREENSHOTS"):
            stem = re.sub(r"\W+", "-", f"{len(self._shapes):03} {self._visitor} {name[:80]} {size}")
            for theme in ("light", "dark"):
                page.emulate_media(color_scheme=theme)
                path = Path(directory, f"{stem}-{theme}.jpg")
                page.screenshot(path=path, full_page=" > " not in name, caret="initial")

    def _report(self, place: str, faults: Sequence[str]) -> None:
        for fault in dict.fromkeys(faults):
            self.faults[fault].append(f"{self._visitor}: {place}")

    def unopened_dialogs(self) -> list[str]:
        """Return ``FILE:LINE`` for each dialog in the page's code that no visit has opened."""
        calls = (
            f"{path.name}:{number}"
            for path in MODULES
            for number, line in enumerate(path.read_text().splitlines(), 1)
            if _DIALOG_CALL.search(line)
        )
        return [call for call in calls if call not in self._lines_run]


def _allows(role: Role, is_limited: bool, method: str, path: str) -> bool:
    return role is Role.ADMIN or any(
        operation.role <= role and not (is_limited and operation.scope is Scope.SERVER)
        for operation in OPERATIONS
        if operation.method == method
        and re.fullmatch(re.sub(r"{\w+}", "[^/]+", operation.path), path)
    )

"""The source analysis in the test's own process."""

from __future__ import annotations

from pathlib import Path

from ood.detect.analysis import analyse
from ood.detect.directory import Directory
from ood.detect.facts import Facts
from ood.detect.request import RUNNING, Request, Start
from ood.model.document import App


def facts_of(app: App) -> Facts:
    """Return the facts of an app that runs in its own directory."""
    start = Start(app.script or "", app.interpreter)
    request = Request(stage=RUNNING, root=app.cwd, app="shop", start=start)
    return analyse(Directory(Path(app.cwd)), request)

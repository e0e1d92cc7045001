"""The source analysis in the test's own process."""

from __future__ import annotations

from pathlib import Path

from ood.detect.analysis import analyse_project
from ood.detect.directory import DiskFiles
from ood.detect.facts import Facts
from ood.detect.request import RUNNING, AnalysisRequest, StartScript
from ood.model.document import App


def facts_of(app: App) -> Facts:
    """Return the facts of an app that runs in its own directory."""
    start = StartScript(app.script or "", app.interpreter)
    request = AnalysisRequest(stage=RUNNING, root=app.cwd, app="shop", start=start)
    return analyse_project(DiskFiles(Path(app.cwd)), request)

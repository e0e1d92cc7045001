"""Asks the source analysis about an app that will run in its own directory."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ood.detect.request import RUNNING, AnalysisRequest, StartScript
from ood.detect.runtime.facts import RuntimeFacts
from ood.errors import OodError
from ood.model.apps.types import NODE


def runtime_facts(name: str, values: Mapping[str, Any]) -> RuntimeFacts:
    """Analyse a Node app's source code for its runtime behaviour, such as whether it listens.

    The result is empty for other types of app, or if the analysis is off or fails.

    :param values: the app's settings.
    """
    is_off = str(values.get("sourceAnalysis")).lower() in {"false", "no", "off", "0"}
    if is_off or values.get("interpreter", "node") != "node" or values.get("type", NODE) != NODE:
        return RuntimeFacts()
    from ood.detect.analyzer.blocking import analyse_blocking

    start = StartScript(str(values.get("script", "")))
    try:
        return analyse_blocking(
            AnalysisRequest(stage=RUNNING, root=values["cwd"], app=name, start=start)
        ).runtime
    except OodError:
        return RuntimeFacts()

"""Collects the facts about a running app."""

from __future__ import annotations

from ood.detect.core.project import Project
from ood.detect.request import Request
from ood.detect.runtime.facts import RuntimeFacts


def analyse_runtime(project: Project, request: Request) -> RuntimeFacts:
    return RuntimeFacts()

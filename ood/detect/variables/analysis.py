"""Collects the facts about an app's environment variables."""

from __future__ import annotations

from ood.detect.core.project import Project
from ood.detect.databases.facts import DatabaseFacts
from ood.detect.request import Request
from ood.detect.variables.facts import VariableFacts


def analyse_variables(
    project: Project, request: Request, databases: DatabaseFacts
) -> VariableFacts:
    return VariableFacts()

"""Collects the facts about an app's databases."""

from __future__ import annotations

from ood.detect.core.project import Project
from ood.detect.databases.facts import DatabaseFacts
from ood.detect.request import Request


def analyse_databases(project: Project, request: Request) -> DatabaseFacts:
    return DatabaseFacts()

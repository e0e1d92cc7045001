"""Collects the facts about an app's tables."""

from __future__ import annotations

from ood.detect.core.project import Project
from ood.detect.databases.facts import DatabaseFacts
from ood.detect.request import Request
from ood.detect.schema.facts import SchemaFacts, StartupFacts


def analyse_schema(project: Project, request: Request, databases: DatabaseFacts) -> SchemaFacts:
    return SchemaFacts()


def analyse_startup(project: Project, request: Request) -> StartupFacts:
    return StartupFacts()

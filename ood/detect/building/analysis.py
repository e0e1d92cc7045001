"""Collects the facts about a project's build and start."""

from __future__ import annotations

from ood.detect import detection
from ood.detect.building.facts import BuildFacts, ServingFacts
from ood.detect.core.project import Files, Project
from ood.detect.request import Request


def analyse_build(files: Files, request: Request) -> tuple[Files, BuildFacts]:
    """Return the files as they will be after the planned edits, and how to build them."""
    plan = detection.plan(files, request.answers, request.programs)
    return files, BuildFacts(directory=plan.directory, base=plan.base)


def analyse_serving(project: Project, request: Request) -> ServingFacts:
    return ServingFacts(start=request.start)

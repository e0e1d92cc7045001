"""The facts about the tables of a project in memory."""

from __future__ import annotations

from ood.detect.building.facts import BuildFacts, Recipe
from ood.detect.core.plan import Build
from ood.detect.core.project import Project
from ood.detect.databases.analysis import analyse_databases
from ood.detect.request import SOURCES, Request, Start
from ood.detect.schema.analysis import analyse_schema, analyse_startup
from ood.detect.schema.facts import SchemaFacts, StartupFacts
from ood.detect.source.index import reading
from tests.detect.support import Tree


def schema_of(files, directory="", members=()) -> SchemaFacts:
    project, request = Project(Tree(files), directory), Request(stage=SOURCES, root="", app="shop")
    build = BuildFacts(recipe=Recipe(builds=(Build(("run", "build")),), members=members))
    return analyse_schema(project, request, analyse_databases(project, request), build)


def startup_of(files, *, reads_code=True) -> StartupFacts:
    start = Start("start", "npm")
    request = Request(stage=SOURCES, root="", app="shop", start=start, reads_code=reads_code)
    with reading(code=reads_code):
        return analyse_startup(Project(Tree(files)), request)

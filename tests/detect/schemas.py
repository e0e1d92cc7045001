"""The facts about the tables of a project in memory."""

from __future__ import annotations

from ood.detect.building.facts import BuildFacts, BuildRecipe
from ood.detect.core.plan import BuildCommand
from ood.detect.core.project import Project
from ood.detect.databases.analysis import analyse_databases
from ood.detect.request import SOURCES, AnalysisRequest, StartScript
from ood.detect.schema.analysis import analyse_schema, analyse_startup
from ood.detect.schema.facts import SchemaFacts, StartupFacts
from ood.detect.source.index import index_mode
from tests.detect.support import Tree


def schema_of(files, directory="", members=()) -> SchemaFacts:
    project, request = (
        Project(Tree(files), directory),
        AnalysisRequest(stage=SOURCES, root="", app="shop"),
    )
    build = BuildFacts(
        recipe=BuildRecipe(builds=(BuildCommand(("run", "build")),), members=members)
    )
    return analyse_schema(project, request, analyse_databases(project, request), build)


def startup_of(files, *, reads_code=True) -> StartupFacts:
    start = StartScript("start", "npm")
    request = AnalysisRequest(
        stage=SOURCES, root="", app="shop", start=start, reads_code=reads_code
    )
    with index_mode(code=reads_code):
        return analyse_startup(Project(Tree(files)), request)

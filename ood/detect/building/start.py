"""Collects the facts about an app's start, before or after its build."""

from __future__ import annotations

import posixpath

from msgspec.structs import replace

from ood.detect import detection
from ood.detect.building import frontends, serving
from ood.detect.building.artifacts import artifact_result, with_fallback
from ood.detect.building.commands import literal_node_server, with_exec
from ood.detect.building.examples import missing_config_files, missing_settings
from ood.detect.building.facts import (
    BUILD_COMMAND,
    COMMAND_FILE,
    CONVENTIONS,
    SCRIPT,
    START_COMMAND,
    ExampleFile,
    ServingFacts,
)
from ood.detect.building.overlay import FileOverlay
from ood.detect.building.serving import exists
from ood.detect.core.plan import Copy, Question, Result, Server, Site
from ood.detect.core.project import PACKAGE, Project
from ood.detect.hosting.analysis import PUBLIC, analyse_hosting, with_frontend
from ood.detect.hosting.pages import moved_pages
from ood.detect.request import AnalysisRequest, StartScript
from ood.detect.source.imports import hashes_with_md4
from ood.model.plan import DECLARED, EDIT, INFERRED


def analyse_serving(project: Project, request: AnalysisRequest) -> tuple[Project, ServingFacts]:
    """Detect how a built project is started or served.

    :return: the project, with ood's start script added if it needs one, and the facts.
    """
    facts = _with_hosting(_described(project, _result(project, request)), project, request)
    if (server := facts.server) is None:
        return project, facts
    if BUILD_COMMAND not in request.commands:
        facts = _with_pages(facts, server, project, request)
    if server.command_line:
        files = FileOverlay(project.files, {project.path(server.script): server.command_line})
        project = Project(files, project.directory)
    return project, replace(facts, needs_md4=hashes_with_md4(project))


def expected_serving(project: Project, request: AnalysisRequest, *, builds: bool) -> ServingFacts:
    """Predict, before the build, how a project will be started or served.

    If the source code doesn't settle that, the result has neither ``server`` nor ``site``.

    :param builds: whether a build will run, and so may create files that are missing now.
    """
    return _with_hosting(_expected(project, request, builds=builds), project, request)


def _with_hosting(facts: ServingFacts, project: Project, request: AnalysisRequest) -> ServingFacts:
    root = facts.site.directory if facts.site else None
    if not (facts.site or facts.server) and frontends.is_frontend(project, detection.detectors()):
        root = PUBLIC  # until it is built
    if request.only_files and request.site_root:
        root = request.site_root
    hosting = analyse_hosting(project, facts.server, root, is_applied=request.hosting_files)
    return replace(facts, hosting=hosting)


def _expected(project: Project, request: AnalysisRequest, *, builds: bool) -> ServingFacts:
    detector = serving.detector_of(project, detection.detectors())
    title, found = serving.title_of(project, detector), _result(project, request)
    is_chosen = request.start or SCRIPT in request.answers or START_COMMAND in request.commands
    if request.prebuilt or (is_chosen and not request.only_files):
        return _described(project, found)
    first = next((start for start in serving.declared_starts(project) if start.serving), None)
    if first and first.serving and not request.only_files:
        wins = CONVENTIONS not in request.answers and serving.is_production(project, first)
        if not (first.plain or wins):  # it may turn out to be a program of a package
            return ServingFacts(title=title, evidence="" if detector else first.evidence)
        if builds and not exists(project, first.serving):
            found = Result(title, first.serving, evidence=first.evidence)
    elif builds or not isinstance(found, Result):
        return ServingFacts(title=title)
    return _described(project, found)


def _result(project: Project, request: AnalysisRequest) -> Result | Question | None:
    found = _detected(project, request)
    return (
        with_fallback(project, found) if request.prebuilt and isinstance(found, Result) else found
    )


def _detected(project: Project, request: AnalysisRequest) -> Result | Question | None:
    if request.only_files:
        return _files(project)
    if line := request.commands.get(START_COMMAND):
        server = literal_node_server(project, line)
        server = server or Server(COMMAND_FILE, "sh", command_line=with_exec(line))
        detectors = detection.detectors() if request.recipe_files is None else ()
        return serving.result_for_server(project, server, detectors)
    if start := request.start:
        is_script = start.script in project.scripts and not project.has(start.script)
        server = Server(start.script, "npm" if is_script else start.interpreter)
        return Result("", server, prune=serving.is_prunable(project, server))
    if request.prebuilt and SCRIPT not in request.answers and (found := artifact_result(project)):
        return found
    return detection.detect_serving(project.files, project.directory, request.answers)


def _files(project: Project) -> Result | None:
    found = detection.detect_serving(project.files, project.directory, only_files=True)
    if isinstance(found, Result):
        return found
    return None if project.has(PACKAGE) else Result("files", Site())


def _described(project: Project, found: Result | Question | None) -> ServingFacts:
    if not isinstance(found, Result):
        detector = serving.detector_of(project, detection.detectors())
        return ServingFacts(title=serving.title_of(project, detector), question=found)
    basis = DECLARED if found.evidence else INFERRED
    facts = ServingFacts(
        title=found.title, evidence=found.evidence, basis=basis, copies=found.copies
    )
    if isinstance(server := found.serving, Site):
        return replace(facts, site=server)
    required = [*missing_config_files(project, server.script)]
    examples = (
        ExampleFile(example=example, path=path, is_required=(example, path) in required)
        for example, path in missing_settings(project)
    )
    start = StartScript(server.script, server.interpreter)
    return replace(facts, server=server, start=start, prune=found.prune, examples=tuple(examples))


def _with_pages(
    facts: ServingFacts, server: Server, project: Project, request: AnalysisRequest
) -> ServingFacts:
    """Add the built pages that the server doesn't find by itself."""
    pages, handed = "", None
    if request.frontend is not None:
        frontend = Project(project.files, request.frontend)
        if (built := _files(frontend)) and isinstance(built.serving, Site):
            pages = posixpath.normpath(frontend.path(built.serving.directory))
    source = pages or frontends.sibling_pages_directory(Project(project.files), project)
    if source and f"{EDIT}:pages" not in request.skipped:
        target, sends_all = frontends.missing_static_directory(project, server)
        pages, handed = "" if sends_all else pages, Copy(source, target) if target else None
    if request.hosting_files and f"{EDIT}:pages" not in request.skipped:
        handed = moved_pages(project, server)[0] or handed
    pages = pages or frontends.unserved_frontend_directory(project, server, detection.detectors())
    if served := pages or (handed.source if handed else ""):
        withheld = with_frontend(facts.hosting.withheld, Project(project.files, served))
        facts = replace(facts, hosting=replace(facts.hosting, withheld=withheld))
    return replace(facts, pages=pages, handed_pages=handed)

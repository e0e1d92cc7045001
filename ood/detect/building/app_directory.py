"""Chooses the app among the packages of a repository."""

from __future__ import annotations

from collections.abc import Sequence

from ood.detect.building import backends, frontends, serving, workspaces
from ood.detect.building.dockerfile import parse_dockerfile
from ood.detect.building.facts import DIRECTORY
from ood.detect.building.startquestion import CHOICES_MAX
from ood.detect.building.workspaces import STARTS
from ood.detect.core.plan import BuildCommand, Question, Server, Serving
from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.databases.drivers import DRIVERS, SQLITE_DRIVER
from ood.detect.databases.engines import SERVER_DIRECTORIES
from ood.detect.interfaces import IDetector
from ood.detect.source.index import index_of
from ood.errors import Choice

BUILDS = (
    *("build", "build:prod", "build:production", "heroku-postbuild"),
    *((DOCUMENTATION := "docs:build"), "generate", "compile"),
)
"""Scripts that build an app."""
_DEEPER = ("*/*", "*/*/*")
"""Patterns for deeper packages, used if there are none higher up."""


def app_directory(root: Project, detectors: Sequence[IDetector], answer: str) -> str | Question:
    """Return the app's directory in a repository, or a question if the user has to choose.

    :param answer: the directory that the user has specified; empty to detect it.
    """
    answer = answer.strip("/")
    if answer and not root.has_directory(answer):
        candidates = _app_directories(root, detectors)
        text = f"The source code has no directory {answer}. Which one should be used?"
        return Question(DIRECTORY, text, _choices(root, candidates, detectors))
    if answer:
        return answer
    if delegated := workspaces.started_package(root):
        return delegated
    together = workspaces.concurrent_packages(root)
    if (not together and _runs_itself(root, detectors)) or container_builds(root):
        return ""
    found = together or _app_directories(root, detectors)
    if not found and not root.package:
        found = workspaces.standalone_packages(root)[:2]  # if there is just one, run it
        return found[0] if len(found) == 1 else ""
    if len(found) < 2:
        return next(iter(found), "")
    main = workspaces.without_auxiliary(found)
    for one in main:
        server = Project(root.files, one)
        pages = {
            *frontends.served_by(root, server),
            frontends.separate_frontend(root, server, detectors),
        }
        is_app = serving.detector_of(server, detectors) or frontends.is_api(server, detectors)
        if is_app and {*main} == {one, *pages} - {""}:
            return one
    text = "The source code contains several apps. Which one should be used?"
    has_api = any(frontends.is_api(Project(root.files, one), detectors) for one in found)
    if together or (len(found) == 2 and has_api):
        text = f"{' and '.join(found)} are separate apps (see: ood help projects). Which one?"
    with_api = backends.find_frontend_with_api(root, main, detectors)
    return Question(DIRECTORY, text, _choices(root, found, detectors), with_api)


def container_builds(root: Project) -> tuple[BuildCommand, ...]:
    """Return the build commands of a Dockerfile that assembles a workspace's server."""
    if not workspaces.patterns(root) or serving.dockerfile_server(root) is None:
        return ()
    return tuple(
        BuildCommand(one, root.directory, evidence="Dockerfile")
        for one in parse_dockerfile(root.text("Dockerfile")).builds
    )


def _choices(
    root: Project, directories: Sequence[str], detectors: Sequence[IDetector]
) -> tuple[Choice, ...]:
    return tuple(_choice(root, one, detectors) for one in directories[:CHOICES_MAX])


def _choice(root: Project, directory: str, detectors: Sequence[IDetector]) -> Choice:
    project = Project(root.files, directory)
    title = serving.title_of(project, serving.detector_of(project, detectors))
    about = project.package.get("description")
    return Choice(directory, f"{title}: {about}" if isinstance(about, str) and about else title)


def _runs_itself(root: Project, detectors: Sequence[IDetector]) -> bool:
    """Whether the app is in the root directory, regardless of other packages."""
    if not root.package:
        return root.has("Procfile") or root.has("index.html") or serving.is_server(root)
    if serving.detector_of(root, detectors) is not None and not workspaces.patterns(root):
        return True
    found = next(serving.find_results(root, detectors), None)
    if found is not None:
        return serving.started_file(root) is not None or not _is_below(root, found.serving)
    return not workspaces.patterns(root) and _has_start(root)


def _is_below(root: Project, served: Serving) -> bool:
    """Whether a file belongs to a nested package that is an app in its own right."""
    script = served.script if isinstance(served, Server) else ""
    return any(
        script.startswith(f"{one}/") and _has_start(Project(root.files, one))
        for one in workspaces.standalone_packages(root)
    )


def _has_start(root: Project) -> bool:
    return any(name in root.scripts for name in (*STARTS, *BUILDS))


def nested_api_directory(root: Project, detectors: Sequence[IDetector]) -> str:
    """Return the subdirectory of the back end, if the repository's root is only a front end.

    The result is empty unless there is exactly one such server, and it uses a database.
    """
    below = [name for name in SERVER_DIRECTORIES if name in workspaces.standalone_packages(root)]
    if len(below) != 1 or not frontends.is_frontend(root, detectors):
        return ""
    if serving.detector_of(root, detectors) is None:  # its pages would be among the server's files
        return ""
    server = Project(root.files, below[0])
    if below[0] not in _app_directories(root, detectors) or not frontends.is_api(server, detectors):
        return ""
    is_started = isinstance(serving.started_file(root), Server)
    return below[0] if not is_started and _has_database(server) else ""


def _has_database(server: Project) -> bool:
    drivers = (name for names in DRIVERS.values() for name in names)
    if server.uses("@prisma/client", *drivers) or any(
        map(SQLITE_DRIVER.search, server.dependencies)
    ):
        return True
    return any(index_of(server).imports("node:sqlite"))


def _app_directories(root: Project, detectors: Sequence[IDetector]) -> Sequence[str]:
    """Return the directories of packages that can be an app, the likeliest first."""
    declared = workspaces.packages(root)
    if not declared and not root.package:
        declared = next(filter(None, (workspaces.members(root, (one,)) for one in _DEEPER)), ())
    found = [name for name in declared if _can_run(Project(root.files, name), detectors)]
    if whole := _umbrella_package(root, declared, found):
        return (whole,)
    return sorted(
        found, key=lambda name: (not workspaces.without_auxiliary([name]), declared.index(name))
    )


def _umbrella_package(root: Project, declared: Sequence[str], components: Sequence[str]) -> str:
    """Return the package with a program that depends on all ``components``; empty if none does."""
    names = {str(Project(root.files, one).package.get("name")) for one in components}
    packages = (Project(root.files, one) for one in declared if components)
    whole = (one for one in packages if one.package.get("bin") and names <= {*one.dependencies})
    return next((one.directory for one in whole), "")


def _can_run(project: Project, detectors: Sequence[IDetector]) -> bool:
    try:
        known = serving.detector_of(project, detectors)
        starts = any(name in project.scripts for name in STARTS)
        is_library = "exports" in project.package or "module" in project.package
    except BrokenPackageError:
        return False
    return starts or serving.can_serve(project) or (known is not None and not is_library)

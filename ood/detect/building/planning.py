"""Plans how a project is installed and built."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from ood.detect.building import backends, frontends, managers, serving, workspaces
from ood.detect.building.adapters import Adapted, adapted
from ood.detect.building.dockerfile import image
from ood.detect.building.startbuilds import start_builds
from ood.detect.building.startquestion import CHOICES_MAX
from ood.detect.core.plan import (
    Build,
    BuildPlan,
    PackageManager,
    Question,
    Result,
    Server,
    Serving,
    Site,
)
from ood.detect.core.project import PACKAGE, Files, Project
from ood.detect.databases.needs import SERVER_DIRECTORIES, SiteDatabases
from ood.detect.interfaces import IDetector
from ood.detect.schema.migrations import needs_prisma_client
from ood.errors import Choice

DIRECTORY = "directory"
"""The answer that selects the site among several packages."""
STAYS = "stays"
"""An answer that ood gives for a site that has been made from the root of its sources."""
BUILDS = (
    *("build", "build:prod", "build:production", "heroku-postbuild"),
    *((DOCUMENTATION := "docs:build"), "generate", "compile"),
)
"""Scripts that build a site."""
_PREPARES = re.compile(
    r"(?!.*(?:test|lint|dev|docker|watch|migrat|seed|hook|post))"
    r".*(?:build|bundle|compile|generate|install|assets).*"
)
"""Scripts in a Dockerfile that generate files that the site needs."""
_BUILDS_ITSELF = re.compile(r"build|bundle|compile")
PAGES = ("dist", "build", "dist/client", "build/client")
"""Directories with pages that only a build creates."""


def plan(
    files: Files,
    detectors: Sequence[IDetector],
    answers: Mapping[str, str],
    programs: Collection[str],
) -> BuildPlan:
    """Return how to build sources.

    :param answers: the user's answers, by option.
    :param programs: installed package managers.
    :raises BrokenPackageError: package.json can't be read.
    """
    root = Project(files)
    api = "" if answers.get(DIRECTORY) or STAYS in answers else _api_below(root, detectors)
    directory = api or _directory(root, detectors, answers.get(DIRECTORY, ""))
    if isinstance(directory, Question):
        return BuildPlan("several sites", question=directory)
    project = Project(files, directory)
    detector = serving.detector_of(project, detectors)
    title = serving.title_of(project, detector)
    base = root if _is_member(root, directory) else project
    manager = managers.manager_of(base, programs)
    present = next(serving.results(project, detectors), None)
    expected = present.serving if present is not None else None
    if manager is None:
        lacking = serving.lacking(project, programs)
        return BuildPlan(title, directory, expected=expected, lacking=lacking)
    words = managers.arguments_of(manager)
    contained = () if directory else _container_builds(root)
    packed = manager.because == PACKAGE and present is not None and _is_built(project, present)
    build = () if packed else contained or _builds(base, project, manager, detector, present)
    node = adapted(project, manager) if build else Adapted()
    before = (
        *frontends.builds(root, project),
        *_own_packages(root, project, expected),
        *node.builds,
    )
    own = (*(() if packed or contained else _preparations(project, manager, build)), *build)
    builds = (*before, *own)
    if not packed and not contained:
        started = tuple(start_builds(root, project, manager, builds))
        builds = (*(one for one in builds if not _is_refined(one, started)), *started)
    return BuildPlan(
        title,
        directory,
        base=base.directory,
        manager=manager,
        everything=managers.install_arguments(manager, words.everything),
        production=managers.install_arguments(manager, words.production),
        whole=_has_development(base, project)
        and (managers.has_lifecycle(base) or present is None or not present.prune),
        prune=managers.install_arguments(manager, words.prune),
        build=builds,
        env={**_lenient(root, project), **(detector.build_env if detector is not None else {})},
        files=detector.files if detector is not None else {},
        changed=node.files,
        frontend=""
        if contained or answers.get(DIRECTORY)
        else (api and ".") or frontends.separate_frontend(root, project, detectors),
        expected=expected,
        lacking=serving.lacking(project, programs),
    )


def _api_below(root: Project, detectors: Sequence[IDetector]) -> str:
    """Return the package of a server with a database, if the root has only its front end."""
    below = [name for name in SERVER_DIRECTORIES if name in workspaces.beside(root)]
    if len(below) != 1 or not frontends.is_frontend(root, detectors):
        return ""
    if serving.detector_of(root, detectors) is None:  # its pages would be among the server's files
        return ""
    server = Project(root.files, below[0])
    if below[0] not in workspaces.sites(root, detectors) or not frontends.is_api(server, detectors):
        return ""
    site = SiteDatabases(server)
    is_started = isinstance(serving.started_file(root), Server)
    return below[0] if not is_started and (any(site.wanted()) or site.is_in_files()) else ""


def _is_refined(guess: Build, started: Sequence[Build]) -> bool:
    """Whether the start script runs a build tool's plain command with arguments of its own."""
    length = len(guess.arguments)
    return guess.arguments[0] != "run" and any(
        one.directory == guess.directory
        and one.arguments[length:]
        and one.arguments[:length] == guess.arguments
        for one in started
    )


def _directory(root: Project, detectors: Sequence[IDetector], answer: str) -> str | Question:
    """Return the site's directory, or a question."""
    answer = answer.strip("/")
    if answer and not root.has_directory(answer):
        sites = workspaces.sites(root, detectors)
        text = f"The sources have no directory {answer}. Which one should be used?"
        return Question(DIRECTORY, text, _choices(root, sites, detectors))
    if answer:
        return answer
    if delegated := workspaces.started_by(root):
        return delegated
    together = workspaces.started_together(root)
    if (not together and _runs_itself(root, detectors)) or _container_builds(root):
        return ""
    found = together or workspaces.sites(root, detectors)
    if not found and not root.package:
        found = workspaces.beside(root)[:2]  # if there is just one, run it
        return found[0] if len(found) == 1 else ""
    if len(found) < 2:
        return next(iter(found), "")
    main = workspaces.without_accessories(found)
    for one in main:
        server = Project(root.files, one)
        pages = {
            *frontends.served_by(root, server),
            frontends.separate_frontend(root, server, detectors),
        }
        is_site = serving.detector_of(server, detectors) or frontends.is_api(server, detectors)
        if is_site and {*main} == {one, *pages} - {""}:
            return one
    text = "The sources contain several sites. Which one should be used?"
    has_api = any(frontends.is_api(Project(root.files, one), detectors) for one in found)
    if together or (len(found) == 2 and has_api):
        text = f"{' and '.join(found)} are separate apps (see: ood help projects). Which one?"
    site = backends.beside(root, main, detectors)
    return Question(DIRECTORY, text, _choices(root, found, detectors), site)


def _container_builds(root: Project) -> tuple[Build, ...]:
    """Return the commands that build a server out of several packages, by its Dockerfile."""
    if not workspaces.patterns(root) or serving.contained_server(root) is None:
        return ()
    return tuple(Build(one, root.directory) for one in image(root.text("Dockerfile")).builds)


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
    """Whether the site is in the root directory, regardless of other packages."""
    if not root.package:
        return root.has("Procfile") or root.has("index.html") or serving.is_server(root)
    if serving.detector_of(root, detectors) is not None and not workspaces.patterns(root):
        return True
    found = next(serving.results(root, detectors), None)
    if found is not None:
        return serving.started_file(root) is not None or not _is_below(root, found.serving)
    return not workspaces.patterns(root) and _has_start(root)


def _is_below(root: Project, served: Serving) -> bool:
    """Whether a file belongs to a nested package that is a site in its own right."""
    script = served.script if isinstance(served, Server) else ""
    return any(
        script.startswith(f"{one}/") and _has_start(Project(root.files, one))
        for one in workspaces.beside(root)
    )


def _has_start(root: Project) -> bool:
    return any(name in root.scripts for name in (*serving.STARTS, *BUILDS))


def _is_member(root: Project, directory: str) -> bool:
    return directory in workspaces.members(root, workspaces.patterns(root))


def _has_development(base: Project, project: Project) -> bool:
    """Whether there are development dependencies; a workspace always has some."""
    return base is not project or bool(project.development)


def _is_built(project: Project, result: Result) -> bool:
    """Whether the sources are already built, as in an npm package."""
    served = result.serving
    path = served.directory if isinstance(served, Site) else served.script
    if path.startswith(("dist/", "build/", "lib/", "out/", ".output/")):
        return True
    if isinstance(served, Site):
        return path in {*serving.PUBLISHED} - {"public"}
    return any(project.has(f"{one}/index.html") for one in PAGES)


def _builds(
    base: Project,
    project: Project,
    manager: PackageManager,
    detector: IDetector | None,
    present: Result | None,
) -> tuple[Build, ...]:
    """Return the commands that build the project and the sibling packages it needs."""
    if base is not project and workspaces.started_by(base) == project.directory:
        name = str(base.package.get("name")).rpartition("/")[2]
        script = next((one for one in (*BUILDS, f"build:{name}") if one in base.scripts), None)
        if script is not None:  # a project started from the root is also built from there
            return (Build(managers.run_arguments(script), base.directory),)
    needed = workspaces.built_before(base, project.directory) if base is not project else ()
    before = [
        Build(managers.run_arguments("build"), one)
        for one in needed
        if "build" in Project(project.files, one).scripts
    ]
    return (*before, *_own_build(project, manager, detector, present))


def _preparations(
    project: Project, manager: PackageManager, builds: Sequence[Build]
) -> Iterator[Build]:
    """Yield the preparatory steps that the build script takes for granted."""
    scripts = [one.arguments[-1] for one in builds if one.directory == project.directory]
    for directory in (one for name in scripts for one in workspaces.uninstalled(project, name)):
        yield Build(("install",), directory)
    if needs_prisma_client(project, scripts):
        yield Build(managers.program_arguments(manager, ("prisma", "generate")), project.directory)
    for name in image(project.text("Dockerfile")).scripts:
        is_done = name in scripts or (builds and _BUILDS_ITSELF.match(name))
        if name in project.scripts and _PREPARES.fullmatch(name) and not is_done:
            yield Build(managers.run_arguments(name), project.directory)


def _lenient(root: Project, project: Project) -> Mapping[str, str]:
    """Return variables that stop warnings from failing a Create React App build under CI."""
    packages = (project, *(Project(root.files, one) for one in workspaces.packages(root)))
    return (
        {"CI": "false"} if any('"react-scripts"' in one.text(PACKAGE) for one in packages) else {}
    )


def _own_packages(root: Project, project: Project, serving: Serving | None) -> Iterator[Build]:
    """Yield the install command for a nested package that contains the server."""
    script = serving.script if isinstance(serving, Server) else ""
    if isinstance(serving, Server) and serving.interpreter == "npm":
        for directory in workspaces.uninstalled(project, script):
            if Project(root.files, directory).dependencies.keys() - project.dependencies.keys():
                yield Build(("install",), directory)
    for one in () if script.startswith("node_modules/") else workspaces.beside(root):
        below = project.path(script).startswith(f"{one}/") and one != project.directory
        if below and Project(root.files, one).dependencies:
            yield Build(("install",), one)


def _own_build(
    project: Project,
    manager: PackageManager,
    detector: IDetector | None,
    present: Result | None,
) -> tuple[Build, ...]:
    own = detector.build if detector is not None else ()
    is_server = present is not None and isinstance(present.serving, Server)
    names = [one for one in BUILDS if not (is_server and one == DOCUMENTATION)]
    names = ["build:ssr", *names] if "serve:ssr" in project.scripts else names
    with_own = (one for one, text in project.scripts.items() if own and " ".join(own) in text)
    names += [one for one in with_own if one.startswith("build")]  # such as build:frontend
    script = next((name for name in names if name in project.scripts), None)
    if script is not None:
        unchecked = managers.program_arguments(manager, own) if own else ()
        return (Build(managers.run_arguments(script), project.directory, unchecked),)
    command: tuple[str, ...] = ()
    if detector is not None:
        built = next(detector.results(project), None) is not None
        command = () if built else detector.build
    elif present is not None:
        return ()
    elif project.has("tsconfig.json") and project.uses("typescript"):
        command = ("tsc",)
    if not command:
        return ()
    return (Build(managers.program_arguments(manager, command), project.directory),)

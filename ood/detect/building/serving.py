"""Detects how to serve a project in its current state, built or not."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from shlex import quote

from ood.detect.building.commands import (
    NOTHING,
    StartTarget,
    shell_start,
    start_of_command,
    start_of_script,
    with_env,
    without_builds,
    without_generators,
)
from ood.detect.building.devservers import mentions_development
from ood.detect.building.dockerfile import parse_dockerfile
from ood.detect.building.workspaces import STARTS
from ood.detect.core.framework import Framework, Output, own_program
from ood.detect.core.plan import Copy, Result, Server, Serving, Site
from ood.detect.core.project import ENDINGS, Project, string_entries
from ood.detect.core.scripts import expand_command
from ood.detect.hosting import services
from ood.detect.interfaces import IDetector
from ood.detect.source.imports import imports_dev_dependency
from ood.detect.source.index import index_of

DEVELOPMENT = ("dev", "start:dev", "develop", "start")
"""Scripts that start a server if the project has no production script."""
USUAL_NAMES = ("server", "app", "index", "main")
"""Usual names of the start file, in order of preference."""
USUAL_DIRECTORIES = ("", "dist", "build", "lib", "out", "src", "server")
"""Directories to search for the start file; built code comes before its source."""
PUBLISHED = (
    *("dist", "build", "out", "_site", "public", "www", "doc_build", "storybook-static"),
    *("dist/spa", "dist/client", "dist/browser", "build/client", ".output/public", "html", "site"),
)
"""Usual output directories of static site generators."""
_TITLES = {
    "express": "Express", "fastify": "Fastify", "koa": "Koa", "hono": "Hono", "elysia": "Elysia",
    "@hapi/hapi": "hapi", "restify": "Restify", "polka": "Polka", "sails": "Sails",
    "@feathersjs/feathers": "Feathers", "@loopback/core": "LoopBack", "socket.io": "Socket.IO",
}  # fmt: skip
_ROUTERS = (
    *("react-router", "react-router-dom", "@tanstack/react-router", "wouter", "@reach/router"),
    *("vue-router", "@solidjs/router", "@angular/router", "svelte-routing", "aurelia-router"),
    *("preact-router", "preact-iso", "@vaadin/router", "navigo", "universal-router", "@ionic/core"),
)
"""Packages for routing in the browser, where one page answers all paths."""
_RUNS_DENO = re.compile(r"\bdeno(?:\s+run)?(?:\s+-\S+)*\s+\S+\.[cm]?[jt]sx?(?:\s|$)")
_DENO_FILES = ("deno.json", "deno.jsonc")
_AS_WRITTEN = re.compile(r"(?!.*(?:^|[\s'\"=])/)(?:sh -c ['\"])?(?:node|npm|npx|pnpm|yarn)\s.*")
"""Container commands that also work outside a container, because their paths are relative."""
_INSTALLS = re.compile(r"(?:npm|pnpm|yarn)(?: +(?:install|i|ci))?(?: +--\S+)*")
"""Installs the project's packages, which a release has already."""
_WATCHES = re.compile(r"\b(?:dev|develop|debug|watch)\b")
_OWN_STEPS = re.compile(r"&&|;|\.sh\b")
_PROCESS = re.compile(r"(?<![^\r\n])([\w-]+):[ \t]*(\S[^\r\n]*)")
WEB, RELEASE = "web", "release"
"""Entries of a Procfile: the server, and a command for each deployment."""

generic = Framework(
    name="generic",
    title="Node.js",
    packages=(),
    outputs=(
        Output(".output/server/index.mjs", Server(".output/server/index.mjs")),
        Output("dist/server/entry.mjs", Server("dist/server/entry.mjs")),
        Output("dist/*/server/index.mjs", Server("dist/*/server/index.mjs")),
    ),
)


def detector_of(project: Project, detectors: Sequence[IDetector]) -> IDetector | None:
    """Return the first framework detector that matches a project, or None."""
    return next((one for one in detectors if one.matches(project)), None)


def title_of(project: Project, detector: IDetector | None) -> str:
    """Return the display name of a project's framework, such as ``Next.js``."""
    if detector is not None:
        return str(detector.title)
    if not project.package:
        return "Node.js" if usual_start_file(project) else "files"
    return server_framework(project) or "Node.js"


def find_results(
    project: Project, detectors: Sequence[IDetector], *, conventions: bool = False
) -> Iterator[Result]:
    """Yield the ways to serve the project in its current state, likeliest first.

    :param conventions: prefer the framework's default to the project's own start command, unless
        that runs Node directly. Earlier versions of ood did so.
    """
    for result in _results(project, detector_of(project, detectors), conventions=conventions):
        yield replace(result, prune=result.prune and is_prunable(project, result.serving))


def _results(
    project: Project, detector: IDetector | None, *, conventions: bool
) -> Iterator[Result]:
    title = title_of(project, detector)
    outputs = detector.results(project) if detector is not None else ()
    known = [replace(output, evidence=project.path("package.json")) for output in outputs]
    is_built = any(isinstance(one.serving, Server) for one in known)
    is_static, later = bool(known) and not is_built, []
    for start in declared_starts(project, development=not is_built):
        if start.serving is None or not exists(project, start.serving):
            continue
        result = Result(title, start.serving, project.directory, evidence=start.evidence)
        if start.plain or (not conventions and not is_static and is_production(project, start)):
            yield _with_framework(result, known)
        elif not _is_source(project, start.serving):
            later.append(result)
    if is_static:
        yield from _listening(project, title)
    yield from (*known, *later)
    yield from _contained(project, title)
    yield from _by_convention(project, title)


def is_production(project: Project, start: StartTarget) -> bool:
    """Whether a start command is tailored to production, and so beats a framework's default.

    Such a command has steps or variables of its own, and runs no development tool.
    """
    server = start.serving
    script = start.evidence.partition('"')[2] or "start"  # one named "production" may only build
    if not isinstance(server, Server) or not script.startswith("start"):
        return False
    if server.interpreter == "node":
        return bool(server.env)
    line = expand_command(project, server.command_line or f"npm run {quote(server.script)}")
    return bool(_OWN_STEPS.search(line)) and not mentions_development(line)


def _contained(project: Project, title: str) -> Iterator[Result]:
    """Yield a server whose Dockerfile copies its files to other locations."""
    server, container = dockerfile_server(project), parse_dockerfile(project.text("Dockerfile"))
    if server is not None:
        copies = [Copy(*one) for one in container.copies if any(project.matching(one[0]))]
        relatives = ((one.source, posixpath.relpath(server.script, one.target)) for one in copies)
        made = (
            posixpath.join(source, relative)
            for source, relative in relatives
            if not relative.startswith("..")
        )
        if any(project.has(posixpath.normpath(one)) for one in made):
            yield Result(
                title, server, project.directory, tuple(copies), evidence=project.path("Dockerfile")
            )


def dockerfile_server(project: Project) -> Server | None:
    """Return the server that a Dockerfile assembles by copying files, or None."""
    container = parse_dockerfile(project.text("Dockerfile"))
    start = start_of_command(project, container.start()) if container.copies else None
    server = start.serving if start is not None and start.plain else None
    return server if isinstance(server, Server) and not exists(project, server) else None


def _listening(project: Project, title: str) -> Iterator[Result]:
    """Yield a conventionally named server in a project that also builds to static pages."""
    file = usual_start_file(project) if server_framework(project) else None
    if file and any(any(code.calls("listen")) for code in index_of(project).loaded(file)):
        yield Result(title, Server(file), project.directory)


def _with_framework(declared: Result, known: Sequence[Result]) -> Result:
    """Add the variables and files that the framework's server needs, if a start may run that."""
    own = declared.serving
    for result in known:
        usual = result.serving
        if not isinstance(own, Server) or not isinstance(usual, Server):
            continue
        if own.script == usual.script or own.interpreter != "node":
            server = replace(
                own,
                env={**usual.env, **own.env},
                writes=usual.writes,
                makes_database=usual.makes_database,
                health=usual.health,
            )
            return replace(result, serving=server, evidence=declared.evidence)
    return declared


def declared_starts(project: Project, *, development: bool = True) -> Iterator[StartTarget]:
    """Yield the start targets in a Procfile, Compose file, Dockerfile and scripts, best first.

    :param development: whether the script ``dev`` counts.
    """
    if main := main_process(project):
        command = procfile_commands(project)[main]
        start = start_of_command(project, command) or shell_start(without_builds(project, command))
        yield replace(start, evidence=project.path("Procfile"))
    container = parse_dockerfile(project.text("Dockerfile"))
    command, file = services.start_command(project)
    if command:
        start = with_env(_start_of_container(project, command), container.env)
        yield replace(start, evidence=file)
    start = with_env(_start_of_container(project, container.start()), container.env)
    yield replace(start, evidence=project.path("Dockerfile"))
    for name in (*STARTS, DEVELOPMENT[0]):
        start = start_of_script(project, name)
        if name in STARTS or (development and start.plain):
            yield replace(start, evidence=f'{project.path("package.json")}, "{name}"')
    if _is_deno(project):
        tasks = (string_entries(project.settings(one).get("tasks")) for one in _DENO_FILES)
        named = next((name for task in tasks for name in STARTS if name in task), None)
        yield shell_start(f"exec deno task {named}" if named else "exec deno run -A main.ts")


def _start_of_container(project: Project, line: str) -> StartTarget:
    """Return what a Dockerfile starts; many are made for a developer's mounted sources."""
    parts = [part for part in line.split("&&") if not _INSTALLS.fullmatch(part.strip())]
    command = without_generators("&&".join(parts).strip())
    if (start := start_of_command(project, command)) is not None:
        return start
    if command == "npm start" and "start" not in project.scripts:
        return NOTHING
    watching = (part.strip(" \t'\"") for part in parts if _WATCHES.search(part))
    is_for_developers = any(start_of_command(project, part) == NOTHING for part in watching)
    return (
        NOTHING if is_for_developers or not _AS_WRITTEN.fullmatch(command) else shell_start(command)
    )


def server_framework(project: Project) -> str:
    """Return the title of the project's server framework; empty if there is none."""
    return next((title for name, title in _TITLES.items() if name in project.dependencies), "")


def started_file(project: Project) -> Serving | None:
    """Return the first server that a project's start commands run directly, built or not."""
    return next((one.serving for one in declared_starts(project) if one.plain), None)


def missing_runtime(project: Project, programs: Collection[str]) -> str:
    """Return "Deno" if the project needs it and it isn't among the installed ``programs``."""
    start = next((project.scripts[name] for name in STARTS if name in project.scripts), "")
    needs_deno = _RUNS_DENO.search(start) or _is_deno(project)
    return "Deno" if needs_deno and "deno" not in programs else ""


def _is_deno(project: Project) -> bool:
    return not project.package and any(map(project.has, _DENO_FILES))


def procfile_commands(project: Project) -> dict[str, str]:
    """Return the commands in a Procfile by their names."""
    return {name: text.strip() for name, text in _PROCESS.findall(project.text("Procfile"))}


def main_process(project: Project) -> str:
    """Return the name of a Procfile's server, or of its only program; empty without one."""
    names = [name for name in procfile_commands(project) if name != RELEASE]
    return WEB if WEB in names else names[0] if len(names) == 1 else ""


def exists(project: Project, serving: Serving | None) -> bool:
    """Whether a server's script, or a static site's index.html, exists in the project."""
    if isinstance(serving, Site):
        return project.has(posixpath.join(serving.directory, "index.html"))
    return serving is not None and (
        serving.interpreter == "npm" or bool(serving.command_line) or project.has(serving.script)
    )


def _is_source(project: Project, serving: Serving) -> bool:
    """Whether these files are a project's sources, which must never be published."""
    return isinstance(serving, Site) and project.has(
        posixpath.join(serving.directory, "package.json")
    )


def is_prunable(project: Project, serving: Serving) -> bool:
    """Whether a server or static site works without development dependencies.

    A server needs them if it imports or preloads one, or isn't started directly with Node.
    """
    if isinstance(serving, Site):
        return True
    if serving.interpreter != "node":
        return False
    words = (*serving.node_args, serving.script)
    if any(name in word for name in project.development for word in words):
        return False
    return not imports_dev_dependency(project, (serving.script, *serving.args))


def _by_convention(project: Project, title: str) -> Iterator[Result]:
    """Yield results for a project that specifies nothing, based on conventional file names."""
    yield from (replace(one, title=title) for one in generic.results(project))
    main = project.package.get("main")
    entry = project.script_file(main) if isinstance(main, str) else None
    if entry is not None and "bin" in project.package and _is_library(project, entry):
        program = own_program(project, str(project.package.get("name", "")))
        entry = program if program and project.has(program) else entry
    entry = entry or usual_start_file(project)
    if entry is not None and _serves(project):
        yield Result(title, Server(entry), project.directory)
    if entry is None and server_framework(project):
        for name in filter(project.scripts.get, DEVELOPMENT):
            direct = start_of_script(project, name).serving
            is_shell = isinstance(direct, Server) and direct.command_line
            yield Result(
                title, direct if direct and is_shell else Server(name, "npm"), project.directory
            )
    for directory in PUBLISHED if project.package else ("", *PUBLISHED):
        site = Site(directory, "index.html" if project.uses(*_ROUTERS) else "")
        if exists(project, site) and not _is_source(project, site):
            yield Result(title, site, project.directory)
    if project.package and not entry and exists(project, Site()):
        yield Result("files", Site(), project.directory)
    if entry is not None and not _serves(project):
        yield Result(title, Server(entry), project.directory)


def _is_library(project: Project, path: str) -> bool:
    return any(
        statement.type == "export_statement"
        or statement.text.startswith(("module.exports", "exports"))
        for statement in index_of(project).file(path).root.children
    )


def result_for_bin(project: Project, detectors: Sequence[IDetector]) -> Result | None:
    """Return how to serve a package by running its ``bin`` program; None without one."""
    file = own_program(project, str(project.package.get("name", "")))
    if file is None or not project.has(file):
        return None
    title = title_of(project, detector_of(project, detectors))
    return Result(title, Server(file), project.directory)


def _serves(project: Project) -> bool:
    """Whether a conventionally named file may be a server."""
    return not project.package or any(name in project.dependencies for name in _TITLES)


def usual_start_file(project: Project) -> str | None:
    paths = (
        posixpath.join(directory, name) for directory in USUAL_DIRECTORIES for name in USUAL_NAMES
    )
    ends = (f"{path}{end}" for path in paths for end in ENDINGS)
    return next((path for path in ends if project.has(path)), None)


def can_serve(project: Project) -> bool:
    """Whether a package uses a server framework, such as Express, and has a way to start."""
    is_started = (
        is_server(project) or project.script_file(".") or {*DEVELOPMENT} & {*project.scripts}
    )
    files = (
        f"{place}{name}{end}"
        for place in ("", "src/")
        for name in USUAL_NAMES
        for end in (".js", ".ts")
    )
    listens = (call for path in files for call in index_of(project).file(path).calls("listen"))
    return bool(server_framework(project) and (is_started or any(listens)))


def is_server(project: Project) -> bool:
    """Whether the project's root has a conventional start file, such as server.js or index.js."""
    return any(project.has(name + end) for name in USUAL_NAMES for end in ENDINGS)


def result_for_script(project: Project, script: str, detectors: Sequence[IDetector]) -> Result:
    """Return how to serve a project with the package script or file that the user chose."""
    title = title_of(project, detector_of(project, detectors))
    if script in project.scripts:
        started = start_of_script(project, script).serving or Server(script, "npm")
        return Result(title, started, project.directory, prune=is_prunable(project, started))
    return Result(title, Server(script), project.directory, prune=False)


def result_for_server(project: Project, server: Server, detectors: Sequence[IDetector]) -> Result:
    """Return how to serve a project with a configured server, plus its framework's needs."""
    detector = detector_of(project, detectors)
    result = Result(title_of(project, detector), server, project.directory)
    return _with_framework(result, [*detector.results(project)] if detector is not None else ())

"""Front ends in a different directory from their server, served by that server or by ood."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Container, Iterator, Sequence
from itertools import islice

from ood.detect.building import workspaces
from ood.detect.building.managers import LIFECYCLE, run_arguments
from ood.detect.building.serving import PUBLISHED, detector_of, server_framework, started_file
from ood.detect.core.plan import Build, Server, Site
from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.interfaces import IDetector
from ood.detect.orms.tools import Sources
from ood.detect.source.imports import FILES_MAX, loaded_files
from ood.detect.variables.passwords import file_variables

SOURCE_DIRECTORIES = ("", "src")
"""Directories to search for server code that refers to the front end."""
SOURCE_ENDINGS = (".js", ".mjs", ".cjs", ".ts", ".mts")
SOURCES_MAX = 50
"""Number of the server's files to examine."""
BUILDING = ("build", "heroku-postbuild", *LIFECYCLE)
"""Scripts with which a server may build its frontend itself."""
NAMES = re.compile(
    r"(?:.*[/_-])?(?:client|front-?end|front|web|webapp|www|ui|spa|site|view)(?:[_-].*)?", re.I
)
"""Usual directory names of a front end beside a server."""
_CLIENT = re.compile(r"client|front", re.I)
"""Directory names that can't be the project's own website."""
API_FRAMEWORKS = frozenset({"nest", "adonis", "strapi", "keystone"})
"""Frameworks for servers that have no pages for visitors."""
RENDERING = (
    *("next", "nuxt", "@angular/ssr", "@nguniversal/express-engine", "@astrojs/node"),
    *("@sveltejs/kit", "@react-router/node", "@remix-run/node", "@solidjs/start", "vinxi"),
)
"""Packages that render pages on a server, where the same framework can also generate static
files.
"""
MOBILE = ("expo", "react-native", "@capacitor/core", "nativescript", "electron")
"""Packages that indicate a mobile or desktop app rather than a site."""
PAGES = ("index.html", "public/index.html", "src/index.html", "app/index.html")
"""Usual locations of a browser app's HTML page."""
LOOPBACK = r"https?://(localhost|127\.0\.0\.1):[0-9]+"
"""The address at which a front end calls the API on its developer's machine."""
EXAMPLES = (".env.example", ".env.sample", ".env.template", ".env.development", "env.example")
"""Files with the variables that a front end is built with."""
BUNDLERS = ("vite.config", "vue.config", "webpack.config", "rollup.config", "angular")
"""Configuration files that set a front end's output directory."""
_API_ORIGIN = re.compile(
    r"\benv\.((?:VITE|REACT_APP|VUE_APP)_(?:(?:API|BACKEND|BASE|SERVER)_?)+(?:UR[IL])?)\b"
    r"(?!\s*(?:\|\||\?))"
)
"""A variable without a default for the address of the front end's own server."""
_STATIC = re.compile(r"\b(?:static|serveStatic|sirv)\s*\(((?:\(\)|\$\{|[^;\n){]){1,200})")
"""The path in a call that publishes a directory."""
_PATH_PART = re.compile(r"""["'`](?:\$\{[^}]*\})?([\w./-]+)["'`]""")
_DIRNAME_IS_CWD = re.compile(r"dirname\s*=\s*(?:path\.resolve|process\.cwd)\(\)")
_FOR_PAGES = frozenset({"public", "static", "build", "dist", "www", "client", "web", "frontend"})
_API_VARIABLE = re.compile(rf"""^(\w+)[ \t]*=[ \t]*["']?({LOOPBACK}[^\s"'#]*)""", re.M)
_SENDS = re.compile(
    r"sendFile|[sS]tatic\b|index\.html|\.render\(|readFile|ReadStream|inert|sirv|koa-send"
    r"|serve-handler|\b(?:vite|next|nuxt)\b"
)
"""Code of a server that sends pages of its own package."""
_PUBLISHES = re.compile(r"[sS]tatic\b|sendFile|dirname\b")
"""A line of server code that may name a directory that is served as is."""
_WRITES = (
    r"(?:\b(?:outDir|outputDir|outputPath|output-path|BUILD_PATH|cp|mv)\b"
    r"|\boutput\b[^}]{0,200}?\b(?:path|dir|file)\b)[^\n]{0,99}?"
)
"""Text before the name of a front end's build directory."""
_BUILT = re.compile(r"^(?:dist|build|lib|out)/(?:src/)?")
"""Output directories of compilers."""
_TEMPLATES = re.compile(r"\.render\(|\bview engine\b")
"""Code of a server that renders pages itself."""


def builds(root: Project, project: Project) -> Iterator[Build]:
    """Yield the commands that install and build the frontends."""
    for directory in served_by(root, project):
        yield Build(("install",), directory)
        pages = Project(root.files, directory)
        is_nuxt = pages.uses("nuxt") and "generate" in pages.scripts  # its build is a server
        yield Build(run_arguments("generate" if is_nuxt else "build"), directory)


def served_by(root: Project, project: Project, among: Sequence[str] | None = None) -> list[str]:
    """Return the packages whose build a server serves, but doesn't run itself.

    :param among: their directories; by default those outside of a workspace.
    """
    sends = _serves_pages(project)
    own = workspaces.commands(project, *BUILDING)
    return [
        directory
        for directory in (workspaces.beside(root) if among is None else among)
        if directory != project.directory
        and sends(Project(root.files, directory))
        and not _names(own, directory.rpartition("/")[2])
        and _is_buildable(Project(root.files, directory))
    ]


def _serves_pages(server: Project) -> Callable[[Project], bool]:
    """Return a predicate that tells whether ``server`` serves a given front end's pages."""
    code = "\n".join(sources(server))
    published = "\n".join(line for line in code.splitlines() if _PUBLISHES.search(line))

    def sends(pages: Project) -> bool:
        relative = posixpath.relpath(server.directory or ".", pages.directory or ".")
        texts = (*map(pages.configuration, BUNDLERS), *pages.scripts.values())
        into = re.compile(rf"{_WRITES}(?<![\w.]){re.escape(relative)}/")
        name = pages.directory.rpartition("/")[2]
        if not _is_buildable(pages) and re.search(rf"""["'`/]{re.escape(name)}["'`/]""", published):
            return True
        return _names_output(code, name) or any(map(into.search, texts))

    return sends


def sources(project: Project) -> Iterator[str]:
    """Yield a server's source code, wherever it is located."""
    started = started_file(project)
    if isinstance(started, Server) and started.interpreter == "node":
        candidates = (started.script, _BUILT.sub("src/", started.script))
        yield from (one.text for one in loaded_files(project, candidates))
    names = [
        f"{directory}/{name}".lstrip("/")
        for directory in SOURCE_DIRECTORIES
        for name in project.names(directory)
        if name.endswith(SOURCE_ENDINGS)
    ]
    yield from map(project.text, names[:SOURCES_MAX])


def _names(text: str, name: str) -> bool:
    return re.search(rf"(?<![\w.-]){re.escape(name)}(?![\w.-])", text) is not None


def _names_output(code: str, name: str) -> bool:
    """Whether code names a build's directory: ``'../client/dist'``, or ``'client', 'dist'``."""
    between = r"""(?:/|["'`]\s*,\s*["'`])"""
    path = rf"(?<![\w.-]){re.escape(name)}{between}(?:dist|build|out)(?![\w.-])"
    return re.search(path, code) is not None


def _is_buildable(project: Project) -> bool:
    try:
        return "build" in project.scripts
    except BrokenPackageError:
        return False


def separate_frontend(root: Project, server: Project, detectors: Sequence[IDetector]) -> str:
    """Return the directory of a front end whose pages the server doesn't send itself.

    :return: empty if there is none, or if it could be one of several.
    """
    if not is_api(server, detectors) or served_by(root, server):
        return ""
    if not server.directory and _has_pages(server, detectors):
        return ""
    sends = _serves_pages(server)
    candidates = dict.fromkeys((*workspaces.packages(root), *root.names()))
    found = [
        one
        for one in candidates
        if one != server.directory
        and NAMES.fullmatch(one)
        and is_frontend(Project(root.files, one), detectors)
        and not sends(Project(root.files, one))
    ]
    if len(found) > 1:
        found = [one for one in found if _CLIENT.search(one)]
    return found[0] if len(found) == 1 else ""


def _has_pages(server: Project, detectors: Sequence[IDetector]) -> bool:
    """Whether a server has pages of its own: rendered, built or static."""
    code = "\n".join(sources(server))
    if _TEMPLATES.search(code):
        return True
    candidates = (f"{one}/index.html".lstrip("/") for one in ("", "static", "views", *PUBLISHED))
    built = detector_of(server, detectors) is not None
    return "index.html" in code and (built or any(map(server.has, candidates)))


def unserved_pages(project: Project, server: Server, detectors: Sequence[IDetector]) -> str:
    """Return the directory of built pages in a server's own package that it doesn't send.

    :return: relative to the root; empty if there is none.
    """
    detector = detector_of(project, detectors)
    found = detector.results(project) if detector is not None else iter(())
    pages = next((one.serving for one in found if isinstance(one.serving, Site)), None)
    if pages is None or server.interpreter != "node" or "node_modules/" in server.script:
        return ""
    code = "\n".join(one.text for one in loaded_files(project, [server.script]))
    return "" if _SENDS.search(code) else project.path(pages.directory)


def built_beside(root: Project, server: Project) -> str:
    """Return the directory of another package's built pages; empty unless there is just one."""
    others = (one for one in workspaces.packages(root) if one != server.directory)
    candidates = (f"{one}/{out}" for one in others for out in ("dist", "build"))
    found = [one for one in candidates if root.has(f"{one}/index.html")]
    return found[0] if len(found) == 1 else ""


def missing_static_directory(project: Project, server: Server) -> tuple[str, bool]:
    """Return the directory that a server publishes, if the sources lack its pages.

    A Dockerfile or a developer's script copies the built front end there.

    :return: its path from the root, empty if there is none; and whether the server sends the start
        page for the paths of the browser's router itself.
    """
    for path, text, _ in loaded_files(project, [server.script]):
        for arguments in _STATIC.findall(text):
            is_beside = "dirname" in arguments.lower() and not _DIRNAME_IS_CWD.search(text)
            base = posixpath.dirname(path) if is_beside else ""
            parts = (one.lstrip("/") for one in _PATH_PART.findall(arguments))
            directory = project.path(posixpath.join(base, *parts))
            is_inside = (
                not directory.startswith("..") and posixpath.basename(directory) in _FOR_PAGES
            )
            page = rf"{re.escape(posixpath.basename(directory))}\W{{1,6}}index\.html"
            lacks_page = re.search(page, text) and not project.files.has(f"{directory}/index.html")
            if is_inside and (lacks_page or not project.files.has_directory(directory)):
                return directory, "index.html" in text
    return "", False


def is_api(project: Project, detectors: Sequence[IDetector]) -> bool:
    """Whether a package is a server that may have no pages."""
    try:
        detector = detector_of(project, detectors)
        if server_framework(project) or (detector is not None and detector.name in API_FRAMEWORKS):
            return True
        return detector is None and isinstance(started_file(project), Server)
    except BrokenPackageError:
        return False


def is_frontend(project: Project, detectors: Sequence[IDetector]) -> bool:
    """Whether a directory only has pages and code for the browser."""
    try:
        if is_api(project, detectors) or project.uses(*MOBILE, *RENDERING):
            return False
        detector = detector_of(project, detectors)
    except BrokenPackageError:
        return False
    return detector is not None or any(map(project.has, PAGES))


def unshown_frontend(root: Project, server: Project, detectors: Sequence[IDetector]) -> str:
    """Return the directory of a front end that a server without a home page may lack.

    :return: ``.`` for the root; empty if the sources have none.
    """
    candidates = dict.fromkeys((*workspaces.packages(root), *filter(NAMES.fullmatch, root.names())))
    for directory in workspaces.without_accessories([*candidates]):
        if is_frontend(Project(root.files, directory), detectors):
            return directory
    return (server.directory or ".") if any(map(server.has, PAGES)) else ""


def api_variables(project: Project, known: Container[str]) -> dict[str, str]:
    """Return the variables for a front end's API, as in its examples.

    One that has none, and that the code puts before ``/api``, is empty instead of "undefined".

    :param known: names of variables that a user has set.
    """
    texts = [project.text(name) for name in EXAMPLES if not project.has(".env")]
    found = (match for text in texts for match in _API_VARIABLE.finditer(text))
    code = [*_browser_code(project)]
    unset = (name for text in code for name in _API_ORIGIN.findall(text))
    own = file_variables(project)
    calls_api = any("/api" in text for text in code)
    values = {name: "" for name in unset if calls_api and name not in own}
    values |= {match[1]: match[2] for match in found}
    return {name: value for name, value in values.items() if name not in known}


def _browser_code(project: Project) -> Iterator[str]:
    return map(
        project.text, islice(Sources(project).named(r"\.(?:[jt]sx?|vue|svelte)\Z"), FILES_MAX)
    )

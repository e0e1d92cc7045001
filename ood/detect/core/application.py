"""Apps that are published as npm packages: a release contains little but the package itself."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field

from ood.detect.core.framework import package_program
from ood.detect.core.plan import Result, Server
from ood.detect.core.project import ENDINGS, Project, string_entries

FIRST = 0
"""Rank of known apps: nothing else in their releases identifies them."""
LAST = 90
"""Rank of detectors that only apply if no other one matches."""

CODE = (*ENDINGS, ".ts", ".mts", ".html")
"""Extensions of files that show a project to be more than its dependencies."""


def application_of(project: Project) -> str:
    """Return the npm package that a release wraps; empty if it has its own source code."""
    return string_entries(project.package.get("ood")).get("app", "")


def only_package(project: Project, added: Collection[str] = ()) -> str:
    """Return the sole dependency of a project with no code of its own; otherwise empty.

    :param added: files that ood itself may have added.
    """
    if len(project.dependencies) != 1 or project.scripts.keys() - {"test"}:
        return ""
    ((name, wanted),) = project.dependencies.items()
    files = (one for one in project.names() if one not in added)
    is_package = posixpath.normpath(wanted.removeprefix("file:")) == "src"
    own = project.has_directory("src") and not is_package
    return "" if own or any(one.endswith(CODE) for one in files) else name


def only_program(project: Project) -> str:
    """Return the sole dependency of a codeless project, if it is installed and has a ``bin``."""
    name = only_package(project)
    return name if name and package_program(project, name) is not None else ""


@dataclass(frozen=True)
class Application:
    """A detector for a known npm app, such as Ghost, with the settings that it needs.

    Its home is the app's data directory, where most such apps keep everything that they write.

    :ivar name: its package.
    :ivar title: its name for the user.
    :ivar program: the package's program to run; empty: the one named like the package.
    :ivar script: a file to run instead: one of ``files``, or of the package itself, which then is
        the release because it has no program.
    :ivar persistent: paths in its directory that it writes to; directories end with a slash.
    :ivar files: files that it needs on its first start.
    :ivar makes_database: see :class:`~ood.detect.core.plan.Server`, also for ``health``.
    """

    name: str
    title: str
    program: str = ""
    script: str = ""
    args: tuple[str, ...] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    persistent: tuple[str, ...] = ()
    files: Mapping[str, str] = field(default_factory=dict)
    makes_database: bool = False
    health: str = ""
    rank: int = FIRST
    build: tuple[str, ...] = ()
    build_env: Mapping[str, str] = field(default_factory=dict)

    def matches(self, project: Project) -> bool:
        """Whether the release was made for this app."""
        itself = project.package.get("name") == self.name and project.has(self.script)
        wanted = application_of(project) or only_package(project, self.files)
        return wanted == self.name or (bool(self.script) and itself)

    def results(self, project: Project) -> Iterator[Result]:
        """Yield the way to run the installed app."""
        script = self.script or package_program(project, self.name, self.program)
        if script is not None and project.has(script):
            server = Server(
                script,
                args=self.args,
                env=self.env,
                writes=self.persistent,
                makes_database=self.makes_database,
                health=self.health,
            )
            yield Result(_versioned(project, self.name, self.title), server)


@dataclass(frozen=True)
class AnyApplication:
    """A detector for any other npm app, whose program is run without arguments.

    :ivar package: returns a project's only package; empty: none.
    """

    name: str
    package: Callable[[Project], str]
    rank: int
    title: str = "app from npm"
    files: Mapping[str, str] = field(default_factory=dict)
    build: tuple[str, ...] = ()
    build_env: Mapping[str, str] = field(default_factory=dict)

    def matches(self, project: Project) -> bool:
        return bool(self.package(project))

    def results(self, project: Project) -> Iterator[Result]:
        """Yield the package's program, unless it has several and none is named after it."""
        name = self.package(project)
        yield from Application(name, name).results(project)


def _versioned(project: Project, package: str, title: str) -> str:
    path = project.installed(f"{package}/package.json")
    own = Project(project.files, path.rpartition("/")[0]) if path is not None else project
    version = own.package.get("version")
    return f"{title} {version}" if isinstance(version, str) else title

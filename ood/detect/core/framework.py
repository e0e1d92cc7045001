"""Describes frameworks as tables: how to recognize, build and serve them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace

from ood.detect.core.plan import Copy, Result, Server, Serving, Site
from ood.detect.core.project import Project
from ood.detect.source.index import index_of
from ood.model.values.placeholders import fill_placeholders

GENERAL = 50
"""Rank of tools that other frameworks are built on, such as Vite."""
SPECIAL = 10
"""Rank of frameworks."""
_PATH = re.compile(r"[\w./@-]+")


@dataclass(frozen=True)
class Output:
    """A possible result of a framework's build.

    In its texts, ``{out}`` is the framework's output directory, ``{here}`` is the app's own
    directory with a slash (which a workspace's build may repeat), ``{bin:PACKAGE}`` is the program
    of an installed package, and ``*`` is any one name, the same everywhere.

    :ivar needs: a file that exists if this is the result.
    :ivar title: distinguishes it from the framework's other results, such as ``standalone``.
    :ivar copies: files that the server needs beside it.
    :ivar prune: whether it runs without the build's dependencies.
    """

    needs: str
    serving: Serving
    title: str = ""
    copies: tuple[Copy, ...] = ()
    prune: bool = True


@dataclass(frozen=True)
class Directory:
    """A framework's output directory.

    :ivar default: used unless the configuration sets another one.
    :ivar files: names of the configuration file, without extension.
    :ivar key: its key for the directory.
    """

    default: str = "dist"
    files: tuple[str, ...] = ()
    key: str = ""

    def of(self, project: Project) -> str:
        if not self.files or not self.key:
            return self.default
        values = index_of(project).configuration(*self.files).properties(self.key)
        found = next(filter(_PATH.fullmatch, (value.string or "" for value in values)), "")
        path = found.removeprefix("./").rstrip("/")
        return path if path and not path.startswith(("/", "..")) else self.default


@dataclass(frozen=True)
class Framework:
    """A declarative description of how to recognize, build and serve a framework's apps.

    :ivar name: unique.
    :ivar title: its display name.
    :ivar packages: a project that depends on one of them uses the framework.
    :ivar outputs: possible results of its build, in order of preference.
    :ivar build: the build command if package.json has no script ``build``.
    :ivar build_env: variables for the build.
    :ivar files: content by name of files that the installation needs.
    :ivar out: the build's output directory.
    :ivar development: files that need development dependencies even when running.
    :ivar builder: the package with the program of ``build``, if projects can do without it.
    :ivar rank: of several matching frameworks, the lowest rank wins.
    """

    name: str
    title: str
    packages: tuple[str, ...]
    outputs: tuple[Output, ...]
    build: tuple[str, ...] = ()
    build_env: Mapping[str, str] = field(default_factory=dict)
    files: Mapping[str, str] = field(default_factory=dict)
    out: Directory = Directory()
    development: tuple[str, ...] = ()
    rank: int = SPECIAL
    builder: str = ""

    def matches(self, project: Project) -> bool:
        return project.uses(*self.packages)

    def results(self, project: Project) -> Iterator[Result]:
        """Yield the build outputs that exist, in order of preference."""
        safe = not any(project.has(name) for name in self.development)
        for output in self.outputs:
            here = f"{project.directory}/" if project.directory else ""
            known = {"{out}": self.out.of(project), "{here}": here}
            for found in project.matching(fill_placeholders(output.needs, known)):
                star = _star(fill_placeholders(output.needs, known), found)
                result = self._result(project, output, {**known, "*": star})
                if result is not None:
                    yield result if safe else replace(result, prune=False)

    def _result(self, project: Project, output: Output, known: Mapping[str, str]) -> Result | None:
        serving = output.serving
        if isinstance(serving, Site):
            served: Serving = replace(
                serving, directory=fill_placeholders(serving.directory, known)
            )
        else:
            script = resolve_program(project, fill_placeholders(serving.script, known))
            if script is None:
                return None
            args = tuple(fill_placeholders(one, known) for one in serving.args)
            served = replace(serving, script=script, args=args)
        copies = tuple(
            Copy(fill_placeholders(one.source, known), fill_placeholders(one.target, known))
            for one in output.copies
        )
        title = f"{self.title}, {output.title}" if output.title else self.title
        return Result(title, served, project.directory, copies, output.prune)


def _star(pattern: str, found: str) -> str:
    """Return the text that ``*`` matches in ``found``."""
    head, star, tail = pattern.partition("*")
    return found[len(head) : len(found) - len(tail)] if star else "*"


def resolve_program(project: Project, script: str) -> str | None:
    """Return the file that ``script`` names: itself, or with ``{bin:PACKAGE}`` a package's program.

    :return: None if the package is not installed or has no program.
    """
    if not script.startswith("{bin:"):
        return script
    package, _, name = script.removeprefix("{bin:").removesuffix("}").partition("#")
    return package_program(project, package, name)


def package_program(project: Project, package: str, name: str = "") -> str | None:
    """Return the file of an installed package's program.

    :param name: the program; by default the one named like the package, or its only one.
    """
    manifest = project.installed(f"{package}/package.json")
    if manifest is None:
        return None
    directory = manifest.removesuffix("/package.json")
    file = own_program(Project(project.files, project.path(directory)), package, name)
    return f"{directory}/{file}" if file else None


def own_program(project: Project, package: str, name: str = "") -> str | None:
    """Return the file of a package's program, relative to its own directory.

    :param package: the package's name.
    """
    programs = project.package.get("bin")
    own = name or package.rpartition("/")[2]
    if isinstance(programs, dict):
        single = next(iter(programs.values())) if len(programs) == 1 and not name else None
        programs = programs.get(own, single)
    elif name and name != package.rpartition("/")[2]:
        return None
    if not isinstance(programs, str) or not programs:
        return None
    return programs.removeprefix("./")


__all__ = ["GENERAL", "SPECIAL", "Copy", "Directory", "Framework", "Output", "Server", "Site"]

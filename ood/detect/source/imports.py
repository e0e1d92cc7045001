"""Detects whether a program imports development dependencies."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.source.file import package_of
from ood.detect.source.index import index_of

TYPESCRIPT = (".ts", ".mts", "/index.ts")
"""Suffixes that a TypeScript import omits, or replaces with a JavaScript extension."""

FILES_MAX = 500
"""Maximum number of a program's files to examine: bundles have a few dozen."""
CHARACTERS_MAX = 8_000_000
"""Amount of text to examine, which takes a few tenths of a second."""

_IMPORT = re.compile(
    r"""\b(?:require|import)\s*\(\s*["']([^"'\n]{1,200})["']|\b(?:from|import)\s*["']([^"'\n]{1,200})["']"""
)


class Module(NamedTuple):
    """One of a program's own files, with the packages that it imports."""

    path: str
    text: str
    packages: set[str]


def needs_development(project: Project, starts: Iterable[str]) -> bool:
    """Whether the files transitively import a package that only ``devDependencies`` provide."""
    only = project.development.keys() - project.dependencies.keys()
    if not only:
        return _lacks_yaml(project)
    own = [file for one in starts for file in _own_files(one)]
    imported = imported_packages(project, *own)
    unlisted = imported - project.dependencies.keys()
    return _lacks_yaml(project) or bool(unlisted & only) or _are_transitive_only(project, unlisted)


def imported_packages(project: Project, *starts: str) -> set[str]:
    """Return the packages and built-in modules that the files import, directly or not."""
    files = index_of(project).loaded(*starts)
    return {package_of(name) for file in files for name in file.specifiers} - {""}


def _own_files(start: str) -> Iterator[str]:
    """Yield a start file; for a package's program, the project's files that it loads."""
    _, installed, path = start.rpartition("node_modules/")
    if not installed:
        yield start
    else:
        name = package_of(path).rpartition("/")[2]
        yield from (f"{name}.config", f"{name}file")


def _are_transitive_only(project: Project, names: Iterable[str]) -> bool:
    """Whether any of the packages is, or will be, installed only as a tool's dependency."""
    lock = project.text("package-lock.json")
    if not lock:
        return any(project.installed(f"{name}/package.json") for name in names)
    entries = (lock.partition(f'"node_modules/{name}": {{')[2].partition("}")[0] for name in names)
    return any('"dev": true' in entry for entry in entries)


def _lacks_yaml(project: Project) -> bool:
    """Whether the ``config`` package needs a YAML parser that isn't a runtime dependency."""
    known = project.dependencies
    if "config" not in known or "js-yaml" in known:
        return False
    return any(name.endswith((".yml", ".yaml")) for name in project.names("config"))


def hashes_with_md4(project: Project) -> bool:
    """Whether Express hashes ETags with MD4, as in 2014; OpenSSL 3 disables MD4 by default."""
    etag = project.installed("etag/index.js")
    return etag is not None and "md4" in project.text(etag)


def loaded_files(
    project: Project, starts: Iterable[str], missing: set[str] | None = None
) -> Iterator[Module]:
    """Yield a program's own files.

    :param missing: collects the paths of imported project files that don't exist.
    """
    waiting = list(starts)
    seen: set[str] = set()
    characters = 0
    while waiting and len(seen) < FILES_MAX and characters < CHARACTERS_MAX:
        name = waiting.pop()
        path = project.script_file(name) or _typescript(project, name)
        if path is None and missing is not None:
            missing.add(posixpath.normpath(name))
        if path is None or path in seen:
            continue
        seen.add(path)
        text = project.text(path)
        characters += len(text)
        names = [called or named for called, named in _IMPORT.findall(text)]
        own = (name for name in names if name.startswith("."))
        waiting += [posixpath.join(posixpath.dirname(path), name) for name in own]
        waiting += [one for name in names if name.startswith("#") for one in _mapped(project, name)]
        packages = {_package(name) for name in names if not name.startswith((".", "#"))}
        yield Module(path, text, packages)


def _mapped(project: Project, name: str) -> Iterator[str]:
    """Yield the file that ``imports`` in package.json has for a name such as ``#lib/db``."""
    try:
        table = project.package.get("imports")
    except BrokenPackageError:
        return
    for pattern, target in table.items() if isinstance(table, dict) else ():
        file = target.get("default") if isinstance(target, dict) else target
        head, star, tail = pattern.partition("*")
        matches = name.startswith(head) and name.endswith(tail) if star else name == pattern
        if matches and isinstance(file, str) and file.startswith("./"):
            yield file.replace("*", name.removeprefix(head).removesuffix(tail))


def _typescript(project: Project, name: str) -> str | None:
    stem = posixpath.normpath(re.sub(r"\.[cm]?js$", "", name))
    return next((stem + end for end in TYPESCRIPT if project.has(stem + end)), None)


def _package(name: str) -> str:
    """Return the package that a module belongs to."""
    parts = name.split("/")
    return "/".join(parts[: 2 if name.startswith("@") else 1])

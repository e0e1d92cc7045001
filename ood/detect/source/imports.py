"""Finds the packages that a program imports, and whether any is a development dependency."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice

from ood.detect.core.project import Project
from ood.detect.source.file import package_of
from ood.detect.source.index import index_of


def imports_dev_dependency(project: Project, starts: Iterable[str]) -> bool:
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


def imported_directly(project: Project, *starts: str) -> set[str]:
    """Return the packages and built-in modules that the files themselves import."""
    firsts = (file for start in starts for file in islice(index_of(project).loaded(start), 1))
    return {package_of(name) for file in firsts for name in file.specifiers}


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

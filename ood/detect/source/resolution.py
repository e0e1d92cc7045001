"""Resolves the specifier of an import to one of the project's files."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any

from ood.detect.core.project import PACKAGE, BrokenPackageError, Project, string_entries
from ood.detect.source.file import package_of
from ood.detect.source.roles import FileRole, directory_role

PACKAGE_DEPTH_MAX = 3
"""Depth of a workspace's packages, as in ``packages/server/database``."""

_EXTENSIONS = (".js", ".mjs", ".cjs", ".ts", ".mts", ".cts", ".tsx", ".jsx", ".json")
_EXTENSION = re.compile(r"\.[cm]?jsx?\Z")
_OUTPUT = re.compile(r"^(?:\./)?(?:dist|build|lib|out)/(?:src/)?")
_FRAMEWORK_ALIASES = {
    **{f"{prefix}/*": ["src/*", "*", "app/*"] for prefix in ("@", "~", "~~")},
    "$lib/*": ["src/lib/*"],
    "#*": ["*", "src/*", "app/*"],
}
"""Frameworks declare these in files that only their build generates."""


def manifest(project: Project) -> Mapping[str, Any]:
    """Return the content of package.json; empty if it is broken."""
    try:
        return project.package
    except BrokenPackageError:
        return {}


class ImportResolver:
    """Resolves import specifiers to a project's files, following aliases and workspaces.

    All paths are relative to the project.
    """

    def __init__(self, project: Project) -> None:
        self._project = project
        self._files: dict[str, str | None] = {}
        self._owners: dict[str, str] = {}
        self._aliases: dict[str, list[tuple[str, object]]] = {}

    def imported(self, importer: str, specifier: str) -> str | None:
        """Return the file that an import loads; None for an installed package or a missing file."""
        candidates = self._candidates(posixpath.dirname(importer), specifier) if specifier else ()
        return next(filter(None, map(self.file, candidates)), None)

    def file(self, name: str) -> str | None:
        """Return the file for a path that may lack its extension, or name its compiled form."""
        name = posixpath.normpath(name)
        if name not in self._files:
            stems = (name, _EXTENSION.sub("", name), f"{name}/index")
            paths = (name, *(stem + end for stem in dict.fromkeys(stems) for end in _EXTENSIONS))
            found = None if name.startswith("/") else next(filter(self._project.has, paths), None)
            self._files[name] = found and self._relative(self._project.path(found))
        return self._files[name]

    def _relative(self, path: str) -> str:
        if not self._project.directory:
            return path
        return posixpath.relpath(f"/{path}", f"/{self._project.directory}")

    def _candidates(self, directory: str, specifier: str) -> Iterator[str]:
        if specifier.startswith("."):
            yield posixpath.join(directory, specifier)
            return
        owner, package = self._owner(directory), package_of(specifier)
        for base, table in self._aliases_of(owner):
            yield from (posixpath.join(owner, base, path) for path in _mapped(table, specifier))
        if member := self.workspace.get(package):
            subpath, declared = f".{specifier[len(package) :]}", manifest(self._at(member))
            exports = declared.get("exports")
            main = _targets([exports, declared.get("main")]) if subpath == "." else ()
            for path in (*_mapped(exports, subpath), *main, subpath, f"src/{subpath}"):
                yield from (f"{member}/{_OUTPUT.sub('src/', path)}", f"{member}/{path}")
        elif specifier != package or _EXTENSION.search(specifier):
            yield posixpath.join(owner, specifier)  # by NODE_PATH

    def _at(self, directory: str) -> Project:
        return Project(self._project.files, self._project.path(directory))

    def _owner(self, directory: str) -> str:
        """Return the directory of the nearest package.json."""
        if directory not in self._owners:
            is_package = not directory or self._project.has(f"{directory}/{PACKAGE}")
            above = posixpath.dirname(directory)
            self._owners[directory] = directory if is_package else self._owner(above)
        return self._owners[directory]

    def _aliases_of(self, owner: str) -> list[tuple[str, object]]:
        if owner not in self._aliases:
            package = self._at(owner)
            options = compiler_options(package)
            base = string_entries(options).get("baseUrl", "")
            installed = dict.fromkeys(string_entries(manifest(package).get("dependencies")))
            self._aliases[owner] = [
                ("", manifest(package).get("imports")),
                (base, options.get("paths")),
                (base, {**installed, "*": "*"} if base else {}),
                ("", _FRAMEWORK_ALIASES),
            ]
        return self._aliases[owner]

    @cached_property
    def workspace(self) -> Mapping[str, str]:
        """The directories of the workspace's packages that the project depends on, by name."""
        members = {str(manifest(member).get("name")): member for member in self._members()}
        found: dict[str, str] = {}
        waiting = [self._project]
        for package in waiting:
            for key in ("dependencies", "devDependencies"):
                for name in string_entries(manifest(package).get(key)):
                    if name in members and name not in found:
                        found[name] = self._relative(members[name].directory)
                        waiting.append(members[name])
        return found

    def _members(self) -> Iterator[Project]:
        root = self._project
        while not (manifest(root).get("workspaces") or root.has("pnpm-workspace.yaml")):
            if not root.directory:
                return
            root = Project(root.files, posixpath.dirname(root.directory))
        level = [root]
        for _ in range(PACKAGE_DEPTH_MAX):
            below = [
                Project(root.files, parent.path(name))
                for parent in level
                for name in parent.names()
                if directory_role(name, is_top=parent is root) is FileRole.APP
            ]
            yield from (package for package in below if package.has(PACKAGE))
            level = [directory for directory in below if not directory.has(PACKAGE)]


def compiler_options(project: Project) -> Mapping[str, Any]:
    """Return the ``compilerOptions`` of a project's tsconfig.json or jsconfig.json."""
    settings = project.settings("tsconfig.json") or project.settings("jsconfig.json")
    options = settings.get("compilerOptions")
    return options if isinstance(options, dict) else {}


def _mapped(table: object, name: str) -> Iterator[str]:
    """Yield the paths that a table such as ``exports`` has for a name."""
    if not isinstance(table, dict):
        return
    if name in table:
        yield from _targets(table[name])
        return
    for pattern, target in table.items():
        head, star, tail = pattern.partition("*")
        if star and name.startswith(head) and name.endswith(tail):
            matched = name.removeprefix(head).removesuffix(tail)
            yield from (path.replace("*", matched) for path in _targets(target))


def _targets(target: object) -> Iterator[str]:
    waiting = [target]
    for value in waiting:
        if isinstance(value, str):
            yield value
        elif isinstance(value, list):
            waiting += value
        elif isinstance(value, dict):
            waiting += map(value.get, ("node", "default", "import", "require"))

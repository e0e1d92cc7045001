"""The index of a project's files, through which every detector reads source code."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Hashable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cached_property, lru_cache
from itertools import chain
from typing import cast

from ood.detect.core.project import PACKAGE, Files, Project, string_entries
from ood.detect.source.file import Import, SourceFile
from ood.detect.source.resolution import ImportResolver, manifest
from ood.detect.source.roles import CODE, FileRole, directory_role, file_role, is_minified
from ood.detect.source.syntax import Node

DEPTH_MAX = 10
"""Depth of directories to list; it also ends loops of symbolic links."""
ENTRIES_MAX = 30_000
"""Directory entries to examine; large projects have about ten thousand."""
CHARACTERS_MAX = 16_000_000
"""Amount of code to read. Its syntax trees take up to 40 times as much memory."""
INDEXES_MAX = 32
"""Indexes to keep; an analysis uses one for each package that it examines."""

_STARTS = re.compile(r"(?:start|serve|server|dev|prod|production|watch|worker)(?::.*)?")
_WORD = re.compile(r"[\w@./-]+")
_reads_code = ContextVar("reads_code", default=True)


@contextmanager
def index_mode(*, code: bool) -> Iterator[None]:
    """Set whether :func:`index_of` reads all code, or only tools' configuration."""
    token = _reads_code.set(code)
    try:
        yield
    finally:
        _reads_code.reset(token)


def index_of(project: Project, *, nested: bool = True) -> SourceIndex:
    """Return the cached :class:`SourceIndex` of a project.

    :param nested: whether to include all directories that have their own package.json. The
        workspace's packages that the project depends on are always included.
    """
    return _index(cast("Hashable", project.files), project.directory, nested, _reads_code.get())


@lru_cache(INDEXES_MAX)
def _index(files: Files, directory: str, nested: bool, reads_code: bool) -> SourceIndex:
    return SourceIndex(Project(files, directory), nested=nested, reads_code=reads_code)


class SourceIndex:
    """A searchable index of a project's source files, their syntax and their imports.

    Paths are relative to the project, so those in other packages may begin with ``../``.

    Queries are those of :class:`SourceFile`, over the files that have one of ``roles``.
    """

    def __init__(self, project: Project, *, nested: bool, reads_code: bool) -> None:
        self.project, self.reads_code, self._nested = project, reads_code, nested
        self.resolver = ImportResolver(project)
        self._files: dict[str, SourceFile] = {}
        self._roles: dict[str, FileRole] = {}
        self._importers: dict[str, list[SourceFile]] = {}
        self._mentions: dict[str | re.Pattern[str], list[SourceFile]] = {}
        self._characters = CHARACTERS_MAX

    # -- files

    @cached_property
    def _listed(self) -> Mapping[str, FileRole]:
        """The role that each file has by its name."""
        found: dict[str, FileRole] = {}
        left, project = ENTRIES_MAX, self.project
        for top in ("", *self.resolver.workspace.values()):
            directories = [top]
            for directory in directories:
                names = project.names(directory)[:left]
                if directory != top and PACKAGE in names and not self._nested:
                    continue
                left -= len(names)
                is_top = directory == top or PACKAGE in names
                for name in names:
                    path = posixpath.join(directory, name)
                    if CODE.search(path) or not project.has_directory(path):
                        found[path] = file_role(path, is_top=is_top)
                    elif path.count("/") < DEPTH_MAX:
                        is_own = directory_role(name, is_top=is_top) is FileRole.APP
                        directories += [path] if is_own else []
        return found

    @cached_property
    def paths(self) -> tuple[str, ...]:
        """Files of all types, without tests and vendored ones; those nearest to the top first."""
        return tuple(path for path, role in self._listed.items() if role in FileRole.OWN)

    def named(self, pattern: str | re.Pattern[str]) -> Iterator[str]:
        return filter(re.compile(pattern).search, self.paths)

    def file(self, path: str, *, declared: bool = False) -> SourceFile:
        """Return any file, also of a build's output; it is empty if it can't or mustn't be read.

        :param declared: whether it is a tool's configuration, whatever its name.
        """
        path = posixpath.normpath(path)
        if not (
            self.reads_code
            or declared
            or file_role(path, is_top="/" not in path) is FileRole.CONFIG
        ):
            return self._left_out(path)
        if path not in self._files:
            if self._characters < 0 and not declared:
                return self._left_out(path)
            file = SourceFile(path, self.project.text(path), self.project.path(path))
            self._characters -= len(file.text)
            self._files[path] = file
        return self._files[path]

    def _left_out(self, path: str) -> SourceFile:
        file = SourceFile(path, "", self.project.path(path))
        file.is_left_out = True
        return file

    def configuration(self, *stems: str) -> SourceFile:
        """Return the first of a tool's files, such as ``next.config``; empty if there is none."""
        path = next(filter(None, map(self.resolver.file, stems)), stems[0])
        return self.file(path, declared=True)

    @cached_property
    def _code(self) -> tuple[SourceFile, ...]:
        files = (self.file(path) for path in self.named(CODE))
        return tuple(file for file in files if file.text and not self._is_generated(file))

    def _is_generated(self, file: SourceFile) -> bool:
        has_source = file.path.endswith("js") and f"{file.path[:-2]}ts" in self._listed
        return (has_source and file.text.startswith('"use strict"')) or is_minified(file.text)

    def files(self, *words: str, roles: FileRole = FileRole.RUNNING) -> Iterator[SourceFile]:
        """Yield the code files that mention one of the words; without words, all of them."""
        found = {file for word in words for file in self._mentioning(word)}
        files = filter(found.__contains__, self._code) if words else self._code
        return (file for file in files if self._has_role(file, roles))

    def _mentioning(self, word: str) -> list[SourceFile]:
        if word not in self._mentions:
            is_possible = all(part in self._vocabulary for part in word.split())
            files = self._code if is_possible else ()
            self._mentions[word] = [file for file in files if word in file.text]
        return self._mentions[word]

    @cached_property
    def _vocabulary(self) -> str:
        """The code without repetitions, which quickly rules out most of the words searched for."""
        return " ".join(set(chain.from_iterable(file.text.split() for file in self._code)))

    # -- roles

    def _has_role(self, file: SourceFile, roles: FileRole) -> bool:
        return roles is FileRole.OWN or bool(self.role(file.path) & roles)

    def role(self, path: str) -> FileRole:
        """Return a file's role; files in directories that aren't listed count as vendored."""
        if path not in self._roles:
            role = self._apparent_role(path)
            self._roles[path] = (
                FileRole.APP if role is FileRole.SCRIPT and self._is_loaded(path) else role
            )
        return self._roles[path]

    def _apparent_role(self, path: str) -> FileRole:
        role = self._listed.get(path, FileRole.VENDORED)
        return FileRole.SCRIPT if role is FileRole.APP and path in self._run_by_scripts else role

    def _is_loaded(self, script: str) -> bool:
        """Whether the app starts or imports a script, directly or through other scripts."""
        waiting = [script]
        for path in waiting:
            role = self._roles.get(path) or self._apparent_role(path)
            if (
                role is FileRole.APP
                or path in self._started
                or any(self.file(path).calls("listen"))
            ):
                return True
            if role is FileRole.SCRIPT and path not in self._roles:
                waiting += [file.path for file in self.importers(path) if file.path not in waiting]
        return False

    @cached_property
    def _run_by_scripts(self) -> set[str]:
        scripts = string_entries(manifest(self.project).get("scripts"))
        run = re.compile(r"\b(?:node|tsx|bun|esno|jiti)\s[^&;|]*")
        return self._named_by(line for script in scripts.values() for line in run.findall(script))

    @cached_property
    def _started(self) -> set[str]:
        package = manifest(self.project)
        scripts = string_entries(package.get("scripts"))
        starts = (command for name, command in scripts.items() if _STARTS.fullmatch(name))
        lines = self.project.text("Procfile").splitlines()
        processes = (line.partition(":")[2] for line in lines if not line.startswith("release"))
        return self._named_by((*starts, *processes, string_entries(package).get("main", "")))

    def _named_by(self, commands: Iterable[str]) -> set[str]:
        words = {word for command in commands for word in _WORD.findall(command)}
        return {*filter(None, map(self.resolver.file, words))}

    # -- queries

    def words(self, *words: str, roles: FileRole = FileRole.RUNNING) -> Iterator[Node]:
        return (node for file in self.files(*words, roles=roles) for node in file.words(*words))

    def calls(self, *names: str, roles: FileRole = FileRole.RUNNING) -> Iterator[Node]:
        files = self.files(*(name.rpartition(".")[2] for name in names), roles=roles)
        return (node for file in files for node in file.calls(*names))

    def properties(self, *keys: str, roles: FileRole = FileRole.RUNNING) -> Iterator[Node]:
        return (node for file in self.files(*keys, roles=roles) for node in file.properties(*keys))

    def objects(self, *keys: str, roles: FileRole = FileRole.RUNNING) -> Iterator[Node]:
        return (node for file in self.files(*keys, roles=roles) for node in file.objects(*keys))

    def strings(
        self, pattern: str | re.Pattern[str], roles: FileRole = FileRole.RUNNING
    ) -> Iterator[Node]:
        compiled = re.compile(pattern)
        if compiled not in self._mentions:
            self._mentions[compiled] = [file for file in self._code if compiled.search(file.text)]
        files = (file for file in self._mentions[compiled] if self._has_role(file, roles))
        yield from (node for file in files for node in file.strings(compiled))

    def imports(self, *modules: str, roles: FileRole = FileRole.RUNNING) -> Iterator[Import]:
        """Yield the imports of these packages or specifiers."""
        quoted = (quote + module for module in modules for quote in "'\"`")
        for file in self.files(*quoted, roles=roles):
            for found in file.imports:
                if found.package in modules or found.specifier in modules:
                    yield found

    # -- the import graph

    def importers(self, path: str) -> list[SourceFile]:
        """Return the project's own files that import a file."""
        if path not in self._importers:
            self._importers[path] = [
                file
                for file in self.files(*self._spellings(path), roles=FileRole.OWN)
                if path in self._imported_by(file)
            ]
        return self._importers[path]

    def _spellings(self, path: str) -> Iterator[str]:
        """Yield texts of which a file has at least one if it imports ``path``."""
        directory, stem = posixpath.split(posixpath.splitext(path)[0])
        yield from (f"/{stem}.", f"{stem}'", f'{stem}"')
        if stem == "index":
            name = posixpath.basename(directory) or ".."
            for quote in "'\"":
                yield from (end + quote for end in (name, f"{name}/", "./", "/..", f"{quote}.."))
                yield f"from {quote}.{quote}"
        workspace = self.resolver.workspace
        yield from (name for name in workspace if path.startswith(f"{workspace[name]}/"))

    def _imported_by(self, file: SourceFile) -> Iterator[str]:
        paths = (self.resolver.imported(file.path, specifier) for specifier in file.specifiers)
        return filter(None, paths)

    def loaded(self, *starts: str) -> Iterator[SourceFile]:
        """Yield the start files and all that they import, whatever their roles; no packages."""
        main = string_entries(manifest(self.project)).get("main") or "."
        names = (main if posixpath.normpath(name) == "." else name for name in starts if name)
        waiting = list(dict.fromkeys(filter(None, map(self.resolver.file, names))))
        seen = set(waiting)
        for path in waiting:
            yield (file := self.file(path))
            for imported in self._imported_by(file):
                is_code = CODE.search(imported) or "." not in posixpath.basename(imported)
                if is_code and imported not in seen:
                    seen.add(imported)
                    waiting.append(imported)

"""Finds the files that a project expects its user to copy into place."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator

from ood.detect.core.project import PACKAGE, Files, Project
from ood.detect.source.index import index_of
from ood.detect.source.roles import FileRole

_EXAMPLE = re.compile(r"[._-](?:example|sample|default|template|dist|tmpl)(?=\.|$)", re.IGNORECASE)
_SETTINGS = re.compile(r".*(?:config|settings|conf)\b.*\.(?:ya?ml|json5?|toml|ini|js|cjs|ts)")

_EXISTENCE_CHECKS = (
    "exists",
    "existsSync",
    "access",
    "accessSync",
    "stat",
    "statSync",
    "pathExists",
    "pathExistsSync",
)
_REQUIRES_FILE = re.compile(
    r"(?:not find|missing) (?:the )?config(?:uration)? file|config(?:uration)? file (?:is )?"
    r"(?:not found|missing|does not exist)",
    re.IGNORECASE,
)
"""The message of a program that requires the file, although it checks first."""


def missing_settings(project: Project) -> Iterator[tuple[str, str]]:
    """Yield ``(example, path)`` for each configuration file that exists only as an example."""
    for directory in ("", "config"):
        for name in project.names(directory):
            path = f"{directory}/{name}".lstrip("/")
            real = _EXAMPLE.sub("", path)
            if real != path and _SETTINGS.fullmatch(real) and not project.has(real):
                yield path, real


def missing_config_files(project: Project, script: str) -> Iterator[tuple[str, str]]:
    """Yield ``(example, path)`` for each missing configuration file that ``script`` needs."""
    index = index_of(project)
    for example, real in missing_settings(project):
        code, name = [*index.loaded(script)], posixpath.basename(real)
        unresolved = {
            posixpath.normpath(posixpath.join(posixpath.dirname(file.path), specifier))
            for file in code
            for specifier, _ in file.imports
            if specifier.startswith(".") and not index.resolver.imported(file.path, specifier)
        }
        readers = [
            file
            for file in code
            for string in file.strings(re.escape(name))
            if posixpath.basename(string.template()) == name
        ]
        checks = any(any(file.calls(*_EXISTENCE_CHECKS)) for file in readers)
        is_optional = checks and not any(any(file.strings(_REQUIRES_FILE)) for file in code)
        if unresolved & {real, posixpath.splitext(real)[0]} or (readers and not is_optional):
            yield example, real


def uncopied_modules(project: Project) -> Iterator[tuple[str, str]]:
    """Yield ``(example, path)`` for imported TypeScript files that exist only as examples."""
    index = index_of(project)
    for path in index.named(_EXAMPLE):
        real = _EXAMPLE.sub("", path)
        stem = "/" + posixpath.basename(real.removesuffix(".ts").removesuffix("/index"))
        unresolved = (
            specifier.removesuffix(".js").endswith(stem)
            for file in index.files(stem, roles=FileRole.OWN)
            for specifier, _ in file.imports
            if not index.resolver.imported(file.path, specifier)
        )
        if real.endswith(".ts") and not project.has(real) and any(unresolved):
            yield path, real


def misplaced_manifest(files: Files) -> str:
    """Return the path of a nested package.json that belongs in the root; empty if none.

    Some apps copy it into place with a set-up command.
    """
    root = Project(files)
    if root.package:
        return ""
    for path in root.matching(f"*/{PACKAGE}"):
        package = Project(files, path.partition("/")[0])
        main = package.package.get("main")
        if isinstance(main, str) and root.has(main) and not package.has(main):
            return path
    return ""

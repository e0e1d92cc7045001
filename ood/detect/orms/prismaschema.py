"""Locates Prisma's schema as its CLI does, up to version 7, and reads the data source."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from typing import NamedTuple

from msgspec.structs import replace

from ood.detect.core.project import Project
from ood.detect.orms.facts import DetectedValue
from ood.detect.orms.provider import ENGINES, PackageIndex
from ood.detect.source.file import SourceFile
from ood.detect.source.scopes import definition_of
from ood.detect.source.syntax import Node
from ood.model.plan import DECLARED, INFERRED

SCHEMAS = r"\A(?!(?:.*/)?generated/).*\.prisma\Z"
"""Paths of schema files; a generated client has a copy."""

_DEFAULTS = ("schema.prisma", "prisma/schema.prisma")
_OPTION = re.compile(r"""\bprisma [^&;|]{1,200}?--schema[= ]+["']?([\w./@-]+)""")
_COMMENT = re.compile(r'("[^"\n]*")|//.*')
_DATASOURCE = re.compile(r"\bdatasource\s+\w+\s*\{[^{}]*")
_PROVIDER = re.compile(r'\bprovider\s*=\s*"(\w+)"')
_URL = re.compile(r'\b(?:url|directUrl)\s*=\s*env\(\s*"(\w+)"')


class SchemaLocation(NamedTuple):
    """The location of a project's Prisma schema.

    :ivar path: a file, or a folder of them.
    :ivar is_implicit: whether the CLI finds it without ``--schema``.
    """

    path: str
    is_implicit: bool
    basis: str = DECLARED


def find_schema(package: PackageIndex, configuration: SourceFile) -> SchemaLocation | None:
    """Locate a package's Prisma schema as the CLI would, or else by searching for it."""
    project = package.project
    if configured := next(configuration.properties("schema"), None):
        path = _configured_path(configured)
        if path != "." and (project.has(path) or project.has_directory(path)):
            return SchemaLocation(path, is_implicit=True)
        found = _search(package)
        return found and SchemaLocation(found.path, is_implicit=True)
    if path := project.table("prisma").get("schema", ""):
        return SchemaLocation(posixpath.normpath(path), is_implicit=True)
    named = [*map(posixpath.normpath, _OPTION.findall(";".join(project.scripts.values())))]
    folders = filter(project.has_directory, named)
    if path := next(folders, "") or next(filter(project.has, (*_DEFAULTS, *named)), ""):
        return SchemaLocation(path, is_implicit=path in _DEFAULTS)
    return _search(package)


def _configured_path(value: Node) -> str:
    """Evaluate a string, or ``path.join()`` of strings, relative to the configuration."""
    node = definition_of(value)
    parts = (definition_of(part).string or "" for part in node.arguments or [node])
    return posixpath.normpath(posixpath.join(posixpath.dirname(node.path), *parts))


def _search(package: PackageIndex) -> SchemaLocation | None:
    project = package.project
    files = [path for path in package.named(SCHEMAS) if _datasource(project, path)]
    if not files:
        return None
    folder = posixpath.dirname(files[0])
    others = {*_files(package, folder)} - {files[0]}
    path = folder if folder and others and others.isdisjoint(files) else files[0]
    return SchemaLocation(path, is_implicit=False, basis=DECLARED if len(files) == 1 else INFERRED)


def _files(package: PackageIndex, path: str) -> list[str]:
    if package.project.has(path):
        return [path]
    levels = (f"{path}/*.prisma", f"{path}/*/*.prisma")
    return [file for level in levels for file in package.project.matching(level)]


def _datasource(project: Project, path: str) -> re.Match[str] | None:
    return _DATASOURCE.search(_COMMENT.sub(r"\1", project.text(path)))


def read_datasource(
    package: PackageIndex, schema: SchemaLocation
) -> tuple[DetectedValue | None, list[DetectedValue]]:
    """Return the database engine and URL variables in a Prisma schema's ``datasource``."""
    for path in _files(package, schema.path):
        if block := _datasource(package.project, path):
            place = package.project.path(path)
            named = next(_values(_PROVIDER, block, place), None)
            engine = named and replace(named, value=ENGINES.get(named.value, named.value))
            return engine, [*_values(_URL, block, place)]
    return None, []


def _values(pattern: re.Pattern[str], block: re.Match[str], place: str) -> Iterator[DetectedValue]:
    for found in pattern.finditer(block.string, *block.span()):
        line = block.string.count("\n", 0, found.start()) + 1
        yield DetectedValue(found[1], f"{place}:{line}", DECLARED)

"""Locates Prisma's schema as its CLI does, up to version 7, and reads it."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from typing import NamedTuple

from msgspec.structs import replace

from ood.detect.core.project import Project
from ood.detect.orms.facts import DetectedValue, PushConfiguration, TextEdit
from ood.detect.orms.provider import ENGINES, PackageIndex
from ood.detect.orms.sessions import session_table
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
_MODEL = re.compile(r"(?ms)^[ \t]*model\s+(\w+)\s*\{(.*?)(?:^[ \t]*\}|\Z)")
_FIELD = re.compile(r"(?m)^[ \t]*(\w+)[ \t]+(\w+)(.*)")
_MAPPED = r'map\(\s*(?:name:\s*)?"([^"]*)"'
_SESSION_STORE = "connect-pg-simple"
_SESSION_MODEL = """
model OodSessionStore {{
  sid    String   @id @db.VarChar
  sess   Json     @db.Json
  expire DateTime @db.Timestamp(6)

  @@index([expire], map: "IDX_{0}_expire")
  @@map("{0}")
  @@ignore
}}
"""
"""Describes that store's table, and leaves it out of the generated client."""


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


def _models(package: PackageIndex, schema: SchemaLocation) -> dict[str, str]:
    texts = (
        _COMMENT.sub(r"\1", package.project.text(path)) for path in _files(package, schema.path)
    )
    return {model[1]: model[2] for text in texts for model in _MODEL.finditer(text)}


def _mapped(prefix: str, text: str, name: str) -> str:
    return found[1] if (found := re.search(prefix + _MAPPED, text)) else name


def read_columns(package: PackageIndex, schema: SchemaLocation) -> Iterator[tuple[str, str]]:
    """Yield the table and the name of each column that Prisma's client uses."""
    models = _models(package, schema)
    for model, body in models.items():
        table = _mapped("@@", body, model)
        for name, kind, attributes in () if "@@ignore" in body else _FIELD.findall(body):
            if kind not in models and "@ignore" not in attributes:
                yield table, _mapped("@", attributes, name)


def keeping_sessions(package: PackageIndex, schema: SchemaLocation) -> PushConfiguration | None:
    """Return the edit with which a push keeps a session store's table; Prisma has no filter."""
    project = package.project
    if not any(package.index.imports(_SESSION_STORE)):
        return None
    table, models = session_table(package.index, _SESSION_STORE), _models(package, schema)
    if any(_mapped("@@", body, name) == table for name, body in models.items()):
        return None
    for path in _files(package, schema.path):
        block = _datasource(project, path)
        # With several schemas, each model has to name one.
        if block and '"postgres' in block[0] and "schemas" not in block[0]:
            text, place = project.text(path), project.path(path)
            end, summary = len(text.encode(errors="replace")), f"declares the table {table}"
            edit = TextEdit("push-sessions", summary, place, end, end, _SESSION_MODEL.format(table))
            return PushConfiguration(place, text, (edit,))
    return None

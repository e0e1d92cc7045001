"""The interface of an ORM provider, and the view of a package that it gets."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass

from ood.detect.core.project import Project
from ood.detect.orms.facts import DetectedValue, Orm
from ood.detect.source.environment import reads_in
from ood.detect.source.file import SourceFile
from ood.detect.source.index import index_of
from ood.detect.source.roles import FileRole
from ood.detect.source.scopes import definition_of, file_of
from ood.detect.source.syntax import Node
from ood.model.data.engines import MARIADB, MONGODB, POSTGRES, SQLITE
from ood.model.plan import DECLARED

ENGINES = {
    **dict.fromkeys(("postgres", "postgresql", "pg"), POSTGRES),
    **dict.fromkeys(("mariadb", "mysql", "mysql2"), MARIADB),
    **dict.fromkeys(("mongodb", "mongo"), MONGODB),
    **dict.fromkeys(("sqlite", "sqlite3", "better-sqlite", "better-sqlite3", "libsql"), SQLITE),
}
"""The engines by the names that ORMs have for them."""

_NAMED_LIKE_SCRIPT = re.compile(r"(?i)seed|script|sync|migrat|setup|init|reset")


class PackageIndex:
    """A view of the source index that leaves out the workspace's other packages."""

    def __init__(self, project: Project) -> None:
        self.project, self.index = project, index_of(project)
        self._others = tuple(f"{path}/" for path in self.index.resolver.workspace.values())

    def named(self, pattern: str | re.Pattern[str]) -> Iterator[str]:
        return (path for path in self.index.named(pattern) if not path.startswith(self._others))

    def files(self, *words: str) -> Iterator[SourceFile]:
        files = self.index.files(*words, roles=FileRole.OWN)
        return (file for file in files if not file.path.startswith(self._others))

    def calls(self, *names: str) -> Iterator[Node]:
        files = self.files(*(name.rpartition(".")[2] for name in names))
        return (call for file in files for call in file.calls(*names))

    def configuration(self, pattern: str) -> SourceFile | None:
        """Return a tool's file by its name, the one nearest to the top."""
        path = next(self.named(rf"(?:^|/)(?:{pattern})\Z"), "")
        return self.index.file(path, declared=True) if path else None

    def is_standalone(self, path: str) -> bool:
        """Whether a file neither listens nor is imported, so that it can be run by itself."""
        return not any(self.index.file(path).calls("listen")) and not self.index.importers(path)

    def is_in_server(self, path: str) -> bool:
        if _NAMED_LIKE_SCRIPT.search(path) and self.is_standalone(path):
            return False
        return self.index.role(path) in FileRole.RUNNING


@dataclass(frozen=True, kw_only=True)
class OrmProvider:
    """The rules that recognize one ORM or migration tool and detect its commands.

    :ivar packages: any of these shows that a package uses the tool. Each has the newest major
        version whose commands ood knows.
    :ivar migrate_command: matches a shell command that applies the tool's migrations.
    :ivar is_migrator: whether a file's code does so.
    """

    name: str
    packages: Mapping[str, int]
    detect: Callable[[PackageIndex], Orm | None]
    migrate_command: str
    is_migrator: Callable[[SourceFile], bool] = lambda _: False


def engine_of(values: Iterable[Node | None], basis: str = DECLARED) -> DetectedValue | None:
    """Return the database engine that all expressions name; None if they differ or are computed."""
    found = {ENGINES.get(definition_of(node).string or ""): node for node in values if node}
    engine = next(iter(found)) if len(found) == 1 else None
    return DetectedValue(engine, found[engine].place, basis) if engine else None


def url_variables(*values: Node | None) -> tuple[DetectedValue, ...]:
    """Return the environment variables from which configuration values take a whole URL.

    Both sides of ``||`` and ``??`` count.
    """
    found: dict[str, DetectedValue] = {}
    waiting = [value for value in values if value]
    for value in waiting:
        node = definition_of(value)
        if node.operator in {"||", "??"}:
            waiting += [child for child in node.children if child not in waiting]
        if node.name == "env" and node.arguments and (name := node.arguments[0].string):
            found.setdefault(name, DetectedValue(name, node.place, DECLARED))
        for read in reads_in(file_of(node)):
            if node == read.node or value in read.uses:
                found.setdefault(read.name, DetectedValue(read.name, read.place, DECLARED))
    return tuple(found.values())


def is_for_development(configuration: SourceFile) -> bool:
    """Whether a configuration has a section for development, but no usable one for production."""
    sections = next(configuration.objects("development"), None)
    if sections is None:
        return False
    if dialect := sections.get("production", "dialect"):
        return dialect.string == ""
    has_spread = any(entry.type == "spread_element" for entry in sections.children)
    return not has_spread and "production" not in sections.entries

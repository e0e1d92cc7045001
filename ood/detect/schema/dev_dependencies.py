"""Tells whether a release command needs development dependencies."""

from __future__ import annotations

import re

from ood.detect.core.project import Project
from ood.detect.core.scripts import CODE, WORD, expand_command, files_named_by
from ood.detect.source.imports import imports_dev_dependency

_TYPESCRIPT_RUNNERS = frozenset({"ts-node", "ts-node-dev", "tsx", "typescript"})


def needs_dev_dependencies(project: Project, command: str, *files: str) -> bool:
    """Whether a command needs a package that only ``devDependencies`` provide.

    :param files: files that it loads without naming them.
    """
    only = project.development.keys() - project.dependencies.keys()
    text = expand_command(project, command)
    words = {part for word in WORD.findall(text) for part in (word, *word.split("/"))}
    loaded = [*files_named_by(project, text), *files]
    is_typescript = any(word.endswith("ts") and CODE.search(word) for word in (*words, *loaded))
    return (
        any(not words.isdisjoint(_programs(package)) for package in only)
        or (is_typescript and not only.isdisjoint(_TYPESCRIPT_RUNNERS))
        or (bool(only) and imports_dev_dependency(project, loaded))
    )


def _programs(package: str) -> tuple[str, ...]:
    """Return likely names of a package's program, which are known only once it is installed."""
    scope, _, name = package.removeprefix("@").rpartition("/")
    if scope:
        return (package, scope, f"{scope}-{name}") if scope != "types" else ()
    return ("tsc",) if name == "typescript" else (name, re.sub(r"-(?:cli|ctl)\Z", "", name))

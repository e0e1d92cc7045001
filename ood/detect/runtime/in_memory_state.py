"""Finds programs that load their data when they start, and save all of it from memory.

Such a program loses recent changes if the next one starts before it has stopped.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from ood.detect.core.project import PACKAGE, BrokenPackageError, Project
from ood.detect.runtime.paths import written_path
from ood.detect.runtime.scaling import SINGLE_WORKER
from ood.detect.source.file import SourceFile
from ood.detect.source.index import index_of
from ood.detect.source.scopes import definition_of
from ood.detect.source.syntax import FUNCTIONS, Node

_FORMS = [kind + mode for kind in ("File", "Json", "JSON") for mode in ("", "Sync", "Async")]
_READS = [f"read{form}" for form in _FORMS]
_WRITES = [verb + form for verb in ("write", "output") for form in _FORMS]
_RENAMES = ("rename", "renameSync", "move", "moveSync")
_LISTENS = [f"process.{name}" for name in ("on", "once", "addListener", "prependListener")]
_ENDS = frozenset({"SIGTERM", "SIGINT", "SIGHUP", "beforeExit", "exit", None})
"""Events of a process that ends; None stands for a computed name."""
_ATOMIC = frozenset({"write-file-atomic", "write-json-file", "atomically", "steno"})


@dataclass(frozen=True)
class Saving:
    """:ivar files: those that it writes as it exits, if their names are in the code."""

    files: tuple[str, ...] = ()
    evidence: str = field(default="", compare=False)


def saving_of(project: Project, script: str) -> Saving | None:
    """Return the data that a program saves for its next start; None if there is none."""
    try:
        if package := next((name for name in SINGLE_WORKER if name in project.dependencies), ""):
            return Saving(evidence=f'{project.path(PACKAGE)}, "{package}"')
    except BrokenPackageError:
        return None
    files = list(index_of(project).loaded(script))
    if not any(map(_reads, files)):
        return None
    at_exit = [target for file in files for target in _written_at_exit(file)]
    writes = at_exit or [write for file in files for write in _rewrites(file)]
    names = dict.fromkeys(filter(None, map(written_path, at_exit)))
    return Saving(tuple(names), writes[0].place) if writes else None


def _reads(file: SourceFile) -> bool:
    return any(file.calls(*_READS)) or any(name.endswith(".json") for name in file.specifiers)


def _paths(file: SourceFile, functions: list[str]) -> list[Node]:
    return [path for call in file.calls(*functions) for path in call.arguments[:1]]


def _renames(file: SourceFile) -> dict[str, Node]:
    """Return the new path by the code of the old one."""
    pairs = (call.arguments for call in file.calls(*_RENAMES))
    return {pair[0].text: pair[1] for pair in pairs if len(pair) > 1}


def _rewrites(file: SourceFile) -> Iterator[Node]:
    """Yield the later writes of a file that is read once, and the replacements of any read file.

    A rename cuts the file's link to the next release, so two workers would each have their own.
    """
    if not (reads := _paths(file, _READS)):
        return
    writes, renames = _paths(file, _WRITES), _renames(file)
    read, once = {path.text for path in reads}, {path.text for path in reads if not path.function}
    yield from (
        path for path in (*writes, *renames.values()) if path.function and path.text in once
    )
    yield from (path for path in writes if path.text in renames and renames[path.text].text in read)
    yield from (found.node for found in file.imports if found.package in _ATOMIC)


def _written_at_exit(file: SourceFile) -> Iterator[Node]:
    """Yield the paths that exit handlers, and the functions that they name, write to."""
    handlers = set[Node]()
    for call in file.calls(*_LISTENS):
        if (handler := call.argument(1)) and call.arguments[0].string in _ENDS:
            handler = definition_of(handler)
            named = map(definition_of, handler.find("identifier"))
            handlers |= {handler, *(node for node in named if node.type in FUNCTIONS)}
    if handlers:
        renames = _renames(file)
        for path in _paths(file, _WRITES):
            if not handlers.isdisjoint(path.ancestors()):
                yield renames.get(path.text, path)

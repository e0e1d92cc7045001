"""Finds what an app's code writes, such as a data file that it loads and later saves."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Sequence
from itertools import chain

from ood.detect.core.file_roles import may_be_data
from ood.detect.runtime.sqlite_paths import joins_paths
from ood.detect.source.file import SourceFile
from ood.detect.source.scopes import binding_of, definition_of
from ood.detect.source.syntax import REFERENCES, Node

READS = ("readFile", "readFileSync", "readJson", "readJsonSync", "require")
WRITES = ("writeFile", "writeFileSync", "writeJson", "writeJsonSync")
OTHER_WRITES = (
    *("appendFile", "appendFileSync", "createWriteStream", "mkdir", "mkdirSync"),
    *("outputFile", "outputFileSync", "outputJson", "outputJsonSync"),
)
_DATABASE_FILE = r"""\w\.(?:db|sqlite3?)["'`]"""
FIXED, VARYING = "*", "?"
"""Stand for an unknown part of a path: one that is set once, and one that a function computes."""
DEPTH_MAX = 4
"""Variables and calls to follow: a file's path, its directory, and the root of that."""
PATH_LENGTH_MAX = 200
"""Characters of a path, which appears in messages."""


def rewritten_file(files: Sequence[SourceFile]) -> str:
    """Return the path of a file that the code loads and saves; empty if there is none.

    A function that both reads and writes a file is left out: it may only create a default.
    """
    reads = list(_calls(files, READS))
    for path, write in _calls(files, WRITES):
        readers = {read.function for other, read in reads if other == path}
        if readers and write.function not in readers and _is_data_file(path) and _saves(write):
            return path
    return ""


def writes_records(files: Sequence[SourceFile]) -> bool:
    """Whether the code computes the names of files that it writes."""
    return any(VARYING in path for path, _ in _calls(files, WRITES))


def own_write(files: Sequence[SourceFile]) -> str:
    """Return the place of code that may write in the app's directory; empty if there is none."""
    writes = _calls(files, (*WRITES, *OTHER_WRITES))
    inside = (call for path, call in writes if not _is_elsewhere(path, call))
    stores = (node for file in files for node in file.strings(_DATABASE_FILE))
    uploads = (
        node
        for file in files
        if file.mentions("multer")
        for node in file.properties("dest", "destination")
    )
    return next((node.place for node in chain(inside, stores, uploads)), "")


def _is_elsewhere(path: str, write: Node) -> bool:
    return path.startswith("/") or any(word in write.text for word in ("tmpdir", "homedir"))


def _calls(files: Sequence[SourceFile], names: Sequence[str]) -> Iterator[tuple[str, Node]]:
    for call in (call for file in files for call in file.calls(*names)):
        if path := call.argument(0):
            yield posixpath.normpath(_spelling(path, DEPTH_MAX).removeprefix(f"{FIXED}/")), call


def _spelling(node: Node, depth: int) -> str:
    """Return the text of a path, with placeholders for its unknown parts."""
    if not depth:
        return VARYING
    if node.type in REFERENCES and (binding := binding_of(node)):
        if (definition := definition_of(node)) != node:
            return _spelling(definition, depth - 1)
        return VARYING if binding.name.function else FIXED
    if joins_paths(node):
        return "/".join(_spelling(argument, depth) for argument in node.arguments)
    if node.operator in {"||", "??"} and (fallback := node.field("right")):
        return _spelling(fallback, depth - 1)
    if (parts := node.parts) != [node]:
        return "".join(part if isinstance(part, str) else _spelling(part, depth) for part in parts)
    is_fixed = node.type in REFERENCES or node.dotted.startswith("process.") or not node.function
    return FIXED if is_fixed else VARYING


def _is_data_file(path: str) -> bool:
    is_named = VARYING not in path and FIXED not in posixpath.basename(path) and path != "."
    return is_named and len(path) <= PATH_LENGTH_MAX and path.isprintable() and may_be_data(path)


def _saves(write: Node) -> bool:
    """Whether a function writes an object, whether or not the file exists."""
    content = write.argument(1)
    is_object = "Json" in write.name or (content and definition_of(content).name == "stringify")
    is_default = any("exists" in condition.test.text.lower() for condition in write.conditions())
    return bool(write.function and is_object and not is_default)

"""Finds programs that load their data when they start, and save all of it from memory.

Such a program loses recent changes if the next one starts before it has stopped.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from itertools import islice

from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.runtime.scaling import SINGLE_WORKER
from ood.detect.source.imports import loaded_files

NO_OVERLAP_NOTE = (
    "it saves data from its memory, so a restart stops the old worker first (overlap false)"
)
"""The note shown to the user for such a program."""
CHARACTERS_MAX = 1_000_000
"""Size of text to examine: an app's own code is shorter."""
BODY_CHARACTERS_MAX = 5_000
"""Maximum length of a function's body."""
LOADS_MAX = 20
"""Reads and writes of a module to examine; each takes a search through its text."""

_HANDLER = re.compile(r"\bprocess\s*\.\s*(?:on|once|addListener|prependListener)\s*\(")
_END = re.compile(r"\(\s*(?:[\"'`](?:SIGTERM|SIGINT|SIGHUP|beforeExit|exit)[\"'`]|[a-z]\w*)\s*,")
"""Start of an exit or signal handler; the signal may be a variable."""
_BRACKETS = {"(": ")", "{": "}"}
_READS = re.compile(r"\bread(?:File|Json|JSON)\w*\s*\(|\brequire\s*\(\s*[\"'][^\"']+\.json[\"']")
_WRITES = re.compile(r"\b(?:write|output)(?:File|Json|JSON)\w*\s*\(\s*([^,\n]{1,200}?)\s*,")
_ARGUMENT = r"((?:[^(),\n]|\([^()\n]{0,200}\)){1,200}?)\s*[,)]"
_LOADS = re.compile(
    r"^(?:(?:const|let|var|try|if)\b|\w+ ?=).{0,200}?\bread(?:File|Json|JSON)\w*\(\s*" + _ARGUMENT,
    re.MULTILINE,
)
"""A file that a module reads as it is loaded, unless the line defines a function."""
_READ_FILES = re.compile(r"\bread(?:File|Json|JSON)\w*\(\s*" + _ARGUMENT)
_ATOMIC = re.compile(r"""["'](?:write-file-atomic|write-json-file|atomically|steno)["']""")
_FUNCTION = re.compile(r"=>|\bfunction\b")
_NAMES = re.compile(r"\b([A-Za-z_$][\w$]*)\s*(?=[(),])")
_PATH = re.compile(
    r"(?:(?:path\.)?(?:join|resolve)\(\s*__dirname\s*,\s*)?[\"'`](?:\$\{__dirname\}/|\./)?"
    r"([\w-][\w./-]*)[\"'`]\)?"
)
"""A path relative to the program's own directory."""


@dataclass(frozen=True)
class Saving:
    """:ivar files: the written files whose names are in the code."""

    files: tuple[str, ...] = ()


def saving_of(project: Project, script: str) -> Saving | None:
    """Return the data that a program saves for its next start; None if there is none."""
    try:
        if not SINGLE_WORKER.keys().isdisjoint(project.dependencies):
            return Saving()
    except BrokenPackageError:
        return None
    texts: list[str] = []
    for _, text, _ in loaded_files(project, [script]):
        texts.append(text)
        if sum(map(len, texts)) > CHARACTERS_MAX:
            return None
    if not any(map(_READS.search, texts)):
        return None
    written = [one for text in texts for one in _written_at_end(text)]
    files = (_file(_final(where, text), text) for where, text in written)
    is_saving = written or any(map(_rewrites, texts)) or any(map(_replaces, texts))
    return Saving(tuple(dict.fromkeys(filter(None, files)))) if is_saving else None


def _rewrites(text: str) -> bool:
    """Whether a module reads a file once, and writes the same one later; a PID file isn't such."""
    loads = (load for load in _LOADS.finditer(text) if not _FUNCTION.search(load[0]))
    for load in islice(loads, LOADS_MAX):
        call = (
            rf"\b(?:write|output)(?:File|Json|JSON)\w*\(\s*{re.escape(load[1])}\s*,"
            rf"|\brename(?:Sync)?\(\s*[^\n]{{1,200}}?,\s*{re.escape(load[1])}\s*[,)]"
        )
        for write in islice(re.finditer(call, text), LOADS_MAX):
            before = text[text.rfind("\n", 0, write.start()) + 1 : write.start()]
            if before[:1].isspace() or _FUNCTION.search(before):
                return True
    return False


def _replaces(text: str) -> bool:
    """Whether a module renames a new version over a file that it reads.

    That cuts the file's link to the next release, so two workers would each have their own.
    """
    read = {found[1] for found in islice(_READ_FILES.finditer(text), LOADS_MAX)}
    written = islice((found[1] for found in _WRITES.finditer(text)), LOADS_MAX)
    replaced = {final for where in written if (final := _final(where, text)) != where}
    return not read.isdisjoint(replaced) or bool(read and _ATOMIC.search(text))


def _written_at_end(text: str) -> list[tuple[str, str]]:
    """Return the path expressions that exit handlers write to, each with its file's text."""
    found: dict[str, None] = {}
    for handler in _HANDLER.finditer(text):
        body = _body(text, handler.end() - 1)
        if not _END.match(body):
            continue
        called = (_function(text, name) for name in sorted(set(_NAMES.findall(body))))
        for one in (body, *called):
            found.update(dict.fromkeys(_WRITES.findall(one)))
    return [(where, text) for where in found]


def _final(where: str, text: str) -> str:
    """Return the path expression to which a written file is renamed, or else its own."""
    call = rf"\b(?:rename|move)(?:Sync)?\(\s*{re.escape(where)}\s*,\s*{_ARGUMENT}"
    renamed = re.search(call, text)
    return where if renamed is None else renamed[1]


def _function(text: str, name: str) -> str:
    """Return the body of the function ``name``; empty if there is none."""
    defined = re.search(
        rf"(?:\bfunction\s+{re.escape(name)}\s*\("
        rf"|\b(?:const|let|var)\s+{re.escape(name)}\s*=\s*(?:async\b\s*)?(?:function\b|\(|\w+\s*=>))",
        text,
    )
    begin = text.find("{", defined.end()) if defined is not None else -1
    return _body(text, begin) if begin >= 0 else ""


def _body(text: str, begin: int) -> str:
    """Return the text from the bracket at ``begin`` to its counterpart."""
    opens, closes, depth = text[begin], _BRACKETS[text[begin]], 0
    end = min(len(text), begin + BODY_CHARACTERS_MAX)
    for at in range(begin, end):
        depth += (text[at] == opens) - (text[at] == closes)
        if not depth:
            return text[begin : at + 1]
    return text[begin:end]


def _file(where: str, text: str) -> str:
    """Return the file that an expression names; empty if unknown."""
    path = _PATH.fullmatch(where)
    if path is None and where.isidentifier():
        value = re.search(rf"\b{where}\s*=\s*({_PATH.pattern})", text)
        path = _PATH.fullmatch(value[1]) if value else None
    return path[1] if path is not None and ".." not in path[1] else ""

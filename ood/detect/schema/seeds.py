"""Separates the seeds from a script that also migrates, because only migrations have a journal."""

from __future__ import annotations

import re
from shlex import join, quote

from ood.detect.core.project import Project
from ood.detect.core.scripts import COMMAND, expanded, own_files, sequence
from ood.detect.orms.tools import Sources
from ood.detect.schema.erasing import keeps_journal, named_sql
from ood.detect.source.imports import loaded_files

_OPTION = re.compile(r" --seed(?!\S)")
_SQL = re.compile(r"[\w./-]{1,200}\.sql\b")
_RUNS_ALL = re.compile(r"\.seed\s*\.run\(|\brunSeeders\(")
_ADDS_ROWS = re.compile(r"(?i)\bINSERT\s+INTO\b|\.(?:insert\w*|create|createMany|bulk\w+|save)\(")
_ROUTINE = re.compile(
    r"(?i)\b(?:TRIGGER|FUNCTION|PROCEDURE)\b[^$]{0,500}(?:\$\w*\$|BEGIN)[^$]{0,999}INSERT"
)
"""SQL that inserts its rows only when it is called."""
_LOOKS_FIRST = re.compile(
    r"(?i)ON\s*CONFLICT|ON\s+DUPLICATE|INSERT\s+(?:OR\s+)?IGNORE|upsert|OrCreate|Duplicates"
    r"|\bSELECT\b|\.(?:count|find)\w*\("
)
"""Code that may add only the rows that are missing."""


def _only_seeds(text: str) -> bool:
    return "seed" in _OPTION.sub("", text).lower() and "migrat" not in text.lower()


def runs_seeds(project: Project, command: str) -> bool:
    """Whether a command names a seed, or runs a file that has its tool apply them."""
    line = expanded(project, command)
    return "seed" in line or any(
        _RUNS_ALL.search(project.text(path)) for path in own_files(project, line)
    )


def without_seeds(project: Project, command: str) -> str:
    """Return a command without its steps that only seed; empty if it has none, or no others."""
    seeds = [name for name in project.scripts if _only_seeds(name)]
    seeds = [
        name
        for name in seeds
        if "migrat" not in expanded(project, f"npm run {quote(name)}").lower()
    ]
    line = sequence(project, command, seeds)
    rest = COMMAND.sub(lambda step: "true" if _only_seeds(step[0]) else step[0], line)
    rest = _OPTION.sub("", rest)
    is_divided = rest != line and {*COMMAND.findall(rest)} != {"true"}
    return join(("sh", "-c", rest)) if is_divided else ""


def repeats_rows(sources: Sources, command: str) -> bool:
    """Whether a command loads a seed or a schema that adds its rows each time."""
    project = sources.project
    line = expanded(project, command)
    modules = {each.path: each.text for each in loaded_files(project, own_files(project, line))}
    seeds = [
        project.text(path) for path in (*modules, *_SQL.findall(line)) if "seed" in path.lower()
    ]
    code = "\n".join((line, *modules.values()))
    if _RUNS_ALL.search(code):
        return True
    if not keeps_journal(code) and not _LOOKS_FIRST.search(code):
        seeds += [text for text in named_sql(sources, code).values() if not _ROUTINE.search(text)]
    return any(_ADDS_ROWS.search(text) and not _LOOKS_FIRST.search(text) for text in seeds)

"""Recognizes scripts that are called migrations, but start from an empty database each time."""

from __future__ import annotations

import posixpath
import re

from ood.detect.core.passwords import file_variables
from ood.detect.core.project import Project
from ood.detect.core.schematools import Sources
from ood.detect.core.scripts import expanded, own_files

FILES_MAX = 20
"""SQL files to examine; a script that names more applies migrations one by one."""

_FORCED = re.compile(r"\bpush\b[^&;]*--(?:force|accept-data-loss)")
_WIPING_COMMAND = re.compile(
    r"\b(?:(?:schema|db):drop|dropdb|db:wipe|:(?:fresh|refresh)"
    r"|migrat\w+[: ](?:rollback|reset|undo|revert|down))\b"
)
_WIPING_CODE = re.compile(
    r"\bDROP\s+(?:SCHEMA|DATABASE)\b|\.sync\(\s*\{[^}]{0,100}\bforce\s*:\s*true"
    r"|\.synchronize\(\s*true|\.dropDatabase\(",
    re.IGNORECASE,
)
_EMPTYING = re.compile(
    r"\bDELETE\s+FROM\s+[\w.\"`\\${}]{1,200}(?![\w.\"`\\${}]|\s+\w)|\bTRUNCATE\s+[\w\"`$]"
    r"|\.(?:deleteMany|truncate)\(\s*(?:\{\s*\})?\)|\(['\"]\w+['\"]\)\s*\.del(?:ete)?\(\)"
    r"|\btruncate\s*:\s*true|\.destroy\(\s*\{\s*where\s*:\s*\{\s*\}",
    re.IGNORECASE,
)
"""Code that deletes all rows of a table."""
_DROPPED = re.compile(r"\bDROP\s+TABLE\s+(?:IF\s+EXISTS\s+)?([^;]{1,500})", re.IGNORECASE)
_CREATED = re.compile(
    r"\bCREATE\s+TABLE\s+(?:IF\s+NOT\s+EXISTS\s+)?(?:\W?\w+\W?\.)?\W{0,2}(\w+)", re.IGNORECASE
)
_KEEPS_JOURNAL = re.compile(
    r"\bINSERT\s+INTO\s+\S{0,40}(?:migrat|version)|user_version|umzug", re.IGNORECASE
)
_URL = re.compile(r"\b(?:postgres(?:ql)?|mysql|mariadb)://[^\s$]+(?:\s|\Z)")
_ENV_FILE = re.compile(
    r"(?:^|[\s;&('\"])(?:\.|source|cat|grep) [^&;]{0,100}\.env\b"
    r"|\benv-cmd\b(?![^&;]{0,100}--no-override)|\bdotenvx? [^&;]{0,100}(?<![\w-])(?:-o|--over\w+)\b"
)
_COMMENT = re.compile(r"^[ \t]*(?://|--).*", re.MULTILINE)
_SQL_FILE = re.compile(r"[\w./-]{1,200}\.sql\b")


def forces_push(project: Project, command: str) -> bool:
    """Whether a command pushes a schema, and agrees to the loss of data."""
    return _FORCED.search(expanded(project, command)) is not None


def has_own_login(project: Project, command: str) -> bool:
    """Whether a command has a database's URL, or replaces its variables by those of a file."""
    line = expanded(project, command)
    return bool(_URL.search(line) or (_ENV_FILE.search(line) and file_variables(project)))


def erases(sources: Sources, command: str) -> bool:
    """Whether a command drops or empties tables each time that it runs."""
    project = sources.project
    line = expanded(project, command)
    scripts = [*own_files(project, line)]
    code = "\n".join((line, *map(project.text, scripts)))
    names = {posixpath.basename(name) for name in _SQL_FILE.findall(code)}
    files = [path for path in sources.paths if posixpath.basename(path) in names] if names else []
    texts = {path: project.text(path) for path in (*scripts, *files[:FILES_MAX])}
    text = "\n".join((line, *texts.values()))
    if _KEEPS_JOURNAL.search(_COMMENT.sub("", text)):  # it records migrations, but not seeds
        text = "\n".join(texts[path] for path in texts if "seed" in path.lower())
    text = _COMMENT.sub("", text)
    found = _WIPING_COMMAND.search(line) or _WIPING_CODE.search(text) or _EMPTYING.search(text)
    return bool(found) or _recreates(text)


def has_emptying_seeds(sources: Sources) -> bool:
    seeds = (text for path, text in sources.code.items() if "seed" in path.lower())
    return any(map(_EMPTYING.search, seeds))


def _recreates(text: str) -> bool:
    last_created = {match[1].lower(): match.start() for match in _CREATED.finditer(text)}
    return any(
        last_created.get(name.lower(), 0) > match.start()
        for match in _DROPPED.finditer(text)
        for name in re.findall(r"\w+", re.split(r"(?i)\bCREATE\b", match[1])[0])
    )

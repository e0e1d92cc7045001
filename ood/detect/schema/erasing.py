"""Recognizes scripts that are called migrations, but start from an empty database each time."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice

from ood.detect.core.project import Project
from ood.detect.core.scripts import expanded, own_files
from ood.detect.orms.tools import Sources, count_migrations
from ood.detect.schema.atstart import tokens_at_start
from ood.detect.source.imports import loaded_files
from ood.detect.variables.passwords import file_variables

FILES_MAX = 50
"""Applied files to examine; a script with more of them keeps a journal."""

_FORCED = re.compile(r"\bpush\b[^&;]*--(?:force|accept-data-loss)")
_WIPING_COMMAND = re.compile(
    r"\b(?:(?:schema|db):drop|dropdb|db:wipe|:(?:fresh|refresh)|push\b[^&;]*--force-reset"
    r"|migrat\w+[: ](?:rollback|reset|undo|revert|down))\b"
)
_WIPING_CODE = re.compile(
    r"\bDROP\s+(?:SCHEMA|DATABASE)\b|\.sync\(\s*\{[^}]{0,100}\bforce\s*:\s*true"
    r"|\.synchronize\(\s*true|(?:\.dropDatabase|\.dropAllTables|sequelize\.drop)\(",
    re.IGNORECASE,
)
_DATABASE_FILE = r"\.(?:db3?|sqlite3?)\b|(?i:\b(?:db|database|sqlite)_?(?:path|file|url))"
_REMOVING_COMMAND = re.compile(
    rf"\b(?:rm|rimraf|del(?:-cli)?|unlink) [^&;|\n]*(?:{_DATABASE_FILE}|\b(?:data|db|database)\b)"
)
_REMOVING_CODE = re.compile(r"\b(?:unlink|rm|rimraf|remove|emptyDir)(?:\.?[sS]ync)?\(")
_STARTS_OVER = re.compile(
    r"(?:\.migrate\s*\.(?:rollback|down)|\.migrateDown|\.undoLastMigration|\bNO_MIGRATIONS\)"
    r"|(?:umzug|[mM]igrator(?:\(\))?)\.down)\(?(?s:.{0,999}?)"
    r"\.(?:latest|migrateToLatest|runMigrations|up)\("
)
"""Code that undoes migrations, and then applies them."""
_HAS_OPTIONS = re.compile(r"\bargv\b(?!\[[01]\])")
_EMPTYING = re.compile(
    r"\bDELETE\s+FROM\s+[\w.\"`\\${}]{1,200}(?![\w.\"`\\${}]|\s+\w)|\bTRUNCATE\s+[\w\"`$]"
    r"|\.(?:deleteMany|truncate)\(\s*(?:\{\s*\})?\)|\(['\"]\w+['\"]\)\s*\.del(?:ete)?\(\)"
    r"|\btruncate\s*:\s*true|\.destroy\(\s*\{\s*where\s*:\s*\{\s*\}",
    re.IGNORECASE,
)
"""Code that deletes all rows of a table."""
_DROPS = re.compile(
    r"(?i:\bDROP\s*(?:TABLE|COLLECTION))|\.drop\(\)|\.(?:remove|delete)\(\s*\{\s*\}\s*[,)]"
    r"|\.deleteMany\(\s*\{\s*\}\s*,"
    r"|\b(?:db|tx)\.delete\([\w.]+\)(?!\s*\.where)|[rR]epo\w{0,9}\.clear\(\)"
)
"""Further ways to lose a table's rows, which a script with a journal may well use."""
_MAY_FORCE = re.compile(
    r"\.sync\(\s*(?:[\w.]+\s*[)?]|\{[^}]{0,200}\bforce\b(?!\s*:\s*false))"
    r"|\bdropSchema\b(?!\s*:\s*false)|\.migrate\s*\.rollback\(|\.(?:refresh|clear)Database\("
)
"""Code that drops all tables if a variable says so."""
_DROPPED = re.compile(r"\bDROP\s+TABLE\s+(?:IF\s+EXISTS\s+)?([^;]{1,500})", re.IGNORECASE)
_CREATED = re.compile(
    r"\bCREATE\s+TABLE\s+(?:IF\s+NOT\s+EXISTS\s+)?(?:\W?\w+\W?\.)?\W{0,2}(\w+)", re.IGNORECASE
)
_BUILT = re.compile(r"""\.(drop|create)Table(?:If\w+)?\(\s*(?:["'`]([\w.]+)["'`])?""")
"""The same through a query builder, with the table's name unless a variable has it."""
_BY_VARIABLE = re.compile(r"""["`\\ ]*(?:\$\{|["'`]\s*\+)""")
_KEEPS_JOURNAL = re.compile(
    r"\bINSERT\s+INTO\s+\S{0,40}(?:migrat|version)|user_version|umzug", re.IGNORECASE
)
_CALLS_TOOL = re.compile(
    r"\.(?:runMigrations|migrateToLatest|migrate\s*\.latest)\(|[mM]igrator\b|postgrator"
)
"""Code that leaves the files which it loads to a tool with a journal."""
_LISTS_FILES = re.compile(r"\b(?:readdir|glob)(?:Sync)?\(|\*\.sql\b")
_APPLIED = re.compile(r"\.sql\Z|(?:migrations?|seed(?:er)?s)/[^/]+\.[cm]?[jt]s\Z")
_INSERTS = re.compile(r"\bINSERT\s+INTO\b", re.IGNORECASE)
_WAY_BACK = re.compile(r"(?<![a-z])(?:down|undo|revert|rollback|tests?)(?![a-z])", re.IGNORECASE)
_URL = re.compile(r"\b(?:postgres(?:ql)?|mysql|mariadb)://[^\s$]+(?:\s|\Z)")
_ENV_FILE = re.compile(
    r"(?:^|[\s;&('\"])(?:\.|source|cat|grep) [^&;]{0,100}\.env\b"
    r"|\benv-cmd\b(?![^&;]{0,100}--no-override)|\bdotenvx? [^&;]{0,100}(?<![\w-])(?:-o|--over\w+)\b"
)
_COMMENT = re.compile(r"^[ \t]*(?://|--).*", re.MULTILINE)
_SQL_FILE = re.compile(r"[\w./-]{1,200}\.sql\b")
_DECIDES = re.compile(
    r"(?i)\bSELECT\b|\bSHOW\s+TABLES|\bPRAGMA\s+table_|exists(?:Sync)?\(|hasTable|\bargv\b"
    r"|require\.main|\breq(?:uest)?\b|reset|\bif\s*\((?!\s*!?err)"
)
"""Code that may run its SQL only on an empty database, or on request."""


def forces_push(project: Project, command: str) -> bool:
    """Whether a command pushes a schema, and agrees to the loss of data."""
    return _FORCED.search(expanded(project, command)) is not None


def has_own_login(project: Project, command: str) -> bool:
    """Whether a command has a database's URL, or replaces its variables by those of a file."""
    line = expanded(project, command)
    return bool(_URL.search(line) or (_ENV_FILE.search(line) and file_variables(project)))


def loads_env_file(project: Project, command: str) -> bool:
    """Whether a command replaces its variables by those of a file."""
    return _ENV_FILE.search(expanded(project, command)) is not None


def erases(sources: Sources, command: str) -> bool:
    """Whether a command drops or empties tables each time that it runs."""
    project = sources.project
    line = expanded(project, command)
    scripts = {path: project.text(path) for path in own_files(project, line)}
    if _wipes(sources, line, scripts):
        return True
    loaded = {module.path: module.text for module in loaded_files(project, scripts)}
    if any(map(_CALLS_TOOL.search, loaded.values())):
        return False
    listed = islice(_listed_files(sources, (line, *loaded.values())), FILES_MAX)
    return _wipes(sources, line, loaded | {path: project.text(path) for path in listed})


def named_sql(sources: Sources, code: str) -> dict[str, str]:
    """Return the texts of the SQL files that code names, by path."""
    names = {posixpath.basename(name) for name in _SQL_FILE.findall(code)}
    files = [path for path in sources.paths if posixpath.basename(path) in names] if names else []
    return {path: sources.project.text(path) for path in files[:FILES_MAX]}


def keeps_journal(code: str) -> bool:
    return bool(_KEEPS_JOURNAL.search(_COMMENT.sub("", code)) or _CALLS_TOOL.search(code))


def recreating(sources: Sources) -> Iterator[tuple[str, re.Match[str]]]:
    """Yield the places at which a server drops the tables that it then creates, without looking."""
    for path in islice(sources.containing(r"\.sql\b|(?i:DROP\s+TABLE)"), FILES_MAX):
        code = sources.code[path]
        if sources.is_script(path) or "migrat" in path.lower() or keeps_journal(code):
            continue
        if _DECIDES.search(code):
            continue
        for place, text in {path: code, **named_sql(sources, code)}.items():
            plain = _COMMENT.sub("", text)
            if _recreates(plain) and (match := _DROPPED.search(plain)):
                yield place, match


def _erasing_in_server(sources: Sources) -> Iterator[tuple[str, re.Match[str]]]:
    for path, code in sources.code.items():
        found = [match for one in (_EMPTYING, _WIPING_CODE, _DROPS) for match in one.finditer(code)]
        if found and not count_migrations([path]) and not sources.is_by_hand(path):
            yield from ((path, match) for match in found)


def may_erase(sources: Sources, start: str) -> bool:
    """Whether a server or its start command has the means to empty a table, whenever it may."""
    if "seed" in start or (start and erases(sources, start)):
        return True
    if any(_erasing_in_server(sources)):
        return True
    if not all(map(sources.is_by_hand, sources.containing(_MAY_FORCE))):
        return True
    servers = (p for p in sources.containing(r"\.sql\b|\.seed\b") if not sources.is_by_hand(p))
    code = "\n".join(sources.code[path] for path in servers)
    scripts = named_sql(sources, code).values()
    return ".seed" in code or any(_EMPTYING.search(sql) or _DROPS.search(sql) for sql in scripts)


def emptying_at_start(sources: Sources) -> Iterator[tuple[str, int]]:
    """Yield the paths and lines at which a server empties a table each time it starts."""
    matches = islice(_erasing_in_server(sources), FILES_MAX)
    places = [
        (path, found.string.count("\n", 0, found.start()) + 1, found[0]) for path, found in matches
    ]
    if not places:
        return
    modules = loaded_files(sources.project, sources.containing(r"\.listen\(|\bserve\("))
    paths = (posixpath.normpath(module.path) for module in modules)
    reached = tokens_at_start({path: sources.code[path] for path in paths if path in sources.code})
    for path, line, text in places:
        word = max(re.findall(r"[A-Za-z]+", text), key=len)
        if any(word in token for token in reached.get((path, line), ())):
            yield path, line


def _wipes(sources: Sources, line: str, scripts: Mapping[str, str]) -> bool:
    """:param scripts: the texts of the files that the command line runs, by path."""
    code = "\n".join((line, *scripts.values()))
    texts = {**scripts, **named_sql(sources, code)}
    if _REMOVING_COMMAND.search(line) or any(map(_starts_over, scripts.values())):
        return True
    text = "\n".join((line, *texts.values()))
    if _KEEPS_JOURNAL.search(_COMMENT.sub("", text)):  # it records migrations, but not seeds
        text = "\n".join(texts[path] for path in texts if "seed" in path.lower())
    text = _COMMENT.sub("", text)
    found = _WIPING_COMMAND.search(line) or _WIPING_CODE.search(text) or _EMPTYING.search(text)
    return bool(found) or _recreates(text)


def _starts_over(code: str) -> bool:
    """Whether a script removes a database's file or undoes its migrations, without being asked."""
    code = _COMMENT.sub("", code)
    removes = _REMOVING_CODE.search(code) and re.search(_DATABASE_FILE, code)
    return not _HAS_OPTIONS.search(code) and bool(removes or _STARTS_OVER.search(code))


def _listed_files(sources: Sources, code: Sequence[str]) -> Iterator[str]:
    """Yield the files in the directories that code goes through.

    Code that inserts rows while it does so records what it has applied.
    """
    listing = (text for text in code if _LISTS_FILES.search(text) and not _INSERTS.search(text))
    words = {word for text in listing for word in re.findall(r"[\w-]+", text)}
    for path in sorted(sources.named(_APPLIED)):
        if posixpath.basename(posixpath.dirname(path)) in words and not _WAY_BACK.search(path):
            yield path


def has_emptying_seeds(sources: Sources) -> bool:
    seeds = (text for path, text in sources.code.items() if "seed" in path.lower())
    return any(map(_EMPTYING.search, seeds))


def _recreates(text: str) -> bool:
    text = _BUILT.sub(lambda call: f" {call[1]} TABLE {call[2] or '${}'};", text)
    last_created = {match[1].lower(): match.start() for match in _CREATED.finditer(text)}
    before, *created = re.split(r"(?i)\bCREATE\s+TABLE\b", text, maxsplit=1)
    if created and any(map(_BY_VARIABLE.match, _DROPPED.findall(before))):  # as in a loop
        return True
    return any(
        last_created.get(name.lower(), 0) > match.start()
        for match in _DROPPED.finditer(text)
        for name in re.findall(r"\w+", re.split(r"(?i)\bCREATE\b", match[1])[0])
    )

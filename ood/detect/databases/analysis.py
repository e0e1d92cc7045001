"""Finds the databases that an app uses, and how it reaches them."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from itertools import islice
from shlex import quote

from msgspec.structs import replace

from ood.detect.core.project import Project
from ood.detect.core.scripts import expand_command
from ood.detect.databases.clients import Connection, find_connections
from ood.detect.databases.engines import find_needs, find_neon
from ood.detect.databases.facts import DatabaseAccess, DatabaseFacts
from ood.detect.databases.literals import hard_coded_access
from ood.detect.databases.logins import LoginVariableFinder
from ood.detect.orms.analysis import find_orms
from ood.detect.orms.facts import Orm
from ood.detect.request import AnalysisRequest
from ood.detect.source.index import SourceIndex, index_of
from ood.model.data.database_urls import LOCATING
from ood.model.data.engines import REDIS, SQL, SQLITE, TITLES

WORDS_CHARACTERS_MAX = 300_000
"""Size of an app's vocabulary to keep; that of a few megabytes of code fits."""
ENV_FILES_MAX = 20
"""Env files to list; code names one for each of a few environments."""

LOADS_ENV_FILE = re.compile(
    r"(?:^|[\s;&('\"])(?:\.|source|cat|grep) [^&;]{0,100}\.env\b"
    r"|\benv-cmd\b(?![^&;]{0,100}--no-override)|\bdotenvx? [^&;]{0,100}(?<![\w-])(?:-o|--over\w+)\b"
)
"""A shell command that replaces its variables by those of a file."""
_ENV_FILE = re.compile(r"""\.env(?:\.[a-z.-]{1,30})?["'`]""")
_SEPARATORS = bytes(byte if chr(byte).isalnum() and byte < 128 else 32 for byte in range(256))


def analyse_databases(project: Project, request: AnalysisRequest) -> DatabaseFacts:
    """Detect which databases a project uses, and how it gets their credentials."""
    index, orms = index_of(project), find_orms(project)
    connections = find_connections(index)
    needs = tuple(find_needs(index, connections, orms))
    main = next((need.engine for need in needs if need.engine != REDIS), "")
    logins = LoginVariableFinder(index, connections, orms, main)
    starts = (
        f"npm run {quote(name)}" for name in project.scripts if name.startswith(("start", "prod"))
    )
    start = expand_command(project, request.commands.get("startCommand") or "; ".join(starts))
    return DatabaseFacts(
        needs=tuple(need for need in needs if need.engine in TITLES),
        accesses={engine: _access(index, engine, connections, logins) for engine in TITLES},
        uses_sqlite=main == SQLITE,
        imports_sqlite=any(index.imports("node:sqlite", "sqlite3", "better-sqlite3")),
        file=logins.of_file(),
        in_memory=next(_in_memory(index), "") if main in {"", SQLITE} else "",
        development_settings=next(_development_settings(index, orms), ""),
        start_loads_env=bool(LOADS_ENV_FILE.search(start)),
        env_files=tuple(islice(_env_files(index), ENV_FILES_MAX)),
        neon=find_neon(index),
        words=_words(index) if main in SQL or connections else "",
    )


def _access(
    index: SourceIndex, engine: str, connections: Sequence[Connection], logins: LoginVariableFinder
) -> DatabaseAccess:
    access, (variables, others) = (
        hard_coded_access(index, engine, connections),
        logins.variables(engine),
    )
    takes_address = any(one.evidence and one.part in LOCATING for one in variables)
    is_fixed = access.at_default_address and not takes_address
    return replace(access, variables=variables, alternatives=others, at_default_address=is_fixed)


def _in_memory(index: SourceIndex) -> Iterator[str]:
    for node in index.strings(":memory:"):
        is_opened = node.passed_to or (node.parent and node.parent.type == "pair")
        is_for_tests = any(key.lower().startswith(("test", "dev")) for key in node.keys)
        if is_opened and not is_for_tests and not any(node.conditions()):
            yield node.place


def _development_settings(index: SourceIndex, orms: Sequence[Orm]) -> Iterator[str]:
    for path in (path for orm in orms if orm.is_for_development for path in orm.configuration):
        stem = posixpath.basename(path).partition(".")[0]
        if stem and any(file.mentions("NODE_ENV") for file in index.files(f"/{stem}")):
            yield path


def _env_files(index: SourceIndex) -> Iterator[str]:
    for node in index.strings(_ENV_FILE):
        call = node.passed_to
        pieces = call.arguments if call and call.name in {"join", "resolve"} else [node]
        path = posixpath.normpath("/".join(filter(None, (one.template("") for one in pieces))))
        yield path if node.string else path.lstrip("/")


def _words(index: SourceIndex) -> str:
    words: dict[bytes, None] = {}
    for file in (*map(index.file, index.named(r"\.prisma\Z")), *index.files()):
        text = file.text.encode(errors="replace").lower()
        words |= dict.fromkeys(text.translate(_SEPARATORS, b"_").split())
    return b" ".join(words)[:WORDS_CHARACTERS_MAX].decode()

"""Recognizes the variables of a database by their names."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from itertools import chain, islice
from typing import NamedTuple

from ood.detect.core.project import PACKAGE
from ood.detect.source.environment import reads_in
from ood.detect.source.index import SourceIndex
from ood.detect.source.roles import FileRole
from ood.detect.variables.envfiles import example_files
from ood.model.data.engines import DIALECTS, MARIADB, MONGODB, POSTGRES, REDIS, default_url_variable
from ood.text.dotenv import assignments

NAMES_MAX = 300
"""Variables with a database's name to examine; large apps have a few dozen."""

WORDS: Mapping[str, str] = {
    POSTGRES: "PG|PSQL|POSTGRES(?:QL|DB)?",
    MARIADB: "MYSQL|MARIADB",
    REDIS: "REDIS|VALKEY",
    MONGODB: "MONGO(?:_?DB)?|MONGOOSE|MONGOLAB|ATLAS",
}
"""Words in the names of an engine's variables."""
ANY_SQL = "DB|DATABASE|SQL|TYPEORM|SEQUELIZE|KNEX"
PARTS: Mapping[str, str] = {
    "url": "URL|URI|DSN|CONNECTION_(?:STRING|URL|URI)",
    "host": "HOST|HOSTNAME|SERVER",
    "port": "PORT",
    "database": "NAME|DATABASE|DB|DBNAME|DB_NAME|DATABASE_NAME",
    "user": "USER|USERNAME|USER_NAME",
    "password": "PASS|PASSWORD|PASSWD|PWD",
}
"""Variable name suffixes for each part of a login."""
UNRELATED = "TEST|TESTING|SHADOW|ELASTIC|ADMIN|ROOT|SQLITE|FIREBASE|TURSO|INFLUX|NEO4J|COUCH"
"""Words that mark a variable as unrelated to the app's main database."""

_ANY_WORD = "|".join((*WORDS.values(), ANY_SQL))
_END = "|".join((*(f"(?P<{part}>{ends})" for part, ends in PARTS.items()), "TYPE|DIALECT|CLIENT"))
_PLAIN = re.compile(rf"(?:(?:{_ANY_WORD})_?){{1,2}}(?:{_END})")
_CANDIDATE = re.compile(rf"(?:[A-Z0-9]+_)*?(?:{_ANY_WORD})_?(?:{_END})")
_NAME = re.compile(r"[A-Z][A-Z0-9_]{4,60}")
_SETTINGS = re.compile(
    r"(?i)(?:config|settings|database|compose).*\.(?:json|ya?ml)\Z"
    r"|^(?:app\.json|package\.json|Procfile)\Z|\.sh\Z"
)
"""Files besides code that may read variables."""
_READ_DATABASE_URL = (
    *("connect-pg-simple", "db-migrate", "dbmate"),
    *("graphile-migrate", "graphile-worker", "node-pg-migrate"),
)
"""Packages that read the conventional variable by themselves."""
_RESERVED = re.compile(
    r"PORT|HOME|PATH|NODE_\w+|LD_\w+|OOD_\w+|(?:\w+_)?(?:TEST|TESTING|SHADOW)(?:_\w+)?",
    re.IGNORECASE,
)
"""Variables that mean something else to ood or to Node, and those whose database tests erase."""
_VALID = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,99}")


class VariableMention(NamedTuple):
    """A place where a project mentions an environment variable.

    :ivar value: its example or default.
    """

    evidence: str
    value: str = ""
    in_example: bool = False


def is_settable(name: str) -> bool:
    """Whether ood may put database credentials into the environment variable ``name``."""
    return bool(_VALID.fullmatch(name)) and not _RESERVED.fullmatch(name)


def is_conventional(name: str) -> bool:
    """Whether a database variable has a usual name without a prefix, such as ``DB_HOST``."""
    return _PLAIN.fullmatch(name) is not None


def find_mentions(index: SourceIndex) -> dict[str, VariableMention]:
    """Return the variables in example env files, and database-like ones in the code."""
    project, found = index.project, dict[str, VariableMention]()
    for name, mention in islice(_in_sources(index), NAMES_MAX):
        found.setdefault(name, mention)
    if project.uses(*_READ_DATABASE_URL):
        found.setdefault(default_url_variable(POSTGRES), VariableMention(project.path(PACKAGE)))
    for file in example_files(project) if index.reads_code else ():
        for name, value, line, _ in assignments(project.text(file)):
            known = found.get(name, VariableMention(f"{project.path(file)}:{line}"))
            found[name] = VariableMention(known.evidence, value or known.value, in_example=True)
    return {name: mention for name, mention in found.items() if is_settable(name)}


def _in_sources(index: SourceIndex) -> Iterator[tuple[str, VariableMention]]:
    """Any use of a name counts, because apps also read variables through schemas and helpers."""
    for file in index.files(roles=FileRole.OWN):
        for name in _candidates(file.text):
            reads = (read for read in reads_in(file) if read.name == name)
            fallback = next((read.fallback.string for read in reads if read.fallback), "")
            for node in islice(chain(file.words(name), file.strings(name)), 1):
                yield name, VariableMention(node.place, fallback or "")
    for file in map(index.file, index.named(_SETTINGS)):
        yield from ((name, VariableMention(file.place)) for name in _candidates(file.text))


def _candidates(text: str) -> Iterator[str]:
    return filter(_CANDIDATE.fullmatch, dict.fromkeys(_NAME.findall(text)))


def url_part_for(engine: str, name: str, value: str, *, is_main: bool) -> str:
    """Guess which credential (``url``, ``host``, ...) a variable holds; empty if none.

    :param is_main: whether a word such as ``DB`` means this engine.
    """
    others = "|".join(words for other, words in WORDS.items() if other != engine)
    if re.search(rf"(?:^|_)(?:{others}|{UNRELATED})(?:_|$)", name) or re.match("https?://", value):
        return ""
    if engine == MONGODB and value.startswith(("mongodb://", "mongodb+srv://")):
        return "url"
    words = f"{WORDS[engine]}|{ANY_SQL}" if is_main else WORDS[engine]
    match = re.fullmatch(rf"(?:[A-Z0-9]+_)*?(?:{words})_?(?:{_END})", name)
    return (match and match.lastgroup) or ""


def dialect_for(engine: str, name: str) -> str:
    """Return the value that selects ``engine`` in a variable like ``DB_DIALECT``, or ""."""
    match = re.fullmatch(rf"(?:[A-Z0-9]+_)*?(?:{ANY_SQL})_([A-Z]+)", name)
    return DIALECTS.get(engine, {}).get(match[1], "") if match else ""

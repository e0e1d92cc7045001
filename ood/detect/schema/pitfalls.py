"""Warns of what lets a site with a database start, but not save or keep its visitors' data."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Container, Iterable, Iterator
from itertools import chain, islice
from shlex import join, quote
from typing import NamedTuple

from ood.detect.building.commands import APPLIED
from ood.detect.core.project import Project
from ood.detect.core.scripts import COMMAND, expanded, own_files, sequence
from ood.detect.databases.needs import SERVER_DIRECTORIES, SiteDatabases
from ood.detect.orms.tools import (
    Sources,
    is_for_development,
    server_files,
    tools_of,
    unconditional,
)
from ood.detect.schema.erasing import emptying_at_start, erases, has_emptying_seeds, recreating
from ood.detect.schema.guards import CREATES, guarded_line
from ood.detect.schema.migrations import has_auth_tables, schema_step, setup_for_file
from ood.detect.schema.sqlschema import sql_files, sqlite_schema
from ood.detect.variables.names import unset_variables
from ood.detect.variables.passwords import is_guessable

VARIABLES_SHOWN = 40
"""Names that fit into a note; no other command lists the rest."""
STEPS_MAX = 20
"""Commands to examine before the one that starts the server; real ones have a few."""
SWITCHES_MAX = 20
"""Constants to look up in a file; each takes a search through its text."""
COMMAND_LENGTH_MAX = 120
"""Characters of a command to show."""

_RUNS_SEEDS = re.compile(r"\bseed:run\b|\bdb[: ]seed\b")
_ERASES = re.compile(r"(?:\.sync\(\s*\{[^{}]{0,100}\b(force)|\b(dropSchema))\s*:\s*true\b")
_SWITCHED = re.compile(
    r"\.sync\(\s*\{[^{}]{0,100}\bforce\s*:\s*(\w+)\s*[,}]|\.sync\(\s*\{\s*(force)\s*[,}]"
    r"|\bif\s*\(\s*(\w+)\s*\)[^;]{0,200}\.(?:deleteMany\(\s*(?:\{\s*\})?\s*|dropDatabase\()\)"
)
"""Code that erases a database if a constant says so."""
_RESHAPING = (
    *("typeorm", "sequelize", "sequelize-typescript", "@sequelize/core", "@mikro-orm/core"),
    *("@strapi/strapi", "sails"),
)
"""Packages with which a server can make its tables match its models, whatever that drops."""
_PUSHES = re.compile(r"push|schema:|sync")
_ALTERS = re.compile(r"(?:\.sync\(\s*\{[^{}]{0,100}\b(alter)|\b(synchronize))\s*:\s*true\b")
_SEEDS = re.compile(r"\.seed\s*\.run\(")
_IN_MEMORY = re.compile(
    r"""(?:\b(?:filename|storage|database|dbName|url)["']?\s*:|\b(?:Database(?:Sync)?|Sequelize)\()"""
    r"""\s*["'`](?:sqlite:|file:)?(:memory:)"""
)
_PASSWORD = re.compile(
    r"""(?:\bhash(?:Sync)?\(|\b(?i:admin_?pass(?:word)?)\s*=)\s*["']([^"'\n]{1,100})["']"""
)
_TAKES_DEVELOPMENT = re.compile(
    r"""\benv\.(\w+)\s*(?:\|\||\?\?)\s*["']development["']|\.development\b|\[["']development["']\]"""
)
_SQLITE_FILE = re.compile(
    r"""(__dirname[,+ ]{1,3})?["'`]([\w./-]{1,200})/[\w.-]{1,100}\.(?:db|sqlite3?)["'`]"""
)
_OPENS = re.compile(
    r"""(?:\bfilename\s*:|\bDatabase(?:Sync)?\()\s*["'`](?:\./)?(\w[\w/-]{0,200}\.(?:db|sqlite3?))["'`]"""
)
_SQLITE_CLIENT = (
    "import fileinput, sqlite3, sys; "
    'sqlite3.connect(sys.argv.pop(1)).executescript("".join(fileinput.input()))'
)
"""Few machines have the program sqlite3."""
SECTION = re.compile(r"""\b(development|test(?:ing)?|staging|production)["']?\s*:\s*\{""")


class _Loss(NamedTuple):
    what: str
    path: str
    line: int
    remedy: str

    @property
    def cause(self) -> str:
        return f"it {self.what} each time it starts ({self.path}, line {self.line})"


def line_of(match: re.Match[str], group: int = 0) -> int:
    return match.string.count("\n", 0, match.start(group)) + 1


def erasing_start(sources: Sources, app: str) -> Iterator[str]:
    """Yield a warning for each way in which the server loses its data whenever it starts."""
    for losses in (_dropping(sources), _seeding(sources), _in_memory(sources)):
        for loss in islice(losses, 1):
            yield (
                f"warning: {loss.cause}; in its sources, {loss.remedy} there, then: "
                f"ood update {quote(app)}"
            )


def may_reshape(sources: Sources, start: str) -> bool:
    """Whether a site has the means to drop columns as it starts.

    Its settings aren't examined, because variables may turn that on.
    """
    project = sources.project
    nested = (Project(project.files, project.path(name)) for name in SERVER_DIRECTORIES)
    if any(package.uses(*_RESHAPING) for package in (project, *nested)):
        return True
    return _PUSHES.search(start) is not None


def refuses_later_migrations(sources: Sources, start: str) -> bool:
    """Whether a site's start fails on a database with migrations that its release lacks."""
    return APPLIED not in start and any(
        re.search(tool.applies, start)
        or any(
            not sources.is_by_hand(path) or path in own_files(sources.project, start)
            for path in sources.containing(tool.applies)
        )
        for tool in tools_of(sources)
        if tool.name in {"knex", "kysely"}
    )


def reshaping_start(sources: Sources) -> Iterator[str]:
    """Yield a note if the server makes its tables match its models."""
    found = _in_server(sources, _ALTERS)
    for path, match in islice((one for one in found if "@Entity(" not in one[1].string), 1):
        yield (
            f"it makes its tables match its code at each start ({path}, line "
            f"{line_of(match, match.lastindex or 0)}), so an update or rollback can delete the "
            "values of a column that differs. ood keeps a copy first; migrations would be safer"
        )


def written_passwords(sources: Sources) -> Iterator[str]:
    """Yield a warning if the server or a migration has a password that anybody could guess."""
    paths = (path for path in sources.containing(_PASSWORD) if "seed" not in path.lower())
    found = ((path, match) for path in paths for match in _PASSWORD.finditer(sources.code[path]))
    for path, match in islice((one for one in found if is_guessable(one[1][1])), 1):
        yield (
            f"warning: its code has a password that anybody could guess ({path}, line "
            f"{line_of(match, 1)}); change it before the site is public"
        )


def empties_tables(sources: Sources, command: str) -> bool:
    """Whether a command drops or empties tables each time, by itself or through a tool's seeds."""
    runs_seeds = _RUNS_SEEDS.search(expanded(sources.project, command)) is not None
    return erases(sources, command) or (runs_seeds and has_emptying_seeds(sources))


def erasing_command(sources: Sources, app: str, start: str) -> Iterator[str]:
    """Yield a warning if the shell command that starts a site drops or empties its tables."""
    for cause in islice(_erasing_steps(sources, start), 1):
        remedy = f"in its sources, remove that from the command, then: ood update {quote(app)}"
        yield f"warning: {cause}; {remedy}"


def _erasing_steps(sources: Sources, start: str) -> Iterator[str]:
    project = sources.project
    steps = [
        step
        for step in COMMAND.findall(sequence(project, start))[:-1][:STEPS_MAX]
        if not any(".listen(" in project.text(path) for path in own_files(project, step))
    ]
    for step in dict.fromkeys((*steps, " && ".join(steps))):
        if empties_tables(sources, step):
            shown = step[:COMMAND_LENGTH_MAX]
            yield f"its start command drops or empties tables each time it runs ({shown})"


def erasures(sources: Sources, start: str) -> list[str]:
    """Return the first way in which each start of a site deletes its rows, if there is one."""
    in_code = (loss.cause for loss in chain(_dropping(sources), _seeding(sources)))
    return [*islice(chain(in_code, _erasing_steps(sources, start)), 1)]


def recovery(app: str, restore: str = "") -> str:
    """Say how a site whose start erases gets its data back, which comes with that release.

    :param restore: the command that brings it; by default the user's last one.
    """
    stop, rest = f"ood stop {quote(app)}", f"ood update {quote(app)} && ood start {quote(app)}"
    lead = "if that isn't intended, first correct its sources or variables"
    if restore:
        return f"{lead}. Then, for the earlier data: {stop} && {restore} && {rest}"
    return f"{lead}. Then run {stop}, repeat this command, and run: {rest}"


def _in_server(sources: Sources, pattern: re.Pattern[str]) -> Iterator[tuple[str, re.Match[str]]]:
    for path in server_files(sources, pattern):
        yield from ((path, match) for match in unconditional(pattern, sources.code[path]))


def _dropping(sources: Sources) -> Iterator[_Loss]:
    for path, match in _in_server(sources, _ERASES):
        option, line = match[match.lastindex or 0], line_of(match, match.lastindex or 0)
        yield _Loss("deletes all its data", path, line, f"change {option}: true to {option}: false")
    for path in server_files(sources, _SWITCHED):
        for use in islice(_SWITCHED.finditer(sources.code[path]), SWITCHES_MAX):
            name = use[use.lastindex or 0]
            if value := re.search(
                rf"\b(?:const|let|var)\s+{name}\b[^=\n]{{0,20}}=\s*true\b", use.string
            ):
                remedy = f"change {name} to false"
                yield _Loss("deletes all its data", path, line_of(value), remedy)
    for path, match in recreating(sources):
        remedy = "remove DROP TABLE, and use CREATE TABLE IF NOT EXISTS"
        yield _Loss("drops its tables", path, line_of(match), remedy)
    for path, line in emptying_at_start(sources):
        yield _Loss("empties a table or collection", path, line, "remove that statement")


def _seeding(sources: Sources) -> Iterator[_Loss]:
    for path, match in _in_server(sources, _SEEDS) if has_emptying_seeds(sources) else ():
        loss = "replaces its data with examples"
        yield _Loss(loss, path, line_of(match), "remove the call of seed.run")


def _in_memory(sources: Sources) -> Iterator[_Loss]:
    for path, match in _in_server(sources, _IN_MEMORY):
        sections = SECTION.findall(match.string, 0, match.start())
        used = "development" if is_for_development(sources.project, path) else "production"
        if sections[-1:] in ([], [used]):
            loss = "has a database only in memory, which is empty"
            yield _Loss(loss, path, line_of(match, 1), "change :memory: to site.db")


def sqlite_directory(sources: Sources) -> str:
    """Return a missing directory in which the code wants a SQLite file: git drops empty ones."""
    for path in sources.containing(_SQLITE_FILE):
        for is_beside, named in _SQLITE_FILE.findall(sources.code[path]):
            beside = f"./{posixpath.dirname(path)}/{named}"
            found = posixpath.normpath(beside if is_beside else named)
            if not found.startswith(("/", "..")) and not sources.project.has_directory(found):
                return found
    return ""


def sqlite_file(sources: Sources) -> str:
    """Return the SQLite file that the code opens by a fixed name, if there is exactly one."""
    names = {
        name for path in sources.containing(_OPENS) for name in _OPENS.findall(sources.code[path])
    }
    return names.pop() if len(names) == 1 else ""


def development_settings(sources: Sources, app: str, known: Container[str]) -> Iterator[str]:
    """Yield a warning if the site looks for database settings for production, and has none.

    :param known: variables that a user has set.
    """
    for settings in (tool.settings for tool in tools_of(sources)):
        if "NODE_ENV" in known or not is_for_development(sources.project, settings):
            continue
        stem = re.escape(posixpath.basename(settings).partition(".")[0])
        if any(sources.containing(rf"""/{stem}["'.]""", r"NODE_ENV")):
            yield (
                f"warning: {settings} has settings for development, but none for production. To "
                "use those, although its error pages may then show visitors details of its code: "
                f"ood config -a {quote(app)} -s env.NODE_ENV development"
            )


def development_login(sources: Sources, app: str, known: Container[str]) -> Iterator[str]:
    """Yield a warning if the server takes other settings than its migrations do.

    :param known: variables that a user has set.
    """
    for settings in filter(None, (tool.settings for tool in tools_of(sources))):
        if {"development", "production"} - {*SECTION.findall(sources.project.text(settings))}:
            continue
        stem = re.escape(posixpath.basename(settings).partition(".")[0])
        paths = sources.containing(rf"""/{stem}["'.]""", _TAKES_DEVELOPMENT)
        for path in islice((path for path in paths if "NODE_ENV" not in sources.code[path]), 1):
            use = next(_TAKES_DEVELOPMENT.finditer(sources.code[path]))
            remedy = f"write production there in its sources, then: ood update {quote(app)}"
            if use[1]:
                remedy = f"run: ood config -a {quote(app)} -s {quote(f'env.{use[1]}')} production"
            if not use[1] or use[1] not in known:
                yield (
                    f"warning: its server takes the settings for development from {settings} "
                    f"({path}, line {line_of(use)}), and its migrations those for production. "
                    f"Unless both lead to the same database, {remedy}"
                )


def no_schema(sources: Sources, app: str, client: str = "") -> str:
    """:param client: the command that reads SQL, if the database is none of ood's."""
    for path in server_files(sources, CREATES):
        if line := guarded_line(sources.code[path]):
            return (
                f"warning: it needs tables, and creates them only under a condition ({path}, line "
                f"{line}). In its sources, make it create missing tables in production, too, then: "
                f"ood update {quote(app)}"
            )
    if has_auth_tables(sources):
        return f"warning: it needs the tables of Better Auth. {creating_auth_tables(app)}"
    client = client or f"ood database shell {quote(app)}"
    return (
        "warning: it needs tables, and ood found nothing in its sources that creates them. Get "
        f"their SQL from its developer, and apply it: {client} < FILE"
    )


def creating_auth_tables(app: str) -> str:
    """A confined site can't execute what npx has downloaded, so Node has to read it."""
    line = "node $(command -v auth) migrate --yes"
    run = f"ood run {quote(app)} -- npx --yes --package auth -c {quote(line)}"
    return f"To create them: {run} && ood restart {quote(app)}"


def empty_sqlite(sources: Sources, app: str, file: str) -> str:
    """Say how the SQLite ``file`` of a site whose server creates no tables gets them."""
    run, lead = f"ood run {quote(app)} --", f"its database {file} has no tables"
    client = f"{run} {join(('python3', '-c', _SQLITE_CLIENT, file))}"
    step, restart = schema_step(sources.project), f"&& ood restart {quote(app)}"
    if command := step.command if step else setup_for_file(sources.project):
        return f"{lead}. To create them: {run} {command} {restart}"
    if paths := sql_files(sources):
        return f"{lead}. To create them: {client} {join(paths)} {restart}"
    if sqlite_schema(sources):
        return f"{lead}. Save the SQL of its README in a file, and apply it: {client} - < FILE"
    return f"{lead}; {no_schema(sources, app, f'{client} -').removeprefix('warning: ')}"


def unset_settings(site: SiteDatabases, app: str, known: Iterable[str]) -> Iterator[str]:
    """Yield the variables without which a site may start, but fail to send mail or to sign up."""
    code = site.code.files.values()
    if names := unset_variables(site.project, code, {*known, *site.own_variables}):
        more = len(names) - VARIABLES_SHOWN
        listed = ", ".join(names[:VARIABLES_SHOWN]) + (f" and {more} more" if more > 0 else "")
        yield (
            f"it reads variables that are not set: {listed}. Parts of it may not work without "
            f"them; its README may have their values. To set one: ood config -a {quote(app)} -s "
            f"{quote(f'env.{names[0]}')} VALUE"
        )

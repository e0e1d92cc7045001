"""``ood database``: the databases of apps."""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext
from functools import partial
from shlex import join, quote
from typing import Any

import click

from ood.cli.apps.relay import READ_BYTES
from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.console.input import STDIN
from ood.cli.console.output import is_terminal
from ood.cli.console.prompts import choose, is_interactive, require_confirmation
from ood.cli.data.database_client import run_shell, write_dump
from ood.cli.data.database_url import read_url
from ood.cli.data.dump_directory import as_single_file
from ood.cli.data.rollback import OVERWRITE, retry_with_overwrite, show_replacement_notes
from ood.cli.deploying.deploy import run_deployment, show_release
from ood.cli.deploying.first_deployment import show_readiness
from ood.cli.files import is_stream
from ood.cli.names import APP
from ood.cli.root import command, group
from ood.cli.session import CommandContext, Invocation
from ood.cli.settings.config import degrade_if_unready
from ood.cli.status.problems import ask_findings, remedies_in
from ood.common.atomic import unreserved_bytes
from ood.detect.analyzer.blocking import analyse_blocking
from ood.detect.databases.advice import (
    as_note,
    database_question,
    is_required,
    local_logins,
    unmet_finding,
    unmet_needs,
)
from ood.detect.request import RUNNING, AnalysisRequest, StartScript
from ood.errors import (
    ConflictError,
    NotFoundError,
    OodError,
    Remedy,
    SourcesChangedError,
    with_remedies,
)
from ood.model.data.engines import TITLES
from ood.model.logins import NONE
from ood.net.listen import port_is_free

SPOOL = "/var/tmp"  # noqa: S108 - for files with random names
"""Directory for a dump that comes through a pipe; /tmp may be in memory."""

database = group(
    "database",
    "Manage the apps' databases.\n\nEach app has its own database and user, and gets the "
    "credentials in environment variables. ENGINE is needed only if an app has several databases.",
    "ood database",
    "ood database add wiki.example postgres",
    "ood database dump wiki.example wiki.dump",
    default="list",
)
subcommand = partial(command, parent=database)


def _engines(_ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    return [name for name in TITLES if name.startswith(incomplete)]


ENGINE = click.argument("engine", required=False, shell_complete=_engines)
ENGINE_OPTION = click.option(
    "--engine",
    metavar="ENGINE",
    shell_complete=_engines,
    help="Which database, if the app has several.",
)


@subcommand("list", "ood database list", "ood database list --json")
async def list_databases(session: CommandContext) -> None:
    """List the databases of all apps."""
    answer = await session.client.ask(routes.list_databases())
    if session.output.json:
        session.output.value(answer)
    elif answer["databases"]:
        rows = [
            [one["app"], one["title"], one["database"], _server(one), _note(one)]
            for one in answer["databases"]
        ]
        session.output.table(("app", "engine", "database", "server", "note"), rows)
        for problem in (await ask_findings(session)).problems:
            if problem["kind"] == "database":
                session.output.remark(with_remedies(problem["cause"], remedies_in(problem)))
    else:
        session.output.advise("No app has a database. To add one", "ood database add APP postgres")


def _has_name(entry: responses.Database) -> bool:
    """Whether a database has a name.

    Redis has numbers instead, which its URLs may leave out.
    """
    return bool(entry["database"]) and not entry["database"].isdecimal()


def _server(one: responses.Database) -> str:
    host = one["machine"] or one["host"]
    return f"{host}:{one['port']}" if one["port"] else host


def _note(one: responses.Database) -> str:
    unused = "replaced by another copy" if one["replaced"] else "app deleted"
    remarks = {"external": "external", "deleted": unused, "moved": "app moved"}
    return ", ".join(text for key, text in remarks.items() if one.get(key))


@subcommand(
    "add",
    "ood database add wiki.example postgres",
    "ood database add wiki.example --url - < url.txt",
)
@click.argument("app", type=APP)
@ENGINE
@click.option("--url", metavar="URL", help="Use an existing database; - reads it from stdin.")
@click.option("--url-file", metavar="FILE", help="Read the login from a file, such as .env.")
def add(
    invocation: Invocation, app: str, engine: str | None, url: str | None, url_file: str | None
) -> None:
    """Add a database to an app: postgres, mariadb, mongodb or redis.

    ood installs the database server if Debian packages it. An app with migrations or a schema is
    redeployed to create its tables. Environment variables that you have set are kept. A URL on the
    command line is visible to other users while the command runs.
    """
    if [engine, url, url_file].count(None) != 2:
        raise click.UsageError("specify either ENGINE, --url or --url-file")
    if url == STDIN or url_file is not None:
        url = read_url(url_file or STDIN)
    wanted = {"engine": engine} if url is None else {"url": url}

    async def work(session: CommandContext) -> None:
        added = await add_database(session, app, wanted, silent=session.output.json)
        if added["needsRelease"]:
            await _create_tables(session, app)
        if session.output.json:
            session.output.value(added)
        elif url is not None and not added["variables"]:
            session.output.advise("The next backup includes it. To make one now", "ood backup")
        elif not added["needsRelease"]:
            session.output.advise("To start using it", f"ood restart {quote(app)}")

    invocation.run(work)


async def _create_tables(session: CommandContext, app: str) -> None:
    try:
        steps = await run_deployment(session, routes.deploy_app(app), {"repeat": True})
    except OodError as error:
        if error.code == SourcesChangedError.code:
            session.invocation.is_incomplete = True
            session.output.remark(
                f"The database has no tables yet, because {error.message}. To deploy the "
                "current source code and create the tables",
                f"ood deploy {quote(app)}",
            )
            return
        session.output.remark(
            "The database was added, but has no tables yet. To try again",
            f"ood update {quote(app)}",
        )
        raise
    status = steps.finished()["app"]
    if not status["running"]:
        await show_readiness(session, status)
    elif session.output.json:
        degrade_if_unready(session, status)
    else:
        show_release(session, status)


async def provide_databases(
    session: CommandContext,
    app: str,
    values: Mapping[str, Any],
    given: str | None,
) -> None:
    """Create the databases that the user has requested or accepts for a new app.

    :param values: the app's settings.
    :param given: the comma-separated engines from ``--database``. If None, the needed ones are
        detected and offered; without a terminal, they are only suggested.
    """
    if given is None:
        given = _offer_databases(session, app, values)
    for engine in filter(None, given.replace(NONE, "").split(",")):
        await add_database(session, app, {"engine": engine}, silent=session.output.json)


def _offer_databases(session: CommandContext, app: str, values: Mapping[str, Any]) -> str:
    """Return the engines that the user accepts; without a terminal, only suggest them."""
    start = StartScript(values.get("script", ""), values.get("interpreter", "node"))
    infers = values.get("sourceAnalysis") is not False
    facts = analyse_blocking(
        AnalysisRequest(stage=RUNNING, root=values["cwd"], app=app, reads_code=infers, start=start)
    )
    dead = [login.engine for login in local_logins(facts) if port_is_free(login.port)]
    needs = [*unmet_needs(facts, values.get("env", {}), dead)]
    missing = [need.engine for need in needs if is_required(facts.databases, need, dead)]
    if missing and is_interactive(session.output):
        asked = database_question(missing)
        return choose(
            asked.message, [{"value": one.value, "text": one.text} for one in asked.choices]
        )
    for need in () if session.output.json else needs:
        session.output.sentence(f"  {as_note(unmet_finding(facts.databases, app, need))}")
    return ""


async def add_database(
    session: CommandContext,
    app: str,
    wanted: Mapping[str, Any],
    *,
    silent: bool = False,
) -> responses.Database:
    """Add a database to an app, installing the database server if necessary.

    :param wanted: the request body, with an ``engine`` or the ``url`` of an existing database.
    :param silent: don't print the result.
    """
    from ood.cli.packages import install_missing

    try:
        added = await session.client.ask(routes.add_database(app), wanted)
    except ApiError as error:
        await install_missing(session.invocation, error)
        added = await session.client.ask(routes.add_database(app), wanted)
    if silent:
        return added
    variables = (
        f"; credentials are in {', '.join(added['variables'])}" if added["variables"] else ""
    )
    name = f"the database {added['database']} in " if _has_name(added) else ""
    session.output.sentence(f"{app} has {name}{added['title']}{variables}")
    for note in added["notes"]:
        session.output.sentence(note)
    return added


@subcommand("shell", "ood database shell wiki.example")
@click.argument("app", type=APP)
@ENGINE
def shell(invocation: Invocation, app: str, engine: str | None) -> None:
    """Open a database shell as the app's user.

    SQL on stdin stops at the first error, and can't run other programs.
    """
    invocation.require_local("database shell")
    run_shell(_program(invocation, app, engine, dumps=False))


@subcommand(
    "dump",
    "ood database dump wiki.example wiki.dump",
    "ood database dump wiki.example | ssh nas 'cat > wiki.dump'",
)
@click.argument("app", type=APP)
@click.argument("file", required=False)
@ENGINE_OPTION
def dump(invocation: Invocation, app: str, file: str | None, engine: str | None) -> None:
    """Write a consistent dump of a database to FILE or stdout, while the app keeps running."""
    invocation.require_local("database dump")
    if file is None and is_terminal(sys.stdout):
        raise click.UsageError("specify a FILE: a dump can't be written to a terminal")
    program = _program(invocation, app, engine, dumps=True)
    doubts, gaps = write_dump(program, file), program.get("gaps", ())
    invocation.is_incomplete |= bool(doubts or gaps)
    for doubt in doubts:
        invocation.output.remark(f"Warning: {doubt}")
    for gap in gaps:
        invocation.output.remark(f"Not in the dump: {gap}")
    if file is not None and not is_stream(file):
        invocation.output.say(f"Wrote {file}.")


def _program(
    invocation: Invocation, app: str, engine: str | None, *, dumps: bool
) -> responses.ClientProgram:
    found: list[responses.ClientProgram] = []

    async def work(session: CommandContext) -> None:
        kind = await _engine_in_use(session, app, engine)
        query = {"dumps": "true"} if dumps else {}
        found.append(
            await session.client.ask(routes.get_database_program(app, kind).with_query(query))
        )

    invocation.run(work)
    return found[0]


async def _engine_in_use(session: CommandContext, app: str, engine: str | None) -> str:
    """Return the engine of an app's database; warn if the app no longer uses that database."""
    found = await _find(session, app, engine)
    if found["moved"]:
        session.invocation.is_incomplete = True
        session.output.remark(
            f"Warning: {app} has moved to another server, and this is its old database. For "
            "current data, run the command there."
        )
    return str(found["engine"])


async def _find(session: CommandContext, app: str, engine: str | None) -> responses.Database:
    """Return an app's only database, or the one in ``engine``.

    :raises OodError: no database matches, or several do.
    """
    answer = await session.client.ask(routes.list_databases())
    found = [
        entry
        for entry in answer["databases"]
        if entry["app"] == app and engine in {None, entry["engine"]}
    ]
    if len(found) > 1:
        names = ", ".join(entry["engine"] for entry in found)
        raise ConflictError(f"{app} has several databases", f"specify one of them: {names}")
    if not found:
        which = f" in {engine}" if engine else ""
        hint = Remedy("to add one", f"ood database add {quote(app)} {quote(engine or 'postgres')}")
        apps = (await session.client.ask(routes.list_apps()))["apps"]
        components = [component for one in apps if one["name"] == app for component in one["parts"]]
        for component in (
            entry["app"] for entry in answer["databases"] if entry["app"] in components
        ):
            hint = Remedy(f"its component {component} has one; repeat the command with that name")
        raise NotFoundError(f"{app} has no database{which}", hint)
    return found[0]


@subcommand(
    "load",
    "ood database load wiki.example wiki.sql.gz",
    "ssh old-server pg_dump wiki | ood database load wiki.example - --yes",
)
@click.argument("app", type=APP)
@click.argument("file")
@ENGINE_OPTION
@OVERWRITE
@click.option("--yes", is_flag=True, help="Don't ask for confirmation.")
def load(
    invocation: Invocation, app: str, file: str, engine: str | None, *, overwrite: bool, yes: bool
) -> None:
    """Replace the contents of a database with a dump; - is stdin.

    The dump can come from ood or from another server, and may be compressed. If the load fails,
    nothing changes. Otherwise ood keeps a snapshot of the previous contents.
    """
    invocation.require_local("database load")
    if not yes:
        words = ["ood", "database", "load", app, file, *(["--engine", engine] if engine else [])]
        question = f"Replace everything in the database of {app}?"
        require_confirmation(invocation.output, question, _line(words, overwrite=overwrite))
    with _on_disk(file, invocation) as path:

        async def work(session: CommandContext) -> None:
            request = routes.replace_database(app, await _engine_in_use(session, app, engine))

            async def attempt(anyway: bool) -> responses.ReplacementResult:
                with session.unstoppable("The load", app), session.waiting(f"loading {file}"):
                    body = {"path": path, "overwrite": anyway}
                    return await session.client.ask(request, body)

            replaced = await retry_with_overwrite(session, overwrite, attempt)
            source = "the dump" if file == STDIN else file
            session.output.result(replaced, f"Loaded {source} into the database of {app}.")
            show_replacement_notes(session, replaced, "Not loaded")

        invocation.run(work)


def _line(words: list[str], *, overwrite: bool) -> str:
    return join([*words, "--overwrite"] if overwrite else words)


@contextmanager
def _on_disk(file: str, invocation: Invocation) -> Iterator[str]:
    """Provide a path that the service can open, since it can't read this process's pipes."""
    if file != STDIN and not is_stream(file):
        with as_single_file(os.path.abspath(file), SPOOL) as path:
            yield path
        return
    with (
        nullcontext(sys.stdin.buffer) if file == STDIN else open(file, "rb") as source,
        tempfile.NamedTemporaryFile(dir=SPOOL) as spooled,
    ):
        try:
            while piece := source.read(READ_BYTES):
                if unreserved_bytes(os.fstatvfs(spooled.fileno())) < len(piece):
                    reason = f"there isn't enough disk space for the dump in {SPOOL}"
                    raise ConflictError(reason, "save it as a file on another disk, and load that")
                spooled.write(piece)
        except KeyboardInterrupt:
            invocation.output.remark("Cancelled; nothing was loaded.")
            raise
        spooled.flush()
        yield spooled.name


@subcommand("remove", "ood database remove wiki.example")
@click.argument("app", type=APP)
@ENGINE
@OVERWRITE
@click.option("--yes", is_flag=True, help="Don't ask for confirmation.")
def remove(
    invocation: Invocation, app: str, engine: str | None, *, overwrite: bool, yes: bool
) -> None:
    """Remove an app's database with all its data, after taking a snapshot of it.

    An external database (added by URL) is only detached; its data is not deleted.
    """

    async def work(session: CommandContext) -> None:
        found = await _find(session, app, engine)
        name = f" {found['database']}" if _has_name(found) else ""
        what = f"the {found['title']} database{name} of {app}"
        if not yes:
            words = ["ood", "database", "remove", app, *filter(None, [engine])]
            question = f"Remove {what} with all its data{', permanently' * found['deleted']}?"
            question = f"Detach {what}?" if found["external"] else question
            require_confirmation(session.output, question, _line(words, overwrite=overwrite))

        async def attempt(anyway: bool) -> responses.ReplacementResult:
            with session.unstoppable("The removal", app), session.waiting(f"removing {what}"):
                request = routes.remove_database_with_copy(app, found["engine"])
                return await session.client.ask(request, {"overwrite": anyway})

        removed = await retry_with_overwrite(session, overwrite, attempt)
        done = f"Detached {what}." if found["external"] else f"Removed {what} with all its data."
        session.output.result(removed, done)
        show_replacement_notes(session, removed)

    invocation.run(work)

"""``ood database``: the databases of sites."""

from __future__ import annotations

import os
import shutil
import stat
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from shlex import quote
from typing import Any

import click

from ood.api.types import app_path
from ood.cli.access import ApiError
from ood.cli.asking import choose, is_interactive, require_confirmation
from ood.cli.input import STDIN, read_line
from ood.cli.names import APP
from ood.cli.output import is_terminal
from ood.cli.root import command, group
from ood.cli.session import CommandContext, Invocation
from ood.common import userfiles
from ood.common.system import SYSTEM_PATH
from ood.detect.core.databases import TITLES, SiteDatabases, advice, question
from ood.detect.core.project import Project
from ood.detect.directory import Directory
from ood.errors import ConflictError, NotFoundError, OodError
from ood.model.logins import NONE

WITH_SECRET = 'secret=/proc/self/fd/$1; shift; exec "$@" 3<"$secret"'  # noqa: S105
"""Shell script that opens the descriptor from which a database client reads its secret."""


class ProgramError(OodError):
    """A database client failed."""

    code = "database"


database = group(
    "database",
    "Manage the databases of sites.\n\n"
    "Each site has a database and a user of its own, and gets them through environment "
    "variables. ENGINE is needed only if a site has several databases.",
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


def _path(app: str, engine: str, action: str = "") -> str:
    return "/".join(filter(None, (app_path(app, "databases"), engine, action)))


@subcommand("list", "ood database list", "ood database list --json")
async def list_databases(session: CommandContext) -> None:
    """List the databases of all sites."""
    answer = await session.client.ask("GET", "/databases")
    if session.output.json:
        session.output.value(answer)
    elif answer["databases"]:
        rows = [
            [one["app"], one["title"], one["database"], _server(one), _note(one)]
            for one in answer["databases"]
        ]
        session.output.table(("app", "engine", "database", "server", ""), rows)
    else:
        session.output.advise("No site has one. To add one: ood database add APP postgres")


def _server(one: Mapping[str, Any]) -> str:
    return f"{one['machine'] or one['host']}:{one['port']}"


def _note(one: Mapping[str, Any]) -> str:
    remarks = {"external": "not ood's", "deleted": "the app is deleted"}
    return ", ".join(text for key, text in remarks.items() if one[key])


@subcommand(
    "add",
    "ood database add wiki.example postgres",
    "ood database add wiki.example --url - < url.txt",
)
@click.argument("app", type=APP)
@ENGINE
@click.option("--url", metavar="URL", help="Use an existing database; - reads it from stdin.")
@click.option("--url-file", metavar="FILE", help="Read its URL from a file.")
def add(
    invocation: Invocation, app: str, engine: str | None, url: str | None, url_file: str | None
) -> None:
    """Give an app a database: postgres, mariadb or redis.

    Its server is installed if it is missing. Variables that you have set stay as they are.
    Other users see a URL in the command line while the command runs.
    """
    if [engine, url, url_file].count(None) != 2:
        raise click.UsageError("specify either ENGINE, --url or --url-file")
    if url == STDIN or url_file is not None:
        url = read_line(url_file or STDIN).strip()
    wanted = {"engine": engine} if url is None else {"url": url}

    async def work(session: CommandContext) -> None:
        await add_database(session, app, wanted)
        if not session.output.json:
            session.output.advise(f"To start using it: ood restart {quote(app)}")

    invocation.run(work)


async def provide_databases(
    session: CommandContext,
    app: str,
    values: Mapping[str, Any],
    given: str | None,
) -> None:
    """Give a new app the databases that it needs.

    :param values: its configuration.
    :param given: the user's decision; None: ask if there is a terminal.
    """
    if given is None:
        project = Project(Directory(Path(values["cwd"])))
        missing = SiteDatabases(project).needs(values.get("env", {})).engines
        if missing and is_interactive(session.output):
            asked = question(missing)
            given = choose(asked.text, [vars(one) for one in asked.choices])
        elif not session.output.json:
            for engine in missing:
                session.output.sentence(f"  {advice(app, engine)}")
    for engine in filter(None, (given or "").replace(NONE, "").split(",")):
        await add_database(session, app, {"engine": engine}, silent=session.output.json)


async def add_database(
    session: CommandContext,
    app: str,
    wanted: Mapping[str, Any],
    *,
    silent: bool = False,
) -> None:
    """Add a database to an app, and report the result."""
    from ood.cli.packages import install_missing

    path = app_path(app, "databases")
    try:
        added = await session.client.ask("POST", path, wanted)
    except ApiError as error:
        await install_missing(session.invocation, error)
        added = await session.client.ask("POST", path, wanted)
    if silent:
        return
    if session.output.json:
        session.output.value(added)
        return
    variables = (
        f"; credentials are in {', '.join(added['variables'])}" if added["variables"] else ""
    )
    name = "" if added["database"].isdecimal() else f"the database {added['database']} in "
    session.output.sentence(f"{app} has {name}{added['title']}{variables}")


@subcommand("shell", "ood database shell wiki.example")
@click.argument("app", type=APP)
@ENGINE
def shell(invocation: Invocation, app: str, engine: str | None) -> None:
    """Open the database's own command line, as the app's user."""
    invocation.require_local("database shell")
    _run(_program(invocation, app, engine, dumps=False), None, interactive=True)


@subcommand(
    "dump",
    "ood database dump wiki.example wiki.dump",
    "ood database dump wiki.example | ssh nas 'cat > wiki.dump'",
)
@click.argument("app", type=APP)
@click.argument("file", required=False)
@ENGINE_OPTION
def dump(invocation: Invocation, app: str, file: str | None, engine: str | None) -> None:
    """Write a consistent state of a database to FILE or stdout, while the app keeps running."""
    invocation.require_local("database dump")
    if file is None and is_terminal(sys.stdout):
        raise click.UsageError("specify a FILE: a dump can't be written to a terminal")
    program = _program(invocation, app, engine, dumps=True)
    if file is None:
        _run(program, None)
        return
    if _is_stream(file):
        with open(file, "wb") as stream:
            _run(program, stream.fileno())
        return
    new = f"{file}.new"
    with open(userfiles.open_file(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), "wb") as output:
        try:
            _run(program, output.fileno())
        except BaseException:
            os.unlink(new)
            raise
    os.replace(new, file)
    invocation.output.say(f"Wrote {file}.")


def _is_stream(file: str) -> bool:
    """Whether a path names a pipe, a device or one of this process's descriptors.

    Links elsewhere aren't followed, because a site may have created them.
    """
    if file in {"/dev/stdin", "/dev/stdout"} or file.startswith(("/dev/fd/", "/proc/self/fd/")):
        return True
    with suppress(OSError):
        status = os.lstat(file)
        is_special = stat.S_ISFIFO(status.st_mode) or stat.S_ISCHR(status.st_mode)
        return is_special and userfiles.owner_of(file) in {0, os.geteuid()}
    return False


def _program(
    invocation: Invocation, app: str, engine: str | None, *, dumps: bool
) -> Mapping[str, Any]:
    found: list[Mapping[str, Any]] = []

    async def work(session: CommandContext) -> None:
        kind = await _engine(session, app, engine)
        query = "?dumps=true" if dumps else ""
        found.append(await session.client.ask("GET", _path(app, kind, "program") + query))

    invocation.run(work)
    return found[0]


async def _engine(session: CommandContext, app: str, engine: str | None) -> str:
    """Return the engine of an app's only database, or ``engine`` if the app has one there.

    :raises OodError: no database matches, or several do.
    """
    answer = await session.client.ask("GET", "/databases")
    engines = [str(one["engine"]) for one in answer["databases"] if one["app"] == app]
    found = [one for one in engines if engine in {None, one}]
    if len(found) > 1:
        names = ", ".join(found)
        raise ConflictError(f"{app} has several databases", f"specify one of them: {names}")
    if not found:
        which = f" in {engine}" if engine else ""
        hint = f"to add one: ood database add {quote(app)} {quote(engine or 'postgres')}"
        raise NotFoundError(f"{app} has no database{which}", hint)
    return found[0]


def _run(program: Mapping[str, Any], output: int | None, *, interactive: bool = False) -> None:
    """Run a database client, passing its secret in an anonymous file.

    :param interactive: whether the client is interactive, so that the user sees its errors.
    :raises ProgramError: the client failed.
    """
    secret = os.memfd_create("secret")
    os.fchmod(secret, 0o600)
    os.write(secret, program["secret"].encode())
    env = {"PATH": SYSTEM_PATH, **os.environ, **program["env"]}
    arguments = program["arguments"]
    done = subprocess.run(  # noqa: S603 - no shell
        ("/bin/sh", "-c", WITH_SECRET, "sh", str(secret), *arguments),
        env=env,
        stdout=output,
        stderr=None if interactive else subprocess.PIPE,
        pass_fds=[secret],
        check=False,
    )
    os.close(secret)
    if done.returncode:
        stderr = " ".join((done.stderr or b"").decode("utf-8", "replace").split())
        why = stderr or f"it exited with status {done.returncode}"
        raise ProgramError(f"{os.path.basename(arguments[0])}: {why}")


@subcommand(
    "load",
    "ood database load wiki.example wiki.dump",
    "zcat old.sql.gz | ood database load wiki.example - --yes",
)
@click.argument("app", type=APP)
@click.argument("file")
@ENGINE_OPTION
@click.option("--yes", is_flag=True, help="Don't ask for confirmation.")
def load(invocation: Invocation, app: str, file: str, engine: str | None, *, yes: bool) -> None:
    """Replace the contents of a database with a dump; - is stdin.

    The dump can be one that ood wrote, or SQL from another machine. If it fails, nothing changes.
    """
    invocation.require_local("database load")
    if not yes:
        command_line = f"ood database load {quote(app)} {quote(file)}"
        require_confirmation(
            invocation.output, f"Replace everything in the database of {app}?", command_line
        )
    with _on_disk(file) as path:

        async def work(session: CommandContext) -> None:
            kind = await _engine(session, app, engine)
            with session.waiting(f"loading {file}"):
                await session.client.ask("POST", _path(app, kind, "load"), {"path": path})
            session.output.say(f"Loaded {file} into the database of {app}.")

        invocation.run(work)


@contextmanager
def _on_disk(file: str) -> Iterator[str]:
    """Provide a path that the service can open, since it can't read this process's pipes."""
    if file != STDIN and not _is_stream(file):
        yield os.path.abspath(file)
        return
    with (
        nullcontext(sys.stdin.buffer) if file == STDIN else open(file, "rb") as source,
        tempfile.NamedTemporaryFile(dir="/var/tmp") as copy,
    ):
        shutil.copyfileobj(source, copy)
        copy.flush()
        yield copy.name


@subcommand("remove", "ood database remove wiki.example")
@click.argument("app", type=APP)
@ENGINE
@click.option("--yes", is_flag=True, help="Don't ask for confirmation.")
def remove(invocation: Invocation, app: str, engine: str | None, *, yes: bool) -> None:
    """Remove an app's database with all its data."""
    if not yes:
        command_line = f"ood database remove {quote(app)}"
        require_confirmation(
            invocation.output, f"Remove the database of {app} with all its data?", command_line
        )

    async def work(session: CommandContext) -> None:
        kind = await _engine(session, app, engine)
        await session.client.ask("DELETE", _path(app, kind))
        session.output.say(f"{app} has no database in {kind} any more.")

    invocation.run(work)

"""``ood init``: adds an app."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from shlex import quote
from typing import Any

import click

from ood.cli.connection import responses, routes
from ood.cli.console.output import Output
from ood.cli.console.prompts import ROOT, confirm_root, is_interactive
from ood.cli.deploying.source_options import commit_option, source_options, variables_from_options
from ood.cli.names import NEW_APP
from ood.cli.root import command
from ood.cli.runtime_facts import runtime_facts
from ood.cli.session import CommandContext, Invocation
from ood.cli.settings.config import warn_of_unverified_upstreams
from ood.detect.core.plan import Server
from ood.detect.directory import DiskFiles
from ood.detect.inplace import DetectedStart, detect_start
from ood.errors import NotFoundError
from ood.model.apps.types import NODE, PROGRAMS
from ood.model.project_config import OWN_FILE

HTTP_OPTIONS = ("domains", "port", "default")
"""Options that only apply to web apps."""
PROGRAM_OPTIONS = (
    *("script", "interpreter", "node", "instances", "user", "env", "worker", "schedule"),
    "database",
)
"""Options that only apply to programs."""
PLAIN_OPTIONS = (
    "script",
    "interpreter",
    "node",
    "args",
    "instances",
    "user",
    "port",
    "schedule",
    "timezone",
)
"""Options that map directly to settings of the same name."""
SOURCE_OPTIONS = ("ref", "directory", "prebuilt", "commit")
"""Options that require a source."""
DECIDING_SETTINGS = ("script", "cwd", "ref", "directory")
"""Settings that decide what is fetched or detected, so ``--set`` counts as their option."""


@command(
    "init",
    "ood init example.com https://github.com/me/site.git",
    "ood init example.com ~/site",
    "ood init wiki.example https://github.com/me/wiki.git --database postgres",
    "ood init blog.example.com app:ghost",
    "ood init example.com --cwd /srv/site --user www-data --instances max",
    "ood init docs --static /var/www/docs",
    "ood init mailer --script worker.js --worker",
    "ood init report --script job.js --schedule '0 4 * * *'",
    "ood init api --script dist/main.js --env LOG=all --domain api.example.com",
    "ood init api --upstream http://10.0.0.5 --upstream 'unix:/run/api.sock backup'",
    "ood init api --upstream 'https://10.0.0.5 caFile=/etc/ssl/our-ca.pem'",
)
@click.argument("app", type=NEW_APP)
@click.argument("source", required=False)
@source_options
@commit_option
@click.option("--static", metavar="DIR", help="Serve a directory as a static site.")
@click.option(
    "--cwd",
    metavar="DIR",
    help="Run the app in place in this directory (default: the current one).",
)
@click.option("--args", metavar="ARGS", help="Arguments, split as in a shell.")
@click.option("--interpreter", metavar="X", help="node, npm, none, or another program.")
@click.option("--instances", metavar="N|max", help="Number of workers.")
@click.option("--worker", is_flag=True, help="A standalone background worker. See also: ood worker")
@click.option("--schedule", metavar="CRON", help="A standalone cron job. See also: ood cron")
@click.option(
    "--timezone", metavar="ZONE", help="Time zone of the schedule (default: the server's)."
)
@click.option("--domain", "domains", metavar="NAME", multiple=True, help="An additional host name.")
@click.option(
    "--user",
    metavar="U",
    help="User to run the app as (default: a new user, or the owner of --cwd unless that is root).",
)
@click.option("--port", metavar="N", help="The app's own port on 127.0.0.1.")
@click.option("--default", "default", is_flag=True, help="Receive requests for unknown hosts.")
@click.option("--yes", is_flag=True, help="Accept the plan, and confirm --user root.")
@click.option(
    "--upstream",
    "upstreams",
    metavar="ADDRESS",
    multiple=True,
    help="Proxy requests to this upstream server.",
)
def init_command(invocation: Invocation, /, app: str, **options: Any) -> None:
    """Create an app, detecting how to build and run it.

    SOURCE is a directory, an archive, a git URL or npm:NAME. It is copied, installed and built; ood
    update fetches new versions from it later. Without SOURCE, the app runs in place, in the current
    directory or --cwd.

    SOURCE can also be app:NAME from ood catalog, or app:FILE with a recipe of your own. Such an app
    stays private until you publish it. An archive from ood export --app brings its data along.
    """
    add_app(invocation, app, options)


def add_app(invocation: Invocation, app: str, options: Mapping[str, Any]) -> None:
    """Create the kind of app that the options of ``ood init`` describe."""
    options = _with_deciding_settings(options)
    values = _given(options)
    _check_one_kind(options)
    if options["source"]:
        from ood.cli.data.app_archive import init_from_archive, is_app_archive
        from ood.cli.deploying.first_deployment import init_from_source

        init = init_from_archive if is_app_archive(options["source"]) else init_from_source
        init(invocation, app, options, values)
        return
    if options["upstreams"]:
        _add_proxy_app(invocation, app, values)
        return
    invocation.require_local("init")
    _warn_of_project_config(invocation.output, app, _directory(options["static"] or options["cwd"]))
    if options["static"]:
        _add_static_site(invocation, app, {**values, "cwd": str(_directory(options["static"]))})
        return
    directory = _directory(options["cwd"])
    values["cwd"] = str(directory)
    if not directory.is_dir():
        raise NotFoundError(
            f"{directory} is not a directory", "specify the app's directory with --cwd DIR"
        )
    found = None if "script" in values else _find(directory, values)
    if found is not None:
        env = {**found.server.env, **values.get("env", {})}
        values = {**found.values(), **values, **({"env": env} if env else {})}
    decided = "type" in values or any(options[one] for one in HTTP_OPTIONS)
    portless = not decided and bool(runtime_facts(app, values).worker)
    if portless:
        values["type"] = "worker"
    wants_root = values.get("user") in ROOT and os.geteuid() == 0
    if wants_root and is_interactive(invocation.output) and not options["yes"]:
        confirm_root(invocation.output)

    async def work(session: CommandContext) -> None:
        new = await _init(
            session, app, values, f"{found.command()}  ({found.why})" if found else ""
        )
        if new or options["database"]:
            from ood.cli.data.database import provide_databases

            await provide_databases(session, app, values, options["database"])

    invocation.run(work)
    if not invocation.output.json:
        if directory == Path.home():
            invocation.output.say(
                f"The app runs in {directory}, so backups include that whole directory. To change "
                "it:"
            )
            invocation.output.advise(f"  ood config -a {quote(app)} -s cwd DIR")
        if portless:
            invocation.output.say(
                "No listening port was detected, so this is a background worker. If it serves HTTP:"
            )
            invocation.output.advise(f"  ood config -a {quote(app)} -s type node")
        _show_next_steps(invocation, app, found, scheduled="schedule" in values)


def _with_deciding_settings(options: Mapping[str, Any]) -> dict[str, Any]:
    settings = dict(options["settings"])
    deciding = {key: settings.pop(key) for key in DECIDING_SETTINGS if key in settings}
    unset = {key: value for key, value in deciding.items() if options[key] is None}
    return {**options, **unset, "settings": tuple(settings.items())}


def _warn_of_project_config(output: Output, app: str, directory: Path) -> None:
    """Warn that most of a project's settings file is ignored."""
    if os.path.lexists(directory / OWN_FILE):
        output.remark(
            f"Warning: while the app runs in its own directory, only the access rules in "
            f"{OWN_FILE} apply. To use all of it",
            f"ood deploy {quote(app)}",
        )


def _check_one_kind(options: Mapping[str, Any]) -> None:
    """Check that the options specify only one kind of app."""
    kinds = [name for name in ("source", "static", "upstreams") if options[name]]
    programs = [name for name in PROGRAM_OPTIONS if options[name] and kinds != ["source"]]
    of_source = [name for name in SOURCE_OPTIONS if options[name]]
    if of_source and not options["source"]:
        raise click.UsageError(f"--{of_source[0]} needs a SOURCE")
    _check_listening(options)
    if kinds and (len(kinds) > 1 or programs):
        words = {"upstreams": "--upstream", "source": "SOURCE"}
        names = [words.get(name, f"--{name}") for name in (*kinds, *programs)]
        raise click.UsageError(f"{' and '.join(names)} can't be combined")


def _check_listening(options: Mapping[str, Any]) -> None:
    """Reject server-only options for a worker or job."""
    for portless in ("worker", "schedule"):
        others = [name for name in HTTP_OPTIONS if options[name]]
        if portless == "worker" and options["schedule"]:
            others.append("schedule")
        if options[portless] and others:
            other = "domain" if others[0] == "domains" else others[0]
            raise click.UsageError(f"--{portless} and --{other} can't be combined")
    if options["timezone"] and not options["schedule"]:
        raise click.UsageError("--timezone needs --schedule CRON")


def _add_proxy_app(invocation: Invocation, app: str, values: Mapping[str, Any]) -> None:
    _add_without_workers(invocation, app, {**values, "type": "proxy"})


def _add_static_site(invocation: Invocation, app: str, values: Mapping[str, Any]) -> None:
    """Add a static site."""
    _add_without_workers(invocation, app, {**values, "type": "static"})


def _add_without_workers(invocation: Invocation, app: str, values: Mapping[str, Any]) -> None:
    async def work(session: CommandContext) -> None:
        await _init(session, app, values, "")

    invocation.run(work)
    if not invocation.output.json:
        _show_next_steps(invocation, app, None)


def _directory(cwd: str | None) -> Path:
    try:
        return Path(cwd or ".").expanduser().absolute()
    except FileNotFoundError:
        raise NotFoundError(
            "the current directory no longer exists", "specify the app's directory with --cwd DIR"
        ) from None


def _given(options: Mapping[str, Any]) -> dict[str, Any]:
    values: dict[str, Any] = {
        key: options[key] for key in PLAIN_OPTIONS if options[key] is not None
    }
    if options["worker"] or options["schedule"]:
        values["type"] = "worker" if options["worker"] else "job"
    if options["upstreams"]:
        values["upstreams"] = list(options["upstreams"])
    if options["domains"]:
        values["domains"] = list(options["domains"])
    if env := variables_from_options(options):
        values["env"] = env
    if options["default"]:
        values["default"] = True
    return {**dict(options["settings"]), **values}


def _find(directory: Path, values: Mapping[str, Any]) -> DetectedStart | None:
    """Detect what to run, unless the interpreter isn't Node."""
    if values.get("interpreter") == "npm":
        return DetectedStart(Server("start", "npm"), "npm's usual script")
    if values.get("interpreter", "node") != "node":
        raise click.UsageError("--interpreter needs --script FILE")
    return detect_start(DiskFiles(directory))


def _show_next_steps(
    invocation: Invocation,
    app: str,
    found: DetectedStart | None,
    *,
    scheduled: bool = False,
) -> None:
    say, advise = invocation.output.say, invocation.output.advise
    if found is not None and found.uninstalled:
        say("The app's dependencies are not installed. To install them in a release:")
        advise(f"  ood deploy {quote(app)}")
    if scheduled:
        advise("The schedule is active. To run it now", f"ood start {quote(app)}")
        return
    advise("Next", f"ood start {quote(app)}")


async def _init(session: CommandContext, name: str, values: Mapping[str, Any], found: str) -> bool:
    """Add an app; return whether it is new.

    :param found: what was detected, and where; may be empty.
    """
    configuration = await session.client.ask(routes.init_app(), {"name": name, **values})
    changed = configuration.get("changed", True)
    if session.output.json:
        session.output.value({"name": name, **configuration})
        return changed
    runs = configuration["type"] in PROGRAMS
    rows = [
        ("directory", configuration["cwd"]),
        ("runs", found or (_command_line(configuration) if runs else "")),
        ("node", _node(configuration.get("nodeChoice"))),
        ("upstreams", ", ".join(one["address"] for one in configuration["upstreams"])),
        ("user", configuration["user"] or ""),
        ("port", str(configuration["port"] or "")),
        ("schedule", configuration.get("schedule") or ""),
        ("domains", ", ".join(configuration["domains"])),
    ]
    session.output.say(
        f"Added {name}." if changed else f"{name} already exists with these settings."
    )
    for label, text in rows:
        if text:
            session.output.say(f"  {label:<10} {text}")
    for warning in configuration.get("warnings", ()):
        session.output.remark(warning)
    if changed and runs and values.get("user", "new") == "new":
        _explain_ownership(session.output, configuration)
    if changed and configuration["type"] == NODE:
        from ood.cli.deploying.first_deployment import offer_scale_to_zero

        await offer_scale_to_zero(session, name, await session.client.ask(routes.get_app(name)))
    warn_of_unverified_upstreams(session, configuration)
    return changed


def _explain_ownership(output: Output, configuration: responses.App) -> None:
    """Say how an app that has got a new user can write in its directory."""
    user, directory = configuration["user"], configuration["cwd"]
    if user and os.stat(directory).st_uid == 0:
        output.advise(
            f"{directory} belongs to root. If the app writes there, give it each such path",
            f"chown -R {quote(user)}: {quote(f'{directory}/PATH')}",
        )


def _node(choice: Mapping[str, object] | None) -> str:
    """Describe the selected Node and why it was chosen; empty if irrelevant."""
    if choice is None:
        return ""
    which = "the system's" if choice["version"] == "system" else choice["version"]
    return f"{which} ({choice.get('lacking') or choice.get('because')})"


def _command_line(configuration: responses.App) -> str:
    interpreter = configuration["interpreter"]
    words = [configuration["script"] or "", *configuration["args"]]
    return " ".join(words if interpreter == "none" else [interpreter, *words])

"""``ood start``, ``stop``, ``restart``, ``signal``, ``scale`` and ``delete``."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from shlex import quote

import click

from ood.cli.apps.privacy import show_private_status
from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.console.prompts import UnconfirmedError, confirm, is_interactive
from ood.cli.console.text import pluralize
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext, Invocation
from ood.cli.settings.config import degrade_if_unready, set_config, show_app_trouble
from ood.cli.status.describe import (
    advice_line,
    name_with_components,
    one_line_status,
)
from ood.cli.status.problems import ask_findings, remedies_in
from ood.cli.status.steps import show_steps, steps_of
from ood.errors import ConflictError, NotFoundError, OodError, Remedy
from ood.model.remarks import (
    EXPOSED,
    NO_PASSWORD,
    OPEN_PORTS,
    SEVERAL_PORTS,
    restart_remedy,
)

ALL = "all"
"""Means every app, unless one has this name."""
CONFIRMED_ALIASES = frozenset(("destroy", "remove", "rm"))
"""Aliases of ``ood delete`` that need ``--yes`` in scripts. ``delete`` itself doesn't."""

AppAction = Callable[[CommandContext, str], Awaitable["responses.AppStatus"]]


class SomeAppsFailedError(OodError):
    """The command failed for some apps."""

    code = "some_failed"


@command("start", "ood start example.com", "ood start shop blog", "ood start all")
@click.argument("apps", metavar="APP...", type=APP, nargs=-1, required=True)
async def start_command(session: CommandContext, apps: Sequence[str]) -> None:
    """Start apps and wait until all their workers respond."""
    started = await _each(session, apps, _start)
    if not session.output.json:
        from ood.cli.status.reachability import warn_if_unreachable

        await warn_if_unreachable(session, started)


@command("stop", "ood stop example.com", "ood stop all")
@click.argument("apps", metavar="APP...", type=APP, nargs=-1, required=True)
async def stop_command(session: CommandContext, apps: Sequence[str]) -> None:
    """Stop apps after the requests in progress have finished."""
    await _each(session, apps, _stop)


@command("restart", "ood restart example.com", "ood restart all")
@click.argument("apps", metavar="APP...", type=APP, nargs=-1, required=True)
@click.option(
    "--no-verify", is_flag=True, help="Switch to the new workers even if their home page fails."
)
async def restart_command(session: CommandContext, apps: Sequence[str], *, no_verify: bool) -> None:
    """Restart apps without downtime.

    Each new worker must respond before an old one stops. A single-instance app is stopped first,
    and requests wait until it is back.
    """
    await _each(session, apps, partial(_restart, verify=not no_verify))


async def _each(
    session: CommandContext, apps: Sequence[str], action: AppAction
) -> list[responses.AppStatus]:
    """Apply ``action`` to each app in turn; return their statuses.

    :raises OodError: the action failed for at least one app.
    """
    names = await _select_apps(session, apps, action)
    if len(names) == 1 and apps != (ALL,):
        status = await action(session, names[0])
        await _show(session, status, with_link=action is _start)
        return [status]
    done, failed = [], []
    for name in names:
        try:
            status = await action(session, name)
        except OodError as error:
            failed.append(name)
            session.output.error(error)
        else:
            done.append(status)
            if not session.output.json:
                await _show(session, status, with_link=action is _start)
    if session.output.json:
        session.output.value({"apps": done, "failed": failed})
    if failed:
        raise SomeAppsFailedError(f"{pluralize(len(failed), 'app')} failed: {', '.join(failed)}")
    return done


async def _select_apps(
    session: CommandContext, apps: Sequence[str], action: AppAction
) -> list[str]:
    """Return the apps to act on; ``all`` selects those that the action would affect."""
    if tuple(apps) != (ALL,):
        return list(dict.fromkeys(apps))
    known = (await session.client.ask(routes.list_apps()))["apps"]
    if any(one["name"] == ALL for one in known):
        return [ALL]
    chosen = [app for app in known if app["running"] is not (action is _start)]
    components = {component for app in chosen for component in app["parts"]}
    # Starting a job by its own name would run it.
    return [app["name"] for app in chosen if app["type"] != "job" or app["name"] not in components]


async def _start(session: CommandContext, app: str) -> responses.AppStatus:
    with session.waiting(f"starting {app}"):
        status = await session.client.ask(routes.start_app(app))
    if status["state"] == "stopped" and not status["running"]:
        findings = (await ask_findings(session)).about([status["name"]])
        remedies = [remedy for problem in findings.problems for remedy in remedies_in(problem)]
        error = ConflictError(f"{app} is still stopped", remedies)
        raise error.with_details(*findings.lines([status]))
    degrade_if_unready(session, status)
    if status["certificate"] and status["certificate"]["state"] == "terms":
        from ood.cli.certs.commands import ask_for_terms

        await ask_for_terms(session)
    return status


async def _stop(session: CommandContext, app: str) -> responses.AppStatus:
    with session.waiting(f"stopping {app}"):
        return await session.client.ask(routes.stop_app(app))


async def _restart(session: CommandContext, app: str, *, verify: bool) -> responses.AppStatus:
    request = routes.restart_app(app).with_query({} if verify else {"verify": "false"})
    with session.restarting(app, f"restarting {app}"):
        status = await session.client.ask(request)
    degrade_if_unready(session, status)
    return status


async def _show(
    session: CommandContext, status: responses.AppStatus, *, with_link: bool = False
) -> None:
    if session.output.json:
        session.output.value(status)
    else:
        if with_link and status["private"]:
            await show_private_status(session, status)
        else:
            session.output.sentence(one_line_status(status))
        show_app_trouble(session, status)
        name = status["name"]
        if status["running"] and status["pendingRestart"]:
            session.output.sentence(f"{name}: {restart_remedy(name)}")
        for advice in filter(_is_about_access, status.get("advice", ())):
            session.output.sentence(f"{name}: {advice_line(name, advice)}")
        if status["running"]:
            show_steps(session.output, name, steps_of(status))


def _is_about_access(advice: responses.Advice) -> bool:
    codes = EXPOSED, NO_PASSWORD, SEVERAL_PORTS
    return advice["key"] == OPEN_PORTS or advice["code"] in codes


@command("signal", "ood signal example.com USR2", "ood signal example.com HUP")
@click.argument("app", type=APP)
@click.argument("signal")
async def signal_command(session: CommandContext, app: str, signal: str) -> None:
    """Send a signal to an app, for example to make it reopen its log files.

    The signal goes to every worker, but not to npm or a shell that started the worker. To stop an
    app, use ood stop.
    """
    status = await session.client.ask(routes.signal_app(app), {"signal": signal})
    session.output.result(status, f"{app} got the signal.")


@command(
    "scale",
    "ood scale example.com 12",
    "ood scale example.com +2",
    "ood scale example.com -1",
    "ood scale example.com max",
    "ood scale example.com 0-4",
    # "-1" is a number here, not an option.
    context_settings={"ignore_unknown_options": True},
)
@click.argument("app", type=APP)
@click.argument("instances")
async def scale_command(session: CommandContext, app: str, instances: str) -> None:
    """Set the number of workers: N, +N, -N, or max for one per CPU.

    A range such as 1-4 turns on autoscaling. With 0-4, the app scales to zero: it sleeps while it
    has no visitors.
    """
    with session.waiting(f"scaling {app} to {instances}"):
        body = {"instances": instances}
        status = await session.client.ask(routes.scale_app(app), body)
    await _show(session, status)
    if not session.output.json:
        for advice in status.get("advice", ()):
            if not _is_about_access(advice):
                await offer_setting(session, app, advice)


async def offer_setting(session: CommandContext, app: str, advice: responses.Advice) -> None:
    """Show a recommended setting for an app, and apply it if the user agrees.

    Without a terminal, only print the command that would apply it.
    """
    if not advice["key"] or not is_interactive(session.output):
        session.output.sentence(f"{app}: {advice_line(app, advice)}")
        return
    session.output.sentence(f"{app}: {advice['text']}.")
    setting = {advice["key"]: advice["value"]}
    if confirm(f"Set {advice['key']} to {advice['value']}?", default=True):
        await set_config(session, app, setting)


@command(
    "delete",
    "ood delete testapp",
    "ood delete testapp --purge",
    "ood delete testapp --purge --erase-backups",
)
@click.argument("app", type=APP)
@click.option("--purge", is_flag=True, help="Also remove its releases, data, logs and user.")
@click.option(
    "--erase-backups", is_flag=True, help="Also erase its backups, even if it was deleted earlier."
)
@click.option("--yes", is_flag=True, help="Don't ask for confirmation.")
@click.option("--if-exists", is_flag=True, help="Don't fail if there is no such app.")
def delete_command(
    invocation: Invocation,
    app: str,
    *,
    purge: bool,
    erase_backups: bool,
    yes: bool,
    if_exists: bool,
) -> None:
    """Stop and remove an app. Without --purge, its releases, data and logs are kept.

    With --erase-backups, the exit status is 3 if any of its data remains.
    """
    alias = click.get_current_context().info_name
    must_confirm = alias in CONFIRMED_ALIASES and not is_interactive(invocation.output)
    if must_confirm and not yes:
        raise UnconfirmedError(
            f"{app} was not deleted", Remedy("confirm it with", f"ood {alias} {quote(app)} --yes")
        )

    async def act(session: CommandContext) -> None:
        rest = " with its releases, data and logs" if purge else ""
        rest += ", and erase all of its backups for good" if erase_backups else ""
        ask = partial(_confirm_delete, if_exists=if_exists, erases=erase_backups)
        if not (yes or await ask(session, app, rest)):
            session.output.remark("Nothing was changed.")
        elif erase_backups:
            from ood.cli.apps.erasure import erase

            await erase(session, app, purge=purge, if_exists=if_exists)
        else:
            await _delete(session, app, purge=purge, if_exists=if_exists)

    invocation.run(act)


async def _confirm_delete(
    session: CommandContext, app: str, rest: str, *, if_exists: bool, erases: bool
) -> bool:
    """Ask for confirmation on a terminal; scripts aren't asked.

    :param rest: completes the question.
    :raises ApiError: there is no such app.
    """
    if not is_interactive(session.output):
        return True
    try:
        label = name_with_components(await session.client.ask(routes.get_app(app)))
    except ApiError as error:
        if not (if_exists or erases) or error.code != NotFoundError.code:
            raise
        if not erases:
            return True
        label = f"what is left of {app}"
    return confirm(f"Delete {label}{rest}?")


async def _delete(session: CommandContext, app: str, *, purge: bool, if_exists: bool) -> None:
    query, changed = {"purge": "true"} if purge else {}, True
    try:
        with session.waiting(f"stopping {app}"):
            await session.client.ask(routes.delete_app(app).with_query(query))
    except ApiError as error:
        if not if_exists or error.code != NotFoundError.code:
            raise
        changed = False
    rest = " with its releases, data and logs" if purge else "; its files were kept"
    done = f"{app} was deleted{rest}." if changed else f"There is no app {app}."
    session.output.result({"deleted": app, "changed": changed}, done)

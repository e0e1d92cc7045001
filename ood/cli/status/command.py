"""``ood status``: all apps, some of them, or one in detail."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from shlex import quote

import click

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.console.output import Output
from ood.cli.console.text import format_age, format_time
from ood.cli.names import APP
from ood.cli.omissions import gap_lines
from ood.cli.root import command
from ood.cli.session import CommandContext, DegradedError
from ood.cli.status.describe import (
    app_details,
    job_sentence,
    observed_status,
    state_lines,
    worker_lines,
)
from ood.cli.status.local_backups import restore_advice
from ood.cli.status.problems import Findings, any_unsilenced, ask_findings
from ood.cli.status.server_loss import loss_lines
from ood.cli.status.storage import ask_storage, storage_details
from ood.cli.status.tables import (
    COLUMNS,
    NUMBERS,
    UPSTREAM_COLUMNS,
    app_rows,
    show_cluster_table,
    unreachable_hosts,
    upstream_rows,
    worker_rows,
)
from ood.common.clock import wall_time

FACT_CHARACTERS = 14
"""Start of the second column in an app's details."""


FAILING_STATES = frozenset({"failed", "late"})


def show_status_table(output: Output, apps: Sequence[responses.AppStatus]) -> None:
    rows = [row for app in apps for row in app_rows(app, repeat=not output.terminal)]
    output.table(COLUMNS, rows, NUMBERS)
    for app in apps:
        if app["type"] == "job" and app["running"]:
            output.sentence(f"{app['name']}: {job_sentence(app)}")
    for text in state_lines(apps):
        output.sentence(text)


def show_app_details(
    output: Output, app: responses.AppStatus, storage: responses.AppStorage | None = None
) -> None:
    """Print an app's details, disk usage and workers."""
    output.sentence(observed_status(app))
    usage = storage_details(storage, wall_time(), app["standby"]) if storage else ()
    for label, text in (*app_details(app), *usage):
        output.sentence(f"  {label:<11} {text}", hang=FACT_CHARACTERS)
    if app["private"]:
        output.advise(f"  {'private':<11} to get its link", f"ood private {quote(app['name'])}")
    if app["workers"]:
        output.say()
        output.table(*worker_rows(app), NUMBERS)
    if app["upstreams"]:
        output.say()
        output.table(UPSTREAM_COLUMNS, upstream_rows(app), NUMBERS)
    for text in worker_lines(app, spares=True):
        output.sentence(text)


def select_apps(
    apps: Sequence[responses.AppStatus], names: Sequence[str]
) -> list[responses.AppStatus]:
    """Return the named apps in the given order, or all apps if ``names`` is empty.

    :raises NotFoundError: a name matches no app.
    """
    by_name = {app["name"]: app for app in apps}
    for name in names:
        if name not in by_name:
            from ood.model.values.names import unknown_app

            raise unknown_app(name, by_name)
    return [by_name[name] for name in names or by_name]


def _statuses() -> dict[str, dict[str, str]]:
    return {
        "Exit status": {
            "0": "every started app is online with all its workers or upstream servers",
            "1": "the status could not be determined",
            "3": "there is a problem that isn't silenced, or an app is not online yet (being "
            "stopped, asleep or in maintenance doesn't count)",
        }
    }


@command(
    "status",
    "ood status",
    "ood status example.com",
    "ood status shop blog",
    "ood status --watch",
    "ood status --json",
    "ood status >/dev/null || echo something is wrong",
    notes=_statuses,
)
@click.argument("apps", metavar="[APP]...", type=APP, nargs=-1)
@click.option("-w", "--watch", is_flag=True, help="Keep updating; quit with q.")
async def status_command(session: CommandContext, apps: tuple[str, ...], watch: bool) -> None:
    """Show the status of apps. With a single APP, show its details."""
    names = tuple(dict.fromkeys(apps))
    if not watch:
        await _show_status(session, names)
        return
    from ood.cli.status.watch import watch as show

    if len(names) > 1:
        select_apps((await session.client.ask(routes.list_apps()))["apps"], names)
    await show(session, names)


async def _show_status(session: CommandContext, names: Sequence[str]) -> None:
    findings = await ask_findings(session)  # first, because the apps' statuses repeat the result
    if len(names) == 1:
        await _show_one(session, names[0], findings)
    else:
        await _show_several(session, names, findings.about(names))


async def _show_one(session: CommandContext, name: str, findings: Findings) -> None:
    app, output = await session.client.ask(routes.get_app(name)), session.output
    storage = await ask_storage(session, name)
    findings = findings.about([app["name"]])
    problems = findings.problems
    if output.json:
        output.value({**app, **({"storage": storage} if storage else {}), "problems": problems})
    else:
        show_app_details(output, app, storage)
        findings.show(output, [app])
    if _is_degraded([app], unreachable_hosts(app), findings):
        raise DegradedError


async def _show_several(session: CommandContext, names: Sequence[str], findings: Findings) -> None:
    """Show the named apps; without names, all apps and the backups."""
    answer, output = await session.client.ask(routes.list_apps()), session.output
    apps = answer["apps"] = select_apps(answer["apps"], names)
    problems = findings.problems
    backups = None if names else await _backups(session)
    if output.json:
        listed = {"problems": problems, "advice": findings.advice}
        output.value({**answer, **listed, **({"backups": backups} if backups else {})})
    else:
        _show_apps(output, answer, problems)
        if not apps and session.invocation.host is None:
            for line in restore_advice(session.invocation.home_path):
                output.advise(line)
        if backups is not None:
            _show_backups(output, backups, apps, problems)
        findings.show(output, apps)
    unreachable = [member["name"] for member in answer.get("machines", ()) if not member["answers"]]
    if _is_degraded(apps, unreachable, findings) or (
        backups and backups_failing(backups, problems)
    ):
        raise DegradedError


def _show_apps(
    output: Output, answer: responses.AppList, problems: Sequence[responses.Problem]
) -> None:
    if not answer["apps"]:
        output.advise(
            "There are no apps yet. To add one",
            "ood init shop.example https://git.example/shop.git",
        )
    elif "machines" in answer:
        show_cluster_table(output, answer, problems)
    else:
        show_status_table(output, answer["apps"])


def _is_degraded(
    apps: Sequence[responses.AppStatus], unreachable: Sequence[str], findings: Findings
) -> bool:
    """Return whether there is an unsilenced problem, or trouble that isn't listed as one yet."""
    subjects = {problem["subject"] for problem in findings.problems}
    if any_unsilenced(findings.problems) or not subjects.issuperset(unreachable):
        return True
    return any(map(findings.fails_unlisted, apps))


async def _backups(session: CommandContext) -> responses.BackupStatus | None:
    """Return the backup status; None if the service is older than this command."""
    try:
        return await session.client.ask(routes.get_backups())
    except ApiError:
        return None


def _show_backups(
    output: Output,
    backups: responses.BackupStatus,
    apps: Sequence[responses.AppStatus],
    problems: Sequence[responses.Problem],
) -> None:
    """Show the backups' state; programs that parse the table only get it if they were set up."""
    if (output.terminal or backups["wanted"]) and not has_backup_problem(problems):
        output.sentence(backup_sentence(backups, wall_time()))
    if output.terminal or backups["wanted"]:
        for line in loss_lines(backups, wall_time(), apps):
            output.sentence(line)
    if backups["running"] and (output.terminal or backups["wanted"]):
        output.sentence(f"Backup task in progress: {backups['running']}")
    for line in gap_lines(backups["gaps"]):
        (output.sentence if output.terminal else output.remark)(line)


def has_backup_problem(problems: Sequence[responses.Problem]) -> bool:
    return any(problem["kind"] == "backup" for problem in problems)


def backups_failing(
    status: responses.BackupStatus, problems: Sequence[responses.Problem] = ()
) -> bool:
    """Whether enabled backups are failing or overdue, and ``problems`` doesn't report that."""
    failing = bool(status["wanted"]) and status["state"] in FAILING_STATES
    return failing and not has_backup_problem(problems)


def backup_sentence(status: responses.BackupStatus, now: datetime) -> str:
    """Summarize the state and age of the backups in one sentence, for ``ood status``."""
    good, state = status["good"], status["state"]
    last = f"the last good one is {format_age(good, now)} old" if good else "there is none yet"
    if state == "off":
        return "Backups: off"
    if state == "none":
        return "There are no backups. To turn on nightly backups: sudo ood backup"
    if state == "failed":
        hint = f" ({status['hint']})" if status["hint"] else ""
        tried = f"last tried {format_age(status['tried'], now)} ago; " if status["tried"] else ""
        return f"Backups have failed ({tried}{last}): {status['error']}{hint}"
    if state == "late":
        return f"Backups are overdue ({last}). To create one: sudo ood backup"
    where = "; stored only on this server. For off-site backups: sudo ood backup --to REPOSITORY"
    text = f"Backups: {last}"
    if state == "waiting" and status["next"]:
        text = f"Backups: the first one starts at {format_time(status['next'])}"
    elif status["checked"]:
        text += f", and passed a test restore {format_age(status['checked'], now)} ago"
    return text + (where if status["sameMachine"] else "")

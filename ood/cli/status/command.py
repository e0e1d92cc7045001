"""``ood status``: all apps, some of them, or one in detail."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

import click

from ood.api.types import app_path
from ood.cli.connection.access import ApiError
from ood.cli.console.output import Output
from ood.cli.console.text import age, moment
from ood.cli.names import APP
from ood.cli.omissions import gap_lines
from ood.cli.root import command
from ood.cli.session import CommandContext, DegradedError
from ood.cli.status.describe import (
    UNKNOWN,
    Status,
    closed_ports,
    facts,
    is_healthy,
    job_sentence,
    one_line_status,
    remarks,
    shared_remarks,
    task_lines,
    unlisted,
)
from ood.cli.status.local_backups import restore_advice
from ood.cli.status.problems import Problem, any_unsilenced, ask_problems, concerning, show_problems
from ood.cli.status.storage import ask_storage, storage_facts
from ood.cli.status.tables import (
    COLUMNS,
    NUMBERS,
    UPSTREAM_COLUMNS,
    app_rows,
    machines_table,
    show_findings,
    upstream_rows,
    worker_rows,
)
from ood.common.clock import wall_time

FACT_CHARACTERS = 14
"""Start of the second column in an app's details."""


FAILING_STATES = frozenset({"failed", "late"})


def status_table(output: Output, apps: Sequence[Status], problems: Sequence[Problem] = ()) -> None:
    """Show all apps, then the remarks that ``problems`` lack."""
    rows = [row for app in apps for row in app_rows(app, repeat=not output.terminal)]
    output.table(COLUMNS, rows, NUMBERS)
    for app in apps:
        if app["type"] == "job" and app["running"]:
            output.sentence(f"{app['name']}: {job_sentence(app)}")
    for text in (*task_lines(apps), *shared_remarks(apps, problems)):
        output.sentence(text)
    show_findings(output, apps, problems)


def app_report(output: Output, app: Status, problems: Sequence[Problem] = ()) -> None:
    """Show one app in detail."""
    output.sentence(one_line_status(app))
    storage = storage_facts(app["storage"], wall_time()) if "storage" in app else ()
    for label, text in (*facts(app), *storage):
        output.sentence(f"  {label:<11} {text}", hang=FACT_CHARACTERS)
    if app["workers"]:
        output.say()
        output.table(*worker_rows(app), NUMBERS)
    if app["upstreams"]:
        output.say()
        output.table(UPSTREAM_COLUMNS, upstream_rows(app), NUMBERS)
    for text in (*remarks(app, problems), *closed_ports(app)):
        output.sentence(text)
    show_findings(output, [app], problems)


def chosen(apps: Sequence[Status], names: Sequence[str]) -> list[Status]:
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
        chosen((await session.client.ask("GET", "/apps"))["apps"], names)
    await show(session, names)


async def _show_status(session: CommandContext, names: Sequence[str]) -> None:
    single, output = len(names) == 1, session.output
    every = await ask_problems(session)  # first, because the apps' statuses repeat the result
    answer = await session.client.ask("GET", app_path(names[0]) if single else "/apps")
    if not single:
        answer["apps"] = chosen(answer["apps"], names)
    elif storage := await ask_storage(session, names[0]):
        answer["storage"] = storage
    apps = [answer] if single else answer["apps"]
    answer["problems"] = problems = (
        concerning(every, [app["name"] for app in apps]) if names else every
    )
    backups = None if names else await _backups(session)
    if backups is not None:
        answer["backups"] = backups
    if output.json:
        output.value(answer)
    else:
        _show_apps(output, answer, problems)
        if not apps and session.invocation.host is None:
            for line in restore_advice(session.invocation.home_path):
                output.advise(line)
        if backups is not None:
            _show_backups(output, backups, problems)
        show_problems(output, problems)
    if any_unsilenced(problems) or _has_unlisted_trouble(answer, apps, problems):
        raise DegradedError


def _show_apps(output: Output, answer: Status, problems: Sequence[Problem]) -> None:
    if "apps" not in answer:
        app_report(output, answer, problems)
    elif not answer["apps"]:
        output.advise(
            "There are no apps yet. To add one: ood init shop.example https://git.example/shop.git"
        )
    elif "machines" in answer:
        machines_table(output, answer, problems)
    else:
        status_table(output, answer["apps"], problems)


def _has_unlisted_trouble(
    answer: Status, apps: Sequence[Status], problems: Sequence[Problem]
) -> bool:
    """Whether there is trouble that the service doesn't list as a problem, or not yet."""
    subjects = {problem["subject"] for problem in problems}
    unreachable = any(
        machine.get("state") == UNKNOWN or not machine.get("answers", True)
        for machine in answer.get("machines", ())
        if machine["name"] not in subjects
    )
    failed = "backups" in answer and backups_failing(answer["backups"], problems)
    apps = unlisted(apps, problems)
    urgent = any(finding["urgent"] for app in apps for finding in app.get("findings", ()))
    return unreachable or failed or urgent or not all(is_healthy(app, problems) for app in apps)


async def _backups(session: CommandContext) -> Mapping[str, Any] | None:
    """Return the backup status; None if the service is older than this command."""
    try:
        status: Mapping[str, Any] = await session.client.ask("GET", "/backups")
    except ApiError:
        return None
    return status


def _show_backups(output: Output, backups: Mapping[str, Any], problems: Sequence[Problem]) -> None:
    """Show the backups' state; programs that parse the table only get it if they were set up."""
    if (output.terminal or backups["wanted"]) and not has_backup_problem(problems):
        output.sentence(backup_sentence(backups, wall_time()))
    if backups["running"] and (output.terminal or backups["wanted"]):
        output.sentence(f"Backup task in progress: {backups['running']}")
    for line in gap_lines(backups.get("gaps", ())):
        (output.sentence if output.terminal else output.remark)(line)


def has_backup_problem(problems: Sequence[Problem]) -> bool:
    return any(problem["kind"] == "backup" for problem in problems)


def backups_failing(status: Mapping[str, Any], problems: Sequence[Problem] = ()) -> bool:
    """Whether backups that the user enabled are failing or overdue, and no problem says so."""
    failing = bool(status["wanted"]) and status["state"] in FAILING_STATES
    return failing and not has_backup_problem(problems)


def backup_sentence(status: Mapping[str, Any], now: datetime) -> str:
    """Return one sentence about the backups."""
    good, state = status["good"], status["state"]
    last = f"the last good one is {age(good, now)} old" if good else "there is none yet"
    if state == "off":
        return "Backups: off"
    if state == "none":
        return "There are no backups. To turn on nightly backups: sudo ood backup"
    if state == "failed":
        hint = f" ({status['hint']})" if status["hint"] else ""
        tried = f"last tried {age(status['tried'], now)} ago; " if status["tried"] else ""
        return f"Backups have failed ({tried}{last}): {status['error']}{hint}"
    if state == "late":
        return f"Backups are overdue ({last}). To create one: sudo ood backup"
    where = "; stored only on this server. For off-site backups: sudo ood backup --to REPOSITORY"
    text = f"Backups: {last}"
    if state == "waiting" and status["next"]:
        text = f"Backups: the first one starts at {moment(status['next'])}"
    elif status["checked"]:
        text += f", and passed a test restore {age(status['checked'], now)} ago"
    return text + (where if status["sameMachine"] else "")

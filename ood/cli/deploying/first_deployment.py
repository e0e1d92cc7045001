"""``ood init APP SOURCE``: creates an app from a source."""

from __future__ import annotations

from collections.abc import Mapping
from shlex import quote
from typing import Any

import click

from ood.cli.connection import responses, routes
from ood.cli.console.prompts import ROOT, confirm_root, is_interactive
from ood.cli.console.text import pluralize
from ood.cli.deploying.deploy import run_deployment, with_resolved_source
from ood.cli.deploying.plan_review import ReviewResult, review_plan
from ood.cli.deploying.recipe_file import with_local_recipe
from ood.cli.session import CommandContext, Invocation
from ood.cli.status.describe import job_sentence
from ood.cli.status.steps import show_steps, steps_of
from ood.model.data.engines import SQL, TITLES
from ood.model.logins import ASK, DATABASE


def init_from_source(
    invocation: Invocation, app: str, options: Mapping[str, Any], config: Mapping[str, Any]
) -> None:
    """Create an app from a git URL, directory, archive or npm package, and build it.

    :param options: the parsed options of ``ood init``.
    :param config: the app settings given by those options.
    """
    if config.get("cwd"):
        raise click.UsageError(
            "SOURCE and --cwd can't be combined: a release has its own directory"
        )
    if config.get("user") in ROOT and not options["yes"]:
        confirm_root(invocation.output)
    names = ("directory", "script", DATABASE)
    answers = {name: options[name] for name in names if options[name]}
    if DATABASE not in answers and is_interactive(invocation.output):
        answers[DATABASE] = ASK
    order = {
        "source": options["source"],
        "ref": options["ref"],
        **{key: options[key] for key in ("prebuilt", "commit") if options[key]},
        "answers": answers,
        "config": {key: value for key, value in config.items() if key != "script"},
    }

    async def work(session: CommandContext) -> None:
        await _init(
            session, app, order, reviews=is_interactive(session.output) and not options["yes"]
        )

    invocation.run(work)


async def offer_scale_to_zero(
    session: CommandContext, app: str, status: responses.AppStatus
) -> None:
    """If memory is short, offer to let a new app sleep while it has no visitors."""
    for advice in status["advice"]:
        if advice["key"] == "instances":
            from ood.cli.apps.lifecycle import offer_setting

            await offer_setting(session, app, advice)


async def _init(
    session: CommandContext, app: str, order: Mapping[str, Any], *, reviews: bool
) -> None:
    output = session.output
    body = with_resolved_source(session, with_local_recipe(order))
    body, seen = await review_plan(session, app, body) if reviews else ReviewResult(body)
    steps = await run_deployment(session, routes.init_app_from(app), body, seen=seen)
    status = steps.finished()["app"]
    if output.json:
        output.value({**status, **steps.json_fields()})
        if not status["running"] and status["job"] is None:
            await show_readiness(session, status)
    elif status["job"] is not None:
        output.say(
            f"{app} is {'deployed' if steps_of(status) else 'ready'}: {job_sentence(status)}"
        )
        show_steps(output, app, steps_of(status))
    elif status["running"]:
        output.say(f"{app} is running: {' '.join(status['urls'][:1])}")
        show_steps(output, app, steps_of(status))
    else:
        await offer_scale_to_zero(session, app, status)
        await show_readiness(session, status)


async def show_readiness(session: CommandContext, status: responses.AppStatus) -> None:
    """Print whether a deployed app is ready to start, or still needs a database or tables.

    A missing database leaves the exit status at 0: scripts go on with ``&& ood database add``.
    """
    app, components = status["name"], status["parts"]
    start = f"ood start {quote(app)}"
    states = [
        await _describe_missing(session, name, start, is_component=name != app)
        for name in (*components, app)
    ]
    if not session.output.json:
        show_steps(session.output, app, steps := steps_of(status))
        verdict = f"deployed, with {pluralize(len(steps), 'step')} left" if steps else "ready"
        for state in [*filter(None, states)] or [f"{verdict}. Next: {start}"]:
            session.output.advise(f"{app} is {state}")


async def _describe_missing(
    session: CommandContext, app: str, start: str, *, is_component: bool
) -> str:
    """Describe what the build of an app has found missing; empty if nothing."""
    releases = (await session.client.ask(routes.list_releases(app)))["releases"]
    current = next((record for record in releases if record["current"]), None)
    if current is None:
        return ""
    subject = f"its component {app}" if is_component else "it"
    # SQL comes last, because adding it builds the app, which may need the others.
    missing = sorted(current.get("missingDatabases", ()), key=lambda engine: engine in SQL)
    if missing:
        known = (await session.client.ask(routes.list_databases()))["databases"]
        added = {database["engine"] for database in known if database["app"] == app}
        missing = [engine for engine in missing if engine not in added]
    if missing and not is_component:
        from ood.model.apps.tasks import component_to_task_command

        settings = await session.client.ask(routes.get_app_config(app))
        if command := component_to_task_command(app, settings):
            return f"deployed, but lacks the database of {settings['partOf']}. Next: {command}"
    if missing:
        titles = " and ".join(TITLES[engine] for engine in missing)
        adding = " && ".join(f"ood database add {quote(app)} {quote(engine)}" for engine in missing)
        return f"deployed, but {subject} has no {titles} database. Next: {adding} && {start}"
    setup = current.get("tables")
    if setup and setup.get("doubt"):
        session.invocation.is_incomplete = True
    if setup and setup["failure"]:
        session.invocation.is_incomplete = True
        tables = f"the tables of {subject}" if is_component else "its tables"
        return f"not ready: {tables} are not set up. If they are created at startup: {start}"
    return ""

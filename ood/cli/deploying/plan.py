"""``ood plan``: shows what a deployment would do."""

from __future__ import annotations

import json
import os
import secrets
from collections.abc import Mapping
from shlex import quote
from typing import Any, TypeVar, cast

import click
import msgspec
from click.shell_completion import CompletionItem

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.connection.requests import ProgressRequest
from ood.cli.console.output import Output
from ood.cli.console.variable_table import show_variables
from ood.cli.deploying.deploy import run_deployment, with_resolved_source
from ood.cli.deploying.plan_text import (
    INDENT,
    before_init,
    dry_run_plans,
    show_entries,
    show_findings,
)
from ood.cli.deploying.recipe_file import with_local_recipe
from ood.cli.deploying.source_options import source_options, variables_from_options, with_setting
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext, Invocation
from ood.model.deployment.release import PLANNING
from ood.model.logins import DATABASE
from ood.model.plan import COMMANDS, SKIP, SKIPPABLE, Plan

T = TypeVar("T")

UNNAMED = "APP"
"""Stands for the name of the app in the plan of a source."""


def _complete(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[CompletionItem]:
    return APP.shell_complete(ctx, param, incomplete) or [CompletionItem(incomplete, type="file")]


@command(
    "plan",
    "ood plan example.com",
    "ood plan example.com --current",
    "ood plan example.com -s buildCommand 'npm run build:prod'",
    "ood plan https://github.com/me/site.git --database postgres",
)
@click.argument("app", metavar="APP|SOURCE", shell_complete=_complete)
@click.argument("source", required=False)
@click.option("--current", is_flag=True, help="Show the plan of the current release instead.")
@source_options
def plan_command(invocation: Invocation, /, app: str, *, current: bool, **options: Any) -> None:
    """Show what an app's next deployment will do, and why.

    With only a SOURCE, or a new name and a SOURCE, show what ood init would do. This is a dry
    run: it changes nothing, saves no setting, and runs none of the project's code.
    """
    if current and any(options.values()):
        raise click.UsageError("--current can't be combined with a source or settings")
    order = _order(options)

    async def work(session: CommandContext) -> None:
        name = APP(app)
        if current:
            await _show_current(session, name)
            return
        apps = {one["name"] for one in (await session.client.ask(routes.list_apps()))["apps"]}
        if name not in apps and options["source"]:
            result = await _dry_run(session, routes.plan_new_app(name), with_local_recipe(order))
            _show(session.output, name, dry_run_plans(result), is_new=True)
        elif name not in apps and (":" in app or "/" in app or os.path.exists(app)):
            await _show_unnamed(session, {**order, "source": app})
        else:
            await _show_next(session, name, order)

    invocation.run(work)


def _order(options: Mapping[str, Any]) -> dict[str, Any]:
    order = {key: options[key] for key in ("source", "prebuilt") if options[key]}
    if options[DATABASE]:
        order["answers"] = {DATABASE: options[DATABASE]}
    for key, value in (
        *options["settings"],
        *((key, options[key]) for key in ("ref", "directory", "script", "node") if options[key]),
        *((f"env.{name}", value) for name, value in variables_from_options(options).items()),
    ):
        order = with_setting(order, key, value)
    return order


async def _dry_run(
    session: CommandContext, request: ProgressRequest[responses.Plans], order: Mapping[str, Any]
) -> responses.Plans:
    steps = await run_deployment(
        session, request, with_resolved_source(session, order), installs=False
    )
    return steps.finished()


async def _show_unnamed(session: CommandContext, order: Mapping[str, Any]) -> None:
    name = f"plan-{secrets.token_hex(4)}"  # no other dry run or deleted app has it
    try:
        result = await _dry_run(session, routes.plan_new_app(name), with_local_recipe(order))
    except ApiError as error:
        raise ApiError(_unnamed(error.error, name)) from None
    _show(session.output, UNNAMED, dry_run_plans(_unnamed(result, name)), is_new=True)


def _unnamed(answer: T, name: str) -> T:
    return cast(T, json.loads(json.dumps(answer).replace(name, UNNAMED)))  # noqa: TID251 - ood's own


async def _show_next(session: CommandContext, app: str, order: Mapping[str, Any]) -> None:
    output = session.output
    has_release = (await session.client.ask(routes.get_app(app)))["release"]
    try:
        result = await _dry_run(session, routes.plan_deployment(app), order)
    except ApiError as error:
        if order or not has_release or error.step.endswith(PLANNING):
            raise
        output.remark(f"The source of {app} can't be fetched now: {error.message}")
        output.remark("This is the plan of its current release.")
        await _show_current(session, app)
        return
    if not has_release:
        output.remark(
            f"{app} runs in its own directory. This plan is for", f"ood deploy {quote(app)}"
        )
    _show(output, app, dry_run_plans(result))


async def _show_current(session: CommandContext, app: str) -> None:
    status = await session.client.ask(routes.get_app(app))
    if not status["release"] and not session.output.json:
        session.output.sentence(
            f"{app} has no release, so only its settings apply", f"ood config -a {quote(app)}"
        )
        return
    plans = {
        name: msgspec.convert(await session.client.ask(routes.get_plan(name)), Plan)
        for name in (app, *status["parts"])
    }
    _show(session.output, app, plans, is_current=True)


def _show(
    output: Output,
    app: str,
    plans: Mapping[str, Plan],
    *,
    is_new: bool = False,
    is_current: bool = False,
) -> None:
    if output.json:
        by_app = msgspec.to_builtins(plans)
        output.value({"app": app, "current": is_current, **by_app.pop(app), "parts": by_app})
        return
    for name, plan in plans.items():
        is_init = is_new and name == app
        setter = f"ood init {quote(name)} SOURCE" if is_init else f"ood config -a {quote(name)}"
        if name != app:
            output.say()
            output.say(f"Component {name}:")
        show_entries(output, plan.entries)
        if plan.variables:
            output.say()
            show_variables(output, plan.variables, "Variables", whole=True)
        if plan.findings:
            output.say()
            output.say("Not applied:")
            show_findings(output, before_init(plan.findings, setter) if is_init else plan.findings)
        if plan.entries:
            _show_overrides(output, plan, setter)


def _show_overrides(output: Output, plan: Plan, setter: str) -> None:
    output.say()
    settings = (entry.setting for entry in plan.entries if entry.setting != SKIP)
    keys = dict.fromkeys((*settings, *COMMANDS))
    output.advise(f"To change an entry: {setter} -s KEY VALUE")
    output.sentence(f"{INDENT}KEY: {', '.join(keys)}")
    if optional := [entry.key for entry in plan.entries if entry.kind in SKIPPABLE]:
        output.advise(f"To skip entries: {setter} -s {SKIP} ENTRY,ENTRY")
        output.sentence(f"{INDENT}ENTRY: {', '.join(optional)}")

"""``ood apply``: makes the server match a file."""

from __future__ import annotations

import os
from itertools import groupby

import click
import msgspec

from ood.cli.connection import routes
from ood.cli.connection.access import ApiError
from ood.cli.console.input import STDIN, read_text
from ood.cli.console.output import Output
from ood.cli.root import command
from ood.cli.server_file.goals import FileGoal, Goal, UndoGoal
from ood.cli.server_file.lifecycle import pending_action
from ood.cli.server_file.yaml_file import YamlFile
from ood.cli.session import CommandContext, Invocation
from ood.cli.settings.env_file import parse_env_file
from ood.errors import NotFoundError, OodError, Remedy
from ood.model.data.tables import abbreviate_names
from ood.model.monitoring.actions import APPLY_HEADER
from ood.model.remarks import NOT_READY, NOT_SERVING, about_app, trouble_with
from ood.model.server_file import ServerDifference, ServerPlan, undo_command


@command(
    "apply",
    "ood apply server.yaml",
    "ood apply --check server.yaml",
    "ood apply --secrets secrets.env server.yaml",
    "ood apply --undo",
)
@click.argument("file", required=False)
@click.option("--check", is_flag=True, help="Change nothing; exit with 3 if there is a difference.")
@click.option("--secrets", metavar="FILE", help="Take the values for fromEnv from this file first.")
@click.option("--strict", is_flag=True, help="Fail if a reference is unset or empty.")
@click.option(
    "--undo",
    metavar="[ID]",
    is_flag=False,
    flag_value="last",
    help="Undo an apply; by default, the last one.",
)
def apply_command(
    invocation: Invocation,
    file: str | None,
    *,
    check: bool,
    secrets: str | None,
    strict: bool,
    undo: str | None,
) -> None:
    """Show how the server differs from a file, and make it match.

    FILE is YAML as ood export prints it; - is standard input. Apps are created, rebuilt, restarted
    or stopped as needed. What the file has never had is left alone, and no app, database or
    persistent file is ever deleted. After a failure, repeat the command. See: ood help server-file
    """
    goal: Goal
    if undo and file is secrets is None:
        goal = UndoGoal(undo)
    elif file is None or undo is not None:
        raise click.UsageError("give either FILE, or --undo with an optional ID")
    elif file == secrets == STDIN:
        raise click.UsageError("FILE and --secrets can't both be standard input")
    else:
        goal = FileGoal(YamlFile(file, {**os.environ, **_read_secrets(secrets)}), is_strict=strict)
    invocation.run(lambda session: _apply(session, goal, check=check))


def _read_secrets(path: str | None) -> dict[str, str]:
    return parse_env_file(text, path) if path is not None and (text := read_text(path)) else {}


async def _apply(session: CommandContext, goal: Goal, *, check: bool) -> None:
    output, plan = session.output, await _compare(session, goal, check=True)
    _show(output, plan)
    remaining, errors, undo = plan, dict[str, OodError](), ""
    if is_changed := bool(plan.differences) and not check:
        if plan.overruled:
            plan = await _compare(session, goal)
        remaining, errors = await _carry_out(session, goal, plan)
        undo = await _undo_command(session, plan)
    elif plan.id and not check:
        await goal.record(session, ())
    if output.json:
        output.value(
            {
                "changed": is_changed,
                "differences": msgspec.to_builtins(plan.differences),
                "unset": plan.unset,
                "notes": plan.notes,
                "atNextStart": remaining.at_next_start,
                "errors": {app: error.json_fields() for app, error in errors.items()},
                "undo": undo,
            }
        )
    if errors or (is_changed and remaining.differences):
        raise _failure(output, goal, errors, remaining, undo)
    if remaining.at_next_start:
        keys = ", ".join(remaining.at_next_start)
        output.remark(
            f"To put {keys} into effect, restart ood and its apps", "sudo systemctl restart ood"
        )
    elif not (output.json or remaining.differences):
        output.say(goal.success if is_changed else "Nothing to change.")
    if undo and not output.json:
        output.flush()
        output.remark("To undo this", undo)


async def _carry_out(
    session: CommandContext, goal: Goal, plan: ServerPlan
) -> tuple[ServerPlan, dict[str, OodError]]:
    """Run a plan; return what is left to do, and the errors by app."""
    from ood.cli.server_file.steps import StepRunner

    session.client.headers[APPLY_HEADER] = plan.id
    runner = StepRunner(session)
    await runner.run(plan)
    if plan.id:
        await goal.record(session, runner.errors)
    if not runner.errors:
        plan = await _compare(session, goal)
        if plan.steps:  # a new release or a reset may have brought other values
            await runner.run(plan)
            plan = await _compare(session, goal)
    return plan, runner.errors


async def _undo_command(session: CommandContext, plan: ServerPlan) -> str:
    """Return the command that undoes an apply; empty if it has left nothing to undo."""
    if not plan.id:
        return ""
    try:
        await session.client.ask(routes.plan_apply_undo(plan.id))
    except ApiError as error:
        if error.code == NotFoundError.code:
            return ""
    return undo_command(plan.id)


async def _compare(session: CommandContext, goal: Goal, *, check: bool = False) -> ServerPlan:
    """Return what is left to do. The last comparison decides the exit status.

    :param check: whether the plan is only shown, so that its losses need no consent.
    """
    plan = await goal.plan(session, check=check)
    is_unready = False
    for status in (await session.client.ask(routes.list_apps()))["apps"]:
        name = status["name"]
        if name in plan.running and (action := pending_action(status, running=plan.running[name])):
            plan.differences.append(ServerDifference(name, "state", status["state"], action))
        elif plan.running.get(name):
            is_unready |= bool(trouble_with(status, NOT_READY))
            plan.notes.extend(
                about_app(status, text) for text in trouble_with(status, *NOT_SERVING)
            )
    session.invocation.is_incomplete = is_unready or bool(plan.differences or plan.at_next_start)
    plan.differences.sort(key=lambda difference: difference.app)
    return plan


def _show(output: Output, plan: ServerPlan) -> None:
    if output.json:
        return
    for app, differences in groupby(plan.differences, lambda difference: difference.app):
        output.say(app or "Server")
        for difference in differences:
            old, new = difference.old, difference.new
            sign, text = (
                ("~", f"{old} -> {new}") if old and new else ("-" if old else "+", old + new)
            )
            output.say(f"  {sign} {difference.key}: {text}")
    output.flush()
    for note in plan.notes:
        output.remark(note)
    if plan.unset:
        names = abbreviate_names([*dict.fromkeys(plan.unset)])
        cause = " (sudo drops variables)" if "SUDO_USER" in os.environ else ""
        output.remark(f"note: unset or empty{cause}, so the server keeps its values: {names}")


def _failure(
    output: Output, goal: Goal, errors: dict[str, OodError], remaining: ServerPlan, undo: str
) -> OodError:
    """Print each app's error, and return the error that sums them up."""
    for app, error in () if output.json else errors.items():
        for line in getattr(error, "log", ()):
            output.remark(f"  | {line}")
        prefix = f"{app or 'Server'}: "
        output.error(error, "" if error.message.startswith(prefix) else prefix)
    failed = [f"failed: {app or 'the server settings'}" for app in errors]
    left = [
        f"still differs: {each.key} of {each.app or 'the server'}" for each in remaining.differences
    ]
    remedies = [Remedy("fix the cause and repeat the command")]
    summary = OodError(goal.failure, remedies + [Remedy("or undo it", undo)] * bool(undo))
    return summary.with_details(*failed or left)

"""Lets the user of ``ood init`` correct the plan before anything runs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from ood.cli.connection import routes
from ood.cli.connection.access import ApiError
from ood.cli.console.output import Output
from ood.cli.console.prompts import ask_line, ask_secret, confirm, interruptible_prompt, is_attended
from ood.cli.console.text import align_rows, escape_controls
from ood.cli.console.variable_table import ask_for_values, show_variables
from ood.cli.deploying.deploy import run_deployment
from ood.cli.deploying.plan_text import (
    INDENT,
    dry_run_plans,
    entry_cells,
    show_findings,
)
from ood.cli.deploying.source_options import with_setting
from ood.cli.session import CommandContext
from ood.model import logins
from ood.model.plan import (
    ADVICE_PRINTED,
    COMMANDS,
    DATABASE,
    NONE,
    RELEASE,
    SECRET,
    SKIP,
    SKIPPABLE,
    Plan,
    PlanEntry,
)
from ood.model.schema import APP_KEYS, parse_value
from ood.model.variable_table import VariableRow

UNATTENDED_SECONDS = 30
"""Wait for the first answer: a script may have a terminal, too, and must not hang."""
FILL_IN = "v"
"""The answer that asks for each unset variable."""

Order = dict[str, Any]


class ReviewResult(NamedTuple):
    """The outcome of the user's review of a new app's plan.

    :ivar order: the request body, with the user's answers and corrections.
    :ivar entries: the plan entries that the user has seen.
    """

    order: Order
    entries: Sequence[PlanEntry] = ()


async def review_plan(session: CommandContext, app: str, order: Order) -> ReviewResult:
    """Show a new app's deployment plan, and let the user correct it before anything runs.

    The plan is accepted automatically if nobody answers the first prompt.

    :param order: the body of the request that will create the app.
    """
    output, request = session.output, routes.plan_new_app(app)
    try:
        run = await run_deployment(session, request, order)
    except ApiError as error:
        if error.code != "conflict":  # the app exists, which init may accept
            raise
        return ReviewResult(order)
    plans, asks = dry_run_plans(run.finished()), is_attended()
    _show(output, app, plans)
    prompt = "Press Enter to accept, or type a number or a setting to change"
    answer = ""
    if asks:
        if _chosen_variables(plans, FILL_IN):
            output.remark(
                f"Most variables are optional. Type {FILL_IN} to fill them in, or a name for one."
            )
        answer = ask_line(f"{prompt} (continuing in {UNATTENDED_SECONDS} s)", UNATTENDED_SECONDS)
    while answer:
        if rows := _chosen_variables(plans, answer):
            corrected = run.order
            for name, value in ask_for_values(output, rows).items():
                corrected = with_setting(corrected, f"env.{name}", value)
        else:
            corrected = _corrected(output, run.order, _changeable(app, plans), answer)
        if corrected != run.order:
            try:
                run = await run_deployment(session, request, corrected)
            except ApiError as error:
                output.remark(f"Not changed: {error.message}")
            else:
                plans = dry_run_plans(run.finished())
                _show(output, app, plans)
        answer = ask_line(prompt)
    return ReviewResult(run.order, [entry for plan in plans.values() for entry in plan.entries])


def _chosen_variables(plans: Mapping[str, Plan], answer: str) -> list[VariableRow]:
    rows = (row for plan in plans.values() for row in plan.variables)
    chosen = (row for row in rows if row.name == answer or (answer == FILL_IN and not row.set_by))
    return [*{row.name: row for row in chosen}.values()]


def _changeable(app: str, plans: Mapping[str, Plan]) -> list[PlanEntry]:
    """Return the app's entries, and those of its API that the app's settings reach."""
    return [
        entry
        for name, plan in plans.items()
        for entry in plan.entries
        if name == app or entry.kind in {*SKIPPABLE, RELEASE}
    ]


def _show(output: Output, app: str, plans: Mapping[str, Plan]) -> None:
    numbers = {id(entry): number for number, entry in enumerate(_changeable(app, plans), 1)}
    for name, plan in plans.items():
        output.say("Plan:" if name == app else f"Plan ({name}):")
        rows = [(f"{numbers.get(id(entry), ''):>2}", *entry_cells(entry)) for entry in plan.entries]
        for line in align_rows(rows):
            output.say(INDENT + line)
        show_variables(output, plan.variables, "Variables")
        if plan.findings:
            output.say("Not applied:")
            show_findings(output, plan.findings[:ADVICE_PRINTED])
    output.flush()


def _corrected(output: Output, order: Order, entries: Sequence[PlanEntry], answer: str) -> Order:
    """Ask for a new value of the entry or setting that the user has chosen."""
    numbered = {str(number): entry for number, entry in enumerate(entries, 1)}
    if answer in numbered:
        return _with_changed_entry(order, numbered[answer])
    if answer == "user":  # root needs a confirmation
        output.remark("To choose the user, press Ctrl-C and repeat the command with --user.")
    elif answer.partition(".")[0] in APP_KEYS:
        return _with_asked_setting(order, answer)
    else:
        output.remark(
            f"Type a number from 1 to {len(entries)}, or a setting such as releaseCommand or "
            "env.NAME. Ctrl-C cancels."
        )
    return order


def _with_changed_entry(order: Order, entry: PlanEntry) -> Order:
    if entry.kind in SKIPPABLE and confirm(f"Skip {entry.key}?"):
        return _without(order, entry)
    if entry.setting == SKIP:
        return order
    return _with_asked_setting(order, entry.setting, is_secret=entry.kind == SECRET)


def _with_asked_setting(order: Order, key: str, *, is_secret: bool = False) -> Order:
    skipping = f"{NONE} skips the step, " if key in COMMANDS else ""
    prompt = f"{key} ({skipping}Enter keeps it)"
    with interruptible_prompt():
        value = ask_secret(f"{escape_controls(prompt)}: ") if is_secret else ask_line(prompt)
    return with_setting(order, key, value) if value else order


def _without(order: Order, entry: PlanEntry) -> Order:
    engines = order["answers"].get(logins.DATABASE, "").split(",")
    if entry.kind == DATABASE and entry.name in engines:
        rest = ",".join(engine for engine in engines if engine != entry.name) or logins.NONE
        order = {**order, "answers": {**order["answers"], logins.DATABASE: rest}}
    skipped = parse_value(APP_KEYS, SKIP, order["config"].get(SKIP, []))
    return with_setting(order, SKIP, [*dict.fromkeys((*skipped, entry.key))])

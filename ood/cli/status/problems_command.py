"""``ood problems``: lists and silences problems."""

from __future__ import annotations

import re
from functools import partial

import click

from ood.cli.connection import routes
from ood.cli.console.input import duration_callback
from ood.cli.console.text import format_time
from ood.cli.root import command, group
from ood.cli.session import CommandContext, DegradedError
from ood.cli.status.problems import Findings, any_unsilenced, cause_of
from ood.errors import NotFoundError, Remedy
from ood.model.monitoring.problems import SILENCE_SECONDS_MAX

ENDED_SHOWN = 5
"""Past problems to show; --json has them all."""

problems = group(
    "problems",
    "List current and recently resolved problems, or silence a problem.",
    "ood problems",
    "ood problems silence 3fa9c1d2 --for 2h",
    default="list",
)
subcommand = partial(command, parent=problems)


@subcommand("list", "ood problems list", "ood problems list --json")
async def list_problems(session: CommandContext) -> None:
    """List problems and advice. The exit status is 3 if a problem isn't silenced."""
    answer, output = await session.client.ask(routes.list_problems()), session.output
    if output.json:
        output.value(answer)
    else:
        findings = Findings(answer["problems"], answer["advice"]).about()
        Findings(findings.problems).show(output)
        if not findings.problems:
            output.say("There are no problems.")
        if findings.advice:
            output.say()
            if not all(note["isStep"] for note in findings.advice):
                output.say("Good to know:")
            Findings(advice=findings.advice).show(output)
        if answer["ended"]:
            output.say()
        for problem in answer["ended"][:ENDED_SHOWN]:
            assert problem["ended"], "it is listed as ended"
            label = "Expired" if problem["expired"] else "Resolved"
            output.sentence(f"{label} at {format_time(problem['ended'])}: {cause_of(problem)}")
    if any_unsilenced(answer["problems"]):
        raise DegradedError


def _checked_id(problem: str) -> str:
    if not re.fullmatch("[0-9a-f]+", problem):
        raise NotFoundError(f"{problem} is not the ID of a problem", Remedy("see", "ood problems"))
    return problem


@subcommand("silence", "ood problems silence 3fa9c1d2", "ood problems silence 3fa9c1d2 --for 2h")
@click.argument("problem", metavar="ID")
@click.option(
    "--for",
    "seconds",
    metavar="TIME",
    default="1d",
    callback=duration_callback(SILENCE_SECONDS_MAX),
    help="How long, such as 2h (default: 1d).",
)
async def silence(session: CommandContext, problem: str, seconds: int) -> None:
    """Silence a problem temporarily.

    A silenced problem sends no notifications and doesn't affect exit statuses.
    """
    answer = await session.client.ask(
        routes.silence_problem(_checked_id(problem)), {"seconds": seconds}
    )
    assert answer["silencedUntil"], "it was just silenced"
    text = f"Silenced until {format_time(answer['silencedUntil'])}: {cause_of(answer)}"
    session.output.result(answer, text)


@subcommand("unsilence", "ood problems unsilence 3fa9c1d2")
@click.argument("problem", metavar="ID")
async def unsilence(session: CommandContext, problem: str) -> None:
    """Resume notifications about a problem."""
    answer = await session.client.ask(routes.unsilence_problem(_checked_id(problem)))
    session.output.result(answer, f"No longer silenced: {cause_of(answer)}")

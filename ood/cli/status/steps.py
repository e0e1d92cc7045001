"""Prints the steps that are left before an app works."""

from __future__ import annotations

from collections.abc import Sequence

from ood.cli.connection import responses
from ood.cli.console.output import Output
from ood.cli.console.text import pluralize


def steps_of(status: responses.AppStatus) -> list[responses.Finding]:
    return [remark for remark in status["remarks"] if remark["isStep"]]


def show_steps(
    output: Output, app: str, steps: Sequence[responses.Finding | responses.Problem]
) -> None:
    """Print an app's steps, if it has any, each with its commands."""
    if not steps or output.json:
        return
    output.say_coloured(f"{app} has {pluralize(len(steps), 'step')} left:", "yellow")
    for number, step in enumerate(steps, 1):
        places = (f" ({line})" for line in step["evidence"] if line not in step["cause"])
        output.sentence(f"  {number}. {step['cause']}{''.join(places)}", hang=5)
        for remedy in step["remedies"]:
            if remedy["text"]:
                output.sentence(f"     {remedy['text']}", remedy["command"])
            else:
                output.advise(f"     {remedy['command']}")

"""The list of problems, as commands show it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.console.output import Output
from ood.cli.console.text import format_age, format_time
from ood.cli.session import CommandContext
from ood.common.clock import wall_time


async def ask_problems(session: CommandContext) -> list[responses.Problem]:
    """Fetch the unresolved problems from the service; an older service reports none."""
    try:
        return (await session.client.ask(routes.list_problems()))["problems"]
    except ApiError as error:
        if error.code != "no_route":
            raise
        return []


def problems_of_apps(
    problems: Iterable[responses.Problem], apps: Collection[str]
) -> list[responses.Problem]:
    """Return the problems that affect any of ``apps``."""
    return [problem for problem in problems if not {*problem["apps"]}.isdisjoint(apps)]


def any_unsilenced(problems: Iterable[responses.Problem]) -> bool:
    return any(not problem["silencedUntil"] for problem in problems)


def is_reported(text: str, problems: Iterable[responses.Problem]) -> bool:
    """Whether the warning ``text`` already appears in the cause of one of ``problems``."""
    return any(text in problem["cause"] for problem in problems)


def cause_of(problem: responses.Problem) -> str:
    """Return a problem's cause, prefixed with its machine's name in a cluster."""
    where = f"On {problem['machine']}: " if problem["machine"] else ""
    return where + str(problem["cause"]).removeprefix(f"{problem['machine']}: ")


def show_problems(output: Output, problems: Sequence[responses.Problem]) -> None:
    """Print each problem with its age, its cause and the suggested command."""
    for problem in problems:
        until = problem["silencedUntil"]
        silenced = f", silenced until {format_time(until)}" if until else ""
        head = (
            f"Problem {problem['id']}, for {format_age(problem['since'], wall_time())}{silenced}:"
        )
        output.say_coloured(head, "" if until else "red")
        output.sentence(f"  {cause_of(problem)}", hang=2)
        if problem["command"]:
            output.advise(f"  {problem['command']}")

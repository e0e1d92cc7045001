"""The list of findings, as every command shows it, and the exit status that follows from it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import filterfalse

from ood.cli.connection import responses, routes
from ood.cli.console.output import Output
from ood.cli.console.text import format_age, format_time
from ood.cli.session import CommandContext
from ood.cli.status.steps import show_steps
from ood.common.clock import wall_time
from ood.errors import Remedy, with_remedies
from ood.model.apps.types import PROGRAMS
from ood.model.remarks import OPEN_PORTS

NAMES_SHOWN = 3
"""Maximum number of apps to name for shared advice."""


@dataclass(frozen=True)
class Findings:
    """The service's problems and advice."""

    problems: Sequence[responses.Problem] = ()
    advice: Sequence[responses.Problem] = ()

    def about(self, apps: Collection[str] = ()) -> Findings:
        """Select what affects ``apps``; without any, all but ports that may be closed by design."""
        if not apps:
            advice = [note for note in self.advice if note["kind"] != OPEN_PORTS]
            return Findings(self.problems, advice)
        problems, advice = (
            [finding for finding in findings if not {*finding["apps"]}.isdisjoint(apps)]
            for findings in (self.problems, self.advice)
        )
        return Findings(problems, advice)

    def affects(self, app: str) -> bool:
        """Whether an app has a problem."""
        return any(app in problem["apps"] for problem in self.problems)

    def mentions(self, text: str) -> bool:
        """Whether a finding has the cause that ``text`` begins with."""
        if text.startswith(tuple(note["cause"] for note in self.advice)):
            return True
        return is_reported(text.partition("; ")[0], (*self.problems, *self.advice))

    def unlisted(self, app: responses.AppStatus) -> list[str]:
        """Return faults that the list lacks, as during a command."""
        urgent = (found["cause"] for found in app["findings"] if found["urgent"])
        texts = () if self.affects(app["name"]) else (*app["trouble"], *urgent)
        return [text for text in texts if not self.mentions(text)]

    def fails_unlisted(self, app: responses.AppStatus) -> bool:
        """Whether an app isn't as it should be, though it has no problem: it may be starting."""
        if self.affects(app["name"]):
            return False
        if not app["running"]:
            return any(found["urgent"] for found in app["findings"])
        return bool(self.unlisted(app)) or not _is_up(app)

    def notes(self) -> Iterator[tuple[str, responses.Problem]]:
        """Yield each cause of advice once, after the names of its apps, and its first entry."""
        groups: dict[str, list[responses.Problem]] = {}
        for note in self.advice:
            groups.setdefault(note["cause"], []).append(note)
        for cause, group in groups.items():
            names = sorted({name for note in group for name in note["apps"]})
            yield _after_names(names, cause) if names else cause_of(group[0]), group[0]

    def note_lines(self, apps: Iterable[responses.AppStatus] = ()) -> Iterator[str]:
        """Yield a line for each cause of advice, and for each unlisted fault of ``apps``."""
        faults: dict[str, list[str]] = {}
        for app in apps:
            https = app["certificate"]["trouble"] if app["certificate"] else ()
            for text in (*self.unlisted(app), *filterfalse(self.mentions, https)):
                faults.setdefault(text, []).append(app["name"])
        yield from (_after_names(names, text) for text, names in faults.items())
        yield from (with_remedies(text, remedies_in(note)) for text, note in self.notes())

    def lines(self, apps: Iterable[responses.AppStatus]) -> list[str]:
        """Return one line for each finding, for live screens."""
        return [*map(cause_of, self.problems), *self.note_lines(apps)]

    def show(self, output: Output, apps: Iterable[responses.AppStatus] = ()) -> None:
        notes = [note for note in self.advice if not note["isStep"]]
        for line in Findings(self.problems, notes).note_lines(apps):
            output.sentence(line)
        by_app: dict[str, dict[str, responses.Problem]] = {}
        for step in (note for note in self.advice if note["isStep"]):
            by_app.setdefault(step["subject"], {})[step["cause"]] = step  # members repeat them
        for app, steps in by_app.items():
            show_steps(output, app, [*steps.values()])
        for problem in self.problems:
            _show_problem(output, problem)


async def ask_findings(session: CommandContext) -> Findings:
    answer = await session.client.ask(routes.list_problems())
    return Findings(answer["problems"], answer["advice"])


def _is_up(app: responses.AppStatus) -> bool:
    if app["type"] == "job":
        return app["state"] != "errored"
    if app["certificate"] and app["certificate"]["state"] == "failed":
        return False
    is_served = app["type"] not in PROGRAMS or bool(app["workers"])
    return app["state"] == "asleep" or (app["state"] == "online" and is_served)


def _after_names(names: Sequence[str], text: str) -> str:
    more = len(names) - NAMES_SHOWN
    return f"{', '.join(names[:NAMES_SHOWN])}{f' and {more} more' if more > 0 else ''}: {text}"


def any_unsilenced(problems: Iterable[responses.Problem]) -> bool:
    return any(not problem["silencedUntil"] for problem in problems)


def is_reported(text: str, problems: Iterable[responses.Problem]) -> bool:
    """Whether the warning ``text`` already appears in the cause of one of ``problems``."""
    return any(text in problem["cause"] for problem in problems)


def cause_of(problem: responses.Problem) -> str:
    """Return a problem's cause, prefixed with its machine's name in a cluster."""
    where = f"On {problem['machine']}: " if problem["machine"] else ""
    return where + str(problem["cause"]).removeprefix(f"{problem['machine']}: ")


def remedies_in(finding: responses.Problem) -> list[Remedy]:
    """Return a finding's remedies; one that an earlier ood has stored has only a command."""
    remedies = [Remedy(each["text"], each["command"]) for each in finding.get("remedies", ())]
    return remedies or ([Remedy("", finding["command"])] if finding["command"] else [])


def _show_problem(output: Output, problem: responses.Problem) -> None:
    until = problem["silencedUntil"]
    silenced = f", silenced until {format_time(until)}" if until else ""
    head = f"Problem {problem['id']}, for {format_age(problem['since'], wall_time())}{silenced}:"
    output.say_coloured(head, "" if until else "red")
    output.sentence(f"  {cause_of(problem)}", hang=2)
    for line in problem["evidence"]:
        output.say(f"    {line}")
    for remedy in remedies_in(problem):
        if remedy.text:
            output.sentence(f"  - {remedy.text}", remedy.command)
        else:
            output.advise(f"  {remedy}")

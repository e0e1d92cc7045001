"""Prints plans."""

from __future__ import annotations

from collections.abc import Sequence
from shlex import quote

import msgspec

from ood.cli.connection import responses
from ood.cli.console.output import Output
from ood.cli.console.text import align_rows
from ood.errors import Remedy
from ood.model.plan import (
    DATABASE,
    KINDS,
    SETTING,
    VARIABLE,
    Plan,
    PlanChanges,
    PlanEntry,
    Suggestion,
)
from ood.model.plan_findings import MISSING_DATABASE, PlanFinding

PENDING = "(known after the build)"
INDENT = "  "

_KIND_WIDTH = max(map(len, KINDS))
_SEPARATORS = {DATABASE: " -> ", VARIABLE: "=", SETTING: " "}


def dry_run_plans(result: responses.Plans) -> dict[str, Plan]:
    """Return the plans in the result of a dry run, by app."""
    return msgspec.convert(result["plans"], dict[str, Plan])


def entry_summary(entry: PlanEntry) -> str:
    """Format a plan entry's name and value as one string."""
    text = _SEPARATORS.get(entry.kind, ": ").join(filter(None, (entry.name, entry.value)))
    return f"{text} {PENDING}".lstrip() if entry.pending else text


def entry_cells(entry: PlanEntry) -> tuple[str, ...]:
    """Return a plan entry's table row: kind, summary and evidence."""
    return entry.kind.ljust(_KIND_WIDTH), entry_summary(entry), entry.evidence


def show_entries(output: Output, entries: Sequence[PlanEntry], indent: str = "") -> None:
    """Print plan entries as an aligned table."""
    for line in align_rows([entry_cells(entry) for entry in entries]):
        output.say(indent + line)


def before_init(findings: Sequence[PlanFinding], init: str) -> list[PlanFinding]:
    """Have the command ``init`` create the missing databases of an app that doesn't exist yet."""
    missing = [each for each in findings if each.kind == MISSING_DATABASE]
    needed = [each.subject for each in missing if each.warning]

    def with_option(finding: PlanFinding) -> PlanFinding:
        engines = ",".join(dict.fromkeys((*needed, finding.subject)))
        remedy = Remedy("", f"{init} --database {quote(engines)}")
        return msgspec.structs.replace(finding, remedies=(remedy,))

    return [with_option(each) if each in missing else each for each in findings]


def show_findings(output: Output, findings: Sequence[PlanFinding]) -> None:
    """Print a plan's steps and advice, each with its command."""
    for finding in findings:
        suggestion = Suggestion.of(finding)
        text = ("Step: " if finding.is_step else "Warning: " * finding.warning) + suggestion.text
        if suggestion.evidence not in text:
            colon = ":" if text.endswith(":") else ""  # it introduces the command
            text = f"{text.removesuffix(colon)} ({suggestion.evidence}){colon}"
        output.sentence(INDENT + text)
        if suggestion.command:
            output.advise(2 * INDENT + suggestion.command)


def show_changes(output: Output, app: str, changes: PlanChanges, *, is_first: bool) -> None:
    """Print the entries added to and removed from an app's plan, and any advice.

    :param is_first: whether there was no plan before.
    """
    suffix = f" ({changes.part})" if changes.part else ""
    for heading, entries in (
        ("Plan" if is_first else "New in the plan", changes.entries),
        ("No longer in the plan", changes.removed),
    ):
        if entries:
            output.say(f"{heading}{suffix}:")
            show_entries(output, entries, INDENT)
    # Steps are listed at the end, but a missing database also before the build.
    if advice := [
        one for one in changes.findings if not one.is_step or one.kind == MISSING_DATABASE
    ]:
        output.say(f"Not applied{suffix}:")
        show_findings(output, advice)
    if changes.omitted:
        output.advise(f"{INDENT}{changes.omitted} more", f"ood plan {quote(changes.part or app)}")

"""Puts diagnoses on the list of findings: as part of their problem, or else as advice."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from shlex import quote

from msgspec.structs import replace

from ood.errors import Remedy, remedies_of
from ood.model.monitoring.diagnostics import DIAGNOSED_BY, Diagnosis
from ood.model.monitoring.findings import ADVICE
from ood.model.monitoring.problems import Problem, Trouble, without_numbers


def with_diagnoses(trouble: Trouble, diagnoses: Iterable[Diagnosis]) -> Trouble:
    """Add the evidence and remedies of those of its app's diagnoses that explain a trouble."""
    own = [one for one in diagnoses if one.kind in DIAGNOSED_BY[trouble.kind]]
    lines = []
    for diagnosis in own:
        is_implied = diagnosis.kind == trouble.kind or diagnosis.summary in trouble.cause
        if len(own) > 1 or not is_implied:
            lines.append(diagnosis.summary)
        lines += (str(line) for line in diagnosis.evidence if str(line) not in trouble.cause)
    remedies = [remedy for diagnosis in own for remedy in diagnosis.remedies]
    return replace(
        trouble, evidence=tuple(lines), remedies=remedies_of((*remedies, *trouble.remedies))
    )


def as_advice(
    app: str, diagnoses: Iterable[Diagnosis], problems: Sequence[Problem]
) -> Iterator[Trouble]:
    """Yield the diagnoses that none of the app's problems has."""
    # The errors of a component also count for its parent, whose diagnoses they don't have.
    own = (one for one in problems if one.subject == app or one.kind == "regression")
    listed = {kind for problem in own for kind in DIAGNOSED_BY.get(problem.kind, ())}
    for diagnosis in diagnoses:
        if diagnosis.kind in listed:
            continue
        clause = diagnosis.summary.removesuffix(".")
        advice = Trouble(
            kind=diagnosis.kind,
            severity=ADVICE,
            subject=app,
            apps=(app,),
            topic=diagnosis.route or without_numbers(clause).partition("#")[0],
            cause=clause if clause[:2].isupper() else clause[0].lower() + clause[1:],
            remedies=(Remedy("", f"ood why {quote(app)}"),),
        )
        yield with_diagnoses(advice, [diagnosis])

"""Checks whether visitors can bypass ood and reach an app directly."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote

from ood.cli.doctor.facts import WARN, CheckResult, MachineFacts
from ood.model.remarks import EXPOSED, advice_code


def check_exposure(facts: MachineFacts) -> Iterator[CheckResult]:
    """Warn about apps whose workers can be reached from other machines, bypassing ood."""
    for status in facts.statuses:
        name = status["name"]
        for advice in status.get("advice", ()):
            if advice_code(advice) == EXPOSED:
                yield CheckResult(
                    WARN, "app", f"{name}: {advice['text']}", f"then: ood restart {quote(name)}"
                )

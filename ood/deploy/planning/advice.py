"""Tells the administrator how to change an entry of the plan."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from shlex import join

from ood.deploy.planning.situation import Situation
from ood.errors import ReleaseError, Remedy
from ood.model.plan import PlanEntry


def how_to_set(situation: Situation, purpose: str, key: str, value: str) -> Remedy:
    """Return advice on changing a setting after a failed deployment.

    A new app doesn't exist at that point, so it needs ``-s`` instead of ``ood config``.
    """
    if situation.is_first:
        return Remedy(f"{purpose}: repeat the command with {join(('-s', key, value))}")
    return Remedy(purpose, join(("ood", "config", "-a", situation.name, "-s", key, value)))


@contextmanager
def explain_command_origin(situation: Situation, step: PlanEntry) -> Iterator[None]:
    """If the block fails, add where its command came from and how to override it."""
    try:
        yield
    except ReleaseError as error:
        origin = f"if the {step.kind} command from {step.evidence} is wrong, change it"
        error.add_remedies(how_to_set(situation, origin, step.setting, "COMMAND"))
        raise

"""Tells the administrator how to change an entry of the plan."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from shlex import join

from ood.deploy.core.commanderrors import UNEXPLAINED
from ood.deploy.planning.situation import Situation
from ood.errors import ReleaseError
from ood.model.plan import Entry


def how_to_set(situation: Situation, key: str, value: str) -> str:
    """Return the way to change a setting after a failure, when a new app doesn't exist."""
    if situation.is_first:
        return f"repeat the command with {join(('-s', key, value))}"
    return join(("ood", "config", "-a", situation.name, "-s", key, value))


@contextmanager
def attributed(situation: Situation, step: Entry) -> Iterator[None]:
    """Add a command's origin, and the way to change it, to its failure."""
    try:
        yield
    except ReleaseError as error:
        origin = (
            f"if the {step.kind} command from {step.evidence} is wrong, change it: "
            f"{how_to_set(situation, step.setting, 'COMMAND')}"
        )
        # The likeliest remedy comes last, where it is easy to copy.
        hints = (error.hint, origin) if error.hint == UNEXPLAINED else (origin, error.hint)
        error.hint = "; ".join(filter(None, hints))
        raise

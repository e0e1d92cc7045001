"""Adds a remedy to the error of a release that lacks its start script."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from ood.errors import InvalidError
from ood.model.plan import START, Plan
from ood.model.remedies import INIT, setting_remedy


@contextmanager
def start_command_hint(name: str, plan: Plan, *, is_new: bool = False) -> Iterator[None]:
    """If the block finds no script, say where the start command came from, and how to change it.

    :param is_new: whether this is a first deployment, whose failure leaves no app to configure.
    """
    try:
        yield
    except InvalidError as error:
        if any(fault.key == "script" for fault in error.faults) and (start := plan.entry(START)):
            text = f"if the start command from {start.evidence} is wrong, change it"
            then = INIT if is_new else "deploy"
            error.add_remedies(setting_remedy(text, name, start.setting, "COMMAND", then))
        raise

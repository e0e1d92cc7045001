"""Chooses the machine for tasks that are done once per cluster."""

from __future__ import annotations

from ood.interfaces import IMembers


def choose_coordinator(members: IMembers) -> str | None:
    """Return the first machine that responds; every machine chooses the same."""
    return min(members.answering, default=None)

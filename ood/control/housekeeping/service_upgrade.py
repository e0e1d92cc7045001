"""Switches to the installed version of ood, unless that would interrupt a command."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from ood.common.background import deferred
from ood.control.dependencies import Dependencies
from ood.control.locks import AppLocks
from ood.errors import ConflictError


@deferred
async def upgrade_if_idle(
    deps: Dependencies, locks: AppLocks, upgrade: Callable[[], Deferred[None]]
) -> None:
    """Switch to the installed version of ood; fail if a deployment or command is running."""
    _check_idle(deps, locks)
    if await deps.commands.end_all("ood is being upgraded"):
        _check_idle(deps, locks)
    await upgrade()


def _check_idle(deps: Dependencies, locks: AppLocks) -> None:
    if locks.busy:
        raise ConflictError("an app is being deployed", "try again when that is done")
    for name in deps.commands.apps():
        raise ConflictError(f"a command is running as {name}", "try again when it has exited")

"""Switches to the installed version of ood, unless that would interrupt a command."""

from __future__ import annotations

from twisted.internet.defer import Deferred, fail

from ood.control.dependencies import Dependencies
from ood.control.deploying.deployments import Deployments
from ood.errors import ConflictError


def upgrade_if_idle(deps: Dependencies, deployments: Deployments) -> Deferred[None]:
    """Switch to the installed version of ood; fail if a deployment or command is running."""
    if deployments.busy:
        return fail(ConflictError("an app is being deployed", "try again when that is done"))
    for name in deps.commands.apps():
        hint = "try again when it has exited"
        return fail(ConflictError(f"a command or a shell is running as {name}", hint))
    return deps.upgrade()

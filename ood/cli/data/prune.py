"""Runs ``ood backup prune`` on a backup server, and reports on it."""

from __future__ import annotations

import os

import msgspec

from ood.cli.console.text import pluralize
from ood.cli.session import Invocation
from ood.common import userfiles
from ood.errors import NotFoundError, OodError
from ood.model.data.pruning import PruneOrder, PruneResult
from ood.system.accounts import SystemUser, find_account
from ood.system.programs.calling import call_blocking
from ood.system.programs.protocol import HelperProgram, HelperProgramError

PROGRAM = HelperProgram("pruning", "ood.backups.prune_program", PruneOrder, PruneResult)
PRUNE_SECONDS = 48 * 3600.0
"""Longer than the timeouts of the restic commands together."""
IDS_SHOWN_MAX = 5
"""Snapshots to name in a warning; ``--json`` has all."""


def prune_repository(invocation: Invocation, order: PruneOrder) -> None:
    """Remove old backups as the repository's owner, and warn about misdated ones."""
    try:
        result = call_blocking(PROGRAM, order, _owner(order.directory), seconds=PRUNE_SECONDS)
    except HelperProgramError as error:
        raise OodError(error.message, error.hint) from None
    removed = pluralize(len(result.removed), "restic snapshot")
    text = f"Would remove {removed}, and keep" if order.dry_run else f"Removed {removed}, and kept"
    invocation.output.result(msgspec.to_builtins(result), f"{text} {result.kept}.")
    if result.misdated:
        invocation.is_incomplete = True
        names = ", ".join(name[:8] for name in result.misdated[:IDS_SHOWN_MAX])
        invocation.output.remark(
            f"Skipped {pluralize(len(result.misdated), 'restic snapshot')} whose date doesn't "
            f"match the time of upload, such as {names}. The cause may be an intruder, a wrong "
            "clock, or a copy of the repository that didn't preserve file times."
        )


def _owner(directory: str) -> SystemUser:
    """Return the owner of a repository; never root, if another user could redirect its path."""
    try:
        uid = userfiles.owner_of(directory)
        os.stat(f"{directory}/config")
    except (FileNotFoundError, NotADirectoryError):
        hint = "run this on the backup server, with the repository's directory"
        raise NotFoundError(f"there are no backups in {directory}", hint) from None
    except OSError as error:
        raise OodError(f"can't read {directory}: {error.strerror}", "run this with sudo") from None
    if os.getuid() not in {0, uid}:
        raise OodError(f"{directory} belongs to another user", "run this with sudo")
    return find_account(str(uid), None)

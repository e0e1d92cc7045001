"""Says how a restore has ended when ood stopped in the middle of it."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

from twisted.internet.task import deferLater

from ood.cli.connection import responses
from ood.cli.session import CommandContext
from ood.cli.status.problems import ask_findings, remedies_in
from ood.errors import OodError, Remedy, UnavailableError
from ood.model.data.snapshots import RESTORE_OUTCOME

RETURN_SECONDS = 20.0
"""Time for systemd to start ood again, and for ood to finish or undo the restore."""
POLL_SECONDS = 0.5


async def is_going_down(session: CommandContext, apps: Collection[str]) -> bool:
    """Whether ood has stopped accepting requests, or has given up the restore of some apps."""
    try:
        return bool(await _outcomes(session, apps))
    except OodError:
        return True


async def outcome_of_restore(session: CommandContext, apps: Collection[str]) -> OodError:
    """Wait for ood to return; return an error that says which data is live."""
    clock = session.client.clock
    deadline = clock.seconds() + RETURN_SECONDS
    found: list[responses.Problem] = []
    with session.waiting("waiting for ood to return"):
        while not found and clock.seconds() < deadline:
            await deferLater(clock, POLL_SECONDS)
            with suppress(OodError):
                found = await _outcomes(session, apps)
    if not found:
        return UnavailableError(
            "the connection to ood was lost during the restore; each app gets either its previous "
            "or the restored data",
            Remedy("to see which, once ood runs", "ood problems"),
        )
    causes = (
        f"{one['subject']}: {one['cause']}." if one["subject"] in apps else one["cause"]
        for one in found
    )
    remedies = [remedy for one in found for remedy in remedies_in(one)]
    return OodError(f"ood stopped during the restore. {' '.join(causes)}".rstrip("."), remedies)


async def _outcomes(session: CommandContext, apps: Collection[str]) -> list[responses.Problem]:
    findings = await ask_findings(session)
    return [
        one
        for one in (*findings.problems, *findings.advice)
        if one["kind"] == RESTORE_OUTCOME and {*one["apps"]} <= {*apps}
    ]

"""Asks before a command takes something from an app."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

from ood.cli.connection import responses
from ood.cli.connection.access import ApiError
from ood.cli.console.prompts import UnconfirmedError, confirm, is_interactive
from ood.cli.session import CommandContext
from ood.model.remarks import ASK, LOSS, LOSSES

T = TypeVar("T")


async def asking_about_losses(
    session: CommandContext, attempt: Callable[[], Awaitable[T]], *, yes: bool = False
) -> T:
    """Call ``attempt``; in a terminal, show what it would lose, and repeat it if the user agrees.

    Otherwise, and with ``yes``, the service goes on, and lists each loss as a problem.

    :raises UnconfirmedError: the user has declined.
    """
    client = session.client
    if yes or not is_interactive(session.output):
        return await attempt()
    before = client.accepted_losses
    client.accepted_losses = before or (ASK,)
    try:
        while True:
            try:
                return await attempt()
            except ApiError as error:
                if error.error.get("option") != LOSSES:
                    raise
                losses = error.error.get("choices", ())
            session.output.remark("This has side effects. Afterwards:")
            for loss in losses:
                session.output.remark(f"  {loss['text']}")
            if not confirm("Continue anyway?"):
                raise UnconfirmedError("cancelled before the switch")
            client.accepted_losses += tuple(loss["value"] for loss in losses)
    finally:
        client.accepted_losses = before


def show_losses(session: CommandContext, status: responses.AppStatus) -> None:
    """Print an app's open losses with their remedies, as the last lines of a command."""
    for loss in () if session.output.json else status.get("remarks", ()):
        if loss["kind"] == LOSS:
            session.output.sentence(f"Warning: {status['name']}: {loss['cause']}.")
            for remedy in loss["remedies"]:
                session.output.sentence(f"  - {remedy['text']}", remedy["command"])

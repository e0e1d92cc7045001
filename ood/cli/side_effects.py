"""Asks before a command takes something from an app."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import TypeVar

from ood.cli.connection.access import ApiError
from ood.cli.console.prompts import UnconfirmedError, confirm, is_interactive
from ood.cli.session import CommandContext
from ood.errors import LossError

T = TypeVar("T")


async def asking_about_losses(session: CommandContext, attempt: Callable[[], Awaitable[T]]) -> T:
    """Call ``attempt``, which follows a request; repeat it if the user accepts its losses."""
    while True:
        try:
            return await attempt()
        except ApiError as error:
            review_losses(session, error)


def review_losses(session: CommandContext, error: ApiError) -> None:
    """Return if ``error`` is about losses, and the user accepts them.

    :raises ApiError: it is another error, or there is no terminal.
    :raises UnconfirmedError: the user has declined.
    """
    if error.error.get("option") != LossError.OPTION or not is_interactive(session.output):
        raise error
    losses = {loss["value"]: loss["text"] for loss in error.error.get("choices", ())}
    if not accept_losses(session, losses):
        raise UnconfirmedError("cancelled before that change")


def accept_losses(session: CommandContext, losses: Mapping[str, str]) -> bool:
    """Ask the user about losses, given by ID; if they agree, later requests accept them."""
    session.output.remark("This has side effects. Afterwards:")
    for text in losses.values():
        session.output.remark(f"  {text}")
    if is_accepted := confirm("Continue anyway?"):
        session.client.accepted_losses += tuple(losses)
    return is_accepted

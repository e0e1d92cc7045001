"""Asks before a command takes something from an app."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import TypeVar

from ood.cli.connection import responses
from ood.cli.connection.access import ApiError
from ood.cli.console.prompts import UnconfirmedError, choose, confirm, is_interactive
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


def accept_losses(session: CommandContext, choices: Mapping[str, str]) -> bool:
    """Ask the user about losses and offers, given by value; later requests have the answers."""
    losses = LossError.without_offers(choices)
    unavoidable = [loss for loss in losses if LossError.KEEP + loss not in choices]
    if unavoidable:
        session.output.remark("This has side effects. Afterwards:")
        for loss in unavoidable:
            session.output.remark(f"  {choices[loss]}")
        if not confirm("Continue anyway?"):
            return False
    session.client.accepted_losses += tuple(
        loss if loss in unavoidable else _keep_or_set_aside(loss, choices) for loss in losses
    )
    return True


def _keep_or_set_aside(loss: str, choices: Mapping[str, str]) -> str:
    offer = LossError.KEEP + loss
    answers = {"keep": offer, "set aside": loss}
    shown: list[responses.ErrorBodyChoice] = [
        {"value": "keep", "text": f"{choices[offer]}, also in later updates"},
        {"value": "set aside", "text": choices[loss]},
    ]
    answer = ""
    while answer not in answers:
        answer = choose("What should happen to this file?", shown, is_closed=True)
    return answers[answer]

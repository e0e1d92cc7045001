"""Requests that ``ood backup`` and ``ood restore`` have in common."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ood.cli.connection.access import ApiError
from ood.cli.console.prompts import ask_question, ask_secret, interruptible_prompt, is_interactive
from ood.cli.session import CommandContext

KEY_NEEDED = "key_needed"


async def ask_with_key(
    session: CommandContext, path: str, body: dict[str, Any]
) -> Mapping[str, Any]:
    """Read a location's backups; the user's answers, such as its key, are added to ``body``."""
    where = f" in {body['place']}" if body["place"] else ""
    while True:
        try:
            with session.waiting(f"reading the list of backups{where}"):
                answer: Mapping[str, Any] = await session.client.ask("POST", path, body)
        except ApiError as error:
            if error.code == KEY_NEEDED and is_interactive(session.output):
                with interruptible_prompt():
                    body["key"] = ask_secret("Recovery key: ")
            else:
                body |= ask_question(session.output, error)
        else:
            return answer


async def follow(session: CommandContext, path: str, body: object = None) -> Mapping[str, Any]:
    """Run a long operation in the service, and return the result.

    :raises OodError: the operation failed.
    """
    from twisted.internet.defer import CancelledError

    from ood.cli.console.progress import Steps

    steps = Steps(session.output, session.client.clock)
    try:
        with steps.progress:
            await session.client.stream("POST", path, body, steps.take)
    except CancelledError:
        session.output.remark("The operation continues in the background; see: ood status")
        raise
    return steps.finished()

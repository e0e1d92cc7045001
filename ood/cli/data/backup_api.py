"""Requests that ``ood backup`` and ``ood restore`` have in common."""

from __future__ import annotations

from typing import Any, TypeVar

from ood.cli.connection.access import ApiError
from ood.cli.connection.requests import ProgressRequest, Request
from ood.cli.console.prompts import ask_question, ask_secret, interruptible_prompt, is_interactive
from ood.cli.session import CommandContext

T = TypeVar("T")

KEY_NEEDED = "key_needed"


async def ask_with_key(session: CommandContext, request: Request[T], body: dict[str, Any]) -> T:
    """Send a request that reads a backup repository, prompting for its recovery key if needed.

    The key and any other answers are added to ``body``.
    """
    where = f" in {body['place']}" if body["place"] else ""
    while True:
        try:
            with session.waiting(f"reading the list of backups{where}"):
                return await session.client.ask(request, body)
        except ApiError as error:
            if error.code == KEY_NEEDED and is_interactive(session.output):
                with interruptible_prompt():
                    body["key"] = ask_secret("Recovery key: ")
            else:
                body |= ask_question(session.output, error)


async def run_with_progress(
    session: CommandContext, request: ProgressRequest[T], body: object = None
) -> T:
    """Run a long operation in the service, showing its steps, and return the result.

    :raises OodError: the operation failed.
    """
    from twisted.internet.defer import CancelledError

    from ood.cli.console.progress import StepDisplay

    steps: StepDisplay[T] = StepDisplay(session.output, session.client.clock)
    try:
        with steps.progress:
            await session.client.follow(request, body, steps)
    except CancelledError:
        session.output.remark("The operation continues in the background; see", "ood status")
        raise
    return steps.finished()
